"""Converts bind mounts. An absolute source is a path on the node; a local one is uploaded or becomes a Volume.

Whether a writable directory is a Volume, and which, depends on the project alone, never on what the directory holds, so
that applying from another checkout finds the same data. `contents` decides how its files get there.
"""

from __future__ import annotations

import os
import re
import stat
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from cloudless.core.containers.copied_files import SPARSE, deletion_annotation
from cloudless.core.syntax.labels import BIND_DIRECTORY, BIND_FILE, COMPOSE_CONTENT, COMPOSE_INCOMPLETE, WRITERS
from cloudless.manifest.foreign.compose import fields
from cloudless.manifest.foreign.compose.origins import scope_of
from cloudless.manifest.foreign.compose.project import Project, digest, dns_label
from cloudless.manifest.foreign.compose.security import HOST_ACCESS, NEEDS_GRANT, add_device
from cloudless.manifest.foreign.compose.storage import (
    contents,
    private_files,
    shared_directories,
    unfetched,
    uploads,
    volume_settings,
)
from cloudless.manifest.foreign.compose.storage.contents import Content
from cloudless.manifest.foreign.compose.storage.mounts import Mount, Mounter, clean, mounts_of
from cloudless.manifest.foreign.compose.values import put, set_entry, strings, written
from cloudless.manifest.foreign.reading import Reader, Translation, word
from cloudless.manifest.local_work import Holds, VolumeUpload
from cloudless.yamlfile.problem import Joint, Level

EMPTY: Final = "EmptyDirectoryMounted"  # the reason of that warning
ENGINE_SOCKET: Final = re.compile(r"/(docker|podman|containerd)\.sock(\.raw)?$")
_PROXY: Final = re.compile("traefik|caddy|nginx|proxy")
_TIME_ZONE: Final = ("/etc/localtime", "/etc/timezone")
_SYSTEM: Final = re.compile(r"/(dev|sys|proc|run|etc|usr|lib|bin|sbin|boot|var/run|var/log)(/|$)|/$")
_HAS_SUFFIX: Final = re.compile(r"[^/]\.(?!d$)[A-Za-z][A-Za-z0-9]{0,9}$")
_DATA_FILE: Final = re.compile(r"\.(db|sqlite3?|rdb|aof|log)$|^acme\.json$")
_NAME_LENGTH_MAX: Final = 52  # leaves room for a version
_COPIED: Final = "; a file is copied there when it changes only here, and nothing is copied back"
_MERGED: Final = "; each deployment copies your edits there, and nothing is copied back"
# The consequence for one directory and for several, and the alternative with its key in x-cloudless.
_CHOICES: Final = {
    Holds.DATA: (
        "; it is data{}, so it is imported once, and the local copy is ignored afterwards",
        "; they are data, so they are imported once, and the local copies are ignored afterwards",
        "to mirror it instead",
        "settings",
    ),
    Holds.MERGED: (_MERGED, _MERGED, "to mirror deletions that git does not track", "settings"),
    Holds.SETTINGS: (
        "; it is settings, so each apply copies changes and deletions, and nothing is copied back",
        "; they are settings, so each apply copies changes and deletions, and nothing is copied back",
        "to import it only once",
        "data",
    ),
}


def local_path(mount: Mount, project: Project) -> Path | None:
    """Returns the path on the user's machine that a bind mount means, or None if it means one on the node.

    ${PWD}/conf and the output of `docker compose config` are absolute, but lie in the project.
    """
    if project.workstation is None:
        return None
    path = project.workstation.resolve(mount.source, scope_of(mount.at).directory)
    is_within = path.is_relative_to(project.directory) and len(project.directory.parts) > 2
    return path if is_within or not mount.source.startswith("/") else None


