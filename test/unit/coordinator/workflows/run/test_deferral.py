"""Expensive decisions leave the event loop, and delay only their own namespace. Work is counted, and time virtual."""

from __future__ import annotations

import asyncio
import json
from dataclasses import dataclass

import pytest

from cloudless.aio import work_pool
from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.core import allowance
from cloudless.errors import InvalidArgument
from cloudless.testing.workflow.triggers import Triggered, triggered
from cloudless.testing.workflow.workflows import NAMESPACE, cel, flow, step, task
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Assignment, Kind, Language, Value
from cloudless.workflow.engine.model.run import Status, visible_variables
from cloudless.workflow.expressions.meter import Meter

THREAD_S = 5
SUM = Value(Language.FEEL, "sum(for i in 1..2000 return i)")
NUMBERS = json.dumps(list(range(2000)), separators=(",", ":"))
SCHEMA = '{"items":{"type":"integer"}}'


@dataclass
class Work:
    """Operations of expressions and schemas."""

    in_thread: bool = False
    threads: int = 0
    in_threads: int = 0
    on_loop: int = 0


@pytest.fixture
def work(monkeypatch):
    counted, spend = Work(), Meter.spend

    def counting(meter, cost):
        spend(meter, cost)
        counted.in_threads += cost if counted.in_thread else 0
        counted.on_loop += 0 if counted.in_thread else cost

    async def slowly(_share, function, *args):
        await asyncio.sleep(THREAD_S)
        counted.in_thread, counted.threads = True, counted.threads + 1
        try:
            return function(*args)
        finally:
            counted.in_thread = False

    monkeypatch.setattr(Meter, "spend", counting)
    monkeypatch.setattr(work_pool, "run", slowly)
    return counted


def assigning(*values, then="t"):
    return step("s", Kind.SET, then, inputs=(), outputs=tuple(Assignment(each, ("x",)) for each in values))


async def start(fabric, name, text="null", namespace=NAMESPACE):
    return (await fabric.engines[0].start(StartRequest(namespace, name, text)))[1]


EXPENSIVE = {
    "feel": (flow(assigning(SUM), task("t")), "null"),
    "cel": (flow(assigning(cel("input.map(i, i * 2 + 1).size()")), task("t")), NUMBERS),
    "many cheap ones": (flow(assigning(*[Value(Language.FEEL, "sum(for i in 1..9 return i)")] * 300), task("t")), "{}"),
    "schema": (flow(task("t"), schema=SCHEMA), NUMBERS),
}


@pytest.mark.parametrize("name", EXPENSIVE)
@triggered
async def test_an_expensive_start_is_computed_once_and_off_the_loop(fabric: Triggered, work, name):
    definition, text = EXPENSIVE[name]
    await fabric.put("w", definition)
    await start(fabric, "w", text)
    assert work.threads == 1
    assert work.in_threads > 2 * allowance.UNITS > work.on_loop


@triggered
async def test_another_namespace_and_cheap_work_go_on_and_every_run_has_its_own_id(fabric: Triggered, work):
    await fabric.put("heavy", flow(assigning(SUM, cel("[vars.x, run.id]")), task("t")))
    for namespace in (NAMESPACE, "other"):
        await fabric.put("light", flow(assigning(cel("1 + 1")), task("t")), namespace)
    heavy = asyncio.gather(*(start(fabric, "heavy") for _ in range(4)))
    light = []
    while not heavy.done():
        async with asyncio.timeout(1):
            light += [await start(fabric, "light", namespace=each) for each in (NAMESPACE, "other")]
        await asyncio.sleep(1)
    assert work.threads == 4, "the others' starts made no result useless"
    assert len({run.id for run in (*light, *heavy.result())}) == len(light) + 4
    for run in heavy.result():
        assert visible_variables(fabric.live(run.id))["x"] == [2001000, str(run.id)]


@triggered
async def test_a_queue_of_one_namespace_does_not_come_before_another(fabric: Triggered):
    decided = []

    def commit(namespace):
        return fabric.engines[0].transact(lambda _: decided.append(namespace), namespace=namespace, linearizable=False)

    await asyncio.gather(*(commit(NAMESPACE) for _ in range(500)), commit("other"))
    assert decided.index("other") == 1


@triggered
async def test_cheap_changes_of_a_run_wait_for_its_expensive_one(fabric: Triggered, work):
    await fabric.put("w", flow(task("first", "s"), assigning(SUM), task("t")))
    run, engine = await start(fabric, "w"), fabric.engines[0]
    token = next(each.id for each in run.tokens.values() if each.status is Status.QUEUED)
    completing = asyncio.create_task(engine.send(NAMESPACE, run.id, events.Complete(token, 0, "null")))
    number = 0
    while not completing.done():
        await asyncio.sleep(1)
        await engine.send(NAMESPACE, run.id, events.SetVariables(f'{{"n":{(number := number + 1)}}}'))
    assert work.threads == 1
    assert visible_variables(fabric.live(run.id)) == {"x": 2001000, "n": number}


@triggered
async def test_a_refusal_that_took_long_to_find_reaches_the_caller(fabric: Triggered, work):
    await fabric.put("w", flow(task("t"), schema=SCHEMA))
    with pytest.raises(InvalidArgument, match=r"\$\[2000\] violates type"):
        await start(fabric, "w", NUMBERS[:-1] + ',"x"]')
    assert work.threads > 0
    assert await fabric.runs() == []
