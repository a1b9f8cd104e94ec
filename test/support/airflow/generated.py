"""Generates DAGs with many kinds of schedule or with setups and teardowns, and what a user then does with each."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

HEADER = """\
from datetime import timedelta

import pendulum
from dateutil.relativedelta import relativedelta
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG
from airflow.sdk.definitions.timetables.interval import CronDataIntervalTimetable, DeltaDataIntervalTimetable
from airflow.sdk.definitions.timetables.trigger import (
    CronTriggerTimetable, DeltaTriggerTimetable, MultipleCronTriggerTimetable,
)
"""
# Zones, with an instant at which their clocks go forward or back.
CHANGES = (
    ("Europe/Berlin", "2025-03-30T01:00Z"),
    ("Europe/Berlin", "2025-10-26T01:00Z"),
    ("America/New_York", "2025-03-09T07:00Z"),
    ("America/New_York", "2025-11-02T06:00Z"),
    ("America/Santiago", "2025-09-07T04:00Z"),  # at midnight
    ("Australia/Lord_Howe", "2025-04-05T15:00Z"),  # by half an hour
    ("UTC", "2025-03-10T00:00Z"),
)
# Expressions, with about the hours between their runs.
CRONS = (
    ("30 2 * * *", 24),
    ("30 1 * * *", 24),
    ("@daily", 24),
    ("@hourly", 1),
    ("*/30 * * * *", 0.5),
    ("15 1-3 * * *", 8),
    ("0 */2 * * *", 2),
    ("0 6 * * MON-FRI", 30),
    ("0 0 */2 * SUN", 44),
    ("@weekly", 168),
)
_PERIODS_H = (1, 1.5, 7, 24, 72)
_QUIET = timedelta(hours=2)  # no run becomes due this soon, so that it does not matter which system looks first


@dataclass(frozen=True)
class Case:
    """`actions` are paths and bodies to post once the schedule is at rest. A paused DAG is resumed first."""

    dag_id: str
    source: str
    actions: tuple[tuple[str, dict[str, Any]], ...] = ()
    starts_now: bool = False  # its dates are those of the moment at which the scheduler sees it
    unfinished: int = 0  # runs that never end


def backfill(dag_id: str, start: datetime, end: datetime, **more: Any) -> tuple[str, dict[str, Any]]:
    return "/backfills", {"dag_id": dag_id, "from_date": start.isoformat(), "to_date": end.isoformat(), **more}


def trigger(dag_id: str, date: datetime) -> tuple[str, dict[str, Any]]:
    return f"/dags/{dag_id}/dagRuns", {"dag_run_id": "by_hand", "logical_date": date.isoformat()}


def _time(time: datetime, zone: str = "UTC") -> str:
    return f"pendulum.parse({time.isoformat()!r}).in_timezone({zone!r})"


def _source(dag_id: str, tasks: str = "", **arguments: object) -> str:
    stated = ", ".join(f"{name}={value}" for name, value in arguments.items() if value is not None)
    return f"with DAG({dag_id!r}, {stated}):\n    first = EmptyOperator(task_id='first')\n{tasks}"


def _timetable(rng: random.Random, kind: int, cron: str, zone: str, hours: float) -> str:
    window = rng.choice(("", ", interval=timedelta(hours=5)"))
    return (
        f"CronDataIntervalTimetable({cron!r}, timezone={zone!r})",
        repr(cron),
        f"DeltaDataIntervalTimetable(timedelta(hours={hours}))",
        f"CronTriggerTimetable({cron!r}, timezone={zone!r}{window})",
        f"DeltaTriggerTimetable(timedelta(hours={hours}){window})",
        f"MultipleCronTriggerTimetable({cron!r}, '7 5 1 1 *', timezone={zone!r})",
        f"DeltaDataIntervalTimetable(relativedelta(minutes={round(hours * 60)}))",
    )[kind]


def _past(rng: random.Random, dag_id: str, number: int) -> Case:
    """It catches up across a change of clocks."""
    (zone, instant), kind = CHANGES[number % len(CHANGES)], rng.choice((0, 0, 0, 1, 1, 2, 2, 3, 4, 5, 6))
    cron, hours = rng.choice(CRONS)
    hours = rng.choice(_PERIODS_H) if kind in (2, 4, 6) else hours
    step, change = timedelta(hours=hours), datetime.fromisoformat(instant)
    start, end = change - step * rng.choice((1, 2, 2.25)), change + step * rng.choice((1, 1.5, 2))
    # Airflow skips a range's first run if the range starts exactly there, and the next due time does not exist.
    offsets = [(change + each).astimezone(ZoneInfo(zone)).utcoffset() or timedelta() for each in (-_QUIET, _QUIET)]
    margin = timedelta(minutes=offsets[0] < offsets[1])
    start -= margin
    dates: dict[str, object] = {"start_date": _time(start, zone), "end_date": _time(end, zone)}
    if rng.random() < 0.3:
        dates = {"default_args": "{" + ", ".join(f"{name!r}: {each}" for name, each in dates.items()) + "}"}
    limit = rng.choice(("", f", start_date={_time(change)}", f", end_date={_time(change)}"))
    source = _source(
        dag_id,
        f"    first >> [EmptyOperator(task_id='last'), EmptyOperator(task_id='dated'{limit})]\n",
        schedule=_timetable(rng, kind, cron, zone, hours),
        catchup=rng.random() < 0.85,
        is_paused_upon_creation=rng.choice((None, None, True)),
        max_active_runs=rng.choice((None, 2)),
        **dates,
    )
    # A list has no times outside the DAG's dates, and only its code knows the interval of a manual run.
    actions = rng.choice(
        (
            backfill(dag_id, change - step - margin, change + step),
            backfill(dag_id, start - 2 * step, change),
            backfill(dag_id, end, end + 2 * step),
            trigger(dag_id, start + timedelta(minutes=11)),
        )
    )
    return Case(dag_id, source, (actions,) if kind < 5 else ())


def _current(rng: random.Random, dag_id: str, number: int, now: datetime) -> Case:
    """Without catchup, and without an end."""
    kind, hour = number % 6, (now + timedelta(hours=rng.randrange(5, 20))).hour
    hours = next(x for x in range(rng.randrange(20, 30), 99) if -now.timestamp() % (x * 3600) > _QUIET.seconds)
    start = rng.choice((now - timedelta(days=40, minutes=7), now - timedelta(days=9), now + timedelta(days=2), None))
    source = _source(
        dag_id,
        schedule=_timetable(rng, kind, f"20 {hour} * * *", "UTC", hours).replace("7 5 1 1", f"7 {hour} 1 1"),
        start_date=start and _time(start.replace(second=0, microsecond=0)),
        is_paused_upon_creation=rng.choice((None, True)),
    )
    day = (now - timedelta(days=6)).replace(hour=0, minute=0, second=0, microsecond=0)
    fills = start is not None and start < now and kind != 4
    return Case(dag_id, source, (backfill(dag_id, day, day + timedelta(days=2)),) * fills, starts_now=kind == 4)


def _once(now: datetime) -> Iterator[Case]:
    past, future = datetime(2025, 3, 10, 12, tzinfo=UTC), now + timedelta(days=30)
    for name, start, paused in (("past", past, None), ("future", future, None), ("paused", past, True)):
        source = _source(f"once_{name}", schedule="'@once'", start_date=_time(start), is_paused_upon_creation=paused)
        yield Case(f"once_{name}", source)
    yield Case("once_now", _source("once_now", schedule="'@once'"), starts_now=True)


def cases(seed: int, count: int, now: datetime) -> list[Case]:
    """`count` DAGs in the past, half as many in the present, and those that run once."""
    rng = random.Random(seed)
    past = [_past(rng, f"past_{number}", number) for number in range(count)]
    return [*past, *(_current(rng, f"current_{number}", number, now) for number in range(count // 2)), *_once(now)]


# Each kind of task comes to rest in one state, and does so again after a clear.
TASK_KINDS = """\
import time
from airflow.providers.standard.operators.bash import BashOperator
from airflow.providers.standard.operators.python import PythonOperator
from airflow.providers.standard.sensors.bash import BashSensor

