"""Assembles the source of a project as the console edits it: that of an app's revision, if any, with the user's
changes."""

import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from cloudless.api.v1 import app_pb2
from cloudless.changes.owners import PASTED_DIRECTORY
from cloudless.console.account import ask
from cloudless.console.host import Api
from cloudless.console.projects.project_files import File, Mounted, ProjectFiles
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.errors import NotFound
from cloudless.manifest import Source
from cloudless.manifest.compose_discovery import project_files
from cloudless.manifest.foreign.compose.files.dotenv import DotenvError, dotenv, parse_dotenv

# Edited like a file: the variables that came from the shell of `compose up`. They take precedence over .env.
SHELL: Final = "(shell variables)"
_SUFFIXES: Final = (".yaml", ".yml", ".json", ".bpmn", ".dmn", ".form")


@dataclass(frozen=True, slots=True)
class Revision:
    """Holds an app's revision with its source and resources. Without fields, it stands for the start of a new app."""

    app: Any = field(default_factory=app_pb2.App)
    record: Any = field(default_factory=app_pb2.AppRevision)
    source: Any = field(default_factory=app_pb2.AppSource, repr=False)
    resources: Mapping[tuple[str, str], Any] = field(default_factory=dict, repr=False)  # as `Mounted` takes them

    def flag(self, name: str) -> tuple[str, ...]:
        """Returns the values of a Compose flag, such as `-f`, with which the revision was applied."""
        words = self.source.arguments if self.source.type == "compose" else []
        return tuple(value for flag, value in zip(words[::2], words[1::2], strict=False) if flag == name)

    @property
    def is_local(self) -> bool:
        """Returns whether the revision came from a directory whose path means the same here."""
        return bool(self.source.type == "compose" and self.source.origin.startswith("/"))

    def files(self) -> dict[str, bytes]:
        """Returns the source files, plus the pseudo-file SHELL with the variables that no env file states."""
        files, stated = dict(self.source.files), {"PWD": self.source.origin}
        for name in self.flag("--env-file") or (".env",):
            with suppress(DotenvError):
                found = parse_dotenv(files.get(name, b""), self.source.variables.get)
                stated |= {key: value for key, (value, _) in found.items() if _states(files[name], key)}
        others = {key: value for key, value in self.source.variables.items() if stated.get(key) != value}
        return files | ({SHELL: dotenv(others)} if others else {})


def _states(data: bytes, name: str) -> bool:
    """Returns whether an env file sets the variable itself. A name without a value takes it from the shell."""
    return name.encode() not in map(bytes.strip, data.splitlines())


async def fetch(api: Api, namespace: str, name: str, number: int) -> Revision:
    """Fetches an app's revision; 0 is the current one. The audit log records the read. Raises CloudlessError."""
    found = await ask(api, "GetAppContent", namespace=namespace, name=name, number=number)
    resources = {}
    for resource in found.content.resources:
        if (kind := resource.WhichOneof("resource")) != "stored":
            resources[kind, getattr(resource, kind).metadata.name] = getattr(resource, kind)
        elif resource.stored.kind == "ConfigMap":
            with suppress(NotFound):
                stored = await ask(api, "GetConfigMap", namespace=namespace, name=resource.stored.name)
                resources["configmap", resource.stored.name] = stored.configmap
    app = (await ask(api, "GetApp", namespace=namespace, name=name)).app
    return Revision(app, found.revision, found.content.source, resources)


def opened(
    base: Revision, changes: Mapping[str, bytes | None], omitted: Iterable[str] = (), name: str = ""
) -> ProjectFiles:
    """Returns the project's files: the revision's, with `changes` applied (None removes a file). `name` is that of a
    new project. Raises DotenvError, about SHELL."""
    if base.source.type:
        name = "" if base.is_local else base.app.metadata.labels.get(COMPOSE_PROJECT, "")
    directory = Path(base.source.origin if base.is_local else PASTED_DIRECTORY)
    name = next(iter(base.flag("-p")), name)
    settings = ComposeSettings(base.flag("--profile"), base.flag("--env-file"), name, str(directory), app=True)
    given = {**base.files(), **changes}
    shell = parse_dotenv(given.pop(SHELL, None) or b"", lambda _: None)
    environment = {key: value for key, (value, _) in shell.items()}
    local = ProjectFiles(directory, environment, settings, mounted=Mounted(base.resources))
    files = {local.resolve(path): None if data is None else File(data) for path, data in given.items()}
    return replace(local, files=files | {local.resolve(path): File(None) for path in omitted})


def sources_of(base: Revision, local: ProjectFiles) -> list[Source]:
    """Returns the files to parse: those of the revision, or as Compose finds them, or else all manifests. Raises
    OSError."""
    home = local.directory
    paths = [local.resolve(name) for name in base.flag("-f")]
    if not base.source.type:
        variables = local.read(home / ".env") if local.is_file(home / ".env") else b""
        paths = project_files(local.environment, home, variables, is_file=local.is_file)
    recorded = {local.resolve(name) for name in base.source.files}
    paths = paths or sorted(
        path
        for path, file in local.files.items()
        if file and (path in recorded or (path.suffix in _SUFFIXES and path.name[0] != "."))
    )
    return [Source(local.shown(path), local.read(path)) for path in paths]


def contents(local: ProjectFiles) -> dict[str, bytes]:
    """Returns the project's file contents, by the names that `opened` takes. After parsing, they include the mounted
    files."""
    files = {
        (os.path.relpath(path, local.directory) if _is_near(local, path) else str(path)): file.data
        for path, file in local.files.items()
        if file and file.data is not None
    }
    return files | ({SHELL: dotenv(local.environment)} if local.environment else {})


def _is_near(local: ProjectFiles, path: Path) -> bool:
    """Returns whether the path is under the same top-level directory as the project."""
    return path.parts[:2] == local.directory.parts[:2]
