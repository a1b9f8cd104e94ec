"""Manages the private tree in which one item works. After an item it is restored, and serves the next one.

A file of the user's directory that did not go along has a stand-in with its name, size and date. The access time of the
stand-in shows whether the item has read it. A second link to it, in `held`, still shows that after the item has
replaced it. Where the file system keeps no access times, a stand-in cannot be opened for reading.

Methods block, raise OSError, and take the open directory of the item.
"""

import contextlib
import dataclasses
import hashlib
import os
import posixpath
import shutil
import stat
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps import shared_files
from cloudless.agent.steps.batches.bundle import Given, digest_of
from cloudless.agent.steps.batches.project import PROJECT, Project, is_same_time, opened
from cloudless.agent.steps.shared_files import entered, remove
from cloudless.archive.packing import DEPTH_MAX
from cloudless.errors import InvalidArgument

WORK: Final = "work"
OWN: Final = "own"  # the bundle with the item's own files
HELD: Final = "held"
# A stand-in begins with this, so that a copy of it is known, even one that was made without reading.
_MARK: Final = b"\0cloudless: not sent\0"
_UNREAD_NS: Final = 10**9
_WRITE_ONLY: Final = 0o200
_NEW: Final = os.O_WRONLY | os.O_CREAT | os.O_EXCL


class Host(NamedTuple):
    """Holds what views need to know of the batch's directory."""

    root: int
    owner: tuple[int, int] | None  # of the replica's files; None: the agent's own user
    shows_reads: bool

    def give(self, file: int, entry: Given) -> None:
        """Sets the owner, mode and date of an open file. Only its owner may set a file's date."""
        if self.owner is not None:
            os.fchown(file, *self.owner)
        is_stand_in = entry.kind == "stand-in"
        os.fchmod(file, _WRITE_ONLY if is_stand_in and not self.shows_reads else entry.mode)
        os.utime(file, ns=(_UNREAD_NS if is_stand_in else entry.mtime_ns, entry.mtime_ns))


def host_of(root: int) -> Host:
    """Probes the file system of the batch's directory."""
    with contextlib.suppress(FileNotFoundError):
        os.unlink(".probe", dir_fd=root)
    with open(os.open(".probe", os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=root), "r+b", 0) as file:
        os.unlink(".probe", dir_fd=root)
        file.write(_MARK)
        os.utime(file.fileno(), ns=(_UNREAD_NS, 2 * _UNREAD_NS))
        os.pread(file.fileno(), 1, 0)
        shows_reads = os.fstat(file.fileno()).st_atime_ns != _UNREAD_NS
    try:
        status = os.stat(batch_shell.USER, dir_fd=root, follow_symlinks=False)
    except FileNotFoundError:
        return Host(root, None, shows_reads)
    return Host(root, None if status.st_uid == os.geteuid() else (status.st_uid, status.st_gid), shows_reads)


@dataclasses.dataclass(slots=True)
class Changes:
    """Lists what an item has done to its view. `written` has each directory before its contents."""

    written: dict[str, os.stat_result] = dataclasses.field(default_factory=dict)
    deleted: list[str] = dataclasses.field(default_factory=list)
    dated: dict[str, int] = dataclasses.field(default_factory=dict)
    unsent: list[str] = dataclasses.field(default_factory=list)  # the stand-ins whose content it needed
    incomplete: list[str] = dataclasses.field(default_factory=list)  # as in `Notes`
    copies: list[str] = dataclasses.field(default_factory=list)  # new files that were made from one


def parts_of(path: str) -> list[str]:
    """Splits the path at its slashes, and returns no parts for an empty path."""
    return path.split("/") if path else []


