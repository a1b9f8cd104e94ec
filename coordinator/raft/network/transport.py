"""Carries messages between coordinators over mutual TLS: `link.Transport` on real sockets.

Each member dials every other member, sends on its outbound connections and receives on the inbound ones. Only a
successor answers on its inbound connection, so that a coordinator behind NAT can move. A connection is used only after
both sides are authenticated:

- TLS 1.3, with certificates from the fabric's CA on both sides; the server's must be valid for the coordinators' name;
- the certificate's SPIFFE id matches the coordinator that was dialled, or that the hello claims (raft.proto);
- both belong to the same cluster (or one does not know its cluster yet), and neither was removed.

A peer that fails these checks is rejected and reported. A connection closes when its certificate expires; the next
connection uses the renewed certificate.
"""

import asyncio
import random
import socket
from collections.abc import Callable, Coroutine, Mapping
from functools import partial
from typing import Final

import structlog
from prometheus_client import Counter, Gauge

from cloudless.aio.backoff import Backoff
from cloudless.aio.clock import Clock
from cloudless.aio.tasks import TaskSet, cancel_all
from cloudless.aio.waiting import accept, wait_for_event
from cloudless.coordinator.raft.link import AnyMessage
from cloudless.coordinator.raft.network import wire
from cloudless.coordinator.raft.network.frames import FrameConnection, FrameError
from cloudless.coordinator.raft.network.handshake import (
    Handshaker,
    Refusal,
    Refused,
    TransportTiming,
    bind,
    claimed_id,
    close_at_expiry,
    failure,
    takes_answers,
    tune,
)
from cloudless.coordinator.raft.network.name_resolution import Resolver
from cloudless.errors import InvalidArgument
from cloudless.identity.channel import ServerCertificate
from cloudless.identity.csr import CertificateInfo
from cloudless.identity.enrollment import split_address
from cloudless.observe.counters import LoopCounter

__all__ = ["Refusal", "TlsTransport", "TransportTiming"]

BACKLOG_BYTES_MAX: Final = 64 * 2**20
_CLOSE_S: Final = 1.0

CONNECTIONS = Gauge("cloudless_raft_connections", "Connections with other members.", ["direction"])
BYTES = LoopCounter(
    "cloudless_raft_transport_bytes_total",
    "Bytes of messages between members.",
    ["direction"],
    zeros=["in", "out"],
)
DROPPED = Counter("cloudless_raft_messages_dropped_total", "Messages to members that were not sent.", ["cause"])

log = structlog.get_logger(__name__)


