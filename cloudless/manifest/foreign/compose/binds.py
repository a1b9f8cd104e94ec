"""Converts bind mounts. An absolute source is a path on the node; a local one is uploaded or becomes a Volume.

Whether a local directory is a Volume depends on the project alone, never on what the directory holds, so that applying
from another checkout finds the same data.
"""

from __future__ import annotations

import os
import re
import stat
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from cloudless.core.syntax.labels import BIND_DIRECTORY, BIND_FILE
from cloudless.manifest.foreign.compose import uploads
from cloudless.manifest.foreign.compose.mounts import Mount, Mounter, clean
from cloudless.manifest.foreign.compose.origins import scope_of
from cloudless.manifest.foreign.compose.project import Project, digest, dns_label
from cloudless.manifest.foreign.compose.security import HOST_ACCESS, add_device
from cloudless.manifest.foreign.compose.values import put
from cloudless.manifest.local_work import VolumeUpload

ENTRIES_MAX: Final = 200_000  # of one directory

_ENGINE_SOCKET: Final = re.compile(r"/(docker|podman|containerd)\.sock(\.raw)?$")
_TIME_ZONE: Final = ("/etc/localtime", "/etc/timezone")
_SYSTEM: Final = re.compile(r"/(dev|sys|proc|run|etc|usr|lib|bin|sbin|boot|var/run|var/log)(/|$)|/$")
_HAS_SUFFIX: Final = re.compile(r"[^/]\.(?!d$)[A-Za-z][A-Za-z0-9]{0,9}$")
_DATA_FILE: Final = re.compile(r"\.(db|sqlite3?|rdb|aof|log)$|^acme\.json$")
_NAME_LENGTH_MAX: Final = 52  # leaves room for a version


def local_path(mount: Mount, project: Project) -> Path | None:
    """The path on the user's machine that a bind mount means; None if it means one on the node.

    ${PWD}/conf and the output of `docker compose config` are absolute, but lie in the project."""
    if project.workstation is None:
        return None
    path = project.workstation.resolve(mount.source, scope_of(mount.at).directory)
    is_within = path.is_relative_to(project.directory) and len(project.directory.parts) > 2
    return path if is_within or not mount.source.startswith("/") else None


def bind(mounter: Mounter, mount: Mount, project: Project) -> None:
    if _ENGINE_SOCKET.search(mount.source):
        what = "nodes do not run Docker, so this socket does not exist, and it would give full control of the node"
        mounter.refuse(mount.at, what, "remove the mount, and configure the program without Docker's API")
        return
    path = local_path(mount, project)
    try:
        if path is not None:
            _local(mounter, mount, project, path)
        elif not mount.source.startswith("/"):
            project.path(mount.source, mount.at)
        elif clean(mount.source) in _TIME_ZONE:
            _time_zone(mounter, mount, project)
        else:
            _on_node(mounter, mount)
    except OSError as error:
        project.unreadable(path or Path(mount.source), error, mount.at)


def _on_node(mounter: Mounter, mount: Mount) -> None:
    path = clean(mount.source)
    if path.startswith("/dev/") and mount.target.startswith("/dev/"):
        add_device(mounter.source, mounter.container, {"hostPath": path, "containerPath": mount.target}, mount.at)
        return
    creates = mount.may_create and not (mount.read_only or _SYSTEM.match(path) or _HAS_SUFFIX.search(path))
    kind = {"hostPath": {"path": path, "type": "DirectoryOrCreate" if creates else None}}
    mounter.mount(mounter.volume(f"host-{digest(path)}", kind, mount.at), mount)
    what = f"{path[:200]} is a path on the node: the service runs only where it may use it, and no data moves along"
    mounter.warn(mount.at, what, f"{HOST_ACCESS}; a named volume or a relative path needs no grant")


def _time_zone(mounter: Mounter, mount: Mount, project: Project) -> None:
    """Copies the user's own time zone, which needs no permission from a node."""
    path, workstation = Path(clean(mount.source)), project.workstation
    if workstation is None or not workstation.is_file(path):
        mounter.warn(mount.at, f"ignored: {path} is not available here, so the image's time zone applies", "set TZ")
        return
    name = dns_label(project.scoped(path.name), unique_by=str(path))
    kind, _ = uploads.packed(
        mounter, project, name, [uploads.local_file(path.name, workstation.read(path), 0o644)], mount.at
    )
    mounter.mount(mounter.volume(path.name, kind, mount.at), replace(mount, read_only=True, sub_path=path.name))
    mounter.warn(mount.at, f"the container gets a copy of this machine's {path}, not the node's")


@dataclass(slots=True)
class Content:
    """The contents of a local path. `files` is None if they are too large for config maps and secrets."""

    files: list[uploads.File] | None = field(default_factory=list)
    size_bytes: int = 0
    skipped: list[Path] = field(default_factory=list)


def content_of(project: Project, path: Path, status: os.stat_result | None) -> Content:
    """Raises OSError."""
    assert project.workstation is not None
    content, entries = Content(), []
    is_directory = status is not None and stat.S_ISDIR(status.st_mode)
    below = project.workstation.files_below(path) if is_directory else [(path, status)] if status else []
    for count, (each, own) in enumerate(below):
        if count >= ENTRIES_MAX:
            raise OSError(0, f"it has more than {ENTRIES_MAX} files")
        if own is None or not each.name.isprintable() or each.name.startswith(".."):
            content.skipped.append(each)
            continue
        content.size_bytes += own.st_size
        entries.append((each, own.st_mode))
    if len(entries) > uploads.FILES_MAX or content.size_bytes > uploads.BYTES_MAX:
        return replace(content, files=None)
    base = path if is_directory else path.parent
    files = [
        uploads.local_file(str(each.relative_to(base)), project.workstation.read(each), mode) for each, mode in entries
    ]
    return replace(content, files=files if uploads.fits(files) else None)


