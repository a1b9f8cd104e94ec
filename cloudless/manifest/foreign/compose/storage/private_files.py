"""Protects the files that a mounted directory brings along, although they are not meant for its readers: the project's
variables and secrets, and git's history, whose `config` may hold a token."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Final

from cloudless.manifest.foreign.compose.origins import scope_of
from cloudless.manifest.foreign.compose.project import Project
from cloudless.manifest.foreign.compose.storage.mounts import Mount, Mounter
from cloudless.manifest.foreign.compose.storage.uploads import File
from cloudless.manifest.foreign.compose.values import as_list, at_of
from cloudless.manifest.foreign.reading import Reader
from cloudless.wording import listed
from cloudless.yamlfile.loader import Mapping, Node, Scalar

REASON: Final = "PrivateFilesMounted"


def note(service: Reader, project: Project) -> None:
    """Records a service's env files and secret files as private. Call it for every service before any is converted,
    because services share their uploads."""
    for node in _named(service, project):
        if isinstance(node, Scalar) and project.workstation is not None:
            project.private.add(project.workstation.resolve(node.text, scope_of(at_of(node)).directory))


def _named(service: Reader, project: Project) -> Iterator[Node | None]:
    """Yields the paths of a service's env files and secret files, as YAML nodes."""
    own, secrets = service.node.items if service.node is not None else {}, project.sections.get("secrets")
    for entry in as_list(own.get("env_file")):
        yield entry.items.get("path") if isinstance(entry, Mapping) else entry
    for entry in as_list(own.get("secrets")):
        name = entry.items.get("source") if isinstance(entry, Mapping) else entry
        secret = secrets.items.get(name.text) if isinstance(secrets, Mapping) and isinstance(name, Scalar) else None
        yield secret.items.get("file") if isinstance(secret, Mapping) else None


def as_secrets(project: Project, directory: Path, files: list[File]) -> list[File]:
    """Returns the files with the private ones marked as secrets, because viewers can read a config map."""
    return [replace(file, is_secret=True) if directory / file.path in project.private else file for file in files]


def warn(mounter: Mounter, mount: Mount, project: Project, directory: Path) -> None:
    """Warns of the private files in a mounted directory. They stay, as programs such as Laravel and Hugo read them."""
    assert project.workstation is not None
    below = sorted(path for path in project.private if directory in path.parents)
    present = [path for path in below if project.workstation.is_entry(path)]
    if withheld := [path for path in below if path not in present and project.workstation.is_file(path)]:
        name = withheld[0].relative_to(directory).as_posix()
        remedy = f"if the service reads them there, also mount ./{project.shown(withheld[0])} at {mount.target}/{name}"
        remedy += "" if mount.read_only else f"; if release 0.2 deployed it, delete the {name} that it left there"
        mounter.warn(mount.at, f"the app's variables are not copied to {mount.target}", remedy, reason=REASON)
    if project.workstation.is_entry(directory / ".git/HEAD"):
        present.append(directory / ".git")
    if present:
        what = f"{mount.target} includes {listed([project.shown(path) for path in present], 5)}"
        remedy = "if the service serves this directory, mount only the public files"
        mounter.warn(mount.at, f"{what}, which may hold secrets", remedy, reason=REASON)
