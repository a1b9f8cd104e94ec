"""The states that Airflow's REST API shows for a compiled DAG."""

import json

from cloudless.coordinator.workflows.compat.airflow.instances import Instances
from cloudless.resources.workflow.airflow.dags import compile_dags
from cloudless.resources.workflow.airflow.description import Dag, Description, Findings, Question, Task
from cloudless.testing.workflow.manifests import from_yaml
from cloudless.workflow.engine.advance import advance
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Failure, Origin

AT = ("dags/a.py", 1)


def states_after_failure(step, *tasks):
    ((_, manifest),) = compile_dags(Description((Dag("d", AT[0], AT, tasks),)), Findings(), image="d:1", code_of=str)
    graph = Graph(from_yaml(json.dumps(manifest["spec"])))
    started = advance(graph, None, events.Start(Origin(1, "u", "default", "d", 1, 1)), 1000)
    token = next(each.id for each in started.run.tokens.values() if each.node == step)
    failed, folded = advance(graph, started.run, events.Fail(token, 0, Failure("Broken")), 2000), Instances(graph)
    for record in (*started.history, *failed.history):
        folded.add(record)
    return {each.node.id: each.state for each in folded.of(failed.run)}


def test_upstream_failed_shows_while_another_upstream_task_is_unfinished():
    strict, lenient = Task("c", AT, upstream=("a", "b")), Task("e", AT, upstream=("c",), trigger_rule="all_done")
    states = states_after_failure("a", Task("a", AT), Task("b", AT), strict, Task("d", AT, upstream=("c",)), lenient)
    assert states == {"a": "failed", "b": "running", "c": "upstream_failed", "d": "upstream_failed", "e": ""}


def test_a_task_fails_if_its_question_cannot_be_asked():
    assert states_after_failure("_-ask-a", Task("a", AT, question=Question(("yes",))))["a"] == "failed"