def note_local_paths(source: Reader, own: Reader, project: Project) -> None:
    """Records in `project` which local paths a service writes, and what its x-cloudless states about them. Call it for
    every service, enabled or not, before any is converted."""
    paths = {}
    for mount in mounts_of(Reader(Translation(""), source.node, "")).values():
        if mount.kind == "bind" and (path := local_path(mount, project)) is not None:
            paths[mount.target] = path
            project.written |= set() if mount.read_only else {path}
            project.from_home |= {path} if mount.source.startswith("~") else set()
    for holds in (Holds.DATA, Holds.SETTINGS):
        for target, at in strings(own, holds.value).items():
            if (path := paths.get(clean(target))) is None:
                what, remedy = f"no local path is mounted at {target[:80]!r}", "name a path in the container"
                source.translation.report(at, own.below(holds.value), what, remedy)
            elif project.stated.setdefault(path, holds) != holds:
                what = f"{project.shown(path)} is named both as data and as settings"
                source.translation.report(at, own.below(holds.value), what, "remove one of the two")
    described = Reader(source.translation, own.take("volumes"), own.below("volumes"))
    for target in described.names():
        if (path := paths.get(clean(target))) is None:
            remedy = "name a path in the container; a named volume has its own x-cloudless"
            described.refuse(target, f"no local path is mounted at {target[:80]!r}", remedy)
        elif path in project.volume_settings:
            described.refuse(target, f"another mount describes {project.shown(path)} too", "remove one of the two")
        else:
            project.volume_settings[path] = described.inner(target, fields.OWN_VOLUME)


def bind(mounter: Mounter, mount: Mount, project: Project) -> None:
    """Converts one bind mount by its kind of source, and refuses a container engine's socket."""
    if ENGINE_SOCKET.search(mount.source):
        what = "nodes do not run Docker, so this socket does not exist, and it would give full control of the node"
        remedy = "remove the mount or the service"
        if mounter.source.node is not None and _PROXY.search(word(mounter.source.node, "image") or "proxy"):
            remedy += (
                "; the ingress replaces Traefik, caddy-docker-proxy and nginx-proxy if they have their usual image and "
                "watch Docker, also through a socket proxy"
            )
        mounter.refuse(mount.at, what, remedy)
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
            _on_node(mounter, mount, project)
    except OSError as error:
        project.unreadable(path or Path(mount.source), error, mount.at)


def _on_node(mounter: Mounter, mount: Mount, project: Project) -> None:
    """Converts a bind mount of a path on the node to a device, a shared directory or a hostPath volume."""
    path = clean(mount.source)
    if path.startswith("/dev/") and mount.target.startswith("/dev/"):
        add_device(mounter.source, mounter.container, {"hostPath": path, "containerPath": mount.target}, mount.at)
        return
    if shared_directories.on_node(mounter, mount, project, path):
        return
    creates = mount.may_create and not (mount.read_only or _SYSTEM.match(path) or _HAS_SUFFIX.search(path))
    kind = {"hostPath": {"path": path, "type": "DirectoryOrCreate" if creates else None}}
    mounter.mount(mounter.volume(f"host-{digest(path)}", kind, mount.at), mount)
    what = f"{path[:200]} is a path on the node: the service runs only where it may use it, and no data moves along"
    mounter.warn(mount.at, what, f"{HOST_ACCESS}; a named volume or a relative path needs no grant", reason=NEEDS_GRANT)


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
    mounter.warn(
        mount.at,
        f"the container gets a copy of this machine's {path}, not the node's",
        "to use another time zone, set TZ instead",
        level=Level.NOTE,
    )


