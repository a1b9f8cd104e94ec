"""Runs that start for partitions, with two racing leaders on virtual time."""

from __future__ import annotations

import asyncio
import json

import pytest

from cloudless.coordinator.workflows.triggers import schedules
from cloudless.coordinator.workflows.triggers.data import partitions
from cloudless.testing.workflow.manifests import from_yaml, problems
from cloudless.testing.workflow.triggers import triggered
from cloudless.testing.workflow.workflows import NAMESPACE
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import INPUT, ROOT_TOKEN

STEPS = "steps: [{name: s, worker: {type: t}}]"


def spec(entries):
    return f"startOn: [{', '.join(f'{{partitions: {each}}}' for each in entries)}]\n{STEPS}\n"


def consumer(*entries, more=""):
    return from_yaml(spec(entries) + more)


async def inputs(fabric, name="w"):
    runs = [each for each in await fabric.runs(name) if each.phase == "Running"]
    return [json.loads(fabric.live(each.id).value(ROOT_TOKEN, INPUT)) for each in runs]


async def started(fabric, name="w"):
    await asyncio.sleep(30)
    return sorted(each["partitionKey"] for each in await inputs(fabric, name))


async def write(fabric, dataset, keys):
    await fabric.put(dataset, from_yaml(f"steps: [{{name: s, worker: {{type: t}}, writes: [{dataset}]}}]"))
    await fabric.end(await fabric.start(dataset), "s", {"partitions": {dataset: keys}})
    return await started(fabric)


def pending(fabric):
    return [
        each.split("/", 3)[3] for each in fabric.records() if each.split("/")[3] in ("outbox", "incomplete", "ready")
    ]


@triggered
async def test_a_key_starts_a_run_each_time_all_datasets_of_an_entry_have_it(fabric):
    await fabric.put("w", consumer("{a: {}, b: {}}", "{c: {key: all}}"))
    await fabric.put("w", consumer("{a: {}}"), "other")
    await fabric.put("whole", from_yaml(f"startOn: [{{datasets: [a]}}]\n{STEPS}"))
    assert await write(fabric, "a", {"x/1": "2026-01-01", "y": None}) == []
    assert await write(fabric, "b", ["x/1"]) == await write(fabric, "b", ["x/1"]) == ["x/1"]
    sources = {"a": ["x/1"], "b": ["x/1"]}
    assert await inputs(fabric) == [{"partitionKey": "x/1", "partitionSources": sources, "partitionTime": "2026-01-01"}]
    assert await write(fabric, "a", ["x/1"]) == ["x/1", "x/1"]
    assert await write(fabric, "c", ["1", "2"]) == ["all", "x/1", "x/1"]
    assert (pending(fabric), await fabric.runs("whole")) == (["incomplete/y"], [])
    await fabric.put("w", from_yaml(STEPS))
    assert not pending(fabric)


@triggered
async def test_a_rollup_waits_for_the_23_hours_of_a_short_day_through_an_outage(fabric):
    await fabric.put("w", consumer("{a: {startOf: day, waitFor: day, timeZone: Europe/Berlin}}"))
    hours = [f"2026-03-29T{hour:02}:00:00" for hour in range(24) if hour != 2]
    assert await write(fabric, "a", hours[1:]) == []
    fabric.stop_triggers()
    assert await write(fabric, "a", hours[:1]) == []
    await fabric.outage(5)
    assert await started(fabric) == ["2026-03-29"]


@triggered
async def test_a_delivery_in_many_transactions_reaches_each_consumer_once(fabric, monkeypatch):
    monkeypatch.setattr(limits, "COST_PER_ADVANCE", 100)
    for name in "vw":
        await fabric.put(name, consumer("{a: {startOf: quarter, inputFormat: '%Y-%m', fanOut: quarter}}"))
    months = [f"2026-0{month}" for month in range(1, 7)]
    assert await write(fabric, "a", ["2026-02", "soon", "2026-06"]) == await started(fabric, "v") == months
    assert ["partition 'soon' of a: time data" in each for each in fabric.events("run_skipped")] == [True, True]
    assert not pending(fabric)


@triggered
async def test_partitions_wait_for_the_limit_and_a_pause_and_the_oldest_excess_is_dropped(fabric, monkeypatch):
    monkeypatch.setattr(partitions, "PENDING_MAX", 2)
    await fabric.put("w", consumer("{a: {}}", more="maxActiveRuns: 1"))
    await fabric.engine.transact(lambda t: schedules.set_paused(t, fabric.version("w"), "user/a", paused=True))
    assert [await write(fabric, "a", [key]) for key in "zyx"] == [[], [], []]
    assert "such as 'z'" in fabric.events("run_skipped")[0]
    await fabric.engine.transact(lambda t: schedules.set_paused(t, fabric.version("w"), "user/a", paused=False))
    assert await started(fabric) == ["y"]
    await fabric.end((await fabric.runs("w"))[0].id, "s")
    assert await started(fabric) == ["x"]


@triggered
async def test_each_item_of_a_fan_out_writes_its_own_partitions(fabric):
    await fabric.put("w", consumer("{a: {}}"))
    await fabric.put("whole", from_yaml(f"startOn: [{{datasets: [a]}}]\n{STEPS}"))
    await fabric.put("a", from_yaml("steps: [{name: s, worker: {type: t}, writes: [a], forEach: {items: 2}}]"))
    run = await fabric.start("a")
    for token in [each for each in fabric.live(run).tokens.values() if each.role == "item"]:
        output = json.dumps({"partitions": {"a": [str(token.index)]}})
        await fabric.engine.send(NAMESPACE, run, events.Complete(token.id, 0, output))
    assert (await started(fabric), await fabric.runs("whole")) == (["0", "1"], [])


@pytest.mark.parametrize("keys", ["x", [1], [""], ["x" * 251], {"x": 1}, list(map(str, range(1001)))])
@triggered
async def test_bad_keys_are_reported(fabric, keys):
    await fabric.put("w", consumer("{a: {}}"))
    assert await write(fabric, "a", keys) == []
    assert "list at most 1000 texts" in fabric.events("run_skipped")[0]


@pytest.mark.parametrize(
    ("entries", "message"),
    [
        (["[a]"], "not a map"),
        (["{a: {startof: day}}"], "unknown field"),
        (["{a: {waitFor: day}}"], "needs startOf"),
        (["{a: {startOf: day, timeZone: Mars}}"], "not a time zone"),
        (["{a: {startOf: day, format: '%s'}}"], "format"),
        (["{a: {key: k, startOf: day}}"], "mutually exclusive"),
        (["{a: {}}", "{a: {key: k}}"], "another mapper"),
    ],
)
def test_bad_mappers_are_refused(entries, message):
    assert message in problems(spec(entries))[0]
