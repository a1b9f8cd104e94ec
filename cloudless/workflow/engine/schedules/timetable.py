"""Computes the due times and data intervals of a workflow's schedule: a cron expression, a period or a list."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from datetime import date, datetime, time, timedelta
from typing import Final, NamedTuple

from msgspec.structs import replace

from cloudless.core import spec
from cloudless.core.syntax import cron
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.model.graph import Schedule
from cloudless.workflow.engine.schedules import airflow_cron

_MINUTE_MS: Final = 60_000
# Values of `Schedule.timetable`, besides Trigger.
DATA_INTERVAL: Final = "DataInterval"
PARTITION: Final = "Partition"
ONCE: Final = "Once"


class RunDates(NamedTuple):
    logical_ms: int
    interval_ms: tuple[int, ...]


def as_cron(schedule: Schedule) -> spec.Schedule:
    """Returns the part of the schedule that workflows share with cron workloads."""
    concurrency, missed = spec.ConcurrencyPolicy(schedule.concurrency), spec.MissedRuns(schedule.missed)
    return spec.Schedule(schedule.cron, schedule.time_zone, concurrency, missed, suspend=schedule.suspend)


def in_words(schedule: Schedule, at_ms: int) -> str:
    """Returns the schedule, converted to a cron expression, as a phrase for users."""
    return cron.in_words(as_cron(schedule), at_ms)


def next_due(schedule: Schedule, after_ms: int) -> int | None:
    """Returns the schedule's first due time after `after_ms`, or None if it has no more."""
    after_ms = max(after_ms, schedule.start_ms - 1)
    due_ms: int | None
    if schedule.timetable == ONCE:  # without a start, it has no time of its own
        due_ms = schedule.start_ms if after_ms < schedule.start_ms else None
    elif schedule.every_ms:
        due_ms = _period_start(schedule, after_ms) + schedule.every_ms
    elif times := schedule.times_ms:
        due_ms = times[bisect_right(times, after_ms)] if after_ms < times[-1] else None
    else:
        due_ms = _next_match(schedule, after_ms)
    return None if due_ms is None or 0 < schedule.end_ms < due_ms else due_ms


def _next_match(schedule: Schedule, after_ms: int) -> int | None:
    return (airflow_cron.next_due if schedule.timetable else cron.next_due)(as_cron(schedule), after_ms)


def due_times(schedule: Schedule, *, after_ms: int, until_ms: int) -> Iterator[int]:
    """Yields the due times after `after_ms`, oldest first, up to and including `until_ms`."""
    while (due_ms := next_due(schedule, after_ms)) is not None and due_ms <= until_ms:
        yield (after_ms := due_ms)


def newest_due(schedule: Schedule, *, after_ms: int, until_ms: int, limit: int) -> tuple[int, ...]:
    """Returns the last `limit` of `due_times`, at a cost that does not depend on the length of the range."""
    after_ms, until_ms = max(after_ms, schedule.start_ms - 1), min(until_ms, schedule.end_ms or until_ms)
    if times := schedule.times_ms:
        end = bisect_right(times, until_ms)
        return times[max(bisect_right(times, after_ms), end - limit) : end]
    if not schedule.every_ms:
        found = cron.due_between(as_cron(schedule), after_ms, until_ms, limit)
        if not schedule.timetable:
            return found
        after_ms = found[0] - 1 if len(found) == limit else after_ms
        return tuple(due_times(schedule, after_ms=after_ms, until_ms=until_ms))[-limit:]
    return tuple(due_times(schedule, after_ms=max(after_ms, until_ms - limit * schedule.every_ms), until_ms=until_ms))


def interval(schedule: Schedule, at_ms: int) -> tuple[int, int]:
    """Returns the last two due times up to `at_ms`. It ignores the bounds, so the first run has a whole interval
    too."""
    end_ms = last_due(schedule, at_ms)
    return last_due(schedule, end_ms - 1), end_ms


def run_dates(schedule: Schedule, due_ms: int) -> RunDates:
    """Returns the logical date and data interval of the scheduled or backfill run at a due time."""
    start_ms, end_ms = due_ms - schedule.window_ms, due_ms
    if schedule.intervals_ms:
        position = bisect_right(schedule.times_ms, due_ms) - 1
        if schedule.times_ms[position] != due_ms:  # it was decided by an earlier list
            return RunDates(0, ())
        start_ms, end_ms = schedule.intervals_ms[position]
    elif schedule.timetable == DATA_INTERVAL:
        start_ms = due_ms - schedule.every_ms if schedule.every_ms else last_due(schedule, due_ms - 1)
    return RunDates(start_ms, (start_ms, end_ms))


