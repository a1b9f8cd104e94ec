"""The workflow builder, and tests of workflows in virtual time."""

from __future__ import annotations

import inspect
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml

from cloudless.client import BusinessError, Expression, TaskError, WorkflowBuilder, WorkflowTest
from cloudless.client._authoring import runner, scenario
from cloudless.errors import InvalidArgument
from cloudless.testing.workflow import bpmn

HOUR_MS = 3_600_000
SUMMARY = {"type": "object", "required": ["text"], "properties": {"text": {"type": "string"}}}
APPROVED = {"load": {"output": {"rows": 3}}, "review": {"output": {"approved": True}}, "publish": {}}


def orders(prompt: str = "Describe") -> WorkflowBuilder:
    flow = WorkflowBuilder("orders")
    load = flow.job(
        "load",
        "etl:4",
        ["load", flow.run.date],
        retry={"maxRetries": 2, "delay": timedelta(minutes=1)},
        checks=[{"name": "grows", "cel": "output.rows >= previous.rows", "warn": True}],
    )
    summary = flow.ai("summary", "mock", f"{prompt} {load.output}", schema=SUMMARY, retry=1)
    review = flow.approval("review", ["user/alice"], timeout="24h")
    publish = flow.http(
        "publish", "http://reports.shop/", method="POST", body=summary.output, when=review.output.approved
    )
    load >> summary >> review >> publish
    return flow


def test_the_builder_writes_every_type_of_step() -> None:
    flow = WorkflowBuilder("all", namespace="shop", vars={"n": 0}, input_schema={"type": "object"})
    count = flow.set("count", {"n": flow.vars.n + 1}).then("again")
    flow.switch("again", (flow.vars.n < 3, count), (flow.vars.n > 3, "bad"), default="all-work")
    flow.fail("bad", "Miscounted")
    group = flow.group("all-work", next="done")
    each = group.worker("each", "double", for_each=flow.input.numbers, input=Expression("item"))
    middle = [
        group.job("job", "busybox:1", ["echo", "1e3"], env={"N": flow.vars.n}),
        group.form("form", {"type": "object"}, assignee="user/bob"),
        group.call("call", "other", input={"all": each.output}),
        group.publish("tell", "told", key="k", ttl="1m"),
    ]
    each >> middle >> group.wait("hear", message="told", key="k")
    flow.end("done")
    flow.returns(flow.vars.n)
    steps = yaml.safe_load(flow.to_yaml())["spec"]["steps"][3]["steps"]
    assert steps[0] == {
        "name": "each",
        "worker": {"type": "double"},
        "forEach": {"items": "${{ input.numbers }}"},
        "input": "${{ item }}",
    }
    assert steps[-1]["needs"] == ["job", "form", "call", "tell"]

    stubs = {"double": {"output": "${{ input * 2 }}"}, "all-work.job": {}, "all-work.form": {"output": {}}, "other": {}}
    result = WorkflowTest(flow).run({"numbers": [1, 2]}, stubs=stubs)
    assert (result.problems, result.output) == ([], 3)
    assert result.steps["all-work.call"]["input"] == {"all": [2, 4]}
    assert result.steps["all-work.job"]["input"]["containers"][0]["command"] == ["echo", "1e3"]
    assert result.messages == [{"name": "told", "key": "k", "payload": None}]


def test_a_problem_names_the_python_line() -> None:
    flow = WorkflowBuilder("bad")
    frame = inspect.currentframe()
    assert frame is not None
    flow.worker("fine")
    group = flow.group("outer")
    line = group.worker("inner", timeuot="1s") and frame.f_lineno
    with pytest.raises(InvalidArgument, match=rf"test_workflow_authoring.py:{line}: inner.*timeuot"):
        flow.to_yaml()


def test_python_operators_become_cel() -> None:
    order = Expression("input")["the order"]
    condition = ~((order.total - 1) * 2 > 10) | (order.name.startsWith("a") & (order.tags == ["x", None]))
    flow = WorkflowBuilder("operators")
    flow.set("only", {"value": condition, "left": 10 - (order.total - 1)})
    given = {"the order": {"total": 9, "name": "ab", "tags": ["x", None]}}
    assert WorkflowTest(flow).run(given).variables == {"value": True, "left": 2}
    with pytest.raises(TypeError, match="when="):
        bool(condition)


