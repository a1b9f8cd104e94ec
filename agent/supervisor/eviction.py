"""Monitors node pressure (memory, disk, battery), reports it with each heartbeat, and evicts replicas to relieve it."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import Final

import structlog
from prometheus_client import Counter, Gauge

from cloudless.agent.core import pressure
from cloudless.agent.core.pressure import Candidate, Limits, Reading, Resource, Shortage, Volume
from cloudless.agent.device import Conditions, System, UsageSampler
from cloudless.agent.paths import nearest_existing
from cloudless.agent.runtime_api import DiskUse, Runtime
from cloudless.agent.supervisor.disk_report import what_fills
from cloudless.agent.supervisor.supervisor import Supervisor
from cloudless.aio.clock import Clock
from cloudless.config import PressureConfig
from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.core.spec import Container, WorkloadType, all_containers, running_containers
from cloudless.errors import CloudlessError
from cloudless.observe.counters import from_zero

log = structlog.get_logger(__name__)

PRESSURE = Gauge("cloudless_node_pressure", "1 while this node is under pressure for the resource.", ["resource"])
EVICTIONS = from_zero(
    Counter("cloudless_evictions_total", "Replicas evicted because of node pressure.", ["resource"]), *Resource
)

EVICTED: Final = "Evicted"
_INTERVAL_S: Final = 1.0
_EMPTY_INTERVAL_S: Final = 5.0  # as the heartbeats of such a node, which report the pressure
_MEASURED_MS: Final = 1_800_000
_STATS_TIMEOUT_S: Final = 5.0
_EVICTABLE: Final = (ReplicaPhase.STARTING, ReplicaPhase.RUNNING, ReplicaPhase.READY)


@dataclass(eq=False)
class PressureWatch:
    """Watches node pressure and evicts replicas. Event loop only.

    `active`: the pressure conditions for the next heartbeat. `battery_floor_percent` returns the owner's current floor.

    `reclaim` frees disk space without stopping anything, until its argument returns True. It returns the number of
    images or cached files removed; 0: none is left to remove. `before_eviction` gets a replica that still runs, and the
    resource of which the node is short.
    """

    config: PressureConfig
    _: KW_ONLY
    folders: Sequence[Path]
    sampler: UsageSampler
    system: System
    conditions: Conditions
    battery_floor_percent: Callable[[], int]
    supervisor: Supervisor
    runtime: Runtime
    clock: Clock
    reclaim: Callable[[Callable[[], bool]], Awaitable[int]] | None = None
    before_eviction: Callable[[str, Resource], Awaitable[None]] | None = None
    saves_power: Callable[[], bool] = bool  # whether to check less often while there is nothing to evict

    def __post_init__(self) -> None:
        self._state = pressure.State()
        self._clearing = False  # at the last check, evicted replicas still used disk space
        self._details: Mapping[Resource, str] = {}
        self._disk_detail = ""  # what fills the disk; empty until it has been measured
        self._measured: tuple[int, list[Shortage]] | None = (
            None  # when no eviction was found to help, and what was short
        )
        self._used_before: dict[tuple[int, bool], dict[str, int]] = {}  # by shortage: each replica's first measurement
        self._relief: asyncio.Task[None] | None = None

    @property
    def detail(self) -> str:
        """Returns the explanation of `active`, which is empty until it is known what fills a disk."""
        is_full = Resource.DISK.value in self.active
        details = [self._details[resource] for resource in Resource if resource.value in self.active]
        return "" if is_full and not self._disk_detail else "; ".join(filter(None, (*details, self._disk_detail)))

    @property
    def active(self) -> tuple[str, ...]:
        return self._state.active

    async def run(self) -> None:
        """Checks every second, until cancelled."""
        try:
            while True:
                await self.poll()
                if self.supervisor.is_empty and self.saves_power() and not self.active:
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(_EMPTY_INTERVAL_S - _INTERVAL_S):
                            await self.supervisor.until_occupied()
                await asyncio.sleep(_INTERVAL_S)
        finally:
            if self._relief is not None:
                self._relief.cancel()

    async def poll(self) -> None:
        """Measures pressure once, and evicts a replica if necessary."""
        reading = await asyncio.to_thread(self.read)
        before = self._state.active
        decision = pressure.step(self._state, reading, self.limits(), now_ms=self.clock.monotonic_ms())
        self._state, self._details = decision.state, decision.details
        if Resource.DISK.value not in self.active:
            self._disk_detail, self._measured, self._used_before = "", None, {}
        for resource in Resource:
            if (resource.value in self.active) != (resource.value in before):
                step = "low->ok" if resource.value in before else "ok->low"
                log.warning(
                    "node.pressure", resource=resource.value, transition=step, message=decision.details[resource]
                )
            PRESSURE.labels(resource.value).set(resource.value in self.active)
        clearing = self._clears()
        if decision.evict_for is Resource.MEMORY:
            await self.relieve_memory(decision.details[Resource.MEMORY], is_pressure=True)
        elif decision.evict_for is Resource.DISK and self._relief is None:
            has_freed = await self._freed_space()
            if not (has_freed or clearing or self._ending()):
                relief = self._relieve_disk(pressure.shortages(reading, self.limits()), decision.details[Resource.DISK])
                self._relief = asyncio.create_task(relief)
        # Measuring may take minutes, during which memory must still be watched.
        if self._relief is not None and (await asyncio.wait([self._relief], timeout=_INTERVAL_S))[0]:
            finished, self._relief = self._relief, None
            finished.result()

    async def relieve_memory(self, detail: str, *, is_pressure: bool = False) -> None:
        """Evicts one replica because of `detail`, unless an evicted replica is still stopping. Without `is_pressure`,
        the owner lends less than before, which is no replica's doing."""
        if not self._ending():
            used = {
                replica_id: await self._memory_of(replica_id, assignment)
                for replica_id, assignment in self._evictable().items()
            }
            await self._evict(Resource.MEMORY, detail, used, "memory", is_pressure=is_pressure)

    async def _relieve_disk(self, shortages: list[Shortage], detail: str) -> None:
        """Evicts one replica if that frees what is short. Otherwise notes what fills the disk."""
        if self._measured is not None and _is_like(*self._measured, shortages, now_ms=self.clock.monotonic_ms()):
            return
        evictable = self._evictable()
        uses = {replica_id: await self._use_of(replica_id) for replica_id in evictable}
        batches = {replica_id for replica_id, assignment in evictable.items() if assignment.spec.batch is not None}
        for shortage in shortages:
            used = {replica_id: _amount(shortage, disk_uses) for replica_id, disk_uses in uses.items()}
            key = shortage.volume.device, shortage.of_inodes
            before = self._used_before[key] = used | self._used_before.get(key, {})
            helpful = pressure.worth_evicting(shortage, used, used_before=before)
            # No service goes while a batch runs, however little that holds.
            candidates = {replica_id: used[replica_id] for replica_id in helpful | batches} if helpful else {}
            if await self._evict(Resource.DISK, detail, candidates, "inodes" if shortage.of_inodes else "disk space"):
                self._disk_detail, self._measured = "replicas that fill it are evicted", None
                return
        volume = shortages[0].volume
        contents = "" if shortages[0].of_inodes else await asyncio.to_thread(what_fills, volume, self.folders)
        self._disk_detail = "; ".join(
            filter(None, (contents, "no replica is evicted, because that would free too little"))
        )
        self._measured = self.clock.monotonic_ms(), shortages

    def _clears(self) -> bool:
        """Removes the replicas evicted for disk pressure, and returns whether that is, or just was, still under way.

        No other replica is evicted until a later check shows how much space that freed.
        """
        before, self._clearing = self._clearing, Resource.DISK.value in self.active and self.supervisor.clear_evicted()
        return before or self._clearing

    async def _freed_space(self) -> bool:
        """Removes cached files and unused images. Returns True, which postpones eviction, if any went or disk pressure
        has ended, as after the cleanup of a partial pull."""
        if self.reclaim is None:
            return False
        limits = self.limits()

        def disk() -> pressure.Measure:
            return pressure.disk(Reading(0, 0, volumes=volumes(self.folders, self.system)), limits)

        try:
            removed = await self.reclaim(lambda: disk().recovered)
        except (CloudlessError, OSError) as error:
            log.warning("node.reclaim_failed", cause=str(error))
            return False
        if removed:
            log.info("node.reclaimed", images=removed)
            self._state = pressure.evicted(self._state, now_ms=self.clock.monotonic_ms())
        return removed > 0 or not disk().low

    def limits(self) -> Limits:
        """Returns the pressure thresholds from the settings, with the owner's current battery floor."""
        config = self.config
        return Limits(
            memory_bytes=config.memory_bytes,
            memory_stall_percent=config.memory_stall_percent,
            disk_bytes=config.disk_bytes,
            inodes_percent=config.inodes_percent,
            battery_floor_percent=self.battery_floor_percent(),
            battery_percent=config.battery_percent,
        )

    def read(self) -> Reading:
        """Measures the node now. Blocks."""
        used, total = self.sampler.memory()
        power = self.conditions.power
        return Reading(
            memory_available_bytes=max(0, total - used),
            memory_bytes=total,
            memory_stall_percent=self.sampler.memory_stall_percent(),
            volumes=volumes(self.folders, self.system),
            on_mains=power.source == "mains",
            battery_percent=power.battery_percent,
        )

    def _ending(self) -> bool:
        """Returns whether an evicted replica is still running. The next eviction waits until it has freed its
        resources."""
        evicted = (report for report in self.supervisor.reports.everything() if report.status.reason == EVICTED)
        return any(
            container.state == "running"
            for report in evicted
            if not report.gone
            for container in report.status.containers
        )

    def _evictable(self) -> dict[str, Assignment]:
        """Returns the assignments of the running replicas whose phase allows eviction, by replica id."""
        running = (
            (key, assignment, self.supervisor.reports.get(key))
            for key, assignment in sorted(self.supervisor.running().items())
        )
        return {key: item for key, item, seen in running if seen and not seen.gone and seen.status.phase in _EVICTABLE}

    async def _evict(
        self, resource: Resource, detail: str, used: Mapping[str, int], unit: str, *, is_pressure: bool = True
    ) -> bool:
        """Evicts the replica in `used` that the eviction order puts first. Returns whether there was one."""
        candidates = []
        for replica_id, assignment in self._evictable().items():
            observation = self.supervisor.reports.get(replica_id)
            if observation is None or replica_id not in used:
                continue
            containers = running_containers(assignment.spec)
            requests = [container.resources.requests for container in containers]
            started = [
                container.started_at_ms for container in observation.status.containers if container.started_at_ms
            ]
            candidates.append(
                Candidate(
                    replica_id,
                    system=assignment.spec.type is WorkloadType.SYSTEM,
                    priority=assignment.spec.priority,
                    used_bytes=used[replica_id],
                    requested_bytes=sum(
                        {"memory": need.memory_bytes, "disk space": need.storage_bytes}.get(unit, 0)
                        for need in requests
                    ),
                    since_ms=min(started, default=observation.status.since_ms),
                    unlimited=resource is Resource.MEMORY and any(map(_is_unlimited, containers)),
                    batch=assignment.spec.batch is not None,
                )
            )
        chosen = pressure.victim(candidates)
        if chosen is None:
            return False
        message = (
            f"the node is low on {resource.value}: {detail}; priority {chosen.priority}, {_describe_use(unit, chosen)}"
        )
        if chosen.batch:
            message += "; batches are evicted first"
        elif chosen.unlimited:
            message += "; replicas without a memory limit are evicted first"
        if is_pressure and self.before_eviction is not None:
            await self.before_eviction(chosen.replica_id, resource)
        if self.supervisor.evict(chosen.replica_id, EVICTED, message):
            self._state = pressure.evicted(self._state, now_ms=self.clock.monotonic_ms())
            EVICTIONS.labels(resource.value).inc()
            log.warning("replica.evicted", replica=chosen.replica_id, resource=resource.value, message=message)
        return True

    async def _memory_of(self, replica_id: str, assignment: Assignment) -> int:
        """Returns the total memory bytes of the replica's containers, skipping those that do not answer."""
        total = 0
        for container in all_containers(assignment.spec):
            try:
                async with asyncio.timeout(_STATS_TIMEOUT_S):
                    total += (await self.runtime.stats(replica_id, container.name)).memory_bytes
            except CloudlessError, TimeoutError, OSError:
                continue  # the container has just exited, or the runtime does not respond
        return total

    async def _use_of(self, replica_id: str) -> Sequence[DiskUse]:
        """Returns the replica's disk use, or nothing if the runtime cannot tell."""
        try:
            return await self.runtime.disk_use(replica_id)
        except CloudlessError, OSError:
            return ()  # it has just ended, or the runtime does not respond


