"""Compiled DAGs on virtual time, with two racing leaders. The clock begins at 2027-01-15T08:00:00Z."""

from __future__ import annotations

import asyncio
import json
from typing import Any

import pytest
from msgspec.structs import replace

from cloudless.api.v1 import airflow_pb2
from cloudless.coordinator.workflows.compat.airflow import search
from cloudless.coordinator.workflows.definitions.state import PutWorkflow
from cloudless.coordinator.workflows.triggers import backfills, dag_schedules, loop, schedules
from cloudless.core.spec import Metadata
from cloudless.errors import FailedPrecondition
from cloudless.resources.workflow.airflow.dags import compile_dags
from cloudless.resources.workflow.airflow.description import Dag, Description, Findings, Length, Task, Timetable
from cloudless.testing.workflow.manifests import from_yaml
from cloudless.testing.workflow.triggers import Triggered, triggered
from cloudless.testing.workflow.workflows import NAMESPACE
from cloudless.workflow.engine.model import graph
from cloudless.workflow.engine.model.run import Status
from cloudless.workflow.engine.schedules import timetable
from cloudless.workflow.engine.tokens.variables import run_facts, timestamp

AT, HOUR_S = ("dags/w.py", 1), 3600
EMPTY, JOB = Task("a", AT, empty=True), Task("a", AT)
HOURLY = Timetable("CronDataIntervalTimetable", "@hourly", "UTC")
ONCE = Timetable("OnceTimetable")


async def apply(fabric: Triggered, *tasks: Task, released: bool = False, **fields: Any) -> None:
    """`released`: as release 0.2 compiled it."""
    dag = Dag("w", AT[0], AT, tasks or (EMPTY,), **fields)
    spec = compile_dags(Description((dag,)), Findings(), image="dags:1", code_of=lambda _: "")[0][1]["spec"]
    if released:
        spec.get("schedule", {}).pop("timetable", None)
    definition = from_yaml("\n".join(f"{key}: {json.dumps(value)}" for key, value in spec.items()))
    first, data = dag_schedules.first_records(definition, paused=dag.paused), graph.encode(definition)
    await fabric.store.propose(PutWorkflow(Metadata("w", NAMESPACE), data, None, data, "", first), actor="user/test")
    await asyncio.sleep(5)


async def pause(fabric: Triggered, *, paused: bool) -> None:
    await fabric.engine.transact(lambda t: schedules.set_paused(t, fabric.version("w"), "user/a", paused=paused))
    await asyncio.sleep(5)


async def backfill(fabric: Triggered, start: str, end: str) -> None:
    engine, version = fabric.engine, fabric.version("w")
    planned, _ = backfills.plan(version, start, end, now_ms=fabric.store.now_ms())
    await engine.transact(lambda t: backfills.create(t, loop.catalog_of(engine), version, planned))
    await asyncio.sleep(5)


async def due(fabric: Triggered) -> list[str]:
    return sorted(timestamp(run.date_ms)[11:16] for run in await fabric.runs())


def at(time: str) -> str:
    return f"2027-01-15T{time}:00+00:00"


@pytest.mark.parametrize(("zone", "logical"), [("UTC", "2025-03-10T00:00:00Z"), ("Asia/Tokyo", "2025-03-10T15:00:00Z")])
@triggered
async def test_a_backfill_of_a_day_gives_its_tasks_that_day(fabric: Triggered, zone: str, logical: str) -> None:
    await apply(fabric, JOB, timetable=Timetable("CronDataIntervalTimetable", "@daily", zone), paused=True)
    await backfill(fabric, "2025-03-10", "2025-03-10")
    (run,) = await fabric.runs()
    facts, end = run_facts(fabric.live(run.id).header.origin), logical.replace("-10T", "-11T")
    assert (facts["logicalDate"], facts["intervalStart"], facts["intervalEnd"]) == (logical, logical, end)
    assert run.start_key == f"backfill__{end[:-1]}+00:00"


@triggered
async def test_a_listed_timetable_is_backfilled_by_its_own_intervals(fabric: Triggered) -> None:
    times, intervals = ("2025-03-12", "2025-03-20"), ("2025-03-03/2025-03-10", "2025-03-10/2025-03-17")
    await apply(fabric, timetable=Timetable("Own", times=times, intervals=intervals))
    await backfill(fabric, "2025-03-10", "2025-03-12")
    (run,) = await fabric.runs()
    days = [timestamp(each)[8:10] for each in (run.logical_ms, run.interval_end_ms, run.date_ms)]
    assert days == ["10", "17", "20"]


