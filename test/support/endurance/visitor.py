"""A client of the resident app's routes, which verifies their certificates."""

from __future__ import annotations

import http.client
import socket
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Final

PUBLIC: Final = "site.home.arpa"
PRIVATE: Final = "office.home.arpa"  # admits only a network in which the visitor is not
PAGE: Final = "the resident page"
_PAUSE_S: Final = 1.0
_TIMEOUT_S: Final = 20
_RETURN_S: Final = 60  # for the replicas of a node that is back to be ready again


class Visitor:
    """`breaches` lists each failure of the public route while no node is `absent`, and each answer of the private."""

    def __init__(self, port: int, bundle: str, absent: threading.Event) -> None:
        self._port, self._absent = port, absent
        self._context = ssl.create_default_context(cadata=bundle)
        self._excused_until_s = 0.0
        self.breaches: list[str] = []
        self.certificates: set[str] = set()
        self.answers = 0

    @contextmanager
    def visiting(self) -> Iterator[None]:
        stop = threading.Event()

        def run() -> None:
            while not stop.wait(_PAUSE_S):
                self._visit()

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()

    def _visit(self) -> None:
        public, private = self.get(PUBLIC), self.get(PRIVATE)
        if self._absent.is_set():
            self._excused_until_s = time.monotonic() + _RETURN_S
        if public == f"200 {PAGE}":
            self.answers += 1
        elif time.monotonic() > self._excused_until_s:
            self.breaches.append(f"Service: at {time.strftime('%T')}, {PUBLIC} gave {public[:200]}")
        if PAGE in private:
            self.breaches.append(f"Reach: at {time.strftime('%T')}, {PRIVATE} admitted a client of another network")

    def get(self, host: str) -> str:
        """The status and body, or the error."""
        try:
            with (
                socket.create_connection(("127.0.0.1", self._port), timeout=_TIMEOUT_S) as plain,
                self._context.wrap_socket(plain, server_hostname=host) as secure,
                closing(http.client.HTTPConnection(host)) as connection,
            ):
                if host == PUBLIC:
                    self.certificates.add(str((secure.getpeercert() or {})["serialNumber"]))
                connection.sock = secure
                connection.request("GET", "/")
                response = connection.getresponse()
                return f"{response.status} {response.read().decode()}"
        except (OSError, http.client.HTTPException) as error:
            return repr(error)
