"""Definitions within the limits of size whose many parts together would keep a coordinator busy."""

from __future__ import annotations

import json

import pytest

from cloudless.core.spec import Metadata
from cloudless.resources.workflow.compiler import Compiled, compile_workflow
from cloudless.resources.workflow.model import StepCheck, SwitchCase, WorkerStep, WorkflowBpmn, WorkflowSpec
from cloudless.resources.workflow.model import WorkflowStep as Step
from cloudless.testing.workflow.bpmn import compiled, definitions, element, service
from cloudless.testing.workflow.workflows import drive
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.values import budget
from cloudless.workflow.expressions.feel.parser import parse

WORKER = WorkerStep("t")


def of_steps(*steps: Step) -> Compiled:
    return compile_workflow(Metadata("w", "default"), WorkflowSpec(steps=steps))


def of_process(*contents: str, root: str = "") -> Compiled:
    spec = WorkflowSpec(bpmn=WorkflowBpmn(definitions(*contents, roots=[root])))
    return compile_workflow(Metadata("w", "default"), spec)


@pytest.fixture
def small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(budget, "COST_MAX", 20_000)
    monkeypatch.setattr(limits, "COST_MAX", 30_000)


@pytest.mark.usefixtures("small_limits")
@pytest.mark.parametrize(
    ("field", "text"),
    [
        ("when", f"[NUMBER{',1' * 100}] == []"),
        ("when", "''.matches('a{900}NUMBER')"),
        ("output_schema_json", '{"title": "NUMBER", "allOf": [{}, {}]}'),
    ],
    ids=["cel", "pattern", "schema"],
)
def test_different_expressions_and_schemas_add_up_and_equal_ones_do_not(field: str, text: str) -> None:
    def compile_with(numbers: list[int]) -> Compiled:
        texts = (text.replace("NUMBER", str(number)) for number in numbers)
        return of_steps(*(Step(f"s{at}", worker=WORKER, **{field: each}) for at, each in enumerate(texts)))

    assert compile_with([1] * 40).violations == ()
    (violation,) = compile_with(list(range(40))).violations
    assert "too much work" in violation.message


@pytest.mark.usefixtures("small_limits")
def test_the_expressions_of_a_process_and_the_uses_of_a_message_add_up() -> None:
    scripts = (element("zeebe:script", expression=f"=[{n}{',a' * 100}]", resultVariable="x") for n in range(40))
    tasks = (element("scriptTask", f"t{n}", each) for n, each in enumerate(scripts))
    assert "too much work" in of_process(*tasks).violations[0].message
    receivers = (element("receiveTask", f"t{n}", messageRef="m") for n in range(40))
    message = element("message", "m", "<a/>" * 1000, name="m")
    assert "too much work" in of_process(*receivers, root=message).violations[0].message


def test_a_computed_start_message_has_a_short_name() -> None:
    start = element("startEvent", "s", element("messageEventDefinition", messageRef="m"))
    (violation,) = of_process(start, root=element("message", "m", name=f'="{"x" * 300}"')).violations
    assert "message name" in violation.message


def test_a_long_key_is_not_copied_for_each_value_below_it() -> None:
    (violation,) = of_steps(Step("a", worker=WORKER, input_json=json.dumps({"k" * 100_000: ["${{ + }}"]}))).violations
    assert len(violation.path) < 200


@pytest.mark.usefixtures("small_limits")
def test_the_expressions_of_one_step_add_up() -> None:
    test = "input.all(a, input.all(b, true))"
    checks = Step("a", set_json='{"x": 1}', checks=tuple(StepCheck(f"c{n}", test, warn=True) for n in range(40)))
    switch = Step("a", switch=(SwitchCase(f"!{test}", "b"),) * 40)
    for steps in ([checks], [switch, Step("b", worker=WORKER)]):
        assert drive(of_steps(*steps).definition, list(range(20))).incidents == {"a": "TooMuchWork"}


@pytest.mark.usefixtures("small_limits")
def test_copies_of_a_large_variable_add_up() -> None:
    copies = (element("zeebe:input", source="=x", target="x") for _ in range(100))
    process = compiled(definitions(service("a", element("zeebe:ioMapping", "", *copies))))
    assert drive(process, {"x": "x" * 100_000}).incidents == {"a": "TooMuchWork"}


def test_few_long_expressions_stay_in_memory() -> None:
    short, *long = "1", *(f"{number}{' ' * 1000}" for number in range(100))
    first = [parse(text) for text in (short, *long)]
    assert (parse(short) is first[0], parse(long[0]) is first[1]) == (True, False)
