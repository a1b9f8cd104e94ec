"""Loads a Compose project into one tree: its variables, name and profiles, override files, `include` and `extends`."""

from __future__ import annotations

import re
from collections import ChainMap
from collections.abc import Iterator
from collections.abc import Mapping as Variables
from collections.abc import Sequence as Many
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.manifest.compose_files import load_compose
from cloudless.manifest.foreign.compose import fields
from cloudless.manifest.foreign.compose.files.dotenv import DotenvError, parse_dotenv
from cloudless.manifest.foreign.compose.files.interpolation import Interpolation
from cloudless.manifest.foreign.compose.files.merging import merged, without_resets
from cloudless.manifest.foreign.compose.files.variables import InterpolationError, Lookup, interpolate
from cloudless.manifest.foreign.compose.origins import At, Line, Scope, scope_of
from cloudless.manifest.foreign.compose.project import Project, digest
from cloudless.manifest.foreign.compose.values import as_list, at_of, is_null, native, strings
from cloudless.manifest.foreign.reading import Reader, Translation, word
from cloudless.manifest.workstation import Workstation
from cloudless.yamlfile.loader import Mapping, Node, Scalar, Sequence

FILES_MAX: Final = 500  # most files that `include` and `extends` load for one project
CHAIN_MAX: Final = 32  # nesting depth of `include`, and of `extends`

_PROJECT_NAME: Final = re.compile(r"[a-z0-9][a-z0-9_-]*")
_REMOTE: Final = re.compile(r"[a-z]+://|git@")
_SECTIONS: Final = ("services", "volumes", "networks", "secrets", "configs", "models")


def load_project(
    translation: Translation, files: Many[tuple[str, Mapping]], workstation: Workstation | None
) -> tuple[Project, Node]:
    """Returns the project of these documents (each with its file's name) and their merged tree. Raises
    ExpansionExceeded."""
    settings = workstation.settings if workstation is not None else ComposeSettings()
    project = Project(translation, workstation)
    loader, before = _Loader(project), len(translation.problems)
    variables: Variables[str, str] = {}
    whole = (Line(0, Scope(files[0][0])), 0)
    if workstation is not None:
        first = workstation.resolve(files[0][0])
        project.directory = workstation.resolve(settings.project_directory or str(first.parent))
        named = settings.env_files or _split_commas(workstation.environment.get("COMPOSE_ENV_FILES", ""))
        paths = [workstation.resolve(name) for name in named]
        if not paths and workstation.environment.get("COMPOSE_DISABLE_ENV_FILE", "").lower() not in ("1", "true"):
            paths = loader.default_env_file(project.directory)
        environment = _Recorded({"PWD": str(workstation.directory), **workstation.environment}, project.variables)
        variables = _Recorded(loader.variables(environment, paths, whole), project.variables)
    project.profiles = frozenset(settings.profiles or _split_commas(variables.get("COMPOSE_PROFILES", "")))
    _name(project, settings.project_name or variables.get("COMPOSE_PROJECT_NAME", ""), files, variables, whole)
    if project.name:
        variables = layered({"COMPOSE_PROJECT_NAME": project.name}, variables)
    tree = loader.model([(Scope(name, project.directory, variables), root) for name, root in files], ())
    project.is_loaded = len(translation.problems) == before
    return project, tree


def layered(*layers: Variables[str, str]) -> Variables[str, str]:
    """Returns a view in which the first layer with a variable decides. A copy would count as a use of every
    variable."""
    return ChainMap(*layers)  # type: ignore[arg-type]


class _Recorded(Variables[str, str]):
    """Adds each variable that is read to `used`."""

    def __init__(self, values: Variables[str, str], used: dict[str, str]) -> None:
        self._values, self._used = values, used

    def __getitem__(self, name: str) -> str:
        """Returns the variable's value, and records it as used."""
        self._used[name] = self._values[name]
        return self._used[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)


