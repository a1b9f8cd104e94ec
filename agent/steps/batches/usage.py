"""Measures the disk space and memory that the items of a warm replica hold.

A file is an item's doing if it has changed since the item started. Only
directories are opened, and no link is followed.
"""

import contextlib
import fcntl
import os
import re
import stat
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.agent.runtime_api import Runtime, Sandbox
from cloudless.agent.steps.artifacts import blocking
from cloudless.agent.steps.batches.directory import is_agents
from cloudless.agent.steps.batches.feeder import Task
from cloudless.agent.steps.batches.script import TMP, name_of
from cloudless.agent.steps.shared_files import entered
from cloudless.errors import CloudlessError
from cloudless.host import process_trees
from cloudless.host.files import opened

_DEPTH_MAX: Final = 200  # each level takes a descriptor and a frame
_STARTED: Final = "pid"  # the shell loop writes it when it starts the item
_DIRECTORY: Final = os.O_RDONLY | os.O_DIRECTORY


class Scratch(NamedTuple):
    size_bytes: int = 0
    inodes: int = 0


class Activity(NamedTuple):
    """Holds sums over an item's processes. `written_bytes` includes those that have ended, and writes to pipes."""

    memory_bytes: int = 0
    written_bytes: int = 0


@dataclass(eq=False)
class Meter:
    """Measures one replica's items. `path` is the batch's directory. `is_tmp`: the items see it as their shared /tmp,
    as in the process sandbox."""

    runtime: Runtime
    sandbox: Sandbox
    path: Path
    _: KW_ONLY
    place_of: Callable[[Task], tuple[Path, Sequence[str]]]  # where an item writes in its view
    is_tmp: bool

    def __post_init__(self) -> None:
        self._first_start_ns = 0

    def note_start(self) -> None:
        """Records when the first item starts. Older files belong to the batch's installation."""
        self._first_start_ns = self._first_start_ns or time.time_ns()

    async def scratch(self, tasks: Sequence[Task]) -> dict[Task, Scratch]:
        """Returns how much each item has written to its own directory."""
        return await blocking(lambda: {task: _total(self._written(task)) for task in tasks})

    async def free(self, task: Task) -> None:
        """Deletes the files that an item has written, except its output and its checkpoint."""

        def delete() -> None:
            """Deletes the files that the item has written in its working and temporary directories."""
            for directory, name, _ in self._written(task, TMP):
                with contextlib.suppress(OSError):
                    os.unlink(name, dir_fd=directory)

        await blocking(delete)

    async def stray(self, tasks: Sequence[Task]) -> Scratch:
        """Returns how much was written to the shared /tmp since the first of these items started, or else any item."""
        root, names = self.path, []
        if not self.is_tmp:
            try:
                access = await self.runtime.files(self.sandbox.replica_id, self.sandbox.spec.containers[0].name)
            except CloudlessError, OSError:  # not every runtime shows a container's files
                return Scratch()
            root, names = Path(access.root), ["tmp"]

        def measure() -> Scratch:
            """Returns the size and count of the files changed in /tmp since the earliest item started."""
            starts_ns = [status.st_mtime_ns for task in tasks if (status := self._status(task, _STARTED))]
            since_ns = min(starts_ns, default=self._first_start_ns)
            with contextlib.suppress(OSError), opened(Path(root), _DIRECTORY) as top, entered(top, *names) as tmp:
                return _total(_changed(tmp, since_ns, skips_items=self.is_tmp)) if since_ns else Scratch()
            return Scratch()

        return await blocking(measure)

    async def activity(self, tasks: Sequence[Task]) -> dict[Task, Activity]:
        """Returns the memory and written bytes of each item's processes: those that have its stderr open, as in the
        shell loop, and their children."""
        try:
            roots = await self.runtime.processes(self.sandbox.replica_id)
        except CloudlessError, OSError:
            roots = ()

        def measure() -> dict[Task, Activity]:
            """Returns the memory and written bytes of each item's processes, found by their stderr."""
            owners = {(each.st_dev, each.st_ino): task for task in tasks if (each := self._status(task, "stderr"))}
            members: dict[Task, list[int]] = {task: [] for task in tasks}
            for pid in process_trees.members(roots):
                for descriptor in (9, 2):
                    with contextlib.suppress(OSError, KeyError):
                        status = os.stat(f"/proc/{pid}/fd/{descriptor}")
                        members[owners[status.st_dev, status.st_ino]].append(pid)
            return {task: _activity(set(process_trees.members(pids))) for task, pids in members.items()}

        return await blocking(measure)

    def _status(self, task: Task, name: str) -> os.stat_result | None:
        """Returns the status of a file in an item's directory, or None."""
        with contextlib.suppress(OSError), opened(self.path, _DIRECTORY) as root, entered(root, name_of(task)) as item:
            return os.stat(name, dir_fd=item, follow_symlinks=False)
        return None

    def _written(self, task: Task, *part: str) -> Iterator[tuple[int, str, os.stat_result]]:
        """Yields the directory descriptor, name and status of each file changed since the item started, in its view
        and in that part of its directory."""
        if (started := self._status(task, _STARTED)) is None:
            return
        for path, names in ((self.path, (name_of(task), *part)), self.place_of(task)):
            with contextlib.suppress(OSError), opened(path, _DIRECTORY) as root, entered(root, *names) as top:
                yield from _changed(top, started.st_mtime_ns)


def _changed(
    directory: int, since_ns: int, *, depth: int = 0, skips_items: bool = False
) -> Iterator[tuple[int, str, os.stat_result]]:
    """Yields the directory, name and status of each entry changed since `since_ns`."""
    with contextlib.suppress(PermissionError):  # its time of access tells whether the item has listed it
        fcntl.fcntl(directory, fcntl.F_SETFL, os.O_NOATIME)
    for name in os.listdir(directory):
        if skips_items and is_agents(name):
            continue
        with contextlib.suppress(OSError):  # the item goes on meanwhile
            status = os.stat(name, dir_fd=directory, follow_symlinks=False)
            is_directory = stat.S_ISDIR(status.st_mode)
            if status.st_ctime_ns > since_ns:
                yield directory, name, status
            if is_directory and depth < _DEPTH_MAX:
                with entered(directory, name) as inner:
                    yield from _changed(inner, since_ns, depth=depth + 1)


def _total(entries: Iterator[tuple[int, str, os.stat_result]]) -> Scratch:
    """Returns the allocated bytes and the number of the entries."""
    size_bytes = inodes = 0
    for _, _, status in entries:
        size_bytes, inodes = size_bytes + 512 * status.st_blocks, inodes + 1
    return Scratch(size_bytes, inodes)


def _activity(pids: set[int]) -> Activity:
    """Returns the total anonymous memory and written bytes of the processes."""
    memory_bytes = 1024 * sum(_field(f"/proc/{pid}/status", "RssAnon") for pid in pids)
    return Activity(memory_bytes, sum(_field(f"/proc/{pid}/io", "wchar") for pid in pids))


def _field(path: str, name: str) -> int:
    """Returns the number in a named field of a /proc file, or 0."""
    with contextlib.suppress(OSError):
        if found := re.search(rf"^{name}:\s*(\d+)", Path(path).read_text(errors="replace"), re.MULTILINE):
            return int(found[1])
    return 0
