"""Puts the files that tasks write into the caller's directory, and gives workers what has changed there.

A view shows the files as they were when they were first looked at. Before tasks are submitted, the directory is
therefore compared with its last state, and workers fetch the differences.
"""

from __future__ import annotations

import contextlib
import itertools
import math
import os
import stat
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from types import ModuleType
from typing import Any, Final, NamedTuple

from cloudless.batch.core.facts import Entry
from cloudless.dask import pieces
from cloudless.dask.pieces import Piece

DIRECTORIES_MAX: Final = 256  # of those that exist at the start, nearest first
ENTRIES_MAX: Final = 5000  # that are compared, likewise
SHARED_BYTES_MAX: Final = 256 * 2**20  # of changed files, which every worker fetches


class _Change(NamedTuple):
    number: float  # infinite if no worker gets it
    writer: str = ""  # a worker's name; empty for the caller
    key: object = None  # of the task
    module: str = ""  # to reload
    size_bytes: int = 0
    is_removed: bool = False  # from the views, which have an earlier content and do not get this one


class CallerFiles:
    """Tracks the changes below `root`. `modules` yields the program's own modules with their names. Unless it
    `shares_data`, workers get only reloaded modules. Thread-safe."""

    def __init__(
        self,
        root: str,
        *,
        is_visible: Callable[[str], bool],
        modules: Callable[[], Iterable[tuple[str, ModuleType]]],
        shares_data: bool,
        note: Callable[[str], None],
    ) -> None:
        self._root, self._is_visible, self._modules, self._note = root, is_visible, modules, note
        self._shares_data, self._lock, self._began_ns = shares_data, threading.RLock(), time.time_ns()
        self._stamps: dict[str, tuple[int, ...]] = {}
        self._changes: dict[str, _Change] = {}
        self._specs: dict[str, object] = {}  # by a module's file; a reload replaces its spec
        self._number = self._announced = self._shared_bytes = 0
        self._has_warned = False
        self.sent: Callable[[], Mapping[str, Entry]] = dict  # as in `Project`
        self.workers: set[str] = set()  # that have run a task, and whose last files have not arrived
        self._withheld: list[str] = []  # that the user was not yet warned of
        self._seen: dict[str, int] = {}  # by worker: the last change that it has
        self._sending: dict[str, tuple[int, Iterator[list[tuple[object, ...]]]]] = {}
        self._watched, self._compared = list[str](), dict[str, list[str]]()  # the latter with their entries
        todo = deque(["."])
        while todo and len(self._watched) < DIRECTORIES_MAX:
            self._watched.append(directory := todo.popleft())
            paths = self._entries(directory)
            if len(self._stamps) + len(paths) <= ENTRIES_MAX:
                self._compared[directory] = list(paths)
                self._stamps |= {path: pieces.stamp_of(self._full(path)) for path in paths}
            todo += (path for path, is_directory in paths.items() if is_directory)
        self._note_reloads()

    def _full(self, path: str) -> str:
        return os.path.normpath(os.path.join(self._root, path))

    def _entries(self, directory: str) -> dict[str, bool]:
        """Returns a directory's entries, and whether each is a directory. Those that tools keep are left out."""
        found, prefix = {}, "" if directory == "." else f"{directory}/"
        with contextlib.suppress(OSError), os.scandir(self._full(directory)) as entries:
            for entry in entries:
                is_directory = entry.is_dir(follow_symlinks=False)
                is_of_tool = entry.name.startswith((".cloudless-", pieces.BYTECODE)) or (
                    is_directory and (entry.name[0] == "." or os.path.exists(f"{entry.path}/pyvenv.cfg"))
                )
                if not is_of_tool and self._is_visible(entry.path):
                    found[prefix + entry.name] = is_directory
        return found

    def _record(self, path: str, writer: str = "", key: object = None, module: str = "") -> None:
        self._stamps[path] = stamp = pieces.stamp_of(self._full(path))
        before = self._changes.pop(path, _Change(math.inf))
        self._shared_bytes -= before.size_bytes
        self._number, size_bytes = self._number + 1, stamp[0] if stamp else 0
        if module or (self._shares_data and self._shared_bytes + size_bytes <= SHARED_BYTES_MAX):
            self._changes[path] = _Change(self._number, writer, key, module, size_bytes)
            self._shared_bytes += size_bytes
        else:
            is_stale = before.number < math.inf or self._full(path) in self.sent()
            self._changes[path] = _Change(self._number if is_stale else math.inf, writer, key, is_removed=is_stale)
            self._withheld.append(path)

    def _note_reloads(self) -> None:
        for name, module in self._modules():
            with contextlib.suppress(OSError, ValueError):  # it is gone, or on another drive
                path = os.path.relpath(str(module.__file__), self._root).replace(os.sep, "/")
                if path in self._specs:
                    has_changed = self._specs[path] is not module.__spec__
                else:
                    has_changed = os.path.getctime(self._full(path)) * 1e9 >= self._began_ns
                self._specs[path] = module.__spec__
                if has_changed:
                    self._record(path, module=name)

    def compare(self) -> bool:
        """Records what the caller has changed, and returns whether code is among that. The file of a loaded module
        counts only once that is reloaded."""
        with self._lock:
            before = self._number
            self._note_reloads()
            todo = list(self._compared)
            while todo:
                entries = self._entries(directory := todo.pop())
                for path in dict.fromkeys((*self._compared.get(directory, ()), *entries)):
                    if entries.get(path) and path not in self._compared and self._is_new(path):
                        self._compared[path] = []
                        todo.append(path)
                    if path not in self._specs and self._stamps.get(path, ()) != pieces.stamp_of(self._full(path)):
                        self._record(path)
                self._compared[directory] = list(entries)
            self._compare_sent()
            latest = itertools.islice(reversed(self._changes.items()), self._number - before)
            return any(change.module or path.endswith(".py") for path, change in latest)

    def _compare_sent(self) -> None:
        """Records the changes to files that workers have read, wherever they are."""
        for full, entry in self.sent().items():
            with contextlib.suppress(ValueError):  # it is on another drive
                path = os.path.relpath(full, self._root).replace(os.sep, "/")
                known = self._stamps.get(path, (entry.size, entry.mtime_ns))
                if path not in self._specs and pieces.stamp_of(full)[:2] != known[:2]:
                    self._record(path)

    def _is_new(self, directory: str) -> bool:
        return directory in self._changes or directory not in self._stamps

    def has_news(self) -> bool:
        """Returns whether workers have changes to fetch since the last call."""
        with self._lock:
            if self._withheld:
                cause = f"over {SHARED_BYTES_MAX // 2**20} MiB have changed" if self._shares_data else "nodes are lent"
                what = f"tasks may not find {self._withheld[0]}, because {cause}"
                self._note(f"warning: {what}; a new cluster has it")
                self._withheld.clear()
            has_news, self._announced = self._announced < self._number, self._number
            return has_news

    def begin(self, worker: str, for_task: bool = False) -> tuple[list[bytes], list[str]]:
        """Begins to send a worker the changes that it lacks. Returns the directories to watch, and the modules to
        reload."""
        with self._lock:
            seen, is_first_task = self._seen.get(worker, 0), for_task and worker not in self.workers
            self.workers.update([worker] if for_task else [])
            news = {
                path: change
                for path, change in self._changes.items()
                if seen < change.number < math.inf and change.writer != worker
            }
            removed = {path for path, change in news.items() if change.is_removed}
            self._sending[worker] = self._number, pieces.batches_of(self._root, news, removed)
            directories = [path for path in news if self._stamps[path] == pieces.DIRECTORY]
            directories += self._watched if is_first_task else []
            return list(map(os.fsencode, directories)), [change.module for change in news.values() if change.module]

    def get(self, worker: str) -> list[tuple[object, ...]]:
        return next(self._sending[worker][1], [])

    def end(self, worker: str) -> None:
        self._seen[worker], _ = self._sending.pop(worker)

    def put(self, worker: str, key: object, batch: Iterable[Sequence[Any]]) -> str:
        """Writes what a task has changed. A file that was changed elsewhere meanwhile stays, and the task's is stored
        beside it; the result then says so, and is otherwise empty. Raises OSError."""
        problem = ""
        with self._lock:
            for piece in map(Piece._make, batch):
                target = self._full(path := os.fsdecode(piece.path))
                if stat.S_ISDIR(piece.mode) and os.path.isdir(target):
                    continue
                if os.path.lexists(target) and self._has_changed(path, worker, key):
                    kept = f"; its version is {path}~{worker}" if piece.mode else ""
                    problem = f"a task changed {path}, which was also changed here or on another worker{kept}"
                    pieces.write(piece, f"{target}~{worker}", worker)
                    continue
                pieces.write(piece, target, worker)
                if piece.is_last:
                    self._record(path, worker, key)
        return problem

    def _has_changed(self, path: str, worker: str, key: object) -> bool:
        """Returns whether the file is not as the worker has seen it. A task that runs again may replace its own."""
        target = self._full(path)
        if path not in self._stamps:
            return not self._is_visible(target) or os.lstat(target).st_ctime_ns >= self._began_ns
        if self._stamps[path] != pieces.stamp_of(target):
            return True
        change = self._changes.get(path, _Change(0))
        is_own = change.writer == worker or (key is not None and change.key == key)
        return not is_own and (change.is_removed or change.number > self._seen.get(worker, 0))

    def put_rest(self, worker: str, files: dict[str, str], *, has_failed: bool) -> None:
        """Takes the files of a worker that has ended, by their paths, each from a local file or deleted if that is
        absent. If it `has_failed`, they include those that it has sent or fetched before, and may not be all."""
        for path, source in files.items():
            is_known = path in self._changes and (has_failed or not os.path.exists(source))
            if is_known or pieces.BYTECODE in path.split("/"):
                continue
            if problem := self.put(worker, None, pieces.pieces_of(path, source)):
                self._note(f"warning: {problem}")
        if not has_failed:
            self.workers.discard(worker)

    def forget(self, worker: str) -> None:
        """Warns, once, if a worker has ended without delivering its last files."""
        self._seen.pop(worker, None)
        if worker in self.workers and not self._has_warned:
            self._has_warned = True
            what = "files that it still had open, or wrote outside this directory's visible ones, may be lost"
            self._note(f"warning: a worker was lost; {what}")
        self.workers.discard(worker)
