"""Node pressure: when a condition is reported, and the eviction order."""

from __future__ import annotations

import dataclasses
import os
import types
from collections.abc import Callable
from pathlib import Path

import pytest

from cloudless.agent.core import pressure
from cloudless.agent.core.pressure import (
    EVICTION_INTERVAL_MS,
    RELEASE_MS,
    SETTLE_MS,
    Candidate,
    Limits,
    Reading,
    Resource,
    State,
    Volume,
)
from cloudless.agent.device import Conditions, System, UsageSampler
from cloudless.agent.runtime_api import ContainerStats, DiskUse
from cloudless.agent.state.status import StatusReports
from cloudless.agent.supervisor.eviction import PressureWatch
from cloudless.config import PressureConfig
from cloudless.core.model import Assignment, ContainerStatus, ReplicaPhase, ReplicaStatus
from cloudless.core.spec import Container, ResourceAmounts, Resources, WorkloadSpec, WorkloadType
from cloudless.errors import NotFound

MIB = 2**20
GIB = 2**30
LIMITS = Limits(memory_bytes=100 * MIB, memory_stall_percent=30, disk_bytes=GIB, inodes_percent=3)
DISK = Volume("/data", free_bytes=50 * GIB, size_bytes=100 * GIB, inodes_free=900, inodes=1000)
FINE = Reading(memory_available_bytes=GIB, memory_bytes=4 * GIB, volumes=(DISK,))
SHORT = dataclasses.replace(FINE, memory_available_bytes=50 * MIB)
BETWEEN = dataclasses.replace(FINE, memory_available_bytes=120 * MIB)


def after(*steps: tuple[Reading, int], limits: Limits = LIMITS) -> State:
    """The state after these readings, each of which lasts the given ms and is sampled every second."""
    state, now_ms = State(), 0
    for reading, lasts_ms in steps:
        for _ in range(0, lasts_ms, 1000):
            state = pressure.step(state, reading, limits, now_ms=now_ms).state
            now_ms += 1000
    return state


def with_disk(**changes: int) -> Reading:
    return dataclasses.replace(FINE, volumes=(DISK, dataclasses.replace(DISK, where="/images", **changes)))


