"""Imports stored projects again, from their images, and applies the result."""

import tempfile
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from cloudless.airflow_runtime.environment import MANIFEST_VERSION
from cloudless.ctl.app import App
from cloudless.ctl.commands.workflow.building import dags, workspace
from cloudless.ctl.resources import manifests
from cloudless.ctl.resources.dags import earlier, reading, removed, stored_project, stored_settings
from cloudless.ctl.resources.dags.importing import Importer
from cloudless.deploy import NOTHING
from cloudless.deploy.sequence import Deployment, Options
from cloudless.deploy.writes import Outcome
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.manifest import Parsed, parse
from cloudless.manifest.built_images import PinnedImage
from cloudless.manifest.local_work import DagImage
from cloudless.resources.workflow.airflow import imports

if TYPE_CHECKING:
    from cloudless.api.v1 import workflow_pb2


def reimport(app: App, names: Sequence[str]) -> list[Outcome]:
    """Imports the named workflows' projects again, or the stale ones, and returns the outcomes. Raises
    CloudlessError."""
    stored = {flow.metadata.name: flow for flow in stored_project.workflows(app)}
    for name in (wanted for wanted in names if wanted not in stored):
        raise NotFound(
            f"workflow {app.namespace}/{name} does not exist", remedy="list them with `cloudlessctl get workflows`"
        )
    outcomes: list[Outcome] = []
    for name in names or [name for name, flow in stored.items() if flow.source.stale_settings]:
        if name not in (outcome.name for outcome in outcomes):
            outcomes += _applied(app, _read(app, stored[name], stored))
            if name not in (outcome.name for outcome in outcomes):  # also if it was paused before
                removed.retire(app, name)
    return outcomes


def _read(app: App, workflow: workflow_pb2.Workflow, stored: dict[str, workflow_pb2.Workflow]) -> Parsed:
    """Fetches a workflow's project from its image, imports its DAG files again, and returns the resources."""
    annotations, pinned = workflow.metadata.annotations, stored_project.image_in(workflow)
    record = imports.decoded(annotations.get(imports.ANNOTATION, ""))
    if annotations.get(imports.ANNOTATION) == imports.RETIRED:
        what = f"its project no longer defines workflow/{workflow.metadata.name}"
        raise FailedPrecondition(what, reason="NoStoredProject", remedy="name another DAG of that project, or none")
    if record is None or pinned is None:
        raise _not_stored(workflow.metadata.name)
    stored_project.refuse_lost(workflow, pinned)
    with tempfile.TemporaryDirectory(prefix="cloudless-dags-") as work:
        project = stored_project.fetch(app, pinned, Path(work))
        if project.layout.version != MANIFEST_VERSION:
            raise _not_stored(workflow.metadata.name)
        settings, files = stored_settings.read(app), record.files or project.layout.dag_files
        found = Importer(app, files, project.layout.environment, settings).imported(None, lambda: pinned)
        image = DagImage(
            annotations[stored_project.TAG],
            project.code,
            (),
            "",
            is_complete=not record.files,
            pinned=(pinned.reference, pinned.architecture),
            imported=imports.encoded(settings, found.reads, record.files),
            terms=annotations.get(earlier.ANNOTATION, ""),
        )
        parsed = reading.compiled(parse([], namespace=app.namespace), image, found.description, files, app.namespace)
    manifests.refuse_problems(app, parsed.problems, NOTHING)
    if not project.layout.shares_root:
        parsed = workspace.for_older_image(parsed)
    for warning in parsed.warnings:
        app.note(f"warning: {warning}")
    return replace(
        parsed, rest=tuple(doc for doc in parsed.rest if not _is_newer(app, stored.get(doc.metadata.name), pinned))
    )


def _is_newer(app: App, workflow: workflow_pb2.Workflow | None, image: PinnedImage) -> bool:
    """Returns whether the DAG was applied since from other files, and so must not go back. Prints a note if so."""
    other = workflow and stored_project.image_in(workflow)
    if workflow is None or (other and other.reference == image.reference):
        return False
    if workflow.metadata.annotations.get(imports.ANNOTATION) == imports.RETIRED:
        return False
    app.note(f"note: workflow/{workflow.metadata.name} was last applied from other files, and stays as it is")
    return True


def _not_stored(name: str) -> FailedPrecondition:
    """Returns the error that the workflow has no stored DAG project to import again."""
    remedy = f"apply its files again; `cloudlessctl workflow source {name} DIRECTORY` gets those of a DAG back"
    what = f"workflow/{name} is from no DAG file, or another release has imported it"
    return FailedPrecondition(what, reason="NoStoredProject", remedy=remedy)


def _applied(app: App, parsed: Parsed) -> list[Outcome]:
    """Applies the resources, pauses the DAGs that are gone, and returns the workflows' outcomes."""
    gone, wanted = removed.find(app, parsed), Options(cause="apply")
    parsed = workspace.with_workspace(app, dags.with_images(app, parsed, build=False))
    app.fabric.check_schemas(parsed.documents, NOTHING)
    deployment = Deployment(app.fabric, parsed, wanted)
    deployment.refuse()
    result = deployment.run().checked()
    for finding in result.findings:
        app.note_finding(finding)
    outcomes = result.outcomes
    for error in (outcome.error for outcome in outcomes if outcome.error):
        raise error
    removed.pause(app, gone, dry_run=False)
    return [outcome for outcome in outcomes if outcome.kind == "Workflow"]