class TlsTransport:
    """Implements `link.Transport` over TLS. The constructor binds `listen` (host:port, port 0 for any; see `address`)
    and raises FailedPrecondition (PortInUse), InvalidArgument (BadSetting); no peer is served before `start`.

    `cluster_id` returns "" as long as this member does not know its cluster. `on_refused` is called on the event loop
    for every rejected connection. `random_float`: jitter, from [0, 1). `successor` returns the id of the member that is
    to replace this one, if any.
    """

    def __init__(
        self,
        member_id: str,
        *,
        listen: str,
        identity: ServerCertificate,
        trust_domain: str,
        cluster_id: Callable[[], str],
        clock: Clock,
        on_refused: Callable[[Refusal], None],
        timing: TransportTiming | None = None,
        random_float: Callable[[], float] = random.random,
        successor: Callable[[], str] = lambda: "",
    ) -> None:
        self.successor = successor
        self.handshaker = Handshaker(member_id, identity=identity, trust_domain=trust_domain, cluster_id=cluster_id)
        self.clock = clock
        self.timing = timing or TransportTiming()
        self.random_float = random_float
        self.closing = False
        self._on_refused = on_refused
        self._on_message: Callable[[str, AnyMessage], None] | None = None
        self._on_lost: Callable[[str], None] | None = None
        self._peers: dict[str, _Outbound] = {}
        self._callers: dict[str, _Inbound] = {}  # the newest inbound connection per verified member id
        self._pending: dict[asyncio.Task[None], _Inbound] = {}  # connections without a hello yet, oldest first
        self._tasks = TaskSet()
        self._socket = bind(listen)
        host, port = self._socket.getsockname()[:2]
        self.address = _joined(host, port)

    def start(self, on_message: Callable[[str, AnyMessage], None], on_lost: Callable[[str], None]) -> None:
        """Stores the callbacks, starts accepting connections, and starts dialing the peers."""
        self._on_message, self._on_lost = on_message, on_lost
        self._socket.listen(128)
        self.spawn(self._accept(), "raft.accept")
        for peer in self._peers.values():
            peer.start()

    def connect(self, members: Mapping[str, str]) -> None:
        """Makes the outbound connections match `members`, dialing new and dropping obsolete ones."""
        for member in [name for name, peer in self._peers.items() if members.get(name) != peer.address]:
            was_connected = self._peers[member].connection is not None
            self._peers.pop(member).stop()
            if was_connected and member in members:  # the member's address changed
                asyncio.get_running_loop().call_soon(self.lost, member)
        for member, address in members.items():
            if member != self.handshaker.member_id and member not in self._peers:
                self._peers[member] = peer = _Outbound(self, member, address)
                if self._on_message is not None and not self.closing:
                    peer.start()
        self.count_connections()

    def refuse(self, members: frozenset[str]) -> None:
        """Sets the removed members, and closes the connections to and from them."""
        self.handshaker.removed = members
        for member in sorted(members):
            detail = f"{member} was removed from the cluster"
            if member in self._peers:
                self._peers[member].drop(Refused("Removed", detail))
            caller = self._callers.get(member)
            if caller is not None:
                caller.report("Removed", detail)
                caller.connection.abort(Refused("Removed", detail))

    def send(self, to: str, message: AnyMessage) -> bool:
        """Queues the message, or drops it and returns False if disconnected or the backlog is too large."""
        connection = self._connection_to(to)
        if connection is None:
            DROPPED.labels("disconnected").inc()
            return False
        if connection.backlog_bytes > BACKLOG_BYTES_MAX:
            DROPPED.labels("backlog").inc()
            return False
        data = wire.encode(message)
        connection.send(data)
        BYTES.add(len(data), "out")
        return True

    def flush(self) -> None:
        """Flushes the queued output of every outbound connection."""
        for peer in self._peers.values():
            if peer.connection is not None:
                peer.connection.flush()

    def backlog_bytes(self, to: str) -> int:
        connection = self._connection_to(to)
        return connection.backlog_bytes if connection is not None else 0

    def _connection_to(self, member: str) -> FrameConnection | None:
        """Returns the member's inbound connection if it takes answers, else the outbound one, or None."""
        caller = self._callers.get(member)
        if caller is not None and caller.takes_answers:
            return caller.connection
        peer = self._peers.get(member)
        return peer.connection if peer is not None else None

    async def close(self) -> None:
        """Closes all connections, with one second to flush pending messages. May be called twice; no callback
        follows."""
        if self.closing:
            return
        self.closing = True
        sending = [peer.connection for peer in self._peers.values() if peer.connection is not None]
        await asyncio.gather(*(connection.finish(timeout_s=_CLOSE_S) for connection in sending))
        callers = list(self._callers.values())
        for caller in callers:
            caller.connection.abort()
        for peer in self._peers.values():
            peer.stop()
        tasks = list(self._tasks)
        await cancel_all(tasks)
        for caller in callers:
            await caller.connection.wait_closed()
        self._socket.close()

    def report(self, refusal: Refusal) -> None:
        """Passes the refusal to its callback, unless the transport is closing."""
        if not self.closing:
            self._on_refused(refusal)

    def lost(self, member: str) -> None:
        """Tells the callback that the member's connection was lost, unless the transport is closing."""
        if not self.closing and self._on_lost is not None:
            self._on_lost(member)

    def received(self, member: str, frame: bytes) -> None:
        """Decodes a member's frame, and delivers its message. Raises ValueError if it is invalid."""
        message = wire.decode(frame)
        BYTES.add(len(frame), "in")
        if not self.closing and self._on_message is not None:
            self._on_message(member, message)

    def count_connections(self) -> None:
        """Sets the metrics of inbound and outbound connections."""
        CONNECTIONS.labels("in").set(len(self._callers))
        CONNECTIONS.labels("out").set(sum(peer.connection is not None for peer in self._peers.values()))

    def spawn(self, work: Coroutine[object, object, None], name: str) -> asyncio.Task[None]:
        return self._tasks.spawn(work, name=name)

    async def _accept(self) -> None:
        """Accepts connections forever, and evicts the oldest handshake when too many are pending."""
        while True:
            try:
                accepted, address = await accept(self._socket)
            except OSError as error:
                # The peer has already disconnected, or no descriptor is free.
                log.warning("raft.accept_failed", cause=str(error))
                await asyncio.sleep(self.timing.retry_s_min)
                continue
            if len(self._pending) >= self.timing.pending_max:
                # A real member needs only milliseconds, so the slowest handshake is unlikely to be a member's.
                task, slowest = next(iter(self._pending.items()))
                slowest.evicted = True
                del self._pending[task]
                task.cancel()
            caller = _Inbound(self, _joined(*address[:2]))
            task = self.spawn(caller.enter(accepted), "raft.caller")
            self._pending[task] = caller
            task.add_done_callback(self._entered)

    def _entered(self, task: asyncio.Task[None]) -> None:
        self._pending.pop(task, None)

    def admit(self, caller: _Inbound) -> None:
        """Registers an inbound connection, and aborts the member's previous one: a member redials only after a
        break."""
        before = self._callers.get(caller.member)
        self._callers[caller.member] = caller
        if before is not None:
            before.connection.abort(ConnectionAbortedError("it dialled again"))
        self.count_connections()
        peer = self._peers.get(caller.member)
        if peer is not None:
            peer.wake()

    def leave(self, caller: _Inbound) -> None:
        """Unregisters the inbound connection, if it is the member's current one."""
        if self._callers.get(caller.member) is caller:
            del self._callers[caller.member]
        self.count_connections()