def succeeds(name, **more):
    return EmptyOperator(task_id=name, **more)
def fails(name, **more):
    return BashOperator(task_id=name, bash_command="exit 1", **more)
def retries(name, **more):
    return fails(name, retries=1, retry_delay=timedelta(hours=1), **more)
def waits(name, **more):
    return BashSensor(task_id=name, bash_command="exit 1", mode="reschedule", poke_interval=3600, **more)
def runs(name, **more):
    return PythonOperator(task_id=name, python_callable=lambda: time.sleep(3600), **more)
def maps(name, **more):
    sensor = BashSensor.partial(task_id=name, mode="reschedule", poke_interval=3600, **more)
    return sensor.expand(bash_command=["exit 0", "exit 1"])
"""
ENDLESS = "endless"  # the id of a task that is at rest while it runs


@dataclass(frozen=True)
class Interrupted:
    """A DAG with one manual run. Whenever the run is at rest, it gets the next of `acts`: `success` and `failed` mark
    it, `cancel` cancels it, and a dict is a request to clear tasks."""

    dag_id: str
    source: str
    acts: tuple[str | dict[str, Any], ...]
    times_out: bool = False


def _with_setups(dag_id: str, kinds: dict[str, str], *, rule: str = "all_success", more: str = "") -> str:
    """An outer setup and teardown around three tasks, an inner pair around one of them, and a task beside them."""
    names = ("up", "inner_up", "a", "b", "c", "beside", "inner_down", "down", "last")
    lines = []
    for name in names:
        kind = kinds.get(name, "succeeds")
        stated = f", trigger_rule={rule!r}" if name == "c" else ""
        lines.append(f"{name} = {kind}({ENDLESS if kind == 'runs' else name!r}{stated})")
    lines += [
        "up >> inner_up >> a >> inner_down.as_teardown(setups=inner_up)",
        "up >> b",
        "[a, b] >> c >> down.as_teardown(setups=up)",
        "[c, beside] >> last",
    ]
    return f"with DAG({dag_id!r}{more}):\n" + "".join(f"    {line}\n" for line in lines)


def _clear(*task_ids: str, **flags: bool) -> dict[str, Any]:
    return {"only_failed": False, **flags, **({"task_ids": list(task_ids)} if task_ids else {})}


def interrupted(seed: int, count: int) -> list[Interrupted]:
    """One case for each rule of Airflow, and `count` random ones."""
    only_failed = _clear(only_failed=True)
    fixed: list[tuple[dict[str, str], tuple[str | dict[str, Any], ...]]] = [
        ({"a": "runs"}, ("failed", _clear("c", include_downstream=True), _clear("b", include_upstream=True))),
        ({"a": "waits", "b": "retries"}, ("success", _clear("c"), _clear("inner_up", include_downstream=True))),
        ({"up": "waits"}, ("cancel", only_failed, "success")),
        ({"b": "fails", "a": "waits"}, ("failed", _clear("last"), only_failed)),
        ({"b": "maps"}, ("failed", only_failed, "success")),
        ({"b": "waits", "inner_down": "waits"}, ("failed", "failed", _clear("b"))),
        ({"beside": "waits"}, ("success", _clear("a", include_upstream=True, include_downstream=True))),
    ]
    found = [Interrupted(f"rule_{n}", _with_setups(f"rule_{n}", kinds), acts) for n, (kinds, acts) in enumerate(fixed)]
    lenient = _with_setups("lenient", {"up": "fails", "beside": "waits"}, rule="all_done")
    late = _with_setups("late", {"a": "waits"}, more=", dagrun_timeout=timedelta(seconds=60)")
    found += [Interrupted("lenient", lenient, ("cancel",)), Interrupted("late", late, (), times_out=True)]
    rng = random.Random(seed)
    for number in range(count):
        held, other = rng.sample(("up", "inner_up", "a", "b", "c", "beside"), 2)
        kinds = {held: "waits", other: rng.choice(("succeeds", "fails", "retries"))}
        flags = {name: rng.random() < 0.5 for name in ("include_upstream", "include_downstream", "only_failed")}
        marks = rng.choices(("success", "failed", "cancel"), k=2)
        source = _with_setups(f"random_{number}", kinds, rule=rng.choice(("all_success", "all_done", "none_failed")))
        found.append(Interrupted(f"random_{number}", source, (marks[0], _clear(held, other, **flags), marks[1])))
    return found
