"""Sends a stream's heartbeats, and tracks the coordinator's health from its responses.

Each heartbeat carries the node's usage and the last round-trip time. A coordinator that stays silent for long is
considered down. A shorter silence or a missing leader makes it suspect, and the session tries another.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

from cloudless.agent import metrics
from cloudless.aio.clock import Clock
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.core.model import NodeUsage
from cloudless.errors import Unavailable

_INTERVAL_MS_MIN: Final = 100
_INTERVAL_MS_DEFAULT: Final = 1_000
# A link is closed after this many heartbeats of silence, and at least this many seconds. TCP stalls for seconds under
# heavy loss; a coordinator that exits is detected immediately, as the connection closes.
_SILENT_HEARTBEATS: Final = 10
_SILENCE_S_MIN: Final = 10.0
# Lower than the missed heartbeats after which a node is declared lost, so that the agent switches in time.
_SUSPECT_HEARTBEATS: Final = 3
_SUSPECT_S_MIN: Final = 1.0
# Longer than an election takes.
_LEADERLESS_S: Final = 2.0
SILENT: Final = "silent"
LEADERLESS: Final = "leaderless"


class Heartbeats:
    """Sends heartbeats and judges the replies. Event loop only. `on_suspicion` is called with each heartbeat while
    `suspicion` is not empty."""

    def __init__(self, clock: Clock, usage: Callable[[], NodeUsage], *, on_suspicion: Callable[[], None]) -> None:
        self._clock = clock
        self._usage = usage
        self._on_suspicion = on_suspicion
        self._leaderless_since_s: float | None = None
        self._interval_s = _INTERVAL_MS_DEFAULT / 1000  # as configured on the coordinator
        self._asked_s = 0.0  # the longer interval that the coordinator currently requests, if any
        self._stretch_s = 0.0  # the next heartbeat's extra delay beyond `_interval_s`
        self._hurry = asyncio.Event()  # set when the coordinator requests a shorter interval
        self._heard_s = 0.0
        self._beats_sent: dict[int, float] = {}
        self._rtt_us = 0

    @property
    def suspicion(self) -> str:
        """Returns SILENT or LEADERLESS if the coordinator is suspect, and "" otherwise."""
        now_s = _now_s()
        if now_s - self._heard_s > max(_SUSPECT_S_MIN, _SUSPECT_HEARTBEATS * self._interval_s) + self._stretch_s:
            return SILENT
        since_s = self._leaderless_since_s
        return LEADERLESS if since_s is not None and now_s - since_s > _LEADERLESS_S else ""

    def welcomed(self, welcome: pb.Welcome) -> None:
        """Adopts the heartbeat interval and leader status from the coordinator's Welcome."""
        self._interval_s = max(_INTERVAL_MS_MIN, welcome.heartbeat_interval_ms or _INTERVAL_MS_DEFAULT) / 1000
        self._learn_interval(welcome.next_heartbeat_ms)
        self.heard()
        self._learn_leader(leaderless=welcome.leaderless)

    def heard(self) -> None:
        """Records that a message arrived from the coordinator, which shows that it is alive."""
        self._heard_s = _now_s()

    def acknowledged(self, ack: pb.HeartbeatAck) -> None:
        """Updates the leader status, the interval and the round-trip time from a heartbeat's ack."""
        self._learn_leader(leaderless=ack.leaderless)
        self._learn_interval(ack.next_heartbeat_ms)
        sent_s = self._beats_sent.pop(ack.sequence, None)
        if sent_s is not None:
            self._rtt_us = max(1, int((self._heard_s - sent_s) * 1e6))
            metrics.SESSION_RTT.set(self._rtt_us / 1e6)

    async def run(self, send: Callable[[pb.ConnectRequest], Awaitable[None]]) -> None:
        """Sends heartbeats until cancelled. Raises Unavailable (CoordinatorSilent)."""
        sequence = 0
        next_s = _now_s()
        while True:
            silence_s = max(_SILENCE_S_MIN, _SILENT_HEARTBEATS * self._interval_s) + 2 * self._stretch_s
            if _now_s() - self._heard_s > silence_s:
                raise Unavailable(f"no message from the coordinator for {silence_s:.0f} s", reason="CoordinatorSilent")
            if self.suspicion:
                self._on_suspicion()
            sequence += 1
            beat = pb.Heartbeat(sequence=sequence, wall_clock_ms=self._clock.now_ms())
            self._stretch_s = self._next_stretch_s()
            self._hurry.clear()
            if self._stretch_s:
                beat.next_ms = round(self._asked_s * 1000)
            beat.usage.CopyFrom(to_proto(self._usage(), types_pb2.NodeUsage))
            beat.usage.rtt_us = self._rtt_us
            self._beats_sent[sequence] = _now_s()
            if len(self._beats_sent) > 64:
                del self._beats_sent[min(self._beats_sent)]
            # A stalled transport must not delay the silence check above.
            try:
                async with asyncio.timeout(silence_s):
                    await send(pb.ConnectRequest(heartbeat=beat))
            except TimeoutError:
                raise Unavailable("the stream no longer accepts messages", reason="CoordinatorSilent") from None
            # A fixed schedule, so that send time does not stretch the interval. Beats missed in a suspend are skipped.
            next_s = max(next_s + self._interval_s + self._stretch_s, _now_s())
            if not self._stretch_s:
                await asyncio.sleep(next_s - _now_s())
                continue
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(next_s):
                    await self._hurry.wait()
                next_s = _now_s()

    def _learn_leader(self, *, leaderless: bool) -> None:
        """Records since when the coordinator has had no leader, or clears that time."""
        if not leaderless:
            self._leaderless_since_s = None
        elif self._leaderless_since_s is None:
            self._leaderless_since_s = _now_s()

    def _learn_interval(self, next_heartbeat_ms: int) -> None:
        """Records the interval that the coordinator requests. A longer one starts with the next heartbeat, which
        announces it to the coordinator's failure detector."""
        self._asked_s = next_heartbeat_ms / 1000
        if self._next_stretch_s() < self._stretch_s:
            self._hurry.set()

    def _next_stretch_s(self) -> float:
        """Returns the seconds by which the requested interval exceeds the normal one."""
        return max(self._asked_s - self._interval_s, 0.0)


def _now_s() -> float:
    return asyncio.get_running_loop().time()
