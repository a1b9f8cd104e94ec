"""When the import of a DAG file is stale, and which nodes keep a workflow's image."""

import json
from types import SimpleNamespace

import pytest

from cloudless.api.v1 import trigger_pb2
from cloudless.coordinator.workflows.core import image_copies
from cloudless.coordinator.workflows.core.image_copies import Copies
from cloudless.coordinator.workflows.core.records import EngineRecord, StoredWorkflow
from cloudless.core.model import Node, NodeState
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.core.secret import SecretRecord
from cloudless.problems.find import find_problems
from cloudless.problems.model import Facts
from cloudless.resources.workflow.airflow import imports

READS = ("env:AIRFLOW_VAR_clients", "env:STAGE", "env:AIRFLOW__CORE__*", "key:teams")
# As release 0.3 writes it.
STORED = '{"version":1,"reads":["env:A*","key:teams"],"marks":{"key:teams":"ca978112ca1bbdca"},"files":["dags/a.py"]}'


def test_a_stored_record_is_read_and_that_of_a_later_release_is_passed_over():
    settings = imports.Settings({"airflow-variables": {"teams": "a"}})
    assert imports.encoded(settings, ["key:teams", "env:A*"], ["dags/a.py"]) == STORED
    assert imports.changed(imports.decoded(STORED), settings) == []
    assert imports.changed(imports.decoded(STORED), imports.Settings()) == ["variable teams"]
    assert [imports.decoded(each) for each in (STORED.replace(":1,", ":2,"), "[", "{}")] == [None] * 3


@pytest.mark.parametrize(
    ("kind", "name", "values", "stale"),
    [
        ("secret", "airflow-variables", "clients=north\ntoken=two", []),
        ("secret", "airflow-variables", "clients=south\ntoken=one", ["variable clients"]),
        ("secret", "airflow-variables", "token=one", ["variable clients"]),
        ("secret", "airflow", "STAGE=live", ["setting STAGE"]),
        ("configmap", "airflow-variables", "other=1", []),
        ("configmap", "airflow-variables", "teams=a", ["variable teams"]),
        ("configmap", "airflow", "AIRFLOW__SMTP__SMTP_HOST=mail", []),
        ("configmap", "airflow", "AIRFLOW__CORE__DEFAULT_TIMEZONE=CET", ["setting AIRFLOW__CORE__DEFAULT_TIMEZONE"]),
    ],
)
def test_only_a_change_of_what_was_read_makes_a_workflow_stale(ctl, control, tmp_path, kind, name, values, stale):
    def store(kind, name, values):
        (tmp_path / "values").write_text(values)
        create = ("secret", "create", "generic") if kind == "secret" else ("configmap", "create")
        assert ctl(*create, name, "--replace", "--from-env-file", str(tmp_path / "values")).code == 0

    store("secret", "airflow-variables", "clients=north\ntoken=one")
    secret = control.first.store.snapshot.state.table(SecretRecord)["default", "airflow-variables"].secret
    record = imports.encoded(imports.Settings({}, {"airflow-variables": secret}), READS, ())
    assert "north" not in record
    head = {"apiVersion": "cloudless.dev/v1", "kind": "Workflow", "spec": {"steps": [{"name": "a", "set": {"b": 1}}]}}
    (tmp_path / "w.json").write_text(
        json.dumps(head | {"metadata": {"name": "w", "annotations": {imports.ANNOTATION: record}}})
    )
    assert ctl("apply", "-f", str(tmp_path / "w.json")).code == 0
    for _ in range(2):
        store(kind, name, values)
    status = json.loads(ctl("get", "workflows", "-o", "json").out)["items"][0]["status"]
    assert status.get("source", {}).get("staleSettings", []) == stale
    assert ("(stale)" in ctl("get", "workflows").out) is bool(stale)
    assert ("ImportStale" in ctl("get", "problems", "-o", "json").out) is bool(stale)


def fabric(**states):
    return SimpleNamespace(nodes={name: Node(name, state=NodeState(state)) for name, state in states.items()})


def test_three_nodes_that_are_not_lost_keep_a_copy():
    state = fabric(a="Ready", b="Unreachable", c="Lost", d="Ready", e="Ready")
    found = image_copies.updated(state, Copies(("b", "c", "d", "gone")), {"a": True, "d": False}, matching=5)
    assert found == Copies(("a", "b", "c"))
    assert image_copies.receivers(state, found, ["a", "d", "e"]) == ["d"]
    assert image_copies.receivers(state, found, ["a", "d", "e"], busy=["e"]) == []
    assert image_copies.receivers(state, Copies(("b",)), ["a"]) == []


@pytest.mark.parametrize(
    ("registry", "holders", "removed", "is_refused"),
    [
        (BUILT_REGISTRY, "a", "a", True),
        (BUILT_REGISTRY, "a gone", "a", True),
        (BUILT_REGISTRY, "a lost", "a", True),
        (BUILT_REGISTRY, "lost", "lost", True),
        (BUILT_REGISTRY, "lost lost2", "lost", False),
        (BUILT_REGISTRY, "a away", "a", False),
        (BUILT_REGISTRY, "away", "a", False),
        ("registry.example", "a", "a", False),
    ],
)
def test_the_last_node_with_a_built_image_is_not_removed(registry, holders, removed, is_refused):
    record = json.dumps({"images": {f"{registry}/dags:1": {"nodes": holders.split()}}})
    state = fabric(a="Ready", away="Unreachable", lost="Lost", lost2="Lost")
    state.table = {
        StoredWorkflow: {("shop", "w"): StoredWorkflow()},
        EngineRecord: {("shop", "images/w"): EngineRecord(data=record)},
    }.get
    assert ("with the source, of workflow shop/w" in str(image_copies.removal_refusal(state, removed))) is is_refused


def test_one_copy_is_enough_only_where_there_was_never_a_second_node():
    state = fabric(a="Ready")
    assert image_copies.updated(state, None, {"a": True}, matching=1).is_alone
    assert not image_copies.updated(state, Copies(("a", "gone")), {"a": True}, matching=1).is_alone


@pytest.mark.parametrize(
    ("source", "reason", "severity"),
    [
        ({"stale_settings": ["variable a"]}, "ImportStale", "warning"),
        ({"images": [{"reference": "etl:1", "nodes": ["a"], "at_risk": True}]}, "ImageAtRisk", "warning"),
        ({"images": [{"reference": f"{BUILT_REGISTRY}/dags:1", "at_risk": True}]}, "ImageLost", "error"),
    ],
)
def test_problems(source, reason, severity):
    pipeline = trigger_pb2.Pipeline(namespace="shop", workflow="w", source=source)
    assert [(each.reason, each.severity) for each in find_problems(Facts(0, pipelines=[pipeline]))] == [
        (reason, severity)
    ]
