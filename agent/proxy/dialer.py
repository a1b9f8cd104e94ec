"""Opens the proxy's upstream connections, to replicas and to external hosts.

A node in the overlay connects to replica addresses directly. A node outside it (its agent is not root), or without a
path to the other node, tunnels through the coordinators, as `cloudlessctl port-forward` does.
"""

import asyncio
import contextlib
import socket
import threading
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from functools import partial
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, Protocol

from cloudless.agent.channels import port_forward
from cloudless.agent.channels.frames import PeerDisconnected, StreamBroken
from cloudless.agent.core.routing.proxy_routing import Target
from cloudless.aio.streams import MessageStream
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import session_pb2 as pb
from cloudless.errors import CloudlessError, PermissionDenied, Unavailable

type Relay = Callable[[], MessageStream[pb.ReachReplicaRequest, pb.ReachReplicaResponse]]
type Address = IPv4Address | IPv6Address

_CONNECT_S: Final = 5.0
_RELAY_S: Final = 15.0
_TRIED_MAX: Final = 3
_LOOKUPS_AT_ONCE: Final = 16
_REFUSED: Final = "PortRefused"
_CHUNK: Final = 64 * 1024


class Connection(Protocol):
    async def join(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, first: bytes) -> None:
        """Sends `first`, then relays both directions until both have ended. Raises OSError, CloudlessError."""
        ...

    async def close(self) -> None:
        """Aborts the connection if it has not ended."""
        ...


@dataclass(eq=False, repr=False)
class Dialer:
    """Connects to replicas and external hosts. `meshed`: whether this node reaches the addresses of other nodes'
    replicas. `is_inside`: whether an address is one of the fabric's. `relay` opens a stream to a coordinator; raises
    Unavailable."""

    node_id: str
    _: KW_ONLY
    meshed: Callable[[], bool]
    is_inside: Callable[[Address], bool]
    relay: Relay

    def __post_init__(self) -> None:
        self._lookups = threading.Semaphore(_LOOKUPS_AT_ONCE)

    async def to_service(self, namespace: str, ways: Sequence[Target]) -> Connection:
        """Connects to the first of these endpoints that answers. If all fail, raises the last error."""
        *others, last = ways[:_TRIED_MAX]
        for way in others:
            with contextlib.suppress(CloudlessError):
                return await self._to(namespace, way)
        return await self._to(namespace, last)

    async def _to(self, namespace: str, way: Target) -> Connection:
        """Connects to one endpoint: directly if possible, and otherwise through a coordinator."""
        near = way.node_id in ("", self.node_id)
        if not way.relayed and (near or self.meshed()):
            try:
                return await _connect_directly(way.address, way.port)
            except Unavailable as error:
                if near or error.reason == _REFUSED:
                    raise
        start = pb.ReachReplicaStart(namespace=namespace, replica_id=way.replica_id, port=way.port)
        return await tunnel(self.relay(), start)

    async def outside(self, host: str, port: int) -> Connection:
        """Connects to an external host, resolved as the device resolves it. Raises PermissionDenied (`NotOutside`) for
        the device's own addresses and the fabric's, and Unavailable."""
        try:
            async with asyncio.timeout(_RELAY_S):
                found = await self._look_up(host, port)
        except (OSError, ValueError, TimeoutError) as error:
            cause = str(error) or "no answer"
            raise Unavailable(
                f"{host} is neither a service nor a resolvable external name: {cause}", reason="Unreachable"
            ) from None
        addresses = list(dict.fromkeys(found))
        if refused := next((ip for ip in addresses if self._is_own(ip)), ""):
            raise PermissionDenied(
                f"{host} resolves to {refused}, which is not an external address",
                reason="NotOutside",
                remedy="connect to the device itself without a proxy (NO_PROXY), and to services by their names",
            )
        *others, last = addresses[:_TRIED_MAX]
        for address in others:
            with contextlib.suppress(CloudlessError):
                return await _connect_directly(address, port)
        return await _connect_directly(last, port)

    def _is_own(self, text: str) -> bool:
        """Returns whether the address is the fabric's, or is loopback, link-local, multicast or unspecified."""
        address: Address = ip_address(text.partition("%")[0])
        address = getattr(address, "ipv4_mapped", None) or address
        special = address.is_loopback or address.is_link_local or address.is_multicast or address.is_unspecified
        return special or self.is_inside(address)

    async def _look_up(self, host: str, port: int) -> list[str]:
        """Resolves a host in a daemon thread, so that an unresponsive name server blocks neither other work nor the
        agent's exit. Raises OSError, ValueError."""
        if not self._lookups.acquire(blocking=False):
            raise OSError("too many concurrent DNS lookups")
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[list[str]] = loop.create_future()

        def look() -> None:
            """Resolves the host with a blocking call, and passes the addresses or error to the event loop."""
            try:
                found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
                settle = partial(answer.set_result, [str(info[4][0]) for info in found])
            except (OSError, ValueError) as error:
                settle = partial(answer.set_exception, error)
            finally:
                self._lookups.release()
            with contextlib.suppress(RuntimeError):  # the event loop has closed
                loop.call_soon_threadsafe(lambda: None if answer.done() else settle())

        threading.Thread(target=look, name="proxy-names", daemon=True).start()
        return await answer


