"""`diff`: what an apply would change, line by line."""

from __future__ import annotations

import contextlib
import difflib
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.resources import live_objects, manifests
from cloudless.ctl.resources.namespace import manifests as namespaces
from cloudless.ctl.resources.node import manifests as nodes
from cloudless.ctl.resources.secret import calls as secrets
from cloudless.errors import NotFound

if TYPE_CHECKING:
    from cloudless.manifest.documents import AnyManifest


@command("diff")
def diff(
    app: App,
    *,
    files: options.Manifests,
    recursive: options.Recursive = False,
) -> int:
    """Show how manifests differ from what is there now.

    What a manifest leaves out counts as its default, and of a node as it is. Ends with 0 where nothing differs, and
    with 1 where something does. `plan` shows what would come of it.

    \b
    cloudlessctl diff -f web.yaml
    """
    from cloudless.manifest.encode import node_manifest

    read = manifests.read_all(app, files, recursive=recursive)
    namespaces.told(app, read.namespaces)
    every: tuple[AnyManifest, ...] = (*read.policies, *read.services, *read.manifests)
    pairs = [(live_objects.of(app, manifest), _filled(app, manifest), manifest) for manifest in every]
    for change in nodes.changes(app, read.nodes):
        node = change.manifest
        pairs.append((node_manifest(*change.before()), node_manifest(node.metadata, node.spec), node))
    differs = 0
    for before, after, manifest in pairs:
        found = list(_lines(before, after, manifest))
        if found:
            app.print("\n".join(found))
            differs = 1
    for held, answer in secrets.put_all(app, read.secrets, dry_run=True):
        if answer.changed != "unchanged":
            app.print(f"secret/{held.metadata.name} would be {answer.changed}; values are not shown")
            differs = 1
    return differs


def _lines(before: dict[str, Any], after: dict[str, Any], manifest: AnyManifest) -> Iterator[str]:
    from cloudless.manifest.documents import WORDS

    name = f"{WORDS[type(manifest)]}/{manifest.metadata.name}"
    old, new = (formats.to_yaml(each).splitlines() if each else [] for each in (before, after))
    return difflib.unified_diff(old, new, f"{name} now", f"{name} in {manifest.file}", lineterm="")


def _filled(app: App, manifest: AnyManifest) -> dict[str, Any]:
    """As it would be stored."""
    from cloudless.api.v1.convert import from_proto
    from cloudless.core import defaults, service_rules, stored_defaults
    from cloudless.core.spec import WorkloadSpec
    from cloudless.manifest import Manifest, PolicyManifest, ServiceManifest, encode

    if isinstance(manifest, Manifest):
        metadata, spec = defaults.apply(manifest.metadata, manifest.spec)
        with contextlib.suppress(NotFound):
            before = from_proto(
                live_objects.KINDS["workload"].of(app, metadata.namespace, metadata.name).spec, WorkloadSpec
            )
            spec = stored_defaults.kept(metadata, spec, asked=manifest.spec, stored=before)
        return encode.manifest(metadata, spec)
    if isinstance(manifest, ServiceManifest):
        return encode.service_manifest(manifest.metadata, service_rules.with_defaults(manifest.spec))
    assert isinstance(manifest, PolicyManifest)
    return encode.policy_manifest(manifest.metadata, manifest.spec)
