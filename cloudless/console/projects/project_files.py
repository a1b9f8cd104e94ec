"""Holds the files of a project that the console parses. They are in memory, and none is the server's."""

import base64
import errno
import os
import re
import stat
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from cloudless.core.syntax.labels import BIND_DIRECTORY, BIND_FILE, COMPOSE_CONTENT
from cloudless.core.translated.compose_names import digest
from cloudless.manifest.foreign.compose.storage.uploads import local_file
from cloudless.manifest.local_work import Holds
from cloudless.manifest.workstation import Workstation
from cloudless.resources.app.git import ENV_FILE

_NAMES_A_FILE: Final = re.compile(r"\.(?!d$)[A-Za-z][A-Za-z0-9]{0,9}$|.file$")  # as nginx.conf and Caddyfile do
_OMITTED_BYTES: Final = 2**40  # too large for any manifest, so a directory with such a file is never read in part
_TIME_ZONE: Final = ("/etc/localtime", "/etc/timezone")


@dataclass(frozen=True, slots=True)
class File:
    data: bytes | None = field(repr=False)  # None: it exists, but is not here
    mode: int = 0  # 0: unknown, as from a browser

    def status(self) -> os.stat_result:
        """Returns a synthetic `stat` result with the file's mode and size."""
        mode = self.mode or (0o755 if (self.data or b"").startswith(b"#!") else 0o644)
        return _status(stat.S_IFREG | mode, _OMITTED_BYTES if self.data is None else len(self.data))


def _status(mode: int, size_bytes: int) -> os.stat_result:
    return os.stat_result((mode, 0, 0, 1, 0, 0, size_bytes, 0, 0, 0))


class Mounted:
    """Recovers the local files that a revision's services mount. Its source lacks them, but `binds` has packed them
    into its resources, under names that follow from their paths."""

    def __init__(self, resources: Mapping[tuple[str, str], Any]) -> None:
        """Indexes the volumes of `resources`, the put requests of the revision by kind in lower case and name."""
        self._resources = resources
        self._volumes: dict[str, list[Any]] = {}
        for (kind, _), resource in resources.items():
            for volume in resource.spec.volumes if kind == "workload" else ():
                self._volumes.setdefault(volume.name, []).append(volume)

    def is_directory(self, identity: str) -> bool:
        return any(prefix + digest(identity) in self._volumes for prefix in (BIND_DIRECTORY, "directory-"))

    def at(self, path: Path, identity: str) -> dict[Path, File]:
        """Returns the file at `path`, or those below it. `identity` is the path relative to the project."""
        key, is_directory = digest(identity), self.is_directory(identity)
        names = [path.name] if path.as_posix() in _TIME_ZONE else [f"file-{key}", f"directory-{key}", f"seed-{key}"]
        found: dict[Path, File] = {}
        for volume in (entry for name in names for entry in self._volumes.get(name, ())):
            for name, file in self._files(volume.projected):
                own = path / name if is_directory else path
                # The mode was widened for the services that run as another user.
                found[own] = File(file.data, file.mode & found.get(own, file).mode)
        for volume in () if found else self._volumes.get((BIND_DIRECTORY if is_directory else BIND_FILE) + key, ()):
            put = self._resources.get(("volume", volume.persistent.name))
            if put is None or put.metadata.annotations.get(COMPOSE_CONTENT) != Holds.NOTHING:
                found[path / "…" if is_directory else path] = File(None)  # only the volume has them
        return found

    def _files(self, projected: Any) -> Iterator[tuple[str, File]]:
        """Yields the path and file of each config map and secret item of a projected volume."""
        for source in projected.config_maps:
            put = self._resources.get(("configmap", source.name))
            for item in source.items:
                text = put and put.spec.data.get(item.key)
                data = put and (base64.b64decode(put.spec.binary_data[item.key]) if text is None else text.encode())
                yield item.path, File(data, item.mode)
        for source in projected.secrets:
            put = self._resources.get(("secret", source.name))
            for item in source.items:
                data = put and put.data[item.key]
                stays_secret = local_file(item.path, data or b"", item.mode).is_secret
                yield item.path, File(data, item.mode if stays_secret else item.mode & ~0o044)