def dotenv_entries(
    project: Project, path: Path, data: bytes, lookup: Lookup, *, raw: bool = False
) -> dict[str, tuple[str, int]] | None:
    """Parses an env file into values and lines. If it is malformed, reports a problem and returns None."""
    scope, unset = Scope(project.shown(path)), list[str]()
    project.files[path] = data
    try:
        entries = parse_dotenv(data, lookup, raw=raw, unset=unset.append)
    except DotenvError as error:
        project.translation.report((Line(error.line, scope), 1), "", error.message, error.remedy)
        return None
    if unset:  # do not name the variable: it may be the end of a password
        what = "a $ in a value starts a variable that is not set, so that part is empty"
        project.translation.warn((Line(0, scope), 0), "", what, "put the value in single quotes")
    return entries


def _split_commas(text: str) -> tuple[str, ...]:
    return tuple(part.strip() for part in text.split(",") if part.strip())


def _name(
    project: Project, given: str, files: Many[tuple[str, Mapping]], variables: Variables[str, str], at: At
) -> None:
    """Sets the project's name: the given one, else that in its files, else its directory's."""
    if given and not _PROJECT_NAME.fullmatch(given):
        remedy = "use a-z, 0-9, - and _ in --project-name or COMPOSE_PROJECT_NAME, starting with a letter or digit"
        project.translation.report(at, "", "the project's name is not valid", remedy)
    for _, root in reversed(files):
        with suppress(InterpolationError):  # reported with the rest of the document
            given = given or ("" if is_null(root.items.get("name")) else interpolate(word(root, "name"), variables.get))
    project.is_named = bool(given)
    stated = given or project.directory.name
    # A name in another script must still keep the project's volumes apart from those of others.
    project.name = re.sub("[^a-z0-9_-]", "", stated.lower()).lstrip("_-") or (stated and f"project-{digest(stated)}")


