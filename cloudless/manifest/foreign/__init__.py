"""Converts Kubernetes manifests and Compose files into native manifests.

Each document becomes trees of native kinds whose nodes keep their line numbers, so decoding, validation and error
messages work as for native manifests. A table says of each field whether it is honoured, ignored with a warning, or
refused.

    reading        reads a source mapping by its `field_table`, and builds a native one; `origins` maps it back
    kubernetes     Kubernetes kinds; `workloads` has the workload kinds, `pods` and `containers` their templates
    compose.files  merges the files of a Compose project into one tree, with its variables replaced
    compose        converts that tree; `fields` is its table, `deploying` and most other modules convert one topic
                   each; `routes` makes ingresses from what `traefik_*`, `caddy_*` and `virtual_hosts` read

May import: `core`, `manifest` and `resources`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace

from cloudless.core.containers.image_port import IMAGE_PORT
from cloudless.manifest.compose_model import ComposeModel
from cloudless.manifest.foreign import compose, kubernetes
from cloudless.manifest.foreign.compose.files.loading import load_project
from cloudless.manifest.foreign.compose.files.model import model_of
from cloudless.manifest.foreign.compose.origins import located, scope_of
from cloudless.manifest.foreign.compose.security import NEEDS_GRANT
from cloudless.manifest.foreign.kubernetes_values import items_below
from cloudless.manifest.foreign.origins import PlacedMapping, in_source_terms
from cloudless.manifest.foreign.reading import ExpansionExceeded, Translation, word
from cloudless.manifest.local_work import ImageBuild, VolumeUpload
from cloudless.manifest.workstation import Workstation
from cloudless.yamlfile.loader import Mapping, Node
from cloudless.yamlfile.problem import FileProblem

Files = list[tuple[str, list[Node], list[FileProblem]]]  # file name, documents and problems


@dataclass(slots=True)
class LocalWork:
    builds: list[ImageBuild] = field(default_factory=list)
    uploads: list[VolumeUpload] = field(default_factory=list)
    projects: list[ComposeModel] = field(default_factory=list)


@dataclass(slots=True)
class _Project:
    """Collects the Compose documents of one project, each with its file's name."""

    documents: list[tuple[str, Mapping]] = field(default_factory=list)
    name: str = ""
    services: set[str] = field(default_factory=set)


def translated(
    files: Files,
    namespace: str,
    warnings: list[FileProblem] | None = None,
    *,
    workstation: Workstation | None = None,
    projects: Sequence[str] = (),
    work: LocalWork | None = None,
) -> Files:
    """Returns the same files as native manifests, and adds to `warnings` and `work`. `namespace` is that of documents
    which state none, and `projects` has each file's `Source.project`. A Compose project's documents are in its first
    file."""
    files = [(name, [*kubernetes.documents(roots)], problems) for name, roots, problems in files]
    configs = kubernetes.config_maps([(name, root) for name, roots, _ in files for root in roots], namespace)
    starting = _projects(files, projects)
    work = work or LocalWork()
    services = {_name(root) for _, roots, _ in files for root in roots if word(root, "kind") == "Service"}
    made: Files = []
    for index, (name, roots, problems) in enumerate(files):
        translation, here = Translation(name), list[Node]()
        try:
            for root in roots:
                if isinstance(root, Mapping) and kubernetes.is_one(root):
                    here += kubernetes.translate(translation, root, configs, namespace)
                elif not compose.is_one(root):
                    here.append(root)
            for group in starting.get(index, ()):
                project, tree = load_project(translation, group.documents, workstation)
                if workstation is not None and project.is_loaded:
                    model = model_of(project, tree, group.documents)
                    if workstation.app_names and (names := workstation.app_names(model)) is not None:
                        settings = replace(workstation.settings, app=True, adopted=names)
                        project.workstation = replace(workstation, settings=settings)
                    work.projects.append(replace(model, is_app=bool(project.app)))
                here += [
                    native for native in compose.documents_of(project, tree) if not _is_superseded(native, services)
                ]
                work.builds += project.builds
                work.uploads += [replace(upload, namespace=namespace) for upload in project.uploads]
        except ExpansionExceeded as exceeded:
            return [(name, [], [*problems, replace(located(exceeded.problem), path="")])]
        if warnings is not None:
            # A fabric knows its grants, and refuses a project that lacks one with the command that gives it.
            has_fabric = workstation is not None and workstation.app_names is not None
            warnings += sorted(
                {
                    located(warning)
                    for warning in translation.warnings
                    if not (has_fabric and warning.reason == NEEDS_GRANT)
                }
            )
        made.append((name, here, problems + list(dict.fromkeys(map(located, translation.problems)))))
    return made


def _name(document: Node) -> str:
    return word(document.items.get("metadata", document), "name") if isinstance(document, Mapping) else ""


def _is_superseded(document: Mapping, services: set[str]) -> bool:
    """Returns whether this is the Service of a Compose service without ports, for which the user wrote their own."""
    ports = items_below(document, "spec", "ports")
    is_bare = word(document, "kind") == "Service" and all(
        word(p, "name").startswith((compose.ROUTED_PORT, IMAGE_PORT)) for p in ports
    )
    return is_bare and _name(document) in services


def _projects(files: Files, keys: Sequence[str]) -> dict[int, list[_Project]]:
    """Groups the Compose documents into projects, by their first file. A document overrides the previous one with the
    same key, unless the two have different names and no service in common."""
    latest: dict[str, _Project] = {}
    found: dict[int, list[_Project]] = {}
    for index, (file, roots, _) in enumerate(files):
        key = keys[index] if keys else ""
        for root in roots:
            if not (isinstance(root, Mapping) and compose.is_one(root)):
                continue
            name, services = word(root, "name"), root.items.get("services")
            names = set(services.items) if isinstance(services, Mapping) else set()
            project = latest.get(key)
            if project is None or (names and name and project.name not in ("", name) and not names & project.services):
                project = latest[key] = _Project()
                found.setdefault(index, []).append(project)
            project.documents.append((file, root))
            project.name = name or project.name
            project.services |= names
    return found


def file_of(document: Node) -> str:
    """Returns the file in which a document of a Compose project was written, or "" for other documents."""
    return scope_of((document.line, document.column)).file


def is_translated(document: Node) -> bool:
    """Returns whether the document was produced by a conversion, as a `PlacedMapping`."""
    return isinstance(document, PlacedMapping)


def as_written(document: Node, problems: Iterable[FileProblem]) -> list[FileProblem]:
    """Returns the problems of a native document in terms of its source document."""
    return [located(problem) for problem in in_source_terms(document, problems)]
