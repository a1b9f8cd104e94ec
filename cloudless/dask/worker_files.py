"""Keeps a worker's view in step with the caller's directory: before a task it fetches the changes, and after a task it
sends what was written. Files that it does not notice reach the caller with the worker's result, as those of any item.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import os
import stat
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

import distributed
from distributed.worker_state_machine import ExecuteFailureEvent, ExecuteSuccessEvent, StateMachineEvent

from cloudless.dask import pieces
from cloudless.host.inotify import ENTRIES_CHANGED, OVERFLOW, Inotify

_TOUCHED, _OPENED, _CREATED, _IS_DIRECTORY = 0x4, 0x20, 0x100, 0x4000_0000
_MASK: Final = ENTRIES_CHANGED & ~_TOUCHED


class FileWorker(distributed.Worker):
    """Is a Dask worker whose directory `root` stands for the caller's. The scheduler's side is `CallerFiles`.
    `has_stand_ins`: files that its node has not fetched are sparse, and read as zeros."""

    def __init__(self, *arguments: Any, root: str, has_stand_ins: bool = False, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._root, self._inotify, self._turn = root, Inotify.open(), asyncio.Lock()
        self._watched: dict[int, str] = {}
        self._shared: dict[str, tuple[int, ...]] = {}  # the stamps of paths that were sent or fetched
        self._is_behind, self._has_stand_ins = True, has_stand_ins
        self._events: set[tuple[int, int, str]] = set()
        self._given: dict[str, tuple[int, ...]] = {}  # the node writes a stand-in's content, which is no change
        for directory, _, names in os.walk(root) if has_stand_ins else ():
            self._watch([os.path.relpath(directory, root)])
            paths = (os.path.join(directory, name) for name in names)
            self._given |= {os.path.relpath(path, root): pieces.stamp_of(path)[:2] for path in paths}
        self.stream_handlers["files-changed"] = lambda: setattr(self, "_is_behind", True)
        self.handlers["fetch_files"] = self._fetch

    async def start_unsafe(self) -> Any:
        if self._inotify is not None:  # or the kernel's queue would overflow during a long task
            asyncio.get_running_loop().add_reader(self._inotify.file, self._read_events)
        return await super().start_unsafe()

    async def _register_with_scheduler(self) -> None:
        await self._fetch()  # a task is unpickled when it arrives, so its modules must be there before
        self._is_behind = True
        await super()._register_with_scheduler()

    def _read_events(self) -> None:
        self._events.update(self._inotify.events() if self._inotify else ())

    async def execute(self, key: Any, *, stimulus_id: str) -> StateMachineEvent:
        """Runs a task, which ends only once the caller has its files."""
        run_id = self.state.tasks[key].run_id
        try:
            if self._is_behind:
                await self._fetch(for_task=True)
            event = await super().execute(key, stimulus_id=stimulus_id)
            async with self._turn:
                for batch in pieces.batches_of(self._root, self._written()):
                    if problem := await self.scheduler.put_files(worker=self.name, key=key, batch=batch):
                        event = self._failed(event, FileExistsError(problem))
        except Exception as error:
            return ExecuteFailureEvent.from_exception(error, key=key, run_id=run_id, stimulus_id=stimulus_id)
        return event

    @staticmethod
    def _failed(event: StateMachineEvent, error: Exception) -> StateMachineEvent:
        if not isinstance(event, ExecuteSuccessEvent):
            return event
        return ExecuteFailureEvent.from_exception(
            error, key=event.key, run_id=event.run_id, stimulus_id=event.stimulus_id
        )

    async def _fetch(self, *, for_task: bool = False) -> None:
        async with self._turn:
            self._is_behind &= not for_task
            try:
                directories, modules = await self.scheduler.begin_files(worker=self.name, for_task=for_task)
                while batch := await self.scheduler.get_files(worker=self.name):
                    for piece in map(pieces.Piece._make, batch):
                        pieces.write(piece, target := os.path.join(self._root, os.fsdecode(piece.path)), "caller")
                        self._shared[os.fsdecode(piece.path)] = pieces.stamp_of(target)
                await asyncio.to_thread(self._watch, map(os.fsdecode, directories))  # each may wait for the caller
                await self.scheduler.end_files(worker=self.name)
            except BaseException:
                self._is_behind = True
                raise
            importlib.invalidate_caches()
            for module in filter(None, map(sys.modules.get, modules)):
                await asyncio.to_thread(importlib.reload, module)

    def _watch(self, directories: Iterable[str]) -> None:
        mask = _MASK | (_OPENED if self._has_stand_ins else 0)
        for path in directories:
            if self._inotify is not None and (watch := self._inotify.add(Path(self._root, path), mask)) >= 0:
                self._watched[watch] = path

    def _written(self) -> list[str]:
        """Returns the paths that have changed since the last call, other than files that are still open. Raises OSError
        if the task has opened a stand-in."""
        self._read_events()
        found, directories, events, self._events = set[str](), list[str](), self._events, set()
        for watch, mask, name in events:
            path = os.path.normpath(os.path.join(self._watched.get(watch, ""), name))
            if mask & OVERFLOW:
                raise OSError("the task used more files than its node reports; they arrive when the cluster closes")
            is_own = path in self._shared or (watch, _CREATED, name) in events
            if mask & _OPENED and not is_own and _is_sparse(os.path.join(self._root, path)):
                raise OSError(f"this node cannot fetch {path} when it is opened; include=[{path!r}] sends it ahead")
            if mask & _OPENED or name in ("", ".cloudless-caller") or pieces.BYTECODE in path.split("/"):
                continue
            if mask & _IS_DIRECTORY:
                directories.append(path)
            elif not mask & _CREATED or _is_link(os.path.join(self._root, path)):
                found.add(path)
        while directories:
            found.add(path := directories.pop())
            self._watch([path])
            with contextlib.suppress(OSError):
                for entry in os.scandir(os.path.join(self._root, path)):
                    if not entry.is_dir(follow_symlinks=False):
                        found.add(os.path.join(path, entry.name))
                    elif entry.name != pieces.BYTECODE:
                        directories.append(os.path.join(path, entry.name))
        stamps = {path: pieces.stamp_of(os.path.join(self._root, path)) for path in found}
        stamps = {path: stamp for path, stamp in stamps.items() if stamp[:2] != self._given.pop(path, None)}
        changed = [path for path, stamp in stamps.items() if self._shared.get(path) != stamp]
        self._shared |= stamps
        return changed

    def remove_shared_files(self) -> None:
        """Deletes the files that the caller has, so that the worker's result does not carry them again."""
        for path, stamp in list(self._shared.items()):
            with contextlib.suppress(OSError):
                if pieces.stamp_of(full := os.path.join(self._root, path)) == stamp:
                    os.unlink(full)


def _is_link(path: str) -> bool:
    """Returns whether the path is a symbolic or a hard link, which is complete as soon as it is created."""
    with contextlib.suppress(OSError):
        return os.path.islink(path) or os.stat(path).st_nlink > 1
    return False


def _is_sparse(path: str) -> bool:
    with contextlib.suppress(OSError):
        return stat.S_ISREG((status := os.lstat(path)).st_mode) and status.st_size > 0 and not status.st_blocks
    return False
