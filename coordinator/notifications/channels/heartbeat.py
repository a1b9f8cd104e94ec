"""Requests the URL of each heartbeat channel at its interval. The monitor behind it alarms when the requests stop."""

import asyncio
from typing import Final

import structlog

from cloudless.coordinator.notifications.channels.sender import Sender
from cloudless.coordinator.notifications.channels.state import ReportChannelHeartbeat
from cloudless.coordinator.notifications.core.channel import NotificationChannel, channels_of, find_channel
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

ACTOR: Final = "system/notifications"
PERIOD_S: Final = 2.0
RETRY_S: Final = 10.0  # doubles up to the interval
FAILURES_REPORTED: Final = 3  # in a row; fewer would write each brief outage of the link to the log


class Heartbeats(LeaderLoop):
    def __init__(self, backend: Backend) -> None:
        super().__init__(backend.store, "heartbeats", period_s=PERIOD_S)
        self._store, self._sender = backend.store, Sender(backend)
        self._running: dict[tuple[str, int], asyncio.Task[None]] = {}  # by name and time of the last edit

    def end_term(self) -> None:
        self._running.clear()

    async def lead(self, term: int) -> None:
        """Starts a repeating task for each heartbeat channel, and cancels those of changed ones."""
        channels = channels_of(self._store.snapshot.state)
        wanted = {
            (channel.name, channel.updated_at_ms): channel for channel in channels if channel.spec.heartbeat_interval_ms
        }
        for key in self._running.keys() - wanted.keys():
            self._running.pop(key).cancel()
        for key in wanted.keys() - self._running.keys():
            self._running[key] = self.spawn(self._repeat(wanted[key], term))

    async def _repeat(self, channel: NotificationChannel, term: int) -> None:
        """Pings a channel at its interval, sooner after a failure, and reports lasting failures and recovery."""
        interval_s, failures = channel.spec.heartbeat_interval_ms / 1000, 0
        now_s = asyncio.get_running_loop().time
        while True:
            began_s, failure = now_s(), ""
            try:
                await self._store.read_barrier()  # a leader that has lost its majority must fall silent
                await self._sender.ping(channel)
            except CloudlessError as error:
                failure = error.message
            failures = failures + 1 if failure else 0
            if not 0 < failures < FAILURES_REPORTED:
                await self._report(channel.name, failure, term)
            delay_s = min(interval_s, RETRY_S * 2 ** min(failures - 1, 16)) if failures else interval_s
            await asyncio.sleep(began_s + delay_s - now_s())

    async def _report(self, name: str, failure: str, term: int) -> None:
        """Proposes the channel's heartbeat failure text if it has changed."""
        channel = find_channel(self._store.snapshot.state, name)
        if channel is None or channel.heartbeat_failure == failure:
            return
        try:
            await self._store.propose(ReportChannelHeartbeat(name, failure), actor=ACTOR, term=term)
        except CloudlessError as error:  # the next heartbeat reports it again
            log.warning("notifications.heartbeat_not_reported", channel=name, cause=error.message)
