"""Opens sessions to peers: selects the paths to try, their order, and when to retry."""

import asyncio
import math
import time
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass, field

import structlog
from aioquic.quic.configuration import QuicConfiguration

from cloudless.agent.overlay import metrics, quic
from cloudless.agent.overlay.nat_discovery import NatTraversal
from cloudless.agent.overlay.peer_state import PeerState, Session
from cloudless.agent.overlay.wire import SessionMux
from cloudless.core.overlay import paths
from cloudless.core.overlay.paths import Path
from cloudless.core.overlay.routing import Peer
from cloudless.core.overlay.subnets import endpoint as format_endpoint

log = structlog.get_logger(__name__)


@dataclass(eq=False, repr=False)
class Dialer:
    """Dials peers. Event loop only. `refuse`, `own`, `changed` and `call` are as in `Mesh`. `configuration` applies to
    new sessions."""

    here: str
    wire: SessionMux
    outside: NatTraversal
    _: KW_ONLY
    refuse: Callable[[bytes], None]
    own: Callable[[], Sequence[str]]
    changed: Callable[[], None]
    call: Callable[[str], None]
    configuration: QuicConfiguration = field(init=False)

    def dial(self, neighbour: PeerState, now: float, *, only_directly: bool = False) -> None:
        """Dials the peer's addresses with staggered, overlapping attempts, and then the relays."""
        if neighbour.trying is not None:
            return
        if now < neighbour.retry_at:
            self._reject_backlog(neighbour)
            return
        self._begin_round(neighbour, now, relays_at=math.inf if only_directly else now + paths.RELAY_S)
        # A peer that accepts no inbound traffic must dial this node. Dialling from both sides also punches through many
        # NATs.
        delay_s = paths.CALL_S if neighbour.attempts else 0
        neighbour.calling = asyncio.get_running_loop().call_later(delay_s, self._request_dial_back, neighbour)

    def _request_dial_back(self, neighbour: PeerState) -> None:
        """Joins the relays, and asks the peer through a coordinator to dial this node."""
        self.outside.join()
        self.call(neighbour.peer.node_id)

    def meet(self, neighbour: PeerState) -> None:
        """Dials a peer that has asked for a session. The peer tries the relays itself."""
        self.outside.join()
        if neighbour.trying is None:
            self._begin_round(neighbour, time.monotonic(), relays_at=math.inf)

    def answered(self, neighbour: PeerState, session: Session) -> None:
        """Cancels the other attempts once the peer has answered this one. A relayed answer keeps direct attempts."""
        self._stop_attempts(
            neighbour, [other for other in neighbour.attempts if other != session and not other.is_better_than(session)]
        )

    def reached(self, neighbour: PeerState, session: Session) -> None:
        """Ends the round of attempts once a session with the peer is established, and remembers the endpoint that
        worked."""
        if session in neighbour.attempts:
            neighbour.attempts.remove(session)
            if not session.path.alias:
                neighbour.worked = session.path.endpoint
            self.answered(neighbour, session)
        # After simultaneous dials, this side's session continues: if both sides yielded, none would be left.
        self._stop_round(neighbour)

    def failed(self, neighbour: PeerState) -> None:
        """Tries the next path after an attempt has failed, if no other attempt is running."""
        if neighbour.trying is None or neighbour.attempts:
            return
        if neighbour.to_try or not self._expects_relay(neighbour):
            neighbour.trying.cancel()
            neighbour.give_up_at = 0.0
            self._try_next(neighbour)

    def stop(self, neighbour: PeerState) -> None:
        """Cancels all attempts to reach the peer, and rejects its queued packets."""
        self._stop_round(neighbour)
        self._stop_attempts(neighbour, neighbour.attempts)
        self._reject_backlog(neighbour)

    def look(self, neighbour: PeerState, now: float) -> None:
        """Ends timed-out attempts, and retries a direct path when that is due."""
        if neighbour.trying is not None:
            return
        self._stop_attempts(neighbour, [old for old in neighbour.attempts if old.since < now - paths.DIAL_S])
        current = neighbour.current
        if current is not None and current.path.alias and current.begun_by == self.here and now >= neighbour.direct_at:
            self.dial(neighbour, now, only_directly=True)

    def _stop_attempts(self, neighbour: PeerState, attempts: Sequence[Session]) -> None:
        """Closes these connection attempts, and removes them from the multiplexer and the peer."""
        for attempt in list(attempts):
            self.wire.end(attempt, "no longer needed")
            self.wire.forget(attempt)
            neighbour.drop(attempt, now=time.monotonic())

    def _begin_round(self, neighbour: PeerState, now: float, *, relays_at: float) -> None:
        """Starts trying the peer's direct paths in order, and its relays from `relays_at` on."""
        known = (*neighbour.peer.endpoints, *neighbour.nearby)
        direct = paths.in_order(known, own=self.own(), worked=neighbour.worked)
        neighbour.to_try = [Path(*endpoint) for endpoint in direct]
        neighbour.relays_at, neighbour.give_up_at = relays_at, now + paths.DIAL_S
        neighbour.refusal = ""
        self._try_next(neighbour)

    def _expects_relay(self, neighbour: PeerState) -> bool:
        """Returns whether relays exist and are still to be tried in this round."""
        return neighbour.relays_at < math.inf and self.outside.has_relays

    def _try_next(self, neighbour: PeerState) -> None:
        """Dials the next path and schedules the one after it, or gives up at the deadline."""
        now = time.monotonic()
        if not neighbour.to_try and now >= neighbour.relays_at:
            neighbour.to_try = self.outside.relayed(neighbour.peer.node_id)
            if neighbour.to_try:
                neighbour.relays_at = math.inf
        if neighbour.to_try:
            self._attempt(neighbour, neighbour.to_try.pop(0), now)
        elif now >= neighbour.give_up_at:
            self._give_up(neighbour, now)
            return
        delay_s = neighbour.give_up_at - now
        if neighbour.to_try:
            delay_s = paths.NEXT_PATH_S
        elif self._expects_relay(neighbour):  # registration with a relay is in progress
            delay_s = min(delay_s, max(neighbour.relays_at - now, paths.NEXT_PATH_S))
        neighbour.trying = asyncio.get_running_loop().call_later(delay_s, self._try_next, neighbour)

    def _attempt(self, neighbour: PeerState, path: Path, now: float) -> None:
        """Starts a QUIC handshake with the peer on one path, and resets the deadline for giving up."""
        connection = quic.dial(self.configuration, now=now)
        session = Session(connection, path, begun_by=self.here, now=now, expected=neighbour.peer.node_id)
        self.wire.register(session, connection.host_cid)
        neighbour.attempts.append(session)
        neighbour.give_up_at = now + paths.DIAL_S
        self.wire.transmit(session)

    def _give_up(self, neighbour: PeerState, now: float) -> None:
        """Ends a failed round, sets the retry time, and marks the peer unreachable unless it is relayed."""
        self._stop_round(neighbour)
        self._stop_attempts(neighbour, neighbour.attempts)
        neighbour.failures += 1
        if neighbour.is_relayed:
            neighbour.direct_at = now + paths.retry_s(neighbour.failures, relayed=True)
            return
        neighbour.retry_at = now + paths.retry_s(neighbour.failures)
        if neighbour.current is None:
            self._reject_backlog(neighbour)
            metrics.HANDSHAKES.labels("failed").inc()
        why = neighbour.refusal or _timeout_cause(neighbour.peer)
        if not neighbour.unreachable:
            log.warning("mesh.peer_unreachable", peer=neighbour.peer.node_id, cause=why)
        if neighbour.unreachable != why:
            neighbour.unreachable = why
            self.changed()

    def _stop_round(self, neighbour: PeerState) -> None:
        """Marks the round as decided, cancels its timers, and drops the paths that are left to try."""
        neighbour.decided.set()
        if neighbour.trying is not None:
            neighbour.trying.cancel()
            neighbour.trying = None
        if neighbour.calling is not None:
            neighbour.calling.cancel()
            neighbour.calling = None
        neighbour.to_try = []

    def _reject_backlog(self, neighbour: PeerState) -> None:
        """Refuses each packet that is queued for the peer."""
        while neighbour.backlog:
            self.refuse(neighbour.backlog.popleft())


def _timeout_cause(peer: Peer) -> str:
    endpoints = ", ".join(format_endpoint(*endpoint) for endpoint in peer.endpoints)
    return f"no response from {endpoints}" if endpoints else "it advertises no address"
