"""A rerun of a BPMN process, or of steps with `next`, resumes every branch that the end of the run stopped."""

import pytest

from cloudless.errors import FailedPrecondition
from cloudless.testing.workflow import bpmn
from cloudless.testing.workflow.manifests import WORKER, workflow
from cloudless.testing.workflow.workflows import drive
from cloudless.workflow.engine.model.events import Cancel, Rerun
from cloudless.workflow.engine.model.run import Phase

FORK = "fork, set: {x: 1}, next: [a, b]", f"a, {WORKER}, next: last", f"b, {WORKER}, next: last", f"last, {WORKER}"
PROCESS = bpmn.definitions(
    bpmn.element("startEvent", "start"),
    *(bpmn.element("parallelGateway", each) for each in ("fork", "join")),
    *map(bpmn.service, ("a", "b", "last")),
    bpmn.flows("start", "fork", "a", "join", "last"),
    bpmn.flows("fork", "b", "join"),
)
BOTH = pytest.mark.parametrize("definition", [workflow(*FORK), bpmn.compiled(PROCESS)], ids=["next", "bpmn"])


def test_the_branch_that_a_failure_cancelled_runs_too():
    run = drive(workflow(*FORK)).fail("a").send(Rerun())
    assert run.active == ["a", "b"]
    assert run.complete("a").complete("b").complete("last").phase is Phase.SUCCEEDED


@BOTH
def test_a_cancelled_run_resumes_and_a_join_remembers_the_finished_branch(definition):
    run = drive(definition).send(Cancel()).send(Rerun())
    assert run.active == ["a", "b"]
    run.complete("b").send(Cancel()).send(Rerun())
    assert not run.tokens("b")
    assert run.complete("a").complete("last").phase is Phase.SUCCEEDED
    with pytest.raises(FailedPrecondition, match="no step of the run failed"):
        run.send(Rerun())


def test_a_run_resumes_after_its_timeout_and_its_exit_steps():
    run = drive(workflow(*FORK, timeout="1m", onExit=f"[{{name: tidy, {WORKER}}}]")).sleep(60_000)
    assert run.complete("tidy").send(Rerun()).active == ["a", "b"]


def test_named_steps_replace_the_stopped_branches():
    run = drive(workflow(*FORK)).send(Cancel()).send(Rerun(("last",)))
    assert run.active == ["last"]
    assert run.fail("last").send(Rerun()).active == ["last"]


@pytest.mark.parametrize("failed", ["a", "b"])
def test_a_branch_whose_step_is_gone_is_not_dropped(failed):
    renamed = workflow("fork, set: {x: 1}, next: [a, c]", FORK[1], f"c, {WORKER}, next: last", FORK[3])
    run = drive(workflow(*FORK)).fail(failed)
    with pytest.raises(FailedPrecondition, match="step b") as refused:
        run.migrate(renamed, Rerun())
    assert "--from" in refused.value.remedy
    assert run.migrate(renamed, Rerun(("a", "c"))).active == ["a", "c"]
