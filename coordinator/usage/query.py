"""Reads the usage of a period, from the finest tier that covers it. Blocks."""

import json
import math
import sqlite3
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.api.v1 import usage_pb2 as pb
from cloudless.coordinator.usage import tiers
from cloudless.coordinator.usage.model import MINUTE_MS, TIERS, Series

SERIES_MAX: Final = 500
POINTS_MAX: Final = 1000
_POINTS_IN_ALL: Final = 24_000  # keeps a response below 3 MB


@dataclass(frozen=True, kw_only=True)
class Query:
    """Selects series and a period. An empty filter matches all series. `visible` is called with namespaces."""

    kind: str
    start_minute: int
    end_minute: int  # exclusive
    points: int
    namespace: str = ""
    names: Sequence[str] = ()
    app: str = ""
    workload: str = ""
    visible: Callable[[str], bool] = lambda namespace: True


def read(db: sqlite3.Connection, query: Query) -> pb.UsageHistory:
    """Returns the queried series, combined into at most the requested number of points."""
    stored_step, times = _tier(db, query)
    times = [minute for minute in times if query.start_minute - stored_step < minute < query.end_minute]
    chosen, omitted = _series(db, query, times[0], times[-1] + stored_step) if times else ([], 0)
    points = min(query.points, _POINTS_IN_ALL // max(1, len(chosen)))
    # Intervals end with the period, so that the newest one is whole.
    steps = math.ceil(query.end_minute / stored_step) - query.start_minute // stored_step
    step = math.ceil(steps / points) * stored_step
    end = math.ceil(query.end_minute / stored_step) * stored_step
    start = end - math.ceil(steps * stored_step / step) * step
    history = pb.UsageHistory(
        start_ms=start * MINUTE_MS, end_ms=end * MINUTE_MS, step_ms=step * MINUTE_MS, omitted=omitted
    )
    for series, series_id, last_minute in sorted(chosen):
        own_times = json.dumps([minute for minute in times if minute <= last_minute])
        rows = db.execute(
            f"SELECT (minute - :start) / :step AS at, {tiers.COMBINED} FROM points WHERE step = {stored_step} "
            "AND minute IN (SELECT value FROM json_each(:times)) AND series = :id GROUP BY at ORDER BY at",
            {"start": start, "step": step, "id": series_id, "times": own_times},
        )
        if found := [_point((start + at * step) * MINUTE_MS, *columns) for at, *columns in rows]:
            history.series.add(**series._asdict(), points=found)
    return history


def _tier(db: sqlite3.Connection, query: Query) -> tuple[int, list[int]]:
    """Returns the step and times of the finest tier that reaches back to the start, or as far as the coarser ones
    do."""
    step, times = TIERS[-1].step_minutes, tiers.times(db, TIERS[-1].step_minutes)
    for finer, _ in reversed(TIERS[:-1]):
        finer_times = tiers.times(db, finer)
        if times and not (finer_times and finer_times[0] <= max(query.start_minute, times[0] + step - 1)):
            break
        step, times = finer, finer_times
    return step, times


def _series(db: sqlite3.Connection, query: Query, start: int, end: int) -> tuple[list[tuple[Series, int, int]], int]:
    """Returns the period's most recently measured series with their ids and last minutes, and the number of others."""
    filters = {name: value for name in ("kind", "namespace", "app", "workload") if (value := getattr(query, name))}
    rows = db.execute(
        f"SELECT {', '.join(Series._fields)}, id, last_minute FROM series "
        f"WHERE {' AND '.join(f'{name} = :{name}' for name in filters)} "
        "AND last_minute >= :start AND first_minute < :end ORDER BY min(last_minute, :end - 1) DESC, namespace, name",
        {**filters, "start": start, "end": end},
    )
    names, omitted = set(query.names), 0
    chosen: list[tuple[Series, int, int]] = []
    for *fields, series_id, last_minute in rows:
        series = Series(*fields)
        if (names and series.name not in names) or not query.visible(series.namespace):
            continue
        if len(chosen) < SERIES_MAX:
            chosen.append((series, series_id, last_minute))
        else:
            omitted += 1
    return chosen, omitted


def _point(time_ms: int, minutes: int, reports: int, *values: float | None) -> pb.UsagePoint:
    cpu_peak, memory_peak, cpu, memory, disk, received, sent, requests, errors = values
    return pb.UsagePoint(
        time_ms=time_ms,
        minutes=minutes,
        cpu_millis=cpu and cpu / 1000,
        cpu_peak_millis=cpu_peak and cpu_peak / 1000,
        memory_bytes=memory,
        memory_peak_bytes=memory_peak,
        disk_bytes=disk,
        received_bytes_per_s=received,
        sent_bytes_per_s=sent,
        requests_per_s=requests and requests / 3600,
        errors_per_s=errors and errors / 3600,
    )