def manual_interval(schedule: Schedule, date_ms: int) -> tuple[int, ...]:
    """Returns the data interval of a run for a user's date; empty for listed times, where only the timetable knows
    it."""
    if schedule.times_ms:
        return ()
    if schedule.timetable == DATA_INTERVAL and not schedule.every_ms:
        return interval(schedule, date_ms)
    return run_dates(schedule, date_ms).interval_ms


def first_due_from(schedule: Schedule, logical_ms: int) -> int | None:
    """Returns the first due time whose logical date is not before `logical_ms`. A period counts from there. It ignores
    the bounds."""
    if schedule.intervals_ms:
        listed = zip(schedule.times_ms, schedule.intervals_ms, strict=True)
        return next((due_ms for due_ms, (start_ms, _) in listed if start_ms >= logical_ms), None)
    has_intervals = schedule.timetable == DATA_INTERVAL
    if schedule.every_ms:
        return logical_ms + (schedule.every_ms if has_intervals else schedule.window_ms)
    unbounded = replace(schedule, start_ms=0, end_ms=0) if schedule.timetable != ONCE else schedule
    due_ms = next_due(unbounded, logical_ms + schedule.window_ms - 1)
    return next_due(unbounded, due_ms) if has_intervals and due_ms is not None else due_ms


def zone_of_days(schedule: Schedule) -> str:
    """Returns the zone of a day that a user names. A DAG's `ds` is a day in UTC, whatever the zone of its timetable."""
    return schedule.time_zone if schedule.timetable in ("", PARTITION) else "UTC"


def _period_start(schedule: Schedule, at_ms: int) -> int:
    return at_ms - (at_ms - schedule.start_ms) % schedule.every_ms


def last_due(schedule: Schedule, at_ms: int) -> int:
    """Returns the last due time up to `at_ms`, or 0. It bisects, as a month of due minutes may precede a long gap."""
    if schedule.timetable == ONCE:
        return schedule.start_ms if schedule.start_ms <= at_ms else 0
    if schedule.every_ms:
        return max(_period_start(schedule, at_ms), 0)
    if times := schedule.times_ms:
        return times[bisect_right(times, at_ms) - 1] if at_ms >= times[0] else 0
    found_ms, high_ms = 0, at_ms  # nothing is due in (high_ms, at_ms]
    reach_ms = _MINUTE_MS
    while found_ms < high_ms - 1000 or (not found_ms and high_ms > 0):
        probe_ms = (found_ms + high_ms) // 2 if found_ms else max(high_ms - reach_ms, 0)
        due_ms = _next_match(schedule, probe_ms)
        if due_ms is not None and due_ms <= at_ms:
            found_ms = due_ms
            if (_next_match(schedule, found_ms) or at_ms + 1) > at_ms:
                break
        else:
            high_ms, reach_ms = probe_ms, 4 * reach_ms
    return found_ms


def instant(text: str, time_zone: str, *, last: bool = False) -> int:
    """Parses a time, or a day as its first or `last` millisecond. Raises InvalidArgument."""
    try:
        whole_day = len(text) <= len("2026-01-31")
        found = datetime.combine(date.fromisoformat(text), time()) if whole_day else datetime.fromisoformat(text)
        found += timedelta(days=whole_day and last)
        found = found if found.tzinfo else found.replace(tzinfo=cron.zone_of(time_zone or "UTC"))
        time_ms = round(found.timestamp() * 1000) - (whole_day and last)
    except (ValueError, OverflowError):
        time_ms = 0
    if time_ms <= 0:
        cause = f"{text[:40]!r} is not a date or a time after 1970-01-01"
        raise InvalidArgument(cause, reason="InvalidRange", remedy="write 2026-01-31 or 2026-01-31T03:00:00Z")
    return time_ms


def run_time(schedule: Schedule | None, text: str) -> int:
    """Returns the time of a run for a date: a day means its first due time, or else its start. Raises
    InvalidArgument."""
    if schedule is None:
        return instant(text, "UTC")
    first_ms, last_ms = (instant(text, zone_of_days(schedule), last=last) for last in (False, True))
    return next(due_times(schedule, after_ms=first_ms - 1, until_ms=last_ms), first_ms)
