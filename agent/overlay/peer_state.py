"""Holds the mesh's state for each peer: sessions, connection attempts and queued packets."""

import asyncio
from collections import deque
from typing import TYPE_CHECKING, Final

from aioquic.quic.connection import QuicConnection

from cloudless.api.v1.session_pb2 import NetworkPath
from cloudless.core.overlay import paths
from cloudless.core.overlay.paths import Condition, Endpoint, Kind, Path
from cloudless.core.overlay.routing import Peer
from cloudless.core.overlay.subnets import endpoint as format_endpoint

if TYPE_CHECKING:
    from cloudless.agent.overlay.fastpath import Channel

_BACKLOG_PACKETS: Final = 64


class Session:
    """Holds one QUIC connection with a node. Times are monotonic seconds."""

    __slots__ = (
        "asked_at", "begun_by", "carried_at", "channel", "connection", "established", "expected", "ids", "key_sha256",
        "life", "newest", "path", "peer_id", "sent_at", "since", "timer", "timer_at",
    )  # fmt: skip

    def __init__(
        self, connection: QuicConnection, path: Path, *, begun_by: str, now: float, expected: str = ""
    ) -> None:
        self.connection = connection
        self.channel: Channel | None = None  # the session's state in the fast path
        self.path = path  # the source of the newest authentic datagram
        self.begun_by = begun_by  # node id; for an inbound session, empty until its certificate is verified
        self.expected = expected  # the node id that must answer; empty for an inbound session
        self.peer_id = ""  # the node that the certificate names, once it was checked
        self.key_sha256 = ""  # the key hash of the peer's certificate
        self.life = b""  # identifies the run of the peer's agent
        self.established = False  # both sides have accepted each other
        self.since = self.carried_at = self.sent_at = now
        self.asked_at: float | None = None
        self.newest = -1  # the highest packet number received
        self.ids: set[bytes] = set()
        self.timer: asyncio.TimerHandle | None = None
        self.timer_at = 0.0

    def is_better_than(self, other: Session) -> bool:
        """Returns whether this session is direct and the other session is relayed."""
        return not self.path.alias and bool(other.path.alias)

    def condition(self) -> Condition:
        """Returns the session's initiator, its activity times and whether it is relayed."""
        relayed = bool(self.path.alias)
        return Condition(self.begun_by, self.since, self.carried_at, self.sent_at, self.asked_at, relayed)


class PeerState:
    def __init__(self, peer: Peer) -> None:
        self.peer = peer
        self.sessions: list[Session] = []  # established sessions; at most one begun by each side
        self.current: Session | None = None  # the session on which packets are sent
        self.attempts: list[Session] = []
        self.to_try: list[Path] = []
        self.trying: asyncio.TimerHandle | None = None  # the next step of the current round of attempts
        self.relays_at = self.give_up_at = 0.0  # when the current round tries the relays, and when it ends
        self.calling: asyncio.TimerHandle | None = None  # timer for asking the peer to dial this node
        self.worked: Endpoint | None = None
        self.nearby: tuple[Endpoint, ...] = ()  # where it was announced on the LAN; anyone can claim that
        self.decided = asyncio.Event()  # set when a round of attempts ends, successfully or not
        self.failures = 0
        self.retry_at = 0.0
        self.direct_at = 0.0  # for a relayed peer: when to retry a direct path
        self.backlog: deque[bytes] = deque(maxlen=_BACKLOG_PACKETS)
        self.unreachable = ""  # why the last attempt failed; empty if it succeeded or none was made
        self.refusal = ""  # the error with which an attempt of the current round was refused

    @property
    def kind(self) -> Kind | None:
        """Returns the type of path to the peer; None without a session."""
        return None if self.current is None else self.kind_of(self.current)

    def kind_of(self, session: Session) -> Kind:
        return paths.kind(session.path, nat_addresses=self.peer.nat_addresses)

    @property
    def is_relayed(self) -> bool:
        return self.current is not None and bool(self.current.path.alias)

    def path(self) -> NetworkPath | None:
        """Returns the current path to the peer; None without a session."""
        if (session := self.current) is None:
            return None
        found = NetworkPath(begun_by=session.begun_by, kind=self.kind_of(session).value)
        where = format_endpoint(*session.path.endpoint)
        if session.path.alias:
            found.relay = where
        else:
            found.endpoint = where
        return found

    def add(self, session: Session, *, now: float) -> list[Session]:
        """Adds an established session, and returns the sessions that it replaces: all from an earlier run of the peer's
        agent, and an earlier session started by the same side. A relayed session never replaces a direct one."""
        replaced = [
            other
            for other in self.sessions
            if other.life != session.life or (other.begun_by == session.begun_by and not other.is_better_than(session))
        ]
        self.sessions = [other for other in self.sessions if other not in replaced] + [session]
        self.failures, self.retry_at, self.unreachable = 0, 0.0, ""
        self.direct_at = now + paths.DIRECT_S_MIN
        self.choose(now=now)
        return replaced

    def drop(self, session: Session, *, now: float) -> None:
        """Removes the session from the peer's sessions and attempts, and chooses the current one again."""
        if session in self.sessions:
            self.sessions.remove(session)
            self.choose(now=now)
        if session in self.attempts:
            self.attempts.remove(session)

    def choose(self, *, now: float) -> None:
        """Selects the best established session as `current`, and tells the fast path."""
        conditions = [session.condition() for session in self.sessions]
        before, self.current = self.current, None
        if conditions:
            self.current = self.sessions[paths.preferred(conditions, now=now)]
        for session in {before, self.current}:
            if session is not None and session.channel is not None:
                session.channel.choose(session is self.current)
