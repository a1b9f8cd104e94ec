"""Opens sessions to peers: selects the paths to try, their order, and when to retry."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Sequence

import structlog
from aioquic.quic.configuration import QuicConfiguration

from cloudless.agent.overlay import metrics, quic
from cloudless.agent.overlay.nat_discovery import Outside
from cloudless.agent.overlay.peer_state import Neighbour, Session
from cloudless.agent.overlay.wire import Wire
from cloudless.core.overlay import paths
from cloudless.core.overlay.paths import Path
from cloudless.core.overlay.routing import Peer
from cloudless.core.overlay.subnets import endpoint as in_words

log = structlog.get_logger(__name__)


class Dialler:
    """Event loop only. `refuse`, `own`, `changed` and `call` are those of the mesh. `configuration` applies to new
    sessions."""

    def __init__(
        self,
        here: str,
        wire: Wire,
        outside: Outside,
        *,
        refuse: Callable[[bytes], None],
        own: Callable[[], Sequence[str]],
        changed: Callable[[], None],
        call: Callable[[str], None],
    ) -> None:
        self.configuration: QuicConfiguration
        self.call = call
        self._here = here
        self._wire = wire
        self._outside = outside
        self._refuse = refuse
        self._own = own
        self._changed = changed

    def dial(self, neighbour: Neighbour, now: float, *, only_directly: bool = False) -> None:
        """Dials the peer's addresses with staggered, overlapping attempts, and then the relays."""
        if neighbour.trying is not None:
            return
        if now < neighbour.retry_at:
            self._give_back(neighbour)
            return
        self._begin_round(neighbour, now, relays_at=math.inf if only_directly else now + paths.RELAY_S)
        # A peer that accepts no inbound traffic must dial this node. Dialling from both sides also punches through many
        # NATs.
        delay_s = paths.CALL_S if neighbour.attempts else 0
        neighbour.calling = asyncio.get_running_loop().call_later(delay_s, self._ask_to_meet, neighbour)

    def _ask_to_meet(self, neighbour: Neighbour) -> None:
        self._outside.join()
        self.call(neighbour.peer.node_id)

    def meet(self, neighbour: Neighbour) -> None:
        """Dials a peer that has asked for a session. The peer tries the relays itself."""
        self._outside.join()
        if neighbour.trying is None:
            self._begin_round(neighbour, time.monotonic(), relays_at=math.inf)

    def answered(self, neighbour: Neighbour, session: Session) -> None:
        """The peer answered this attempt. Cancels the others, except direct ones if this one is relayed."""
        self._stop_attempts(
            neighbour, [o for o in neighbour.attempts if o != session and not o.is_better_than(session)]
        )

    def reached(self, neighbour: Neighbour, session: Session) -> None:
        """Called when a session with the peer is established."""
        if session in neighbour.attempts:
            neighbour.attempts.remove(session)
            if not session.path.alias:
                neighbour.worked = session.path.endpoint
            self.answered(neighbour, session)
        # After simultaneous dials, this side's session continues: if both sides yielded, none would be left.
        self._stop_round(neighbour)

    def failed(self, neighbour: Neighbour) -> None:
        """Called when an attempt fails. If it was the only one, the next path is tried."""
        if neighbour.trying is None or neighbour.attempts:
            return
        if neighbour.to_try or not self._expects_relay(neighbour):
            neighbour.trying.cancel()
            neighbour.give_up_at = 0.0
            self._try_next(neighbour)

    def stop(self, neighbour: Neighbour) -> None:
        """Cancels all attempts to reach the peer, and rejects its queued packets."""
        self._stop_round(neighbour)
        self._stop_attempts(neighbour, neighbour.attempts)
        self._give_back(neighbour)

    def look(self, neighbour: Neighbour, now: float) -> None:
        """Ends timed-out attempts, and retries a direct path when that is due."""
        if neighbour.trying is not None:
            return
        self._stop_attempts(neighbour, [old for old in neighbour.attempts if old.since < now - paths.DIAL_S])
        current = neighbour.current
        if current is not None and current.path.alias and current.begun_by == self._here and now >= neighbour.direct_at:
            self.dial(neighbour, now, only_directly=True)

    def _stop_attempts(self, neighbour: Neighbour, attempts: Sequence[Session]) -> None:
        for attempt in list(attempts):
            self._wire.end(attempt, "no longer needed")
            self._wire.forget(attempt)
            neighbour.drop(attempt, now=time.monotonic())

    def _begin_round(self, neighbour: Neighbour, now: float, *, relays_at: float) -> None:
        direct = paths.in_order(neighbour.peer.endpoints, own=self._own(), worked=neighbour.worked)
        neighbour.to_try = [Path(*endpoint) for endpoint in direct]
        neighbour.relays_at, neighbour.give_up_at = relays_at, now + paths.DIAL_S
        neighbour.refusal = ""
        self._try_next(neighbour)

    def _expects_relay(self, neighbour: Neighbour) -> bool:
        return neighbour.relays_at < math.inf and self._outside.has_relays

    def _try_next(self, neighbour: Neighbour) -> None:
        now = time.monotonic()
        if not neighbour.to_try and now >= neighbour.relays_at:
            neighbour.to_try = self._outside.relayed(neighbour.peer.node_id)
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

    def _attempt(self, neighbour: Neighbour, path: Path, now: float) -> None:
        connection = quic.dial(self.configuration, now=now)
        session = Session(connection, path, begun_by=self._here, now=now, expected=neighbour.peer.node_id)
        self._wire.register(session, connection.host_cid)
        neighbour.attempts.append(session)
        neighbour.give_up_at = now + paths.DIAL_S
        self._wire.transmit(session)

    def _give_up(self, neighbour: Neighbour, now: float) -> None:
        self._stop_round(neighbour)
        self._stop_attempts(neighbour, neighbour.attempts)
        neighbour.failures += 1
        if neighbour.is_relayed:
            neighbour.direct_at = now + paths.retry_s(neighbour.failures, relayed=True)
            return
        neighbour.retry_at = now + paths.retry_s(neighbour.failures)
        if neighbour.current is None:
            self._give_back(neighbour)
            metrics.HANDSHAKES.labels("failed").inc()
        why = neighbour.refusal or _silence(neighbour.peer)
        if not neighbour.unreachable:
            log.warning("mesh.peer_unreachable", peer=neighbour.peer.node_id, cause=why)
        if neighbour.unreachable != why:
            neighbour.unreachable = why
            self._changed()

    def _stop_round(self, neighbour: Neighbour) -> None:
        neighbour.decided.set()
        if neighbour.trying is not None:
            neighbour.trying.cancel()
            neighbour.trying = None
        if neighbour.calling is not None:
            neighbour.calling.cancel()
            neighbour.calling = None
        neighbour.to_try = []

    def _give_back(self, neighbour: Neighbour) -> None:
        while neighbour.backlog:
            self._refuse(neighbour.backlog.popleft())


def _silence(peer: Peer) -> str:
    endpoints = ", ".join(in_words(*each) for each in peer.endpoints)
    return f"no response from {endpoints}" if endpoints else "it advertises no address"
