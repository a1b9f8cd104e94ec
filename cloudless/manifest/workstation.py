"""Gives a Compose project access to the user's machine: files, variables and command-line settings.

The parser reaches files and variables only through a `Workstation` that its caller passes in.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import Any, Final

from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.host import portable
from cloudless.manifest.compose_model import ComposeModel
from cloudless.yamlfile.loader import BYTES_MAX

_SORTED_MAX: Final = 4096


@dataclass(frozen=True, slots=True)
class Workstation:
    """Represents the user's machine. `directory` is the working directory, to which the names of sources are
    relative."""

    directory: Path
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    settings: ComposeSettings = ComposeSettings()
    # Decides for each project whether it is an app: returns its `ComposeSettings.adopted`, or else None.
    app_names: Callable[[ComposeModel], Mapping[str, str] | None] | None = field(default=None, kw_only=True)
    # What a deployed Volume is recorded to hold (`Holds`), by its name; None if it does not exist. Only a client that
    # can copy into volumes has this. Without it, the manifests carry every directory that is small enough.
    volume_content: Callable[[str], str | None] | None = field(default=None, kw_only=True)
    # The records of the namespace's Volumes or Workloads, by that kind, for the directories that projects share.
    deployed: Callable[[str], Sequence[Any]] | None = field(default=None, kw_only=True)
    # Which of these paths below a directory were deleted in git. Only a client with the user's own files has this.
    deleted_in_git: Callable[[Path, Collection[str]], Collection[str]] | None = field(default=None, kw_only=True)
    # The files below a directory that a sparse checkout leaves out.
    outside_checkout: Callable[[Path], Collection[str]] | None = field(default=None, kw_only=True)
    submodules: tuple[Path, ...] = field(default=(), kw_only=True)  # besides those that .gitmodules lists

    def resolve(self, name: str, base: Path | None = None) -> Path:
        """Returns an absolute path without `..`, with `~` expanded. As in Compose, symbolic links are not resolved."""
        if (name == "~" or name.startswith("~/")) and self.environment.get(portable.HOME):
            name = self.environment[portable.HOME] + name[1:]
        return Path(os.path.normpath((base or self.directory) / name))

    def shown(self, path: Path) -> str:
        """Formats a path for messages, relative to the working directory if it is below that."""
        return str(path.relative_to(self.directory) if path.is_relative_to(self.directory) else path)

    def status(self, path: Path) -> os.stat_result | None:
        """Returns the `stat` of a path, or None if nothing is there. Raises OSError."""
        try:
            return path.stat()
        except (FileNotFoundError, NotADirectoryError, ValueError):
            return None

    def is_file(self, path: Path) -> bool:
        return os.path.isfile(path)

    def read(self, path: Path) -> bytes:
        """Returns a file's content. Raises OSError, also for a file of more than BYTES_MAX."""
        try:
            with path.open("rb") as file:
                data = file.read(BYTES_MAX + 1)
        except ValueError:  # a NUL in the name
            raise OSError(errno.ENOENT, os.strerror(errno.ENOENT)) from None
        if len(data) > BYTES_MAX:
            raise OSError(errno.EFBIG, f"it is larger than {BYTES_MAX // 2**20} MiB")
        return data

    def is_entry(self, path: Path) -> bool:
        """Returns whether a mount of the file's directory would contain this file."""
        return self.is_file(path)

    def read_entry(self, path: Path) -> bytes:
        """Reads, as `read` does, a file that the project does not name, but that comes with a directory."""
        return self.read(path)

    def how_to_fetch(self, command: str) -> str:
        """Returns the remedy for content that this git command would fetch."""
        return f"run `{command}`"

    def files_below(self, directory: Path) -> Iterator[tuple[Path, os.stat_result | None]]:
        """Yields all entries except directories, in a stable order unless there are very many. The status is None for
        anything but a regular file or a link to one within `directory`. Raises OSError."""
        root, waiting = Path(os.path.realpath(directory)), [directory]
        while waiting:
            for path in _entries(waiting.pop()):
                status = path.lstat()
                if stat.S_ISDIR(status.st_mode):
                    waiting.append(path)
                elif stat.S_ISLNK(status.st_mode):
                    is_within = Path(os.path.realpath(path)).is_relative_to(root) and self.is_entry(path)
                    yield path, path.stat() if is_within else None
                else:
                    yield path, status if stat.S_ISREG(status.st_mode) else None


def _entries(directory: Path) -> Iterator[Path]:
    """Yields a directory's entries, with the first _SORTED_MAX sorted. Reads the rest only as far as the caller
    does."""
    with os.scandir(directory) as found:
        paths = (directory / entry.name for entry in found)
        yield from sorted(islice(paths, _SORTED_MAX))
        yield from paths
