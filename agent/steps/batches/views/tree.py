"""Keeps one slot's copy of the project, in which a file is a sparse stand-in until it gets its content.

The methods block, and raise OSError. The replica can change all of the tree, so no link in it is followed.
"""

import contextlib
import os
import posixpath
import shutil
import stat
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from cloudless.agent.steps.batches.views.watch import UNREAD_NS, Watch, was_listed
from cloudless.agent.steps.shared_files import entered, opened_file, remove, walk
from cloudless.batch.core.facts import Entry


class Use(NamedTuple):
    """Lists the files whose content an item has needed, the entries that it has made or changed, those that it
    has removed, and the directories that it has listed."""

    opened: set[str]
    written: list[str]
    deleted: list[str]
    listed: set[str]


class Tree:
    """The tree is the directory `name` in `parent`. `owner` is that of the replica's files, if it is not the agent."""

    def __init__(self, parent: int, name: str, owner: tuple[int, int] | None, *, seen_at: str) -> None:
        self._root = f"{seen_at}/{name}"
        self._parent, self._name, self._owner = parent, name, owner
        self.entries: dict[str, Entry] = {}
        self.filled: dict[str, str] = {}  # the digests of the files that have their content
        self._inodes: dict[str, int] = {}
        self._paths: dict[int, str] = {}  # by inode
        self.watch = Watch()

    @contextlib.contextmanager
    def _beside(self, path: str) -> Iterator[tuple[int, str]]:
        """Yields the open directory of a path, and its name there."""
        *parents, name = f"{self._name}{path}".split("/")
        with entered(self._parent, *parents) as directory:
            yield directory, name

    def place(self, entries: Mapping[str, Entry], contents: Mapping[str, Path]) -> None:
        """Makes or replaces the entries, which must include the directories that the tree lacks."""
        with entered(self._parent, self._name, make=True) as top:
            self.watch.add(top, "/")
        for path in sorted(entries):
            with self._beside(path) as (directory, name):
                self._make(directory, name, path, entries[path], contents.get(path))
            self.entries[path] = entries[path]
        self._date_directories({*entries, *map(posixpath.dirname, entries)})

    def supply(self, entries: Mapping[str, Entry], contents: Mapping[str, Path]) -> None:
        """Places entries while an item runs, but none that it has touched. The watch counts none of this."""
        (watch := self.watch).read()
        opened, changed = set(watch.opened), set(watch.changed)
        entries = {path: entry for path, entry in entries.items() if path not in opened and path not in changed}
        self.place(entries, contents)
        watch.read()
        watch.opened -= entries.keys()
        watch.changed -= {*entries, *map(posixpath.dirname, entries)} - changed

    def _make(self, directory: int, name: str, path: str, entry: Entry, content: Path | None) -> None:
        if stat.S_ISDIR(entry.mode):
            with entered(directory, name, make=True) as made:
                self.watch.add(made, path)
            return
        with contextlib.suppress(FileNotFoundError):
            os.unlink(name, dir_fd=directory)
        self.filled.pop(path, None)
        if stat.S_ISLNK(entry.mode):
            os.symlink(self._target(entry), name, dir_fd=directory)
            return
        with open(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=directory), "wb") as file:
            file.truncate(entry.size)
            if content is not None:
                with content.open("rb") as source:
                    shutil.copyfileobj(source, file, 2**20)
                self.filled[path] = content.name
                file.flush()
            self._give(file.fileno(), entry)
            self._note_inode(path, os.fstat(file.fileno()).st_ino)

    def _note_inode(self, path: str, inode: int) -> None:
        """Forgets the path's earlier inode, which the file system may give to a file of the next item."""
        if (earlier := self._inodes.get(path)) is not None and self._paths.get(earlier) == path:
            del self._paths[earlier]
        self._inodes[path], self._paths[inode] = inode, path

    def _target(self, entry: Entry) -> str:
        """Returns a link's target, which for an absolute one leads to the user's file and not the node's."""
        return self._root + entry.target if entry.target.startswith("/") else entry.target

    def _give(self, file: int, entry: Entry) -> None:
        if self._owner is not None:
            os.fchown(file, *self._owner)
        os.fchmod(file, mode_in_view(entry))
        os.utime(file, ns=(UNREAD_NS, entry.mtime_ns))

    def _date_directories(self, paths: Iterable[str]) -> None:
        for path in paths:
            if path != "/" and (entry := self.entries.get(path)) is not None and stat.S_ISDIR(entry.mode):
                with entered(self._parent, *f"{self._name}{path}".split("/")) as directory:
                    self._give(directory, entry)

    def _status(self, path: str) -> os.stat_result | None:
        with contextlib.suppress(OSError), self._beside(path) as (directory, name):
            return os.stat(name, dir_fd=directory, follow_symlinks=False)
        return None

    def _is_as_placed(self, path: str, status: os.stat_result) -> bool:
        if (entry := self.entries.get(path)) is None or stat.S_IFMT(entry.mode) != stat.S_IFMT(status.st_mode):
            return False
        if stat.S_ISLNK(entry.mode):
            with self._beside(path) as (directory, name):
                return os.readlink(name, dir_fd=directory) == self._target(entry)
        is_same_file = status.st_size == entry.size and is_same_time(status.st_mtime_ns, entry.mtime_ns)
        return stat.S_IMODE(status.st_mode) == mode_in_view(entry) and (stat.S_ISDIR(entry.mode) or is_same_file)

    def _is_new_and_listed(self, path: str) -> bool:
        with self._beside(path) as (directory, name):
            return bool(path) and path not in self.entries and was_listed(directory, name)

    def use(self) -> Use:
        """Returns what the item has done. Raises InvalidArgument for too many files."""
        watch = self.watch
        watch.read()
        opened, changed, listed = set(watch.opened), set(watch.changed), watch.listed - {"/"}
        found = {path: status for path in changed if (status := self._status(path)) is not None}
        tops = [path for path, status in found.items() if stat.S_ISDIR(status.st_mode)] if watch.is_complete else [""]
        for top in tops:
            listed.update([top] if self._is_new_and_listed(top) else [])
            with entered(self._parent, *f"{self._name}{top}".split("/")) as directory:
                for path, status in walk(directory, beyond=len(self.entries)):
                    found[path := top + path] = status
                    listed.update([path] if stat.S_ISDIR(status.st_mode) and self._is_new_and_listed(path) else [])
        if not watch.is_complete:
            opened |= {path for path, status in found.items() if status.st_atime_ns != UNREAD_NS}
            opened |= self.entries.keys() - found.keys()
            changed |= self.entries.keys()
        elif moved := tuple(f"{path}/" for path in changed if stat.S_ISDIR(self.entries.get(path, _FILE).mode)):
            changed |= {path for path in self.entries if path.startswith(moved)}
        # An edit can keep the size and the date.
        edited = {path for path in watch.changed & found.keys() if stat.S_ISREG(found[path].st_mode)}
        written = sorted(path for path in found if path in edited or not self._is_as_placed(path, found[path]))
        # A stand-in that was renamed, linked or changed in place has kept its inode.
        opened |= {self._paths.get(found[path].st_ino, "") for path in written}
        kinds = {path: stat.S_IFMT(status.st_mode) for path, status in found.items()}
        deleted = [
            path for path in changed & self.entries.keys() if kinds.get(path) != stat.S_IFMT(self.entries[path].mode)
        ]
        files = {path for path in opened & self.entries.keys() if stat.S_ISREG(self.entries[path].mode)}
        return Use(files, written, sorted(deleted), listed)

    def take(self, use: Use, work: int) -> None:
        """Moves what the item has written to `work`, and puts stand-ins for what the project has there."""
        new_directories, times_ns = (
            [],
            {path: status.st_mtime_ns for path in use.written if (status := self._status(path))},
        )
        for path in use.written:
            with self._beside(path) as (directory, name):
                if not stat.S_ISDIR(os.stat(name, dir_fd=directory, follow_symlinks=False).st_mode):
                    with self._mirrored(posixpath.dirname(path), work) as target:
                        os.rename(name, name, src_dir_fd=directory, dst_dir_fd=target)
                    continue
            with self._mirrored(path, work):
                new_directories += [] if stat.S_ISDIR(self.entries.get(path, _FILE).mode) else [path]
        for path in reversed(new_directories):
            with entered(work, *path.split("/")[1:]) as mirrored:
                os.utime(mirrored, ns=(UNREAD_NS, times_ns[path]))
            with self._beside(path) as (directory, name):
                remove(directory, name)
        touched = {*use.written, *use.deleted}
        self.place({path: self.entries[path] for path in touched & self.entries.keys()}, {})
        self._date_directories(set(map(posixpath.dirname, touched | self.watch.changed)))
        for path in use.opened - touched:
            with self._beside(path) as (directory, name):
                os.utime(name, ns=(UNREAD_NS, self.entries[path].mtime_ns), dir_fd=directory, follow_symlinks=False)

    @contextlib.contextmanager
    def _mirrored(self, path: str, work: int) -> Iterator[int]:
        """Opens a directory in `work`, which it makes with the modes that it and its parents have in the tree."""
        with contextlib.ExitStack() as stack:
            ours, theirs = stack.enter_context(entered(self._parent, self._name)), work
            for name in filter(None, path.split("/")):
                ours, theirs = (
                    stack.enter_context(entered(ours, name)),
                    stack.enter_context(entered(theirs, name, make=True)),
                )
                os.fchmod(theirs, stat.S_IMODE(os.fstat(ours).st_mode) | 0o700)
            yield theirs

    def is_empty(self, path: str) -> bool:
        """Returns whether a file looks like a stand-in, for a tree that an earlier agent has filled."""
        with (
            contextlib.suppress(OSError),
            self._beside(path) as (directory, name),
            opened_file(directory, name) as file,
        ):
            return not any(os.pread(file, 4096, 0))
        return True


_FILE = Entry(stat.S_IFREG)


def mode_in_view(entry: Entry) -> int:
    """Returns an entry's permissions, with those that an agent without root needs."""
    return entry.mode & 0o777 | (0o700 if stat.S_ISDIR(entry.mode) else 0o400)


def is_same_time(found_ns: int, given_ns: int) -> bool:
    """Some file systems keep only the seconds of a time."""
    return found_ns in (given_ns, given_ns - given_ns % 10**9)
