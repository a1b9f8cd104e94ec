"""Resolves names for replicas: answers service names from the local catalog, and forwards all others upstream.

It listens on the bridge's address over UDP and TCP, even before the bridge exists, and serves this node and its
replicas. Service names resolve locally, so they keep working while no coordinator is reachable.
"""

import asyncio
import contextlib
import errno
import socket
import struct
import time
from collections.abc import Awaitable, Callable, Collection, Coroutine
from dataclasses import KW_ONLY, dataclass
from functools import partial
from ipaddress import IPv4Address, IPv4Network
from typing import Any, Final

import structlog
from prometheus_client import Counter

from cloudless.agent.core.routing import dns
from cloudless.agent.core.routing.service_dns import Client, Referral, ServiceResolver
from cloudless.agent.core.routing.service_names import zone_of
from cloudless.agent.network.addresses import gateway
from cloudless.agent.network.attached import AttachedReplica, NameServers
from cloudless.agent.network.dns.upstream import Upstream
from cloudless.agent.state.descriptors import Descriptors
from cloudless.aio.tasks import TaskSet, cancel_all
from cloudless.core.service import CatalogueReplica
from cloudless.errors import FailedPrecondition

log = structlog.get_logger(__name__)
QUESTIONS = Counter("cloudless_dns_questions_total", "DNS queries from replicas, by source of the answer.", ["source"])
_LOCAL, _CACHED = QUESTIONS.labels("catalogue"), QUESTIONS.labels("cache")
_ASKED, _BAD = QUESTIONS.labels("upstream"), QUESTIONS.labels("refused")

type Tell = Callable[[str, bytes], Coroutine[Any, Any, None] | None]
# Gets a query, its source and the response's size limit. Returns None for a name that the upstream servers resolve.
type View = Callable[[dns.Query, str, int], bytes | Referral | None]
type _Pending = Callable[[], Coroutine[Any, Any, bytes]]  # asks the upstream servers, and returns the answer

PORT: Final = 53
_IP_FREEBIND: Final = 15
_CONNECTIONS_MAX: Final = 64
_IDLE_S: Final = 10.0
_REQUESTS_MAX: Final = 100  # per connection
_TASKS_MAX: Final = 1024
_OWN_UPSTREAMS_MAX: Final = 256
_BATCH: Final = 64  # queries per wake-up
_DRAIN_S: Final = 1.0
_FALLBACK_S: Final = 1.0  # lets a node resolve services in time while its name servers are unreachable


class _AliasAnswer(bytes):
    """Marks a fabric answer for a name outside the fabric's zones. An alias must not open an egress rule for that
    name."""