class _Inbound:
    """Handles an inbound connection, which carries the messages of `member` once that is authenticated."""

    def __init__(self, transport: TlsTransport, address: str) -> None:
        self.connection = FrameConnection(self._closed)
        self.member = ""
        self.evicted = False
        self.takes_answers = False
        self._transport = transport
        self._address = address
        self._claimed = ""
        self._info: CertificateInfo | None = None
        self._expiry: asyncio.TimerHandle | None = None

    async def enter(self, accepted: socket.socket) -> None:
        """Authenticates the accepted socket, then admits or rejects the peer. Raises CancelledError."""
        timing = self._transport.timing
        try:
            async with asyncio.timeout(timing.hello_s):
                await self._secure(accepted)
                await self._greet()
        except Refused as refused:
            self.report(refused.reason, refused.detail)
            self.connection.send(self._transport.handshaker.refusal(refused))
            await self.connection.finish(timeout_s=_CLOSE_S)
        except (OSError, EOFError, FrameError, TimeoutError) as error:
            self.connection.abort()
            reason, detail = failure(error, secured=self.connection.secured)
            if reason:
                self.report(reason, detail)
            else:
                log.debug("raft.caller_left", peer=self._address, cause=detail)
        except asyncio.CancelledError:
            self.connection.abort()
            if self.evicted:
                self.report("TooManyHandshakes", "too many handshakes are pending, and this was the oldest")
            raise

    def report(self, reason: str, detail: str) -> None:
        """Reports a refusal of this inbound connection, with the peer's claimed ID and certificate."""
        certificate = str(self._info.spiffe_id) if self._info is not None else ""
        self._transport.report(Refusal(reason, detail, self._address, self._claimed, certificate))

    async def _secure(self, accepted: socket.socket) -> None:
        """Tunes the accepted socket, and completes the server's TLS handshake on it."""
        timing = self._transport.timing
        try:
            tune(accepted, timing)
            context = self._transport.handshaker.contexts().accepting
        except BaseException:
            accepted.close()
            raise
        await asyncio.get_running_loop().connect_accepted_socket(
            lambda: self.connection,
            accepted,
            ssl=context,
            ssl_handshake_timeout=timing.hello_s,
            ssl_shutdown_timeout=_CLOSE_S,
        )

    async def _greet(self) -> None:
        """Authenticates the caller by certificate and hello, welcomes it, and starts reading messages."""
        transport = self._transport
        self._info = info = transport.handshaker.identify(self.connection)
        transport.handshaker.check_coordinator(info)
        frame = await self.connection.first_frame()
        self._claimed = claimed_id(frame)
        self.member, welcome = transport.handshaker.check_hello(frame, info)
        self.connection.send(welcome)
        self.takes_answers = takes_answers(frame)
        transport.admit(self)
        log.info("raft.member_connected", member=self.member, peer=self._address, direction="in")
        self._watch_expiry()
        self.connection.listen(partial(transport.received, self.member), frame_bytes_max=wire.MESSAGE_BYTES_MAX)

    def _watch_expiry(self) -> None:
        """Schedules closing the connection when the peer's certificate expires."""
        assert self._info is not None
        self._expiry = close_at_expiry(self.connection, self._info, self._transport.clock, self._watch_expiry)

    def _closed(self, cause: BaseException | None) -> None:
        """Unregisters a closed connection of a known member, and reports the member as lost."""
        if self._expiry is not None:
            self._expiry.cancel()
        if not self.member:
            return
        self._transport.leave(self)
        if isinstance(cause, FrameError):
            self.report("BadFrame", str(cause))
        log.info("raft.member_lost", member=self.member, peer=self._address, direction="in", cause=str(cause or ""))
        self._transport.lost(self.member)