class View:
    """Tracks one view's entries. With `found`, it stands for a tree that an earlier run of the agent has filled."""

    def __init__(self, host: Host, project: Project, found: Iterable[Given] | None = None) -> None:
        self.project, self.is_reusable, self._host = project, found is None, host
        self._given = {entry.path: entry for entry in (Given(""), *(found or ()))}
        self._stamps: dict[str, tuple[int, ...]] = {}
        self._own: list[str] = []
        self._differing: dict[str, os.stat_result | None] | None = None

    def add_project(self, item: int) -> bool:
        """Adds those entries of the project that the view lacks. Returns whether there were any."""
        if "" in self._stamps and len(self._given) > len(self.project.entries):
            return False
        missing = [entry for entry in self.project.entries if entry.path not in self._given]
        if missing or "" not in self._stamps:
            self._add(item, missing, is_own=False)
        return bool(missing)

    def add_own(self, item: int, entries: Iterable[Given]) -> None:
        """Moves the files of the item's bundle into the view. A file replaces the project's entry at its path."""
        new = [entry for entry in entries if entry.kind == "file" or entry.path not in self._given]
        self._own += (entry.path for entry in new)
        self._add(item, new, is_own=True)

    def _add(self, item: int, entries: Iterable[Given], *, is_own: bool, also: Iterable[str] = ("",)) -> None:
        """Creates the entries in the view, records their stamps, and resets their directories' modes and dates."""
        directories = set(also)
        with entered(item, WORK) as top:
            for entry in entries:
                parent, name = posixpath.split(entry.path)
                with entered(top, *parts_of(parent)) as directory:
                    if entry.path in self._given:
                        os.unlink(name, dir_fd=directory)
                    self._given[entry.path] = entry
                    self._make(item, directory, name, entry, is_own=is_own)
                    status = os.stat(name, dir_fd=directory, follow_symlinks=False)
                self._stamps[entry.path] = self._stamp(entry, status)
                directories |= {parent, entry.path} if entry.kind == "directory" else {parent}
            for path in directories & self._given.keys():
                with entered(top, *parts_of(path)) as directory:
                    self._host.give(directory, self._given[path])
                    self._stamps[path] = self._stamp(self._given[path], os.fstat(directory))

    def _make(self, item: int, directory: int, name: str, entry: Given, *, is_own: bool) -> None:
        """Creates one entry of the view: a directory, a link, a stand-in, or a moved, linked or copied file."""
        if entry.kind == "directory":
            os.mkdir(name, 0o700, dir_fd=directory)
        elif entry.kind == "link":
            os.symlink(entry.target, name, dir_fd=directory)
        elif entry.kind == "stand-in":
            self._make_stand_in(item, directory, name, entry)
        elif is_own:
            with entered(item, OWN) as bundle, shared_files.regular(bundle, entry.content) as file:
                self._host.give(file, entry)
                os.rename(entry.content, name, src_dir_fd=bundle, dst_dir_fd=directory)
        elif self._is_linked(entry):
            self.project.link(entry, directory, name)
        else:
            with (
                entered(self._host.root, PROJECT) as bundle,
                opened(bundle, entry.content) as source,
                open(source, "rb", closefd=False) as reader,
                open(os.open(name, _NEW, 0o600, dir_fd=directory), "wb") as copy,
            ):
                shutil.copyfileobj(reader, copy, 2**20)
                copy.flush()
                self._host.give(copy.fileno(), entry)

    def _make_stand_in(self, item: int, directory: int, name: str, entry: Given) -> None:
        """Creates a marked sparse placeholder of the entry's size, and keeps a hard link to it."""
        with open(os.open(name, _NEW, 0o600, dir_fd=directory), "wb", 0) as file:
            file.write(_MARK)
            file.truncate(max(entry.size, len(_MARK)))
            self._host.give(file.fileno(), entry)
        _release(item, entry.path)
        with entered(item, HELD, make=True) as held, contextlib.suppress(PermissionError):
            os.link(name, _held_name(entry.path), src_dir_fd=directory, dst_dir_fd=held, follow_symlinks=False)

    def _is_linked(self, entry: Given) -> bool:
        """Returns whether the entry is hard-linked from the project's files instead of copied."""
        return self.project.linked.get(entry.path) is entry

    def _stamp(self, entry: Given, status: os.stat_result) -> tuple[int, ...]:
        """Returns the metadata that shows whether an entry was touched. No program can set the time of a change back,
        but that of a linked file also changes with each further view, and so is left out."""
        changed_ns = 0 if self._is_linked(entry) else status.st_ctime_ns
        read_ns = status.st_atime_ns if entry.kind == "stand-in" else 0
        return status.st_ino, status.st_mode, status.st_size, status.st_mtime_ns, changed_ns, read_ns

    def _is_untouched(self, top: int) -> bool:
        """Returns whether every entry still has its stamp. A new entry shows in the time of its directory."""
        try:
            return all(
                self._stamp(entry, os.stat(path or ".", dir_fd=top, follow_symlinks=False)) == self._stamps[path]
                for path, entry in self._given.items()
            )
        except OSError:
            return False

    def _differences(self, top: int) -> dict[str, os.stat_result | None]:
        """Returns the entries that are new or may have changed, and None for those that are gone."""
        if self._differing is None and self.is_reusable and self._is_untouched(top):
            self._differing = {}
        if self._differing is None:
            found = dict(_walk(top, len(self._given) + shared_files.RESULT_FILES_MAX))
            self._differing = dict.fromkeys(path for path in self._given if path not in found) | {
                path: status
                for path, status in found.items()
                if path not in self._given or self._stamp(self._given[path], status) != self._stamps.get(path)
            }
        return self._differing

    def changes(self, item: int) -> Changes:
        """Returns what the item has changed in its view, compared by content. Raises InvalidArgument for too many
        files."""
        changes = Changes()
        with entered(item, WORK) as top:
            for path, status in self._differences(top).items():
                entry = self._given.get(path)
                if entry is not None and entry.kind == "stand-in" and self._was_read(item, entry, status):
                    changes.unsent.append(path)
                elif status is None:
                    changes.deleted.append(path)
                elif stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode):
                    with entered(top, *parts_of(posixpath.dirname(path))) as directory:
                        self._compare(directory, path, status, changes)
                elif entry is None or entry.kind != "directory" or not stat.S_ISDIR(status.st_mode):
                    if entry is not None:
                        changes.deleted.append(path)
                    changes.written[path] = status
                elif path and stat.S_IMODE(status.st_mode) != entry.mode:
                    changes.written[path] = status
        if changes.copies and not changes.unsent:
            moved = [deleted for deleted in changes.deleted if self._given[deleted].kind == "stand-in"]
            changes.unsent = moved or changes.copies
        return changes

    def _was_read(self, item: int, entry: Given, status: os.stat_result | None) -> bool:
        """Returns whether a stand-in was read, judging by its access time."""
        if not self._host.shows_reads:
            return False
        with contextlib.suppress(FileNotFoundError), entered(item, HELD) as held:
            status = os.stat(_held_name(entry.path), dir_fd=held, follow_symlinks=False)
        return status is None or status.st_atime_ns != _UNREAD_NS

    def _compare(self, directory: int, path: str, status: os.stat_result, changes: Changes) -> None:
        """Compares one file or link with what the item was given, and records the difference in `changes`."""
        entry, name = self._given.get(path), posixpath.basename(path)
        if entry is not None and entry.kind == "directory":
            changes.deleted.append(path)
        if stat.S_ISLNK(status.st_mode):
            if entry is None or os.readlink(name, dir_fd=directory) != (entry.target or Project.link_target(entry)):
                changes.written[path] = status
            return
        if entry is not None and entry.kind == "stand-in":
            if status.st_size == max(entry.size, len(_MARK)) and is_same_time(status.st_mtime_ns, entry.mtime_ns):
                given_mode = entry.mode if self._host.shows_reads else _WRITE_ONLY
                if stat.S_IMODE(status.st_mode) != given_mode:
                    changes.unsent.append(path)
                return
            if stat.S_IMODE(status.st_mode) == _WRITE_ONLY:
                with open(os.open(name, os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=directory), "wb") as own:
                    os.fchmod(own.fileno(), entry.mode)
        with opened(directory, name) as file:
            if (entry is None and status.st_nlink > 1) or _has_attributes(file):
                changes.incomplete.append(path)
            if os.pread(file, len(_MARK), 0) == _MARK:
                (changes.unsent if entry is not None else changes.copies).append(path)
            elif entry is None or not _has_content(file, entry):
                changes.written[path] = os.fstat(file)
            elif not is_same_time(status.st_mtime_ns, entry.mtime_ns):
                changes.dated[path] = status.st_mtime_ns

    def restore(self, item: int) -> None:
        """Removes all that is not the project's, or has changed. Raises InvalidArgument for too many files."""
        if self._differing == {} and not self._own:
            self._differing = None
            return
        with entered(item, WORK) as top:
            differing, directories = self._differences(top), set()
            for path in sorted({*differing, *self._own}):
                entry, status = self._given.get(path), differing.get(path)
                is_kept = entry and entry.kind == "directory" and status and stat.S_ISDIR(status.st_mode)
                if is_kept and path not in self._own:
                    directories.add(path)
                    continue
                if self._given.pop(path, None) and entry and entry.kind == "stand-in":
                    _release(item, path)
                parent, name = posixpath.split(path)
                if parent in self._given:  # otherwise it went with its directory
                    directories.add(parent)
                    with entered(top, *parts_of(parent)) as directory, contextlib.suppress(FileNotFoundError):
                        _delete(directory, name)
        self._own, self._differing = [], None
        if directories:
            self._add(item, (), is_own=False, also=directories)


