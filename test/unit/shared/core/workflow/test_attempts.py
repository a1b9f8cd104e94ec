"""Attempts of a step: leases, retries, timeouts, results, checks, catches, hooks and calls."""

import pytest

from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.testing.workflow.workflows import cel, const, dag, drive, flow, step, task
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Catch, Check, Executor, Hook, Kind, OnError, Retry, Timer, Wait, Work
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import Phase, Status

CALL, INCIDENT = Executor.CALL, OnError.INCIDENT
POSITIVE = (Check("positive", cel("output > 0")),)


def one(**fields):
    return drive(dag(task("a", **fields)))


def test_the_backoff_grows_to_its_limit_and_the_step_key_stays():
    run = one(retry=Retry(4, 1000, 300, 10_000))
    key = run.run.step_key(run.token("a"))
    for delay_ms in (1000, 3000, 9000, 10_000):
        assert run.fail("a").sleep(delay_ms - 1).active == []
        assert run.sleep(1).active == ["a"]
        assert run.run.step_key(run.token("a")) == key
    assert run.fail("a").phase is Phase.FAILED


def test_a_worker_can_replace_the_retries_and_the_delay():
    run = one().fail("a", retries=1, delay_ms=500)
    assert (run.sleep(499).active, run.sleep(1).active) == ([], ["a"])
    assert run.fail("a").phase is Phase.FAILED


def test_a_business_error_is_not_retried():
    assert one(retry=Retry(3)).fail("a", business=True).phase is Phase.FAILED


def test_each_attempt_has_its_own_timeout():
    run = one(retry=Retry(1), timeout_ms=1000)
    assert (run.sleep(999).token("a").attempt, run.sleep(1000).token("a").attempt) == (1, 2)
    assert run.sleep(1).run.header.failure.code == "Timeout"


def test_the_timeout_of_the_run_cancels_its_steps():
    run = drive(dag(task("a"), timeout_ms=1000)).sleep(1000)
    assert (run.phase, run.states) == (Phase.FAILED, {"a": "cancelled"})


def test_a_lease_excludes_other_workers_until_it_ends_and_its_end_uses_no_retry():
    run = one()
    token = run.token("a").id
    run.send(events.Lease(token, "w1", 1000))
    with pytest.raises(FailedPrecondition, match="not waiting for a worker"):
        run.send(events.Lease(token, "w2", 1000))
    assert run.sleep(900).send(events.Renew(token, 1, 1000)).sleep(999).token("a").holder == "w1"
    assert (run.sleep(1).token("a").status, run.token("a").attempt) == (Status.QUEUED, 2)
    with pytest.raises(FailedPrecondition, match="has ended"):
        run.send(events.Renew(token, 1, 1000))


def test_the_first_result_counts_even_from_a_lost_attempt():
    run = drive(dag(task("a"), task("b"), result=cel("steps.a.output")))
    first = run.token("a")
    second = run.send(events.Lose(first.id, 1, "gone")).token("a")
    with pytest.raises(FailedPrecondition):
        run.fail(first)
    with pytest.raises(FailedPrecondition):
        run.send(events.Complete(first.id, 3))
    run.complete(first, "first")
    with pytest.raises(NotFound):
        run.complete(second, "second")
    assert run.complete("b").output == "first"
    assert [record.attempt for record in run.records(Type.ATTEMPT_SUCCEEDED, "a")] == [1]


def test_a_result_that_failed_its_check_is_not_accepted_again_and_its_attempt_number_is_not_reused():
    run = one(checks=POSITIVE, on_error=INCIDENT)
    first = run.token("a")
    run.send(events.Lose(first.id, 1, "gone")).complete(first, 0).send(events.Resolve(first.id))
    assert run.token("a").attempt == 3
    with pytest.raises(FailedPrecondition):
        run.complete(first, 0)
    assert run.complete("a", 1).phase is Phase.SUCCEEDED


def test_a_step_that_runs_again_after_a_failed_check_has_its_boundary_events():
    boundary = step("w", Kind.WAIT, host="a", wait=Wait(Timer.AFTER, const("1s")))
    run = drive(flow(task("a", checks=POSITIVE, on_error=INCIDENT), boundary)).complete("a", 0)
    assert run.send(events.Resolve(run.token("a").id)).sleep(1000).states["a"] == "cancelled"


def test_a_check_warns_or_fails_without_a_retry():
    checks = (*POSITIVE, Check("big", cel("output > 9"), warn=True), Check("new", const(False), needs_previous=True))
    run = one(checks=checks).complete("a", 1)
    assert (run.phase, run.run.header.warnings) == (Phase.SUCCEEDED, 1)
    assert one(checks=checks, retry=Retry(2)).complete("a", None).run.header.failure.code == "CheckFailed"


