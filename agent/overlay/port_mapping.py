"""Requests a port mapping from the local router, with NAT-PMP (RFC 6886) or, if that gets no response, UPnP.

Many home routers grant one. Peers can then reach the node directly, whatever the type of its NAT.
"""

import asyncio
import contextlib
import socket
import sys
import time
from collections.abc import Callable
from ipaddress import IPv4Address
from typing import Final

import structlog

from cloudless.agent.rootless import host as host_network
from cloudless.aio.waiting import wait_for_event
from cloudless.core.overlay import natpmp
from cloudless.core.overlay.paths import Endpoint

log = structlog.get_logger(__name__)

_TRIES_S: Final = (0.25, 0.5, 1.0, 2.0)
_LIFETIME_S: Final = 7200
_REFRESH_S: Final = 600.0  # a restarted router loses the mapping, and a refusal may be temporary
_UPNP_RETRY_S: Final = 3600.0  # the delay after a failure; each attempt takes half a second of CPU
_UPNP_TIMEOUT_S: Final = 20.0
_RELEASE_TIMEOUT_S: Final = 5.0  # for releasing the mapping at shutdown; the mapping expires anyway


class PortMapper:
    """Maintains a port mapping for `port`. Event loop only. `router` returns the default router's address, or an empty
    string. `changed` is called when `endpoint` changes."""

    def __init__(self, port: int, router: Callable[[], str], changed: Callable[[], None]) -> None:
        self.endpoint: Endpoint | None = None  # the external endpoint; None: there is no mapping
        self._port = port
        self._router = router
        self._changed = changed
        self._moved = asyncio.Event()
        self._by_upnp = False  # the current mapping was made with UPnP
        self._upnp_after_s = 0.0

    def moved(self) -> None:
        """Requests the mapping again at once. Call it when the router may have changed."""
        self._upnp_after_s = 0.0
        self._moved.set()

    async def run(self, *, release: Callable[[], bool] = lambda: True) -> None:
        """Keeps the mapping until cancelled, then releases it if `release` returns True."""
        try:
            while True:
                self._moved.clear()
                found = await self._open(self._router())
                if found != self.endpoint:
                    self.endpoint = found
                    log.info("mesh.opened", at=f"{found[0]}:{found[1]}" if found else "")
                    self._changed()
                await wait_for_event(self._moved, _REFRESH_S)
        finally:
            if self.endpoint is not None and release():
                await self._close(self._router())

    async def _open(self, router: str) -> Endpoint | None:
        """Maps the port by NAT-PMP or UPnP, and returns the public endpoint or None."""
        if not router:
            return None
        found = None if self._by_upnp else await self._open_by_natpmp(router)
        if found is None and time.monotonic() >= self._upnp_after_s:
            found = await self._open_by_upnp(router)
            self._by_upnp = found is not None
            self._upnp_after_s = 0.0 if found else time.monotonic() + _UPNP_RETRY_S
        return found

    async def _close(self, router: str) -> None:
        """Asks the router to delete the port mapping, ignoring errors."""
        with contextlib.suppress(OSError):
            if self._by_upnp:
                await host_network.run(_upnp(router, self._port, 0, timeout_s=_RELEASE_TIMEOUT_S))
                return
            with _connect(router) as client:
                client.send(natpmp.asks_port(self._port, lifetime_s=0))

    async def _open_by_upnp(self, router: str) -> Endpoint | None:
        """Maps the port with UPnP, and returns the public address and port, or None on failure."""
        try:
            address, _, port = (await host_network.run(_upnp(router, self._port, _LIFETIME_S))).rpartition(":")
            return str(IPv4Address(address)), int(port)
        except (OSError, ValueError) as error:
            log.debug("mesh.not_opened", router=router, cause=str(error))
            return None

    async def _open_by_natpmp(self, router: str) -> Endpoint | None:
        """Maps the port with NAT-PMP, and returns the public address and port, or None on failure."""
        try:
            with _connect(router) as client:
                address = natpmp.read_address(await _answer(client, natpmp.ASKS_ADDRESS))
                wanted = natpmp.asks_port(self._port, lifetime_s=_LIFETIME_S)
                return address, natpmp.read_port(await _answer(client, wanted), self._port).port
        except (OSError, TimeoutError, ValueError) as error:  # most routers have NAT-PMP disabled, or lack it
            log.debug("mesh.not_opened", router=router, cause=str(error) or "no answer")
            return None


async def _upnp(router: str, port: int, lifetime_s: int, *, timeout_s: float = _UPNP_TIMEOUT_S) -> str:
    """Runs `cloudless.agent.overlay.upnp`, and returns its output. Raises OSError with its error message."""
    words = ("-m", "cloudless.agent.overlay.upnp", router, str(port), str(lifetime_s))
    pipe = asyncio.subprocess.PIPE
    client = await asyncio.create_subprocess_exec(sys.executable, *words, stdout=pipe, stderr=pipe)
    try:
        async with asyncio.timeout(timeout_s):
            output, why_not = await client.communicate()
    except TimeoutError:
        raise OSError("no answer") from None
    finally:
        if client.returncode is None:
            client.kill()
    if client.returncode:
        raise OSError(why_not.decode(errors="replace").strip()[-200:])
    return output.decode(errors="replace").strip()


def _connect(router: str) -> socket.socket:
    """Returns a non-blocking UDP socket that is connected to the router's NAT-PMP port."""
    made = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    try:
        made.connect((router, natpmp.PORT))  # accept responses only from the router
    except OSError:
        made.close()
        raise
    return made


async def _answer(client: socket.socket, question: bytes) -> bytes:
    """Sends a NAT-PMP request with retries, and returns the response. Raises TimeoutError."""
    loop = asyncio.get_running_loop()
    for timeout_s in _TRIES_S:
        client.send(question)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                return await loop.sock_recv(client, 64)
    raise TimeoutError
