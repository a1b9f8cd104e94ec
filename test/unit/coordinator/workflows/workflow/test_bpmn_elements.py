"""Each BPMN element on its normal path, when it is interrupted, and with an error."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

import pytest

from cloudless.errors import FailedPrecondition
from cloudless.testing.workflow.bpmn import compiled, definitions, element, flow, flows, service, text, timer
from cloudless.testing.workflow.workflows import DrivenRun, drive
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Timer
from cloudless.workflow.engine.model.run import Phase
from cloudless.workflow.engine.values import json_values

MINUTE_MS = 60_000
ROOTS = (
    element("error", "error", errorCode="E"),
    element("message", "message", element("zeebe:subscription", correlationKey="=key"), name="paid"),
)
MESSAGE = element("messageEventDefinition", messageRef="message")
ERROR = element("errorEventDefinition", errorRef="error")
START, END = element("startEvent", "start"), element("endEvent", "end")
INPUT = {"key": "k", "n": 2, "items": [1, 2], "time": "PT1M", "child": "Child_Process", "who": "alice"}
CHILD = compiled(definitions(START, service("work"), END, flows("start", "work", "end")))


def start(*contents: str, variables: dict | None = None, **request) -> DrivenRun:
    definition = compiled(definitions(*contents, roots=ROOTS))
    return drive(definition, INPUT if variables is None else variables, called={"child-process": CHILD}, **request)


def line(*contents: str, **options) -> DrivenRun:
    """Runs start, x, end."""
    return start(START, *contents, END, flows("start", "x", "end"), **options)


def mapping(direction: str, **sources: str) -> str:
    each = (
        element(f"zeebe:{direction}", source=source, target=name.replace("_", ".")) for name, source in sources.items()
    )
    return element("zeebe:ioMapping", "", *each)


def instances(*contents: str, sequential: bool = False) -> str:
    settings = element(
        "zeebe:loopCharacteristics",
        inputCollection="=items",
        inputElement="item",
        outputCollection="results",
        outputElement="=result",
    )
    return element("multiInstanceLoopCharacteristics", "", settings, *contents, isSequential=str(sequential).lower())


def subprocess(*contents: str, end: str = "") -> str:
    inner = element("startEvent", "s"), service("inner"), element("endEvent", "e", end), flows("s", "inner", "e")
    return element("subProcess", "x", *contents, *inner)


def call(*contents: str, **settings: str) -> str:
    return element("callActivity", "x", element("zeebe:calledElement", processId="=child", **settings), *contents)


def boundary(definition: str, **attributes: str) -> str:
    event = element("boundaryEvent", "b", definition, attachedToRef="x", **attributes)
    return event + service("handle") + flows("b", "handle")


@dataclass(frozen=True)
class Waiting:
    """An element x that waits. `finish` lets it complete; `fail` makes it fail, with a business error if it can."""

    xml: str
    finish: Callable[[DrivenRun], object]
    fail: Callable[[DrivenRun, bool], object] | None = None
    activity: bool = True


def completes(node: str, times: int = 1) -> Callable[[DrivenRun], object]:
    return lambda run: [run.complete(node, {"result": 1}) for _ in range(times)]


def fails(node: str) -> Callable[[DrivenRun, bool], object]:
    return lambda run, business: run.fail(node, "E", business=business)


LOOP = element("standardLoopCharacteristics", "", text("loopCondition", "=loopCounter < n"))
WAITING = {
    "service task": Waiting(service("x"), completes("x"), fails("x")),
    "send task": Waiting(service("x", tag="sendTask"), completes("x"), fails("x")),
    "business rule task": Waiting(service("x", tag="businessRuleTask"), completes("x"), fails("x")),
    "script task of a worker": Waiting(service("x", tag="scriptTask"), completes("x"), fails("x")),
    "user task": Waiting(element("userTask", "x"), completes("x"), fails("x")),
    "receive task": Waiting(element("receiveTask", "x", messageRef="message"), lambda run: run.deliver("x")),
    "subprocess": Waiting(subprocess(), completes("inner"), fails("inner")),
    "call activity": Waiting(
        call(),
        lambda run: run.child("x").complete("work"),
        lambda run, business: run.child("x").fail("work", "E", business=business),
    ),
    "parallel instances": Waiting(service("x", instances()), completes("x", 2), fails("x")),
    "sequential instances": Waiting(subprocess(instances(sequential=True)), completes("inner", 2), fails("inner")),
    "loop": Waiting(service("x", LOOP), completes("x", 2), fails("x")),
    "timer catch": Waiting(
        element("intermediateCatchEvent", "x", timer("PT1H")), lambda run: run.sleep(60 * MINUTE_MS), activity=False
    ),
    "message catch": Waiting(
        element("intermediateCatchEvent", "x", MESSAGE), lambda run: run.deliver("x"), activity=False
    ),
    "message throw": Waiting(service("x", MESSAGE, tag="intermediateThrowEvent"), completes("x"), fails("x"), False),
}


def each_of(which: Callable[[Waiting], object]):
    return pytest.mark.parametrize(
        "case", [pytest.param(each, id=name) for name, each in WAITING.items() if which(each)]
    )


@each_of(lambda case: True)
def test_element_waits_and_completes(case: Waiting) -> None:
    run = line(case.xml)
    assert (run.phase, run.incidents) == (Phase.RUNNING, {})
    assert "x" not in run.succeeded
    case.finish(run)
    assert (run.phase, run.succeeded[-2:]) == (Phase.SUCCEEDED, ["x", "end"])


@each_of(lambda case: case.activity)
@pytest.mark.parametrize("trigger", [timer("PT1M"), MESSAGE], ids=["timer", "message"])
@pytest.mark.parametrize("interrupting", [True, False])
def test_a_boundary_event_occurs(case: Waiting, trigger: str, interrupting: bool) -> None:
    run = line(case.xml, boundary(trigger, cancelActivity=str(interrupting).lower()))
    run.deliver("b", {"said": 1}) if trigger == MESSAGE else run.sleep(MINUTE_MS)
    assert run.input("handle").get("said") == (1 if trigger == MESSAGE else None)
    run.complete("handle")
    if not interrupting:
        case.finish(run)
    assert (run.phase, run.states["x"]) == (Phase.SUCCEEDED, "cancelled" if interrupting else "succeeded")
    assert all(each.run.done for each in run.runs.by_id.values())


@each_of(lambda case: case.activity)
def test_a_boundary_event_ends_with_its_activity(case: Waiting) -> None:
    run = line(case.xml, boundary(timer("PT1M")))
    case.finish(run)
    assert (run.sleep(MINUTE_MS).phase, run.states.get("handle")) == (Phase.SUCCEEDED, None)


@each_of(lambda case: True)
def test_terminate_event_cancels_the_element(case: Waiting) -> None:
    stop = element("endEvent", "stop", element("terminateEventDefinition"))
    run = line(case.xml, service("other"), stop, flows("start", "other", "stop")).complete("other")
    assert (run.phase, run.states["x"]) == (Phase.SUCCEEDED, "cancelled")


@each_of(lambda case: case.fail and case.activity)
@pytest.mark.parametrize("definition", [ERROR, element("errorEventDefinition")], ids=["by code", "any"])
def test_an_error_boundary_catches_only_business_errors(case: Waiting, definition: str) -> None:
    caught, stuck = line(case.xml, boundary(definition)), line(case.xml, boundary(definition))
    case.fail(caught, True)
    assert caught.active == ["handle"]
    case.fail(stuck, False)
    assert "handle" not in stuck.active
    assert any(each.incidents for each in stuck.runs.by_id.values())


@each_of(lambda case: case.fail)
def test_an_uncaught_error_is_an_incident_that_can_be_resolved(case: Waiting) -> None:
    run = line(case.xml)
    case.fail(run, True)
    (stuck,) = (each for each in run.runs.by_id.values() if each.incidents)
    stuck.send(events.Resolve(next(token.id for token in stuck.run.tokens.values() if token.incident)))
    case.finish(run)
    assert run.phase is Phase.SUCCEEDED


LINK = element("linkEventDefinition", name="over")
PASSING = {
    "task": element("task", "x"),
    "manual task": element("manualTask", "x"),
    "script task": element("scriptTask", "x", element("zeebe:script", expression="=n", resultVariable="m")),
    "none throw": element("intermediateThrowEvent", "x"),
    "published message": element("intermediateThrowEvent", "x", MESSAGE),
    "empty subprocess": element("subProcess", "x"),
    **{name: element(f"{name}Gateway", "x") for name in ("exclusive", "parallel", "inclusive")},
}


@pytest.mark.parametrize("xml", PASSING.values(), ids=PASSING)
def test_a_token_passes_through(xml: str) -> None:
    assert line(xml).succeeded == ["start", "x", "end"]


@pytest.mark.parametrize(
    ("xml", "variable"),
    [
        (element("intermediateCatchEvent", "x", timer("=time")), "time"),
        (element("intermediateCatchEvent", "x", MESSAGE), "key"),
        (element("receiveTask", "x", messageRef="message"), "key"),
        (element("intermediateThrowEvent", "x", MESSAGE), "key"),
        (element("serviceTask", "x", element("zeebe:taskDefinition", type="=who")), "who"),
        (service("x", instances()), "items"),
        (call(), "child"),
        (
            element("scriptTask", "x", element("zeebe:script", expression="=assert(n, n != null)", resultVariable="m")),
            "n",
        ),
        (service("x") + boundary(timer("=time")), "time"),
        (service("x") + boundary(MESSAGE), "key"),
    ],
    ids=lambda value: value[1:20],
)
def test_a_missing_variable_is_an_incident_until_it_is_set(xml: str, variable: str) -> None:
    run = line(xml, variables={name: value for name, value in INPUT.items() if name != variable})
    ((node, code),) = run.incidents.items()
    assert code == "ExpressionFailed"
    run.send(events.SetVariables(json_values.encode(INPUT))).send(events.Resolve(run.token(node).id))
    assert run.incidents == {}


def branches(tag: str, **attributes: str) -> tuple[str, ...]:
    """start, split, then a if n > 1, b if n > 2, or c; then join and end."""
    conditions = {"a": "=n > 1", "b": "=n > 2", "c": "=n = 0"}
    paths = (service(name) + flow("split", name, when) + flow(name, "join") for name, when in conditions.items())
    gateways = element(tag, "split", **attributes), element(tag, "join")
    return START, END, *gateways, *paths, flow("start", "split"), flow("join", "end")


@pytest.mark.parametrize(
    ("tag", "n", "taken"),
    [
        ("exclusiveGateway", 3, "a"),
        ("exclusiveGateway", 1, "c"),
        ("inclusiveGateway", 3, "ab"),
        ("inclusiveGateway", 2, "a"),
        ("inclusiveGateway", 1, "c"),
        ("parallelGateway", 1, "abc"),
    ],
)
def test_gateways_split_and_join(tag: str, n: int, taken: str) -> None:
    run = start(*branches(tag, **({} if tag == "parallelGateway" else {"default": "split-c"})), variables={"n": n})
    assert run.active == list(taken)
    for name in taken:
        assert "join" not in run.succeeded
        run.complete(name)
    assert (run.phase, run.succeeded.count("end")) == (Phase.SUCCEEDED, 1)


@pytest.mark.parametrize("tag", ["exclusiveGateway", "inclusiveGateway"])
def test_no_condition_holds(tag: str) -> None:
    assert start(*branches(tag), variables={"n": 1}).incidents == {"split": "NoEdgeTaken"}


@pytest.mark.parametrize(
    ("tag", "incidents"), [("inclusiveGateway", {}), ("parallelGateway", {"join": "JoinNeverCompletes"})]
)
def test_a_branch_is_interrupted_before_the_join(tag: str, incidents: dict) -> None:
    late = element("boundaryEvent", "late", timer("PT1M"), attachedToRef="b")
    run = start(*branches(tag), late, variables={"n": 3})
    for name in set(run.active) - {"b"}:
        run.complete(name)
    assert run.sleep(MINUTE_MS).incidents == incidents
    assert ("end" in run.succeeded) is not bool(incidents)


def test_the_first_event_after_an_event_based_gateway_wins() -> None:
    race = (
        START,
        element("eventBasedGateway", "race"),
        element("intermediateCatchEvent", "late", timer("=time")),
        element("receiveTask", "paid", messageRef="message"),
        flows("start", "race", "late") + flow("race", "paid"),
    )
    assert start(*race).sleep(MINUTE_MS).succeeded == ["start", "race", "late"]
    paid = start(*race).deliver("paid", {"sum": 5}).sleep(MINUTE_MS)
    assert (paid.succeeded, paid.variables["sum"]) == (["start", "race", "paid"], 5)
    assert start(*race).send(events.Cancel()).run.tokens == {}
    assert start(*race, variables={"key": "k"}).incidents == {"late": "ExpressionFailed"}


def test_links_and_conditional_flows_of_an_activity() -> None:
    run = start(
        START,
        element("task", "x"),
        element("intermediateThrowEvent", "throw", LINK),
        element("intermediateCatchEvent", "catch", LINK),
        END,
        flow("start", "x") + flow("x", "throw", "=n = 2") + flow("x", "end", "=n = 3") + flow("catch", "end"),
    )
    assert run.succeeded == ["start", "x", "throw", "catch", "end"]


def test_start_events() -> None:
    contents = (
        element("startEvent", "hourly", timer("R/PT1H", "timeCycle")),
        element("startEvent", "told", MESSAGE, mapping("output", m="=n + 1")),
        service("x"),
        flow("hourly", "x") + flow("told", "x"),
    )
    run = start(*contents, at=("told",))
    hourly, told = run.graph.definition.start_events
    assert (hourly.at, hourly.wait.timer, hourly.wait.time.text) == ("hourly", Timer.CYCLE, '"R/PT1H"')
    assert (told.at, told.wait.message.text, run.input("x")["m"]) == ("told", '"paid"', 3)
    assert start(*contents, at=("hourly",)).succeeded == ["hourly"]
    with pytest.raises(FailedPrecondition, match="only a message or a timer"):
        start(*contents)


def test_end_events() -> None:
    assert line(subprocess(end=ERROR), boundary(ERROR)).complete("inner").active == ["handle"]
    assert line(subprocess(end=ERROR)).complete("inner").incidents == {"e": "E"}
    (sent,) = line(subprocess(end=MESSAGE)).complete("inner").runs.published
    assert (sent.name, sent.key) == ("paid", "k")
    # A terminate event ends only its own scope.
    beside = service("beside") + flow("s", "beside")
    run = line(subprocess(beside, end=element("terminateEventDefinition"))).complete("inner")
    assert (run.states["beside"], run.succeeded[-2:]) == ("cancelled", ["x", "end"])


def test_a_cycle_repeats_beside_its_activity() -> None:
    run = line(service("x"), boundary(timer("R2/PT1M", "timeCycle"), cancelActivity="false"))
    assert run.sleep(10 * MINUTE_MS).active == ["handle", "handle", "x"]


def test_mappings_scope_variables() -> None:
    task = service("x", mapping("input", n="=n * 10", to_city="Oslo"), mapping("output", order_total="=sum + n"))
    run = line(task, variables={"n": 2, "order": {"id": 1}})
    assert run.input("x") == {"n": 20, "to": {"city": "Oslo"}, "order": {"id": 1}}
    assert run.complete("x", {"sum": 5}).variables == {"n": 2, "order": {"id": 1, "total": 25}}
    script = element("zeebe:script", expression="=n + 1", resultVariable="n")
    assert line(element("scriptTask", "x", script), variables={"n": 2}).variables == {"n": 3}
    assert line(element("scriptTask", "x", script, mapping("output", m="=n")), variables={"n": 2}).output == {
        "n": 2,
        "m": 3,
    }


def test_instances_collect_in_order_and_stop_at_their_condition() -> None:
    run = line(service("x", instances()), variables={"items": ["a", "b"]})
    first, second = (token for token in run.tokens("x") if token.attempt)
    assert run.input(second) == {"items": ["a", "b"], "item": "b", "loopCounter": 2, "result": None}
    assert run.complete(second, {"result": 2}).complete(first, {"result": 1}).variables == {
        "items": ["a", "b"],
        "results": [1, 2],
    }
    enough = text("completionCondition", "=numberOfCompletedInstances = 1")
    assert line(service("x", instances(enough))).complete("x").phase is Phase.SUCCEEDED
    assert line(service("x", instances()), variables={"items": []}).variables["results"] == []


def test_call_passes_the_declared_variables() -> None:
    run = line(call())
    assert run.child("x").variables == INPUT
    run.child("x").complete("work", {"extra": 1})
    assert run.variables["extra"] == 1
    run = line(call(mapping("input", m="=n"), propagateAllParentVariables="false", propagateAllChildVariables="false"))
    assert run.child("x").variables == {"m": 2}
    run.child("x").complete("work", {"extra": 1})
    assert (run.phase, run.variables) == (Phase.SUCCEEDED, INPUT)
    assert line(call(), variables={"child": "absent"}).incidents == {"x": "WorkflowNotFound"}


def test_retries_headers_and_assignments_of_camunda_8() -> None:
    headers = element("zeebe:taskHeaders", "", element("zeebe:header", key="to", value="=n"))
    run = line(service("x", headers, retries=2))
    assert run.graph.nodes["x"].work.headers == {"to": "=n"}
    assert run.fail("x").incidents == {}
    assert run.fail("x").incidents == {"x": "Failed"}
    people = element("zeebe:assignmentDefinition", assignee="=who", candidateUsers="bo, cy", candidateGroups='=["ops"]')
    token = line(element("userTask", "x", people)).token("x")
    assert (token.holder, token.candidates) == ("alice", ("bo", "cy", "group/ops"))


def test_camunda_7() -> None:
    marker = element("multiInstanceLoopCharacteristics", camunda__collection="${items}", camunda__elementVariable="it")
    parameter = element("camunda:inputOutput", "", text("camunda:inputParameter", "for ${who}", name="label"))
    passed = element("camunda:in", source="n", target="m"), element("camunda:out", source="extra", target="got")
    xml = definitions(
        START,
        element("serviceTask", "x", parameter, marker, camunda__type="external", camunda__topic="ship"),
        element("callActivity", "call", *passed, calledElement="Child_Process"),
        flow("start", "x", "${n == 2 && who != 'bo'}") + flow("x", "call"),
    )
    run = drive(compiled(xml), INPUT, called={"child-process": CHILD})
    assert run.token("x").task_type == "ship"
    assert run.input("x") == INPUT | {"it": 1, "loopCounter": 0, "label": "for alice"}
    child = run.complete("x").complete("x").child("call")
    assert child.variables == {"m": 2}
    child.complete("work", {"extra": 1, "other": 2})
    assert run.variables == INPUT | {"got": 1}


def test_an_input_mapping_into_an_object_passes_only_the_mapped_fields() -> None:
    order = {"id": 1, "total": 2, "card": "4111"}
    run = line(
        service("x", mapping("input", order_id="=order.id", order_sum="=order.total")), variables={"order": order}
    )
    assert run.input("x") == {"order": {"id": 1, "sum": 2}}
    assert run.complete("x", {}).output == {"order": order}


def test_the_assignee_and_candidates_of_flowable_apply():
    people = {"f__candidateGroups": "management", "f__assignee": "${who}"}
    token = line(element("userTask", "x", xmlns__f="http://flowable.org/bpmn", **people)).token("x")
    assert (token.holder, token.candidates) == ("alice", ("group/management",))
