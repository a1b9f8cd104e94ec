"""Fix, then resume: a run moves to a new version of its workflow."""

import pytest

from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.errors import FailedPrecondition
from cloudless.testing.workflow.manifests import WORKER, workflow
from cloudless.testing.workflow.workflows import drive
from cloudless.workflow.engine.model.events import Lease, Rerun

A, B = f"a, {WORKER}", f"b, {WORKER}, needs: [a]"
FIXED = B + ', input: "${{ steps.a.output }}"'


def at_b():
    return drive(workflow(A, B)).complete("a", 7)


def test_a_failed_run_resumes_with_the_fix_and_with_new_steps():
    run = at_b().fail("b").migrate(workflow(A, FIXED, f"c, {WORKER}, needs: [a]"), Rerun())
    assert (run.active, run.input("b")) == (["b", "c"], 7)
    assert run.complete("b").complete("c").succeeded == ["a", "b", "c"]


def test_the_fix_may_remove_the_failed_step():
    assert at_b().fail("b").migrate(workflow(A), Rerun()).output == 7


def test_a_live_run_frees_its_old_version_and_offers_a_changed_task_again():
    run = at_b().migrate(workflow(A, FIXED, f"c, {WORKER}"))
    assert (run.active, run.input("b")) == (["b", "c"], 7)
    (version,) = run.runs.state.table(WorkflowVersion).values()
    assert (version.uid, version.live_runs) == (run.run.header.origin.version, 1)


def test_a_worker_keeps_the_task_that_it_has():
    run = at_b()
    token = run.send(Lease(run.token("b").id, "w", 1000)).token("b")
    assert run.migrate(workflow(A, FIXED)).token("b") == token


def test_finished_items_stay_finished():
    step = A + ", forEach: {items: 2}"
    run = drive(workflow(step)).complete("a", "old").fail("a").migrate(workflow(step + ", input: 1"), Rerun())
    assert run.complete("a", "new").output == ["old", "new"]


def test_variables_get_new_initial_values_unless_the_run_has_set_them():
    steps = "a, set: {mine: 5}", B
    run = drive(workflow(*steps, vars="{url: old, mine: 0}"))
    run.migrate(workflow(*steps, vars="{url: new, mine: 1, more: 2}"))
    assert run.variables == {"url": "new", "mine": 5, "more": 2}


@pytest.mark.parametrize(
    ("steps", "fields", "why"),
    [
        ([A], {}, "step b is under way, and is gone"),
        ([A, "b, wait: {after: 1s}"], {}, "step b is under way, and has another type"),
        ([A + ", next: b", f"b, {WORKER}"], {}, "ordered in another way"),
        ([A, B], {"inputSchema": "{type: string}"}, "does not match inputSchema"),
        ([f"z, {WORKER}", A + ", needs: [z]", B], {}, "step a has begun without z"),
        ([A + ", forEach: {items: 2}", B], {}, "step a has succeeded, and now has another type"),
        ([A + ", outputSchema: {type: string}", B], {}, "step a has an output that its schema refuses"),
    ],
)
def test_a_run_that_does_not_fit_stays_as_it_is(steps, fields, why):
    run, target = at_b(), workflow(*steps, **fields)
    before = run.run
    with pytest.raises(FailedPrecondition, match=why) as refused:
        run.migrate(target)
    assert run.run == before
    if why.startswith("step a"):
        assert refused.value.remedy.endswith("--latest --from a")
        assert "b" not in run.migrate(target, Rerun(("a",))).active


def test_a_new_interrupt_is_armed():
    run = at_b().migrate(workflow(A, B + ", interrupts: [{after: 1m}]"))
    assert run.sleep(60_000).run.header.failure.code == "Interrupted"
