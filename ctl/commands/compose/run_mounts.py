"""Implements `compose run -v`. A node cannot see a local path, so its files are copied in, and changed ones back."""

import os
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from cloudless.core import spec as s
from cloudless.core.translated.compose_names import dns_label
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.commands.compose.project import Project
from cloudless.ctl.resources import manifests
from cloudless.errors import FailedPrecondition, NotFound

_MOUNTS_MAX: Final = 32
_OPTIONS: Final = frozenset({"ro", "rw", "z", "Z", "cached", "delegated", "consistent"})
_STAGING: Final = "/.cloudless-run"  # a read-only mount is filled through a second one below this

type _Stamp = tuple[int, int]  # size, and time of modification in seconds


@dataclass(frozen=True, slots=True)
class Mount:
    """Describes one -v. With neither `local` nor `volume`, it is an empty directory."""

    target: str
    read_only: bool = False
    local: Path | None = None
    volume: str = ""


def parse(app: App, project: Project, texts: Sequence[str]) -> list[Mount]:
    """Parses each [SOURCE:]TARGET[:OPTIONS]. Raises InvalidArgument, and NotFound for an unknown volume."""
    if len(texts) > _MOUNTS_MAX:
        raise usage(f"-v may be given at most {_MOUNTS_MAX} times")
    return [_parsed(app, project, text) for text in texts]


def _parsed(app: App, project: Project, text: str) -> Mount:
    drive, rest = os.path.splitdrive(text)
    parts = rest.split(":")
    source, target, options = ["", text, ""] if len(parts) == 1 else [drive + parts[0], *parts[1:], ""][:3]
    flags = set(filter(None, options.split(",")))
    if len(parts) > 3 or not target.startswith("/") or not flags <= _OPTIONS:
        raise usage(f"-v: {text[:200]!r} is not [SOURCE:]TARGET[:ro]", "write it like ./backup:/backup")
    mount = Mount(target.rstrip("/") or "/", "ro" in flags)
    if drive or source.startswith((".", "/", "~")):
        return replace(mount, local=(manifests.working_directory() / os.path.expanduser(source)).resolve())
    return replace(mount, volume=_volume(app, project, source)) if source else mount


def _volume(app: App, project: Project, name: str) -> str:
    """Returns the Volume that a name means: the project's, or else the namespace's."""
    existing = {volume.metadata.name for volume in app.fabric.listed("Volume", [project.key], "")}
    declared = project.model.volumes_of(project.model.services).get(name, {})
    for candidate in map(dns_label, (str(declared.get("name") or f"{project.name}_{name}"), name)):
        if candidate in existing:
            return candidate
    raise NotFound(
        f"-v: there is no volume {name!r}",
        reason="VolumeNotFound",
        remedy=f"create it with `cloudlessctl volume create {dns_label(name)}`, or write a local path as ./{name}",
    )


def mounted(spec: s.WorkloadSpec, mounts: Sequence[Mount]) -> s.WorkloadSpec:
    """Returns the spec with the mounts, in place of its own at the same paths. A single file needs none."""
    own, targets = spec.containers[0], {mount.target for mount in mounts}
    volumes, rows = list(spec.volumes), [row for row in own.volume_mounts if row.mount_path not in targets]
    for number, mount in enumerate(mounts):
        name = f"run-{number}"
        if mount.volume:
            same = (volume.name for volume in volumes if volume.persistent and volume.persistent.name == mount.volume)
            if (name := next(same, name)) not in {volume.name for volume in volumes}:
                volumes.append(s.Volume(name, persistent=s.PersistentVolumeSource(mount.volume)))
        elif _is_file(mount):
            continue
        else:
            volumes.append(s.Volume(name, ephemeral=s.EphemeralVolume(from_image=mount.local is None)))
        rows.append(s.VolumeMount(name, mount.target, read_only=mount.read_only))
        if mount.local is not None and mount.read_only:
            rows.append(s.VolumeMount(name, f"{_STAGING}/{number}"))
    return replace(spec, volumes=tuple(volumes), containers=(replace(own, volume_mounts=tuple(rows)),))


def _is_file(mount: Mount) -> bool:
    return mount.local is not None and mount.local.is_file()


class LocalCopies:
    """Copies the local paths of the mounts to a waiting container, and what the command changed back."""

    def __init__(self, app: App, mounts: Sequence[Mount], *, replica_id: str, container: str) -> None:
        self._app, self._mounts, self._replica_id, self._container = app, mounts, replica_id, container
        self._sent: dict[Path, _Stamp] = {}

    def send(self) -> None:
        """Raises CloudlessError unless every file has arrived, so that no command runs on a part of them."""
        from cloudless.ctl.commands.cp import transfer

        for number, mount in enumerate(self._mounts):
            if mount.local is None or not mount.local.exists():
                continue
            source, target = str(mount.local), mount.target
            if not _is_file(mount):
                source, target = os.path.join(source, "."), f"{_STAGING}/{number}" if mount.read_only else target
            self._sent |= {path: _stamp(path) for path in _files(mount.local)}
            if transfer.upload(self._app, source, (self._replica_id, target), container=self._container):
                raise FailedPrecondition(f"-v: not all of {mount.local} could be copied, so the command has not run")

    def fetch(self) -> int:
        """Copies new and changed files back, and deletes none. Returns the exit status of the copies."""
        from cloudless.ctl.commands.cp import transfer

        code = 0
        for mount in self._mounts:
            if mount.local is None or mount.read_only:
                continue
            source = (self._replica_id, mount.target if _is_file(mount) else f"{mount.target}/.")
            with tempfile.TemporaryDirectory(prefix="cloudless-run-") as scratch:
                fetched = Path(scratch, "fetched")
                code = transfer.download(self._app, source, str(fetched), container=self._container) or code
                try:
                    code = code if self._put_back(fetched, mount.local) else 1
                except OSError as error:
                    raise FailedPrecondition(f"-v: {error.filename}: {error.strerror}", reason="CannotWrite") from None
        return code

    def _put_back(self, fetched: Path, local: Path) -> bool:
        """Returns whether every changed file is in its place."""
        is_whole = True
        for path in _files(fetched):
            place = local / path.relative_to(fetched)
            if self._sent.get(place) == _stamp(path):
                continue
            if place != local and not place.parent.resolve().is_relative_to(local):
                self._app.note(f"warning: not copied: {place} is behind a link that leaves {local}")
                is_whole = False
                continue
            if os.path.lexists(place) and _stamp(place) != self._sent.get(place):
                edited, place, is_whole = place, place.with_name(f"{place.name}.{self._replica_id}"), False
                self._app.note(f"warning: {edited} has changed here meanwhile, so the command's version is {place}")
            place.parent.mkdir(parents=True, exist_ok=True)
            partial = place.with_name(f".{place.name}.cloudless-partial")
            shutil.move(path, partial)
            partial.replace(place)
        return is_whole


def _files(root: Path) -> Iterator[Path]:
    """Yields the files and links at or below a path."""
    if not root.is_dir():
        yield from [root] if root.exists() else ()
        return
    for directory, _, names in root.walk():
        yield from (directory / name for name in names)


def _stamp(path: Path) -> _Stamp:
    status = path.lstat()
    return status.st_size, int(status.st_mtime)
