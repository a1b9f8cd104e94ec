"""DAGs that their directory no longer defines. Airflow stops scheduling them, and keeps their runs."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from cloudless.api import rpc
from cloudless.api.v1 import airflow_pb2, trigger_pb2, workflow_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output import table
from cloudless.manifest import Parsed
from cloudless.resources.workflow.airflow import imports
from cloudless.resources.workflow.manifest import WorkflowManifest


@dataclass(frozen=True, slots=True)
class Removed:
    name: str
    file: str
    is_certain: bool  # else it may be from another directory


def find(app: App, parsed: Parsed) -> list[Removed]:
    """Call it before the files are applied: DAGs of one directory are recognised by their common image."""
    names = {each.metadata.name for each in parsed.of(WorkflowManifest)}
    listed = rpc.ListDags(app.client, airflow_pb2.ListDagsRequest(namespace=app.namespace)).dags
    kept = [each for each in listed if each.file and each.name in names]
    if paused := ", ".join(each.name for each in kept if each.paused):
        app.note(f"note: paused until `cloudlessctl workflow resume NAME`: {paused}")
    absent = [each for each in listed if each.file and not each.paused and each.name not in names]
    if not absent or not any(image.is_complete for image in parsed.dags):
        return []
    is_complete = all(image.is_complete for image in parsed.dags)
    images = {image for each in kept if is_complete for image in _images(app, each)}
    return [Removed(each.name, each.file, bool(images & _images(app, each))) for each in absent]


def _images(app: App, dag: airflow_pb2.Dag) -> set[str]:
    request = workflow_pb2.GetWorkflowRequest(namespace=app.namespace, name=dag.name)
    steps = rpc.GetWorkflow(app.client, request).workflow.spec.steps
    return {each.image for step in steps for each in step.job.containers}


def retire(app: App, name: str) -> None:
    """No import would bring it up to date, so it must not be shown as stale."""
    stored = rpc.GetWorkflow(app.client, workflow_pb2.GetWorkflowRequest(namespace=app.namespace, name=name)).workflow
    if stored.metadata.annotations.get(imports.ANNOTATION, imports.RETIRED) != imports.RETIRED:
        stored.metadata.annotations[imports.ANNOTATION] = imports.RETIRED
        request = workflow_pb2.PutWorkflowRequest(metadata=stored.metadata, spec=stored.spec)
        request.expected_revision = stored.revision
        rpc.PutWorkflow(app.client, request)


def pause(app: App, removed: Sequence[Removed], *, dry_run: bool) -> None:
    for each in (each for each in removed if each.is_certain):
        if not dry_run:
            request = trigger_pb2.PauseWorkflowRequest(namespace=app.namespace, workflow=each.name)
            rpc.PauseWorkflow(app.client, request)
            retire(app, each.name)
        what = f"{'would pause' if dry_run else 'paused'} workflow/{each.name}, which {each.file} no longer defines"
        app.note(table.safe(f"note: {what}; `cloudlessctl delete workflow {each.name}` removes it"))
    if others := ", ".join(each.name for each in removed if not each.is_certain):
        app.note(f"note: these DAGs are not in the files, and stay active until you pause or delete them: {others}")
