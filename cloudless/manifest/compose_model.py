"""A Compose project as it is written, before its translation: merged, and with its variables replaced."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cloudless.manifest.compose_files import is_compose, load_compose
from cloudless.manifest.foreign.compose.files.loading import load_project
from cloudless.manifest.foreign.compose.origins import located
from cloudless.manifest.foreign.reading import ExpansionExceeded, Translation
from cloudless.manifest.parse import Source
from cloudless.manifest.workstation import Workstation
from cloudless.yamlfile import loader
from cloudless.yamlfile.problem import Problem


@dataclass(frozen=True, slots=True)
class ComposeModel:
    """Only its syntax has been checked, so `content` may have any shape."""

    name: str
    directory: Path
    profiles: frozenset[str]  # the enabled ones
    content: Mapping[str, Any]

    @property
    def services(self) -> dict[str, Mapping[str, Any]]:
        found = self.content.get("services")
        return {k: v if isinstance(v, dict) else {} for k, v in found.items()} if isinstance(found, dict) else {}

    def profiles_of(self, service: str) -> set[str]:
        return set(_words(self.services[service].get("profiles")))

    @property
    def enabled(self) -> list[str]:
        """The services of the enabled profiles."""
        own = {name: self.profiles_of(name) for name in self.services}
        return [name for name, each in own.items() if not each or each & self.profiles or "*" in self.profiles]


def load_model(sources: Sequence[Source], workstation: Workstation) -> tuple[ComposeModel | None, list[Problem]]:
    """The model is None if there are problems."""
    documents: list[tuple[str, loader.Mapping]] = []
    problems: list[Problem] = []
    for source in sources:
        roots, found = load_compose(source.data, source.name)
        documents += [(source.name, root) for root in roots if isinstance(root, loader.Mapping) and is_compose(root)]
        if not found and not (all(map(is_compose, roots)) and documents):
            remedy = "write its services under `services:`; other manifests need `cloudlessctl apply -f`"
            found = [Problem(source.name, 0, 0, "", "this is not a Compose file", remedy)]
        problems += found
    if problems:
        return None, problems
    translation = Translation(sources[0].name)
    try:
        project, tree = load_project(translation, documents, workstation)
    except ExpansionExceeded as exceeded:
        return None, [located(exceeded.problem)]
    if translation.problems:
        return None, list(dict.fromkeys(map(located, translation.problems)))
    return ComposeModel(project.name, project.directory, project.profiles, _plain(tree)), []


def _plain(node: loader.Node) -> Any:
    if isinstance(node, loader.Mapping):
        return {key: _plain(each) for key, each in node.items.items()}
    if isinstance(node, loader.Sequence):
        return [_plain(each) for each in node.items]
    return None if node.kind == "null" else node.text


def _words(value: Any) -> Iterable[str]:
    """The items of a list, or the keys of a mapping."""
    return [each for each in value if isinstance(each, str)] if isinstance(value, list | dict) else []