class _Outbound:
    """Keeps the outbound connection to one member, and redials it whenever it breaks."""

    def __init__(self, transport: TlsTransport, member: str, address: str) -> None:
        self.address = address
        self.connection: FrameConnection | None = None  # while messages can be sent
        self._transport = transport
        self._member = member
        self._info: CertificateInfo | None = None
        self._task: asyncio.Task[None] | None = None
        self._lookup = Resolver()
        self._awake = asyncio.Event()
        self._broken = asyncio.Event()
        self._stopped = False
        self._failure = ""  # the last logged failure
        self._expiry: asyncio.TimerHandle | None = None

    def start(self) -> None:
        if self._task is None:
            self._task = self._transport.spawn(self._keep(), f"raft.dial.{self._member}")

    def stop(self) -> None:
        """Stops permanently, without calling `on_lost`."""
        self._stopped = True
        if self._task is not None:
            self._task.cancel()
        self.drop(None)

    def drop(self, cause: BaseException | None) -> None:
        """Aborts the current connection, if there is one, without stopping the redialing."""
        if self.connection is not None:
            self.connection.abort(cause)

    def wake(self) -> None:
        """Skips the current backoff, because the member is known to be up."""
        self._awake.set()

    async def _keep(self) -> None:
        """Dials the member with backoff, and again whenever the connection breaks."""
        transport, timing = self._transport, self._transport.timing
        backoff = Backoff(first_s=timing.retry_s_min, max_s=timing.retry_s_max)
        while True:
            self._awake.clear()
            if self._member not in transport.handshaker.removed and await self._dial():
                backoff.reset()
                await self._broken.wait()
                self._awake.clear()
            await wait_for_event(self._awake, backoff.fail() * (0.5 + transport.random_float()))

    async def _dial(self) -> bool:
        """Dials the member once, and returns whether it connected. `_broken` is set when that connection closes."""
        transport, timing = self._transport, self._transport.timing
        connection = FrameConnection(self._closed)
        self._info = None
        self._broken.clear()
        takes_answers = transport.successor() == self._member
        try:
            async with asyncio.timeout(timing.connect_s + timing.hello_s):
                await self._connect(connection)
                tune(connection.socket, timing)
                await self._greet(connection, takes_answers=takes_answers)
        except Refused as refused:
            connection.abort()
            self._report(refused.reason, refused.detail)
            return False
        except (OSError, EOFError, FrameError, TimeoutError, InvalidArgument) as error:
            connection.abort()
            reason, detail = failure(error, secured=connection.secured)
            if reason in ("", "HelloTimeout", "HandshakeTimeout") or (connection.secured and reason != "BadHello"):
                # The peer is down or slow, or it rejected this member.
                self._log_failure(reason or type(error).__name__, detail)
            else:
                self._report(reason, detail)
            return False
        except asyncio.CancelledError:
            connection.abort()
            raise
        if connection.closed:
            return False
        self._failure = ""
        self.connection = connection
        transport.count_connections()
        log.info("raft.member_connected", member=self._member, peer=self.address, direction="out")
        self._watch_expiry()
        if takes_answers:
            connection.listen(partial(transport.received, self._member), frame_bytes_max=wire.MESSAGE_BYTES_MAX)
        else:
            connection.listen(_reject_frame, frame_bytes_max=0)
        return True

    async def _connect(self, connection: FrameConnection) -> None:
        """Connects to the first of the member's addresses that responds. Raises OSError, InvalidArgument."""
        handshaker, timing = self._transport.handshaker, self._transport.timing
        host, port = split_address(self.address)
        *others, last = await self._lookup.find(host, port)
        for address in (*others, last):
            try:
                await asyncio.get_running_loop().create_connection(
                    lambda: connection,
                    address,
                    port,
                    ssl=handshaker.contexts().dialling,
                    server_hostname=handshaker.server_name,
                    ssl_handshake_timeout=timing.hello_s,
                    ssl_shutdown_timeout=_CLOSE_S,
                )
                return
            except OSError:
                if address == last:
                    raise

    async def _greet(self, connection: FrameConnection, *, takes_answers: bool) -> None:
        """Checks the dialed member's certificate, sends the hello, and checks its welcome."""
        handshaker = self._transport.handshaker
        self._info = handshaker.identify(connection)
        handshaker.check_dialled(self._member, self._info)
        connection.send(handshaker.hello(self._member, takes_answers=takes_answers))
        handshaker.check_welcome(self._member, await connection.first_frame())

    def _report(self, reason: str, detail: str) -> None:
        """Logs the failure if it is new, and reports it to the transport as a refusal."""
        self._log_failure(reason, detail)
        certificate = str(self._info.spiffe_id) if self._info is not None else ""
        self._transport.report(Refusal(reason, detail, self.address, self._member, certificate, dialled=True))

    def _log_failure(self, reason: str, detail: str) -> None:
        if f"{reason} {detail}" != self._failure:  # retries are frequent, so log only changes
            self._failure = f"{reason} {detail}"
            log.info("raft.member_unreachable", member=self._member, peer=self.address, reason=reason, cause=detail)

    def _watch_expiry(self) -> None:
        """Schedules closing the connection when the peer's certificate expires."""
        if self.connection is not None and self._info is not None:
            self._expiry = close_at_expiry(self.connection, self._info, self._transport.clock, self._watch_expiry)

    def _closed(self, cause: BaseException | None) -> None:
        """Clears the established connection after it closes, triggers a redial, and reports the loss."""
        if self._expiry is not None:
            self._expiry.cancel()
        if self.connection is None or not self.connection.closed:
            return  # a failed attempt, not the established connection
        self.connection = None
        self._broken.set()
        self._transport.count_connections()
        log.info("raft.member_lost", member=self._member, peer=self.address, direction="out", cause=str(cause or ""))
        if not self._stopped:
            self._transport.lost(self._member)


def _reject_frame(frame: bytes) -> None:
    raise ValueError("unexpected message on an outbound connection")


def _joined(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
