"""Compiled DAGs in the real engine, with stubs in the place of Airflow."""

import json
import tempfile

import pytest

from cloudless.airflow_runtime.names import step_name
from cloudless.client import WorkflowTest
from cloudless.resources.workflow.airflow.dags import compile_dags
from cloudless.resources.workflow.airflow.description import (
    Assets,
    Dag,
    Description,
    Findings,
    Length,
    Question,
    Task,
    Timetable,
)

AT = ("dags/a.py", 7)
FAILS, SKIPS = {"error": "ValueError"}, {"error": "Skipped", "business": True}


def task(name, *upstream, **fields):
    return Task(name, AT, upstream=upstream, **fields)


def compiled(*tasks, **fields):
    findings, dag = Findings(), Dag("a", AT[0], AT, tasks, **fields)
    found = compile_dags(Description((dag,)), findings, image="dags:1", code_of=lambda _: "")
    return found[0][1] if found else list(map(str, findings.problems))


def run(*tasks, **stubs):
    plain = {each.id: {"output": {"xcom": {"return_value": 1}}} for each in tasks if not each.empty}
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        print(json.dumps(compiled(*tasks)), file=file, flush=True)
        return WorkflowTest(file.name).run(None, stubs=plain | stubs)


def test_a_task_keeps_its_own_volumes_beside_that_of_the_variables():
    stated = {"volumes": [{"name": "own", "emptyDir": {}}], "volumeMounts": [{"name": "own", "mountPath": "/own"}]}
    job = compiled(task("a", job=stated))["spec"]["steps"][0]["job"]
    for listed in (job["volumes"], job["containers"][0]["volumeMounts"]):
        assert list(dict.fromkeys(each["name"] for each in listed)) == ["own", "airflow-variables", "airflow-workspace"]


def test_a_short_circuit_skips_a_later_task_despite_its_rule():
    tasks = task("a", classes=("SkipMixin",)), task("b", "a"), task("c", "b", trigger_rule="all_done")
    assert run(*tasks, a={"output": {"skip": ["b", "c"]}}).steps["c"]["state"] == "skipped"
    assert run(*tasks, a={"output": {"skip": ["b"]}}).steps["c"]["state"] == "succeeded"


@pytest.mark.parametrize(("op", "count"), [("product", 6), ("sum", 5), ("min", 2), ("max", 3)])
def test_the_number_of_mapped_instances(op, count):
    length = Length(op, of=(Length("task", task="a"), Length("count", 2)))
    tasks = task("a"), task("b", "a", length=length), task("c", "b", length=Length("task", task="b"))
    assert len(run(*tasks, a={"output": {"length": 3}}).steps["c"]["output"]) == count


def test_one_skipped_instance_skips_only_a_strict_successor():
    tasks = task("a", length=Length("count", 2)), task("b", "a"), task("c", "a", trigger_rule="none_failed")
    steps = run(*tasks, a=[SKIPS, {"output": {}}]).steps
    assert (steps["b"]["state"], steps["c"]["state"]) == ("skipped", "succeeded")


@pytest.mark.parametrize(
    ("failing", "phase", "teardown"),
    [("up", "Failed", "upstreamFailed"), ("work", "Failed", "succeeded"), ("down", "Succeeded", "failed")],
)
def test_a_teardown_does_not_decide_the_run(failing, phase, teardown):
    down = task("down", "up", "work", trigger_rule="all_done_setup_success", fails_run=False)
    found = run(task("up", setup=True), task("work", "up"), down, **{failing: FAILS})
    assert (found.phase, found.steps["down"]["state"]) == (phase, teardown)


def test_a_condition_on_assets_becomes_alternatives():
    a, b, c = (Assets(name, f"s3://{name}") for name in "abc")
    spec = compiled(task("t"), timetable=Timetable(assets=Assets(all=(a, Assets(any=(b, c))))))["spec"]
    assert spec["startOn"] == [{"datasets": ["s3://a", "s3://b"]}, {"datasets": ["s3://a", "s3://c"]}]


