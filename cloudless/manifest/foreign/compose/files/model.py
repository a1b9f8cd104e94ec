"""Describes a loaded Compose project to the commands that need more than its resources."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from cloudless.manifest.compose_files import is_compose, load_compose
from cloudless.manifest.compose_model import ComposeModel
from cloudless.manifest.foreign.compose.files.loading import load_project
from cloudless.manifest.foreign.compose.origins import located
from cloudless.manifest.foreign.compose.project import Project
from cloudless.manifest.foreign.reading import ExpansionExceeded, Translation
from cloudless.manifest.workstation import Workstation
from cloudless.yamlfile import loader
from cloudless.yamlfile.problem import FileProblem


def load_model(
    sources: Sequence[tuple[str, bytes | str]], workstation: Workstation
) -> tuple[ComposeModel | None, list[FileProblem]]:
    """Loads a project's model from each file's name and content. Returns it, or None, with the problems."""
    documents: list[tuple[str, loader.Mapping]] = []
    problems: list[FileProblem] = []
    for name, data in sources:
        roots, found = load_compose(data, name)
        documents += [(name, root) for root in roots if isinstance(root, loader.Mapping) and is_compose(root)]
        if not found and not (all(map(is_compose, roots)) and documents):
            remedy = "write its services under `services:`; other manifests need `cloudlessctl apply -f`"
            found = [FileProblem(name, 0, 0, "", "this is not a Compose file", remedy)]
        problems += found
    if problems:
        return None, problems
    translation = Translation(sources[0][0])
    try:
        project, tree = load_project(translation, documents, workstation)
    except ExpansionExceeded as exceeded:
        return None, [located(exceeded.problem)]
    if translation.problems:
        return None, list(dict.fromkeys(map(located, translation.problems)))
    return model_of(project, tree, documents), []


def model_of(project: Project, tree: loader.Node, documents: Sequence[tuple[str, loader.Mapping]]) -> ComposeModel:
    """Returns the model of a loaded project. Its `files` and `variables` grow while the project is translated."""
    return ComposeModel(
        name=project.name,
        is_named=project.is_named,
        directory=project.directory,
        profiles=project.profiles,
        content=_plain(tree),
        sources=tuple(dict.fromkeys(name for name, _ in documents)),
        files=project.files,
        variables=project.variables,
    )


def _plain(node: loader.Node) -> Any:
    """Converts a YAML node into plain Python values."""
    if isinstance(node, loader.Mapping):
        return {key: _plain(value) for key, value in node.items.items()}
    if isinstance(node, loader.Sequence):
        return [_plain(item) for item in node.items]
    if node.kind == "bool":
        return node.text.lower() == "true"
    if node.kind == "int" and node.text.isdecimal() and len(node.text) < 19 and str(int(node.text)) == node.text:
        return int(node.text)
    return None if node.kind == "null" else node.text
