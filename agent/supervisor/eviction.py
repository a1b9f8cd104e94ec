"""Monitors node pressure (memory, disk, battery), reports it with each heartbeat, and evicts replicas to relieve it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Final, Protocol

import structlog
from prometheus_client import Counter, Gauge

from cloudless.agent.core import pressure
from cloudless.agent.core.pressure import Candidate, Limits, Reading, Volume, Word
from cloudless.agent.device import Conditions, System, UsageSampler
from cloudless.agent.logs.files import rotated
from cloudless.agent.paths import nearest_existing
from cloudless.agent.runtime_api import ContainerStats
from cloudless.agent.state.status import ReportBook
from cloudless.aio.clock import Clock
from cloudless.config import PressureConfig
from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.core.spec import Container, WorkloadType, all_containers, running_containers
from cloudless.errors import CloudlessError
from cloudless.observe.counters import from_zero

log = structlog.get_logger(__name__)

PRESSURE = Gauge("cloudless_node_pressure", "1 while this node is under pressure for the resource.", ["resource"])
EVICTIONS = from_zero(
    Counter("cloudless_evictions_total", "Replicas evicted because of node pressure.", ["resource"]), *Word
)

EVICTED: Final = "Evicted"
_INTERVAL_S: Final = 1.0
_STATS_TIMEOUT_S: Final = 5.0
_EVICTABLE: Final = (ReplicaPhase.STARTING, ReplicaPhase.RUNNING, ReplicaPhase.READY)


class Evictor(Protocol):
    """The supervisor, as used by this module."""

    reports: ReportBook

    def evict(self, replica_id: str, reason: str, message: str) -> bool: ...
    def clear_evicted(self) -> bool: ...
    def running(self) -> Mapping[str, Assignment]: ...


class Stats(Protocol):
    """The runtime, as used by this module."""

    async def stats(self, replica_id: str, container: str) -> ContainerStats: ...
    def log_path(self, replica_id: str, container: str) -> Path: ...


class PressureWatch:
    """Event loop only. `said`: the pressure conditions for the next heartbeat. `battery_floor_percent` returns the
    owner's current floor."""

    def __init__(
        self,
        config: PressureConfig,
        *,
        folders: Sequence[Path],
        sampler: UsageSampler,
        system: System,
        conditions: Conditions,
        battery_floor_percent: Callable[[], int],
        supervisor: Evictor,
        runtime: Stats,
        clock: Clock,
        reclaim: Callable[[Callable[[], bool]], Awaitable[int]] | None = None,
    ) -> None:
        """`reclaim` frees disk space without stopping anything, until its argument returns True. It returns the number
        of images removed; 0: none is left to remove."""
        self._reclaim = reclaim
        self._config = config
        self._folders = tuple(folders)
        self._sampler = sampler
        self._system = system
        self._conditions = conditions
        self._battery_floor_percent = battery_floor_percent
        self._supervisor = supervisor
        self._runtime = runtime
        self._clock = clock
        self._state = pressure.State()
        self._clearing = False  # at the last check, evicted replicas still used disk space

    @property
    def said(self) -> tuple[str, ...]:
        return self._state.said

    async def run(self) -> None:
        """Checks every second, until cancelled."""
        while True:
            await self.look()
            await asyncio.sleep(_INTERVAL_S)

    async def look(self) -> None:
        """Measures pressure once, and evicts a replica if necessary."""
        reading = await asyncio.to_thread(self._read)
        before = self._state.said
        decision = pressure.step(self._state, reading, self._limits(), now_ms=self._clock.monotonic_ms())
        self._state = decision.state
        for word in Word:
            if (word.value in self.said) != (word.value in before):
                step = "short->well" if word.value in before else "well->short"
                log.warning("node.pressure", resource=word.value, transition=step, message=decision.stories[word])
            PRESSURE.labels(word.value).set(word.value in self.said)
        clearing = self._clears()
        if decision.evict_for is Word.DISK and (await self._made_room() or clearing):
            return
        if decision.evict_for is not None and not self._ending():
            await self._evict(decision.evict_for, decision.stories[decision.evict_for])

    async def relieve_memory(self, story: str) -> None:
        """Evicts one replica because of `story`, unless one that was evicted is still stopping."""
        if not self._ending():
            await self._evict(Word.MEMORY, story)

    def _clears(self) -> bool:
        """Whether replicas evicted for disk pressure are still being removed. No other is evicted until a later check
        shows how much space that freed."""
        before, self._clearing = self._clearing, Word.DISK.value in self.said and self._supervisor.clear_evicted()
        return before or self._clearing

    async def _made_room(self) -> bool:
        """Removes unused images. True if any was removed or the disk is no longer short, as after the cleanup of a
        partial pull; no replica is then evicted for now."""
        if self._reclaim is None:
            return False
        limits = self._limits()

        def disk() -> pressure.Measure:
            return pressure.disk(Reading(0, 0, volumes=volumes(self._folders, self._system)), limits)

        try:
            removed = await self._reclaim(lambda: disk().well)
        except (CloudlessError, OSError) as error:
            log.warning("node.reclaim_failed", cause=str(error))
            return False
        if removed:
            log.info("node.reclaimed", images=removed)
            self._state = pressure.evicted(self._state, now_ms=self._clock.monotonic_ms())
        return removed > 0 or not disk().short

    def _limits(self) -> Limits:
        config = self._config
        return Limits(
            memory_bytes=config.memory_bytes,
            memory_stall_percent=config.memory_stall_percent,
            disk_bytes=config.disk_bytes,
            inodes_percent=config.inodes_percent,
            battery_floor_percent=self._battery_floor_percent(),
            battery_percent=config.battery_percent,
        )

    def _read(self) -> Reading:
        used, total = self._sampler.memory()
        power = self._conditions.power
        return Reading(
            memory_available_bytes=max(0, total - used),
            memory_bytes=total,
            memory_stall_percent=self._sampler.memory_stall_percent(),
            volumes=volumes(self._folders, self._system),
            on_mains=power.source == "mains",
            battery_percent=power.battery_percent,
        )

    def _ending(self) -> bool:
        """Whether an evicted replica is still running. The next eviction waits until it has released its resources."""
        for observation in self._supervisor.reports.everything():
            status = observation.status
            if (
                not observation.gone
                and status.reason == EVICTED
                and any(c.state == "running" for c in status.containers)
            ):
                return True
        return False

    async def _evict(self, word: Word, story: str) -> None:
        candidates = []
        for replica_id, assignment in sorted(self._supervisor.running().items()):
            observation = self._supervisor.reports.get(replica_id)
            if observation is None or observation.gone or observation.status.phase not in _EVICTABLE:
                continue
            used = await (self._memory_of if word is Word.MEMORY else self._disk_of)(replica_id, assignment)
            containers = running_containers(assignment.spec)
            requests = [container.resources.requests for container in containers]
            started = [c.started_at_ms for c in observation.status.containers if c.started_at_ms]
            candidates.append(
                Candidate(
                    replica_id,
                    system=assignment.spec.type is WorkloadType.SYSTEM,
                    priority=assignment.spec.priority,
                    used_bytes=used,
                    requested_bytes=sum(r.memory_bytes if word is Word.MEMORY else r.storage_bytes for r in requests),
                    since_ms=min(started, default=observation.status.since_ms),
                    unlimited=word is Word.MEMORY and any(map(_is_unlimited, containers)),
                )
            )
        chosen = pressure.victim(candidates)
        if chosen is None:
            return
        message = f"the node is low on {word.value}: {story}; priority {chosen.priority}, {_uses(word, chosen)}"
        if chosen.unlimited:
            message += "; replicas without a memory limit are evicted first"
        if self._supervisor.evict(chosen.replica_id, EVICTED, message):
            self._state = pressure.evicted(self._state, now_ms=self._clock.monotonic_ms())
            EVICTIONS.labels(word.value).inc()
            log.warning("replica.evicted", replica=chosen.replica_id, resource=word.value, message=message)

    async def _memory_of(self, replica_id: str, assignment: Assignment) -> int:
        total = 0
        for container in all_containers(assignment.spec):
            try:
                async with asyncio.timeout(_STATS_TIMEOUT_S):
                    total += (await self._runtime.stats(replica_id, container.name)).memory_bytes
            except (CloudlessError, TimeoutError, OSError):
                continue  # it has just exited, or the runtime does not respond
        return total

    async def _disk_of(self, replica_id: str, assignment: Assignment) -> int:
        """The size of a replica's logs. No runtime reports its other disk usage cheaply."""
        return await asyncio.to_thread(self._log_bytes, replica_id, assignment)

    def _log_bytes(self, replica_id: str, assignment: Assignment) -> int:
        total = 0
        for container in all_containers(assignment.spec):
            try:
                path = self._runtime.log_path(replica_id, container.name)
                total += sum(each.stat().st_size for each in (path, rotated(path)) if each.exists())
            except (CloudlessError, OSError):
                continue
        return total


def _is_unlimited(container: Container) -> bool:
    return container.resources.unlimited and not container.resources.limits.memory_bytes


def _uses(word: Word, chosen: Candidate) -> str:
    what = "of memory" if word is Word.MEMORY else "of logs"
    return f"it uses {chosen.used_bytes / 2**20:.0f}Mi {what}, {chosen.requested_bytes / 2**20:.0f}Mi requested"


def volumes(folders: Sequence[Path], system: System) -> tuple[Volume, ...]:
    """The distinct file systems of these directories. The first directory need not exist yet; other missing ones are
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
        )
        found.setdefault(device, volume)
    return tuple(found.values())