def test_retries_and_delays_pass_in_virtual_time() -> None:
    load = [{"error": "Unreachable"}, {"lost": True}, {"output": {"rows": 3}, "after": "2h"}]
    result = WorkflowTest(orders()).run(stubs={**APPROVED, "load": load}, previous={"load": {"rows": 9}})
    assert result.passed
    assert (result.steps["load"]["attempts"], result.elapsed_ms) == (3, 2 * HOUR_MS + 60_000)
    assert result.warnings == ["load: grows"]
    assert result.steps["publish"]["input"]["body"] == result.steps["summary"]["output"]


@pytest.mark.parametrize(
    ("stubs", "expect"),
    [
        ({"summary": {"mock": "failOnce"}}, {"steps": {"summary": {"attempts": 2, "state": "succeeded"}}}),
        ({"summary": {"mock": "offSchema"}}, {"phase": "Failed", "error": "AnswerOffSchema"}),
        ({"review": {"output": {"approved": False}}}, {"steps": {"publish": {"state": "skipped"}}}),
        ({"review": {"never": True}}, {"phase": "Failed", "steps": {"review": {"error": "Timeout"}}}),
        ({"review": {"output": {"approved": True}, "after": "2d"}}, {"phase": "Failed", "error": "Timeout"}),
        ({"publish": {"never": True}}, {"phase": "Failed", "error": "Timeout"}),
    ],
)
def test_outcomes(stubs: dict[str, Any], expect: dict[str, Any]) -> None:
    flow = orders()
    flow._steps[-1]._fields["timeout"] = "1m"
    assert WorkflowTest(flow).run(stubs=APPROVED | stubs, expect=expect).problems == []


def test_a_test_fails_and_says_why() -> None:
    test = WorkflowTest(orders())
    expect = {"steps": {"load": {"output": {"rows": 4}}, "lode": {"attempts": 1}, "review": {"attempts": True}}}
    assert test.run(stubs=APPROVED, expect=expect).problems == [
        "steps.load.output.rows: expected 4, got 3",
        'steps.lode: expected {"attempts":1}, got nothing',
        "steps.review.attempts: expected true, got 1",
    ]
    assert test.run(stubs={"load": {"error": "X"}}).problems == ['phase: expected "Succeeded", got "Failed"']
    assert "step load has no stub" in test.run().problems[0]
    assert "refused" in test.run(stubs=APPROVED | {"review": {"output": {"approved": "yes"}}}).problems[0]
    with pytest.raises(InvalidArgument, match="'lode' is not known"):
        test.run(stubs={"lode": {}})


def test_called_workflows_messages_and_functions() -> None:
    child = WorkflowBuilder("charge")
    card = child.worker("card", input=child.input, retry=1)
    card >> child.wait("paid", message="paid", key=child.input.id)
    parent = WorkflowBuilder("order")
    parent.call("pay", child, input=parent.input, catch=[{"codes": ["Declined"], "output": "declined"}])
    seen = []

    def charge(given: Any) -> None:
        seen.append(given)
        if len(seen) == 1:
            raise TaskError("busy")
        if given["id"] == 8:
            raise BusinessError("Declined")

    test = WorkflowTest(parent, child)
    messages = [
        {"name": "paid", "key": 6, "payload": "other"},
        {"name": "paid", "key": 7, "payload": "ok", "after": "1h"},
    ]
    result = test.run({"id": 7}, stubs={"charge/card": charge}, messages=messages)
    assert (result.output, result.elapsed_ms, seen) == ("ok", HOUR_MS, [{"id": 7}] * 2)
    assert test.run({"id": 8}, stubs={"card": charge}).output == "declined"
    assert test.run({"id": 9}, stubs={"card": charge}).phase == "Waiting"
    assert "give its file too" in WorkflowTest(parent).run().problems[0]