@dataclass(eq=False, repr=False)
class Resolver:
    """Answers on the gateway address of each network that it is told to `listen` for. Event loop only. `tell` is called
    with a replica's address and an answer before it is sent; if `tell` returns a coroutine, the answer waits for it.
    The sockets are kept in `descriptors`, if given. The kernel queues queries until `before_answering` returns."""

    names: ServiceResolver
    upstream: Upstream
    _: KW_ONLY
    port: int = PORT
    tell: Tell = lambda *_: None
    resident_at: Callable[[str], AttachedReplica | None] = lambda _: None
    app_replica_at: Callable[[str], CatalogueReplica | None] = lambda _: None
    descriptors: Descriptors | None = None
    before_answering: Callable[[], Awaitable[None]] = partial(asyncio.sleep, 0)

    def __post_init__(self) -> None:
        self.views: dict[IPv4Network, View] = {}  # replace `names` for networks whose clients are not replicas
        self._own_upstreams: dict[NameServers, Upstream] = {}
        self._networks: dict[IPv4Network, str] = {}  # the served networks, with the resolver's address in each
        self._servers = TaskSet()
        self._sockets: list[socket.socket] = []
        self._tasks = TaskSet()
        self._connections = 0

    def server_for(self, address: IPv4Address) -> str:
        """Returns the DNS server for a replica at this address; empty if there is none."""
        return next((str(gateway(network).ip) for network in self._networks if address in network), "")

    def is_own(self, address: str) -> bool:
        return address in self._networks.values()

    def listen(self, networks: Collection[IPv4Network]) -> None:
        """Starts to serve these networks too; the kernel queues early queries. Idempotent. Raises FailedPrecondition
        (`PortInUse`, `ResolverUnavailable`) for a failed network, but still serves the others."""
        refusal: FailedPrecondition | None = None
        for network in networks:
            if network not in self._networks:
                try:
                    self._open(network)
                    self._networks[network] = str(gateway(network).ip)
                except OSError as error:
                    refusal = _cannot_listen(f"{gateway(network).ip}:{self.port}", error)
        if refusal is not None:
            raise refusal

    def _open(self, network: IPv4Network) -> None:
        """Binds UDP and TCP sockets on the subnet's gateway address, and starts serving them."""
        address = str(gateway(network).ip)
        datagrams = self._socket(socket.SOCK_DGRAM, address, self.port)
        try:
            port = datagrams.getsockname()[1]
            streams = self._socket(socket.SOCK_STREAM, address, port)
        except OSError:
            datagrams.close()
            if self.descriptors is not None:  # nothing would answer its queries
                self.descriptors.drop(_name(socket.SOCK_DGRAM, address))
            raise
        self.port = port
        self._sockets += (datagrams, streams)
        self._servers.spawn(self._serve(datagrams, streams, network))

    def _socket(self, kind: socket.SocketKind, address: str, port: int) -> socket.socket:
        """Returns a bound socket, through the descriptor store if there is one."""
        bind = partial(_bound, kind, address, port)
        return bind() if self.descriptors is None else self.descriptors.socket(_name(kind, address), str(port), bind)

    async def _serve(self, datagrams: socket.socket, streams: socket.socket, network: IPv4Network) -> None:
        """Answers one network's UDP and TCP queries until cancelled, after awaiting `before_answering`."""
        await self.before_answering()
        loop = asyncio.get_running_loop()
        server = await asyncio.start_server(
            lambda reader, writer: self._connection(reader, writer, network),
            sock=streams,
            limit=2**13,
            backlog=_CONNECTIONS_MAX,
        )
        loop.add_reader(datagrams, self._read, datagrams, network)
        try:
            await asyncio.Event().wait()
        finally:
            loop.remove_reader(datagrams)
            server.close()

    def _read(self, datagrams: socket.socket, network: IPv4Network) -> None:
        """Receives a batch of UDP queries and handles each."""
        for _ in range(_BATCH):
            try:
                message, sender = datagrams.recvfrom(dns.MESSAGE_MAX)
            except OSError:  # none is left
                return
            self.datagram(message, sender[0], network, partial(_reply, datagrams, sender))

    async def close(self) -> None:
        """Stops reading, and briefly waits for the answers in progress: a client would wait seconds to ask again."""
        await cancel_all(self._servers)
        try:
            if self._tasks and self.descriptors is not None:
                await asyncio.wait(self._tasks, timeout=_DRAIN_S)
        finally:
            await cancel_all(self._tasks)
            while self._sockets:
                self._sockets.pop().close()

    def answer(self, message: bytes, source: str, network: IPv4Network, *, tcp: bool) -> bytes | _Pending | None:
        """Returns the response to a message on this network, a function that asks upstream for it, or None to ignore
        it."""
        try:
            # Ignore other sources, so that the node is neither an open resolver nor a flood amplifier.
            if IPv4Address(source) not in network:
                raise ValueError("the source is outside the network")
            query = dns.read_query(message)
        except ValueError:
            _BAD.inc()
            return None
        resident = self.resident_at(source)
        namespace = resident.namespace if resident is not None else ""
        client = Client(namespace, self._networks.get(network, ""), self.app_replica_at(source))
        bytes_max = dns.MESSAGE_MAX if tcp else query.udp_bytes
        view = self.views.get(network)
        found = view(query, source, bytes_max) if view else self.names.answer(query, bytes_max=bytes_max, client=client)
        if isinstance(found, bytes):
            _LOCAL.inc()
            return found if zone_of(query.labels) else _AliasAnswer(found)
        upstream = self._upstream_of(resident)
        if found is not None:
            return partial(self._complete, found, upstream, source, bytes_max)
        fallback = None if view else self.names.unqualified(query, bytes_max=bytes_max, client=client)
        if fallback is None and (known := upstream.remembered(message)) is not None:
            _CACHED.inc()
            # The answer may have been cached from a TCP response, and be too long.
            return known if len(known) <= bytes_max else dns.truncated(query)
        _ASKED.inc()
        return partial(self._ask, upstream, message, query, source, tcp=tcp, fallback=fallback)

    def _upstream_of(self, resident: AttachedReplica | None) -> Upstream:
        """Returns the node's upstream, or one for the replica's own servers. Those are asked from the replica's
        network, so its isolation and egress rules apply."""
        servers = resident.nameservers if resident is not None else None
        if servers is None:
            return self.upstream
        if servers not in self._own_upstreams:
            if len(self._own_upstreams) >= _OWN_UPSTREAMS_MAX:
                del self._own_upstreams[next(iter(self._own_upstreams))]
            self._own_upstreams[servers] = Upstream(
                lambda: [server for server in servers.addresses if not self.is_own(server)],
                now_s=time.monotonic,
                namespace=servers.namespace,
            )
        return self._own_upstreams[servers]

    async def _ask(
        self, upstream: Upstream, message: bytes, query: dns.Query, source: str, *, tcp: bool, fallback: bytes | None
    ) -> bytes:
        """Forwards a query upstream. Returns `fallback`, if given, for a name that the servers do not resolve in
        time."""
        if fallback is None:
            return await self._after_egress_update(source, await upstream.ask(message, query, tcp=tcp))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_FALLBACK_S):
                found = await upstream.ask(message, query, tcp=tcp)
            if dns.read_upstream(found).code == dns.NO_ERROR:
                return await self._after_egress_update(source, found)
        return fallback

    async def _complete(self, referral: Referral, upstream: Upstream, source: str, bytes_max: int) -> bytes:
        """Resolves the target of a referral upstream, and returns the completed answer."""
        message = dns.question(referral.target, referral.query.type)
        found = upstream.remembered(message) or await upstream.ask(message, dns.read_query(message), tcp=False)
        return referral.completed(await self._after_egress_update(source, found), bytes_max=bytes_max)

    async def _after_egress_update(self, source: str, found: bytes) -> bytes:
        """Waits until the egress rules have learned the answer's addresses, and returns the answer."""
        if (update := self._egress_update(source, found)) is not None:
            await update
        return found

    def _egress_update(self, source: str, found: bytes) -> Coroutine[object, object, None] | None:
        """Returns a coroutine that updates the egress rules from the answer, or `None` if none is needed."""
        return None if isinstance(found, _AliasAnswer) else self.tell(source, found)

    def datagram(self, message: bytes, source: str, network: IPv4Network, reply: Callable[[bytes], None]) -> None:
        """Answers one UDP query through `reply`, at once or from a task. Drops it under overload."""
        found = self.answer(message, source, network, tcp=False)
        if isinstance(found, bytes):
            if (update := self._egress_update(source, found)) is None:
                reply(found)
            elif len(self._tasks) < _TASKS_MAX:
                self._tasks.spawn(self._reply_after(update, found, reply))
            else:
                update.close()  # overloaded: drop the query, and the client retries
        elif found is not None and len(self._tasks) < _TASKS_MAX:
            self._tasks.spawn(self._forward(found, reply))

    async def _forward(self, pending: _Pending, reply: Callable[[bytes], None]) -> None:
        reply(await pending())

    async def _reply_after(
        self, update: Coroutine[object, object, None], found: bytes, reply: Callable[[bytes], None]
    ) -> None:
        """Awaits the update, and then replies with the answer that was found before it."""
        await update
        reply(found)

    async def _connection(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, network: IPv4Network
    ) -> None:
        """Answers the DNS queries of one TCP connection, within limits on count and idle time."""
        if self._connections >= _CONNECTIONS_MAX:
            writer.transport.abort()
            return
        self._connections += 1
        task = asyncio.current_task()
        assert task is not None
        self._tasks.add(task)
        try:
            source = writer.get_extra_info("peername")[0]
            for _ in range(_REQUESTS_MAX):
                async with asyncio.timeout(_IDLE_S):
                    (length,) = struct.unpack("!H", await reader.readexactly(2))
                    message = await reader.readexactly(length)
                found = self.answer(message, source, network, tcp=True)
                if found is None:
                    return
                found = await (self._after_egress_update(source, found) if isinstance(found, bytes) else found())
                writer.write(struct.pack("!H", len(found)) + found)
                async with asyncio.timeout(_IDLE_S):
                    await writer.drain()
        except OSError, TimeoutError, EOFError:
            return  # the client disconnected or is idle
        finally:
            self._tasks.discard(task)
            self._connections -= 1
            writer.close()


