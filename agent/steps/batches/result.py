"""Packs what an item has produced: its output, the changes to its view, and notes on the rest. Methods block."""

import contextlib
import os
import posixpath
import stat
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps import shared_files
from cloudless.agent.steps.batches.project import opened
from cloudless.agent.steps.batches.view import WORK, Changes, parts_of
from cloudless.agent.steps.shared_files import entered, regular
from cloudless.archive import tarstream
from cloudless.batch.core import artifacts, batch_files, batches
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument
from cloudless.wording import listed

FAILURE_FILES_BYTES_MAX: Final = 64 * 2**20  # each attempt sends them
_TEXT_BYTES_MAX: Final = 16 * 2**20
_STRAYS_MAX: Final = 5


@dataclass(frozen=True, slots=True)
class Packing:
    """Packs results. `mask` removes secrets from the output of a failure, which is shown as a log."""

    each: BatchCommand
    mask: Callable[[str], str]

    def problem(self, changes: Changes) -> InvalidArgument | None:
        """Returns why these changes cannot be the result of an item, if that is so."""
        if changes.unsent:
            paths = [posixpath.relpath(f"/{path}", self.each.directory) for path in sorted(changes.unsent)]
            what = f"it needs {listed([path[:200] for path in paths], 3)}, which did not go along"
            return InvalidArgument(what.encode(errors="replace").decode(), reason=batch_files.FILE_NOT_SENT)
        written = self._returned(changes)
        if special := [path for path, status in written.items() if _kind(status) is None]:
            what = f"cannot return {posixpath.basename(special[0])[:200]!a}: not a file, directory or link"
            return InvalidArgument(what, reason="InvalidFiles")
        # An item that ends between two measurements of its scratch space is not stopped.
        if 0 < self.each.scratch_bytes < sum(512 * status.st_blocks for status in written.values()):
            return InvalidArgument("it wrote more than its --scratch; raise that", reason="ScratchExceeded")
        if sum(status.st_size for status in written.values()) > shared_files.RESULT_BYTES_MAX:
            what = f"it wrote more than {shared_files.RESULT_BYTES_MAX // 2**30} GiB"
            return InvalidArgument(f"{what}; write temporary files to $TMPDIR", reason="InvalidFiles")
        return None

    def _returned(self, changes: Changes) -> dict[str, os.stat_result]:
        """Returns the written paths that go back: all but Python's caches and hidden files in the home directory."""
        home = self.each.home.strip("/")
        hidden = f"{home}/." if home and self.each.home != self.each.directory else "\0"
        inside = f"{self.each.directory.strip('/')}/"
        return {
            path: status
            for path, status in changes.written.items()
            if "__pycache__" not in path.split("/")
            and (not path.startswith(hidden) or (inside.startswith(hidden) and path.startswith(inside)))
        }

    def archive(self, item: int, seen_at: str, changes: Changes, *, succeeded: bool) -> Iterator[bytes]:
        """Yields a result's tar archive, or nothing if it is empty. `seen_at` is the path of the view in the
        replica."""
        is_empty = True
        for piece in self._pieces(item, seen_at.encode(), changes, succeeded=succeeded):
            is_empty = False
            yield piece
        if not is_empty:
            yield tarstream.END

    def _pieces(self, item: int, view: bytes, changes: Changes, *, succeeded: bool) -> Iterator[bytes]:
        """Yields the tar stream of an item's result: its output, its written files and its notes."""
        for name in (batches.STDOUT, batches.STDERR):
            with contextlib.suppress(FileNotFoundError), regular(item, name) as file:
                yield from self._output(file, name, view) if succeeded else self._tail(file, name, view)
        written, directory = self._returned(changes), self.each.directory
        if not succeeded:
            written = _smallest(written) if directory else {}
        notes = batch_files.Notes(
            deleted=[batch_files.entry_name(path, directory) for path in changes.deleted],
            incomplete=[batch_files.entry_name(path, directory) for path in changes.incomplete],
            dated={batch_files.entry_name(path, directory): time for path, time in changes.dated.items()},
        )
        for path, status in written.items():
            yield from _entry(item, path, status, batch_files.entry_name(path, directory), view, notes)
        notes.strays = self._strays(item, changes)
        # Clients that name no directory know no notes.
        if directory and succeeded and notes != batch_files.Notes():
            yield _whole(batch_files.NOTES, notes.encode())

    def _strays(self, item: int, changes: Changes) -> list[str]:
        """Returns a few of the files that the item has written where nothing collects them."""
        returned, home = self._returned(changes), self.each.home.strip("/")
        files = (path for path, status in changes.written.items() if stat.S_ISREG(status.st_mode))
        found = {
            f"~{path.removeprefix(home)}"
            for path in files
            if path not in returned and "cache" not in path[len(home) :].lower()
        }
        with contextlib.suppress(FileNotFoundError), regular(item, batch_shell.STRAYS) as file:
            found.update(os.read(file, 4096).decode(errors="replace").splitlines())
        return sorted(found)[:_STRAYS_MAX]

    def _output(self, file: int, name: str, view: bytes) -> Iterator[bytes]:
        """Yields a tar entry with stdout or stderr. In text, the view's paths become those of the user's machine."""
        if (size := os.fstat(file).st_size) > _TEXT_BYTES_MAX:
            yield from _content(file, tarstream.Entry(name, tarstream.Kind.FILE, size=size))
        elif size and (data := os.pread(file, size, 0)):
            yield _whole(name, data if b"\0" in data else self._as_at_home(data, view))

    def _as_at_home(self, data: bytes, view: bytes) -> bytes:
        """Replaces the view's paths in the data with those of the user's machine."""
        return data.replace(view + b"/", b"/") if self.each.directory else data

    def _tail(self, file: int, name: str, view: bytes) -> Iterator[bytes]:
        """Yields a tar entry with the masked end of a failed item's stdout or stderr."""
        length = 2 * batch_files.FAILURE_TAIL_BYTES  # a secret may span the cut
        text = os.pread(file, length, max(0, os.fstat(file).st_size - length)).decode(errors="surrogateescape")
        if data := self.mask(text).encode(errors="surrogateescape")[-batch_files.FAILURE_TAIL_BYTES :]:
            yield _whole(name, self._as_at_home(data, view))


