"""Finds out how a project was applied before, so that its image gets no further files unasked."""

import re
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from cloudless.api import rpc
from cloudless.api.v1 import airflow_pb2, workflow_pb2
from cloudless.ctl.app import App
from cloudless.ctl.resources.dags import stored_project
from cloudless.ctl.resources.dags.files import Bundle, Terms
from cloudless.ctl.resources.dags.text import text_of
from cloudless.errors import FailedPrecondition

ANNOTATION: Final = "cloudless.dev/dag-project"  # a `Terms`, as JSON
ALL_FILES: Final = "CLOUDLESS_AIRFLOW_ALL_FILES"


def terms_of(app: App, bundle: Bundle) -> Terms | None:
    """Returns the terms under which the project was applied before; None if the namespace lacks it. Raises
    CloudlessError."""
    workflows = _workflows(app, bundle)
    if not workflows:
        return None
    recorded = [found for workflow in workflows if (found := _recorded(workflow))]
    assumed = next((terms.assumed for terms in recorded), "")
    kept = {name for terms in recorded for name in terms.kept} if recorded else _in_images(app, workflows)
    is_asked = app.environment.get(ALL_FILES, "") not in ("", "0", "false")
    is_limited = not is_asked and all(terms.is_limited for terms in recorded)
    return Terms(kept=tuple(sorted(kept)), is_limited=is_limited, assumed=assumed)


def _workflows(app: App, bundle: Bundle) -> list[workflow_pb2.Workflow]:
    """Fetches the stored workflows of the bundle's DAGs. The files have not been imported yet, so a DAG is recognised
    by its id in their text, or else by its file."""
    texts = {bundle.name_of(path): text_of(path) for path in bundle.every_dag_file()}
    quoted = {word for text in texts.values() for word in re.findall(r"""(?:['"]|def )([\w.-]+)(?=['"(])""", text)}
    listed = rpc.ListDags(app.client, airflow_pb2.ListDagsRequest(namespace=app.namespace)).dags
    named = [dag for dag in listed if dag.file and dag.dag_id in quoted]
    in_files = [dag for dag in listed if dag.file in texts]
    found = [dag for dag in named if dag in in_files] or in_files or named
    requests = (workflow_pb2.GetWorkflowRequest(namespace=app.namespace, name=dag.name) for dag in found)
    return [rpc.GetWorkflow(app.client, request).workflow for request in requests]


def _recorded(workflow: workflow_pb2.Workflow) -> Terms | None:
    """Returns the terms in a workflow's annotation; None if they are missing, invalid or of another version."""
    try:
        found = msgspec.json.decode(workflow.metadata.annotations.get(ANNOTATION, ""), type=Terms)
    except msgspec.DecodeError:
        return None
    return found if found.version == 1 else None


def _in_images(app: App, workflows: Sequence[workflow_pb2.Workflow]) -> set[str]:
    """Returns the names of the top-level entries in the workflows' project images. Earlier releases took those entries
    whole, so their names describe what an image has."""
    found: set[str] = set()
    images = {image.reference: (image, owner) for owner in workflows if (image := stored_project.image_in(owner))}
    for image, workflow in images.values():
        try:
            stored_project.refuse_lost(workflow, image)
        except FailedPrecondition as error:
            app.note(f"warning: {error.message}; only the project's usual directories are taken")
            continue
        with tempfile.TemporaryDirectory(prefix="cloudless-dags-") as work:
            stored_project.fetch(app, image, Path(work))
            found.update(entry.name for entry in Path(work).iterdir())
    return found
