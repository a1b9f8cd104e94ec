"""`previous`, the writes of datasets, lineage, freshness and `due`."""

from __future__ import annotations

import asyncio

from msgspec.structs import replace
from prometheus_client import REGISTRY

from cloudless.coordinator.workflows.runs import previous
from cloudless.coordinator.workflows.triggers import loop, pipelines
from cloudless.coordinator.workflows.triggers.data.lineage import Lineage
from cloudless.testing.workflow.triggers import Triggered, triggered
from cloudless.testing.workflow.workflows import NAMESPACE, cel, dag, task
from cloudless.workflow.engine.model.graph import Check, Schedule
from cloudless.workflow.engine.model.run import PREVIOUS, ROOT_TOKEN

CHECKS = (Check("stable", cel("output >= previous"), needs_previous=True), Check("small", cel("output < 5"), warn=True))
LOAD = dag(task("load", checks=CHECKS, reads=("raw",), writes=("s3://lake/orders",)))


def pipeline(fabric: Triggered):
    engine = fabric.engine
    return pipelines.status_of(engine, loop.catalog_of(engine), fabric.version("w"))


def lineage(fabric: Triggered, *namespaces: str) -> Lineage:
    visible = (NAMESPACE, *namespaces)
    return Lineage(fabric.store.snapshot.state, loop.catalog_of(fabric.engine), visible.__contains__)


def gauge(name: str) -> float | None:
    return REGISTRY.get_sample_value(f"cloudless_workflow_{name}", {"namespace": NAMESPACE, "workflow": "w"})


@triggered
async def test_a_check_sees_the_last_good_output_even_in_a_queued_run(fabric: Triggered) -> None:
    await fabric.put("w", replace(LOAD, max_active_runs=1))
    runs = [await fabric.start("w") for _ in range(4)]
    for run, rows in zip(runs, (10, 3, 9), strict=False):
        await fabric.end(run, "load", rows)
    assert [run.phase for run in await fabric.runs()] == ["Succeeded", "Failed", "Failed", "Running"]
    found = lineage(fabric).dataset("s3://lake/orders")
    assert (found.last_write.run, found.last_write.passed, found.last_write.warned) == (runs[0], ["stable"], ["small"])
    assert (found.last_failure.run, found.last_failure.failed) == (runs[2], ["stable"])
    assert pipeline(fabric).warned_checks == ["small of s3://lake/orders"]
    await fabric.end(runs[3], "load", 10)
    assert not lineage(fabric).dataset("s3://lake/orders").HasField("last_failure")
    await fabric.put("w", dag(task("other")))
    assert [name.split("/")[3] for name in fabric.records()] == ["queue"]


@triggered
async def test_an_output_above_its_share_is_reported_and_not_kept(fabric: Triggered) -> None:
    await fabric.put("w", dag(task("a", uses_previous=True), task("b", uses_previous=True), task("c")))
    run = await fabric.start("w")
    for node, output in {"a": "x" * (previous.BYTES_MAX // 2), "b": 2, "c": 3}.items():
        await fabric.end(run, node, output)
    values = fabric.live(await fabric.start("w")).values[ROOT_TOKEN]
    assert {name: text for name, text in values.items() if name.startswith(PREVIOUS)} == {PREVIOUS + "b": "2"}
    assert len(fabric.events("previous_too_large")) == 1


@triggered
async def test_lineage_follows_steps_across_workflows_but_not_through_hidden_ones(fabric: Triggered) -> None:
    await fabric.put("w", LOAD)
    await fabric.put("sum", dag(task("s", reads=("s3://lake/orders", "totals"), writes=("totals",))), "finance")
    await fabric.put("mail", dag(task("m", reads=("totals",))))

    def edges(known: Lineage, start: str, *, upstream: bool, depth: int = 0) -> list[str]:
        found = known.edges(start, upstream=upstream, depth_max=depth)
        return [f"{each.depth} {each.source}>{each.step.step}>{each.target}" for each in found]

    both, first = lineage(fabric, "finance"), "1 raw>load>s3://lake/orders"
    rest = ["2 s3://lake/orders>s>totals", "3 totals>m>", "3 totals>s>totals"]
    assert edges(both, "raw", upstream=False) == [first, *rest]
    assert edges(both, "raw", upstream=False, depth=1) == edges(lineage(fabric), "raw", upstream=False) == [first]
    assert edges(both, "totals", upstream=True)[-1] == "2 raw>load>s3://lake/orders"
    assert not lineage(fabric).dataset("totals").writers


@triggered
async def test_a_dataset_goes_stale_once_and_a_write_by_another_workflow_ends_that(fabric: Triggered) -> None:
    await fabric.put("w", replace(dag(task("r", reads=("s3://lake/orders",))), freshness={"s3://lake/orders": 60_000}))
    await fabric.put("load", LOAD)
    await asyncio.sleep(50)
    assert (fabric.events("dataset_stale"), gauge("datasets_stale")) == ([], None)
    await fabric.outage(20)
    assert (len(fabric.events("dataset_stale")), gauge("datasets_stale")) == (1, 1)
    assert lineage(fabric).dataset("s3://lake/orders").stale
    assert pipeline(fabric).stale_datasets == ["s3://lake/orders"]
    await fabric.end(await fabric.start("load"), "load", 1)
    assert (len(fabric.events("dataset_fresh")), gauge("datasets_stale"), pipeline(fabric)) == (1, None, None)
    await asyncio.sleep(61)
    assert fabric.events("dataset_stale")[1].startswith("s3://lake/orders is stale: last written at 2027-01-15T08:01")
    await fabric.delete("w")
    assert gauge("datasets_stale") is None


@triggered
async def test_a_run_blocks_its_schedule_once_a_due_time_is_skipped(fabric: Triggered) -> None:
    await fabric.put("w", replace(dag(task("a")), schedule=Schedule("* * * * *")))
    await asyncio.sleep(70)
    (run,) = await fabric.runs()
    assert not pipeline(fabric).blocking_run
    await asyncio.sleep(60)
    assert (pipeline(fabric).blocking_run, pipeline(fabric).blocking_since_ms) == (run.id, run.created_ms)
    await fabric.end(run.id, "a")
    assert not pipeline(fabric).blocking_run


@triggered
async def test_a_run_that_is_past_its_due_is_reported_and_goes_on(fabric: Triggered) -> None:
    await fabric.put("w", replace(dag(task("a")), due_ms=30_000))
    fast, slow = await fabric.start("w"), await fabric.start("w")
    await fabric.end(fast, "a")
    await asyncio.sleep(40)
    assert fabric.events("run_overdue") == [f"run {slow} was due at 2027-01-15T08:00:32Z"]
    assert gauge("runs_overdue") == 1
    await fabric.end(slow, "a")
    assert (gauge("runs_overdue"), fabric.records(), len(fabric.events("run_overdue"))) == (None, [], 1)
