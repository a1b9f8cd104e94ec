"""The steps that `compose up` and `apply` share: guards, builds, uploads, and the request that applies an app."""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final

from cloudless.compose_settings import ComposeSettings
from cloudless.core.syntax.labels import COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.core.translated.compose_names import dns_label, label_value
from cloudless.ctl.app import App
from cloudless.ctl.commands.cp import changed_files
from cloudless.ctl.resources.schema_check import check_coordinators
from cloudless.ctl.resources.workload import wait as waiting
from cloudless.ctl.resources.workload.deployed import DeployedResources
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.deployed import compose_apps, compose_updates, kubernetes_kinds
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.manifest import Parsed
    from cloudless.manifest.compose_model import ComposeModel
    from cloudless.resources.document import Document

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

    @property
    def offers_import(self) -> bool:
        """`apply` imports directories without asking, and looks for Docker volumes only when it is told to."""
        return self.cause != "apply"


def prepare(app: App, read: Parsed, options: Options) -> Parsed:
    """Checks the documents against the deployed resources, and builds their images. Writes no resource. Raises
    CloudlessError."""
    check_coordinators(app, read.documents, consequence=NOTHING)
    deployed = DeployedResources(app)
    deployed.check_owners(read, consequence=NOTHING, take_over=options.take_over)
    kubernetes_kinds.check_kinds(deployed, read.manifests, consequence=NOTHING, applying=True)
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


def only(read: Parsed, documents: Collection[Document]) -> Parsed:
    """`read` with these of its documents, and the local work that they need."""
    kept = type(read).from_documents(documents, ())
    images = {container.image for each in kept.manifests for container in each.spec.containers}
    volumes = {each.key for each in documents if each.kind.name == "Volume"}
    return replace(
        kept,
        builds=tuple(each for each in read.builds if each.image in images),
        uploads=tuple(each for each in read.uploads if (each.namespace, each.volume) in volumes),
        projects=read.projects,
    )


def documents_of(read: Parsed, model: ComposeModel) -> list[Document]:
    """A volume with `name:` has no project's label."""
    own = [each for each in read.documents if each.metadata.labels.get(COMPOSE_PROJECT) == label_value(model.name)]
    mounted = {
        (each.metadata.namespace, name) for each in read.manifests if each in own for name in _volumes(each.spec)
    }
    unowned = (each for each in read.documents if COMPOSE_PROJECT not in each.metadata.labels)
    return own + [each for each in unowned if each.kind.name == "Volume" and each.key in mounted]


class AppApply:
    """One ApplyApp of a project's documents. Its other services stay as they are. Methods raise CloudlessError."""

    def __init__(self, app: App, read: Parsed, model: ComposeModel, options: Options) -> None:
        from cloudless.client._apps import app_request

        self._app, self._read, self._options = app, read, options
        deployed, namespace = DeployedResources(app), app.namespace
        stored = compose_apps.stored_resources(deployed, namespace, model.name)
        workloads = {name: each for (kind, name), each in stored.items() if kind == "Workload"}
        self._is_new = not workloads
        self.orphans = compose_apps.orphans(workloads.values(), model)
        applied = {(each.kind.name, each.metadata.name) for each in read.documents}
        services = {each.metadata.labels.get(COMPOSE_SERVICE) for each in read.documents}
        others = [
            each
            for name, each in workloads.items()
            if ("Workload", name) not in applied and each not in self.orphans and not compose_apps.is_one_off(each)
        ]
        # A service that has joined the replica of another one (`network_mode`) no longer has a workload of its own.
        self._joined = [each for each in others if compose_apps.service_of(each) in services]
        staying = {each.metadata.name for each in others if each not in self._joined}
        self._request, self._large = app_request(
            dns_label(model.name),
            namespace,
            read.documents,
            _source(model, options.settings),
            stored=sorted(compose_apps.needed_by(stored, staying) - applied),
        )
        request = self._request
        request.metadata.labels[COMPOSE_PROJECT] = label_value(model.name)
        request.keep_orphans, request.erase_data = not options.remove_orphans, options.erase_data
        request.pull, request.cause = options.pull, options.cause
        # `prepare` has refused what belongs to others. The rest is from a release that labelled less.
        request.take_over = options.take_over or any(
            COMPOSE_PROJECT not in each.metadata.labels and (kind, each.metadata.name) in applied
            for kind in ("Workload", "Service", "Volume")
            for each in deployed.listed(kind, [(namespace, "")], "")
        )

    def send(self, *, start: Sequence[str] = ()) -> Any:
        """Returns the ApplyAppResponse. `start`: the workloads to start if they are stopped or have exited. Uploads
        are written first, but only after a dry run has passed."""
        self._request.start[:] = start
        app, options = self._app, self._options
        mounted = {name for each in self._read.manifests for name in _volumes(each.spec)}
        leaving = self.orphans if options.remove_orphans else []
        # A renamed database must have stopped before its successor opens the same files.
        first = self._joined + [each for each in leaving if not mounted.isdisjoint(_volumes(each.spec))]
        if not options.dry_run and (first or self._large or mounted or self._is_new):
            self._call(dry_run=True)
            upload(app, self._read, options)
            for request in self._large:
                app.client.call("ConfigMap", "PutConfigMap", request, write=True)
            for each in first:
                assert WORKLOAD.delete is not None
                WORKLOAD.delete(app, each.metadata.namespace, each.metadata.name, False)
                app.note(f"workload/{each.metadata.name} deleted; waiting until it has stopped")
            for each in first:
                self._await_gone(each)
        answer = self._call(dry_run=options.dry_run)
        for warning in answer.warnings:
            if not (options.take_over and warning.startswith("takes over ")):  # `prepare` has listed those
                app.note(f"warning: {warning}")
        return answer

    def _await_gone(self, workload: Any) -> None:
        key = workload.metadata.namespace, workload.metadata.name
        try:
            waiting.gone(self._app, key, timeout_ms=self._options.timeout_ms)
        except CloudlessError as error:
            error.remedy = "its successor uses the same volumes, and was not applied; try again once it is gone"
            raise

    def _call(self, *, dry_run: bool) -> Any:
        self._request.dry_run = dry_run
        return self._app.client.call("App", "ApplyApp", self._request, write=True)


def _volumes(spec: Any) -> set[str]:
    return {each.persistent.name for each in spec.volumes if each.persistent and each.persistent.name}


def _source(model: ComposeModel, settings: ComposeSettings) -> Any:
    from cloudless.api.v1 import app_pb2

    def relative(path: object) -> str:
        return _text(os.path.relpath(str(path), model.directory))

    flags: dict[str, Sequence[str]] = {
        "-f": [relative(name) for name in model.sources],
        "-p": [model.name] if settings.project_name else [],
        "--env-file": [relative(name) for name in settings.env_files],
        "--profile": sorted(map(_text, model.profiles)),
    }
    return app_pb2.AppSource(
        type="compose",
        origin=_text(str(model.directory)),
        files={relative(path): data for path, data in model.files.items()},
        variables={name: _text(value) for name, value in model.variables.items()},
        arguments=[word for flag, values in flags.items() for value in values for word in (flag, value)],
    )


def _text(text: str) -> str:
    """Paths and variables need not be UTF-8."""
    return text.encode(errors="replace").decode()
