"""What operators do: cancel, resolve, set variables, move and rerun."""

import pytest

from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.testing.workflow.workflows import cel, const, dag, drive, flow, step, task
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Assignment, Executor, Kind, OnError, Timer, Wait, Work
from cloudless.workflow.engine.model.run import Phase

CHAIN = dag(task("a"), task("b", needs=("a",)), task("c", needs=("b",)), task("d"))
NESTED = flow(step("s", Kind.SCOPE, "b", starts=("a",)), task("a", scope="s"), task("b"))


def test_a_cancellation_can_be_repeated_but_changes_no_other_outcome():
    run = drive(CHAIN).send(events.Cancel("why")).send(events.Cancel("again"))
    assert (run.run.header.failure.message, run.states) == ("why", {"a": "cancelled", "d": "cancelled"})
    with pytest.raises(FailedPrecondition, match="has ended"):
        drive(dag(task("a"))).complete("a").send(events.Cancel())


@pytest.mark.parametrize(
    ("action", "state", "active"), [("retry", "running", ["a"]), ("skip", "skipped", ["b"]), ("fail", "failed", [])]
)
def test_an_incident_is_retried_skipped_or_failed(action, state, active):
    run = drive(flow(task("a", "b", on_error=OnError.INCIDENT), task("b"))).fail("a")
    token = run.token("a")
    with pytest.raises(FailedPrecondition):
        run.complete(token)
    run.send(events.Resolve(token.id, action))
    assert (run.states["a"], run.active) == (state, active)
    with pytest.raises((FailedPrecondition, NotFound)):
        run.send(events.Resolve(token.id, action))


MISSING = cel("vars.x")


@pytest.mark.parametrize(
    "fields",
    [
        {"when": cel("vars.x == 'x'")},
        {"inputs": (Assignment(MISSING, ("y",)),)},
        {"work": Work(Executor.WORKER, MISSING)},
        {"outputs": (Assignment(MISSING, ("y",)),)},
    ],
)
def test_an_incident_repeats_the_stage_that_failed_and_no_earlier_one(fields):
    run, completions = drive(dag(task("a", on_error=OnError.INCIDENT, **fields))), 0
    while not run.phase.finished:
        if run.incidents:
            run.send(events.SetVariables('{"x":"x"}')).send(events.Resolve(run.token("a").id))
        else:
            completions += bool(run.complete("a"))
    assert (run.phase, completions, run.variables["x"]) == (Phase.SUCCEEDED, 1, "x")


def test_a_variable_goes_to_the_nearest_scope_that_has_it():
    run = drive(NESTED)
    run.send(events.SetVariables('{"x":1}', run.token("s").id, local=True))
    run.send(events.SetVariables('{"x":2,"y":3}', run.token("a").id))
    assert (run.input("a"), run.variables) == ({"x": 2, "y": 3}, {"y": 3})
    with pytest.raises(InvalidArgument):
        run.send(events.SetVariables("[]"))


def test_a_token_moves_out_of_a_scope_and_back_in():
    run = drive(NESTED)
    run.send(events.Move((run.token("a").id,), ("b",)))
    assert (run.active, run.states["s"]) == (["b"], "cancelled")
    assert run.send(events.Move((run.token("b").id,), ("a",))).complete("a").active == ["b"]
    assert run.send(events.Move((run.token("b").id,))).phase is Phase.CANCELLED


def test_a_run_whose_step_was_cancelled_does_not_succeed_until_it_is_rerun():
    run = drive(CHAIN)
    assert run.send(events.Move((run.token("a").id,))).complete("d").phase is Phase.FAILED
    assert run.send(events.Rerun()).complete("a").complete("b").complete("c").phase is Phase.SUCCEEDED


def test_retries_can_be_set_for_tasks_only():
    run = drive(dag(task("a"), step("w", Kind.WAIT, wait=Wait(Timer.AFTER, const("1s")))))
    assert run.send(events.SetRetries(run.token("a").id, 1)).fail("a").active == ["a", "w"]
    with pytest.raises(FailedPrecondition):
        run.send(events.SetRetries(run.token("w").id, 1))


def test_a_rerun_repeats_what_failed_under_new_step_keys():
    run = drive(CHAIN).complete("a").complete("d")
    key = run.run.step_key(run.token("b"))
    assert run.fail("b").send(events.Rerun()).active == ["b"]
    assert run.run.step_key(run.token("b")) != key
    assert run.complete("b").complete("c").succeeded == ["a", "d", "b", "c"]
    with pytest.raises(FailedPrecondition, match="no step of the run failed"):
        run.send(events.Rerun())


@pytest.mark.parametrize(("downstream", "active"), [(True, ["a", "d"]), (False, ["a", "b", "d"])])
def test_a_rerun_in_a_live_run_cancels_the_steps_that_it_repeats(downstream, active):
    assert drive(CHAIN).complete("a").send(events.Rerun(("a",), downstream)).active == active


def test_a_failure_that_is_not_rerun_still_fails_the_run():
    run = drive(CHAIN).fail("a").fail("d").send(events.Rerun(("d",))).complete("d")
    assert (run.phase, run.run.header.failure.node) == (Phase.FAILED, "a")


def test_a_flow_is_rerun_from_the_top_level_step_that_failed():
    assert drive(NESTED).fail("a").send(events.Rerun()).active == ["a"]
    assert drive(NESTED).fail("a").send(events.Rerun(("b", "b"))).active == ["b"]
    with pytest.raises(InvalidArgument, match="top-level"):
        drive(NESTED).fail("a").send(events.Rerun(("a",)))
