"""Reads an image's root file system from the layer directories of a snapshot, without mounting it.

Symbolic links are resolved as they are inside the container: neither an absolute target nor `..` leaves the image. No
container writes to these directories while they are read, so a path cannot change after it was resolved.
"""

import contextlib
import os
import stat
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from cloudless.agent.runtime.containerd.api import types_pb2

_SYMLINKS_MAX: Final = 40  # the most links in one path, as in the kernel


@dataclass(frozen=True, slots=True)
class Entry:
    """Describes a file of the image. `paths`: its host paths, highest layer first; only a directory has several."""

    paths: tuple[Path, ...]
    status: os.stat_result  # the status of the first path; a symbolic link is not followed

    @property
    def is_directory(self) -> bool:
        return stat.S_ISDIR(self.status.st_mode)


class RootFilesystem:
    """Merges layers by the rules of overlayfs (whiteouts, opaque directories). Blocks; methods raise OSError."""

    def __init__(self, mounts: Sequence[types_pb2.Mount]) -> None:
        self._layers: list[Path] = []
        self._opaque = "trusted.overlay.opaque"
        for mount in mounts:
            if mount.type != "overlay":
                self._layers.append(Path(mount.source))
                continue
            options = dict(option.partition("=")[::2] for option in mount.options)
            self._layers += [Path(part) for part in options.get("lowerdir", "").split(":") if part]
            if "userxattr" in options:
                self._opaque = "user.overlay.opaque"

    def resolve(self, path: str) -> Entry | None:
        """Returns the file that a container opens at `path`; None if there is none, or its links form a loop."""
        if not self._layers:
            return None
        trail = [Entry(tuple(self._layers), self._layers[0].stat())]
        pending = path.split("/")[::-1]
        followed = 0
        while pending:
            name = pending.pop()
            if not trail[-1].is_directory:
                return None
            if name == "..":
                trail = trail[:-1] or trail
            elif name not in ("", "."):
                entry = self._child(trail[-1], name)
                if entry is None:
                    return None
                if not stat.S_ISLNK(entry.status.st_mode):
                    trail.append(entry)
                    continue
                followed += 1
                if followed > _SYMLINKS_MAX:
                    return None
                target = os.readlink(entry.paths[0])
                trail = trail[:1] if target.startswith("/") else trail
                pending += target.split("/")[::-1]
        return trail[-1]

    def path_of(self, entry: Entry) -> str:
        """Returns the path of a file in the container, without symbolic links."""
        layer = next(layer for layer in self._layers if entry.paths[0].is_relative_to(layer))
        return str("/" / entry.paths[0].relative_to(layer))

    def children(self, directory: Entry) -> dict[str, Entry]:
        """Returns the entries of a directory, by name."""
        names = sorted({name for path in directory.paths for name in os.listdir(path)})
        return {name: entry for name in names if (entry := self._child(directory, name)) is not None}

    def _child(self, directory: Entry, name: str) -> Entry | None:
        """Looks up a name across the directory's layers, honouring whiteouts and opaque directories."""
        merged: list[Path] = []
        for parent in directory.paths:
            path = parent / name
            try:
                status = path.lstat()
            except FileNotFoundError:
                continue
            if not stat.S_ISDIR(status.st_mode):
                whiteout = stat.S_ISCHR(status.st_mode) and status.st_rdev == 0
                if merged or whiteout:
                    break
                return Entry((path,), status)
            merged.append(path)
            if self._is_opaque(path):
                break
        return Entry(tuple(merged), merged[0].lstat()) if merged else None

    def _is_opaque(self, directory: Path) -> bool:
        with contextlib.suppress(OSError):
            return os.getxattr(directory, self._opaque, follow_symlinks=False) == b"y"
        return False
