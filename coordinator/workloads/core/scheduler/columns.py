"""Computes the score terms for all nodes at once, bit-identical to `score`."""

from typing import Final, NamedTuple

import numpy as np

from cloudless.coordinator.workloads.core.scheduler import score
from cloudless.coordinator.workloads.core.scheduler.table import (
    AVAILABLE,
    CAPACITY,
    FAILED,
    FIRST_READY,
    KNOWN,
    LOSSES,
    NEAR,
    PRIOR,
    READY,
    SINCE,
    UPDATED,
    Facet,
    Floats,
    Ints,
    NodeTable,
)
from cloudless.core.spec import Placement, ResourceAmounts

_FADING: Final = np.array(score.FADING)

# Tables share unchanged columns, so identical arrays mean equal values. Each list caches the newest result for the next
# plan.
_localities: Final[list[tuple[Floats, Facet, tuple[object, ...], Floats]]] = []
_records: Final[list[_Record]] = []


class _Record(NamedTuple):
    """Holds the factors from the nodes' reliability records, valid from `since_ms` until one record's age reaches its
    next hour."""

    facts: Ints
    since_ms: int
    until_ms: int
    available: Floats
    lost: Floats
    failed: Floats


def locality(table: NodeTable, placement: Placement) -> Floats:
    """Returns each node's locality score. The array is cached, so callers must not modify it."""
    place, preferred = table.facet("place"), (placement.regions, placement.zones)
    for judged, facet, asked, found in _localities[:]:
        if judged is table.judged and facet is place and asked == preferred:
            return found
    found = _locality(table, placement)
    _localities[:] = [(table.judged, place, preferred, found)]
    return found


def _locality(table: NodeTable, placement: Placement) -> Floats:
    near = table.judged[NEAR]
    measured = ~np.isnan(near)
    total: Floats = np.where(measured, near, 0.0)
    count: Floats = measured.astype(np.float64)
    if placement.regions or placement.zones:
        place = table.facet("place")
        known = [score.places_known(placement, region, zone) for region, zone in place.values]
        stated = np.array([value for value, _ in known])[place.codes]
        total = np.where(measured, stated + near, stated)
        count = count + sum((bool(placement.regions), bool(placement.zones)))
    found: Floats = np.divide(total, count, out=np.full(len(table), score.UNKNOWN), where=count > 0)
    return found


def reliability(table: NodeTable, *, now_ms: int) -> Floats:
    facts = table.facts
    minutes = np.maximum(0, now_ms - facts[SINCE]) // 60_000
    value: Floats = 0.5 + 0.5 * minutes / (minutes + score.SETTLED_MINUTES)
    if facts[KNOWN].any():
        kept = (
            cached for cached in _records[:] if cached.facts is facts and cached.since_ms <= now_ms < cached.until_ms
        )
        record = next(kept, None) or _record(facts, now_ms)
        _records[:] = [record]
        value = value * record.available / record.lost / record.failed
    if table.weeks is not None:
        value = value * (table.weeks[score.hours_ahead(now_ms)].min(axis=0) / 1000)
    return np.where(facts[READY] > 0, value, 0.0)


def _record(facts: Ints, now_ms: int) -> _Record:
    """Computes the factors from the nodes' reliability records. All are 1 for a node without a record."""
    since = np.maximum(0, now_ms - facts[FIRST_READY]) // score.HOUR_MS
    hours = np.where(facts[FIRST_READY] != 0, since, 0)
    known = hours / (hours + score.KNOWN_HOURS)
    available = known * (facts[AVAILABLE] / 1000) + (1 - known) * (facts[PRIOR] / 1000)
    age = np.maximum(0, now_ms - facts[UPDATED]) // score.HOUR_MS
    fading = _FADING[np.minimum(age, len(_FADING) - 1)]
    lost = facts[LOSSES] / 1000 * fading
    failed = facts[FAILED] / 1000 * fading
    recorded = facts[KNOWN] > 0
    into_hour_ms = int(((now_ms - facts[[FIRST_READY, UPDATED]][:, recorded]) % score.HOUR_MS).max())
    return _Record(
        facts,
        now_ms,
        now_ms + score.HOUR_MS - into_hour_ms,
        np.where(recorded, available, 1.0),
        1 + lost / score.LOSSES_HALF,
        1 + failed / score.FAILED_STARTS_HALF,
    )


def utilization(table: NodeTable, ask: ResourceAmounts, *, own: Ints, wanted: int) -> Floats:
    """Returns each node's mean CPU and memory fill after the request, less the workload's own share."""
    capacity = table.facts[CAPACITY]
    asks = np.array([[ask.cpu_millis], [ask.memory_bytes]], np.float64)
    stated = capacity[:2] > 0
    if stated.all():
        fills = np.minimum(1.0, (table.used[:2] + asks) / capacity[:2])
        mean = (fills[0] + fills[1]) / 2
    else:
        fills = np.where(stated, np.minimum(1.0, (table.used[:2] + asks) / np.where(stated, capacity[:2], 1)), 0.0)
        mean = (fills[0] + fills[1]) / np.maximum(1, stated.sum(axis=0))
    found: Floats = np.maximum(0.0, mean - own / np.maximum(own, max(1, wanted)))
    return found


def points(excess: Ints) -> Floats:
    """Returns `score.points` for each element of `excess`."""
    over = np.maximum(excess, 0)
    found: Floats = np.where(over > 0, 1 + over / (1 + over), 0.0)
    return found
