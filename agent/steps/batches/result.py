"""Packs what an item has produced: its output, the changes to its view, and notes on the rest. Methods block."""

import contextlib
import os
import posixpath
import re
import stat
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Final

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps import shared_files
from cloudless.agent.steps.batches.views import compressed
from cloudless.agent.steps.batches.views.base import WORK, Trace
from cloudless.agent.steps.batches.views.source import digest_of
from cloudless.agent.steps.batches.views.tree import is_same_time
from cloudless.agent.steps.batches.views.watch import was_listed
from cloudless.agent.steps.shared_files import entered, opened_file, regular, walk
from cloudless.archive import tarstream
from cloudless.batch.core import artifacts, batch_files, batches, facts
from cloudless.batch.core.facts import Entry, Layout, is_below
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument
from cloudless.wording import listed

FAILURE_FILES_BYTES_MAX: Final = 64 * 2**20  # each attempt sends them
_TEXT_BYTES_MAX: Final = 16 * 2**20
# Caches, and what well-known programs keep for themselves. Any other file that stays on the node may be a result.
_DISPENSABLE: Final = re.compile(
    r"(?i)caches?(?![a-z])|^/var/lib/texmf/|^~/\.(config/|local/(share|state)/)?"
    r"(matplotlib|fontconfig|(image|graphics)?magick|npm|node-gyp|configstore|r|rhistory|keras|ultralytics|astropy|nv"
    r"|triton|ipython|jupyter|python_history|java|go/telemetry|texlive\d*|libreoffice|inkscape|gimp|blender|calibre"
    r"|chromium|google-chrome|mozilla|pki|dbus|dconf|pulse|parallel|wget-hsts|lesshst|ssh/known_hosts(\.old)?)(/|$)"
)
_KINDS: Final = {
    stat.S_IFREG: tarstream.Kind.FILE,
    stat.S_IFDIR: tarstream.Kind.DIRECTORY,
    stat.S_IFLNK: tarstream.Kind.SYMLINK,
}


@dataclass(slots=True)
class Changes:
    """Lists what an item has done. `written` has each directory before its contents. `problem` is why that cannot be
    its result; packing may still find one."""

    written: dict[str, os.stat_result] = field(default_factory=dict)
    notes: batch_files.Notes = field(default_factory=batch_files.Notes)
    problem: InvalidArgument | None = None