class _Loader:
    def __init__(self, project: Project) -> None:
        self._project = project
        self._translation = project.translation
        self._interpolation = Interpolation(project.translation, has_environment=project.workstation is not None)
        self._loaded = 0
        self._bases: dict[tuple[Path, int], Mapping | None] = {}  # services to extend, by file and variables
        self._variables: list[Variables[str, str]] = []  # keeps the ids in `_bases` unique

    def default_env_file(self, directory: Path) -> list[Path]:
        """Returns the directory's `.env` in a list if it exists, or an empty list."""
        workstation = self._project.workstation
        return [directory / ".env"] if workstation is not None and workstation.is_file(directory / ".env") else []

    def variables(self, environment: Variables[str, str], paths: Many[Path], at: At) -> Variables[str, str]:
        """Returns the environment on top of the env files' variables; a later file overrides an earlier one."""
        found: dict[str, str] = {}
        self._project.private.update(paths)
        for path in paths:
            data = self._project.read(path, at) or b""
            entries = dotenv_entries(self._project, path, data, layered(environment, found).get) or {}
            found |= {name: value for name, (value, _) in entries.items()}
        self._variables.append(layered(environment, found))
        return self._variables[-1]

    def model(self, documents: Many[tuple[Scope, Mapping]], including: tuple[Path, ...]) -> Node:
        """Returns the merged tree of these documents, with variables, `include` and `extends` resolved."""
        result: Node | None = None
        for scope, root in documents:
            copy = self._interpolation.document(root, scope)
            for entry in as_list(copy.items.pop("include", None)):
                self._include(copy, entry, including)
            services = copy.items.get("services")
            if isinstance(services, Mapping):
                for name in services.items:
                    self._extended(services, name, ())
            result = merged(result, copy)
        return without_resets(result or Mapping(0, 0))

    def _documents(self, path: Path, scope: Scope, at: At) -> list[tuple[Scope, Mapping]]:
        """Reads and parses a Compose file, and returns each of its documents with its scope."""
        self._loaded += 1
        if self._loaded > FILES_MAX:
            if self._loaded == FILES_MAX + 1:
                self._translation.report(at, "", f"the project loads more than {FILES_MAX} files", "include fewer")
            return []
        data, name = self._project.read(path, at) or b"", self._project.shown(path)
        self._translation.count(at, data.decode(errors="replace"))
        self._project.files[path] = data
        roots, problems = load_compose(data, name)
        self._translation.problems += problems
        for root in roots:
            _count(self._translation, root, at)
            if not isinstance(root, Mapping):
                self._translation.report(at, "", f"{name} is not a Compose file", "name a file that has services")
        return [(replace(scope, file=name), root) for root in roots if isinstance(root, Mapping)]

    def _local(self, name: str, at: At) -> Path | None:
        """Resolves the path of a local Compose file, or reports a remote one and returns None."""
        if _REMOTE.match(name):
            self._translation.report(at, "", "remote Compose files are not fetched", "download it, and give its path")
            return None
        return self._project.path(name, at)

    def _include(self, into: Mapping, entry: Node, including: tuple[Path, ...]) -> None:
        """Loads the files of one `include` entry, and merges their sections into the project."""
        at = at_of(entry)
        long_form = native({"path": entry}, at) if isinstance(entry, Scalar) else entry
        source = Reader(self._translation, long_form, "", fields.INCLUDE)
        named = strings(source, "path")
        paths = [path for name, place in named.items() if (path := self._local(name, place))]
        env_files = [self._project.path(name, place) for name, place in strings(source, "env_file").items()]
        stated = source.word("project_directory")
        source.close()
        if not named:
            self._translation.report(at, "", "the path is missing", "write path: FILE")
        if not paths:
            return
        if paths[0] in including or len(including) >= CHAIN_MAX:
            what = "the file includes itself" if paths[0] in including else f"includes nest deeper than {CHAIN_MAX}"
            self._translation.report(at, "", what, "remove one of the includes")
            return
        directory = (self._project.path(stated, at) if stated else None) or paths[0].parent
        read = [path for path in env_files if path] or self.default_env_file(directory)
        scope = Scope("", directory, self.variables(scope_of(at).variables, read, at))
        documents = [pair for path in paths for pair in self._documents(path, scope, at)]
        included = self.model(documents, (*including, paths[0]))
        assert isinstance(included, Mapping)
        for key in _SECTIONS:
            if key in included.items:
                own = into.items.get(key)
                into.items[key] = included.items[key] if own is None else merged(included.items[key], own, (key,))
                into.keys.setdefault(key, included.keys[key])

    def _extended(self, services: Mapping, name: str, chain: tuple[tuple[int, str], ...]) -> Node:
        """Replaces a service with the result of its `extends`, and returns that result."""
        service = services.items[name]
        if not isinstance(service, Mapping) or "extends" not in service.items:
            return service
        node, at = service.items["extends"], service.keys["extends"]
        own = replace(service, items={key: value for key, value in service.items.items() if key != "extends"})
        long_form = native({"service": node}, at) if isinstance(node, Scalar) else node
        source = Reader(self._translation, long_form, "", fields.EXTENDS)
        other, file = source.word("service"), source.word("file")
        source.close()
        bases = self._services_in(file, at) if file else services
        chain = (*chain, (id(services), name))
        base = None
        if bases is None:
            pass
        elif other not in bases.items:
            what = f"{file[:200] or 'this file'} has no service {other[:60]!r}"
            self._translation.report(at, "", what, "name one of its services")
        elif (id(bases), other) in chain or len(chain) > CHAIN_MAX:
            what = f"extends nests deeper than {CHAIN_MAX}" if len(chain) > CHAIN_MAX else "the service extends itself"
            self._translation.report(at, "", what, "remove one of the extends")
        else:
            base = self._extended(bases, other, chain)
            _count(self._translation, base, at)
        services.items[name] = merged(base, own, ("services", name))
        return services.items[name]

    def _services_in(self, file: str, at: At) -> Mapping | None:
        """Loads the services of another file for `extends`, with a cache; None if that fails."""
        path, variables = self._local(file, at), scope_of(at).variables
        if path is None:
            return None
        key = (path, id(variables))
        if key not in self._bases:
            before, result = len(self._translation.problems), None
            for scope, root in self._documents(path, Scope("", path.parent, variables), at):
                result = merged(result, self._interpolation.document(root, scope))
            services = result.items.get("services") if isinstance(result, Mapping) else None
            failed = len(self._translation.problems) > before
            self._bases[key] = services if isinstance(services, Mapping) else None if failed else Mapping(*at)
        return self._bases[key]


def _count(translation: Translation, node: Node, at: At) -> None:
    """Counts a tree that is about to be repeated against the limit on expansion."""
    if isinstance(node, Scalar):
        translation.count(at, node.text, values=1)
        return
    translation.count(at, *(() if isinstance(node, Sequence) else node.items), values=1)
    for child in node.items if isinstance(node, Sequence) else node.items.values():
        _count(translation, child, at)
