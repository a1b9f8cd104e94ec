"""Runs of DAG files that are ended from outside. `test_dag_interruptions.py` holds these rules against Airflow."""

import json

import pytest

from cloudless.coordinator.workflows.compat.airflow.instances import Instances
from cloudless.resources.workflow.airflow.dags import compile_dags
from cloudless.resources.workflow.airflow.description import Dag, Description, Findings, Length, Question, Task
from cloudless.testing.checkers.run_history import check_history
from cloudless.testing.workflow import workflows
from cloudless.testing.workflow.manifests import from_yaml
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import dag_files, events
from cloudless.workflow.engine.model.graph import Trigger
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import Phase

AT = ("dags/a.py", 1)
CANCEL = events.Cancel("by hand", stops_exit=True)


def task(name, *upstream, **fields):
    return Task(name, AT, upstream=upstream, **fields)


def teardown(name, *upstream, fails_run=False):
    return task(name, *upstream, is_teardown=True, trigger_rule="all_done_setup_success", fails_run=fails_run)


def drive(*tasks, **fields):
    return queued(*tasks, **fields).send(events.Release())


def queued(*tasks, **fields):
    dag = Dag("d", AT[0], AT, tasks, **fields)
    ((_, manifest),) = compile_dags(Description((dag,)), Findings(), image="d:1", code_of=str)
    return workflows.drive(from_yaml(json.dumps(manifest["spec"])))


def guarded(**fields):
    """`work` is running between its setup and its teardown."""
    tasks = task("up", setup=True), task("work", "up"), task("more", "work"), teardown("down", "up", "more", **fields)
    return drive(*tasks).complete("up", {})


def mark(phase):
    return events.Cancel("by hand", phase, stops_exit=True)


def shown(run):
    check_history(run.graph.definition, run.history, technical=(), done=run.run.done)
    folded = Instances(run.graph)
    for record in run.history:
        folded.add(record)
    return " ".join(each.state or "none" for each in folded.of(run.run) if dag_files.stated(each.node, "task"))


@pytest.mark.parametrize(
    ("phase", "work"), [(Phase.CANCELLED, "failed"), (Phase.FAILED, "failed"), (Phase.SUCCEEDED, "success")]
)
def test_a_running_task_takes_the_mark_and_the_run_ends_after_its_teardown(phase, work):
    run = guarded().send(mark(phase))
    assert (run.phase, shown(run)) == (Phase.RUNNING, f"success {work} skipped running")
    assert (run.complete("down", {}).phase, shown(run)) == (phase, f"success {work} skipped success")
    assert not run.records(Type.STEP_SUCCEEDED, "work"), "it would update the task's datasets"


@pytest.mark.parametrize(
    ("phase", "down"), [(Phase.FAILED, "failed upstream_failed"), (Phase.SUCCEEDED, "success running")]
)
def test_a_teardown_runs_only_if_its_setup_counts_as_a_success(phase, down):
    assert shown(drive(task("up", setup=True), teardown("down", "up")).send(mark(phase))) == down


@pytest.mark.parametrize(("fails_run", "phase"), [(False, Phase.SUCCEEDED), (True, Phase.FAILED)])
def test_a_teardown_can_fail_a_run_that_was_marked_as_a_success(fails_run, phase):
    assert guarded(fails_run=fails_run).send(mark(Phase.SUCCEEDED)).fail("down").phase is phase


def test_only_a_second_cancellation_by_a_user_stops_the_teardowns():
    run = guarded().send(CANCEL).send(events.Cancel("its backfill was cancelled")).send(mark(Phase.FAILED))
    assert run.active == ["down"]
    assert (run.send(CANCEL).phase, shown(run)) == (Phase.CANCELLED, "success failed skipped failed")


def test_a_task_that_waits_for_its_retry_is_skipped_and_one_after_a_failure_stays_upstream_failed():
    tasks = task("a"), task("b", retries=1, retry_delay_s=60), task("c", "a", "b")
    run = drive(*tasks).fail("a").fail("b").send(mark(Phase.SUCCEEDED))
    assert (run.phase, shown(run)) == (Phase.SUCCEEDED, "failed skipped upstream_failed")


def test_a_task_that_awaits_input_takes_the_mark():
    run = drive(task("a", question=Question(("yes",))), task("b", "a"))
    assert shown(run.complete("_-ask-a", {"subject": "?", "body": ""}).send(mark(Phase.SUCCEEDED))) == "success skipped"