def _kind(status: os.stat_result) -> tarstream.Kind | None:
    """Returns the tar kind of a regular file, directory or symlink, or None for any other type."""
    kinds = {
        stat.S_IFREG: tarstream.Kind.FILE,
        stat.S_IFDIR: tarstream.Kind.DIRECTORY,
        stat.S_IFLNK: tarstream.Kind.SYMLINK,
    }
    return kinds.get(stat.S_IFMT(status.st_mode))


def _smallest(written: dict[str, os.stat_result]) -> dict[str, os.stat_result]:
    """Returns as many of the regular files as a failure may bring back."""
    found, left_bytes = {}, FAILURE_FILES_BYTES_MAX
    for path, status in sorted(written.items(), key=lambda pair: pair[1].st_size):
        if stat.S_ISREG(status.st_mode) and (left_bytes := left_bytes - status.st_size) >= 0:
            found[path] = status
    return found


def _whole(name: str, data: bytes) -> bytes:
    """Returns the complete tar entry of a file with this content."""
    head = tarstream.header(tarstream.Entry(name, tarstream.Kind.FILE, size=len(data)))
    return head + data + tarstream.padding(len(data))


def _content(file: int, entry: tarstream.Entry) -> Iterator[bytes]:
    """Yields a file's tar header, content and padding."""
    yield tarstream.header(entry)
    for offset in range(0, entry.size, artifacts.PART_BYTES):
        if len(data := os.pread(file, length := min(artifacts.PART_BYTES, entry.size - offset), offset)) < length:
            raise OSError(0, "it shrank while it was read", entry.path)
        yield data
    yield tarstream.padding(entry.size)


def _entry(
    item: int, path: str, status: os.stat_result, name: str, view: bytes, notes: batch_files.Notes
) -> Iterator[bytes]:
    """Yields the tar entry of a written path, and adds to `notes` if the file contains the view's path."""
    kind, mode, mtime_ns = _kind(status), stat.S_IMODE(status.st_mode), status.st_mtime_ns
    if kind is tarstream.Kind.DIRECTORY:
        yield tarstream.header(tarstream.Entry(name, kind, mode))
        return
    *parents, last = parts_of(path)
    with entered(item, WORK, *parents) as directory:
        if kind is tarstream.Kind.SYMLINK:
            target = os.readlink(last, dir_fd=directory).removeprefix(os.fsdecode(view))
            yield tarstream.header(tarstream.Entry(name, kind, target=target))
            return
        with opened(directory, last) as file:
            entry = tarstream.Entry(name, tarstream.Kind.FILE, mode, status.st_size, mtime_ns=mtime_ns)
            has_view_path = False
            for piece in _content(file, entry):
                has_view_path = has_view_path or view in piece
                yield piece
            if has_view_path:
                notes.with_view_paths.append(name)
