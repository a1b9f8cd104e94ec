"""Monitors node pressure (memory, disk, battery), reports it with each heartbeat, and evicts replicas to relieve it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import Final

import structlog
from prometheus_client import Counter, Gauge

from cloudless.agent.core import pressure
from cloudless.agent.core.pressure import Candidate, Limits, Reading, Resource, Volume
from cloudless.agent.device import Conditions, System, UsageSampler
from cloudless.agent.logs.files import rotated
from cloudless.agent.paths import nearest_existing
from cloudless.agent.runtime_api import Runtime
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
_STATS_TIMEOUT_S: Final = 5.0
_EVICTABLE: Final = (ReplicaPhase.STARTING, ReplicaPhase.RUNNING, ReplicaPhase.READY)


@dataclass(eq=False)
class PressureWatch:
    """Event loop only. `active`: the pressure conditions for the next heartbeat. `battery_floor_percent` returns the
    owner's current floor.

    `reclaim` frees disk space without stopping anything, until its argument returns True. It returns the number of
    images removed; 0: none is left to remove.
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

    def __post_init__(self) -> None:
        self._state = pressure.State()
        self._clearing = False  # at the last check, evicted replicas still used disk space

    @property
    def active(self) -> tuple[str, ...]:
        return self._state.active

    async def run(self) -> None:
        """Checks every second, until cancelled."""
        while True:
            await self.poll()
            await asyncio.sleep(_INTERVAL_S)

    async def poll(self) -> None:
        """Measures pressure once, and evicts a replica if necessary."""
        reading = await asyncio.to_thread(self._read)
        before = self._state.active
        decision = pressure.step(self._state, reading, self._limits(), now_ms=self.clock.monotonic_ms())
        self._state = decision.state
        for resource in Resource:
            if (resource.value in self.active) != (resource.value in before):
                step = "low->ok" if resource.value in before else "ok->low"
                log.warning(
                    "node.pressure", resource=resource.value, transition=step, message=decision.details[resource]
                )
            PRESSURE.labels(resource.value).set(resource.value in self.active)
        clearing = self._clears()
        if decision.evict_for is Resource.DISK and (await self._freed_space() or clearing):
            return
        if decision.evict_for is not None and not self._ending():
            await self._evict(decision.evict_for, decision.details[decision.evict_for])

    async def relieve_memory(self, detail: str) -> None:
        """Evicts one replica because of `detail`, unless an evicted replica is still stopping."""
        if not self._ending():
            await self._evict(Resource.MEMORY, detail)

    def _clears(self) -> bool:
        """Whether replicas evicted for disk pressure are still being removed. No other replica is evicted until a later
        check shows how much space that freed."""
        before, self._clearing = self._clearing, Resource.DISK.value in self.active and self.supervisor.clear_evicted()
        return before or self._clearing

    async def _freed_space(self) -> bool:
        """Removes unused images. True if any was removed or disk pressure has ended, as after the cleanup of a partial
        pull. Eviction is then postponed."""
        if self.reclaim is None:
            return False
        limits = self._limits()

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

    def _limits(self) -> Limits:
        config = self.config
        return Limits(
            memory_bytes=config.memory_bytes,
            memory_stall_percent=config.memory_stall_percent,
            disk_bytes=config.disk_bytes,
            inodes_percent=config.inodes_percent,
            battery_floor_percent=self.battery_floor_percent(),
            battery_percent=config.battery_percent,
        )

    def _read(self) -> Reading:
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
        """Whether an evicted replica is still running. The next eviction waits until it has released its resources."""
        evicted = (each for each in self.supervisor.reports.everything() if each.status.reason == EVICTED)
        return any(c.state == "running" for each in evicted if not each.gone for c in each.status.containers)

    async def _evict(self, resource: Resource, detail: str) -> None:
        candidates = []
        for replica_id, assignment in sorted(self.supervisor.running().items()):
            observation = self.supervisor.reports.get(replica_id)
            if observation is None or observation.gone or observation.status.phase not in _EVICTABLE:
                continue
            used = await (self._memory_of if resource is Resource.MEMORY else self._disk_of)(replica_id, assignment)
            containers = running_containers(assignment.spec)
            requests = [container.resources.requests for container in containers]
            started = [c.started_at_ms for c in observation.status.containers if c.started_at_ms]
            candidates.append(
                Candidate(
                    replica_id,
                    system=assignment.spec.type is WorkloadType.SYSTEM,
                    priority=assignment.spec.priority,
                    used_bytes=used,
                    requested_bytes=sum(
                        r.memory_bytes if resource is Resource.MEMORY else r.storage_bytes for r in requests
                    ),
                    since_ms=min(started, default=observation.status.since_ms),
                    unlimited=resource is Resource.MEMORY and any(map(_is_unlimited, containers)),
                )
            )
        chosen = pressure.victim(candidates)
        if chosen is None:
            return
        message = (
            f"the node is low on {resource.value}: {detail}; priority {chosen.priority}, {_uses(resource, chosen)}"
        )
        if chosen.unlimited:
            message += "; replicas without a memory limit are evicted first"
        if self.supervisor.evict(chosen.replica_id, EVICTED, message):
            self._state = pressure.evicted(self._state, now_ms=self.clock.monotonic_ms())
            EVICTIONS.labels(resource.value).inc()
            log.warning("replica.evicted", replica=chosen.replica_id, resource=resource.value, message=message)

    async def _memory_of(self, replica_id: str, assignment: Assignment) -> int:
        total = 0
        for container in all_containers(assignment.spec):
            try:
                async with asyncio.timeout(_STATS_TIMEOUT_S):
                    total += (await self.runtime.stats(replica_id, container.name)).memory_bytes
            except (CloudlessError, TimeoutError, OSError):
                continue  # the container has just exited, or the runtime does not respond
        return total

    async def _disk_of(self, replica_id: str, assignment: Assignment) -> int:
        """The size of a replica's logs. No runtime reports its other disk usage cheaply."""
        return await asyncio.to_thread(self._log_bytes, replica_id, assignment)

    def _log_bytes(self, replica_id: str, assignment: Assignment) -> int:
        total = 0
        for container in all_containers(assignment.spec):
            try:
                path = self.runtime.log_path(replica_id, container.name)
                total += sum(each.stat().st_size for each in (path, rotated(path)) if each.exists())
            except (CloudlessError, OSError):
                continue
        return total


def _is_unlimited(container: Container) -> bool:
    return container.resources.unlimited and not container.resources.limits.memory_bytes


def _uses(resource: Resource, chosen: Candidate) -> str:
    what = "of memory" if resource is Resource.MEMORY else "of logs"
    return f"it uses {chosen.used_bytes / 2**20:.0f}Mi {what}, {chosen.requested_bytes / 2**20:.0f}Mi requested"


def volumes(folders: Sequence[Path], system: System) -> tuple[Volume, ...]:
    """The distinct file systems of these directories. The first directory need not exist yet; other missing directories
    are skipped."""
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
        )
        found.setdefault(device, volume)
    return tuple(found.values())