def test_all_instances_of_a_mapped_task_take_the_mark_and_a_rerun_keeps_the_finished_ones():
    run = drive(task("a", length=Length("count", 3), parallelism=1)).complete("a", {}).send(CANCEL)
    assert shown(run) == "failed failed failed"
    assert shown(run.send(events.Rerun())) == "success running"


def test_a_timeout_skips_every_unfinished_task():
    run = drive(task("up", setup=True), task("work", "up"), teardown("down", "up", "work"), timeout_s=60)
    assert (run.complete("up", {}).sleep(60_000).phase, shown(run)) == (Phase.FAILED, "success skipped skipped")


def test_a_queued_run_skips_its_tasks_and_can_be_cleared():
    run = queued(task("a"), task("b", "a")).send(mark(Phase.FAILED))
    assert (run.phase, shown(run)) == (Phase.FAILED, "skipped skipped")
    assert shown(run.send(events.Rerun(("a", "b"), downstream=False))) == "running none"
    assert run.complete("a", {}).complete("b", {}).phase is Phase.SUCCEEDED


def test_a_clear_leaves_skipped_tasks_as_they_are():
    run = drive(task("a"), task("b", "a")).send(CANCEL).send(events.Rerun(("a",), downstream=False))
    assert (run.complete("a", {}).phase, shown(run)) == (Phase.SUCCEEDED, "success skipped")


@pytest.mark.parametrize("phase", [Phase.CANCELLED, Phase.SUCCEEDED])
def test_a_rerun_repeats_the_abandoned_tasks_between_a_new_setup_and_teardown(phase):
    run = guarded().send(mark(phase)).complete("down", {}).send(events.Rerun())
    for name in ("up", "work", "more", "down"):
        assert run.active == [name]
        run.complete(name, {})
    assert (run.phase, shown(run)) == (Phase.SUCCEEDED, "success success success success")


def test_a_cleared_teardown_waits_for_a_cleared_task_whose_dependents_stay_skipped():
    run = guarded().send(CANCEL).complete("down", {}).send(events.Rerun(("up", "work", "down"), downstream=False))
    assert shown(run.complete("up", {})) == "success running skipped none"
    assert shown(run.complete("work", {})) == "success success skipped running"


def test_a_task_with_a_lenient_rule_does_not_run_without_its_setup():
    tasks = task("up", setup=True), task("a", "up"), task("b", "a", trigger_rule="all_done")
    after = task("after", "down", trigger_rule="all_done")
    run = drive(*tasks, teardown("down", "up", "b"), after).fail("up")
    assert shown(run) == "failed upstream_failed upstream_failed upstream_failed running"


def test_a_teardown_without_its_setup_does_not_fail_the_run():
    tasks = task("up", setup=True), task("a", "up"), teardown("down", "up", "a")
    run = drive(*tasks, task("last", "a", trigger_rule="all_done")).fail("up").complete("last", {})
    assert (run.phase, shown(run)) == (Phase.SUCCEEDED, "failed upstream_failed upstream_failed success")


def test_the_largest_dag_is_marked_in_one_log_entry():
    names = [f"{'t' * 55}{number}" for number in range(limits.NODES_MAX - 2)]
    run = drive(task("first"), *(task(name, "first") for name in names)).send(CANCEL)
    assert (run.phase, run.runs.entry_bytes_max < limits.CHANGE_BYTES_MAX) == (Phase.CANCELLED, True)


def test_a_step_that_is_cancelled_before_its_start_is_recorded_and_does_not_trigger_its_dependents(monkeypatch):
    monkeypatch.setattr(limits, "MOVES_PER_ADVANCE", 2)  # the run pauses with `b` ready
    runs = workflows.Runs(settles=False)
    after = workflows.task("after", needs=("b",), trigger=Trigger.ALL_DONE)
    runs.publish("main", workflows.dag(workflows.task("a"), workflows.task("b"), after))
    run = runs.start("main").send(CANCEL)
    assert (run.states, run.records(Type.STEP_STARTED, "b")) == ({"a": "cancelled", "b": "cancelled"}, [])
    runs.settles = True
    assert run.send(events.Rerun(("a",))).active == ["a", "b"]
    assert run.complete("b").active == ["a", "after"]
    check_history(run.graph.definition, run.history, technical=(), done=False)