def _local(mounter: Mounter, mount: Mount, project: Project, path: Path) -> None:
    """Converts a bind mount of a local path to a Volume, uploaded files, a shared or an empty directory."""
    status, is_hidden = _status(project, path)
    is_file = status is not None and not stat.S_ISDIR(status.st_mode)
    if status is not None and is_file and not stat.S_ISREG(status.st_mode):
        mounter.refuse(mount.at, f"{project.shown(path)} is a socket or device of this machine", "remove the mount")
        return
    if status is None and not is_hidden and not mount.may_create:
        project.unreadable(path, FileNotFoundError(), mount.at)
        return
    if status is not None and is_file:
        is_data = not status.st_size or _DATA_FILE.search(path.name)
        root, is_written = path, path in project.written and bool(is_data or _gets_volume(mounter, project, path))
        mount = replace(mount, sub_path=path.name)
    else:
        # A directory inside a writable one is the same data. The project's own directory is only source code.
        above = [
            parent
            for parent in path.parents
            if parent in project.written and not project.directory.is_relative_to(parent)
        ]
        root, is_written = above[-1] if above else path, bool(above) or path in project.written
        mount = replace(mount, sub_path=path.relative_to(root).as_posix() if above else "")
        status, is_hidden = _status(project, root)
    if root != path and (path in project.stated or path in project.volume_settings):
        what = f"x-cloudless names {project.shown(path)}, which is part of the mounted {project.shown(root)}"
        mounter.refuse(mount.at, what, "name the mount of that directory instead")
    if not is_file and shared_directories.local(
        mounter, mount, project, root, identity=_identity(project, root), name=volume_name
    ):
        return
    try:
        content = contents.UNREADABLE if is_hidden else contents.content_of(project, root, status)
    except OSError as error:
        if not contents.is_denied(error):
            raise
        content = contents.UNREADABLE
    if content.files and uploads.runs_as_other_user(mounter):  # uploaded files belong to root
        content = replace(content, files=[replace(file, mode=file.mode | 0o044) for file in content.files])
    place = _Place(root, _identity(project, root), is_file, status)
    name = _name(project, place)
    is_kept = project.stated.get(root) == Holds.DATA or contents.recorded(project, name) in contents.DECIDED
    holds = None
    if is_written or is_kept or content.files is None or root in project.volume_settings:
        is_written = is_written or root in project.written
        holds = contents.decide(project, root, content, volume=name, is_file=is_file, is_written=is_written)
    if not (holds is Holds.DATA and contents.recorded(project, name) == Holds.DATA):  # else the local copy is ignored
        is_needed = holds is not Holds.DATA and not project.directory.is_relative_to(root)
        content = replace(content, unfetched=unfetched.check(project, root, mount.at, is_needed=is_needed))
        private_files.warn(mounter, mount, project, path)
    if content.files:
        fetched = [file for file in content.files if root / file.path not in content.unfetched]
        content = replace(content, files=private_files.as_secrets(project, root, fetched))
    if content.skipped and content.files is not None and holds in (None, Holds.UNRECORDED):
        what = f"{project.shown(content.skipped[0])} is left out: it is not a file, or links to none in the directory"
        mounter.warn(
            mount.at,
            what + (f" ({len(content.skipped)} such entries)" if content.skipped[1:] else ""),
            "replace it with a file, or remove it",
        )
    if holds is not None:
        _in_volume(mounter, mount, project, place, content, holds)
    elif content.files:
        _in_files(mounter, mount, project, place, content.files)
    else:
        mounter.mount(mounter.volume(f"directory-{digest(place.identity)}", {"ephemeral": {}}, mount.at), mount)
        state = "is empty" if status else "does not exist"
        what = f"{project.shown(root)} {state}, so an empty directory is mounted"
        together = "{} are missing or empty, so empty directories are mounted"
        joint = Joint(project.shown(root), together, "check the paths")
        mounter.warn(mount.at, what, "check the path", reason=EMPTY, joint=joint)
    if not is_file:
        holder = mounter.target if holds is None else project.documents["Volume", name]
        shared_directories.note_copy(
            mounter, mount, project, root, holder, "" if holds in (None, Holds.SETTINGS) else name
        )


