"""Messages: the rules of Camunda 8's correlation, ids, the buffer and its limits."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from msgspec.structs import replace

from cloudless.coordinator.workflows.triggers import loop, messages
from cloudless.coordinator.workflows.triggers.messages import Message
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, ResourceExhausted
from cloudless.testing.workflow.triggers import Triggered, triggered
from cloudless.testing.workflow.workflows import NAMESPACE, cel, const, dag, flow, step, task
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Kind, Node, Publish, StartEvent, Wait
from cloudless.workflow.engine.model.run import INPUT, ROOT_TOKEN, STEP_OUTPUT

HOUR_MS = 3_600_000


def waits(node: str, *to: str, **fields: Any) -> Node:
    return step(node, Kind.WAIT, *to, wait=Wait(message=const("paid"), key=cel("input")), **fields)


WAITER = flow(waits("w", "after"), task("after"))
STARTED = replace(dag(task("a")), start_events=(StartEvent(Wait(message=const("paid"))),))


def received(fabric: Triggered, run_id: int, node: str = "w") -> str | None:
    return fabric.live(run_id).value(ROOT_TOKEN, STEP_OUTPUT + node)


@triggered
async def test_a_message_reaches_the_oldest_subscription_of_each_workflow(fabric: Triggered) -> None:
    await fabric.put("a", WAITER)
    await fabric.put("b", WAITER)
    runs = [await fabric.start(name, key) for name, key in [("a", "other"), ("a", "k"), ("a", "k"), ("b", "k")]]
    receipt = await fabric.publish("paid", "k", 7, ttl_ms=HOUR_MS)
    assert [(each.workflow, each.run) for each in receipt.receivers] == [("a", runs[1]), ("b", runs[3])]
    assert [received(fabric, each) for each in runs] == [None, "7", None, "7"]


@triggered
async def test_buffered_messages_arrive_in_order_and_expire(fabric: Triggered) -> None:
    await fabric.put("a", flow(waits("first", "second"), waits("second", "after"), task("after")))
    await fabric.publish("paid", "k", "dropped")
    await fabric.publish("paid", "k", "expired", ttl_ms=1500)
    for number in (1, 2, 3):
        await fabric.publish("paid", "k", number, ttl_ms=60_000)
    await fabric.outage(1)
    run, other = await fabric.start("a", "k"), await fabric.start("a", "k")
    assert [received(fabric, each, node) for each in (run, other) for node in ("first", "second")] == [*"123", None]
    await asyncio.sleep(70)
    assert fabric.records() == []


@triggered
async def test_concurrent_messages_without_a_time_to_live_all_reach_a_loop(fabric: Triggered) -> None:
    await fabric.put("a", flow(waits("w", "w")))
    await fabric.start("a", "k")
    sent = [loop.publish(each, Message(NAMESPACE, "paid", "k")) for each in fabric.engines * 5]
    assert [len(receipt.receivers) for receipt, _ in await asyncio.gather(*sent)] == [1] * 10


@triggered
async def test_an_id_makes_a_message_idempotent(fabric: Triggered) -> None:
    await fabric.put("s", STARTED)
    for message in (Message(NAMESPACE, "paid", id="1"), Message(NAMESPACE, "paid", request="r")):
        answers = await asyncio.gather(*(loop.publish(each, message) for each in fabric.engines * 2))
        assert len({receipt for receipt, _ in answers}) == 1
        assert sorted(duplicate for _, duplicate in answers) == [False, True, True, True]
    assert len(await fabric.runs()) == 2
    await asyncio.sleep(messages.ID_KEPT_MS / 1000 + 10)
    assert fabric.records() == []


@triggered
async def test_a_correlation_key_has_one_unfinished_run(fabric: Triggered) -> None:
    await fabric.publish("paid", "k", "before the workflow", ttl_ms=HOUR_MS)
    await fabric.put("s", STARTED)
    for key, payload in [("k", 1), ("k", 2), ("k", 3), ("other", 4), ("", 5), ("", 6)]:
        await fabric.publish("paid", key, payload, ttl_ms=HOUR_MS)
    with pytest.raises(NotFound, match="is unfinished"):
        await fabric.publish("paid", "k", must_correlate=True)

    async def inputs() -> list[str | None]:
        return [fabric.live(run.id).value(ROOT_TOKEN, INPUT) for run in await fabric.runs() if run.phase == "Running"]

    assert await inputs() == [*"1456"]
    await fabric.end((await fabric.runs())[0].id, "a")
    assert await inputs() == [*"4562"]


@triggered
async def test_a_message_that_a_run_receives_starts_no_other_of_that_workflow(fabric: Triggered) -> None:
    await fabric.put("s", replace(WAITER, start_events=STARTED.start_events))
    first, second = [await fabric.publish("paid", "", "", ttl_ms=HOUR_MS) for _ in range(2)]
    assert [(each.run, each.started) for each in second.receivers] == [(first.receivers[0].run, False)]
    assert len(await fabric.runs()) == 1


@triggered
async def test_a_run_publishes_to_another_and_waits_while_the_buffer_is_full(
    fabric: Triggered, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(messages, "MESSAGES_MAX", 1)
    await fabric.put("a", WAITER)
    await fabric.put("b", dag(step("p", Kind.SET, publish=Publish(const("paid"), const("k"), const(7), HOUR_MS))))
    await fabric.publish("filler", ttl_ms=10_000)
    with pytest.raises(ResourceExhausted, match="buffered messages"):
        await fabric.publish("paid", "k", ttl_ms=1)
    run = await fabric.start("a", "k")
    await fabric.start("b")
    assert received(fabric, run) is None
    await asyncio.sleep(20)
    assert received(fabric, run) == "7"


@triggered
async def test_the_buffer_has_a_limit_of_bytes(fabric: Triggered, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(messages, "BYTES_MAX", 1000)
    await fabric.publish("m", "", "x" * 600, ttl_ms=HOUR_MS)
    with pytest.raises(ResourceExhausted, match="MiB of buffered"):
        await fabric.publish("m", "", "x" * 600, ttl_ms=HOUR_MS)
    assert not (await fabric.publish("m", "", "x" * 600)).buffered


@triggered
async def test_a_refused_message_stays_buffered(fabric: Triggered, monkeypatch: pytest.MonkeyPatch) -> None:
    await fabric.put("a", WAITER)
    run = await fabric.start("a", "k")
    with monkeypatch.context() as small:
        small.setattr(limits, "RUN_BYTES_MAX", 100)
        with pytest.raises(FailedPrecondition):
            await fabric.publish("paid", "k", "x" * 200, must_correlate=True)
        assert not (await fabric.publish("paid", "k", "y" * 200, ttl_ms=HOUR_MS)).receivers
        await fabric.engine.send(NAMESPACE, run, events.Tick())
    await asyncio.sleep(6)
    assert received(fabric, run) == f'"{"y" * 200}"'


@pytest.mark.parametrize("ttl_ms", [0, HOUR_MS])
@triggered
async def test_a_refused_message_is_reported_once(fabric: Triggered, monkeypatch: pytest.MonkeyPatch, ttl_ms) -> None:
    await fabric.put("a", WAITER)
    run = await fabric.start("a", "k")
    monkeypatch.setattr(limits, "RUN_BYTES_MAX", 100)
    await fabric.publish("paid", "k", "x" * 200, ttl_ms=ttl_ms, request="first")
    await asyncio.sleep(20)
    assert fabric.events("run_skipped") == [f"run {run} did not take message paid: RunTooLarge"]


@triggered
async def test_a_message_that_was_sent_before_the_wait_is_reported_once_for_each_workflow(
    fabric: Triggered, monkeypatch: pytest.MonkeyPatch
) -> None:
    await fabric.publish("paid", "k", "x" * 200, ttl_ms=HOUR_MS)
    monkeypatch.setattr(limits, "RUN_BYTES_MAX", 100)
    runs = []
    for name in "ab":
        await fabric.put(name, WAITER)
        runs.append(await fabric.start(name, "k"))
    await asyncio.sleep(20)
    assert fabric.events("run_skipped") == [f"run {run} did not take message paid: RunTooLarge" for run in runs]


@triggered
async def test_a_large_message_reaches_more_workflows_than_one_entry_holds(fabric: Triggered) -> None:
    for name in "abcde":
        await fabric.put(name, STARTED)
    assert len((await fabric.publish("paid", "", "x" * 200_000)).receivers) == 1
    assert sorted(run.workflow for run in await fabric.runs()) == [*"abcde"]


@pytest.mark.parametrize(
    "fields", [{"name": ""}, {"name": "a\n"}, {"key": "k" * 257}, {"ttl_ms": -1}, {"ttl_ms": 2**62}]
)
def test_invalid_messages_are_refused(fields: dict[str, Any]) -> None:
    with pytest.raises(InvalidArgument):
        messages.validate(Message(NAMESPACE, **{"name": "m", **fields}))


@pytest.mark.parametrize("namespace", ["*", "Shop/a", "n" * 64])
def test_a_message_for_a_namespace_that_cannot_exist_is_refused(namespace: str) -> None:
    with pytest.raises(InvalidArgument, match="namespace"):
        messages.validate(Message(namespace, "m"))


@triggered
async def test_a_new_message_does_not_overtake_a_buffered_one(fabric: Triggered) -> None:
    await fabric.put("a", WAITER)
    await fabric.publish("paid", "k", "old", ttl_ms=HOUR_MS)
    fabric.stop_triggers()  # no leader gets to the subscription first
    run = await fabric.start("a", "k")
    await fabric.publish("paid", "k", "new", ttl_ms=HOUR_MS)
    assert received(fabric, run) == '"old"'


@triggered
async def test_a_message_finds_a_subscription_that_the_same_entry_opens(fabric: Triggered) -> None:
    await fabric.put("s", replace(WAITER, start_events=STARTED.start_events))
    sent = [loop.publish(fabric.engines[0], Message(NAMESPACE, "paid", "k", '"k"', id=each)) for each in "12"]
    assert [each.started for receipt, _ in await asyncio.gather(*sent) for each in receipt.receivers] == [True, False]