def test_an_endless_loop_fails_the_test(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "EVENTS_MAX", 50)
    flow = WorkflowBuilder("endless")
    flow.wait("pause", after="1d", loop={"while": "true"})
    assert "may loop without end" in WorkflowTest(flow).run().problems[0]


def test_a_bpmn_process(tmp_path: Path) -> None:
    generated = bpmn.generate(3, depth=2, races=False)
    (path := tmp_path / "process.bpmn").write_text(generated.xml)
    tasks = [node.id for node in bpmn.compiled(generated.xml).nodes if node.work]
    result = WorkflowTest(path).run(generated.input, stubs={name: {} for name in tasks})
    assert result.problems == []
    assert sum(step["state"] == "succeeded" for step in result.steps.values()) > 2


def test_an_incident_ends_the_test() -> None:
    flow = WorkflowBuilder("stuck", on_error="Incident")
    flow.worker("work")
    expect = {"phase": "Incident", "error": "Broken", "steps": {"work": {"state": "incident"}}}
    assert WorkflowTest(flow).run(stubs={"work": {"error": "Broken"}}, expect=expect).problems == []


def test_two_runs_are_compared_by_their_normalised_outputs() -> None:
    def run(flow: WorkflowBuilder, output: Any) -> Any:
        return WorkflowTest(flow).run(stubs=APPROVED | {"publish": {"output": output}})

    first = run(orders(), {"id": "8c5f6a52-0c0e-4f0b-9d57-0a2b6f1c3d4e", "at": "on  2030-01-01T00:00:00Z", "n": 1})
    same = {"n": 1.0, "at": "on 2031-05-06T07:08:09.5+02:00\n", "id": "11111111-2222-4333-8444-555555555555"}
    assert run(orders(), same).differences(first) == []
    other = run(orders("Explain"), same | {"n": 2})
    paths = [line.partition(":")[0] for line in other.differences(first.to_dict())]
    assert paths == ["output.n", "steps.summary.output.text", "steps.publish.output.n"]
    assert other.differences(first, ignore=["*.n", "steps.summary"]) == []


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("input: 1\nstub: {}", "t.yaml:2: .*unknown field `stub`"),
        ("stubs:\n  a: {}\n  b:\n    outptu: 1", "t.yaml:4: stubs.b: .*outptu"),
        ("stubs:\n  a: [{}, {after: soon}]", "t.yaml:2: stubs.a: the value is not a duration"),
        ("stubs:\n  a: {output: 1, error: X}", "only one of"),
        ("expect:\n  steps:\n    a: {stat: x}", "t.yaml:3: expect.steps.a: "),
        ("{}\n---\nmessages:\n- {key: 1}", r"t.yaml:4: messages\[0\]: .*name"),
        ("", "has no test"),
    ],
)
def test_a_wrong_test_file_names_the_line(text: str, message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        scenario.read(text.encode(), "t.yaml")


def test_the_builder_infers_needs_and_has_items_sensors_and_exit_steps() -> None:
    flow = WorkflowBuilder("w", bucket="lake", outcome="LastSteps", on_failure=[{"channel": "ops"}])
    look = flow.worker("look", sensor={"until": Expression("output").size() > 0}, pool="db", start_timeout="1m")
    part = flow.job("part", "etl:1", [f"--part={flow.item}"], for_each=look.output, skip_on=["Empty"])
    merge = flow.job("merge", "etl:1", files=[part])
    flow.group("report").set("note", {"n": merge.output})
    flow.on_exit.set("clean", {"phase": flow.run.phase, "state": merge.state})
    steps = yaml.safe_load(flow.to_yaml())["spec"]["steps"]
    assert [each.get("needs") for each in steps] == [None, ["look"], ["part"], ["merge"]]
    stubs = {"look": [{"output": []}, {"output": [1, 2]}], "part": {}, "merge": {"output": 3}}
    result = WorkflowTest(flow).run(stubs=stubs)
    assert (result.variables, result.elapsed_ms) == ({"n": 3, "phase": "Succeeded", "state": "succeeded"}, 60_000)