def _gets_volume(mounter: Mounter, project: Project, path: Path) -> bool:
    """Returns whether a writable file of settings becomes a Volume. That would tie a service to one node and one
    version at a time, so it does not if the service asks otherwise, or already runs with a read-only copy."""
    if any(written(mounter.target, field) is not None for field in ("spec.type", "spec.rollout.maxSurge")):
        return False
    copy = f"file-{digest(_identity(project, path))}"
    own = word(written(mounter.target, "metadata") or mounter.target.node, "name")
    specs = (record.spec for record in shared_directories.deployed(project, "Workload") if record.metadata.name == own)
    return all(volume.name != copy for spec in specs for volume in spec.volumes)


def _status(project: Project, path: Path) -> tuple[os.stat_result | None, bool]:
    """Returns a path's status, and whether a directory that the user cannot enter hides it. Raises OSError."""
    assert project.workstation is not None
    try:
        return project.workstation.status(path), False
    except OSError as error:
        if not contents.is_denied(error):
            raise
        return None, True


@dataclass(frozen=True, slots=True)
class _Place:
    path: Path
    identity: str  # the same in every checkout
    is_file: bool
    status: os.stat_result | None


def _identity(project: Project, path: Path) -> str:
    """Returns a name for a local path that is the same in every checkout: relative to the project, or to `~`."""
    assert project.workstation is not None
    home = project.workstation.resolve("~")
    if path in project.from_home:
        return f"~/{os.path.relpath(path, home)}"
    return os.path.relpath(path, project.directory)


def _name(project: Project, place: _Place) -> str:
    return volume_name(project.name, place.identity, is_file=place.is_file)


def volume_name(project: str, identity: str, *, is_file: bool = False) -> str:
    """Returns the DNS label that names the volume for a project's bound directory or file."""
    unique = f"{project} {identity}{' file' if is_file else ''}"
    return dns_label(f"{project}_{identity}" if project else identity, unique_by=unique, length_max=_NAME_LENGTH_MAX)


def _in_files(mounter: Mounter, mount: Mount, project: Project, place: _Place, files: list[uploads.File]) -> None:
    """Mounts local files read-only, from the config maps or secrets that they are packed into."""
    kind, names = uploads.packed(mounter, project, _name(project, place), files, mount.at, versioned=not place.is_file)
    volume = mounter.volume(f"{'file' if place.is_file else 'directory'}-{digest(place.identity)}", kind, mount.at)
    mounter.mount(volume, replace(mount, read_only=True))
    if not mount.read_only:
        what = f"{project.shown(place.path)} is uploaded as {names}, and the container cannot write to it"
        remedy = "add :ro, or mount %s if the container must write"
        together = "{} are uploaded, and containers cannot write to them"
        joint = Joint(project.shown(place.path), together, remedy % "their directories")
        mounter.warn(mount.at, what, remedy % "its directory", joint=joint)


def _in_volume(mounter: Mounter, mount: Mount, project: Project, place: _Place, content: Content, holds: Holds) -> None:
    """Declares and mounts the Volume for a local path, and arranges for its files to get there."""
    name, source = _name(project, place), None
    is_new = ("Volume", name) not in project.documents
    document = project.declare("Volume", name, mount.at)
    put(document, "spec", {}, mount.at)
    if content.files and holds is not Holds.DATA:
        kind, _ = uploads.packed(mounter, project, name, content.files, mount.at)
        source = mounter.volume(f"seed-{digest(place.identity)}", kind, mount.at)
    if is_new:
        if (own := project.volume_settings.get(place.path)) is not None:
            volume_settings.describe(document, own)
            own.close()
        elif place.is_file and place.status and place.status.st_size and not _DATA_FILE.search(place.path.name):
            set_entry(document, "metadata.annotations", WRITERS, "many", mount.at)  # replicas share their settings
        if holds:
            set_entry(document, "metadata.annotations", COMPOSE_CONTENT, holds.value, mount.at)
        _upload(mounter, mount, project, place, content, holds)
        if content.unfetched:
            set_entry(document, "metadata.annotations", COMPOSE_INCOMPLETE, "true", mount.at)
        if not contents.is_deployed_as(project, name, holds):
            _report_outcome(mounter, mount, project, place, content, holds)
    volume = (BIND_FILE if place.is_file else BIND_DIRECTORY) + digest(place.identity)
    mounter.volume(volume, {"persistent": {"name": name, "startEmpty": True, "copyFrom": source}}, mount.at)
    mounter.mount(volume, mount)
    is_carried = content.files is not None and holds is not Holds.DATA and not place.is_file
    if is_carried and (deleted := contents.deleted_files(project, place.path, content, volume=name)) is not None:
        set_entry(mounter.target, "spec.replicaAnnotations", *deletion_annotation(volume, deleted), mount.at)
    outside_checkout = project.workstation.outside_checkout if project.workstation else None
    if is_carried and outside_checkout and outside_checkout(place.path):
        set_entry(mounter.target, "spec.replicaAnnotations", SPARSE + volume, "true", mount.at)


