"""Carries replica packets between nodes in QUIC datagrams (RFC 9221).

A session opens on demand and closes after a few idle minutes. The coordinators define the membership (`update`): a node
must present a certificate for its registered key, and may send only from its own subnets. Use only on the event loop;
time is `time.monotonic()`.
"""

import asyncio
import os
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Final

import structlog
from aioquic.quic.events import (
    ConnectionIdIssued,
    ConnectionIdRetired,
    ConnectionTerminated,
    DatagramFrameReceived,
    HandshakeCompleted,
    QuicEvent,
    StreamDataReceived,
)
from aioquic.quic.packet import QuicErrorCode

from cloudless.agent.overlay import metrics, quic
from cloudless.agent.overlay.dialer import Dialer
from cloudless.agent.overlay.directions import Directions
from cloudless.agent.overlay.fastpath import FastPath, why_unavailable
from cloudless.agent.overlay.lookups import Lookups
from cloudless.agent.overlay.nat_discovery import NatTraversal
from cloudless.agent.overlay.peer_metrics import PeerMetrics
from cloudless.agent.overlay.peer_state import PeerState, Session
from cloudless.agent.overlay.peers import PeerTable
from cloudless.agent.overlay.ping import BYTES_MIN, Pinger
from cloudless.agent.overlay.relaying import NodeRelay
from cloudless.agent.overlay.wire import SessionMux
from cloudless.aio.datagrams import UdpSocket
from cloudless.api.v1.session_pb2 import NetworkPath
from cloudless.core.overlay import packets, paths
from cloudless.core.overlay.diagnosis import OPEN_PORT
from cloudless.core.overlay.embedded import Embedding
from cloudless.core.overlay.paths import Endpoint, Path, SessionAction
from cloudless.core.overlay.routing import Peer, block_of
from cloudless.core.overlay.subnets import endpoint as format_endpoint
from cloudless.errors import NotFound, Unavailable
from cloudless.identity.credentials import Credentials

__all__ = ["BATCH", "FastPath", "Mesh", "NatTraversal", "NodeRelay", "why_unavailable"]

log = structlog.get_logger(__name__)

BATCH: Final = 64  # packets per wake-up
QUEUE_PACKETS: Final = 1024  # the send queue of each session
_ARRIVING_MAX: Final = 256  # pending inbound handshakes
_MAINTENANCE_S: Final = 1.0
_ECHOES: Final = 5
_PEERS_ASKED: Final = 3
_RESUMED_MAX: Final = 64  # sessions that are opened again at once; the others open on demand
_GREETING: Final = b"mesh1"  # followed by 8 random bytes that identify this run of the agent


