"""Detects node pressure and selects the replica to evict first.

Each pressure condition has a threshold and a higher release level. It is set after its measure has stayed below the
threshold for `SETTLE_MS`, and cleared after the measure has stayed at or above the release level for `RELEASE_MS`.
Between the two levels nothing changes. Noise around either level therefore has no effect, and a condition changes at
most twice within the sum of both times. The battery level is not noisy, so its condition has both levels but no delays,
and mains power clears it immediately.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Final

SETTLE_MS: Final = 3_000
RELEASE_MS: Final = 30_000
EVICTION_INTERVAL_MS: Final = 10_000
# The release level, as a multiple of the threshold.
RELEASE_PERMILLE: Final = 1_500
# With this multiple of the threshold available, stalls come from the tasks' own limits, not from node pressure.
_STALL_MEMORY_TIMES: Final = 3
_BATTERY_RELEASE_PERCENT: Final = 5
_WORTHWHILE_DIVISOR: Final = 10  # an eviction must free this fraction of the threshold


class Resource(StrEnum):
    MEMORY = "memory"
    DISK = "disk"
    BATTERY = "battery"


# The conditions that cause eviction, most urgent first. The owner's terms handle a low battery.
EVICTED_FOR: Final = (Resource.MEMORY, Resource.DISK)


@dataclass(frozen=True, slots=True)
class Limits:
    """Holds the pressure thresholds. An amount of 0 selects `automatic`. `memory_stall_percent` 100: stalls are
    ignored."""

    memory_bytes: int = 0
    memory_stall_percent: int = 100
    disk_bytes: int = 0
    inodes_percent: int = 0
    battery_floor_percent: int = 0  # from the owner's terms; 0 disables battery pressure
    battery_percent: int = 0  # the margin above `battery_floor_percent`


@dataclass(frozen=True, slots=True)
class Volume:
    """Describes a file system. `inodes` is 0 if it has no inode limit."""

    where: str
    free_bytes: int
    size_bytes: int
    inodes_free: int = 0
    inodes: int = 0
    device: int = 0
    used_bytes: int = 0


@dataclass(frozen=True, slots=True)
class Shortage:
    """Describes the bytes, or the inodes, of a file system that are below their threshold."""

    volume: Volume
    of_inodes: bool
    free: int
    threshold: int


@dataclass(frozen=True, slots=True)
class Reading:
    memory_available_bytes: int
    memory_bytes: int
    memory_stall_percent: float = 0.0  # PSI `full` over the last 10 s; 0 if the kernel has no PSI
    volumes: tuple[Volume, ...] = ()
    on_mains: bool = True
    battery_percent: int = -1


@dataclass(frozen=True, slots=True)
class Measure:
    """Holds one pressure condition's measure. `low`: below its threshold; `recovered`: at or above the release
    level."""

    low: bool
    recovered: bool
    detail: str  # the measurements, for messages


@dataclass(frozen=True, slots=True)
class ConditionState:
    """Tracks one pressure condition. `active`: it is set. Each time is when its state last began; None: not in that
    state."""

    active: bool = False
    low_since_ms: int | None = None
    recovered_since_ms: int | None = None


@dataclass(frozen=True, slots=True)
class State:
    conditions: Mapping[Resource, ConditionState] = field(default_factory=dict)
    evicted_at_ms: int | None = None

    @property
    def active(self) -> tuple[str, ...]:
        """Returns the conditions that are set, as reported in heartbeats."""
        return tuple(resource.value for resource in Resource if self.conditions.get(resource, ConditionState()).active)


@dataclass(frozen=True, slots=True)
class Decision:
    """Holds the result of `step`. `evict_for`: the condition for which to evict one replica now, or None."""

    state: State
    evict_for: Resource | None
    details: Mapping[Resource, str]


@dataclass(frozen=True, slots=True)
class Candidate:
    """Describes an eviction candidate. Amounts refer to the resource under pressure; `since_ms` is when it started."""

    replica_id: str
    system: bool
    priority: int
    used_bytes: int
    requested_bytes: int
    since_ms: int
    unlimited: bool = False  # memory is short, and one of its containers has no memory limit
    batch: bool = False  # it is the warm container of a batch


def step(state: State, reading: Reading, limits: Limits, *, now_ms: int) -> Decision:
    """Returns the next state after a reading. `now_ms` is monotonic. Requests an eviction while a condition in
    `EVICTED_FOR` is set and its measure is still below the threshold, at most once per `EVICTION_INTERVAL_MS`. Record
    each with `evicted`."""
    measures = {
        Resource.MEMORY: _memory(reading, limits),
        Resource.DISK: disk(reading, limits),
        Resource.BATTERY: _battery(reading, limits),
    }
    conditions = {
        resource: _watch(
            state.conditions.get(resource, ConditionState()),
            measure,
            now_ms=now_ms,
            waits=resource is not Resource.BATTERY,
        )
        for resource, measure in measures.items()
    }
    due = state.evicted_at_ms is None or now_ms - state.evicted_at_ms >= EVICTION_INTERVAL_MS
    wanted = next(
        (resource for resource in EVICTED_FOR if conditions[resource].active and measures[resource].low), None
    )
    details = {resource: measure.detail for resource, measure in measures.items()}
    return Decision(replace(state, conditions=conditions), wanted if due else None, details)


def evicted(state: State, *, now_ms: int) -> State:
    """Returns the state with an eviction recorded at `now_ms`."""
    return replace(state, evicted_at_ms=now_ms)


def victim(candidates: Iterable[Candidate]) -> Candidate | None:
    """Returns the replica to evict first. The order is: a batch, no memory limit, lowest priority, furthest above its
    request, youngest. Among replicas with a limit, and among replicas without, system replicas go last."""
    return min(
        candidates,
        key=lambda c: (
            not c.batch,
            not c.unlimited,
            c.system,
            c.priority,
            c.requested_bytes - c.used_bytes,
            -c.since_ms,
            c.replica_id,
        ),
        default=None,
    )


def culprit[Key](used: Mapping[Key, int], *, lost: int, least: int) -> Key | None:
    """Returns the item of a batch that has caused a shortage, or None if something else has.

    `used` is what each running item holds, and `lost` by how much the free amount has fallen since the oldest started.
    The largest item is at fault if together they hold half of that, and at least `least`.
    """
    if sum(used.values()) < max(1, least, lost // 2):
        return None
    return max(used, key=used.__getitem__)


def shortages(reading: Reading, limits: Limits, *, permille: int = 1000) -> list[Shortage]:
    """Returns the free bytes and inodes of file systems that are below `permille` of their threshold."""
    found = (
        Shortage(volume, *amounts)
        for volume in reading.volumes
        for amounts in (
            (False, volume.free_bytes, automatic(limits.disk_bytes, of=volume.size_bytes, at_most=2**30)),
            (True, volume.inodes_free, volume.inodes * limits.inodes_percent // 100),
        )
    )
    return [shortage for shortage in found if shortage.free * 1000 < shortage.threshold * permille]


def worth_evicting(shortage: Shortage, used: Mapping[str, int], *, used_before: Mapping[str, int]) -> set[str]:
    """Returns the replicas whose eviction frees what is short. `used`: by replica, what its removal frees of it.

    One that holds little is never worth it. The others are if together they end the shortage. Otherwise the disk is
    full of something else, and only those go that have grown since `used_before`, and would take the rest.
    """
    least = max(1, shortage.threshold // _WORTHWHILE_DIVISOR)
    large = {replica_id for replica_id, amount in used.items() if amount >= least}
    if sum(used[replica_id] for replica_id in large) >= shortage.threshold - shortage.free:
        return large
    return {
        replica_id for replica_id in large if used[replica_id] - used_before.get(replica_id, used[replica_id]) >= least
    }


def automatic(stated: int, *, of: int, at_most: int) -> int:
    """Returns a threshold: `stated`, or by default 5 % of the total (`of`), capped at `at_most`."""
    return stated or min(of // 20, at_most)


def _watch(before: ConditionState, measure: Measure, *, now_ms: int, waits: bool) -> ConditionState:
    """Returns the condition's next state for a measure. With `waits`, it changes only once the measure has lasted."""
    low = (now_ms if before.low_since_ms is None else before.low_since_ms) if measure.low else None
    recovered = (
        (now_ms if before.recovered_since_ms is None else before.recovered_since_ms) if measure.recovered else None
    )
    active = before.active
    settle_ms, release_ms = (SETTLE_MS, RELEASE_MS) if waits else (0, 0)
    if not active and low is not None and now_ms - low >= settle_ms:
        active = True
    elif active and recovered is not None and now_ms - recovered >= release_ms:
        active = False
    return ConditionState(active, low, recovered)