async def _connect_directly(address: str, port: int) -> Connection:
    """Opens a TCP connection with a timeout and keep-alive, and raises Unavailable if that fails."""
    try:
        async with asyncio.timeout(_CONNECT_S):
            reader, writer = await asyncio.open_connection(address, port)
    except ConnectionRefusedError:
        raise Unavailable(f"nothing listens at {address}:{port}", reason=_REFUSED) from None
    except (OSError, TimeoutError) as error:
        cause = str(error) or f"no response within {_CONNECT_S:g} s"
        raise Unavailable(f"cannot reach {address}:{port}: {cause}", reason="Unreachable") from None
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    return _Direct(reader, writer)


class _Direct:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def join(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, first: bytes) -> None:
        """Sends `first` upstream, and then copies data in both directions until both end."""
        self._writer.write(first)
        halves = [
            asyncio.ensure_future(_pass(reader, self._writer)),
            asyncio.ensure_future(_pass(self._reader, writer)),
        ]
        try:
            await asyncio.gather(*halves)
            self._writer.close()
        finally:
            await cancel_all(halves)

    async def close(self) -> None:
        """Aborts the connection without flushing it, unless it is already closing."""
        if not self._writer.is_closing():
            self._writer.transport.abort()


async def _pass(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copies one direction with back-pressure."""
    while data := await reader.read(_CHUNK):
        writer.write(data)
        await writer.drain()
    writer.write_eof()


async def tunnel(
    stream: MessageStream[pb.ReachReplicaRequest, pb.ReachReplicaResponse], start: pb.ReachReplicaStart
) -> Connection:
    """Connects to a replica through a coordinator. Raises CloudlessError."""
    try:
        async with asyncio.timeout(_RELAY_S):
            await stream.send(pb.ReachReplicaRequest(start=start))
            answer = await stream.receive()
        if answer is None or answer.WhichOneof("frame") != "connected":
            raise Unavailable("the coordinator closed the connection immediately", reason="Unreachable")
    except TimeoutError:
        await stream.close()
        raise Unavailable(
            f"timed out connecting to replica {start.replica_id} through the coordinators", reason="Unreachable"
        ) from None
    except BaseException:
        await stream.close()
        raise
    return _Relayed(stream)


class _Relayed:
    def __init__(self, stream: MessageStream[pb.ReachReplicaRequest, pb.ReachReplicaResponse]) -> None:
        self._stream = stream

    async def join(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, first: bytes) -> None:
        """Sends `first` over the relay stream, and then copies data in both directions."""
        if first:
            await self._stream.send(pb.ReachReplicaRequest(data=first))
        try:
            await port_forward.join(self._stream, reader, writer, frame=pb.ReachReplicaRequest)
        except PeerDisconnected:
            raise Unavailable("the connection was interrupted", reason="ConnectionReset") from None
        except StreamBroken as broken:
            raise broken.error from None

    async def close(self) -> None:
        await self._stream.close()
