"""Runs the leader's loop that finds the problems, stores the alerts, and sends each channel what it is due."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import structlog

from cloudless.aio.clock import Clock
from cloudless.coordinator.core.state import State
from cloudless.coordinator.notifications.alerts.leaderless import Leaderless, Send
from cloudless.coordinator.notifications.core import routing
from cloudless.coordinator.notifications.core.alert import RecordDelivery, alerts_of, delivery_of, silences_of
from cloudless.coordinator.notifications.core.channel import NotificationChannel, channels_of
from cloudless.coordinator.notifications.core.digest import message_of
from cloudless.coordinator.notifications.core.observation import Observation
from cloudless.coordinator.notifications.core.routing import Notice
from cloudless.coordinator.notifications.core.tracker import Tracker
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.errors import CloudlessError

ACTOR: Final = "system/notifications"
_STEPS_PER_DELAY: Final = 8
_PERIOD_S_MAX: Final = 15.0
_IDLE_FACTOR: Final = 10  # a look reads every resource, and may take this fraction of the time
_RETRY_DELAYS_MAX: Final = 5

type Look = Callable[[], Awaitable[Observation]]

log = structlog.get_logger(__name__)


class AlertLoop(LeaderLoop):
    """Sends alerts to the channels. Delivery is at least once: a leader that dies between a message and its record
    leaves it to be sent again."""

    def __init__(
        self,
        store: Store[State],
        clock: Clock,
        *,
        coordinator_id: str,
        look: Look,
        send: Send,
        delay_ms: int,
        console_url: Callable[[], str],
    ) -> None:
        self._pause_s = min(delay_ms / 1000 / _STEPS_PER_DELAY, _PERIOD_S_MAX)
        super().__init__(store, "alerts", period_s=self._pause_s)
        self._store, self._clock, self._look, self._send = store, clock, look, send
        self._delay_ms, self._console_url = delay_ms, console_url
        self._tracker = Tracker(delay_ms)
        self._leaderless = Leaderless(store, clock, name=coordinator_id, send=send, delay_ms=delay_ms)
        self._retries: dict[str, tuple[int, int]] = {}  # by channel: its revision, and the monotonic time
        self._unrecorded: dict[str, RecordDelivery] = {}  # by channel: it has the message, but the log does not say so

    def begin_term(self) -> None:
        self._tracker, self._retries, self._unrecorded = Tracker(self._delay_ms), {}, {}

    def on_error(self, error: CloudlessError) -> None:
        log.warning("alerts.step_failed", reason=error.reason, cause=error.message)

    def on_bug(self, error: Exception) -> float:
        """Logs the unexpected error, and returns the longest period as the seconds to wait."""
        log.error("alerts.step_failed", exc_info=error)
        return _PERIOD_S_MAX

    async def follow(self) -> None:
        await self._leaderless.step(_channels(self._store.snapshot.state))

    async def lead(self, term: int) -> float | None:
        """Updates the stored alerts, sends each channel what is due, and returns the seconds to wait."""
        if not (channels := _channels(self._store.snapshot.state)):
            self._tracker = Tracker(self._delay_ms)
            for command in routing.updates(self._store.snapshot.state, {}, ()):
                await self._store.propose(command, actor=ACTOR, term=term)
            return None
        await self._leaderless.step(channels)
        await self._store.read_barrier()  # a leader that was deposed unawares must send nothing
        for record in list(self._unrecorded.values()):
            await self._record(record, term)
        began_ms = self._clock.monotonic_ms()
        seen = await self._look()
        state, now_ms, monotonic_ms = self._store.snapshot.state, self._clock.now_ms(), self._clock.monotonic_ms()
        channels, silences = _channels(state), silences_of(state, now_ms)
        alerts = self._tracker.step(alerts_of(state), seen, now_ms=now_ms, monotonic_ms=monotonic_ms)
        alerts = routing.without_finished(alerts, channels, silences, now_ms=now_ms)
        for command in routing.updates(state, alerts, channels):
            await self._store.propose(command, actor=ACTOR, term=term)
        deliveries = (self._deliver(channel, routing.due(channel, alerts, silences), term) for channel in channels)
        # One channel's failure must not cancel another's attempt, nor leave it running into the next step.
        for outcome in await asyncio.gather(*deliveries, return_exceptions=True):
            if outcome is not None:
                raise outcome
        return max(self._pause_s, _IDLE_FACTOR * (monotonic_ms - began_ms) / 1000)

    async def _deliver(self, channel: NotificationChannel, notices: Sequence[Notice], term: int) -> None:
        """Sends a channel its notices as one message, unless a retry is not due yet, and records the result."""
        name, before = channel.name, delivery_of(self._store.snapshot.state, channel.name)
        if not notices:
            if before.failure:
                await self._record(RecordDelivery(name), term)
            return
        revision, retry_at_ms = self._retries.get(name, (0, 0))
        if before.failure and revision == channel.revision and self._clock.monotonic_ms() < retry_at_ms:
            return
        message = message_of(channel, notices, console_url=self._console_url(), now_ms=self._clock.now_ms())
        try:
            await self._send(channel, message)
        except CloudlessError as error:
            failing_ms = self._clock.now_ms() - before.failing_since_ms if before.failure else 0
            wait_ms = min(failing_ms // 2, _RETRY_DELAYS_MAX * self._delay_ms)
            self._retries[name] = channel.revision, self._clock.monotonic_ms() + wait_ms
            log.warning("alerts.not_delivered", channel=name, cause=error.message)
            if error.message != before.failure:
                await self._store.propose(RecordDelivery(name, failure=error.message), actor=ACTOR, term=term)
        else:
            log.info("alerts.delivered", channel=name, title=message.title)
            await self._record(RecordDelivery(name, routing.marks_of(notices)), term)

    async def _record(self, record: RecordDelivery, term: int) -> None:
        """Writes a delivery record to the log, and keeps it for a retry until that succeeds."""
        self._unrecorded[record.channel] = record
        await self._store.propose(record, actor=ACTOR, term=term)
        del self._unrecorded[record.channel]


def _channels(state: State) -> list[NotificationChannel]:
    """Returns the channels that take problems."""
    return [channel for channel in channels_of(state) if channel.takes_problems]