def _local(mounter: Mounter, mount: Mount, project: Project, path: Path) -> None:
    assert project.workstation is not None
    status = project.workstation.status(path)
    is_file = status is not None and not stat.S_ISDIR(status.st_mode)
    if status is not None and is_file and not stat.S_ISREG(status.st_mode):
        mounter.refuse(mount.at, f"{project.shown(path)} is a socket or device of this machine", "remove the mount")
        return
    if status is None and not mount.may_create:
        project.unreadable(path, FileNotFoundError(), mount.at)
        return
    if status is not None and is_file:
        root, is_data = path, path in project.written and bool(not status.st_size or _DATA_FILE.search(path.name))
        mount = replace(mount, sub_path=path.name)
    else:
        # A directory inside a writable one is the same data. The project's own directory is only source code.
        above = [
            each for each in path.parents if each in project.written and not project.directory.is_relative_to(each)
        ]
        root, is_data = above[-1] if above else path, bool(above) or path in project.written
        mount = replace(mount, sub_path=str(path.relative_to(root)) if above else "")
        status = project.workstation.status(root)
    content = content_of(project, root, status)
    if content.skipped and content.files is not None:
        what = f"{project.shown(content.skipped[0])} is left out: it is not a file, or links to none in the directory"
        mounter.warn(mount.at, what + (f" ({len(content.skipped)} such entries)" if content.skipped[1:] else ""))
    if content.files and uploads.runs_as_other_user(mounter):  # uploaded files belong to root
        content.files = [replace(each, mode=each.mode | 0o044) for each in content.files]
    place = _Place(root, _identity(project, root), is_file, exists=status is not None)
    if is_data or content.files is None:
        _in_volume(mounter, mount, project, place, content)
    elif content.files:
        _in_files(mounter, mount, project, place, content.files)
    else:
        mounter.mount(mounter.volume(f"directory-{digest(place.identity)}", {"ephemeral": {}}, mount.at), mount)
        state = "is empty" if place.exists else "does not exist"
        mounter.warn(mount.at, f"{project.shown(root)} {state}, so an empty directory is mounted", "check the path")


@dataclass(frozen=True, slots=True)
class _Place:
    path: Path
    identity: str  # the same in every checkout
    is_file: bool
    exists: bool


def _identity(project: Project, path: Path) -> str:
    assert project.workstation is not None
    home = project.workstation.resolve("~")
    if path in project.from_home:
        return f"~/{os.path.relpath(path, home)}"
    return os.path.relpath(path, project.directory)


def _name(project: Project, place: _Place) -> str:
    unique = f"{project.name} {place.identity}{' file' if place.is_file else ''}"
    return dns_label(project.scoped(place.identity), unique_by=unique, length_max=_NAME_LENGTH_MAX)


def _in_files(mounter: Mounter, mount: Mount, project: Project, place: _Place, files: list[uploads.File]) -> None:
    kind, names = uploads.packed(mounter, project, _name(project, place), files, mount.at, versioned=not place.is_file)
    volume = mounter.volume(f"{'file' if place.is_file else 'directory'}-{digest(place.identity)}", kind, mount.at)
    mounter.mount(volume, replace(mount, read_only=True))
    if not mount.read_only:
        what = f"{project.shown(place.path)} is uploaded as {names}, and the container cannot write to it"
        mounter.warn(mount.at, what, "add :ro, or mount its directory if the container must write")


def _in_volume(mounter: Mounter, mount: Mount, project: Project, place: _Place, content: Content) -> None:
    name, shown, source = _name(project, place), project.shown(place.path), None
    is_new = ("Volume", name) not in project.documents
    put(project.declare("Volume", name, mount.at), "spec", {}, mount.at)
    what, remedy = f"{shown} becomes volume/{name} on a node", "`cloudlessctl cp` reads and writes it"
    if content.files is None:
        what += "; its files are copied once, when that is created, and later changes are not"
        if is_new:
            at = f"{scope_of(mount.at).file}:{mount.at[0]}"
            project.uploads.append(VolumeUpload(at, "", name, place.path, content.size_bytes))
    elif content.files:
        what += "; a file is copied there when it changes only here, and nothing is copied back"
        kind, _ = uploads.packed(mounter, project, name, content.files, mount.at)
        source = mounter.volume(f"seed-{digest(place.identity)}", kind, mount.at)
    elif not place.exists and _HAS_SUFFIX.search(place.path.name):
        what, remedy = f"{shown} does not exist, so it becomes a directory, volume/{name}", "create it if it is a file"
    if is_new:
        mounter.warn(mount.at, what, remedy)
    volume = (BIND_FILE if place.is_file else BIND_DIRECTORY) + digest(place.identity)
    mounter.volume(volume, {"persistent": {"name": name, "startEmpty": True, "copyFrom": source}}, mount.at)
    mounter.mount(volume, mount)
