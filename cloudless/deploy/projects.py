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
    given = {each.name: each.data if isinstance(each.data, bytes) else each.data.encode() for each in sources}
    projects = (
        replace(each, files={**each.files, **{workstation.resolve(name): given[name] for name in each.sources}})
        for each in parsed.projects
    )
    return _with_app_labels(replace(parsed, projects=tuple(projects)))


def _with_app_labels(parsed: Parsed) -> Parsed:
    """ApplyApp adds the label itself, but a diff and a plan must see it too: host grants depend on it."""
    apps = {label_value(each.name): dns_label(each.name) for each in parsed.projects if each.is_app}
    if not apps:
        return parsed

    def labelled(document: Document) -> Document:
        labels = document.metadata.labels
        name = apps.get(labels.get(COMPOSE_PROJECT, ""))
        return (
            replace(document, metadata=replace(document.metadata, labels={**labels, APP: name})) if name else document
        )

    changed = parsed.from_documents(map(labelled, parsed.documents), ())
    return replace(changed, builds=parsed.builds, uploads=parsed.uploads, projects=parsed.projects)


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


def _documents_of(read: Parsed, model: ComposeModel) -> list[Document]:
    """A volume with `name:` has no project's label."""
    own = [each for each in read.documents if each.metadata.labels.get(COMPOSE_PROJECT) == label_value(model.name)]
    mounted = {
        (each.metadata.namespace, name) for each in read.manifests if each in own for name in volumes_of(each.spec)
    }
    unowned = (each for each in read.documents if COMPOSE_PROJECT not in each.metadata.labels)
    return own + [each for each in unowned if each.kind.name == "Volume" and each.key in mounted]


def split_apps(read: Parsed) -> tuple[Parsed, list[tuple[Parsed, ComposeModel]]]:
    """The documents of no app, and those of each project that is one."""
    apps = []
    for model in (each for each in read.projects if each.is_app):
        own = _documents_of(read, model)
        apps.append((only(read, own), model))
        read = only(read, [each for each in read.documents if each not in own])
    return read, apps


def app_write(
    deployed: Deployed, namespace: str, read: Parsed, model: ComposeModel, settings: ComposeSettings
) -> AppWrite:
    """The project's other services and its orphans stay as they are. Raises CloudlessError."""
    from cloudless.deploy.app_write import AppWrite
    from cloudless.deploy.requests import app_request

    stored = compose_apps.stored_resources(deployed, namespace, model.name)
    workloads = {name: each for (kind, name), each in stored.items() if kind == "Workload"}
    orphans = compose_apps.orphans(workloads.values(), model)
    applied = {(each.kind.name, each.metadata.name) for each in read.documents}
    services = {each.metadata.labels.get(COMPOSE_SERVICE) for each in read.documents}
    others = [
        each
        for name, each in workloads.items()
        if ("Workload", name) not in applied and each not in orphans and not compose_apps.is_one_off(each)
    ]
    joined = [each for each in others if compose_apps.service_of(each) in services]
    staying = {each.metadata.name for each in others if each not in joined}
    # A proxy that is not selected keeps its settings. So do shared middlewares while some services are left out.
    defined = {*map(label_value, model.services), *([""] if staying else [])}
    configs = (each for each in compose_apps.proxy_configs(stored) if compose_apps.service_of(each) in defined)
    kept = compose_apps.with_secrets(stored, (e for e in configs if ("ProxyConfig", e.metadata.name) not in applied))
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
    labelled = {(e.kind.name, e.metadata.name) for e in read.documents if COMPOSE_PROJECT in e.metadata.labels}
    request.take_over = any(
        COMPOSE_PROJECT not in each.metadata.labels and (kind, each.metadata.name) in labelled
        for kind in {"Workload", "Service", "Volume"} & {kind for kind, _ in labelled - stored.keys()}
        for each in deployed.listed(kind, [(namespace, "")], compose_apps.UNLABELLED)
    )
    return AppWrite(read, request, uploads, orphans, joined, is_new=not workloads)


def volumes_of(spec: WorkloadSpec) -> set[str]:
    return {each.persistent.name for each in spec.volumes if each.persistent and each.persistent.name}


def _source(model: ComposeModel, settings: ComposeSettings) -> app_pb2.AppSource:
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