def _is_unlimited(container: Container) -> bool:
    """Returns whether the container is marked unlimited and has no memory limit."""
    return container.resources.unlimited and not container.resources.limits.memory_bytes


def _describe_use(unit: str, chosen: Candidate) -> str:
    """Returns a phrase with the candidate's inodes, or with its use and request in MiB."""
    if unit == "inodes":
        return f"it uses {chosen.used_bytes} inodes"
    return f"it uses {chosen.used_bytes / 2**20:.0f}Mi of {unit}, {chosen.requested_bytes / 2**20:.0f}Mi requested"


def _amount(shortage: Shortage, uses: Sequence[DiskUse]) -> int:
    """Returns the bytes or inodes that these uses take on the file system that is short."""
    there = (use for use in uses if use.device == shortage.volume.device)
    return sum(use.inodes if shortage.of_inodes else use.size_bytes for use in there)


def _is_like(at_ms: int, before: list[Shortage], now: list[Shortage], *, now_ms: int) -> bool:
    """Returns whether a measurement that found nothing to evict still holds."""
    if now_ms - at_ms >= _MEASURED_MS or len(before) != len(now):
        return False
    is_recent = now_ms - at_ms < pressure.EVICTION_INTERVAL_MS
    return is_recent or all(old.free - new.free < new.threshold // 20 for old, new in zip(before, now, strict=True))


def volumes(folders: Sequence[Path], system: System) -> tuple[Volume, ...]:
    """Returns the distinct file systems of the directories. The first need not exist yet; other missing ones are
    skipped."""
    found: dict[int, Volume] = {}
    for at, folder in enumerate(folders):
        if at and not folder.exists():
            continue
        place = nearest_existing(folder)
        try:
            device, stat = place.stat().st_dev, system.statvfs(place)
        except OSError:
            continue
        volume = Volume(
            str(folder),
            free_bytes=stat.f_bavail * stat.f_frsize,
            size_bytes=stat.f_blocks * stat.f_frsize,
            inodes_free=stat.f_favail,
            inodes=stat.f_files,
            device=device,
            used_bytes=(stat.f_blocks - stat.f_bfree) * stat.f_frsize,
        )
        found.setdefault(device, volume)
    return tuple(found.values())
