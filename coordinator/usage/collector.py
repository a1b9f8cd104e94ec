"""Fetches each node's samples once a minute. It runs on every coordinator, so a change of leader loses nothing.

Agents hold their samples for some hours. A coordinator asks for all that it lacks, which also covers its own restart
and the time that a node was offline.
"""

import asyncio
import sqlite3
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import structlog

from cloudless.aio.clock import Clock
from cloudless.api.v1 import session_pb2
from cloudless.api.v1 import usage_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.usage import copies, tiers
from cloudless.coordinator.usage.attribution import Attribution
from cloudless.coordinator.usage.history import UsageHistory
from cloudless.coordinator.usage.model import MINUTE_MS
from cloudless.errors import CloudlessError

_AFTER_THE_MINUTE_MS: Final = 3_000  # agents measure at the full minute
_NODES_PER_S: Final = 10  # in a larger fabric a round takes over a minute, and fetches several samples from each node
_NODES_AT_ONCE: Final = 16
_TIMEOUT_S: Final = 20.0
_AGE_MS_MAX: Final = 360 * MINUTE_MS  # within the finest tier, which tells whether a sample was added before
_SAMPLES_MAX: Final = 400
_ANSWER_BYTES_MAX: Final = 2**21
_COMMIT_MS: Final = 10 * MINUTE_MS
_COPY_MS: Final = 60 * MINUTE_MS
_COPY_RETRY_MS: Final = 5 * MINUTE_MS
_COPY_TIMEOUT_S: Final = 1800.0

log = structlog.get_logger(__name__)


class UsageCollector:
    """Collects the nodes' samples. `others` returns the ids of the other coordinators, and `fetch` streams the history
    of one. Event loop only."""

    def __init__(
        self,
        history: UsageHistory,
        hub: SessionHub,
        state: Callable[[], State],
        clock: Clock,
        *,
        others: Callable[[], Sequence[str]],
        fetch: copies.Fetch,
    ) -> None:
        self._history = history
        self._hub = hub
        self._state = state
        self._clock = clock
        self._others = others
        self._fetch = fetch
        self._newest_ms: dict[str, int] = {}  # by node: when its newest sample in the history was taken
        self._failures = 0  # of the history, when `_newest_ms` was last right
        self._added: set[int] = set()  # the history's thread only: minutes that are not rolled up
        self._copy_at_ms: dict[str, int] = {}  # by coordinator; monotonic
        self._cause = ""  # of the last failure, which is logged once

    async def run(self) -> None:
        """Runs until cancelled."""
        committed_ms = self._clock.monotonic_ms()
        while True:
            await asyncio.sleep((MINUTE_MS - (self._clock.now_ms() - _AFTER_THE_MINUTE_MS) % MINUTE_MS) / 1000)
            try:
                await self.collect()
                await self.copy()
                if self._clock.monotonic_ms() - committed_ms >= _COMMIT_MS:
                    committed_ms = self._clock.monotonic_ms()
                    await self._history.commit()
                    self._cause = ""
            except CloudlessError as error:
                if error.message != self._cause:
                    log.warning("usage_history.not_recorded", cause=error.message)
                self._cause = error.message

    async def collect(self) -> None:
        """Fetches the samples of every node once, and rolls them up. Raises as `UsageHistory.run`."""
        if self._failures != self._history.failures:
            self._failures, self._newest_ms = self._history.failures, {}
        minute, known = self._clock.now_ms() // MINUTE_MS, self._state().nodes
        self._newest_ms = {node_id: at_ms for node_id, at_ms in self._newest_ms.items() if node_id in known}
        nodes = sorted(node_id for node_id, usage in self._hub.usages().items() if usage.sampled)
        if not nodes:
            self._history.complete_minute = minute
            return
        waiting = iter(nodes)

        async def work(delay_s: float) -> None:
            """Collects from the waiting nodes one after another, at a limited rate, after `delay_s`."""
            await asyncio.sleep(delay_s)
            for turn, node_id in enumerate(waiting):
                await asyncio.sleep(_NODES_AT_ONCE / _NODES_PER_S if turn else 0)
                await self._collect_from(node_id)

        workers = [work(at / _NODES_PER_S) for at in range(min(len(nodes), _NODES_AT_ONCE))]
        for outcome in await asyncio.gather(*workers, return_exceptions=True):
            if outcome is not None:
                raise outcome
        await self._history.run(self._finish)
        self._history.complete_minute = minute

    async def copy(self) -> None:
        """Fills gaps from each coordinator that is due. It follows `collect`, so that the two never interleave."""
        for other in self._others():
            now_ms = self._clock.monotonic_ms()
            if now_ms < self._copy_at_ms.get(other, now_ms):
                continue
            self._copy_at_ms[other] = now_ms + _COPY_RETRY_MS
            minute = self._clock.now_ms() // MINUTE_MS
            try:
                async with asyncio.timeout(_COPY_TIMEOUT_S):
                    await copies.fill_from(self._history, other, self._fetch, now_minute=minute)
                self._copy_at_ms[other] = now_ms + _COPY_MS
            except (CloudlessError, TimeoutError) as error:  # it is down
                log.debug("usage_history.not_copied", coordinator=other, cause=str(error))

    async def _collect_from(self, node_id: str) -> None:
        """Fetches the node's usage samples since the last fetch, and adds them to the history."""
        now_ms = self._clock.now_ms()
        within_ms = min(max(now_ms - self._newest_ms.get(node_id, 0), MINUTE_MS), _AGE_MS_MAX)
        request = session_pb2.OpenChannel(usage_samples=pb.UsageSamplesOpen(within_ms=within_ms, now_ms=now_ms))
        samples: list[tuple[int, pb.UsageSample]] = []
        size_bytes = 0
        try:
            async with asyncio.timeout(_TIMEOUT_S), await self._hub.open_channel(node_id, request) as channel:
                while (frame := await channel.receive()) is not None and frame.HasField("usage_sample"):
                    size_bytes += frame.ByteSize()
                    if size_bytes > _ANSWER_BYTES_MAX or len(samples) == _SAMPLES_MAX:
                        break
                    if 0 <= frame.usage_sample.age_ms <= _AGE_MS_MAX:
                        samples.append((self._clock.now_ms() - frame.usage_sample.age_ms, frame.usage_sample))
        except (CloudlessError, TimeoutError) as error:  # the next round asks for the rest
            log.debug("usage_history.node_not_read", node=node_id, cause=str(error))
        if samples:
            await self._history.run(partial(self._add, self._state(), node_id, samples))
            self._newest_ms[node_id] = samples[-1][0]

    def _add(
        self, state: State, node_id: str, samples: Sequence[tuple[int, pb.UsageSample]], db: sqlite3.Connection
    ) -> None:
        """Stores the node's samples for the minutes that have none yet."""
        attribution = Attribution(state, node_id, partial(tiers.replica, db, node_id))
        for taken_ms, sample in samples:
            minute = round(taken_ms / MINUTE_MS) - 1
            if not tiers.has_sample(db, node_id, minute):
                tiers.add(db, minute, attribution.of(sample))
                self._added.add(minute)
        if tiers.used_bytes(db) > self._history.room_bytes():
            self._finish(db)

    def _finish(self, db: sqlite3.Connection) -> None:
        """Rolls up the added minutes, and trims the history to its size limit."""
        added, self._added = self._added, set()
        tiers.roll_up(db, added)
        tiers.trim(db, bytes_max=self._history.room_bytes())