def _memory(reading: Reading, limits: Limits) -> Measure:
    """Returns whether memory is short or stalled, whether it has recovered, and a description."""
    threshold = automatic(limits.memory_bytes, of=reading.memory_bytes, at_most=100 * 2**20)
    available = reading.memory_available_bytes
    stalled = (
        limits.memory_stall_percent < 100
        and reading.memory_stall_percent >= max(1, limits.memory_stall_percent)
        and available < _STALL_MEMORY_TIMES * threshold
    )
    detail = f"{_mib(available)} of memory available, {_mib(threshold)} needed"
    if stalled:
        detail += f", all tasks stalled on memory {reading.memory_stall_percent:.0f} % of the time"
    recovered = available * 1000 >= threshold * RELEASE_PERMILLE and not stalled
    return Measure(available < threshold or stalled, recovered, detail)


def disk(reading: Reading, limits: Limits) -> Measure:
    """Returns the disk pressure measure over the file systems of a reading."""
    low, recovered, details = False, True, []
    for volume in reading.volumes:
        threshold = automatic(limits.disk_bytes, of=volume.size_bytes, at_most=2**30)
        inodes = volume.inodes * limits.inodes_percent // 100
        full = volume.free_bytes < threshold
        crowded = volume.inodes_free < inodes
        low = low or full or crowded
        recovered = recovered and volume.free_bytes * 1000 >= threshold * RELEASE_PERMILLE
        recovered = recovered and volume.inodes_free * 1000 >= inodes * RELEASE_PERMILLE
        if full:
            details.append(f"{_mib(volume.free_bytes)} free at {volume.where}, {_mib(threshold)} needed")
        if crowded:
            details.append(f"{volume.inodes_free} inodes free at {volume.where}, {inodes} needed")
    return Measure(low, recovered, "; ".join(details))


def _battery(reading: Reading, limits: Limits) -> Measure:
    """Returns whether the battery is too low for new work, whether it has recovered, and the detail."""
    floor = limits.battery_floor_percent
    threshold = min(100, floor + limits.battery_percent)
    if not floor or reading.on_mains:
        return Measure(False, True, "")
    level = reading.battery_percent
    if level < 0:
        return Measure(False, False, "")
    detail = f"battery at {level} %, new work requires {threshold} %"
    return Measure(level < threshold, level >= min(100, threshold + _BATTERY_RELEASE_PERCENT), detail)


def _mib(amount: int) -> str:
    return f"{amount / 2**20:.0f}Mi"
