"""Pools, with two racing leaders on virtual time."""

from __future__ import annotations

import asyncio

import pytest

from cloudless.coordinator.workflows.triggers import loop, pools
from cloudless.errors import InvalidArgument
from cloudless.testing.workflow.manifests import from_yaml
from cloudless.testing.workflow.triggers import Triggered, triggered
from cloudless.testing.workflow.workflows import NAMESPACE
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Definition
from cloudless.workflow.engine.model.run import Status


def pooled(more: str = "") -> Definition:
    return from_yaml(f"steps: [{{name: a, worker: {{type: t}}, pool: db, {more}}}]")


async def resize(fabric: Triggered, slots: int | None, name: str = "db", namespace: str = NAMESPACE) -> None:
    engine = fabric.engine
    await engine.transact(lambda t: pools.resize(t, loop.catalog_of(engine), namespace, name, slots))
    await asyncio.sleep(1)


def use(fabric: Triggered) -> tuple[int, int]:
    (pool,) = pools.listed(fabric.store.snapshot.state, loop.catalog_of(fabric.engine), NAMESPACE)
    return pool.used_slots, pool.waiting_tasks


def offered(fabric: Triggered, *runs: int) -> list[int]:
    return [run for run in runs for token in fabric.live(run).tokens.values() if token.status is Status.QUEUED]


@triggered
async def test_workflows_share_the_slots_in_order_of_arrival(fabric: Triggered) -> None:
    await resize(fabric, 2)
    await fabric.put("small", pooled())
    await fabric.put("large", pooled("poolSlots: 5"))
    first, large, last = [await fabric.start(name) for name in ("small", "large", "small")]
    assert offered(fabric, first, large, last) == [first]
    await fabric.end(first, "a")
    assert offered(fabric, large, last) == [large]
    await fabric.outage(1)
    assert use(fabric) == (5, 1)
    await fabric.engine.send(NAMESPACE, large, events.Cancel())
    await asyncio.sleep(1)
    assert offered(fabric, last) == [last]


@triggered
async def test_a_new_size_applies_to_waiting_items(fabric: Triggered) -> None:
    await resize(fabric, 0)
    await fabric.put("w", pooled("forEach: {items: 9}"))
    await fabric.start("w")
    for slots, expected in [(0, (0, 9)), (3, (3, 6)), (1, (3, 6)), (None, (9, 0))]:
        await resize(fabric, slots)
        assert use(fabric) == expected


@pytest.mark.parametrize(
    ("more", "fail"), [("retry: {maxRetries: 1, delay: 1m}", True), ("sensor: {until: output}", False)]
)
@triggered
async def test_a_task_holds_no_slot_between_its_attempts(fabric: Triggered, more: str, fail: bool) -> None:
    await resize(fabric, 1)
    await fabric.put("w", pooled(more))
    first, second = await fabric.start("w"), await fabric.start("w")
    await fabric.end(first, "a", False, fail=fail)
    await asyncio.sleep(120)
    assert (offered(fabric, first, second), use(fabric)) == ([second], (1, 1))


@triggered
async def test_a_task_that_cannot_start_passes_its_slot_on(fabric: Triggered) -> None:
    await resize(fabric, 0)
    await fabric.put("w", pooled('input: "${{ input.a }}"'))
    _, good = await fabric.start("w", {}), await fabric.start("w", {"a": 1})
    await resize(fabric, 1)
    assert (await fabric.runs())[0].error_code == "ExpressionFailed"
    assert offered(fabric, good) == [good]


@triggered
async def test_a_pool_of_another_namespace_does_not_apply(fabric: Triggered) -> None:
    await resize(fabric, 0, namespace="other")
    await fabric.put("w", pooled())
    assert offered(fabric, await fabric.start("w"))
    for name, slots in [("a/b", 1), ("db", -1), ("db", 10_001)]:
        with pytest.raises(InvalidArgument):
            await resize(fabric, slots, name)


@triggered
async def test_a_long_wait_is_reported_once(fabric: Triggered) -> None:
    def reports() -> list[str]:
        return [
            each.description for each in fabric.store.snapshot.state.events if each.type == "workflow.pool_exhausted"
        ]

    await resize(fabric, 0)
    await fabric.put("w", pooled())
    first, _ = [await fabric.start("w") for _ in range(2)]
    await asyncio.sleep(3500)
    assert not reports()
    await asyncio.sleep(200)
    await fabric.outage(1)
    await fabric.start("w")
    (said,) = reports()
    assert (said.startswith(f"run {first} has waited"), said.endswith("for pool db at step a")) == (True, True)