def _upload(mounter: Mounter, mount: Mount, project: Project, place: _Place, content: Content, holds: Holds) -> None:
    """Adds the upload that fills a local path's Volume to the project, if one is needed."""
    assert project.workstation is not None
    if content.files == [] and not content.skipped:
        # Root's is left out, because Docker creates a missing directory for root, whichever user needs it.
        if not (place.status and place.status.st_uid and contents.is_foreign(project, place.status)):
            return
        holds = Holds.NOTHING
    is_small = content.files is not None and holds is not Holds.DATA
    if not is_small or project.workstation.volume_content is not None:
        at, owner = f"{scope_of(mount.at).file}:{mount.at[0]}", None if mount.read_only else uploads.user_ids(mounter)
        upload = VolumeUpload(at, "", _name(project, place), place.path, holds, is_small, owner)
        is_followed = place.path not in project.stated and not content.is_unreadable
        project.uploads.append(replace(upload, unfetched=content.unfetched, is_followed=is_followed))


def _report_outcome(
    mounter: Mounter, mount: Mount, project: Project, place: _Place, content: Content, holds: Holds
) -> None:
    """Reports what a local path becomes: a warning if it is unreadable, so that edits cannot follow, else a note."""
    name, shown = _name(project, place), project.shown(place.path)
    is_stated, level = place.path in project.stated, Level.NOTE
    why = f" because {content.sign}" if holds is Holds.DATA and content.sign and not is_stated else ""
    if holds in _CHOICES:
        one, several, purpose, other = _CHOICES[holds]
        if holds is Holds.DATA and not is_stated and not content.is_unreadable:
            one, several = f"; it is imported{{}}{_MERGED}", f"; they are imported{_MERGED}"
            purpose, other = "to ignore it after that", "data"
        one, level = one.format(why), Level.WARNING if content.is_unreadable and not is_stated else Level.NOTE
        remedy = f"{purpose}, add x-cloudless: {{{other}: [{mount.target}]}} to the service"
        remedies = (
            f"{purpose.replace(' it ', ' one ')}, add x-cloudless: {{{other}: [PATH IN THE CONTAINER]}} to the service"
        )
    elif not content.files and not place.status and _HAS_SUFFIX.search(place.path.name):
        joint = Joint(shown, "{} do not exist, so they become directories in volumes", "create those that are files")
        what = f"{shown} does not exist, so it becomes a directory, volume/{name}"
        mounter.warn(mount.at, what, "create it if it is a file", joint=joint)
        return
    else:
        one = several = _COPIED if content.files else ""
        remedy, remedies = (f"`cloudlessctl cp` reads and writes {pronoun}" for pronoun in ("it", "them"))
    joint = Joint(shown + (f" ({content.sign})" if why else ""), "{} become volumes on a node" + several, remedies)
    mounter.warn(mount.at, f"{shown} becomes volume/{name} on a node{one}", remedy, level=level, joint=joint)
