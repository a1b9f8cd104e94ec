"""Derives the heartbeat interval from the fabric's size and this coordinator's load."""

import asyncio
from collections.abc import Callable, Mapping
from statistics import median_low
from typing import Final

import structlog
from prometheus_client import Gauge

from cloudless.aio.clock import Clock
from cloudless.config import SessionConfig
from cloudless.coordinator.core.health.heartbeat_interval import HALVINGS_MAX, IntervalCause, Load, fabric_interval
from cloudless.core.model import Node, NodeState

log = structlog.get_logger(__name__)

_WINDOW_MS: Final = 5_000
_SAMPLE_MS: Final = 250

INTERVAL = Gauge("cloudless_heartbeat_interval_seconds", "Heartbeat interval that this coordinator asks of its nodes.")


class HeartbeatPacer:
    """Holds the fabric's heartbeat interval in `interval_ms`, and its reason in `cause`. Use it only on the event
    loop."""

    def __init__(self, clock: Clock, config: SessionConfig, nodes: Callable[[], Mapping[str, Node]]) -> None:
        self.interval_ms, self.cause = config.heartbeat_interval_ms, IntervalCause.CONFIGURED
        self._clock = clock
        self._config = config
        self._nodes = nodes
        self._load = Load()
        self.update()

    def update(self) -> None:
        """Recomputes the interval. It counts registered nodes, not sessions: all nodes reconnect at once after a
        restart, and any one coordinator may have to serve them all."""
        count = sum(node.state is not NodeState.LOST for node in self._nodes().values())
        interval_ms, self.cause = self._interval(count, self._load)
        if interval_ms != self.interval_ms:
            log.info("sessions.heartbeat_interval", interval_ms=interval_ms, cause=self.cause, nodes=count)
        self.interval_ms = interval_ms
        INTERVAL.set(interval_ms / 1000)

    async def run(self) -> None:
        """Measures the load and updates the interval, until cancelled."""
        while True:
            if self._interval(len(self._nodes()), Load(HALVINGS_MAX))[1] is IntervalCause.CONFIGURED:
                self._load = Load()  # load cannot affect the interval, so do not wake up to measure it
                await asyncio.sleep(_WINDOW_MS / 1000)
            else:
                self._load = self._load.after(await self._lateness_ms())
            self.update()

    def _interval(self, nodes: int, load: Load) -> tuple[int, IntervalCause]:
        config = self._config
        return fabric_interval(
            configured_ms=config.heartbeat_interval_ms, rate_max=config.heartbeat_rate_max, nodes=nodes, load=load
        )

    async def _lateness_ms(self) -> int:
        """Measures the event loop's median delay over one window."""
        ends_ms = self._clock.monotonic_ms() + _WINDOW_MS
        samples: list[int] = []
        while (began_ms := self._clock.monotonic_ms()) < ends_ms or len(samples) < 3:
            await asyncio.sleep(_SAMPLE_MS / 1000)
            samples.append(self._clock.monotonic_ms() - began_ms - _SAMPLE_MS)
        return median_low(samples)