def _reply(datagrams: socket.socket, receiver: tuple[str, int], answer: bytes) -> None:
    """Sends the answer as a datagram, and ignores a failure."""
    with contextlib.suppress(OSError):  # the buffer is full, or the replica is gone
        datagrams.sendto(answer, receiver)


def _name(kind: socket.SocketKind, address: str) -> str:
    """Returns the name under which a DNS socket is kept in the descriptor store."""
    return f"dns {kind.name} {address}"


def _bound(kind: int, address: str, port: int) -> socket.socket:
    """Returns a non-blocking socket bound to a possibly absent address, and listening if it is TCP."""
    made = socket.socket(socket.AF_INET, kind | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK)
    try:
        if kind == socket.SOCK_STREAM:
            made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        made.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
        made.bind((address, port))
        if kind == socket.SOCK_STREAM:
            made.listen(_CONNECTIONS_MAX)
    except OSError:
        made.close()
        raise
    return made


def _cannot_listen(where: str, error: OSError) -> FailedPrecondition:
    taken = error.errno == errno.EADDRINUSE
    return FailedPrecondition(
        f"the resolver cannot listen on {where}: {error.strerror}",
        reason="PortInUse" if taken else "ResolverUnavailable",
        remedy="configure this device's DNS server to listen only on its own addresses" if taken else "",
    )
