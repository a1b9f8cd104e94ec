"""Parses pasted text. It has the variables that the user typed, and no file of the server or of the user."""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Final

from cloudless.compose_settings import ComposeSettings
from cloudless.console.exchange import Form
from cloudless.core.syntax.labels import (
    BIND_DIRECTORY,
    BIND_FILE,
    COMPOSE_CONTENT,
    COMPOSE_PROJECT,
    COMPOSE_SERVICE,
    COMPOSE_UNNAMED,
)
from cloudless.deployed import Deployed, compose_apps
from cloudless.deployed.compose_projects import PASTED_DIRECTORY
from cloudless.deployed.compose_requests import as_apps
from cloudless.manifest import Parsed, Source, parse
from cloudless.manifest.compose_model import ComposeModel
from cloudless.manifest.workstation import Workstation
from cloudless.wording import listed
from cloudless.yamlfile.problem import Problem

USE_THE_CLI: Final = "apply it with `cloudlessctl apply -f`"
_FILE: Final = "manifest"
_ENV_FILE: Final = Path(PASTED_DIRECTORY, ".env")
_VARIABLE: Final = re.compile(r"[\w.-]+")
_NAMES_A_FILE: Final = re.compile(r"\.(?!d$)[A-Za-z][A-Za-z0-9]{0,9}$|.file$")  # as nginx.conf and Caddyfile do
_FROM_FILES: Final = ("seed-", "directory-", "file-", BIND_FILE)  # the prefixes of volumes that `binds` makes of files


class Pasted(Form, frozen=True):
    text: str
    namespace: str = ""
    project: str = ""
    variables: dict[str, str] = {}
    erase: bool = False  # protected data


@dataclass(frozen=True, slots=True)
class NoFiles(Workstation):
    """The project's directory has only `.env`, with the typed variables. Its subdirectories do not exist yet."""

    def status(self, path: Path) -> os.stat_result | None:
        if self.directory not in path.parents or _NAMES_A_FILE.search(path.name):
            raise _no_files()
        return None

    def is_file(self, path: Path) -> bool:
        return path == _ENV_FILE and bool(self.environment)

    def read(self, path: Path) -> bytes:
        if self.is_file(path):  # a name without a value takes it from the environment, so nothing needs quoting
            return "".join(f"{name}\n" for name in self.environment if _VARIABLE.fullmatch(name)).encode()
        if path == _ENV_FILE:
            raise OSError(errno.EACCES, "the console makes it from the variables that you enter, and there are none")
        raise _no_files()

    def files_below(self, directory: Path) -> Iterator[tuple[Path, os.stat_result | None]]:
        raise _no_files()


def _no_files() -> OSError:
    return OSError(errno.EACCES, "the console has only the pasted text, so this needs `cloudlessctl apply -f`")


def problem(line: int, message: str, remedy: str = "") -> Problem:
    return Problem(_FILE, line, 0, "", message, remedy)


def _workstation(pasted: Pasted, namespace: str, deployed: Deployed | None) -> Workstation:
    local = NoFiles(Path(PASTED_DIRECTORY), pasted.variables, ComposeSettings(project_name=pasted.project))
    if deployed is None:
        return local

    def app_names(model: ComposeModel) -> dict[str, str] | None:
        app = compose_apps.find_app(deployed, namespace, model.name) if model.is_named else None
        is_app = compose_apps.is_app_of(app, model.name)
        return compose_apps.adopted_names(deployed, namespace, model, app) if is_app else None

    @cache
    def recorded() -> dict[str, str]:
        volumes = deployed.listed("Volume", [(namespace, "")], "")
        return {each.metadata.name: each.metadata.annotations.get(COMPOSE_CONTENT, "") for each in volumes}

    return replace(local, app_names=app_names, volume_content=lambda name: recorded().get(name))


def read(
    pasted: Pasted, namespace: str, deployed: Deployed | None = None
) -> tuple[Parsed, list[Problem], list[Problem]]:
    """The documents, the problems and the warnings. Blocks on `deployed`. Raises CloudlessError."""
    workstation, sources = _workstation(pasted, namespace, deployed), [Source(_FILE, pasted.text)]
    parsed = parse(sources, namespace=namespace, workstation=workstation)
    problems, warnings = list(parsed.problems), list(parsed.warnings)
    problems += [problem(each.line, "the console does not apply Node manifests", USE_THE_CLI) for each in parsed.nodes]
    for build in parsed.builds:
        line = int(build.at.rpartition(":")[2])
        if build.may_pull:
            warnings.append(problem(line, f"the console builds nothing, so nodes pull {build.image}"))
        else:
            problems.append(problem(line, f"the console cannot build the image of {build.service}", USE_THE_CLI))
    # Without a directory to name them after, all projects would share their volumes.
    if any(COMPOSE_UNNAMED in each.metadata.annotations for each in parsed.manifests) and any(
        each.kind.name == "Volume" and COMPOSE_PROJECT in each.metadata.labels for each in parsed.others
    ):
        problems.append(problem(0, "a Compose project with volumes needs a name", "add `name:` at the top of the file"))
    if not problems and not parsed.manifests and not parsed.others:
        problems.append(problem(0, "there is no manifest to apply"))
    if problems:
        return parsed, problems, warnings
    _compare(deployed, parsed, problems, warnings)
    return as_apps(parsed, sources, workstation), problems, warnings


def _compare(deployed: Deployed | None, parsed: Parsed, problems: list[Problem], warnings: list[Problem]) -> None:
    """Reports what a service would lack because the user's files are not here."""
    ours = {each.key: each for each in parsed.manifests if COMPOSE_SERVICE in each.metadata.labels}
    records = deployed.listed("Workload", ours, COMPOSE_SERVICE) if deployed is not None else ()
    stored = {(each.metadata.namespace, each.metadata.name): each.spec for each in records}
    for key, mine in ours.items():
        before, name = stored.get(key), f"workload/{key[1]}"
        uploaded = {
            BIND_DIRECTORY + each.name.removeprefix(prefix)
            for each in (before.volumes if before else ())
            for prefix in _FROM_FILES
            if each.name.startswith(prefix)
        }
        empty = {each.name for each in mine.spec.volumes if each.ephemeral and each.name.startswith("directory-")}
        for mount in (each for container in mine.spec.containers for each in container.volume_mounts):
            if mount.name in uploaded or mount.name in empty:
                what = f"{mount.mount_path} of {name} needs files from your machine"
                problems.append(problem(mine.line, f"{what}, and the console has only the pasted text", USE_THE_CLI))
        names = {each.name for container in mine.spec.containers for each in container.env}
        if lost := sorted({each.name for one in (before.containers if before else ()) for each in one.env} - names):
            remedy = "if they came from .env, enter them as variables"
            warnings.append(problem(mine.line, f"{name} loses the variables {listed(lost)}", remedy))
