"""Event subprocesses, escalations, compensation and signals, by the rules of Camunda 8."""

from __future__ import annotations

import asyncio

import pytest

from cloudless.resources.workflow.bpmn.process import compile_process
from cloudless.testing.workflow.bpmn import compiled, definitions, element, flows, service, text, timer, undone
from cloudless.testing.workflow.triggers import Triggered, triggered
from cloudless.testing.workflow.workflows import drive
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Definition, OnError
from cloudless.workflow.engine.model.run import Phase, Status, visible_variables

ROOTS = (
    element("error", "error", errorCode="E"),
    element("escalation", "late", escalationCode="LATE"),
    element("signal", "signal", name="go"),
    element("message", "message", element("zeebe:subscription", correlationKey="=key"), name="go"),
)
MESSAGE = element("messageEventDefinition", messageRef="message")
SIGNAL = element("signalEventDefinition", signalRef="signal")
ERROR, ANY_ERROR = element("errorEventDefinition", errorRef="error"), element("errorEventDefinition")
LATE, ANY_ESCALATION = element("escalationEventDefinition", escalationRef="late"), element("escalationEventDefinition")
COMPENSATE = element("compensateEventDefinition")
TWICE = element("multiInstanceLoopCharacteristics", "", text("loopCardinality", "=2"))


def process(*contents: str) -> Definition:
    return compiled(definitions(*contents, roots=ROOTS))


def chain(*elements: str) -> str:
    return "".join(elements) + flows(*(each.split('"')[1] for each in elements))


def on(trigger: str, name: str, *then: str, interrupting: bool = True) -> str:
    """An event subprocess that ends with the task `name`."""
    start = element("startEvent", f"on-{name}", trigger, isInterrupting=str(interrupting).lower())
    return element("subProcess", f"in-{name}", chain(start, *then, service(name)), triggeredByEvent="true")


def boundary(host: str, trigger: str, name: str, *, interrupting: bool = True) -> str:
    cancels = str(interrupting).lower()
    event = element("boundaryEvent", f"on-{name}", trigger, attachedToRef=host, cancelActivity=cancels)
    return chain(event, service(name))


def throw(trigger: str, name: str = "throw", *more: str) -> str:
    return element("intermediateThrowEvent", name, trigger, *more)


def call(name: str) -> str:
    return element("callActivity", "call", element("zeebe:calledElement", processId=name))


def inputs(target: str, source: str) -> str:
    return element("zeebe:ioMapping", "", element("zeebe:input", source=source, target=target))


def test_an_event_subprocess_fires_repeatedly_and_keeps_its_scope_open():
    run = drive(process(service("a"), on(timer("R2/PT1S", "timeCycle"), "remind", interrupting=False))).sleep(9000)
    assert run.complete("a").active == ["remind", "remind"]
    assert run.complete("remind").complete("remind").phase is Phase.SUCCEEDED


def test_an_interrupting_event_subprocess_ends_the_others_and_its_scope_then_completes():
    inner = service("a"), on(MESSAGE, "stop"), on(timer("R/PT1S", "timeCycle"), "remind", interrupting=False)
    run = drive(process(chain(element("subProcess", "sub", inputs("key", "k"), *inner), service("next")))).sleep(1000)
    assert (run.active, run.token("on-stop").key) == (["a", "remind"], "k")
    run.deliver("on-stop", {"why": 1}).sleep(5000)
    assert (run.active, run.input("stop"), run.tokens("on-stop")) == (["stop"], {"key": "k", "why": 1}, [])
    assert run.complete("stop").active == ["next"]


def test_each_instance_has_its_own_event_subprocess():
    sub = element("subProcess", "sub", TWICE, inputs("key", "=loopCounter"), service("a"), on(MESSAGE, "stop"))
    run = drive(process(sub))
    assert [each.key for each in run.tokens("on-stop")] == ["1", "2"]
    assert run.deliver("on-stop").active == ["a", "stop"]


def test_a_rerun_listens_again():
    run = drive(process(service("a"), on(timer("PT1S"), "late"))).send(events.Cancel()).send(events.Rerun(("a",)))
    assert run.sleep(1000).active == ["late"]


@pytest.mark.parametrize("on_error", [OnError.INCIDENT, OnError.FAIL])
@pytest.mark.parametrize(("code", "handler"), [("E", "exact"), ("F", "any")])
def test_an_error_is_caught_inside_its_scope_first_and_only_once(on_error, code, handler):
    sub = element("subProcess", "sub", service("a"), service("b"), on(ANY_ERROR, "any"), on(ERROR, "exact"))
    xml = definitions(sub, boundary("sub", ERROR, "outside"), roots=ROOTS)
    run = drive(compile_process(xml, on_error=on_error).definition).fail("a", code, business=True, payload='{"n":1}')
    assert (run.active, run.variables) == ([handler], {"n": 1})
    assert run.fail(handler, "E", business=True).active == ["outside"]


def test_an_event_subprocess_catches_the_error_of_a_called_process_but_no_technical_one():
    called = {"child": process(element("endEvent", "end", ERROR))}
    assert drive(process(call("child"), on(ERROR, "h")), called=called).active == ["h"]
    assert drive(process(service("a"), on(ANY_ERROR, "h"))).fail("a").incidents == {"a": "Failed"}


