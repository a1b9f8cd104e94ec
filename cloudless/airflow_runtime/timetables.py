"""Timetables that are neither one cron expression nor a fixed period. Their due times are listed in advance."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import Any

import pendulum

_YEARS = 5
_TIMES_MAX = 10_000  # of `schedule.times`
_PAST_MAX = 500  # for backfills
_RUNS_MAX = 200_000  # since the start date
_NATIVE = ("Null", "Once", "Continuous", "CronTrigger", "CronDataInterval")


def is_listed(timetable: Any) -> bool:
    kind = type(timetable).__name__.removesuffix("Timetable")
    if kind in ("DeltaTrigger", "DeltaDataInterval"):
        return not hasattr(getattr(timetable, "delta", None) or timetable._delta, "total_seconds")
    bases = " ".join(each.__name__ for each in type(timetable).__mro__)
    return not (kind in _NATIVE or "Asset" in bases or "Partition" in bases or getattr(timetable, "partitioned", False))


def core(timetable: Any) -> Any:
    from airflow.serialization.encoders import coerce_to_core_timetable  # slow to import
    from airflow.timetables.events import EventsTimetable

    if type(timetable).__module__ == "airflow.sdk.definitions.timetables.events":  # Airflow's conversion fails for it
        return EventsTimetable(timetable.event_dates, timetable.restrict_to_events)
    return coerce_to_core_timetable(timetable)


def _runs(timetable: Any, start: Any, end: Any = None) -> Iterator[Any]:
    from airflow.timetables.base import TimeRestriction

    limits, last = TimeRestriction(pendulum.instance(start), end and pendulum.instance(end), True), None
    for _ in range(_RUNS_MAX):
        if (run := timetable.next_dagrun_info_v2(last_dagrun_info=last, restriction=limits)) is None:
            return
        if last is not None and run.run_after <= last.run_after:
            raise ValueError(f"{type(timetable).__name__} gives no later run after the one at {last.run_after}")
        yield (last := run)
    raise ValueError(f"{type(timetable).__name__} has more than {_RUNS_MAX} runs; choose a later start_date")


def _start(dag: Any, time: Any) -> Any:
    return dag.start_date or min((x.start_date for x in dag.tasks if x.start_date), default=time.start_of("year"))


def listed(dag: Any, timetable: Any) -> dict[str, Any]:
    """Fields of its description. They stay the same for a month, so that a repeated `apply` changes nothing."""
    month, times, past = pendulum.now("UTC").start_of("month"), list[Any](), 0
    horizon, days = month.add(years=_YEARS).end_of("year"), None
    for due in (each.run_after for each in _runs(core(timetable), _start(dag, month), dag.end_date)):
        if len(times) == _TIMES_MAX or (times and times[-1] > horizon):
            days = (times[-1] - month.add(months=1)).days
            break
        times.append(pendulum.instance(due))
        if due < month and not dag.catchup and (past := past + 1) > _PAST_MAX:
            del times[0]
    return {"times": [each.in_timezone("UTC").strftime("%Y-%m-%dT%H:%M:%SZ") for each in times], "days_listed": days}


def interval(dag: Any, timetable: Any, time: Any, *, scheduled: bool) -> Any:
    """The data interval of the run at `time`. That of a manual run usually leads to it without a search."""
    timetable = core(timetable)
    manual = timetable.infer_manual_data_interval(run_after=time)
    for start in (manual.start, _start(dag, time)) if scheduled else ():
        found = next(itertools.dropwhile(lambda each: each.run_after < time, _runs(timetable, start)), None)
        if found is not None and found.run_after.replace(microsecond=0) == time:
            return found.data_interval
    return manual
