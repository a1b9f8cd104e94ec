"""Computes a cron expression's due times as Airflow does. They differ from a cron's near a clock change:

    the hour is `*`   the distance on the clock to the next match passes as elapsed time
    otherwise         a skipped time moves on by the length of the gap; a repeated time runs only the second time

Airflow computes each due time from the one before it, so near a change this module follows that chain from a safe
distance. The result then depends on no earlier decision.
"""

from __future__ import annotations

from datetime import UTC, datetime
from functools import lru_cache
from typing import Final

from cloudless.core.spec import Schedule
from cloudless.core.syntax import cron

_CHANGE_MS: Final = 3 * 3_600_000  # longer than any gap or overlap


def next_due(schedule: Schedule, after_ms: int) -> int | None:
    """Returns the first due time after `after_ms` by Airflow's rules, or None if there is none."""
    expression, zone = cron.expanded(schedule.cron), schedule.time_zone or "UTC"
    _, hour, *days = expression.split()
    due_ms, from_ms = _following(expression, zone, after_ms), max(after_ms - _CHANGE_MS, 0)
    if due_ms is None or zone == "UTC":
        return due_ms
    if hour == "*" and set(days) != {"*"}:  # a change on one of the days between shifts the next match
        from_ms = _match_before(expression, zone, from_ms - from_ms % _CHANGE_MS)
    if len({cron.utc_offset_ms(zone, time_ms) for time_ms in (from_ms, after_ms, due_ms)}) > 1:
        due_ms = from_ms
        while due_ms is not None and due_ms <= after_ms:
            due_ms = _following(expression, zone, due_ms)
    return due_ms


@lru_cache(256)
def _match_before(expression: str, zone: str, at_ms: int) -> int:
    """Returns the expression's latest due time up to `at_ms`, or `at_ms` if there is none."""
    return max(cron.due_between(Schedule(expression, zone), 0, at_ms, 1), default=at_ms)


@lru_cache(4096)
def _following(expression: str, zone: str, at_ms: int) -> int | None:
    """Returns the due time that Airflow computes from `at_ms` in one step, or None."""
    offset_ms = cron.utc_offset_ms(zone, at_ms)
    wall_ms = cron.next_due(Schedule(expression, "UTC"), at_ms + offset_ms)
    if wall_ms is None:
        return None
    if expression.split()[1] == "*":
        return wall_ms - offset_ms
    wall = datetime.fromtimestamp(wall_ms // 1000, UTC)
    return 1000 * max(round(wall.replace(tzinfo=cron.zone_of(zone), fold=fold).timestamp()) for fold in (0, 1))
