"""Schedules, timer start events, backfills and the queue, with two racing leaders on virtual time."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from msgspec.structs import replace

from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.coordinator.workflows.triggers import backfills, loop, schedules
from cloudless.coordinator.workflows.triggers.records import Backfill, Reprocess
from cloudless.core.spec import Metadata
from cloudless.errors import InvalidArgument
from cloudless.resources.workflow.compiler import compile_workflow
from cloudless.resources.workflow.model import WorkflowSchedule, WorkflowSpec, WorkflowStep
from cloudless.testing.workflow.manifests import from_yaml
from cloudless.testing.workflow.triggers import Triggered, triggered
from cloudless.testing.workflow.workflows import NAMESPACE, const, dag, flow, step, task
from cloudless.workflow.engine.model.graph import Definition, Kind, Schedule, StartEvent, Timer, Wait
from cloudless.workflow.engine.model.run import INPUT, ROOT_TOKEN
from cloudless.workflow.engine.tokens.variables import timestamp

INSTANT, SLOW = dag(step("a", Kind.SET)), dag(task("a"))


def scheduled(definition: Definition, cron: str = "*/2 * * * *", **fields: Any) -> Definition:
    return replace(definition, schedule=Schedule(cron, **fields))


async def times(fabric: Triggered, phase: str = "") -> list[str]:
    return [timestamp(run.date_ms)[11:16] for run in await fabric.runs() if phase in ("", run.phase)]


async def pause(fabric: Triggered, *, paused: bool) -> bool:
    return await fabric.engine.transact(lambda t: schedules.set_paused(t, fabric.version("w"), "user/a", paused=paused))


@triggered
async def test_each_due_time_gets_one_run_through_restarts(fabric: Triggered) -> None:
    await fabric.put("w", scheduled(INSTANT, "* * * * *"))
    for offset_s in (0, 0.001, 0.003, 0.006, 0.012):  # the stop falls before, between and after its two entries
        await asyncio.sleep(60 - asyncio.get_running_loop().time() % 60 + offset_s)
        await fabric.outage(5)
    assert await times(fabric) == ["08:01", "08:02", "08:03", "08:04", "08:05"]
    assert (await fabric.runs())[0].start_key == "scheduled__2027-01-15T08:01:00+00:00"


@pytest.mark.parametrize(
    ("missed", "expected"), [("Skip", []), ("RunOnce", ["08:06"]), ("RunAll", ["08:02", "08:04", "08:06"])]
)
@triggered
async def test_missed_due_times(fabric: Triggered, missed: str, expected: list[str]) -> None:
    await fabric.put("w", scheduled(INSTANT, missed=missed))
    await fabric.outage(7.5 * 60)
    assert await times(fabric) == expected
    assert len(fabric.events("run_skipped")) == (missed != "RunAll")


@triggered
async def test_caught_up_runs_wait_for_each_other_under_forbid(fabric: Triggered) -> None:
    await fabric.put("w", scheduled(SLOW, missed="RunAll"))
    await fabric.outage(5.5 * 60)
    assert await times(fabric) == ["08:02"]
    await fabric.end((await fabric.runs())[0].id, "a")
    assert await times(fabric, "Running") == ["08:04"]


@pytest.mark.parametrize(
    ("concurrency", "running", "cancelled"),
    [("Allow", ["08:02", "08:04"], []), ("Forbid", ["08:02"], []), ("Replace", ["08:04"], ["08:02"])],
)
@triggered
async def test_concurrency(fabric: Triggered, concurrency: str, running: list[str], cancelled: list[str]) -> None:
    await fabric.put("w", scheduled(SLOW, concurrency=concurrency))
    await asyncio.sleep(250)
    assert (await times(fabric, "Running"), await times(fabric, "Cancelled")) == (running, cancelled)


@triggered
async def test_a_replacing_run_waits_for_the_exit_steps_of_the_cancelled_one(fabric: Triggered) -> None:
    spec = """
    schedule: {cron: '*/2 * * * *', concurrency: Replace}
    steps: [{name: a, worker: {type: t}}]
    onExit: [{name: tidy, worker: {type: t}}]
    """
    await fabric.put("w", from_yaml(spec))
    await asyncio.sleep(250)  # time stands still if the leader keeps cancelling the run
    (first,) = await fabric.runs()
    await fabric.end(first.id, "tidy")
    await asyncio.sleep(1)
    assert (await times(fabric, "Running"), await times(fabric, "Cancelled")) == (["08:04"], ["08:02"])


@triggered
async def test_the_time_zone_counts_and_a_new_version_keeps_the_position(fabric: Triggered) -> None:
    await fabric.put("w", scheduled(INSTANT, "1,3 9 * * *", time_zone="Europe/Berlin"))
    await asyncio.sleep(70)
    await fabric.put("w", scheduled(SLOW, "1,3 9 * * *", time_zone="Europe/Berlin"))
    await asyncio.sleep(120)
    assert [run.generation for run in await fabric.runs()] == [1, 2]
    assert await times(fabric) == ["08:01", "08:03"]


@triggered
async def test_a_pause_survives_apply_and_its_due_times_get_no_run(fabric: Triggered) -> None:
    await fabric.put("w", scheduled(SLOW, missed="RunAll"))
    assert await pause(fabric, paused=True)
    assert not await pause(fabric, paused=True)
    await fabric.put("w", scheduled(INSTANT, missed="RunAll"))
    await asyncio.sleep(300)
    await pause(fabric, paused=False)
    await asyncio.sleep(70)
    assert await times(fabric) == ["08:06"]


@triggered
async def test_a_clock_that_was_far_ahead_stops_the_schedule_only_for_ten_minutes(fabric: Triggered) -> None:
    await fabric.put("w", scheduled(INSTANT))
    fabric.clock.skew_ms = 86_400_000
    await asyncio.sleep(5)
    fabric.clock.skew_ms = 0
    await asyncio.sleep(13 * 60)
    assert await times(fabric) == ["08:12", "08:00"]  # the latter is tomorrow's


@triggered
async def test_a_refused_start_is_reported_and_the_schedule_goes_on(fabric: Triggered) -> None:
    await fabric.put("w", scheduled(dag(task("a"), schema='{"required":["a"],"type":"object"}')))
    await asyncio.sleep(250)
    assert fabric.events("run_skipped") == [f"no run for 2027-01-15 08:0{m} UTC: InvalidInput" for m in (2, 4)]
    await fabric.put("w", scheduled(dag(task("a"), schema='{"type":"object"}')))
    await asyncio.sleep(120)
    assert await times(fabric) == ["08:06"]


@triggered
async def test_a_deleted_workflow_leaves_no_record_and_a_namesake_starts_afresh(fabric: Triggered) -> None:
    await fabric.put("w", scheduled(INSTANT))
    await pause(fabric, paused=True)
    assert fabric.records()
    await fabric.delete("w")
    assert fabric.records() == []
    assert loop.catalog_of(fabric.engine).agenda.next_ms() is None
    await fabric.put("w", scheduled(INSTANT))
    await asyncio.sleep(125)
    assert await times(fabric) == ["08:02"]


@triggered
async def test_timer_start_events_fire_once_across_versions_and_restarts(fabric: Triggered) -> None:
    events = (
        StartEvent(Wait(Timer.CYCLE, const("R3/PT1M")), "often"),
        StartEvent(Wait(Timer.UNTIL, const("2027-01-15T08:00:30Z")), "once"),
    )
    nodes = step("often", Kind.SET), step("once", Kind.SET)
    await fabric.put("w", replace(flow(*nodes), start_events=events))
    await asyncio.sleep(70)
    await fabric.put("w", replace(flow(*nodes, step("new", Kind.SET)), start_events=events))
    await fabric.outage(3)
    await asyncio.sleep(300)
    assert await times(fabric) == ["08:00", "08:01", "08:02", "08:03"]
    assert {run.cause for run in await fabric.runs()} == {"timer"}


@triggered
async def test_queued_runs_are_released_in_order_and_within_the_limit(fabric: Triggered) -> None:
    await fabric.put("w", replace(SLOW, max_active_runs=2))
    together = await asyncio.gather(*(each.start(StartRequest(NAMESPACE, "w")) for each in fabric.engines * 2))
    assert len(together) == 4
    later = [await fabric.start("w") for _ in range(4)]
    await fabric.outage(1)
    order = []
    for left in range(8, 0, -1):
        running = [run for run in await fabric.runs() if run.phase == "Running"]
        assert len(running) == min(2, left)
        order.append(running[0].id)
        await fabric.end(running[0].id, "a")
    assert order[4:] == later


async def backfill(fabric: Triggered, start: str, end: str, **options: Any) -> Backfill:
    version, engine = fabric.version("w"), fabric.engine
    planned = replace(backfills.plan(version, start, end, now_ms=fabric.store.now_ms())[0], **options)
    return await engine.transact(lambda t: backfills.create(t, loop.catalog_of(engine), version, planned))


async def listed(fabric: Triggered) -> list[tuple[str, int, int, int]]:
    await asyncio.sleep(5)
    found = backfills.listed(fabric.store.snapshot.state, loop.catalog_of(fabric.engine), fabric.version("w"))
    return [(each.state, each.started, each.skipped, each.failed) for each in found]


@triggered
async def test_overlapping_backfills_and_the_schedule_give_each_date_one_run(fabric: Triggered) -> None:
    await fabric.put("w", scheduled(INSTANT))
    await asyncio.sleep(125)
    await asyncio.gather(*(backfill(fabric, "2027-01-15T07:30", "2027-01-15", max_active_runs=n) for n in (1, 4)))
    await fabric.outage(1)
    first, second = await listed(fabric)
    assert first[0] == second[0] == "Completed"
    assert first[1] + second[1] == 16
    assert sorted(await times(fabric)) == [*(f"07:{minute}" for minute in range(30, 60, 2)), "08:00", "08:02"]


@triggered
async def test_a_backfill_keeps_its_limit_and_repeats_only_what_it_is_asked_to(fabric: Triggered) -> None:
    await fabric.put("w", scheduled(SLOW, "@daily", suspend=True))
    await backfill(fabric, "2027-01-01", "2027-01-03", max_active_runs=2)
    assert await listed(fabric) == [("Running", 2, 0, 0)]
    for position in range(3):
        await fabric.end((await fabric.runs())[position].id, "a", fail=position == 1)
    await backfill(fabric, "2027-01-01", "2027-01-03")
    await backfill(fabric, "2027-01-01", "2027-01-03", reprocess=Reprocess.FAILED, request="r")
    assert (await backfill(fabric, "2027-01-01", "2027-01-03", request="r")).id == 3
    assert await listed(fabric) == [("Completed", 3, 0, 1), ("Completed", 0, 3, 0), ("Running", 1, 1, 0)]
    await fabric.engine.transact(lambda transaction: backfills.cancel(transaction, fabric.version("w"), 3))
    assert (await listed(fabric))[2] == ("Cancelled", 1, 1, 1)
    last = (await fabric.runs())[-1]
    assert (last.start_key, last.phase) == ("backfill__2027-01-02T00:00:00+00:00__3", "Cancelled")


@triggered
async def test_the_range_of_a_backfill(fabric: Triggered) -> None:
    await fabric.put("w", scheduled(INSTANT, "30 0,23 * * *", time_zone="Asia/Tokyo"))
    version, now_ms = fabric.version("w"), fabric.store.now_ms()
    _, due = backfills.plan(version, "2027-01-02", "2027-01-02", now_ms=now_ms)
    assert list(map(timestamp, due)) == ["2027-01-01T15:30:00Z", "2027-01-02T14:30:00Z"]
    for start, end, cause in [
        ("2027-01-03", "2027-01-02", "ends before"),
        ("2028-01-01", "9999-12-30", "no past due time"),
        ("yesterday", "2027-01-02", "not a date"),
        ("2027-01-02", "9999-12-31", "not a date"),
        ("2000-01-01", "2027-01-02", "more than 10,000"),
    ]:
        with pytest.raises(InvalidArgument, match=cause):
            backfills.plan(version, start, end, now_ms=now_ms)


@pytest.mark.parametrize(("suspend", "refused"), [(False, ["spec.inputSchema"]), (True, [])])
def test_a_schedule_whose_runs_could_never_start_is_refused(suspend: bool, refused: list[str]) -> None:
    spec = WorkflowSpec(
        schedule=WorkflowSchedule("@daily", suspend=suspend),
        input_schema_json='{"required":["a"],"type":"object"}',
        steps=(WorkflowStep(name="a", set_json='{"a":1}'),),
    )
    assert [each.path for each in compile_workflow(Metadata("w", NAMESPACE), spec).violations] == refused


@triggered
async def test_catching_up_under_forbid_makes_no_new_gap(fabric: Triggered) -> None:
    await fabric.put("w", scheduled(SLOW, missed="RunAll"))
    await fabric.outage(5.5 * 60)
    await asyncio.sleep(60)  # 08:06 comes while a due time waits
    for position in range(3):
        await asyncio.sleep(50)  # 08:08 comes while the last late run is live
        await fabric.end((await fabric.runs())[position].id, "a")
    assert await times(fabric) == ["08:02", "08:04", "08:06", "08:08"]
    assert fabric.events("run_skipped") == []


@pytest.mark.slow
@pytest.mark.parametrize("concurrency", ["Forbid", "Allow"])
@triggered
async def test_a_new_schedule_catches_up_from_its_start_to_its_end(fabric: Triggered, concurrency: str) -> None:
    fields = f"cron: '@hourly', start: 2027-01-01, end: 2027-01-05, missed: RunAll, concurrency: {concurrency}"
    await fabric.put("w", from_yaml(f"schedule: {{{fields}}}\nsteps: [{{name: a, set: {{a: 1}}}}]"))
    await fabric.outage(3600)
    await asyncio.sleep(60)
    expected = [f"2027-01-0{day}T{hour:02}:00:00Z" for day in range(1, 6) for hour in range(24)]
    assert sorted(timestamp(run.date_ms) for run in await fabric.runs()) == expected


@triggered
async def test_a_period_counts_from_its_start_and_runs_get_input_from_schedule_and_schema(fabric: Triggered) -> None:
    spec = """
    schedule: {every: 7m, start: 2027-01-15T07:40:00Z, input: {a: 1}}
    inputSchema: {required: [a, b], properties: {a: {default: 0}, b: {default: 2}, c: {type: string, default: null}}}
    steps: [{name: a, worker: {type: t}}]
    """
    await fabric.put("w", from_yaml(spec))
    await asyncio.sleep(70)
    (run,) = await fabric.runs()
    assert fabric.live(run.id).value(ROOT_TOKEN, INPUT) == '{"a":1,"b":2}'
    await backfill(fabric, "2027-01-15", "2027-01-15", max_active_runs=9)
    await asyncio.sleep(5)
    assert await times(fabric) == ["08:01", "07:40", "07:47", "07:54"]


@triggered
async def test_listed_times_start_runs_and_backfills_and_their_end_is_reported(fabric: Triggered) -> None:
    listed = ", ".join(f"'2027-01-15T{each}:00Z'" for each in ("08:09", "07:10", "07:30", "08:02", "08:02"))
    await fabric.put("w", from_yaml(f"schedule: {{times: [{listed}]}}\nsteps: [{{name: a, set: {{x: 1}}}}]"))
    await asyncio.sleep(200)
    assert (await times(fabric), fabric.events("run_skipped")) == (["08:02"], [])
    await backfill(fabric, "2027-01-15", "2027-01-15", max_active_runs=9)
    await asyncio.sleep(3600)
    assert await times(fabric) == ["08:02", "07:10", "07:30", "08:09"]
    assert "the last of schedule.times" in fabric.events("run_skipped")[0]
