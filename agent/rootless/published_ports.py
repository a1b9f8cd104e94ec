"""Forwards ports of the device into the rootless network, through RootlessKit's API.

slirp4netns holds each port, so it stays open while the agent restarts. It keeps the client's address, which allow
lists and network policies depend on. It forwards IPv4 only. On any other node these functions do nothing.
"""

import contextlib
import errno
import http.client
import json
import os
import socket
import threading
from pathlib import Path
from typing import Any, Final

from cloudless.agent.rootless import host
from cloudless.host.files import opened

_TIMEOUT_S: Final = 10.0
_EVERY_ADDRESS: Final = "0.0.0.0"  # noqa: S104 (a host port is open to other machines)
_SOCKETS: Final = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}

_state: Path | None = None  # RootlessKit's state directory; None: this is no rootless node
_wanted: set[tuple[str, int]] = set()
_lock = threading.Lock()


def use(state: Path) -> None:
    """Sets RootlessKit's state directory, which turns port forwarding on."""
    global _state
    _state = state


def publish(protocol: str, port: int) -> None:
    """Forwards a port of the device inwards. Idempotent. Raises OSError, as binding the port does."""
    if _state is None:
        return
    with _lock:
        if (protocol, port) not in _listed():
            host.call(lambda: _check_free(protocol, port))
            wanted = {"proto": protocol, "parentIP": _EVERY_ADDRESS, "parentPort": port, "childPort": port}
            _call_api("POST", "ports", wanted)
        _wanted.add((protocol, port))


def withdraw(protocol: str, port: int) -> None:
    """Stops forwarding a port. Idempotent. After a failure, `withdraw_unwanted` tries again."""
    if _state is None:
        return
    with _lock, contextlib.suppress(OSError):
        _wanted.discard((protocol, port))
        if (number := _listed().get((protocol, port))) is not None:
            _call_api("DELETE", f"ports/{number}")


def withdraw_unwanted() -> None:
    """Closes the ports that an earlier agent published and this one has not."""
    with _lock, contextlib.suppress(OSError):
        for key, number in _listed().items():
            if key not in _wanted:
                _call_api("DELETE", f"ports/{number}")


def _check_free(protocol: str, port: int) -> None:
    """Raises OSError if the port cannot be bound, because slirp4netns does not report the cause."""
    with socket.socket(socket.AF_INET, _SOCKETS[protocol]) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, protocol == "tcp")
        try:
            probe.bind((_EVERY_ADDRESS, port))
        except PermissionError:
            raise PermissionError(
                errno.EACCES,
                f"a rootless node may not open port {port}; use a port from 1024, or run "
                f"`sudo sysctl net.ipv4.ip_unprivileged_port_start={port}` on the device",
            ) from None


def _listed() -> dict[tuple[str, int], int]:
    """Returns RootlessKit's id of each forwarded port, by protocol and port number."""
    return {
        (entry["spec"]["proto"], entry["spec"]["parentPort"]): entry["id"] for entry in _call_api("GET", "ports") or ()
    }


def _call_api(method: str, path: str, body: object = None) -> Any:
    """Sends a request to RootlessKit and returns its JSON answer or None; a refusal raises OSError."""
    assert _state is not None
    connection = http.client.HTTPConnection("rootlesskit")
    with contextlib.closing(connection), opened(_state, os.O_PATH) as directory:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(_TIMEOUT_S)
        connection.sock.connect(f"/proc/self/fd/{directory}/api.sock")  # its own path may be too long for an address
        try:
            connection.request(method, f"/v1/{path}", None if body is None else json.dumps(body))
            response = connection.getresponse()
            answer = response.read()
        except http.client.HTTPException as error:
            raise OSError(errno.EIO, f"RootlessKit does not answer: {error}") from None
    if response.status >= http.client.BAD_REQUEST:
        raise OSError(errno.EIO, f"RootlessKit refuses: {answer.decode(errors='replace').strip()}")
    return json.loads(answer) if answer.strip() else None
