"""Reaches the coordinators from a device whose clock is wrong, as after a long time without power.

gRPC refuses a certificate that is not valid by the device's clock, and has no option against that. The agent then
speaks gRPC to a socket in its private directory, and this module adds the TLS. It verifies chain and name as usual, and
replaces the comparison with the clock by `Credentials.predates`.
"""

import asyncio
import contextlib
import os
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.rootless import host as host_network
from cloudless.aio.clock import Clock
from cloudless.aio.tasks import TaskSet, cancel_all
from cloudless.errors import CloudlessError, Unavailable
from cloudless.host.files import make_private_directory
from cloudless.identity.channel import Tunnelled
from cloudless.identity.credentials import Credentials
from cloudless.identity.spiffe import server_name
from cloudless.identity.tls import NO_CHECK_TIME, MutualTls

_CONNECT_TIMEOUT_S: Final = 10.0
_CHUNK_BYTES: Final = 2**18

log = structlog.get_logger(__name__)


class SkewTunnel:
    """Adds TLS to gRPC connections while the clock is wrong: from `notice` until a coordinator's certificate is valid
    by the device's clock. Use it only on the event loop."""

    def __init__(self, directory: Path, credentials: Callable[[], Credentials], clock: Clock) -> None:
        self._directory, self._credentials, self._clock = directory, credentials, clock
        self._needed = False
        self._descriptor: int | None = None  # of the directory, whose path may be too long for a socket
        self._routes: dict[tuple[str, bool], Tunnelled] = {}
        self._servers: list[asyncio.Server] = []
        self._opening = asyncio.Lock()
        self._connections = TaskSet()

    def notice(self, error: CloudlessError) -> bool:
        """Returns whether the clock caused this error of a call to a coordinator, and if so turns the tunnel on."""
        if error.reason != "CoordinatorCertificateInvalid":
            return False
        if not self._needed:
            log.warning("clock.wrong", cause=error.message, remedy="synchronise the clock: timedatectl set-ntp true")
        self._needed = True
        return True

    async def route(self, address: str, *, anonymous: bool = False) -> str:
        """Returns the channel target for the coordinator at host:port: that address, or a tunnel's socket. Raises
        Unavailable."""
        host_network.reach([address])
        if not self._needed:
            return address
        async with self._opening:
            if (address, anonymous) not in self._routes:
                try:
                    self._routes[address, anonymous] = await self._listen(address, anonymous)
                except OSError as error:
                    raise Unavailable(f"cannot open a socket in {self._directory}: {error}") from None
        return self._routes[address, anonymous]

    async def close(self) -> None:
        for server in self._servers:
            server.close()
        await cancel_all(list(self._connections))
        if self._descriptor is not None:
            os.close(self._descriptor)

    async def _listen(self, address: str, anonymous: bool) -> Tunnelled:
        """Starts a Unix socket server that forwards to the address, and returns its gRPC target."""

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = self._connections.spawn(self._forward(address, anonymous, reader, writer), name="skew-tunnel")
            task.add_done_callback(lambda _: writer.close())

        if self._descriptor is None:
            make_private_directory(self._directory)
            self._descriptor = os.open(self._directory, os.O_RDONLY | os.O_DIRECTORY)
        path = f"/proc/self/fd/{self._descriptor}/{len(self._routes)}.sock"
        self._servers.append(await asyncio.start_unix_server(accept, path))
        return Tunnelled(f"unix:{path}")

    async def _forward(
        self, address: str, anonymous: bool, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Proxies a connection to the coordinator over TLS, without checking dates by the local clock."""
        from cloudless.identity.csr import read_certificate
        from cloudless.identity.enrollment import split_address

        own = self._credentials()
        context = MutualTls.of(own).dialling
        if anonymous:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(cadata=own.bundle_pem.decode("ascii"))
        context.verify_flags |= NO_CHECK_TIME
        context.set_alpn_protocols(["h2"])
        try:
            async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                far_reader, far_writer = await asyncio.open_connection(
                    *split_address(address), ssl=context, server_hostname=server_name(own.trust_domain)
                )
            with contextlib.closing(far_writer):
                der = far_writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
                shown, now_ms = read_certificate(ssl.DER_cert_to_PEM_cert(der).encode()), self._clock.now_ms()
                if shown.not_before_ms <= now_ms < shown.expires_at_ms:
                    self._needed = False
                elif not own.predates(shown.expires_at_ms):
                    raise Unavailable("its certificate expired before this node's was issued")
                await asyncio.gather(_copy(reader, far_writer), _copy(far_reader, writer))
        except (OSError, CloudlessError) as error:
            log.warning("clock.tunnel_failed", coordinator=address, cause=str(error) or "timed out")


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copies bytes until the end of the stream. It then closes the writer, which also ends the copy in the other
    direction."""
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(_CHUNK_BYTES):
            writer.write(data)
            await writer.drain()
