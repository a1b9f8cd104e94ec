"""Divides documents into Compose projects, and builds the write of a project that is an app."""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.core.translated.compose_names import dns_label, label_value
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.deploy import Deployed, compose_apps

if TYPE_CHECKING:
    from cloudless.api.v1 import app_pb2
    from cloudless.core.spec import WorkloadSpec
    from cloudless.deploy.app_write import AppWrite
    from cloudless.manifest import Parsed, Source
    from cloudless.manifest.compose_model import ComposeModel
    from cloudless.manifest.workstation import Workstation
    from cloudless.resources.document import Document


def as_apps(parsed: Parsed, sources: Sequence[Source], workstation: Workstation) -> Parsed:
    """Adds to each project the files that its revision records, and to an app's documents its label."""
    given = {source.name: source.data if isinstance(source.data, bytes) else source.data.encode() for source in sources}
    projects = (
        replace(
            project, files={**project.files, **{workstation.resolve(name): given[name] for name in project.sources}}
        )
        for project in parsed.projects
    )
    return _with_app_labels(replace(parsed, projects=tuple(projects)))


def _with_app_labels(parsed: Parsed) -> Parsed:
    """Labels each app's documents, as ApplyApp does, because the host grants in a diff or plan depend on that."""
    apps = {label_value(project.name): dns_label(project.name) for project in parsed.projects if project.is_app}
    if not apps:
        return parsed

    def labelled(document: Document) -> Document:
        """Returns the document with the app label of its Compose project, if that project is an app."""
        labels = document.metadata.labels
        name = apps.get(labels.get(COMPOSE_PROJECT, ""))
        return (
            replace(document, metadata=replace(document.metadata, labels={**labels, APP: name})) if name else document
        )

    changed = parsed.from_documents(map(labelled, parsed.documents), ())
    return replace(changed, builds=parsed.builds, uploads=parsed.uploads, projects=parsed.projects)


def only(read: Parsed, documents: Collection[Document]) -> Parsed:
    """Returns `read` with only these of its documents, and the builds and uploads that they need."""
    kept = type(read).from_documents(documents, ())
    images = {container.image for manifest in kept.manifests for container in manifest.spec.containers}
    volumes = {document.key for document in documents if document.kind.name == "Volume"}
    return replace(
        kept,
        builds=tuple(build for build in read.builds if build.image in images),
        uploads=tuple(upload for upload in read.uploads if (upload.namespace, upload.volume) in volumes),
        projects=read.projects,
    )


def _documents_of(read: Parsed, model: ComposeModel) -> list[Document]:
    """Returns a project's documents, with the volumes that it mounts and that have `name:` and so no label."""
    own = [
        document
        for document in read.documents
        if document.metadata.labels.get(COMPOSE_PROJECT) == label_value(model.name)
    ]
    mounted = {
        (manifest.metadata.namespace, name)
        for manifest in read.manifests
        if manifest in own
        for name in volumes_of(manifest.spec)
    }
    unowned = (document for document in read.documents if COMPOSE_PROJECT not in document.metadata.labels)
    return own + [document for document in unowned if document.kind.name == "Volume" and document.key in mounted]


def split_apps(read: Parsed) -> tuple[Parsed, list[tuple[Parsed, ComposeModel]]]:
    """Splits `read` into the documents of no app, and those of each project that is an app."""
    apps = []
    for model in (project for project in read.projects if project.is_app):
        own = _documents_of(read, model)
        apps.append((only(read, own), model))
        read = only(read, [document for document in read.documents if document not in own])
    return read, apps


def app_write(
    deployed: Deployed, namespace: str, read: Parsed, model: ComposeModel, settings: ComposeSettings
) -> AppWrite:
    """Builds the write of a project's app, which leaves its other services and orphans. Raises CloudlessError."""
    from cloudless.deploy.app_write import AppWrite
    from cloudless.deploy.requests import app_request

    stored = compose_apps.stored_resources(deployed, namespace, model.name)
    workloads = {name: record for (kind, name), record in stored.items() if kind == "Workload"}
    orphans = compose_apps.orphans(workloads.values(), model)
    applied = {(document.kind.name, document.metadata.name) for document in read.documents}
    services = {document.metadata.labels.get(COMPOSE_SERVICE) for document in read.documents}
    others = [
        workload
        for name, workload in workloads.items()
        if ("Workload", name) not in applied and workload not in orphans and not compose_apps.is_one_off(workload)
    ]
    joined = [workload for workload in others if compose_apps.service_of(workload) in services]
    staying = {workload.metadata.name for workload in others if workload not in joined}
    # A proxy that is not selected keeps its settings. So do shared middlewares while some services are left out.
    defined = {*map(label_value, model.services), *([""] if staying else [])}
    configs = (config for config in compose_apps.proxy_configs(stored) if compose_apps.service_of(config) in defined)
    kept = compose_apps.with_secrets(
        stored, (config for config in configs if ("ProxyConfig", config.metadata.name) not in applied)
    )
    request, uploads = app_request(
        dns_label(model.name),
        namespace,
        read.documents,
        _source(model, settings),
        stored=sorted((compose_apps.needed_by(stored, staying) | kept) - applied),
    )
    request.metadata.labels[COMPOSE_PROJECT] = label_value(model.name)
    request.keep_orphans = True
    # The preview refuses what belongs to others. The rest is from a release that labelled less.
    labelled = {(doc.kind.name, doc.metadata.name) for doc in read.documents if COMPOSE_PROJECT in doc.metadata.labels}
    request.take_over = any(
        COMPOSE_PROJECT not in record.metadata.labels and (kind, record.metadata.name) in labelled
        for kind in {"Workload", "Service", "Volume"} & {kind for kind, _ in labelled - stored.keys()}
        for record in deployed.listed(kind, [(namespace, "")], compose_apps.UNLABELLED)
    )
    return AppWrite(read, request, uploads, orphans, joined, is_new=not workloads)


def volumes_of(spec: WorkloadSpec) -> set[str]:
    """Returns the names of the persistent volumes that the workload refers to."""
    return {volume.persistent.name for volume in spec.volumes if volume.persistent and volume.persistent.name}


def _source(model: ComposeModel, settings: ComposeSettings) -> app_pb2.AppSource:
    """Returns the app's source record: the Compose files, variables and command-line flags."""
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
    """Replaces what is not valid UTF-8, as paths and variables may contain."""
    return text.encode(errors="replace").decode()
