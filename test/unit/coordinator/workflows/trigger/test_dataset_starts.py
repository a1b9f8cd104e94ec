"""Runs that start when datasets change, with two racing leaders on virtual time."""

from __future__ import annotations

import asyncio

from cloudless.coordinator.workflows.triggers import loop, schedules
from cloudless.coordinator.workflows.triggers.data.lineage import Lineage
from cloudless.testing.workflow.manifests import from_yaml
from cloudless.testing.workflow.triggers import Triggered, triggered
from cloudless.testing.workflow.workflows import NAMESPACE
from cloudless.workflow.engine.model import events

ON_A = "startOn: [{datasets: [a]}]\nsteps: [{name: s, worker: {type: t}, writes: [a]}]"


async def write(fabric: Triggered, dataset: str, *, fail: bool = False) -> int:
    """Returns how many runs the consumer has afterwards."""
    await fabric.put(dataset, from_yaml(f"steps: [{{name: s, worker: {{type: t}}, writes: [{dataset}]}}]"))
    await fabric.end(await fabric.start(dataset), "s", fail=fail)
    return len(await fabric.runs("w"))


@triggered
async def test_all_datasets_of_any_entry_start_a_run(fabric: Triggered) -> None:
    await write(fabric, "b")  # before the trigger exists
    await fabric.put("w", from_yaml("startOn: [{datasets: [a, b]}, {datasets: [c]}]\nsteps: [{name: s, set: {x: 1}}]"))
    assert Lineage(fabric.store.snapshot.state, loop.catalog_of(fabric.engine), bool).dataset("c").name == "c"
    assert [await write(fabric, each) for each in "aabbac"] == [0, 0, 1, 1, 2, 3]
    assert await write(fabric, "c", fail=True) == 3
    assert {run.cause for run in await fabric.runs("w")} == {"dataset"}


@triggered
async def test_a_change_without_a_leader_starts_one_run_later(fabric: Triggered) -> None:
    fabric.stop_triggers()
    await fabric.put("w", from_yaml(ON_A))
    assert await write(fabric, "a") == 0
    for _ in range(2):
        await fabric.outage(5)
        assert len(await fabric.runs("w")) == 1


@triggered
async def test_changes_at_the_limit_share_a_run_and_its_own_writes_start_none(fabric: Triggered) -> None:
    await fabric.put("w", from_yaml(f"maxActiveRuns: 1\n{ON_A}"))
    assert [await write(fabric, "a") for _ in range(3)] == [1, 1, 1]
    for position in range(2):
        await fabric.end((await fabric.runs("w"))[position].id, "s")
    await asyncio.sleep(10)
    assert [run.phase for run in await fabric.runs("w")] == ["Succeeded"] * 2


@triggered
async def test_a_pause_delays_the_run_and_another_namespace_gets_none(fabric: Triggered) -> None:
    await fabric.put("w", from_yaml(ON_A))
    await fabric.put("w", from_yaml(ON_A), "other")
    await fabric.engine.transact(lambda t: schedules.set_paused(t, fabric.version("w"), "user/a", paused=True))
    assert await write(fabric, "a") == 0
    await fabric.engine.transact(lambda t: schedules.set_paused(t, fabric.version("w"), "user/a", paused=False))
    await asyncio.sleep(10)
    assert [run.namespace for run in await fabric.runs("w")] == [NAMESPACE]


@triggered
async def test_a_fan_out_is_one_change_after_its_last_item(fabric: Triggered) -> None:
    await fabric.put("w", from_yaml(ON_A))
    await fabric.put("a", from_yaml("steps: [{name: s, worker: {type: t}, writes: [a], forEach: {items: 3}}]"))
    run, counts = await fabric.start("a"), []
    for token in [each for each in fabric.live(run).tokens.values() if each.role == "item"]:
        await fabric.engine.send(NAMESPACE, run, events.Complete(token.id))
        await asyncio.sleep(5)
        counts.append(len(await fabric.runs("w")))
    assert counts == [0, 0, 1]