@pytest.mark.parametrize(
    ("catchup", "released", "expected"),
    [
        (True, False, ["08:00", "09:00", "10:00", "11:00"]),
        (True, True, ["08:00", "09:00", "10:00", "11:00"]),
        (False, False, ["08:00", "11:00"]),
        (False, True, []),
    ],
)
@triggered
async def test_the_due_times_of_a_pause(fabric: Triggered, catchup: bool, released: bool, expected: list[str]) -> None:
    await apply(fabric, timetable=HOURLY, start=at("08:00"), catchup=catchup, released=released)
    await pause(fabric, paused=True)
    await asyncio.sleep(3.5 * HOUR_S)
    await pause(fabric, paused=False)
    assert (await due(fabric), fabric.events("run_skipped")) == (expected, [])


@triggered
async def test_a_dag_that_is_created_paused_starts_nothing_and_is_paused_only_then(fabric: Triggered) -> None:
    fields = {"timetable": HOURLY, "start": at("06:00"), "catchup": True, "paused": True}
    await apply(fabric, **fields)
    await apply(fabric, **fields, description="second")
    assert await due(fabric) == []
    await pause(fabric, paused=False)
    await apply(fabric, **fields, description="third")
    await asyncio.sleep(HOUR_S)
    assert await due(fabric) == ["06:00", "07:00", "08:00", "09:00"]


@triggered
async def test_a_slow_run_without_catchup_is_followed_by_the_latest_interval(fabric: Triggered) -> None:
    await apply(fabric, JOB, timetable=HOURLY, max_active_runs=1)
    await asyncio.sleep(3.5 * HOUR_S)
    await fabric.end((await fabric.runs())[0].id, "a")
    assert await due(fabric) == ["08:00", "11:00"]
    assert fabric.events("run_skipped") == ["no run for 2027-01-15 10:00 UTC and 1 earlier due times: Missed"]


@triggered
async def test_a_period_counts_from_the_last_run_although_its_start_moves(fabric: Triggered) -> None:
    every = Timetable("DeltaDataIntervalTimetable", every_s=HOUR_S)
    await apply(fabric, timetable=every, start=at("06:10"), catchup=True)
    await apply(fabric, timetable=every, start=at("06:45"), catchup=True)
    await asyncio.sleep(HOUR_S)
    assert await due(fabric) == ["06:10", "07:10", "08:10"]


@triggered
async def test_once_waits_for_its_start_and_never_repeats(fabric: Triggered) -> None:
    await apply(fabric, timetable=ONCE, start=at("09:00"))
    assert await due(fabric) == []
    await asyncio.sleep(HOUR_S)
    await apply(fabric, timetable=ONCE, start=at("09:30"))
    await asyncio.sleep(HOUR_S)
    assert await due(fabric) == ["09:00"]


@triggered
async def test_once_does_not_repeat_the_run_that_the_last_release_started_by_hand(fabric: Triggered) -> None:
    await apply(fabric)
    await apply(fabric, timetable=ONCE)
    assert await due(fabric) == []


@triggered
async def test_a_dag_of_the_last_release_goes_on_without_a_gap_and_is_backfilled_once_applied(
    fabric: Triggered,
) -> None:
    fields = {"timetable": HOURLY, "start": at("07:00"), "catchup": True}
    await apply(fabric, JOB, **fields, released=True)
    with pytest.raises(FailedPrecondition, match="could load the wrong days"):
        await backfill(fabric, at("05:00"), at("07:00"))
    await apply(fabric, **fields)
    await backfill(fabric, at("05:00"), at("07:00"))
    await asyncio.sleep(HOUR_S)
    assert await due(fabric) == ["06:00", "07:00", "08:00", "09:00"]
    assert "logicalDate" not in run_facts(fabric.live((await fabric.runs())[0].id).header.origin)

    async def found(field: str, operator: str, time: str) -> list[str]:
        condition = {"field": field, "operator": operator, "numbers": [timetable.instant(at(time), "UTC")]}
        request = airflow_pb2.SearchDagRunsRequest(workflow="w", conditions=[condition], order_by=[field], limit=9)
        schedule = schedules.schedule_of(fabric.version("w"))
        rows, _ = await fabric.store.tables.read(lambda view: search.search(view, NAMESPACE, request, schedule))
        return [timestamp(search.with_dates(each, schedule).row.logical_ms)[11:16] for each in rows]

    assert await found("logical_time", "gte", "05:00") == ["05:00", "06:00", "07:00", "08:00"]
    assert await found("logical_time", "eq", "07:00") == ["07:00"]
    assert await found("logical_time", "lt", "07:00") == ["05:00", "06:00"]
    assert await found("logical_date", "eq", "09:00") == ["08:00"]  # as the image of the last release asks