@pytest.mark.parametrize(
    ("inside", "outside", "active"),
    [
        ("", "", ["after"]),
        ("", boundary("sub", LATE, "h"), ["h"]),
        ("", boundary("sub", ANY_ESCALATION, "any") + boundary("sub", LATE, "h", interrupting=False), ["after", "h"]),
        (on(ANY_ESCALATION, "near", interrupting=False), boundary("sub", LATE, "h"), ["after", "near"]),
        (on(LATE, "near", throw(LATE, "again")), on(LATE, "h"), ["h"]),
    ],
    ids=["uncaught", "interrupting", "exact-code", "nearest", "rethrown"],
)
def test_one_event_catches_an_escalation(inside, outside, active):
    sub = element("subProcess", "sub", chain(throw(LATE), service("after")), inside)
    assert drive(process(sub, outside)).active == active


@pytest.mark.parametrize("interrupting", [True, False])
def test_an_escalation_passes_through_calls(interrupting):
    called = {"middle": process(call("leaf")), "leaf": process(chain(service("a"), throw(LATE), element("task", "b")))}
    main = process(chain(call("middle"), service("next")), boundary("call", LATE, "h", interrupting=interrupting))
    run = drive(main, called=called)
    leaf = run.child("call").child("call").complete("a")
    assert (run.active, "b" in leaf.states) == ((["h"], False) if interrupting else (["h", "next"], True))


def test_compensation_undoes_completed_activities_once_and_waits():
    sub = element("subProcess", "sub", service("b"), undone("b"))
    line = chain(service("a", TWICE), sub, throw(COMPENSATE), throw(COMPENSATE, "again"), service("next"))
    run = drive(process(line, undone("a"), service("busy"), undone("busy"))).complete("a").complete("a").complete("b")
    assert run.active == ["busy", "undo-a", "undo-b"]
    assert run.complete("undo-a").active == ["busy", "undo-b"]
    assert run.complete("undo-b").active == ["busy", "next"]


def test_compensation_stays_in_its_subprocess_or_with_the_named_activity():
    sub = element("subProcess", "sub", chain(element("task", "c"), throw(COMPENSATE, "inner")), undone("c"))
    only_b = throw(element("compensateEventDefinition", activityRef="b"))
    run = drive(process(chain(element("task", "a"), element("task", "b"), sub, only_b), undone("a"), undone("b")))
    assert run.active == ["undo-c"]
    assert run.complete("undo-c").active == ["undo-b"]


def test_an_event_subprocess_compensates_its_outer_scope_without_what_it_interrupted():
    sub = element("subProcess", "sub", chain(element("task", "b"), element("endEvent", "end", ERROR)), undone("b"))
    run = drive(process(chain(element("task", "a"), sub), undone("a"), on(ERROR, "h", throw(COMPENSATE))))
    assert run.active == ["undo-a"]


def catch(name: str) -> str:
    return element("intermediateCatchEvent", name, SIGNAL)


def waiting(fabric: Triggered, run_id: int) -> list[str]:
    return sorted(each.node for each in fabric.live(run_id).tokens.values() if each.status is not Status.OPEN)


@pytest.mark.parametrize("entry_bytes", [limits.BYTES_PER_ADVANCE, 2000])
@triggered
async def test_a_signal_reaches_each_open_subscription_once(fabric: Triggered, entry_bytes, monkeypatch) -> None:
    await fabric.put("a", process(chain(catch("first"), catch("second")), on(SIGNAL, "h", interrupting=False)))
    await fabric.put("b", process(chain(element("startEvent", "start", SIGNAL), catch("later"))))
    runs = [await fabric.start("a") for _ in range(5)]
    assert (await fabric.publish("go")).receivers == (), "a message is no signal"
    monkeypatch.setattr(limits, "BYTES_PER_ADVANCE", entry_bytes)
    receipt = await fabric.publish("go", payload={"n": 1}, signal=True)
    await asyncio.sleep(5)
    assert receipt.buffered == (entry_bytes == 2000)
    assert [waiting(fabric, each) for each in runs] == [["h", "on-h", "second"]] * 5
    assert [(each.cause, waiting(fabric, each.id)) for each in await fabric.runs("b")] == [("signal", ["later"])]
    assert waiting(fabric, await fabric.start("a")) == ["first", "on-h"]
    assert not [name for name in fabric.records() if name.startswith(("message/", "payload/"))]


@triggered
async def test_a_thrown_signal_carries_its_inputs_and_misses_later_events(fabric: Triggered) -> None:
    await fabric.put("a", process(service("a"), boundary("a", SIGNAL, "h"), boundary("a", SIGNAL, "too-late")))
    await fabric.put("b", process(chain(throw(SIGNAL, "throw", inputs("n", "=1")), catch("later"))))
    listener, sender = await fabric.start("a"), await fabric.start("b", {"private": 2})
    assert (waiting(fabric, listener), visible_variables(fabric.live(listener))) == (["h"], {"n": 1})
    assert waiting(fabric, sender) == ["later"]
