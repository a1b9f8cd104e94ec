"""Implements the Python client's part in a deployment. `cloudless.deploy.sequence` has the order."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final, cast

from cloudless.changes.finding import Finding
from cloudless.client import _manifests
from cloudless.client._calls.findings import warn_of
from cloudless.client._results import Applied, Manifests
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.deploy import NOTHING, compose_apps, sequence
from cloudless.deploy.fabric import Fabric
from cloudless.deploy.requests import manifests_source
from cloudless.deploy.without_builder import deployed_specs, with_deployed_images
from cloudless.errors import FailedPrecondition
from cloudless.manifest import Parsed
from cloudless.manifest.local_work import Holds

_USE_COMPOSE: Final = "run `cloudlessctl compose up -d` in the project's directory"


@dataclass(frozen=True)
class _Library(sequence.FrontEnd):
    fabric: Fabric

    def build(self, read: Parsed) -> Parsed:
        """Builds nothing: it keeps deployed images or lets nodes pull them, and otherwise raises FailedPrecondition."""
        read, kept = with_deployed_images(read, deployed_specs(self.fabric, read))
        for wanted in read.builds:
            what = f"{wanted.at}: the client library does not build the image of {wanted.service}"
            if wanted.image not in kept and not wanted.may_pull:
                raise FailedPrecondition(what + NOTHING, reason="BuildNeeded", remedy=_USE_COMPOSE)
            self.fabric.note(f"warning: {what}, so {'it keeps its image' if wanted.image in kept else 'nodes pull it'}")
        return read

    def show(self, finding: Finding) -> None:
        warn_of(finding)


def _refuse_uploads(fabric: Fabric, read: Parsed) -> None:
    """Raises FailedPrecondition for an upload that the manifests cannot carry, which only the CLI can copy."""
    recorded = fabric.volume_content()
    for upload in read.uploads:
        if not upload.is_small and recorded(upload.volume) != Holds.DATA:
            what = f"{upload.at}: the client library cannot copy {upload.directory} into a volume: it is data, or large"
            raise FailedPrecondition(what + NOTHING, reason="UploadNeeded", remedy=_USE_COMPOSE)


def apply(
    fabric: Fabric, manifests: Sequence[Manifests], *, app: str, profiles: Sequence[str], **flags: Any
) -> list[Applied]:
    """Reads and deploys the manifests, and returns each resource's outcome. `flags` are fields of
    `sequence.Options`."""
    sources = list(_manifests.sources_of(manifests))
    settings = ComposeSettings((profiles,) if isinstance(profiles, str) else tuple(profiles), (), app, app=bool(app))
    read = _manifests.read(fabric, sources, settings)
    _refuse_uploads(fabric, read)
    if app and not read.projects:
        flags["app"] = sequence.ManifestApp(app, manifests_source("client", sources))
    return deploy(fabric, read, sequence.Options(cause="client", settings=settings, **flags))


def deploy(fabric: Fabric, read: Parsed, options: sequence.Options) -> list[Applied]:
    library = _Library(fabric)
    deployment = sequence.Deployment(fabric, sequence.prepare(fabric, read, options, library), options, library)
    outcomes = deployment.run().checked().outcomes
    if (error := sequence.refusal_of(outcomes)) is not None:
        raise error
    deleted = {outcome.name for outcome in outcomes if (outcome.kind, outcome.changed) == ("Workload", "deleted")}
    for orphan in (workload for workload in deployment.orphans if workload.metadata.name not in deleted):
        fabric.note(compose_apps.orphan_warning(orphan))
    return [Applied(outcome.kind, outcome.namespace, outcome.name, cast(Any, outcome.changed)) for outcome in outcomes]