def test_a_timetable_without_listed_times_is_refused_with_its_line():
    (problem,) = compiled(task("t"), timetable=Timetable("Workdays"))
    assert problem.startswith("dags/a.py:7: DAG a: the schedule is not supported: Workdays")


def test_all_task_ids_get_valid_and_distinct_steps():
    ids = ("a.b", "a--b", "a-.b", "a.-b", "1st", "größe", "x" * 250, "x" * 249, "_-result")
    found = run(*(task(each, empty=True) for each in ids))
    assert (found.phase, len(found.steps), step_name("a.b")) == ("Succeeded", len(ids), "a--b")


def test_a_task_maps_over_instances_whose_outputs_are_large_together():
    tasks = task("a", length=Length("count", 4)), task("b", "a", length=Length("task", task="a"))
    assert len(run(*tasks, a={"output": {"xcom": {"return_value": "x" * 100_000}}}).steps["b"]["output"]) == 4


def test_listed_times_must_reach_a_year_ahead():
    times = ("2030-01-01T00:00:00Z",)
    assert compiled(task("t"), timetable=Timetable("Own", times=times))["spec"]["schedule"]["times"] == list(times)
    (problem,) = compiled(task("t"), timetable=Timetable("Own", times=times, days_listed=30))
    assert "end on 2030-01-01, in less than a year" in problem


def test_an_asset_takes_its_own_mapper_also_by_reference():
    both, own = Assets(all=(Assets("a", "s3://a"), Assets("b", "s3://b"))), ((Assets("b"), {"key": "k"}),)
    spec = compiled(task("t"), timetable=Timetable(assets=both, mapper={}, mappers=own))["spec"]
    assert spec["startOn"] == [{"partitions": {"s3://a": {}, "s3://b": {"key": "k"}}}]
    (problem,) = compiled(task("t"), timetable=Timetable(assets=both, custom_mapper="Own"))
    assert problem.startswith("dags/a.py:7: DAG a: coordinators map partition keys, and cannot run the code of Own")


@pytest.mark.parametrize(
    ("before", "state"), [({"output": {}}, "succeeded"), (SKIPS, "skipped"), (FAILS, "upstreamFailed")]
)
def test_a_question_follows_its_upstream_task_and_ends_after_its_timeout(before, state):
    tasks = task("a"), task("b", "a", question=Question(("yes", "no"), users=("ann",), timeout_s=5))
    stubs = {"_-ask-b": {"output": {"subject": "Go?", "body": ""}}, "_-answer-b": {"error": "Timeout"}}
    assert run(*tasks, a=before, **stubs).steps["b"]["state"] == state


def warnings(*tasks, **fields):
    findings = Findings()
    compile_dags(Description((Dag("a", AT[0], AT, tasks, **fields),)), findings, image="dags:1", code_of=lambda _: "")
    return [each.message for each in findings.warnings]


def test_an_argument_without_an_effect_is_reported_once_and_an_unsafe_one_is_refused():
    tasks = (task(name, settings=("queue",)) for name in "abc")
    assert warnings(*tasks) == ["queue (also of 2 more) has no effect: any node may run the task"]
    assert "run_as_user is not supported" in compiled(task("a", settings=("run_as_user",)))[0]


def test_the_catchup_of_airflow_2_is_not_dropped_silently():
    daily = Timetable("CronDataIntervalTimetable", "@daily", "UTC")
    assert "Airflow 2 would run every interval" in warnings(task("a"), timetable=daily, old_catchup=True)[0]
    assert warnings(task("a"), timetable=daily) == warnings(task("a"), old_catchup=True) == []


@pytest.mark.parametrize(("cron", "kept"), [("@monthly", "400d"), ("0 0 * * FRI#1", "400d"), ("@weekly", None)])
def test_a_run_is_kept_until_the_next_one_can_depend_on_it(cron, kept):
    timetable = Timetable("CronTriggerTimetable", cron, "UTC")
    assert compiled(task("a"), timetable=timetable)["spec"].get("retention") == kept
