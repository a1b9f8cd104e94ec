"""The steps that `compose up` and `apply` share: guards, builds, uploads, and the request that applies an app."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.compose_settings import ComposeSettings
from cloudless.ctl.app import App
from cloudless.ctl.commands.cp import changed_files
from cloudless.ctl.resources.schema_check import check_coordinators
from cloudless.ctl.resources.workload.deployed import DeployedResources
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.deployed import compose_updates, kubernetes_kinds
from cloudless.deployed.compose_requests import project_request, volumes_of

if TYPE_CHECKING:
    from cloudless.manifest import Parsed
    from cloudless.manifest.compose_model import ComposeModel

NOTHING: Final = "; nothing was applied"
NO_INGRESS_NODE: Final = (
    "warning: no node is labelled for ingress, so no host answers; see `cloudlessctl describe ingress`"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    settings: ComposeSettings
    timeout_ms: int
    cause: str
    dry_run: bool = False
    build: bool = True
    take_over: bool = False
    erase_data: bool = False
    remove_orphans: bool = False
    pull: str = ""
    import_data: bool | None = None
    read_with: str = ""
    registry_auth: bool | None = None

    @property
    def offers_import(self) -> bool:
        """`apply` imports directories without asking, and looks for Docker volumes only when it is told to."""
        return self.cause != "apply"


def prepare(app: App, read: Parsed, options: Options) -> Parsed:
    """Checks the documents against the deployed resources, and builds their images. Writes only logins. Raises
    CloudlessError."""
    check_coordinators(app, read.documents, consequence=NOTHING)
    deployed = DeployedResources(app)
    deployed.check_owners(read, consequence=NOTHING, take_over=options.take_over)
    kubernetes_kinds.check_kinds(deployed, read.manifests, consequence=NOTHING, applying=True)
    if read.projects and not options.dry_run:
        from cloudless.ctl.commands.compose import registry_auth

        registry_auth.offer(app, read, agreed=options.registry_auth, asks=options.offers_import)
    if read.builds:
        from cloudless.ctl.commands.image import compose_builds

        builds = options.build and not options.dry_run
        read = compose_builds.build(app, read) if builds else compose_builds.without_building(app, read)
    compose_updates.check(deployed, read, consequence=NOTHING, orphans_stay=not options.remove_orphans)
    changed_files.note_changes(app, read)
    return read


def upload(app: App, read: Parsed, options: Options) -> None:
    if (read.uploads or options.offers_import or options.import_data) and not options.dry_run:
        from cloudless.ctl.commands.compose import volume_uploads

        choice = volume_uploads.Choice(options.offers_import, options.import_data, options.read_with)
        volume_uploads.upload_all(app, read, timeout_ms=options.timeout_ms, choice=choice)


class AppApply:
    """One ApplyApp of a project's documents. Its other services stay as they are. Methods raise CloudlessError."""

    def __init__(self, app: App, read: Parsed, model: ComposeModel, options: Options) -> None:
        self._app, self._read, self._options = app, read, options
        made = project_request(DeployedResources(app), app.namespace, read, model, options.settings)
        self._request, self._large, self._joined = made.request, made.uploads, made.joined
        self._is_new, self.orphans = made.is_new, made.orphans
        request = self._request
        request.keep_orphans, request.erase_data = not options.remove_orphans, options.erase_data
        request.pull, request.cause = options.pull, options.cause
        request.take_over |= options.take_over

    def send(self, *, start: Sequence[str] = ()) -> Any:
        """Returns the ApplyAppResponse. `start`: the workloads to start if they are stopped or have exited. Uploads
        are written first, but only after a dry run has passed."""
        self._request.start[:] = start
        app, options = self._app, self._options
        has_volumes = any(volumes_of(each.spec) for each in self._read.manifests)
        if not options.dry_run and (self._joined or self._large or has_volumes or self._is_new):
            self._call(dry_run=True)
            upload(app, self._read, options)
            for request in self._large:
                rpc.PutConfigMap(app.client, request)
            for each in self._joined:  # the coordinator would keep it as an orphan, beside its successor
                assert WORKLOAD.delete is not None
                WORKLOAD.delete(app, each.metadata.namespace, each.metadata.name, False)
                app.note(f"workload/{each.metadata.name} deleted: its service now runs in another's replica")
        answer = self._call(dry_run=options.dry_run)
        for warning in answer.warnings:
            if not (options.take_over and warning.startswith("takes over ")):  # `prepare` has listed those
                app.note(f"warning: {warning}")
        return answer

    def _call(self, *, dry_run: bool) -> Any:
        self._request.dry_run = dry_run
        return rpc.ApplyApp(self._app.client, self._request)
