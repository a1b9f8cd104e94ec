"""Writes the files of a commit, and confines the parser to them. Nothing in a repository is trusted."""

import errno
import os
import stat
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from dulwich.objects import S_ISGITLINK
from dulwich.repo import Repo

from cloudless.errors import FailedPrecondition
from cloudless.manifest.workstation import Workstation

ENTRIES_MAX: Final = 100_000
BYTES_MAX: Final = 2**30


def write_tree(repository: Repo, tree_id: Any, root: Path) -> tuple[Path, ...]:
    """Writes a git tree into the new directory `root`, and returns its submodules, which are empty directories as after
    `git clone`. Each entry is created exclusively, so none is written through a link. Raises FailedPrecondition."""
    root.mkdir(parents=True)
    entries = size_bytes = 0
    waiting, submodules = [(root, tree_id)], list[Path]()
    while waiting:
        directory, tree_id = waiting.pop()
        tree: Any = repository[tree_id]
        for name, mode, object_id in tree.iteritems():
            path = directory / os.fsdecode(name)
            if name.lower() in (b"", b".", b"..", b".git") or b"/" in name or os.path.lexists(path):
                raise FailedPrecondition(f"the commit has an invalid or repeated file name: {name[:100]!r}")
            is_directory = stat.S_ISDIR(mode) or S_ISGITLINK(mode)
            data = b"" if is_directory else repository[object_id].as_raw_string()
            entries, size_bytes = entries + 1, size_bytes + len(data)
            if entries > ENTRIES_MAX or size_bytes > BYTES_MAX:
                raise FailedPrecondition(f"the commit has more than {ENTRIES_MAX:,} files or {BYTES_MAX >> 30} GiB")
            if is_directory:
                path.mkdir(0o755)
                waiting += [(path, object_id)] if stat.S_ISDIR(mode) else []
                submodules += [path] if S_ISGITLINK(mode) else []
            elif stat.S_ISLNK(mode):
                path.symlink_to(os.fsdecode(data))
            else:
                path.touch(0o755 if mode & 0o100 else 0o644, exist_ok=False)
                path.write_bytes(data)
    return tuple(submodules)


@dataclass(frozen=True, slots=True)
class Checkout(Workstation):
    """A workstation that has only the files below `root`, which must be a path without links.

    `variables` extend the project's .env wherever the project names that file. They are never on the disk, so no
    mounted directory and no build context has them."""

    root: Path = Path("/nonexistent")
    variables: bytes = field(default=b"", repr=False)

    def contains(self, path: Path) -> bool:
        return "\0" not in str(path) and Path(os.path.realpath(path)).is_relative_to(self.root)

    def status(self, path: Path) -> os.stat_result | None:
        """Returns the path's stat within the checkout; a file that gets variables has a synthetic one."""
        if self._has_variables(path):
            return os.stat_result((stat.S_IFREG | 0o644, 0, 0, 1, os.getuid(), 0, len(self.read(path)), 0, 0, 0))
        return Workstation.status(self, self._within(path))

    def is_file(self, path: Path) -> bool:
        return self._has_variables(path) or self.is_entry(path)

    def read(self, path: Path) -> bytes:
        """Returns the file's bytes, with the app's variables appended if it is the file that gets them."""
        if not self._has_variables(path):
            return self.read_entry(path)
        return (self.read_entry(path) + b"\n" if self.is_entry(path) else b"") + self.variables

    def is_entry(self, path: Path) -> bool:
        """Returns whether the path is a file of the commit itself, regardless of `variables`."""
        return self.contains(path) and Workstation.is_file(self, path)

    def read_entry(self, path: Path) -> bytes:
        """Reads a file as it is in the commit, without `variables`."""
        return Workstation.read(self, self._within(path))

    def how_to_fetch(self, command: str) -> str:
        return "following fetches neither LFS nor submodules: commit the files, or run `compose up` in a full clone"

    def _has_variables(self, path: Path) -> bool:
        """Returns whether `variables` extend the path: .env or a link to it, but not the target of a committed .env
        link."""
        named = os.path.normpath(path.parent / os.readlink(path)) if os.path.islink(path) else path
        return bool(self.variables) and self.directory / ".env" in (path, Path(named))

    def files_below(self, directory: Path) -> Iterator[tuple[Path, os.stat_result | None]]:
        return Workstation.files_below(self, self._within(directory))

    def _within(self, path: Path) -> Path:
        """Returns the path. Raises OSError if it resolves to outside the repository."""
        if not self.contains(path):
            raise OSError(errno.EXDEV, "it is outside the repository")
        return path
