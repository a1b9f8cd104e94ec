"""Describes a DAG's timetable. One that is neither a cron expression nor a fixed period has its runs listed."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import pendulum

_YEARS = 5
_TIMES_MAX = 10_000  # of `schedule.times`
_PAST_MAX = 500  # for backfills
_RUNS_MAX = 200_000  # since the start date
_NATIVE = ("Null", "Once", "Continuous", "CronDataInterval")


def timed(dag: Any) -> object:
    """Returns the DAG's timetable, without a condition on assets beside it."""
    return getattr(dag.timetable, "timetable", dag.timetable)


def is_implicit(dag: Any) -> bool:
    """Returns whether the DAG has only Airflow 2's default of one day, which gives it data intervals but starts no
    run."""
    return dag.schedule is None and hasattr(dag.timetable, "delta")


def _field(timetable: Any, name: str) -> Any:
    """Returns a timetable's field, which is public in the SDK's classes and private in the scheduler's."""
    return getattr(timetable, name, None) or getattr(timetable, f"_{name}", None)


def bounds(dag: Any) -> tuple[Any, Any]:
    """Returns the first and last logical date, or None. Without dates of its own, a DAG has the widest of its tasks."""
    starts, ends = ([getattr(task, name) for task in dag.tasks] for name in ("start_date", "end_date"))
    start = dag.start_date or min(filter(None, starts), default=None)
    return start, dag.end_date or (max(ends) if ends and all(ends) else None)


def text(time: object) -> str:
    """Formats a time in ISO 8601 and UTC; None becomes ""."""
    return str(pendulum.instance(time).in_timezone("UTC").strftime("%Y-%m-%dT%H:%M:%SZ")) if time else ""


def described(dag: Any) -> dict[str, object]:
    """Returns the timetable's kind with its cron expression or period, or with its listed runs."""
    timetable = timed(dag)
    if is_listed(timetable):
        return {"kind": type(timetable).__name__, **_listed(dag, core(timetable))}
    zone, delta, window = (_field(timetable, name) for name in ("timezone", "delta", "interval"))
    immediately = _field(timetable, "run_immediately")
    return {
        "kind": type(timetable).__name__,
        "cron": _plain_cron(_field(timetable, "expression") or ""),
        "zone": _zone(str(getattr(zone, "name", zone or ""))),
        "every_s": delta.total_seconds() if delta else 0,
        "window_s": window.total_seconds() if window else 0,
        "runs_latest": immediately is True,
        "has_margin": isinstance(immediately, timedelta),
    }


def _zone(name: str) -> str:
    """Translates a fixed offset of whole hours to its name in the time zone database, which has the opposite sign."""
    if re.fullmatch(r"[+-]\d\d:00", name):
        return f"Etc/GMT{-int(name[:3]):+}" if int(name[:3]) else "UTC"
    return name


def _plain_cron(expression: str) -> str:
    """Translates a cron expression to Debian's syntax, which has no `?`, and takes a day field `*...` as
    unrestricted."""
    fields = expression.replace("?", "*").split()
    if len(fields) != 5:
        return expression.replace("@quarterly", "0 0 1 */3 *")
    from croniter import croniter

    values, nth = croniter.expand(" ".join(fields))[:2]
    if values[1] == ["*"]:
        fields[1] = "*"
    free = [at for at in (2, 4) if values[at] == ["*"] and not (at == 4 and nth)]
    if "*" not in (fields[2], fields[4]):
        for at, whole in ((2, "1-31"), (4, "0-6")):
            fields[at] = "*" if at in free else fields[at].replace("*", whole)
    return " ".join(fields)


def due_time(dag: Any, date: Any, *, first: bool) -> str:
    """Returns the due time of the first or last run that a DAG's start or end date allows, or "". Those dates limit the
    starts of data intervals, and a run is due at the end of its interval."""
    timetable = timed(dag)
    if date and "DataInterval" in type(timetable).__name__ and not is_listed(timetable):
        start, end = next(_runs(core(timetable), date)).data_interval
        date = end if first or start == date else start
    return str(pendulum.instance(date).in_timezone("UTC").isoformat(timespec="seconds")) if date else ""


