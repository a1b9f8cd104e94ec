"""How `apply` fits the tasks of DAGs to the fabric: their shared volume, and their memory."""

import dataclasses
import json
import re

import pytest

from cloudless.airflow_runtime import PROJECT, layout
from cloudless.api import rpc
from cloudless.api.v1 import workflow_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.ctl.commands.workflow.building.workspace import for_older_image, with_workspace
from cloudless.errors import InvalidArgument
from cloudless.manifest import Source, parse
from cloudless.resources.workflow.airflow.dags import compile_dags
from cloudless.resources.workflow.airflow.description import Dag, Description, Findings, Task

AT = ("dags/a.py", 7)
QUOTA = "{apiVersion: cloudless.dev/v1, kind: Quota, metadata: {name: q}, spec: {hard: {limits.memory: 1Gi}}}"


def compiled(image="dags:1", **job):
    findings, dag = Findings(), Dag("a", AT[0], AT, (Task("t", AT, job=job),))
    ((_, manifest),) = compile_dags(Description((dag,)), findings, image=image, code_of=lambda _: "")
    parsed = parse([Source("a.json", json.dumps(manifest))], namespace="default")
    assert not parsed.problems
    document = dataclasses.replace(parsed.rest[0], file="/home/ann/My shop/dags/daily/a.py")
    return dataclasses.replace(parsed, rest=(document,)), list(map(str, findings.warnings))


def task_of(parsed):
    return parsed.rest[-1].spec.steps[0].job.containers[0]


def shared(parsed):
    return {each.mount_path: each.sub_path for each in task_of(parsed).volume_mounts if each.name == layout.VOLUME}


def lend(ctl, volume_bytes):
    ctl.control.add_node("nas")
    with ctl.control.node("nas") as node:
        node.device.owner.accepting, node.device.owner.volume_bytes = True, volume_bytes


def test_the_volume_is_added_only_while_it_is_missing(ctl):
    lend(ctl, 2**40)
    fitted = with_workspace(ctl.app(), compiled()[0])
    assert [each.kind.name for each in fitted.rest] == ["Volume", "Workflow"]
    assert shared(fitted)[PROJECT] == "projects/My-shop"
    assert ctl("volume", "create", layout.VOLUME, "--size", "1Gi").code == 0
    assert [each.kind.name for each in with_workspace(ctl.app(), compiled()[0]).rest] == ["Workflow"]


def test_a_stored_dag_without_the_workspace_gets_it_only_on_request(ctl, capsys):
    lend(ctl, 2**40)
    job = {"containers": [{"name": "task", "image": "dags:0"}]}
    stored = {"apiVersion": "cloudless.dev/v1", "kind": "Workflow", "metadata": {"name": "a"}}
    stored["spec"] = {"steps": [{"name": "t", "job": job}]}
    assert ctl("apply", "-f", "-", stdin=json.dumps(stored).encode()).code == 0
    fitted = with_workspace(ctl.app(), compiled()[0])
    assert (len(fitted.rest), shared(fitted)) == (1, {})
    command = re.search("`cloudlessctl (.*)`", capsys.readouterr().err)[1]
    assert ctl(*command.split()).code == 0
    assert shared(with_workspace(ctl.app(), compiled()[0]))[PROJECT] == "projects/My-shop"


def test_tasks_run_with_a_warning_where_no_node_holds_volumes(ctl, capsys):
    lend(ctl, 0)
    fitted = with_workspace(ctl.app(), compiled()[0])
    assert (len(fitted.rest), shared(fitted)) == (1, {})
    assert "tasks share no files" in capsys.readouterr().err


def store(ctl, parsed):
    fitted = with_workspace(ctl.app(), parsed)
    request = workflow_pb2.PutWorkflowRequest(spec=to_proto(fitted.rest[-1].spec, workflow_pb2.WorkflowSpec))
    request.metadata.name, request.metadata.namespace = "a", "default"
    rpc.PutWorkflow(ctl.app().client, request)
    return fitted


def test_a_return_to_earlier_files_is_a_later_version_and_the_same_files_are_the_same(ctl):
    def applied(image):
        return int(
            {each.name: each.value for each in task_of(store(ctl, compiled(image)[0])).env}[layout.APPLIED_VARIABLE]
        )

    lend(ctl, 2**40)
    first, again, second, back = map(applied, ("dags:1", "dags:1", "dags:2", "dags:1"))
    assert first == again < second < back


def test_an_older_image_keeps_its_mounts_and_is_reported(ctl):
    def reasons(parsed):
        store(ctl, parsed)
        return ctl("get", "problems", "-o", "json").out

    lend(ctl, 2**40)
    older = for_older_image(compiled()[0])
    assert sorted(shared(older)) == [PROJECT, "/tmp", layout.ROOT, "/var/tmp"]
    assert "ImageOutdated" in reasons(older)
    assert "ImageOutdated" not in reasons(compiled()[0])


def test_a_mistyped_setting_is_refused(ctl):
    ctl("configmap", "create", "airflow", "--from-literal", f"{layout.SETTING}=of")
    with pytest.raises(InvalidArgument, match="is 'of'"):
        with_workspace(ctl.app(), compiled()[0])


def test_a_task_has_no_memory_limit_unless_it_or_a_quota_asks_for_one(ctl):
    def is_unlimited(**job):
        return task_of(with_workspace(ctl.app(), compiled(**job)[0])).resources.unlimited

    assert is_unlimited()
    assert is_unlimited(resources={"requests": {"cpu": "2"}})
    assert not is_unlimited(resources={"requests": {"memory": "1Gi"}})
    assert ctl("apply", "-f", "-", stdin=QUOTA.encode()).code == 0
    assert not is_unlimited()


def test_a_task_that_chooses_its_node_shares_files_only_on_request():
    placement = {"nodeSelector": {"gpu": "yes"}}
    parsed, (warning,) = compiled(placement=placement)
    assert not shared(parsed)
    assert "share no files" in warning
    parsed, warnings = compiled(placement=placement, workspace=True)
    assert (shared(parsed)["/tmp"], warnings) == ("tmp", [])