@dataclass(frozen=True, slots=True)
class ProjectFiles(Workstation):
    """Serves a project's files from memory. `files` gains those of `mounted` when their mount is parsed. None stands
    for a file that the user removed."""

    files: dict[Path, File | None] = field(default_factory=dict, kw_only=True, repr=False)
    mounted: Mounted = field(default=Mounted({}), kw_only=True, repr=False)
    restored: dict[Path, File] = field(default_factory=dict, kw_only=True, repr=False)  # those, as they were

    def status(self, path: Path) -> os.stat_result | None:
        """Returns a synthetic `stat`; an absent path gives `None` if it may be a directory, else raises."""
        if self.is_file(path):
            return self._file(path).status()
        if path == self.directory or next(self.files_below(path), None):
            return _status(stat.S_IFDIR | 0o755, 0)
        if self.mounted.is_directory(self._identity(path)):
            return None
        if self.directory not in path.parents or _NAMES_A_FILE.search(path.name):
            raise _missing()  # an empty directory in its place would be a surprise
        return None

    def is_file(self, path: Path) -> bool:
        """Returns whether the project has this file, after adding the files that the revision mounts from that path."""
        for found, file in self.mounted.at(path, self._identity(path)).items():
            given = self.files.get(found, self.restored.setdefault(found, file))
            self.files[found] = given and File(given.data, file.mode)
        return self.files.get(path) is not None

    def read(self, path: Path) -> bytes:
        """Returns the file's bytes; raises OSError if it is missing or was too large to be sent."""
        if (data := self._file(path).data) is None:
            raise OSError(errno.EFBIG, "it is too large for the console, so this needs `cloudlessctl compose up`")
        return data

    def files_below(self, directory: Path) -> Iterator[tuple[Path, os.stat_result | None]]:
        """Yields the files below a directory in the order of a real directory's, which the names of uploads depend
        on."""
        prefix = os.path.join(directory, "")
        below = {path: file for path, file in self.files.items() if file and str(path).startswith(prefix)}
        for path in sorted(below, key=lambda entry: (_Walked(entry.parent.parts), entry.name)):
            if not self._is_withheld(path, directory):
                yield path, below[path].status()

    def _is_withheld(self, path: Path, directory: Path) -> bool:
        """Returns whether an env file is left out of a mounted directory. The variables of `app follow` are in the
        source, and must not enter a mount when the source is edited."""
        followed = self.directory / ENV_FILE
        if path not in (followed, self.directory / ".env"):
            return False
        return followed in self.files or (
            self.mounted.is_directory(self._identity(directory)) and path not in self.restored
        )

    def _file(self, path: Path) -> File:
        """Returns the in-memory file at the path, and raises the error for a missing one."""
        if (file := self.files.get(path)) is None:
            raise _missing()
        return file

    def _identity(self, path: Path) -> str:
        """Returns the path relative to the project's directory."""
        return os.path.relpath(path, self.directory)


@dataclass(frozen=True, slots=True)
class _Walked:
    """Sorts directories as `Workstation.files_below` visits them: a parent first, and then its last child."""

    parts: tuple[str, ...]

    def __lt__(self, other: _Walked) -> bool:
        """Orders a path before its descendants, and others in reverse order of their first different part."""
        pairs = zip(self.parts, other.parts, strict=False)
        return next((mine > theirs for mine, theirs in pairs if mine != theirs), len(self.parts) < len(other.parts))


def _missing() -> OSError:
    """Returns the error for a file that the console does not have."""
    return OSError(errno.EACCES, "the console does not have it; add the file, or drop the project's directory")
