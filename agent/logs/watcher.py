"""Watches this node's container logs: records when they grow, rotates them, and wakes their followers.

On Linux, inotify reports changes, so an idle node costs nothing and a busy one at most ten wake-ups per second for all
logs together. Elsewhere, sizes are polled once per second.
"""

import asyncio
import os
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.logs.files import INDEX_ENTRY, index_of
from cloudless.agent.logs.rotation import rotate
from cloudless.aio.waiting import wait_for_event
from cloudless.host.inotify import Inotify

log = structlog.get_logger(__name__)

_SETTLE_DELAY_S: Final = 0.1
_POLL_INTERVAL_S: Final = 1.0


@dataclass(slots=True)
class WatchedLog:
    """Holds the state of one log. Readers may keep it after the log is no longer watched."""

    path: Path
    size: int = 0  # the log's size at the last index entry
    index_bytes: int = 0  # the index's size, which can outgrow a log that is written a few bytes at a time
    inode: int = 0  # the inode of the file that inotify watches
    watch: int = -1
    rotations: int = 0  # since watching began
    flooding: bool = False  # the last rotation had to drop output
    changed: asyncio.Event = field(default_factory=asyncio.Event)  # set at the next change, then replaced

    def notify(self) -> None:
        """Wakes the current waiters, and replaces the event with a new one."""
        changed, self.changed = self.changed, asyncio.Event()
        changed.set()


class LogWatcher:
    """Watches and rotates logs, on the event loop only. `max_bytes` 0: never rotates. Files are touched in threads."""

    def __init__(self, *, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._watched: dict[Path, WatchedLog] = {}
        self._by_watch: dict[int, WatchedLog] = {}
        self._inotify: Inotify | None = None
        self._wake = asyncio.Event()
        self.rotating = asyncio.Lock()  # held during a rotation, and by readers while they compare offsets

    def watch(self, paths: Iterable[Path]) -> None:
        """Watches exactly these logs from now on; a file need not exist yet."""
        wanted = set(paths)
        for path in [known for known in self._watched if known not in wanted]:
            gone = self._watched.pop(path)
            self._unwatch(gone)
            gone.notify()
        for path in wanted - set(self._watched):
            self._watched[path] = WatchedLog(path)
        self._wake.set()

    def find(self, path: Path) -> WatchedLog | None:
        """Returns the log if it is watched, else None. To follow it: get `changed`, read, then wait on that event."""
        return self._watched.get(path)

    async def run(self) -> None:
        """Watches until cancelled."""
        self._inotify = Inotify.open()
        if self._inotify is None:
            log.info("logs.polled", interval_ms=int(_POLL_INTERVAL_S * 1000))
        loop = asyncio.get_running_loop()
        try:
            while True:
                if self._inotify is not None:
                    loop.add_reader(self._inotify.file, self._wake.set)
                    pending = any(held.watch < 0 for held in self._watched.values())
                else:
                    pending = bool(self._watched)
                # A log that does not exist yet cannot be watched, so poll until it does.
                await wait_for_event(self._wake, _POLL_INTERVAL_S if pending else None)
                if self._inotify is not None:
                    loop.remove_reader(self._inotify.file)
                await asyncio.sleep(_SETTLE_DELAY_S)  # bounds the cost of a log that is written all the time
                self._wake.clear()
                await self.poll()
        finally:
            if self._inotify is not None:
                loop.remove_reader(self._inotify.file)
                self._inotify.close()
                self._inotify = None
            self._by_watch.clear()

    async def poll(self) -> None:
        """Records which logs have grown, rotates those over the limit, and wakes their followers."""
        held_now = self._due()
        if not held_now:
            return
        grown = await asyncio.to_thread(self._note, held_now)
        for held in grown:
            if self._max_bytes and max(held.size, held.index_bytes) >= self._max_bytes:
                async with self.rotating:
                    await asyncio.to_thread(_rotate, held, self._max_bytes)
            held.notify()

    def _due(self) -> list[WatchedLog]:
        """Returns the logs that may have changed, and adds inotify watches for those that lack one."""
        if self._inotify is None:
            return list(self._watched.values())
        overflow, watches, ended = self._inotify.drain()
        for watch in ended:  # the file was removed; a new file may replace it
            if (held := self._by_watch.pop(watch, None)) is not None:
                held.watch = -1
        due = {id(found): found for found in (self._by_watch.get(number) for number in watches) if found is not None}
        for held in self._watched.values():
            if overflow or held.watch < 0 or not held.inode:
                due[id(held)] = held
            if held.watch < 0 and (watch := self._inotify.add(held.path)) >= 0:
                held.watch = watch
                self._by_watch[watch] = held
        return list(due.values())

    def _unwatch(self, held: WatchedLog) -> None:
        self._by_watch.pop(held.watch, None)
        if self._inotify is not None and held.watch >= 0:
            self._inotify.remove(held.watch)

    def _note(self, due: list[WatchedLog]) -> list[WatchedLog]:
        """Appends an index entry for each log that grew, and returns those logs. Call it in a thread."""
        grown = []
        for held in due:
            try:
                with open(held.path, "rb") as file:
                    status = os.fstat(file.fileno())
                index = index_of(held.path)
                if status.st_ino != held.inode:
                    held.inode = status.st_ino
                    held.size = _last_size(index)
                if status.st_size == held.size:
                    continue
                if status.st_size < held.size:  # truncated by another program
                    index.unlink(missing_ok=True)
                    held.rotations += 1
                held.size = status.st_size
                grown.append(held)  # even if the entry cannot be written: a rotation frees space
                if held.size:
                    with open(index, "ab") as file:
                        file.write(INDEX_ENTRY.pack(held.size, status.st_mtime_ns // 1_000_000))
                        held.index_bytes = file.tell()
            except FileNotFoundError:
                continue
            except OSError as error:
                log.warning("log.watch_failed", log=str(held.path), cause=str(error))
        return grown


def _last_size(index: Path) -> int:
    """Returns the log size in the index file's last whole entry, or 0 if there is none."""
    try:
        data = index.read_bytes()
    except OSError:
        return 0
    whole = len(data) - len(data) % INDEX_ENTRY.size
    return int(INDEX_ENTRY.unpack_from(data, whole - INDEX_ENTRY.size)[0]) if whole else 0


def _rotate(held: WatchedLog, max_bytes: int) -> None:
    """Rotates the log file and resets its size counters; a missing file is ignored, and errors logged."""
    try:
        held.flooding = rotate(held.path, max_bytes=max_bytes, flooding=held.flooding)
    except FileNotFoundError:
        return
    except OSError as error:
        log.warning("log.rotation_failed", log=str(held.path), cause=str(error))
        return
    held.rotations += 1
    held.size = held.index_bytes = 0
