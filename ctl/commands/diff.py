"""Implements `diff`, which shows line by line what `apply` would change."""

import difflib
from collections.abc import Iterator
from typing import TYPE_CHECKING

from cloudless.api import rpc
from cloudless.changes.finding import Reason
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.compose.front_end import preview
from cloudless.ctl.commands.dag_image import dag_image
from cloudless.ctl.output import formats
from cloudless.ctl.resources import Resource, kinds, manifests
from cloudless.ctl.resources.namespace import manifests as namespaces
from cloudless.ctl.resources.node import manifests as nodes
from cloudless.deploy.requests import put_request
from cloudless.deploy.versions import as_stored
from cloudless.errors import NotFound

if TYPE_CHECKING:
    from cloudless.resources.document import Document


@command("diff")
def diff(
    app: App,
    *,
    files: options.Manifests,
    recursive: options.Recursive = False,
    profiles: options.Profiles = (),
    env_files: options.EnvFiles = (),
    project_name: options.ProjectName = "",
    project_directory: options.ProjectDirectory = "",
) -> int:
    """Show how manifests differ from the stored resources.

    Omitted fields are compared as their defaults; for a node, they are ignored. Exits with status 0 if nothing differs,
    and 1 if something does. The warnings are those that `apply` would give. `plan` shows the effect on replicas.

    \b
    cloudlessctl diff -f web.yaml
    """
    from cloudless.ctl.commands.image import compose_builds
    from cloudless.manifest import encode

    compose = ComposeSettings(profiles, env_files, project_name, project_directory)
    read = manifests.read_all(app, files, recursive=recursive, compose=compose, build=dag_image)
    if read.dags:
        from cloudless.ctl.commands.workflow.building import dags, workspace

        read = workspace.with_workspace(app, dags.with_images(app, read, build=False))
    namespaces.note_no_action(app, read.namespaces)
    if read.builds:
        read = compose_builds.without_building(app, read)
    findings = preview(app, read, compose)
    applied = [(resources.load(doc.kind), doc) for doc in read.documents if doc.kind in kinds.APPLIED]
    pairs = [(*_versions(app, resource, doc), doc) for resource, doc in applied if resource.to_manifest]
    for change in nodes.changes(app, read.nodes):
        pairs.append((encode.node_manifest(*change.before()), encode.document(change.manifest), change.manifest))
    differs = 0
    for before, after, document in pairs:
        found = list(_lines(before, after, document))
        if found:
            app.print("\n".join(found))
            differs = 1
    for resource, document in applied:
        if document.kind.name == "Secret":  # write-only: ask the coordinator
            request = put_request(document)
            request.dry_run = True
            request.take_over = any(finding.reason == Reason.OWNED_BY_ANOTHER for finding in findings)
            answer = app.fabric.call(rpc.PutSecret, request)
            if answer.changed != "unchanged":
                name = f"{resource.singular}/{document.metadata.name}"
                app.print(f"{name} would be {answer.changed}; values are not shown")
                differs = 1
    return differs


def _lines(before: dict[str, object], after: dict[str, object], document: Document) -> Iterator[str]:
    """Returns the unified diff from the stored manifest to the new one."""
    name = f"{document.kind.singular}/{document.metadata.name}"
    old, new = (formats.to_yaml(manifest).splitlines() if manifest else [] for manifest in (before, after))
    return difflib.unified_diff(old, new, f"{name} now", f"{name} in {document.file}", lineterm="")


def _versions(app: App, resource: Resource, document: Document) -> tuple[dict[str, object], dict[str, object]]:
    """Returns the stored manifest, which is empty if there is none, and the one that `apply` would store."""
    assert resource.stub is not None
    assert resource.to_manifest is not None
    try:
        stored = resource.stub.get(app, *document.key)
    except NotFound:
        stored = None
    return {} if stored is None else resource.to_manifest(stored), as_stored(app.fabric, document)
