"""Finds the Volume that already holds a bound path: a directory of a node, or another project's local directory.

In Docker, projects that bind one path see the same files. Here the first to write a local directory gets its Volume,
and later ones mount that. Where this is impossible, because both have files of their own, a warning says so.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path, PurePath, PurePosixPath
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from cloudless.core.syntax.labels import BIND_DIRECTORY, COMPOSE_CONTENT, COMPOSE_DIRECTORY, COMPOSE_PROJECT
from cloudless.manifest.foreign.compose.project import Project, digest, label_value
from cloudless.manifest.foreign.compose.storage.mounts import Mount, Mounter
from cloudless.manifest.foreign.compose.values import set_entry, written
from cloudless.manifest.foreign.reading import Writer
from cloudless.manifest.local_work import Holds
from cloudless.yamlfile.problem import Level

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

# Annotations. The first has the path of a directory outside its project, on the Volume or the workload that holds a
# copy; the second has VOLUME[/SUBPATH] on a workload that shares one, so that another checkout finds it too.
_COPY, _SHARED = "copy.compose.cloudless.dev/", "shared.compose.cloudless.dev/"
_REMEDY: Final = "mount it as a volume with {external: true, name: %s}"

VolumeName = Callable[[str, str], str]  # of a local directory, by the project's name and the directory's identity


class _Home(NamedTuple):
    volume: str
    below: str  # the path in it
    owner: str = ""  # a project; empty for a directory of a node


def on_node(mounter: Mounter, mount: Mount, project: Project, path: str) -> bool:
    """Mounts an absolute path from the directory volume that contains it, and returns whether it did. A service that
    runs with this host path keeps it, because the volume may be on another node."""
    home = _node_directory(mounter, project, PurePosixPath(path), writes=not mount.read_only)
    if home is None or any(v.host_path.path == path for w in _own(project, "Workload") for v in w.spec.volumes):
        return False
    _mount(mounter, mount, home, home.volume)
    return True


def local(mounter: Mounter, mount: Mount, project: Project, path: Path, *, identity: str, name: VolumeName) -> bool:
    """Mounts a local directory from the Volume that has it already. Returns False if the project needs its own copy."""
    if project.directory.is_relative_to(path) or path in project.stated or path in project.volume_settings:
        return False
    own, key = name(project.name, identity), _SHARED + digest(identity)
    volumes = {stored.metadata.name for stored in deployed(project, "Volume")}
    home = _node_directory(mounter, project, path, writes=path in project.written, beside=project.directory)
    home = home or next(_written_by_others(project, path, name), None)
    if own in volumes or not _may_mount(mounter):
        if home is not None:
            what = f"{project.shown(path)} is not shared with {_title(home)}: this project has its own copy in {own}"
            mounter.warn(mount.at, what, f"to share it, {_REMEDY % home.volume}")
        return False
    if volumes and (
        earlier := next(filter(None, (w.metadata.annotations.get(key) for w in _own(project, "Workload"))), "")
    ):
        volume, _, below = earlier.partition("/")
        home = _Home(volume, below) if volume in volumes and (home is None or home.volume != volume) else home
    if home is None:
        return False
    set_entry(mounter.target, "metadata.annotations", key, f"{home.volume}/{home.below}".rstrip("/"), mount.at)
    _mount(mounter, mount, home, BIND_DIRECTORY + digest(identity))
    mounter.warn(
        mount.at,
        f"{project.shown(path)} is shared with {_title(home)}, and this project uploads nothing to it",
        level=Level.NOTE,
    )
    return True


def note_copy(mounter: Mounter, mount: Mount, project: Project, path: Path, holder: Writer, volume: str) -> None:
    """Records on `holder` that it has the project's copy of a directory, and warns of other projects' copies that
    would be the same files in Docker. `volume` is empty unless the project writes to it."""
    if project.directory.is_relative_to(path):
        return
    if not path.is_relative_to(project.directory):
        text = str(path).encode(errors="replace").decode()
        set_entry(
            holder, "metadata.annotations", _COPY + digest(os.path.relpath(path, project.directory)), text, mount.at
        )
    if not volume:
        return
    others = [(kind, resource) for kind in ("Volume", "Workload") for resource in _others(project, kind)]
    for kind, other in others:
        is_writer = kind == "Volume" and _is_written(other)
        for there in _copied(other):
            if there.is_relative_to(path) and (there != path or not is_writer):
                owner = other.metadata.labels[COMPOSE_PROJECT]
                what = f"{project.shown(there)} is not shared with the project {owner}, which has its own copy"
                again = f"run `cloudlessctl compose up` again in {owner}"
                remedy = f"in {owner}, {_REMEDY % volume}" if kind == "Volume" else again
                mounter.warn(mount.at, what, f"to share it, {remedy}")


def _mount(mounter: Mounter, mount: Mount, home: _Home, name: str) -> None:
    """Mounts the existing Volume that holds the path, at the subpath where the path lies in it."""
    mounter.volume(name := name.replace(".", "-"), {"persistent": {"name": home.volume, "startEmpty": True}}, mount.at)
    mounter.mount(name, replace(mount, sub_path="/".join(filter(None, (home.below, mount.sub_path)))))


def _may_mount(mounter: Mounter) -> bool:
    """Returns whether the service may mount persistent volumes, which a global one may not."""
    return written(mounter.target, "spec.type") is None


def _node_directory(
    mounter: Mounter, project: Project, path: PurePath, *, writes: bool, beside: Path | None = None
) -> _Home | None:
    """Returns the innermost directory volume that contains the path, but not `beside`; None unless just one node has
    it."""
    found = [
        volume
        for volume in (deployed(project, "Volume") if _may_mount(mounter) else ())
        if (root := volume.spec.directory.path) and path.is_relative_to(root)
        if not (writes and volume.spec.directory.read_only) and not (beside and beside.is_relative_to(root))
    ]
    if len({volume.spec.node for volume in found}) != 1:
        return None
    best = max(found, key=lambda volume: len(volume.spec.directory.path))
    return _Home(best.metadata.name, _below(path, best.spec.directory.path))


def _written_by_others(project: Project, path: Path, name: VolumeName) -> Iterator[_Home]:
    """Yields the Volumes in which other projects write this path or a parent of it. A Volume's name follows from its
    project and its relative path, which finds those without an annotation."""
    for volume in filter(_is_written, _others(project, "Volume")):
        owner, home = volume.metadata.labels[COMPOSE_PROJECT], volume.metadata.annotations.get(COMPOSE_DIRECTORY)
        for root in (parent for parent in (path, *path.parents) if not project.directory.is_relative_to(parent)):
            is_named = home and Path(home) != project.directory and not Path(home).is_relative_to(root)
            if root in _copied(volume) or (is_named and _is_named(volume, root, home, name)):
                yield _Home(volume.metadata.name, _below(path, root), owner)


def _is_named(volume: Any, root: Path, home: str, name: VolumeName) -> bool:
    """Returns whether the Volume has the name that its project, in `home`, would give the directory `root`."""
    try:
        return bool(name(volume.metadata.labels[COMPOSE_PROJECT], os.path.relpath(root, home)) == volume.metadata.name)
    except ValueError:  # on another drive
        return False


def _is_written(volume: Any) -> bool:
    """Returns whether others may write to a Volume. Not if it holds settings: each deployment would delete their
    files."""
    return bool(volume.metadata.annotations.get(COMPOSE_CONTENT) != Holds.SETTINGS)


def _copied(resource: Any) -> list[Path]:
    """Returns the local directories of which a resource's annotations say that it holds a copy."""
    return [Path(value) for key, value in resource.metadata.annotations.items() if key.startswith(_COPY)]


def _below(path: PurePath, root: PurePath | str) -> str:
    return "/".join(path.relative_to(root).parts)


def _title(home: _Home) -> str:
    return f"the project {home.owner} (volume/{home.volume})" if home.owner else f"volume/{home.volume}"


def deployed(project: Project, kind: str) -> Sequence[Any]:
    """Returns the fabric's resources of a kind that are not being deleted, if it can be asked."""
    ask = project.workstation and project.workstation.deployed
    return [resource for resource in ask(kind) if not resource.deleting] if ask else ()


def _own(project: Project, kind: str) -> list[types_pb2.Workload]:
    """Returns the deployed resources of a kind that belong to this project."""
    return [
        resource
        for resource in deployed(project, kind)
        if resource.metadata.labels.get(COMPOSE_PROJECT) == label_value(project.name)
    ]


def _others(project: Project, kind: str) -> list[Any]:
    """Returns the deployed resources of a kind that belong to other Compose projects."""
    own = (None, label_value(project.name))
    return [
        resource for resource in deployed(project, kind) if resource.metadata.labels.get(COMPOSE_PROJECT) not in own
    ]
