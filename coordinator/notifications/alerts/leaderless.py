"""Reports that this coordinator has no leader. Nothing can be stored then, so each coordinator does it from memory."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import structlog

from cloudless.aio.clock import Clock
from cloudless.coordinator.core.state import State
from cloudless.coordinator.notifications.core import routing
from cloudless.coordinator.notifications.core.alert import Alert, silences_of
from cloudless.coordinator.notifications.core.channel import Message, NotificationChannel
from cloudless.coordinator.notifications.core.digest import message_of
from cloudless.coordinator.notifications.core.observation import Candidate, Observation
from cloudless.coordinator.notifications.core.tracker import Tracker
from cloudless.coordinator.store.store import Store
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError

type Send = Callable[[NotificationChannel, Message], Awaitable[None]]

_NO_LEADER: Final = Alert(
    severity="critical",
    kind="coordinator",
    reason="NoLeader",
    cause="it has no leader: it is cut off, or the fabric accepts no changes and replaces no replicas",
    next_step="bring a majority of the coordinators back; `cloudlessctl doctor` shows which answer",
)

log = structlog.get_logger(__name__)


class Leaderless:
    def __init__(self, store: Store[State], clock: Clock, *, name: str, send: Send, delay_ms: int) -> None:
        self._alert = replace(_NO_LEADER, id=f"coordinator//{name}/NoLeader", name=name)
        self._store, self._clock, self._send, self._delay_ms = store, clock, send, delay_ms
        self._tracker = Tracker(delay_ms)
        self._alerts: dict[str, Alert] = {}
        self._retry_at_ms = 0  # monotonic

    async def step(self, channels: Sequence[NotificationChannel]) -> None:
        """Tracks whether this coordinator has a leader, and sends the alert or its all-clear when due."""
        alert, now_ms, monotonic_ms = self._alert, self._clock.now_ms(), self._clock.monotonic_ms()
        seen = Observation({} if self._store.leader_id else {alert.id: Candidate(alert)})
        alerts = self._tracker.step(self._alerts, seen, now_ms=now_ms, monotonic_ms=monotonic_ms)
        # A coordinator that was itself offline, such as a laptop, has nothing to tell afterwards.
        alerts = {key: tracked for key, tracked in alerts.items() if tracked.sent or not tracked.ended_at_ms}
        silences = silences_of(self._store.snapshot.state, now_ms)
        self._alerts = routing.without_finished(alerts, channels, silences, now_ms=now_ms)
        if self._alerts and monotonic_ms >= self._retry_at_ms:
            await asyncio.gather(
                *(self._tell(channel, routing.due(channel, self._alerts, silences)) for channel in channels)
            )

    async def _tell(self, channel: NotificationChannel, notices: Sequence[routing.Notice]) -> None:
        """Sends the notices to the channel and marks them as sent, stopping at the first failure."""
        for notice in notices:
            try:
                await self._send(channel, message_of(channel, [notice], console_url=None, now_ms=self._clock.now_ms()))
            except CloudlessError as error:
                log.warning("alerts.not_delivered", channel=channel.name, cause=error.message)
                self._retry_at_ms = self._clock.monotonic_ms() + self._delay_ms
                return
            for key, mark in notice.marks.items():
                self._alerts[key] = replace(self._alerts[key], sent={**self._alerts[key].sent, channel.name: mark})