def is_listed(timetable: object) -> bool:
    """Returns whether the timetable is neither a cron expression nor a fixed period, so that its runs must be
    listed."""
    kind = type(timetable).__name__.removesuffix("Timetable")
    if kind in ("DeltaTrigger", "DeltaDataInterval", "CronTrigger"):
        return not all(isinstance(_field(timetable, name) or timedelta(), timedelta) for name in ("delta", "interval"))
    bases = " ".join(base.__name__ for base in type(timetable).__mro__)
    return not (kind in _NATIVE or "Asset" in bases or "Partition" in bases or getattr(timetable, "partitioned", False))


def core(timetable: Any) -> Any:
    """Converts a timetable of the SDK to the scheduler's class."""
    from airflow.serialization.encoders import coerce_to_core_timetable  # slow to import
    from airflow.timetables.events import EventsTimetable

    if type(timetable).__module__ == "airflow.sdk.definitions.timetables.events":  # Airflow's conversion fails for it
        return EventsTimetable(timetable.event_dates, timetable.restrict_to_events)
    return coerce_to_core_timetable(timetable)


def _runs(timetable: Any, start: Any, end: Any = None) -> Iterator[Any]:
    """Yields the runs from start to end; raises ValueError if they stall or are too many."""
    from airflow.timetables.base import TimeRestriction

    limits, last = TimeRestriction(pendulum.instance(start), end and pendulum.instance(end), True), None
    for _ in range(_RUNS_MAX):
        if (run := timetable.next_dagrun_info_v2(last_dagrun_info=last, restriction=limits)) is None:
            return
        if last is not None and run.run_after <= last.run_after:
            raise ValueError(f"{type(timetable).__name__} gives no later run after the one at {last.run_after}")
        yield (last := run)
    raise ValueError(f"{type(timetable).__name__} has more than {_RUNS_MAX} runs; choose a later start_date")


def _start(dag: Any, time: Any) -> object:
    """Returns the DAG's start date, or else the start of the year of `time`."""
    return bounds(dag)[0] or time.start_of("year")


def _listed(dag: Any, timetable: Any) -> dict[str, Any]:
    """Returns the listed due times and data intervals of a timetable. They stay the same for a month, so that a
    repeated `apply` changes nothing."""
    month, runs, past = pendulum.now("UTC").start_of("month"), list[Any](), 0
    horizon, days = month.add(years=_YEARS).end_of("year"), None
    for run in _runs(timetable, _start(dag, month), bounds(dag)[1]):
        if len(runs) == _TIMES_MAX or (runs and runs[-1].run_after > horizon):
            days = (runs[-1].run_after - month.add(months=1)).days
            break
        runs.append(run)
        if run.run_after < month and not dag.catchup and (past := past + 1) > _PAST_MAX:
            del runs[0]
    times = [text(run.run_after) for run in runs]
    intervals = ["/".join(map(text, run.data_interval or (run.run_after,) * 2)) for run in runs]
    return {
        "times": times,
        "intervals": [] if intervals == [f"{due}/{due}" for due in times] else intervals,
        "days_listed": days,
        "runs_latest": not dag.catchup and _runs_latest(dag, timetable),
    }


def _runs_latest(dag: Any, timetable: Any) -> bool:
    """Returns whether a new DAG without catchup gets the run of a past due time."""
    from airflow.timetables.base import TimeRestriction

    start, end = (date and pendulum.instance(date) for date in bounds(dag))
    first = start and timetable.next_dagrun_info_v2(
        last_dagrun_info=None, restriction=TimeRestriction(start, end, False)
    )
    return bool(first) and first.run_after <= pendulum.now("UTC")


def interval(dag: Any, timetable: Any, time: Any, *, scheduled: bool) -> Any:
    """Returns the data interval of the run at `time`. That of a manual run usually leads to it without a search."""
    timetable = core(timetable)
    manual = timetable.infer_manual_data_interval(run_after=time)
    for start in (manual.start, _start(dag, time)) if scheduled else ():
        found = next(itertools.dropwhile(lambda run: run.run_after < time, _runs(timetable, start)), None)
        if found is not None and found.run_after.replace(microsecond=0) == time:
            return found.data_interval
    return manual