@dataclass(frozen=True, slots=True)
class Packing:
    """Packs results. `mask` removes secrets from the output of a failure, which is shown as a log. `entry_of` returns
    what a file was before. `view` matches the path at which an item saw the user's root, unless that was `/`."""

    each: BatchCommand
    layout: Layout
    mask: Callable[[str], str]
    entry_of: Callable[[str], Entry | None]
    view: re.Pattern[bytes] | None

    def changes(self, place: int, trace: Trace) -> Changes:
        """Returns the changes of the item whose work is in `place`. Raises InvalidArgument for too many files."""
        seen = {path: state for path, state in trace.seen.items() if self._is_noted(path, state)}
        changes, deleted = (
            Changes(notes=batch_files.Notes(seen=seen, listed=list(filter(self._is_returned, trace.listed)))),
            list(trace.deleted),
        )
        changes.notes.is_networked, changes.notes.closed_ports = trace.is_networked, trace.closed_ports
        unreturned = [path for path in deleted if not self._is_returned(path)]
        with entered(place, WORK) as work:
            for path, status in walk(work):
                if not self._is_returned(path):
                    unreturned += [path] if self._is_changed_file(path, status) else []
                elif stat.S_ISCHR(status.st_mode):  # an overlay's mark for what was deleted
                    deleted.append(path)
                else:
                    with entered(work, *path.split("/")[1:-1]) as directory:
                        deleted += [path] if self._add(changes, directory, path, status) else []
        changes.notes.strays = self._strays_among(unreturned)
        if self.view is None and not trace.is_networked:  # only a mounted view knows that a second run is harmless
            changes.notes.listed += (f"{path}/." for path in _unwatched(changes))
        changes.notes.deleted = [self._name(path) for path in deleted if self._is_returned(path)]
        changes.problem = _refusal(trace) or self._problem(changes.written)
        return changes

    def _add(self, changes: Changes, directory: int, path: str, status: os.stat_result) -> bool:
        """Notes one entry of the work, and returns whether it has replaced a directory of the user's."""
        name, before = posixpath.basename(path), self.entry_of(path)
        changes.written[path] = status
        if stat.S_ISDIR(status.st_mode):
            changes.notes.listed += [path] if self.view is None and was_listed(directory, name) else []
            with entered(directory, name) as inner:
                return "user.overlay.opaque" in _attributes(inner)
        if stat.S_ISREG(status.st_mode):
            with opened_file(directory, name) as file:
                if status.st_nlink > 1 or any(not key.startswith("user.overlay.") for key in _attributes(file)):
                    changes.notes.incomplete.append(self._name(path))
                is_alike = before is not None and (before.mode, before.size) == (status.st_mode, status.st_size)
                if before is not None and is_alike and digest_of(file) == changes.notes.seen.get(path):
                    del changes.written[path]
                    if not is_same_time(status.st_mtime_ns, before.mtime_ns):
                        changes.notes.dated[self._name(path)] = status.st_mtime_ns
        return before is not None and stat.S_ISDIR(before.mode)

    def _is_changed_file(self, path: str, status: os.stat_result) -> bool:
        """An overlay also has the files that were only opened for writing."""
        before = self.entry_of(path) or Entry(0)
        is_alike = (before.mode, before.size) == (status.st_mode, status.st_size)
        is_file = stat.S_IFMT(status.st_mode) in (stat.S_IFREG, stat.S_IFLNK, stat.S_IFCHR)
        return is_file and not (is_alike and is_same_time(status.st_mtime_ns, before.mtime_ns))

    def _strays_among(self, paths: list[str]) -> list[str]:
        home, caches = self.layout.home, (facts.ADDED, *self.layout.models.values())
        kept = (path for path in paths if not any(is_below(path, cache) for cache in caches))
        shown = (f"~{path.removeprefix(home)}" if path.startswith(f"{home}/") else path for path in kept)
        return [path for path in shown if not _DISPENSABLE.search(path)]

    def _name(self, path: str) -> str:
        return batch_files.entry_name(path.lstrip("/"), self.each.directory.lstrip("/"))

    def _is_returned(self, path: str) -> bool:
        """Returns False for Python's caches, those of models, the system, and hidden files in the home directory."""
        home, directory = self.layout.home, self.each.directory
        if self._is_of_system(path):
            return False
        if "/__pycache__" in path or any(
            is_below(path, cache) for cache in (facts.ADDED, *self.layout.models.values())
        ):
            return False
        return not path.startswith(f"{home}/.") or (directory.startswith(f"{home}/.") and is_below(path, directory))

    def _is_noted(self, path: str, state: str) -> bool:
        """Returns False for what programs merely probe for, outside the user's work."""
        is_read = state != facts.ABSENT and ":" not in state and "/__pycache__" not in path
        return self._is_returned(path) or (is_read and not self._is_of_system(path))

    def _is_of_system(self, path: str) -> bool:
        layout = self.layout
        return any(is_below(path, top) for top in layout.system_directories) and not any(
            is_below(path, place) or is_below(place, path) for place in (*layout.required, *layout.places)
        )

    def _problem(self, written: dict[str, os.stat_result]) -> InvalidArgument | None:
        if special := [path for path, status in written.items() if stat.S_IFMT(status.st_mode) not in _KINDS]:
            what = f"cannot return {posixpath.basename(special[0])[:200]!a}: not a file, directory or link"
            return InvalidArgument(what, reason="InvalidFiles")
        # An item that ends between two measurements of its scratch space is not stopped.
        files = [status for status in written.values() if stat.S_ISREG(status.st_mode)]
        if 0 < self.each.scratch_bytes < sum(512 * status.st_blocks for status in files):
            return InvalidArgument("it wrote more than its --scratch; raise that", reason="ScratchExceeded")
        if sum(status.st_size for status in files) > shared_files.RESULT_BYTES_MAX:
            what = f"it wrote more than {shared_files.RESULT_BYTES_MAX // 2**30} GiB"
            return InvalidArgument(f"{what}; write temporary files to $TMPDIR", reason="InvalidFiles")
        return None

    def strays(self, item: int) -> InvalidArgument | None:
        """Returns the problem of an item that has written to its node's own directories."""
        with contextlib.suppress(FileNotFoundError), regular(item, batch_shell.STRAYS) as file:
            paths = sorted(set(os.read(file, 4096).decode(errors="replace").splitlines()))
            what = f"it wrote {listed(paths, 3)} on its node, which cannot bring that back"
            return InvalidArgument(what, reason=batch_files.NO_TRUE_VIEW)
        return None

    def archive(self, item: int, work: int | None, changes: Changes, *, succeeded: bool) -> Iterator[bytes]:
        """Yields a result's tar archive, or nothing if it is empty."""
        is_empty = True
        for piece in self._pieces(item, work, changes, succeeded=succeeded):
            is_empty = False
            yield piece
        if not is_empty:
            yield tarstream.END

    def _pieces(self, item: int, work: int | None, changes: Changes, *, succeeded: bool) -> Iterator[bytes]:
        for name in (batches.STDOUT, batches.STDERR):
            with contextlib.suppress(FileNotFoundError), regular(item, name) as file:
                yield from self._output(file, name, changes) if succeeded else self._tail(file, name)
        for path, status in (changes.written if succeeded else _smallest(changes.written)).items():
            assert work is not None
            yield from self._entry(work, path, status, changes)
        if succeeded and changes.notes != batch_files.Notes():
            yield _whole(batch_files.NOTES, changes.notes.encode())

    def _output(self, file: int, name: str, changes: Changes) -> Iterator[bytes]:
        """Yields a tar entry with stdout or stderr. In text, the view's paths become the user's."""
        size = os.fstat(file).st_size
        if self.view and 0 < size <= _TEXT_BYTES_MAX and b"\0" not in (data := os.pread(file, size, 0)):
            yield _whole(name, self.view.sub(b"", data))
        elif size:
            yield from self._content(file, tarstream.Entry(name, tarstream.Kind.FILE, size=size), changes)

    def _tail(self, file: int, name: str) -> Iterator[bytes]:
        """Yields a tar entry with the masked end of a failed item's stdout or stderr."""
        length = 2 * batch_files.FAILURE_TAIL_BYTES  # a secret may span the cut
        text = os.pread(file, length, max(0, os.fstat(file).st_size - length)).decode(errors="surrogateescape")
        if data := self.mask(text).encode(errors="surrogateescape")[-batch_files.FAILURE_TAIL_BYTES :]:
            yield _whole(name, self.view.sub(b"", data) if self.view else data)

    def _entry(self, work: int, path: str, status: os.stat_result, changes: Changes) -> Iterator[bytes]:
        kind, mode, name = _KINDS[stat.S_IFMT(status.st_mode)], stat.S_IMODE(status.st_mode), self._name(path)
        if kind is tarstream.Kind.DIRECTORY:
            yield tarstream.header(tarstream.Entry(name, kind, mode, mtime_ns=status.st_mtime_ns))
            return
        _, *parents, last = path.split("/")
        with entered(work, *parents) as directory:
            if kind is tarstream.Kind.SYMLINK:
                target = os.readlink(os.fsencode(last), dir_fd=directory)
                target = self.view.sub(b"", target) if self.view else target
                yield tarstream.header(
                    tarstream.Entry(name, kind, target=os.fsdecode(target), mtime_ns=status.st_mtime_ns)
                )
                return
            with opened_file(directory, last) as file:
                entry = tarstream.Entry(name, kind, mode, status.st_size, mtime_ns=status.st_mtime_ns)
                yield from self._content(file, entry, changes)

    def _content(self, file: int, entry: tarstream.Entry, changes: Changes) -> Iterator[bytes]:
        """Yields a file's tar header, content and padding, and notes a problem if it has the view's path."""
        yield tarstream.header(entry)
        has_path = self.view is not None and compressed.contains(file, self.view)
        for offset in range(0, entry.size, artifacts.PART_BYTES):
            if len(data := os.pread(file, length := min(artifacts.PART_BYTES, entry.size - offset), offset)) < length:
                raise OSError(0, "it shrank while it was read", entry.path)
            if self.view and changes.problem is None and (has_path or self.view.search(data)):
                what = f"{posixpath.basename(entry.path)[:200]!a} records a path, which its node cannot make yours"
                changes.problem = InvalidArgument(what, reason=batch_files.NO_TRUE_VIEW)
            yield data
        yield tarstream.padding(entry.size)


def _unwatched(changes: Changes) -> list[str]:
    """Returns the directories that the item has made, in which the server sees no lookup, and those with Python's
    modules, whose listing may be the importer's or the script's."""
    seen = changes.notes.seen
    directories = (path for path, status in changes.written.items() if stat.S_ISDIR(status.st_mode))
    with_modules = {posixpath.dirname(path) for path in seen if path.endswith(".py")}
    made = [path for path in directories if seen.get(path) == facts.ABSENT]
    return made + sorted(with_modules.intersection(changes.notes.listed))


def _refusal(trace: Trace) -> InvalidArgument | None:
    """Returns the problem of an item that did not get all that it asked for, whatever it made of that."""
    if not trace.refusals:
        return None
    code = trace.refusals[0].code
    messages = list(dict.fromkeys(refusal.message for refusal in trace.refusals if refusal.code == code))
    return InvalidArgument("; ".join(messages[:3]).encode(errors="replace").decode(), reason=code)


def _attributes(file: int) -> list[str]:
    with contextlib.suppress(OSError):
        return [name for name in os.listxattr(file) if name.startswith("user.")]
    return []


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
