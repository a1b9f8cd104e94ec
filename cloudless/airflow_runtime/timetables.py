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
    """The DAG's timetable, without a condition on assets beside it."""
    return getattr(dag.timetable, "timetable", dag.timetable)


def is_implicit(dag: Any) -> bool:
    """Whether it has only Airflow 2's default of one day, which gives it data intervals but starts no run."""
    return dag.schedule is None and hasattr(dag.timetable, "delta")


def _field(timetable: Any, name: str) -> Any:
    """The SDK's classes have it as a public field, and the scheduler's as a private one."""
    return getattr(timetable, name, None) or getattr(timetable, f"_{name}", None)


def bounds(dag: Any) -> tuple[Any, Any]:
    """The first and last logical date, or None. Without dates of its own, a DAG has the widest of its tasks."""
    starts, ends = ([getattr(task, name) for task in dag.tasks] for name in ("start_date", "end_date"))
    start = dag.start_date or min(filter(None, starts), default=None)
    return start, dag.end_date or (max(ends) if ends and all(ends) else None)


def text(time: object) -> str:
    return str(pendulum.instance(time).in_timezone("UTC").strftime("%Y-%m-%dT%H:%M:%SZ")) if time else ""


def described(dag: Any) -> dict[str, object]:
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
    """A fixed offset of whole hours has a name in the time zone database, with the opposite sign."""
    if re.fullmatch(r"[+-]\d\d:00", name):
        return f"Etc/GMT{-int(name[:3]):+}" if int(name[:3]) else "UTC"
    return name


def _plain_cron(expression: str) -> str:
    """In Debian's syntax, which takes a day field that begins with `*` as unrestricted, and has no `?`."""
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
    """A DAG's dates limit the starts of data intervals, and a run is due at the end of its interval."""
    timetable = timed(dag)
    if date and "DataInterval" in type(timetable).__name__ and not is_listed(timetable):
        start, end = next(_runs(core(timetable), date)).data_interval
        date = end if first or start == date else start
    return str(pendulum.instance(date).in_timezone("UTC").isoformat(timespec="seconds")) if date else ""


def is_listed(timetable: object) -> bool:
    kind = type(timetable).__name__.removesuffix("Timetable")
    if kind in ("DeltaTrigger", "DeltaDataInterval", "CronTrigger"):
        return not all(isinstance(_field(timetable, x) or timedelta(), timedelta) for x in ("delta", "interval"))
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


def _start(dag: Any, time: Any) -> object:
    return bounds(dag)[0] or time.start_of("year")


def _listed(dag: Any, timetable: Any) -> dict[str, Any]:
    """Fields of its description. They stay the same for a month, so that a repeated `apply` changes nothing."""
    month, runs, past = pendulum.now("UTC").start_of("month"), list[Any](), 0
    horizon, days = month.add(years=_YEARS).end_of("year"), None
    for run in _runs(timetable, _start(dag, month), bounds(dag)[1]):
        if len(runs) == _TIMES_MAX or (runs and runs[-1].run_after > horizon):
            days = (runs[-1].run_after - month.add(months=1)).days
            break
        runs.append(run)
        if run.run_after < month and not dag.catchup and (past := past + 1) > _PAST_MAX:
            del runs[0]
    times = [text(each.run_after) for each in runs]
    intervals = ["/".join(map(text, each.data_interval or (each.run_after,) * 2)) for each in runs]
    return {
        "times": times,
        "intervals": [] if intervals == [f"{each}/{each}" for each in times] else intervals,
        "days_listed": days,
        "runs_latest": not dag.catchup and _runs_latest(dag, timetable),
    }


def _runs_latest(dag: Any, timetable: Any) -> bool:
    """Whether a new DAG without catchup gets the run of a past due time."""
    from airflow.timetables.base import TimeRestriction

    start, end = (each and pendulum.instance(each) for each in bounds(dag))
    first = start and timetable.next_dagrun_info_v2(
        last_dagrun_info=None, restriction=TimeRestriction(start, end, False)
    )
    return bool(first) and first.run_after <= pendulum.now("UTC")


def interval(dag: Any, timetable: Any, time: Any, *, scheduled: bool) -> Any:
    """The data interval of the run at `time`. That of a manual run usually leads to it without a search."""
    timetable = core(timetable)
    manual = timetable.infer_manual_data_interval(run_after=time)
    for start in (manual.start, _start(dag, time)) if scheduled else ():
        found = next(itertools.dropwhile(lambda each: each.run_after < time, _runs(timetable, start)), None)
        if found is not None and found.run_after.replace(microsecond=0) == time:
            return found.data_interval
    return manual