@triggered
async def test_a_manual_run_takes_the_place_of_the_scheduled_one_with_its_logical_date(fabric: Triggered) -> None:
    await apply(fabric, timetable=HOURLY, start=at("07:00"), catchup=True, paused=True)
    await fabric.start("w", date_ms=timetable.instant(at("06:00"), "UTC"))
    await pause(fabric, paused=False)
    found = [(run.cause, timestamp(run.logical_ms)[11:16]) for run in await fabric.runs()]
    assert found == [("manual", "06:00"), ("schedule", "07:00")]


@pytest.mark.parametrize(
    ("run_after_ms", "start"), [(0, "2025-03-10T04:00:00Z"), (3_600_000 * 480_000, "2024-10-03T23:00:00Z")]
)
@triggered
async def test_the_interval_of_a_triggered_run(fabric: Triggered, run_after_ms: int, start: str) -> None:
    await apply(fabric, timetable=HOURLY, paused=True)
    date_ms = timetable.instant("2025-03-10T05:30", "UTC")
    await fabric.start("w", cause="task", date_ms=date_ms, run_after_ms=run_after_ms)
    (run,) = await fabric.runs()
    assert (run.logical_ms, timestamp(run.interval_start_ms)) == (date_ms, start)


@triggered
async def test_failures_in_a_row_pause_the_dag(fabric: Triggered) -> None:
    await apply(fabric, JOB, timetable=HOURLY, start=at("01:00"), catchup=True, max_active_runs=1, max_failed_runs=2)
    for fails in (True, False, True, True):
        await fabric.end((await fabric.runs())[-1].id, "a", fail=fails)
    assert await due(fabric) == ["01:00", "02:00", "03:00", "04:00"]
    assert "2 in a row have failed" in fabric.events("run_skipped")[0]


@triggered
async def test_only_the_allowed_types_of_run_start(fabric: Triggered) -> None:
    await apply(fabric, timetable=HOURLY, run_types=("operator_triggered", "scheduled"))
    await fabric.start("w", cause="task")
    for refused in (lambda: fabric.start("w"), lambda: backfill(fabric, "2027-01-01", "2027-01-01")):
        with pytest.raises(FailedPrecondition, match="allows no runs with the cause"):
            await refused()
    assert [run.cause for run in await fabric.runs()] == ["schedule", "task"]


def active(fabric: Triggered, run_id: int) -> list[str]:
    tokens = fabric.live(run_id).tokens.values()
    return sorted(each.node for each in tokens if each.status in (Status.QUEUED, Status.RUNNING))


@triggered
async def test_a_task_and_a_run_keep_to_their_limits(fabric: Triggered) -> None:
    tasks = (
        replace(JOB, max_active=1),
        Task("b", AT, pool="db"),
        Task("c", AT),
        Task("d", AT, length=Length("count", 2)),
    )
    await apply(fabric, *tasks, max_active_tasks=2)
    runs = [await fabric.start("w") for _ in range(3)]
    for _ in range(2):
        found = [active(fabric, each) for each in runs]
        assert [len(each) for each in found] == [2, 2, 2]
        (holder,) = [run for run, steps in zip(runs, found, strict=True) if "a" in steps]
        await fabric.end(holder, "a")
        for run in runs:
            if run != holder and "c" in active(fabric, run):
                await fabric.end(run, "c")


@pytest.mark.parametrize(("fail_fast", "phase"), [(True, "Failed"), (False, "Running")])
@triggered
async def test_fail_fast_ends_the_other_tasks(fabric: Triggered, fail_fast: bool, phase: str) -> None:
    await apply(fabric, JOB, Task("b", AT), Task("c", AT, upstream=("b",)), fail_fast=fail_fast)
    await fabric.end(await fabric.start("w"), "a", fail=True)
    assert (await fabric.runs())[0].phase == phase