@pytest.mark.parametrize(
    ("reading", "limits", "expected"),
    [
        (FINE, LIMITS, ()),
        (SHORT, LIMITS, ("memory",)),
        (BETWEEN, LIMITS, ()),
        (dataclasses.replace(BETWEEN, memory_stall_percent=40.0), LIMITS, ("memory",)),
        # with plenty of free memory, stalls come from a container's own limit
        (dataclasses.replace(FINE, memory_stall_percent=90.0), LIMITS, ()),
        (
            dataclasses.replace(BETWEEN, memory_stall_percent=99.0),
            dataclasses.replace(LIMITS, memory_stall_percent=100),
            (),
        ),
        (with_disk(free_bytes=GIB - 1), LIMITS, ("disk",)),
        (with_disk(inodes_free=29), LIMITS, ("disk",)),
        (with_disk(inodes_free=0, inodes=0), LIMITS, ()),  # the file system reports no inodes
        # small devices use a threshold of 5 %, capped at 100Mi of memory and 1Gi of disk
        (dataclasses.replace(FINE, memory_available_bytes=99 * MIB), Limits(), ("memory",)),
        (dataclasses.replace(FINE, memory_available_bytes=99 * MIB, memory_bytes=512 * MIB), Limits(), ()),
        (with_disk(free_bytes=GIB // 2, size_bytes=8 * GIB), Limits(), ()),
        (with_disk(free_bytes=GIB // 4, size_bytes=8 * GIB), Limits(), ("disk",)),
        (dataclasses.replace(FINE, on_mains=False, battery_percent=39), Limits(0, 100, 0, 0, 30, 10), ("battery",)),
        (dataclasses.replace(FINE, on_mains=False, battery_percent=40), Limits(0, 100, 0, 0, 30, 10), ()),
        (dataclasses.replace(FINE, on_mains=True, battery_percent=3), Limits(0, 100, 0, 0, 30, 10), ()),
        (dataclasses.replace(FINE, on_mains=False, battery_percent=3), Limits(0, 100, 0, 0, 0, 10), ()),
        (dataclasses.replace(FINE, on_mains=False, battery_percent=-1), Limits(0, 100, 0, 0, 30, 10), ()),
    ],
)
def test_reading_maps_to_pressure_conditions(reading: Reading, limits: Limits, expected: tuple[str, ...]) -> None:
    assert after((reading, SETTLE_MS + 1000), limits=limits).active == expected


def test_pressure_condition_has_a_settle_time_and_hysteresis() -> None:
    assert after((SHORT, SETTLE_MS)).active == ()
    active = [(SHORT, SETTLE_MS + 1000)]
    assert after(*active).active == ("memory",)
    assert after(*active, (BETWEEN, 10 * RELEASE_MS)).active == ("memory",)
    assert after(*active, (FINE, RELEASE_MS)).active == ("memory",)
    assert after(*active, (FINE, RELEASE_MS), (BETWEEN, 1000), (FINE, RELEASE_MS)).active == ("memory",)
    assert after(*active, (FINE, RELEASE_MS + 1000)).active == ()
    assert after(*[(SHORT, 2000), (FINE, 1000)] * 10).active == ()


def test_battery_pressure_applies_without_a_settle_time() -> None:
    limits = Limits(battery_floor_percent=30, battery_percent=10)
    state, seen = State(), []
    for level, on_mains in [(40, False), (39, False), (44, False), (45, False), (39, False), (39, True), (-1, False)]:
        reading = dataclasses.replace(FINE, battery_percent=level, on_mains=on_mains)
        state = pressure.step(state, reading, limits, now_ms=0).state
        seen.append("battery" in state.active)
    assert seen == [False, True, True, False, True, False, False]


def test_evictions_are_paced_and_stop_above_the_threshold() -> None:
    state = after((SHORT, SETTLE_MS + 1000))
    now_ms = 100_000
    assert pressure.step(state, SHORT, LIMITS, now_ms=now_ms).evict_for is Resource.MEMORY
    # no more evictions, though the condition is still reported
    assert pressure.step(state, BETWEEN, LIMITS, now_ms=now_ms).evict_for is None
    state = pressure.evicted(state, now_ms=now_ms)
    assert pressure.step(state, SHORT, LIMITS, now_ms=now_ms + EVICTION_INTERVAL_MS - 1).evict_for is None
    assert pressure.step(state, SHORT, LIMITS, now_ms=now_ms + EVICTION_INTERVAL_MS).evict_for is Resource.MEMORY


def test_eviction_order() -> None:
    def candidate(replica_id, *, system=False, priority=50, used=100, requested=100, since_ms=0):
        return Candidate(replica_id, system, priority, used, requested, since_ms)

    order = [
        Candidate("batch", True, 100, 0, 900, 0, batch=True),
        Candidate("unlimited", False, 0, 9000, 0, 0, unlimited=True),
        candidate("low", priority=1, used=0),
        candidate("greedy", used=900, requested=500),
        candidate("over", used=300),
        candidate("young", since_ms=9),
        candidate("old", since_ms=1),
        candidate("modest", used=10, requested=900),
        candidate("high", priority=90, used=9000),
        candidate("system", system=True, priority=0, used=9000),
    ]
    left, gone = sorted(order, key=lambda c: c.replica_id), []
    while left:
        chosen = pressure.victim(left)
        assert chosen is not None
        gone.append(chosen.replica_id)
        left.remove(chosen)
    assert gone == [c.replica_id for c in order]
    assert pressure.victim([]) is None


@pytest.mark.parametrize(
    ("used", "lost", "blamed"),
    [
        ({"hog": 900, "small": 20}, 1000, "hog"),
        ({"a": 260, "b": 250, "c": 240, "d": 250}, 1000, "a"),
        ({"a": 200, "b": 200}, 1000, None),  # something else took most
        ({"a": 9}, 0, None),  # the node was short already
        ({}, 0, None),
    ],
)
def test_an_item_is_blamed_only_for_a_shortage_that_items_have_caused(used, lost, blamed) -> None:
    assert pressure.culprit(used, lost=lost, least=10) == blamed


# The shell ----------------------------------------------------------------------------------------------------


class Clock:
    ms = 0

    def now_ms(self) -> int:
        return self.ms

    def monotonic_ms(self) -> int:
        return self.ms


class Node:
    """The supervisor and runtime of a small device, whose memory and disk the test sets."""

    def __init__(self, directory: Path) -> None:
        self.reports = StatusReports()
        self.assigned: dict[str, Assignment] = {}
        self.used: dict[str, int] = {}
        self.evicted: list[tuple[str, str, str]] = []
        self.clock = Clock()
        self.directory = directory
        self.free_bytes, self.free_inodes = 50 * GIB, 900
        self.on_disk: dict[str, tuple[int, int]] = {}  # by replica: bytes and inodes
        self.holding: set[str] = set()  # evicted, but not yet cleaned up
        self.unused: list[int] = []  # bytes that the removal of each unused image gives back
        self.half_done = 0  # bytes of incomplete pulls
        (directory / "proc").mkdir()
        self.available(GIB)
        here = System.here()
        self.system = dataclasses.replace(here, root=directory, statvfs=self._statvfs)
        conditions = Conditions(self.system, self.clock)
        self.watch = PressureWatch(
            PressureConfig(),
            folders=[directory, directory / "nowhere"],
            sampler=UsageSampler(directory, self.system, conditions),
            system=self.system,
            conditions=conditions,
            battery_floor_percent=lambda: 0,
            supervisor=self,
            runtime=self,
            clock=self.clock,
            reclaim=self.reclaim,
        )

    async def reclaim(self, enough: Callable[[], bool]) -> int:
        removed = 0
        self.free_bytes, self.half_done = self.free_bytes + self.half_done, 0
        while self.unused and not enough():
            self.free_bytes += self.unused.pop(0)
            removed += 1
        return removed

    def available(self, size: int) -> None:
        text = f"MemTotal: {4 * GIB // 1024} kB\nMemAvailable: {size // 1024} kB\n"
        (self.directory / "proc" / "meminfo").write_text(text)

    def _statvfs(self, _: Path) -> os.statvfs_result:
        free = self.free_bytes // 4096
        counted = {"f_bavail": free, "f_bfree": free, "f_blocks": 100 * GIB // 4096, "f_frsize": 4096}
        return types.SimpleNamespace(**counted, f_favail=self.free_inodes, f_files=1000)  # type: ignore[return-value]

    def run(
        self, replica_id: str, *, priority: int = 50, type: WorkloadType = WorkloadType.SERVICE, used: int = 0
    ) -> None:
        container = Container(name="main", resources=Resources(requests=ResourceAmounts(memory_bytes=10 * MIB)))
        spec = WorkloadSpec(type=type, priority=priority, containers=(container,))
        self.assigned[replica_id] = Assignment(replica_id, "web", "default", 1, spec)
        self.used[replica_id] = used
        self.report(replica_id, ReplicaPhase.READY)

    def report(self, replica_id: str, phase: ReplicaPhase, reason: str = "", state: str = "running") -> None:
        containers = (ContainerStatus(name="main", state=state, started_at_ms=1),)
        self.reports.put(replica_id, ReplicaStatus(phase=phase, reason=reason, containers=containers))

    def running(self) -> dict[str, Assignment]:
        return dict(self.assigned)

    def evict(self, replica_id: str, reason: str, message: str) -> bool:
        self.evicted.append((replica_id, reason, message))
        self.report(replica_id, ReplicaPhase.FAILED, reason)
        return True

    def clear_evicted(self) -> bool:
        return bool(self.holding)

    async def stats(self, replica_id: str, container: str) -> ContainerStats:
        if self.used[replica_id] < 0:
            raise NotFound("it has ended")
        return ContainerStats(0, self.used[replica_id], 1)

    async def disk_use(self, replica_id: str) -> list[DiskUse]:
        return [
            DiskUse(self.directory.stat().st_dev, *self.on_disk.get(replica_id, (0, 0))),
            DiskUse(-1, 99 * GIB, 9999),
        ]

    async def after(self, ms: int) -> None:
        for _ in range(0, ms, 1000):
            self.clock.ms += 1000
            await self.watch.poll()


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return Node(tmp_path)


async def test_memory_pressure_evicts_one_replica_at_a_time(node: Node) -> None:
    node.run("daemon", type=WorkloadType.SYSTEM, priority=0, used=900 * MIB)
    node.run("greedy", used=500 * MIB)
    node.run("modest", used=5 * MIB)
    node.run("ended", used=-1)
    node.report("ended", ReplicaPhase.SUCCEEDED, state="exited")
    await node.after(5_000)
    assert node.evicted == []
    assert node.watch.active == ()
    node.available(50 * MIB)
    await node.after(SETTLE_MS + 2_000)
    assert node.watch.active == ("memory",)
    [(first, reason, message)] = node.evicted
    assert (first, reason) == ("greedy", "Evicted")
    assert "50Mi of memory available, 100Mi needed" in message
    assert "it uses 500Mi of memory, 10Mi requested" in message
    await node.after(2 * EVICTION_INTERVAL_MS)
    assert len(node.evicted) == 1, "the first one is still terminating"
    node.report("greedy", ReplicaPhase.FAILED, "Evicted", state="exited")
    await node.after(1_000)
    assert [each[0] for each in node.evicted] == ["greedy", "modest"]
    node.report("modest", ReplicaPhase.FAILED, "Evicted", state="exited")
    node.available(GIB)
    await node.after(RELEASE_MS + 1_000)
    assert len(node.evicted) == 2
    assert node.watch.active == ()


async def test_replica_without_usage_stats_can_be_evicted(node: Node) -> None:
    node.run("silent", used=-1)
    node.available(50 * MIB)
    await node.after(SETTLE_MS + 1_000)
    assert [each[0] for each in node.evicted] == ["silent"]


async def test_disk_pressure_evicts_the_replica_that_fills_the_disk_whatever_its_priority(node: Node) -> None:
    node.run("quiet", priority=1, used=GIB)
    node.run("loud")
    node.on_disk = {"quiet": (2 * MIB, 5), "loud": (GIB, 5)}
    node.free_bytes = GIB // 2
    await node.after(SETTLE_MS + 1_000)
    assert node.watch.active == ("disk",)
    [(first, _, message)] = node.evicted
    assert first == "loud"
    assert "512Mi free at" in message
    assert "1024Mi of disk space" in message


async def test_a_disk_full_of_other_files_evicts_only_a_replica_that_keeps_growing(node: Node) -> None:
    node.run("db")
    node.run("cache")
    node.on_disk, node.free_bytes = {"db": (2 * MIB, 5), "cache": (200 * MIB, 5)}, 330 * MIB
    await node.after(SETTLE_MS + 3 * EVICTION_INTERVAL_MS)
    assert (node.watch.active, node.evicted) == (("disk",), [])
    assert "files outside Cloudless's directories take 99.7Gi of 100.0Gi; no replica is evicted" in node.watch.detail
    node.on_disk["cache"], node.free_bytes = (400 * MIB, 5), 130 * MIB
    await node.after(EVICTION_INTERVAL_MS)
    assert [each[0] for each in node.evicted] == ["cache"]


@pytest.mark.parametrize(("inodes", "evicted"), [(2, []), (500, ["web"])])
async def test_a_lack_of_inodes_evicts_only_a_replica_that_has_them(
    node: Node, inodes: int, evicted: list[str]
) -> None:
    node.run("web")
    node.on_disk, node.free_inodes = {"web": (10 * GIB, inodes)}, 10
    await node.after(SETTLE_MS + 1_000)
    assert ([each[0] for each in node.evicted], "10 inodes free" in node.watch.detail) == (evicted, True)


async def test_pressure_is_reported_with_nothing_to_evict(node: Node) -> None:
    node.available(50 * MIB)
    await node.after(SETTLE_MS + 20_000)
    assert node.watch.active == ("memory",)
    assert node.evicted == []


async def test_disk_pressure_prunes_images_before_evicting(node: Node) -> None:
    node.run("web")
    node.free_bytes, node.on_disk = GIB // 2, {"web": (GIB, 5)}
    node.unused = [GIB // 4, GIB // 2, GIB // 2, GIB]
    await node.after(SETTLE_MS + 1_000)
    assert node.evicted == []
    assert node.unused == [GIB]  # no more images are removed than necessary
    await node.after(RELEASE_MS + 1_000)
    assert node.watch.active == ()

    node.free_bytes, node.unused = GIB // 2, [1]  # removing them frees too little
    await node.after(SETTLE_MS + 1_000)
    assert (node.unused, node.evicted) == ([], [])
    await node.after(EVICTION_INTERVAL_MS + 1_000)
    assert [each[0] for each in node.evicted] == ["web"]


async def test_partial_pulls_are_removed_before_any_eviction(node: Node) -> None:
    node.run("web")
    node.free_bytes, node.half_done = GIB // 2, 5 * GIB
    await node.after(SETTLE_MS + 1_000)
    assert node.half_done == 0
    assert node.evicted == []


async def test_next_disk_eviction_waits_for_the_previous_cleanup(node: Node) -> None:
    for replica_id in ("one", "two", "three"):
        node.run(replica_id)
        node.on_disk[replica_id] = GIB, 5
    node.free_bytes = GIB // 2
    await node.after(SETTLE_MS + 1_000)
    [(first, _, _)] = node.evicted
    node.holding = {first}
    node.report(first, ReplicaPhase.FAILED, "Evicted", state="exited")
    await node.after(10 * EVICTION_INTERVAL_MS)
    assert len(node.evicted) == 1
    node.holding = set()
    await node.after(1_000)
    assert len(node.evicted) == 1, "the freed space shows at the next check"
    await node.after(1_000)
    assert len(node.evicted) == 2


async def test_disk_cleanup_does_not_delay_a_memory_eviction(node: Node) -> None:
    node.run("web", used=MIB)
    node.free_bytes, node.holding = GIB // 2, {"earlier"}
    await node.after(SETTLE_MS + 1_000)
    assert node.evicted == []
    node.available(50 * MIB)
    await node.after(SETTLE_MS + 1_000)
    assert [each[0] for each in node.evicted] == ["web"]
