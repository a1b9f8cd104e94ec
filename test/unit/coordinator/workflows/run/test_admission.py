"""The share of live runs, and the quota of runs on every way to start one."""

import asyncio

import pytest
from msgspec.structs import replace

from cloudless.coordinator.access.quotas.state import COMMANDS as QUOTA_COMMANDS
from cloudless.coordinator.access.quotas.state import PutQuota
from cloudless.coordinator.workflows.core.records import LiveRun
from cloudless.coordinator.workflows.runs.admission import RunCounts
from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.coordinator.workflows.triggers import backfills, loop, pipelines
from cloudless.core.spec import Metadata
from cloudless.errors import ResourceExhausted
from cloudless.resources.quota.model import QuotaSpec
from cloudless.testing.workflow.triggers import triggered
from cloudless.testing.workflow.workflows import NAMESPACE, cel, const, dag, drive, task
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Each, Executor, Schedule, Work
from cloudless.workflow.engine.model.run import Phase, Status
from cloudless.workflow.engine.values.json_values import encode

WAITS = dag(task("a"))
MIB = 2**20


async def limit(fabric, runs):
    await fabric.store.propose(PutQuota(Metadata("q", NAMESPACE), QuotaSpec({"runs": str(runs)})), actor="user/admin")


async def fill(fabric, namespace, run_input=None):
    """Starts runs until one is refused. Returns their ids, and the refusal."""
    started = []
    while True:
        try:
            started.append((await fabric.engine.start(StartRequest(namespace, "w", encode(run_input))))[0])
        except ResourceExhausted as error:
            return started, error


def live(fabric):
    return sorted(each.id for each in fabric.store.snapshot.state.table(LiveRun).values())


@pytest.mark.parametrize(("name", "pool"), [("LIVE_RUNS_MAX", 16), ("LIVE_BYTES_MAX", 16 * 51_000)])
@triggered
async def test_one_namespace_gets_most_live_runs_and_leaves_room_for_another(fabric, name, pool, monkeypatch):
    monkeypatch.setattr(limits, name, pool)
    for namespace in (NAMESPACE, "other"):
        await fabric.put("w", WAITS, namespace)
    started, refusal = await fill(fabric, NAMESPACE, "x" * 50_000)
    assert (len(started), refusal.reason) == (12, "TooManyRuns")
    assert "namespace default has reached its share" in refusal.message
    assert len((await fill(fabric, "other", "x" * 50_000))[0]) == 3
    await fabric.end(started[0], "a")
    kept, counted = fabric.engines[0].index.tally, RunCounts(fabric.store.snapshot.state.table(LiveRun).values())
    assert (kept.runs, kept.bytes) == ({NAMESPACE: 11, "other": 3}, counted.bytes)


@triggered
async def test_a_task_of_another_namespace_completes_although_the_pool_is_overfull(fabric, monkeypatch):
    await fabric.put("w", dag(task("a"), task("b")))
    await fabric.put("w", WAITS, "greedy")
    run_id = await fabric.start("w")
    for _ in range(5):
        await fabric.engine.start(StartRequest("greedy", "w", encode("x" * 250_000)))
    monkeypatch.setattr(limits, "LIVE_BYTES_MAX", MIB)
    await fabric.end(run_id, "a", "y" * 100_000)
    assert [token.node for token in fabric.live(run_id).tokens.values() if token.parent] == ["b"]


def test_a_fan_out_without_room_runs_fewer_items_at_once_and_gets_no_incident(monkeypatch):
    monkeypatch.setattr(limits, "LIVE_BYTES_MAX", 4 * MIB)
    run = drive(
        dag(task("a", work=Work(Executor.WORKER, const("a"), cel("input")), each=Each(const(60)))), "x" * 100_000
    )
    assert 20 < len(run.active) < 40
    while queued := [token for token in run.tokens("a") if token.status is Status.QUEUED]:
        run.complete(queued[0], "done")
    assert (run.phase, run.incidents) == (Phase.SUCCEEDED, {})


def test_an_admitted_run_calls_another_although_its_namespace_may_start_none(monkeypatch):
    caller = dag(task("a"), task("child", executor=Executor.CALL, needs=("a",)))
    run = drive(caller, called={"child": WAITS})
    monkeypatch.setattr(limits, "LIVE_RUNS_MAX", 8)
    for _ in range(5):
        run.runs.start("child")
    with pytest.raises(ResourceExhausted):
        run.runs.start("child")
    assert run.complete("a").child("child").active == ["a"]


@triggered
async def test_racing_starts_fill_a_quota_exactly_and_zero_allows_none(fabric):
    await fabric.put("w", WAITS)
    await limit(fabric, 5)
    refusals = [refusal for _, refusal in await asyncio.gather(*(fill(fabric, NAMESPACE) for _ in range(8)))]
    assert (len(live(fabric)), {each.reason for each in refusals}) == (5, {"QuotaExceeded"})
    assert "exceeds quota default/q for runs: requested 1, used 5, limited to 5" in refusals[0].message
    await limit(fabric, 0)
    for run_id in live(fabric):
        await fabric.end(run_id, "a")
    assert [each.phase for each in await fabric.runs()] == ["Succeeded"] * 5
    assert (await fill(fabric, NAMESPACE))[0] == []


@triggered
async def test_a_schedule_and_a_backfill_wait_for_a_quota_and_lose_no_date(fabric):
    await limit(fabric, 2)
    await fabric.put("w", replace(WAITS, schedule=Schedule("0 9 * * *")))
    version, engine = fabric.version("w"), fabric.engine
    planned = replace(
        backfills.plan(version, "2027-01-01", "2027-01-06", now_ms=fabric.store.now_ms())[0], max_active_runs=5
    )
    await engine.transact(lambda t: backfills.create(t, loop.catalog_of(engine), version, planned))
    await asyncio.sleep(3)
    assert len(live(fabric)) == 2
    while live(fabric):
        assert len(live(fabric)) <= 2
        await fabric.end(live(fabric)[0], "a")
        await asyncio.sleep(2)
    assert len(await fabric.runs()) >= 5
    await limit(fabric, 0)
    await asyncio.sleep(3600)
    assert (live(fabric), "exceeds quota" in fabric.events("run_delayed")[0]) == ([], True)
    engine = fabric.engine
    assert pipelines.status_of(engine, loop.catalog_of(engine), fabric.version("w")).delayed_since_ms
    await limit(fabric, 1)
    await asyncio.sleep(2)
    assert (await fabric.runs())[-1].cause == "schedule"


def test_a_quota_counts_called_runs_and_reruns():
    run = drive(dag(task("child", executor=Executor.CALL)), called={"child": WAITS})
    finished = run.runs.start("child").complete("a")
    t = run.runs._transition()
    QUOTA_COMMANDS[0].apply(t, PutQuota(Metadata("q", NAMESPACE), QuotaSpec({"runs": "3"})))
    run.runs.state = t.state
    assert run.runs.start("main").incidents == {"child": "QuotaExceeded"}
    with pytest.raises(ResourceExhausted, match="exceeds quota"):
        finished.send(events.Rerun(("a",)))