def test_an_invalid_output_fails_the_attempt_but_a_user_may_correct_a_form():
    assert one(schema='{"type":"string"}', retry=Retry(1)).complete("a", 1).token("a").attempt == 2
    run = one(schema='{"type":"string"}', executor=Executor.HUMAN)
    with pytest.raises(InvalidArgument, match="schema"):
        run.complete("a", 1)
    assert run.complete("a", "").phase is Phase.SUCCEEDED


def test_losses_become_an_incident_at_once_or_at_their_limit():
    for run, losses in ((one(incident_on_loss=True), 1), (one(), limits.LOSSES_MAX)):
        for _ in range(losses):
            run.send(events.Lose(run.token("a").id, 0, "gone"))
        assert run.incidents == {"a": "Lost"}


@pytest.mark.parametrize(("code", "active"), [("A", ["x"]), ("B", ["y"])])
def test_a_catch_of_the_code_comes_before_a_catch_of_all(code, active):
    catches = Catch(to="y"), Catch(("A",), to="x")
    run = drive(flow(task("a", catches=catches, retry=Retry(1)), task("x"), task("y")))
    assert run.fail("a", code).active == ["a"]
    assert run.fail("a", code).active == active


def test_a_catch_can_stand_in_for_the_output():
    run = drive(dag(task("a", catches=(Catch(output=cel("error.code")),)), result=cel("steps.a.output")))
    assert run.fail("a", "Boom").output == "Boom"


def test_a_tolerated_failure_does_not_fail_the_run():
    run = one(on_error=OnError.CONTINUE).fail("a")
    assert (run.phase, run.states) == (Phase.SUCCEEDED, {"a": "failed"})


@pytest.mark.parametrize(("business", "active", "incidents"), [(True, ["x"], {}), (False, [], {"a": "E"})])
def test_on_error_incident_lets_only_business_errors_reach_the_scope_catch(business, active, incidents):
    scope = step("s", Kind.SCOPE, starts=("a",), catches=(Catch(("E",), to="x"),))
    run = drive(flow(scope, task("a", scope="s", on_error=INCIDENT), task("x"))).fail("a", "E", business=business)
    assert (run.active, run.incidents) == (active, incidents)


def test_a_scope_is_retried_from_its_start_under_new_step_keys():
    scope = step("s", Kind.SCOPE, dag=True, keeps_steps=True, retry=Retry(1))
    run = drive(dag(scope, task("a", scope="s"), task("b", scope="s", needs=("a",))))
    key = run.run.step_key(run.token("a"))
    assert run.complete("a").fail("b").active == ["a"]
    assert run.run.step_key(run.token("a")) != key


def test_a_hook_outlives_the_run_and_cannot_change_it():
    tell = task("tell", hidden=True, work=Work(Executor.BUILTIN, const("notify"), cel("event.type")), retry=Retry(1))
    run = drive(dag(task("a", hooks=(Hook(("offered", "succeeded"), "tell"),), retry=Retry(1)), tell))
    run.fail("a").complete("a")
    assert [run.input(token) for token in run.tokens("tell")] == ["offered", "succeeded"]
    assert not run.fail("tell").fail("tell").run.done
    assert (run.complete("tell").run.done, run.phase) == (True, Phase.SUCCEEDED)


def calling(child, **fields):
    return drive(flow(task("child", executor=CALL, **fields), task("x"), merge=True), {"n": 1}, called={"child": child})


def test_a_call_passes_its_input_and_takes_the_output():
    run = calling(dag(task("a"), result=cel("{'m': input.n + steps.a.output}")), merge=True)
    run.child("child").complete("a", 2)
    assert run.variables == {"n": 1, "m": 3}


def test_a_call_that_times_out_cancels_its_run_and_a_retry_starts_another():
    run = calling(dag(task("a")), timeout_ms=1000, retry=Retry(1))
    first = run.child("child")
    second = run.sleep(1000).child("child")
    assert (first.phase, second.phase) == (Phase.CANCELLED, Phase.RUNNING)
    run.send(events.Cancel())
    assert second.phase is Phase.CANCELLED


@pytest.mark.parametrize("caught", [True, False])
def test_a_business_error_reaches_a_caller_that_catches_it(caught):
    run = calling(dag(task("a", on_error=INCIDENT)), catches=(Catch(("E" if caught else "F",), to="x"),))
    child = run.child("child").fail("a", "E", business=True)
    assert (run.active, child.incidents) == ((["x"], {}) if caught else (["child"], {"a": "E"}))


def test_a_call_of_a_missing_workflow_fails():
    assert one(executor=CALL).run.header.failure.code == "WorkflowNotFound"


@pytest.mark.parametrize(("behind_ms", "shorter_ms"), [(8000, 0), (3_600_000, 3_600_000)])
def test_a_coordinator_whose_clock_is_a_little_behind_grants_a_full_lease(behind_ms, shorter_ms):
    run = one()
    start_ms, run.runs.now_ms = run.runs.now_ms, run.runs.now_ms - behind_ms
    assert run.send(events.Lease(run.token("a").id, "w", 3000)).token("a").due_ms == start_ms + 3000 - shorter_ms