class Mesh:
    """Carries packets to and from all peers. `deliver` receives packets for local replicas, and `refuse` local packets
    that have no path. `own` returns the device's addresses. `changed` is called when a peer's reachability changes.
    `call` asks a peer, through the coordinators, to `meet` this node. `outside` does NAT traversal.

    With `fast`, this class handles only the packets that the fast path returns. `ipv6` is None if this node has no
    IPv6, and `relay` is None if it does not relay. `other` receives the datagrams that are not QUIC.
    """

    def __init__(
        self,
        credentials: Credentials,
        socket: UdpSocket,
        *,
        mtu: int,
        deliver: Callable[[bytes], None],
        refuse: Callable[[bytes], None],
        own: Callable[[], Sequence[str]] = tuple,
        changed: Callable[[], None] = lambda: None,
        call: Callable[[str], None] = lambda node_id: None,
        outside: NatTraversal | None = None,
        fast: FastPath | None = None,
        ipv6: Embedding | None = None,
        relay: NodeRelay | None = None,
        directions: Directions | None = None,
        other: Callable[[bytes, Endpoint], None] = lambda datagram, source: None,
        lookups: Lookups | None = None,
    ) -> None:
        self._lookups = lookups or Lookups()
        self._held: dict[Session, list[QuicEvent]] = {}  # the handshake and greeting of peers that are being looked up
        self._closed = False
        self._directions = directions or Directions()
        self._other = other
        self._roster = PeerTable(credentials.spiffe_id)
        self._wire = SessionMux(socket, self._handle_events)
        self.outside = outside or NatTraversal(credentials, socket)
        self._dialler = Dialer(
            credentials.spiffe_id.name, self._wire, self.outside, refuse=refuse, own=own, changed=changed, call=call
        )
        self.mtu = mtu
        self._deliver = deliver
        self._fast = fast
        self._ipv6 = ipv6
        self._relay = relay
        self._refuse = refuse
        self._changed = changed
        self._arriving: set[Session] = set()
        self._pinger = Pinger()
        self._peer_metrics = PeerMetrics()
        self._received = 0  # bytes delivered to local replicas in the current batch
        self._greeting = _GREETING + os.urandom(8)
        self.renew(credentials)

    def renew(self, credentials: Credentials) -> None:
        """Makes new sessions present this certificate; existing sessions continue."""
        self._dialler.configuration = quic.configuration(credentials, is_client=True, mtu=self.mtu)
        self.outside.renew(credentials)
        self._accepting = quic.configuration(credentials, is_client=False, mtu=self.mtu)

    def update(self, peers: Iterable[Peer]) -> None:
        """Sets the member list, including this node. Peers that left or changed their key are disconnected
        immediately."""
        for neighbour, why in self._roster.update(peers):
            self._forget(neighbour, why)
        if self._fast is not None:
            self._fast.route(self._roster.owners, here=self._roster.who.name)
        self._lookups.settle(lambda key: key in self._roster.neighbours or key in self._roster.owners)

    @property
    def neighbours(self) -> Mapping[str, PeerState]:
        """Returns all peers, with or without a session."""
        return self._roster.neighbours

    def close(self) -> None:
        """Closes every session, and notifies the peers."""
        self._closed = True
        for neighbour in self._roster.neighbours.values():
            self._forget(neighbour, "the agent is shutting down")
        for session in set(self._wire.sessions.values()):
            self._end(session, "the agent is shutting down")
            self._remove(session)
        self._peer_metrics.note((), now=time.monotonic())

    def meet(self, node_id: str) -> None:
        """Dials a peer that has asked this node for a session, after looking it up if it is unknown."""
        if node_id in self._roster.neighbours:
            self._meet_known(node_id)
        else:
            self._lookups.ask(node_id, partial(self._meet_known, node_id))

    def _meet_known(self, node_id: str) -> None:
        """Has the dialer meet the node, if it is a known peer and the mesh is open."""
        if not self._closed and (neighbour := self._roster.neighbours.get(node_id)) is not None:
            self._dialler.meet(neighbour)

    def found_at(self, node_id: str, endpoints: Sequence[Endpoint]) -> None:
        """Adds unverified endpoints of a peer, and dials it. Both sides do, which also opens their firewalls."""
        if (neighbour := self._roster.neighbours.get(node_id)) is not None:
            is_new, neighbour.nearby = tuple(endpoints) != neighbour.nearby, tuple(endpoints)
            if neighbour.current is None and (is_new or neighbour.unreachable):
                neighbour.retry_at = 0.0
                if neighbour.trying is not None:
                    neighbour.to_try += [Path(*endpoint) for endpoint in endpoints]
                self._dialler.dial(neighbour, time.monotonic())

    def unreachable(self) -> dict[str, str]:
        """Returns the peers that were unreachable at the last attempt, with the reason."""
        return {name: peer.unreachable for name, peer in self._roster.neighbours.items() if peer.unreachable}

    def sessions(self) -> dict[str, Path]:
        """Returns the path to each peer that has a session."""
        return {name: peer.current.path for name, peer in self._roster.neighbours.items() if peer.current is not None}

    def paths(self) -> dict[str, Endpoint | None]:
        """Returns each active peer's direct endpoint (None if relayed), most recently used first, for the next mesh's
        `resume`."""
        peers = self._roster.neighbours
        current = {name: peer.current for name, peer in peers.items() if peer.current is not None}
        latest = sorted(current.items(), key=lambda item: -item[1].carried_at)
        found = {name: None if session.path.alias else session.path.endpoint for name, session in latest}
        return found | {name: peer.worked for name, peer in peers.items() if peer.trying and name not in found}

    def resume(self, previous: Mapping[str, Endpoint | None]) -> None:
        """Dials the peers of the previous mesh on this socket. The mapping of a peer's NAT is still open, so this needs
        no coordinator."""
        for at, (name, endpoint) in enumerate(previous.items()):
            if (neighbour := self._roster.neighbours.get(name)) is not None:
                neighbour.worked = endpoint
                if at < _RESUMED_MAX:
                    self._dialler.dial(neighbour, time.monotonic())

    async def run(self) -> None:
        """Maintains the sessions until cancelled."""
        while True:
            await asyncio.sleep(_MAINTENANCE_S)
            self.look()

    def carry(self, batch: Iterable[bytes]) -> None:
        """Sends packets to the nodes that their destinations are on."""
        if not batch:
            return
        now = time.monotonic()
        touched: dict[Session, None] = {}
        carried = count = 0
        for packet in batch:
            addresses = packets.addresses(packet, self._ipv6)
            if addresses is None or self._roster.owner(addresses[0]) != self._roster.who.name:
                metrics.DROPPED.labels("source").inc()
                continue
            neighbour = self._roster.neighbours.get(self._roster.owner(addresses[1]))
            if neighbour is None:
                self._look_up(packet, block_of(addresses[1]))
                continue
            session = neighbour.current
            if session is None:
                neighbour.backlog.append(packet)
                self._dialler.dial(neighbour, now)
            elif self._put(session, packet):
                session.carried_at = now
                touched[session] = None
                carried += len(packet)
                count += 1
        metrics.SENT.inc(carried)
        metrics.PACKETS_SENT.inc(count)
        for session in touched:
            self._wire.transmit(session)

    def _look_up(self, packet: bytes, block: int) -> None:
        """Holds a packet for an unknown destination while the coordinators are asked, or else refuses it."""
        resume = partial(self._carry_or_refuse, packet, block)
        if block not in self._roster.owners and self._lookups.ask(block, resume):
            return
        if self._lookups.is_pending(block):
            metrics.DROPPED.labels("queue").inc()  # a refusal would end a connection that may yet succeed
        else:
            resume()

    def _carry_or_refuse(self, packet: bytes, block: int) -> None:
        """Sends the packet if a known peer owns the address block, and otherwise refuses it."""
        if self._closed:
            return
        if self._roster.owners.get(block) in self._roster.neighbours:
            self.carry([packet])
        else:
            metrics.DROPPED.labels("destination").inc()
            self._refuse(packet)

    def _put(self, session: Session, packet: bytes) -> bool:
        """Queues a packet on the session. Returns False, and drops it, if the queue is full."""
        if quic.waiting(session.connection) >= QUEUE_PACKETS:
            metrics.DROPPED.labels("queue").inc()
            return False
        session.connection.send_datagram_frame(packet)
        return True

    def read(self) -> None:
        """Feeds waiting datagrams to their QUIC sessions or the relay, and sends the responses due."""
        now = time.monotonic()
        touched: dict[Session, bool] = {}  # True: has data to send; a bare acknowledgement can wait
        source = self._fast.receive() if self._fast is not None else self._wire.socket.receive(BATCH)
        for datagram, endpoint in source:
            path = Path(*endpoint)
            if not packets.is_quic(datagram):
                self._other(datagram, endpoint)
                relayed = self.outside.take(datagram, endpoint)
                if relayed is None and self._relay is not None:
                    self._relay.take(datagram, endpoint)
                if relayed is None or (self._fast is not None and not self._fast.admits(relayed[0])):
                    continue
                datagram, path = relayed
            name = packets.connection_id(datagram)
            session = self._wire.sessions.get(name) or self._accept(datagram, name, path, now)
            if session is None:
                continue
            if session.channel is not None:
                session.channel.pull(now)
            try:
                session.connection.receive_datagram(datagram, quic.PEER, now)
            except Exception as error:  # untrusted input: any parser error drops only this datagram
                metrics.DROPPED.labels("malformed").inc()
                log.debug("mesh.datagram_refused", address=endpoint[0], cause=f"{type(error).__name__}: {error}")
                continue
            newest = quic.newest_packet(session.connection)
            if newest > session.newest:  # the newest authentic packet shows the peer's current address
                session.newest, session.asked_at = newest, None
                if path != session.path:
                    log.info("mesh.path_changed", peer=session.peer_id, was=str(session.path), now=str(path))
                    session.path = path
            if session.channel is not None:
                session.channel.push()
            due = self._handle_events(session, now) or not session.established
            if session.connection.is_closing():
                self._leave(session)
                due = True
            touched[session] = due or touched.get(session, False)
        metrics.RECEIVED.inc(self._received)
        self._received = 0
        for session in self._fast.due() if self._fast is not None else ():
            quic.answer(session.connection, now=now)
            touched.setdefault(session, False)
        for session, due in touched.items():
            if due or quic.waiting(session.connection):
                self._wire.transmit(session)
            else:
                self._wire.arm(session)

    def _accept(self, datagram: bytes, name: bytes, path: Path, now: float) -> Session | None:
        """Accepts an inbound session; None if the datagram does not start one."""
        if not name:
            return None
        if not packets.may_begin(datagram):
            if not datagram[0] & 0x80:
                self._answer_forgotten(path, now)
            return None
        if len(self._arriving) >= _ARRIVING_MAX:
            metrics.DROPPED.labels("arriving").inc()
            return None
        connection = quic.accept(self._accepting, original_id=name)
        session = Session(connection, path, begun_by="", now=now)
        self._wire.register(session, name, connection.host_cid)
        self._arriving.add(session)
        return session

    def _answer_forgotten(self, path: Path, now: float) -> None:
        """Dials a peer that still uses a session from before this agent restarted, so that it gets a new session
        soon."""
        for neighbour in self._roster.at(path):
            if neighbour.current is None:
                self._dialler.dial(neighbour, now)

    def _handle_events(self, session: Session, now: float) -> bool:
        """Delivers the session's packets and other events, and returns whether there were other events."""
        rare = False
        while (event := session.connection.next_event()) is not None:
            if isinstance(event, DatagramFrameReceived):
                self._take(session, event.data, now)
            else:
                if not self._hold(session, event):
                    self._handle_connection_event(session, event, now)
                rare = True
        return rare

    def _hold(self, session: Session, event: QuicEvent) -> bool:
        """Defers the admission of a caller that a partial map lacks. Its session carries nothing meanwhile."""
        if isinstance(event, HandshakeCompleted) and self._lookups.enabled and not session.expected:
            name = self._roster.stranger(event.peer_certificates)
            if name and self._lookups.ask(name, partial(self._release, session)):
                self._held[session] = [event]
                return True
        elif isinstance(event, StreamDataReceived) and len(self._held.get(session, ())) == 1:
            self._held[session].append(event)
            return True
        return False

    def _release(self, session: Session) -> None:
        """Replays a session's deferred connection events, once the caller's lookup has ended."""
        events = self._held.pop(session)
        if session in self._arriving and not session.connection.is_closing():
            for event in events:
                self._handle_connection_event(session, event, time.monotonic())
            self._wire.transmit(session)

    def _take(self, session: Session, packet: bytes, now: float) -> None:
        """Delivers a peer's packet if its source and destination are valid, or handles it as a control message."""
        addresses = packets.addresses(packet, self._ipv6)
        if not session.peer_id or (addresses is None and not self._take_message(session, packet)):
            metrics.DROPPED.labels("malformed").inc()
        elif addresses is None:
            return
        elif self._roster.owner(addresses[0]) != session.peer_id:
            metrics.DROPPED.labels("source").inc()
        elif self._roster.owner(addresses[1]) != self._roster.who.name:
            metrics.DROPPED.labels("destination").inc()
        else:
            session.carried_at = now
            self._received += len(packet)
            self._deliver(packet)

    def _take_message(self, session: Session, message: bytes) -> bool:
        """Passes a control message to the pinger or the directions, and returns whether one took it."""
        answer = partial(self._send_message, session)
        return self._pinger.take(message, answer) or self._directions.take(session.peer_id, message, answer)

    async def ask_for_coordinators(self) -> list[str]:
        """Asks a few random peers with a session, and a few without one, for the coordinators' addresses."""
        peers = sorted(self._roster.neighbours.values(), key=lambda _: os.urandom(4))
        near, far = [peer for peer in peers if peer.current], [peer for peer in peers if not peer.current]
        answers = await asyncio.gather(*map(self._ask, (*near[:_PEERS_ASKED], *far[:_PEERS_ASKED])))
        return [address for answer in answers for address in answer]

    async def _ask(self, neighbour: PeerState) -> list[str]:
        """Dials a peer if necessary, and asks it for the coordinators' addresses."""
        before = neighbour.unreachable
        await self.reach(neighbour.peer.node_id, anew=False)
        if (session := neighbour.current) is None:
            # No replica needed this peer, which may just be switched off; traffic finds out for itself.
            if not before:
                neighbour.unreachable, neighbour.failures, neighbour.retry_at = "", 0, 0.0
            return []
        return await self._directions.ask(session.peer_id, partial(self._send_message, session))

    def _send_message(self, session: Session, message: bytes) -> None:
        """Sends the message on the session at once, and silently drops one that exceeds the MTU."""
        if len(message) <= self.mtu:  # a larger message would block the queue
            self._put(session, message)
            self._wire.transmit(session)

    async def reach(self, node_id: str, *, anew: bool = True) -> PeerState:
        """Returns a peer once it has a session or dialling has failed. Without a session, dials immediately if `anew`,
        else only if its backoff has elapsed. Raises NotFound."""
        answered = asyncio.Event()
        if node_id not in self._roster.neighbours and self._lookups.ask(node_id, answered.set):
            await answered.wait()
        neighbour = self._roster.neighbours.get(node_id)
        if neighbour is None:
            raise NotFound(f"node {node_id} is not in the overlay network", reason="NotInOverlay")
        if neighbour.current is None:
            if anew:
                neighbour.retry_at = 0.0
            self._dialler.dial(neighbour, time.monotonic())
            neighbour.decided.clear()
            if neighbour.trying is not None:
                await neighbour.decided.wait()
        return neighbour

    async def round_trip_s(self, neighbour: PeerState, *, size_bytes: int = BYTES_MIN) -> float | None:
        """Measures the round-trip time to the peer; None if there is no reply. `size_bytes`, at most the mesh's MTU, is
        the payload size; the overhead is the same as for a packet."""
        if (session := neighbour.current) is None:
            return None
        return await self._pinger.round_trip_s(partial(self._send_message, session), size_bytes=size_bytes)

    async def path(self, node_id: str) -> NetworkPath:
        """Returns the path to a peer and its round-trip time. Opens a session if there is none. Raises NotFound,
        Unavailable(reason="NoPath")."""
        neighbour = await self.reach(node_id)
        trips: list[float | None] = []
        while neighbour.current is not None and len(trips) < _ECHOES:
            trips.append(await self.round_trip_s(neighbour))
        measured = [trip for trip in trips if trip is not None]
        found = neighbour.path()
        if found is None or not measured:
            why = neighbour.unreachable or "it no longer responds"
            raise Unavailable(
                f"{self._roster.who.name} has no path to {node_id}: {why}", reason="NoPath", remedy=OPEN_PORT
            )
        found.rtt_us = int(min(measured) * 1e6)
        return found

    def _handle_connection_event(self, session: Session, event: QuicEvent, now: float) -> None:
        """Advances the session on a QUIC event: authenticates, greets, tracks its IDs, or removes it."""
        match event:
            case HandshakeCompleted():
                refusal = self._roster.identify(session, event.peer_certificates)
                if refusal:
                    log.warning("mesh.peer_refused", address=session.path[0], cause=refusal)
                    metrics.HANDSHAKES.labels("refused").inc()
                    self._end(session, refusal, code=QuicErrorCode.CONNECTION_REFUSED)
                elif session.expected:
                    self._dialler.answered(self._roster.neighbours[session.expected], session)
                    self._greet(session)
            case StreamDataReceived() if session.peer_id and not session.established:
                if not self._roster.admits(session):
                    self._end(session, "it was removed, or its key changed", code=QuicErrorCode.CONNECTION_REFUSED)
                elif event.data.startswith(_GREETING):
                    session.life = event.data
                    if not session.expected:  # the dialler waits for the accepting side, which greets last
                        self._greet(session)
                    self._establish(session, now)
            case ConnectionIdIssued():
                self._wire.register(session, event.connection_id)
            case ConnectionIdRetired():
                self._wire.retire(session, event.connection_id)
            case ConnectionTerminated():
                log.debug("mesh.session_ended", peer=session.peer_id or session.expected, cause=event.reason_phrase)
                self._leave(session)
                self._remove(session)

    def _greet(self, session: Session) -> None:
        """Queues this mesh's greeting on a new QUIC stream, without transmitting it."""
        stream = session.connection.get_next_available_stream_id()
        session.connection.send_stream_data(stream, self._greeting, end_stream=True)

    def _leave(self, session: Session) -> None:
        """Stops using the session for traffic."""
        neighbour = self._roster.of(session)
        if neighbour is None:
            return
        tried = session in neighbour.attempts
        neighbour.drop(session, now=time.monotonic())
        if tried and (reason := quic.why_closed(session.connection)):
            neighbour.refusal = f"refused at {format_endpoint(*session.path.endpoint)}: {reason}"
        if tried:
            self._dialler.failed(neighbour)

    def _establish(self, session: Session, now: float) -> None:
        """Marks the session established, closes those it replaces, and sends the peer's backlog on it."""
        session.established, session.since = True, now
        quic.answer_in_batches(session.connection)
        self._arriving.discard(session)
        if self._fast is not None:
            self._fast.add(session)
        neighbour = self._roster.neighbours[session.peer_id]
        came_back = neighbour.unreachable
        self._dialler.reached(neighbour, session)
        for replaced in neighbour.add(session, now=now):
            self._end(replaced, "replaced by a newer session")
        metrics.HANDSHAKES.labels(neighbour.kind_of(session).value).inc()
        log.info("mesh.peer_reached", peer=session.peer_id, path=str(session.path), begun_by=session.begun_by)
        while neighbour.backlog:
            self._put(session, neighbour.backlog.popleft())
        if came_back:
            self._changed()

    def look(self) -> None:
        """Pings, replaces and ends sessions as their condition requires."""
        now = time.monotonic()
        self._peer_metrics.note(self._roster.neighbours.values(), now=now)
        for neighbour in list(self._roster.neighbours.values()):
            self._dialler.look(neighbour, now)
            for session in list(neighbour.sessions):
                self._catch_up(session, now)
                spare = session is not neighbour.current
                match paths.care(session.condition(), now=now, here=self._roster.who.name, spare=spare):
                    case SessionAction.PING:
                        self._ping(session)
                    case SessionAction.REPLACE:
                        neighbour.choose(now=now)
                        self._dialler.dial(neighbour, now)
                    case SessionAction.END_IDLE | SessionAction.END_LOST as why:
                        self._end(session, why.value)
                        self._remove(session)

    def _catch_up(self, session: Session, now: float) -> None:
        """Updates the session and the traffic metrics from the fast path."""
        if session.channel is not None:
            session.channel.pull(now)
            count, sent, received = session.channel.carried()
            metrics.PACKETS_SENT.inc(count)
            metrics.SENT.inc(sent)
            metrics.RECEIVED.inc(received)

    def moved(self) -> None:
        """Pings each peer, which shows it the new address. Call it when this device's address may have changed."""
        self.outside.moved()
        for neighbour in self._roster.neighbours.values():
            neighbour.retry_at = neighbour.direct_at = 0.0
            for session in neighbour.sessions:
                self._ping(session)

    def _ping(self, session: Session) -> None:
        """Sends a QUIC PING frame on the session at once."""
        session.connection.send_ping(0)
        self._wire.transmit(session)

    def _end(self, session: Session, why: str, *, code: int = QuicErrorCode.NO_ERROR) -> None:
        """Closes the session, and notifies the peer."""
        self._wire.end(session, why, code=code)
        neighbour = self._roster.neighbours.get(session.peer_id)
        if neighbour is not None:
            neighbour.drop(session, now=time.monotonic())

    def _remove(self, session: Session) -> None:
        """Removes the session from the multiplexer, the fast path and its peer, without closing it."""
        self._wire.forget(session)
        self._catch_up(session, time.monotonic())
        if self._fast is not None:
            self._fast.remove(session)
        self._arriving.discard(session)
        neighbour = self._roster.of(session)
        if neighbour is not None:
            neighbour.drop(session, now=time.monotonic())

    def _forget(self, neighbour: PeerState, why: str) -> None:
        """Closes all sessions with a peer, and stops dialling it."""
        peer_id = neighbour.peer.node_id
        # Includes handshakes in progress: the earlier check of their certificate no longer holds.
        for session in [*neighbour.sessions, *(other for other in self._arriving if other.peer_id == peer_id)]:
            log.info("mesh.peer_cut", peer=peer_id, cause=why)
            self._end(session, why)
            self._remove(session)
        self._dialler.stop(neighbour)
