"""Each limit gives a refusal or an incident, and no change of a run exceeds what a log entry can hold."""

import pytest

from cloudless.coordinator.etcd.layout import ENTRY_BYTES_MAX
from cloudless.errors import InvalidArgument, ResourceExhausted
from cloudless.testing.workflow.workflows import Runs, cel, const, dag, drive, flow, step, task
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import (
    Assignment,
    Each,
    Executor,
    Hook,
    Kind,
    Loop,
    Publish,
    Timer,
    Wait,
    Work,
)
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import Phase
from cloudless.workflow.engine.values import json_values

LARGE = "x" * (limits.VALUE_BYTES_MAX - 1000)
ENDLESS = {
    "cycle": flow(step("a", Kind.ROUTE, "a")),
    "loop": dag(step("a", Kind.SET, loop=Loop())),
    "timer": flow(step("a", Kind.WAIT, "a", wait=Wait(Timer.UNTIL, const("2000-01-01T00:00:00Z")))),
}


def unsettled(definition, run_input=None):
    runs = Runs(settles=False)
    runs.publish("main", definition)
    return runs.start("main", run_input)


def sets(count):
    return tuple(Assignment(cel("input"), (f"v{number}",)) for number in range(count))


@pytest.mark.parametrize("text", [f'"{"x" * limits.VALUE_BYTES_MAX}"', "[" * 65 + "]" * 65, "[" * 100_000, "NaN"])
def test_a_value_beyond_the_limits_is_refused(text):
    with pytest.raises(InvalidArgument, match="the output"):
        json_values.canonical(text, "the output")


def test_variables_and_outputs_beyond_1_mib_are_an_incident_or_refused():
    run = drive(dag(*map(task, "abcde")))
    for each in "abcde":
        run.complete(each, LARGE)
    assert run.incidents == {"e": "VariablesTooLarge"}
    with pytest.raises(ResourceExhausted, match="1 MiB"):
        run.send(events.SetVariables(json_values.encode({"v": LARGE})))
    assert run.send(events.Resolve(run.token("e").id, "skip")).phase is Phase.SUCCEEDED


def test_the_inputs_of_tasks_are_limited_together():
    work = Work(Executor.WORKER, const("t"), cel("input"))
    run = drive(dag(task("a", work=work, each=Each(const(34)))), LARGE)
    assert run.incidents == {"a": "RunTooLarge"}


def test_too_many_tokens_and_too_many_items_are_incidents():
    assert drive(flow(step("a", Kind.ROUTE, "a", "a"))).incidents == {"a": "TooManyTokens"}
    assert drive(dag(task("a", each=Each(const(limits.ITEMS_MAX + 1))))).incidents == {"a": "TooManyItems"}


@pytest.mark.slow
@pytest.mark.parametrize("name", ENDLESS)
def test_an_endless_loop_is_throttled_and_becomes_an_incident(name, monkeypatch):
    monkeypatch.setattr(limits, "STEPS_MAX", 20 if name == "timer" else 3000)
    run = unsettled(ENDLESS[name])
    for _ in range(2):  # to resolve the incident renews the budget
        while not run.incidents:
            steps = run.run.header.steps
            assert run.runs.turn(2**60)
            assert run.run.header.steps - steps <= limits.MOVES_PER_ADVANCE
            assert run.incidents or run.run.header.wake_ms == run.runs.now_ms + limits.PAUSE_MS
        assert run.incidents == {"a": "TooManySteps"}
        run.send(events.Resolve(run.token("a").id))
    assert run.send(events.Cancel()).run.done


def test_a_paused_run_keeps_results_and_its_turn():
    run = unsettled(flow(step("f", Kind.ROUTE, "a", "spin"), task("a"), step("spin", Kind.ROUTE, "spin")))
    wake_ms, run.runs.now_ms = run.run.header.wake_ms, run.runs.now_ms + 5
    assert run.complete("a").run.header.wake_ms == wake_ms
    run.runs.turn()
    assert run.states["a"] == "succeeded"


def test_recursion_ends_in_an_incident_and_a_cancellation_reaches_every_level():
    run = drive(dag(task("main", executor=Executor.CALL)))
    runs = list(run.runs.by_id.values())
    assert (len(runs), runs[-1].incidents) == (limits.CALL_DEPTH_MAX + 1, {"main": "CallTooDeep"})
    run.send(events.Cancel())
    assert all(each.run.done for each in runs)


@pytest.mark.parametrize(("limit", "value"), [("LIVE_RUNS_MAX", 2), ("LIVE_BYTES_MAX", 1000)])
def test_a_full_fabric_refuses_new_runs_until_one_ends(limit, value, monkeypatch):
    first = drive(dag(task("a")))
    second = first.runs.start("main")
    monkeypatch.setattr(limits, limit, value)
    with pytest.raises(ResourceExhausted, match="limit of live runs"):
        first.runs.start("main")
    first.complete("a"), second.complete("a")
    assert first.runs.start("main").active == ["a"]


def test_a_run_that_grows_in_a_full_fabric_gets_an_incident(monkeypatch):
    run = drive(dag(task("a")))
    monkeypatch.setattr(limits, "LIVE_BYTES_MAX", 10_000)
    assert run.complete("a", LARGE).incidents == {"a": "LiveRunsTooLarge"}


def test_a_step_that_would_write_too_much_at_once_is_an_incident():
    publish = Publish(const("m"), payload=cel("input"))
    run = drive(dag(step("a", Kind.SET, outputs=sets(4), publish=publish)), '"' * 130_000)
    assert run.runs.entry_bytes_max < ENTRY_BYTES_MAX
    assert run.incidents == {"a": "ChangeTooLarge"}


def test_large_tokens_are_written_in_several_entries():
    people = const([f"user/{number}@a-long-name-of-a-department.example.com" for number in range(100)])
    run = drive(dag(task("a", work=Work(Executor.HUMAN, const("form"), candidates=(people,)), each=Each(const(400)))))
    assert len(run.active) == 400
    assert run.runs.entry_bytes_max < ENTRY_BYTES_MAX


def test_a_cancellation_fits_into_an_entry_whatever_hooks_it_fires():
    tell = task("tell", hidden=True, work=Work(Executor.BUILTIN, const("lineage"), const("x" * 8000)))
    run = drive(dag(tell, *(task(f"t{number}", hooks=(Hook(("cancelled",), "tell"),)) for number in range(900))))
    assert run.send(events.Cancel()).runs.entry_bytes_max < ENTRY_BYTES_MAX
    assert len(run.tokens("tell")) + len(run.records(Type.HOOK_FAILED)) == 900


def test_an_answer_that_does_not_fit_is_refused_and_its_task_stays_open(monkeypatch):
    run = drive(dag(task("a", executor=Executor.HUMAN)))
    monkeypatch.setattr(limits, "RUN_BYTES_MAX", 1000)
    with pytest.raises(ResourceExhausted) as refused:
        run.complete("a", "x" * 2000)
    assert refused.value.reason == "RunTooLarge"
    assert run.complete("a", "short").phase is Phase.SUCCEEDED
