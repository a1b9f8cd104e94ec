"""Measures the node and its replicas once a minute, and holds the samples until the coordinators have fetched them.

Nothing is written to disk.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import KW_ONLY, dataclass
from typing import Final

from cloudless.agent.channels.frames import Stream, send
from cloudless.agent.runtime_api import ContainerStats, Runtime
from cloudless.aio.clock import Clock
from cloudless.api.v1 import usage_pb2 as pb
from cloudless.api.v1.session_pb2 import ChannelRequest
from cloudless.core.model import Assignment, NodeUsage
from cloudless.core.spec import running_containers
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound
from cloudless.host.traffic import Traffic

SAMPLES_MAX: Final = 360
BYTES_MAX: Final = 2**20
_MINUTE_MS: Final = 60_000
_READ_TIMEOUT_S: Final = 10.0
_AT_ONCE: Final = 8
_SLACK_MICROS: Final = 50_000  # the node's CPU time is counted in coarser ticks
_NOT_STARTED: Final = ContainerStats(0, 0, 0)

Routed = Mapping[tuple[str, str, str], tuple[int, int]]  # (requests, errors) by namespace, service and endpoint


@dataclass(eq=False)
class UsageSamples:
    """Takes and holds the usage samples. `node` and `routed` report on the time since their last call. `boottime_ms`
    includes suspend. Event loop only."""

    runtime: Runtime
    clock: Clock
    _: KW_ONLY
    running: Callable[[], Mapping[str, Assignment]]
    node: Callable[[], NodeUsage]
    traffic: Callable[[], Traffic | None]
    routed: Callable[[], Awaitable[Routed]]
    boottime_ms: Callable[[], int]

    def __post_init__(self) -> None:
        self._samples: deque[tuple[int, bytes]] = deque()  # with their boot time; encoded, which takes less memory
        self._bytes = 0
        self._skew_ms = 0  # how far the coordinators' clock is ahead
        self._read_ms: int | None = None  # monotonic
        self._traffic: Traffic | None = None
        self._counters: dict[tuple[str, str], ContainerStats | None] = {}  # None: it could not be read

    async def run(self, adopted: asyncio.Event) -> None:
        """Takes a sample every minute until cancelled. All nodes measure at the coordinators' full minute, so that
        their samples add up."""
        await adopted.wait()
        while True:
            await self.measure()
            # A timer may fire slightly early, which must not cause a second sample.
            await asyncio.sleep((_MINUTE_MS + 1000 - (self.clock.now_ms() + self._skew_ms + 1000) % _MINUTE_MS) / 1000)

    async def serve(self, asked: pb.UsageSamplesOpen, stream: Stream) -> None:
        """Sends the held usage samples that the request selects."""
        for sample in self.held(asked):
            await send(stream, ChannelRequest(usage_sample=sample))

    def held(self, asked: pb.UsageSamplesOpen) -> Iterator[pb.UsageSample]:
        """Yields the requested samples, oldest first, with their current age. Also records the coordinators' clock
        skew."""
        self._skew_ms = asked.now_ms - self.clock.now_ms()
        oldest_ms = self.boottime_ms() - asked.within_ms
        for taken_ms, encoded in [entry for entry in self._samples if entry[0] >= oldest_ms]:
            sample = pb.UsageSample.FromString(encoded)
            sample.age_ms = self.boottime_ms() - taken_ms
            yield sample

    async def measure(self) -> None:
        """Adds a sample of the time since the last call. The first call only reads the counters."""
        taken_ms, read_ms = self.boottime_ms(), self.clock.monotonic_ms()
        node, traffic, counters, routed = self.node(), self.traffic(), await self._read(), await self.routed()
        if self._read_ms is not None:
            elapsed_s = max(read_ms - self._read_ms, 1) / 1000
            sample = pb.UsageSample()
            sample.node.cpu_micros, sample.node.memory_bytes = node.cpu_millis * 1000, node.memory_bytes
            sample.node.disk_bytes = node.storage_bytes
            # The sum falls when an interface disappears.
            if traffic and self._traffic and all(now >= then for now, then in zip(traffic, self._traffic, strict=True)):
                _set_rates(sample.node, traffic, self._traffic, elapsed_s)
            sample.replicas.extend(self._replicas(counters, elapsed_s, node_micros=sample.node.cpu_micros))
            for (namespace, service, endpoint), counts in routed.items():
                entry = sample.requests.add(namespace=namespace, service=service, endpoint=endpoint)
                entry.requests_per_h, entry.errors_per_h = (round(count * 3600 / elapsed_s) for count in counts)
            self._hold(taken_ms, sample.SerializeToString())
        self._read_ms, self._traffic, self._counters = read_ms, traffic, counters

    async def _read(self) -> dict[tuple[str, str], ContainerStats | None]:
        """Reads the counters of the containers that run, or may run. An unreadable container maps to None."""
        found: dict[tuple[str, str], ContainerStats | None] = {
            (replica_id, container.name): None
            for replica_id, assignment in self.running().items()
            for container in running_containers(assignment.spec)
        }
        waiting = iter(list(found))

        async def work() -> None:
            """Reads the counters of one waiting container after another, and gives up if the runtime hangs."""
            for key in waiting:
                await asyncio.sleep(0)  # without cgroups, each reading scans /proc and blocks
                try:
                    async with asyncio.timeout(_READ_TIMEOUT_S):
                        found[key] = await self.runtime.stats(*key)
                except FailedPrecondition, NotFound:
                    del found[key]
                except TimeoutError:
                    return  # the runtime hangs; the node is still measured
                except CloudlessError, OSError:
                    continue

        await asyncio.gather(*(work() for _ in range(min(len(found), _AT_ONCE))))
        return found

    def _replicas(
        self, counters: Mapping[tuple[str, str], ContainerStats | None], elapsed_s: float, *, node_micros: int
    ) -> list[pb.MeasuredUsage]:
        """Returns each replica's usage since the previous reading, summed over its containers."""
        replicas: dict[str, pb.MeasuredUsage] = {}
        for key, now in counters.items():
            if now is None:
                continue
            replica = replicas.setdefault(key[0], pb.MeasuredUsage(replica_id=key[0]))
            replica.memory_bytes += now.memory_bytes
            if before := self._counters.get(key, _NOT_STARTED):
                cpu_micros = round(_increase(now.cpu_usage_us, before.cpu_usage_us) / elapsed_s)
                # A container that was adopted late is not new, and its counter covers its whole life.
                if key in self._counters or cpu_micros <= node_micros + _SLACK_MICROS:
                    replica.cpu_micros += cpu_micros
            # The containers of a replica share its network, whose counters survive their restarts.
            if now.traffic and before and before.traffic:
                _set_rates(replica, now.traffic, before.traffic, elapsed_s)
        return list(replicas.values())

    def _hold(self, taken_ms: int, encoded: bytes) -> None:
        """Stores a sample, and drops the oldest ones that exceed the limits on count and size."""
        self._samples.append((taken_ms, encoded))
        self._bytes += len(encoded)
        while len(self._samples) > SAMPLES_MAX or self._bytes > BYTES_MAX:
            self._bytes -= len(self._samples.popleft()[1])


def _set_rates(usage: pb.MeasuredUsage, now: Traffic, before: Traffic, elapsed_s: float) -> None:
    """Sets the usage's received and sent bytes per second from two readings of the counters."""
    usage.received_bytes_per_s = round(_increase(now.received_bytes, before.received_bytes) / elapsed_s)
    usage.sent_bytes_per_s = round(_increase(now.sent_bytes, before.sent_bytes) / elapsed_s)


def _increase(now: int, before: int) -> int:
    """Returns how much a counter has grown. A counter that fell has restarted at zero."""
    return now - before if now >= before else now