def _has_content(file: int, entry: Given) -> bool:
    """Returns whether the open file has the entry's size, mode and digest."""
    status = os.fstat(file)
    is_alike = (entry.kind, entry.size, entry.mode) == ("file", status.st_size, stat.S_IMODE(status.st_mode))
    return is_alike and digest_of(file) == entry.digest


def _has_attributes(file: int) -> bool:
    """Returns whether a file has extended attributes in the `user.` namespace."""
    with contextlib.suppress(OSError):
        return any(name.startswith("user.") for name in os.listxattr(file))
    return False


def _held_name(path: str) -> str:
    return hashlib.sha256(os.fsencode(path)).hexdigest()[:24]


def _release(item: int, path: str) -> None:
    """Deletes the second link to a stand-in from `held`."""
    with contextlib.suppress(FileNotFoundError), entered(item, HELD) as held:
        os.unlink(_held_name(path), dir_fd=held)


def _delete(directory: int, name: str) -> None:
    """Deletes a file or a whole directory tree, and raises if it is absent or remains."""
    try:
        os.unlink(name, dir_fd=directory)
    except IsADirectoryError:
        remove(directory, name)
        if os.access(name, os.F_OK, dir_fd=directory, follow_symlinks=False):
            raise


def _walk(top: int, entries_max: int) -> Iterator[tuple[str, os.stat_result]]:
    """Yields the relative path and lstat of the top and all below; refuses too large or deep a tree."""

    def fail(error: OSError) -> None:
        raise error

    yield "", os.fstat(top)
    for at, directories, files, directory in os.fwalk(dir_fd=top, onerror=fail):
        entries_max -= len(directories) + len(files)
        if entries_max < 0 or at.count("/") > DEPTH_MAX:
            what = f"it wrote more than {shared_files.RESULT_FILES_MAX:,} files or {DEPTH_MAX} levels of directories"
            raise InvalidArgument(f"{what}; write temporary files to $TMPDIR", reason="InvalidFiles")
        for name in (*directories, *files):
            yield f"{at}/{name}"[2:], os.stat(name, dir_fd=directory, follow_symlinks=False)
