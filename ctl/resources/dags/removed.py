"""Finds and pauses DAGs that their directory no longer defines. Airflow too stops scheduling them, and keeps their
runs."""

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
    """Returns the active DAGs that the files no longer define, and notes the paused ones that they do. Call it before
    the files are applied: DAGs of one directory are recognised by their common image."""
    names = {manifest.metadata.name for manifest in parsed.of(WorkflowManifest)}
    listed = rpc.ListDags(app.client, airflow_pb2.ListDagsRequest(namespace=app.namespace)).dags
    kept = [dag for dag in listed if dag.file and dag.name in names]
    if paused := ", ".join(dag.name for dag in kept if dag.paused):
        app.note(f"note: paused until `cloudlessctl workflow resume NAME`: {paused}")
    absent = [dag for dag in listed if dag.file and not dag.paused and dag.name not in names]
    if not absent or not any(image.is_complete for image in parsed.dags):
        return []
    is_complete = all(image.is_complete for image in parsed.dags)
    images = {image for dag in kept if is_complete for image in _images(app, dag)}
    return [Removed(dag.name, dag.file, bool(images & _images(app, dag))) for dag in absent]


def _images(app: App, dag: airflow_pb2.Dag) -> set[str]:
    """Returns the container images of the steps of the DAG's stored workflow."""
    request = workflow_pb2.GetWorkflowRequest(namespace=app.namespace, name=dag.name)
    steps = rpc.GetWorkflow(app.client, request).workflow.spec.steps
    return {container.image for step in steps for container in step.job.containers}


def retire(app: App, name: str) -> None:
    """Marks a workflow's import as retired. No import would bring it up to date, so it must not be shown as stale."""
    stored = rpc.GetWorkflow(app.client, workflow_pb2.GetWorkflowRequest(namespace=app.namespace, name=name)).workflow
    if stored.metadata.annotations.get(imports.ANNOTATION, imports.RETIRED) != imports.RETIRED:
        stored.metadata.annotations[imports.ANNOTATION] = imports.RETIRED
        request = workflow_pb2.PutWorkflowRequest(metadata=stored.metadata, spec=stored.spec)
        request.expected_revision = stored.revision
        rpc.PutWorkflow(app.client, request)


def pause(app: App, removed: Sequence[Removed], *, dry_run: bool) -> None:
    """Pauses the DAGs that were certainly removed, and prints a note on the others."""
    for dag in (candidate for candidate in removed if candidate.is_certain):
        if not dry_run:
            request = trigger_pb2.PauseWorkflowRequest(namespace=app.namespace, workflow=dag.name)
            rpc.PauseWorkflow(app.client, request)
            retire(app, dag.name)
        what = f"{'would pause' if dry_run else 'paused'} workflow/{dag.name}, which {dag.file} no longer defines"
        app.note(table.safe(f"note: {what}; `cloudlessctl delete workflow {dag.name}` removes it"))
    if others := ", ".join(dag.name for dag in removed if not dag.is_certain):
        app.note(f"note: these DAGs are not in the files, and stay active until you pause or delete them: {others}")
