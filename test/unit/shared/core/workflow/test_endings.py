"""How steps and runs end: skips, the outcome, the two time limits, exit steps and the notification of a failure."""

import pytest

from cloudless.errors import FailedPrecondition
from cloudless.notifications.tasks import task_message
from cloudless.testing.workflow.manifests import JOB, WORKER, listed, parsed, workflow
from cloudless.testing.workflow.workflows import drive
from cloudless.workflow.engine.advance import advance
from cloudless.workflow.engine.model import events

TIDY = listed(
    f"tidy, {WORKER}, input: " + '"${{ [run.phase, run.error == null ? 0 : run.error.code, steps.a.state] }}"'
)


@pytest.mark.parametrize("order", [("", ", needs: [a]"), (", next: b", "")], ids=["needs", "next"])
@pytest.mark.parametrize(
    ("end", "seen"),
    [
        (lambda run: run.complete("a").complete("b", 7), ["Succeeded", 0, "succeeded"]),
        (lambda run: run.fail("a", "Boom"), ["Failed", "Boom", "failed"]),
        (lambda run: run.sleep(60_000), ["Failed", "Timeout", "cancelled"]),
        (lambda run: run.send(events.Cancel()), ["Cancelled", "Cancelled", "cancelled"]),
    ],
)
def test_exit_steps_run_after_any_end(order, end, seen):
    run = end(drive(workflow(f"a, {WORKER}{order[0]}", f"b, {WORKER}{order[1]}", timeout="1m", onExit=TIDY)))
    assert (run.phase, run.active, run.input("tidy")) == ("Running", ["tidy"], seen)
    assert run.complete("tidy", 1).phase == seen[0]
    assert seen[1] or run.output == 7


def test_a_failed_exit_step_fails_the_run_and_a_rerun_repeats_only_it():
    run = drive(workflow(f"a, {WORKER}", onExit=TIDY)).complete("a", 7).fail("tidy")
    assert (run.phase, run.run.header.failure.node) == ("Failed", "tidy")
    assert run.send(events.Rerun()).active == ["tidy"]
    assert (run.complete("tidy").phase, run.output) == ("Succeeded", 7)


def test_exit_steps_that_hang_end_and_leave_the_first_error():
    run = drive(workflow(f"a, {WORKER}", timeout="1m", onExit=TIDY)).fail("a", "Boom")
    assert run.sleep(599_000).active == ["tidy"]
    assert run.sleep(1000).run.header.failure.code == "Boom"


def test_only_an_operator_stops_exit_steps():
    run = drive(workflow(f"a, {WORKER}", onExit=TIDY)).send(events.Cancel())
    assert run.send(events.Cancel()).active == ["tidy"]
    with pytest.raises(FailedPrecondition, match="onExit"):
        run.send(events.Rerun())
    assert run.send(events.Cancel(stops_exit=True)).phase == "Cancelled"


def test_an_exit_step_needs_a_name_of_its_own():
    assert "spec.onExit[0].name" in str(parsed(f"a, {WORKER}", onExit=listed(f"a, {WORKER}")).problems)


def test_a_failure_is_announced_without_its_text():
    definition = workflow(f"a, {WORKER}", timeout="1m", onFailure="[{channel: ops}]")
    assert drive(definition).complete("a").run.done
    message = task_message(drive(definition).fail("a", "Boom").input("onFailure:0"))
    assert message.subject == "Run 1 of workflow default/main failed at step a: Boom"
    assert "it failed" not in str(message)
    assert task_message(drive(definition).sleep(60_000).input("onFailure:0")).subject.endswith("failed: Timeout")


def test_an_error_in_skip_on_skips_the_step():
    run = drive(workflow(f"a, {WORKER}, skipOn: [Empty], retry: {{maxRetries: 2}}", f"b, {WORKER}, needs: [a]"))
    assert (run.fail("a", "Empty", business=True).phase, run.states) == ("Succeeded", {"a": "skipped", "b": "skipped"})


@pytest.mark.parametrize(
    ("outcome", "trigger", "phase"),
    [("AllSteps", "allDone", "Failed"), ("LastSteps", "allDone", "Succeeded"), ("LastSteps", "noneFailed", "Failed")],
)
def test_the_last_steps_can_decide_the_outcome(outcome, trigger, phase):
    run = drive(workflow(f"a, {WORKER}", f"b, set: {{x: 1}}, needs: [a], trigger: {trigger}", outcome=outcome))
    assert run.fail("a").phase == phase


@pytest.mark.parametrize(
    ("step", "wait_ms"),
    [(JOB, 3_600_000), (f"{JOB}, startTimeout: 5s", 5000), (WORKER, 10_000), (f"{WORKER}, startTimeout: 1m", 60_000)],
)
def test_waiting_and_running_have_their_own_limits(step, wait_ms):
    definition = workflow(f"a, {step}, timeout: 10s")
    assert "started it within" in drive(definition).sleep(wait_ms).run.header.failure.message
    run = drive(definition).sleep(wait_ms - 1)
    token = run.token("a").id
    run.send(events.Begin(token, 1) if JOB in step else events.Lease(token, "w", 60_000))
    assert run.sleep(9999).send(events.Begin(token, 1)).active == ["a"]
    assert run.sleep(1).run.header.failure.message == "it did not finish within 10 s"


def test_a_lease_by_a_clock_that_is_far_behind_does_not_shorten_the_timeout():
    run = drive(workflow(f"a, {WORKER}, timeout: 10s"))
    token = run.token("a")
    leased = advance(run.graph, run.run, events.Lease(token.id, "w", 1000), run.runs.now_ms - 3_600_000).run
    assert leased.tokens[token.id].deadline_ms == run.runs.now_ms + 10_000
