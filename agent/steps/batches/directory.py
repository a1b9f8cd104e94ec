"""Manages the directory that the agent shares with a warm replica. Methods block, and raise OSError.

    queue, done, user    the pipes of the shell loop, and its file
    queueN, roots/N      the pipe of a slot's own loop, and its root; or
    viewN/               a slot's stand-ins
    iRUN-TOKEN-ATTEMPT/  one item: its script `run`, `tmp/`, `checkpoint/`, and what the loop adds
    spares/              such directories, emptied for the next items
    cache/               the XDG_CACHE_HOME of all items

The replica can change all of it, and the agent may be root: no link in it is followed.
"""

import contextlib
import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

import msgspec

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.batches.feeder import Task
from cloudless.agent.steps.batches.script import CHECKPOINT, STDIN, TMP, name_of
from cloudless.agent.steps.batches.views.base import WORK
from cloudless.agent.steps.shared_files import entered, regular, remove
from cloudless.host.files import opened
from cloudless.host.trees import empty_tree

_SPARES: Final = "spares"
_ITEM: Final = re.compile(r"i[0-9]+-[0-9]+-[0-9]+")
_AGENTS: Final = re.compile(rf"{_ITEM.pattern}|{_SPARES}|{batch_shell.VIEW}[0-9]+")
_SCRIPT_BYTES_MAX: Final = 4 * 2**20


class Recovered(NamedTuple):
    """Describes an item that an earlier agent has staged. `slot` is 0 unless it has started. An item that release
    0.4 has started has the slot -1, and its own copy of the files in `work`."""

    task: Task
    slot: int
    has_ended: bool
    started_ns: int


def is_agents(name: str) -> bool:
    """Returns whether an entry of the batch's directory is an item's, or one that the agent keeps for items."""
    return bool(_AGENTS.fullmatch(name))


def has_lost_items(path: Path) -> bool:
    """Returns whether the replica has items that no view can take over. The loop of release 0.3 makes no `user`, and
    that of 0.4 notes no slots, which only the items of its own release can do without."""
    names = os.listdir(path)
    if batch_shell.USER not in names:
        return any(map(is_agents, names))
    with opened(path, os.O_RDONLY | os.O_DIRECTORY) as root:
        for name in filter(_ITEM.fullmatch, names):
            with contextlib.suppress(OSError), entered(root, name) as item:
                if len(_read(item, "pid", 32).split()) == 1 and not {WORK, TMP} <= set(os.listdir(item)):
                    return True
    return False


def _read(parent: int, name: str, bytes_max: int) -> bytes:
    """Returns up to `bytes_max` bytes of a file, or no bytes if there is no such file."""
    with contextlib.suppress(FileNotFoundError), regular(parent, name) as file:
        return os.read(file, bytes_max)
    return b""


def _create(parent: int, name: str) -> BinaryIO:
    """Creates a file that all may read, and opens it for writing; raises if it exists."""
    file = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, dir_fd=parent)
    os.fchmod(file, 0o644)
    return open(file, "wb")


def _clear(item: int, kept: Iterable[str]) -> None:
    empty_tree(TMP, dir_fd=item)
    for name in set(os.listdir(item)).difference(kept):
        try:
            os.unlink(name, dir_fd=item)
        except IsADirectoryError:
            remove(item, name)


class Directory:
    """Stages items. Only one thread at a time may call `prepare` and `discard`."""

    def __init__(self, path: Path) -> None:
        self.path, self.root = path, os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        self._spares: list[str] = []

    def close(self) -> None:
        os.close(self.root)

    def has_loop(self) -> bool:
        return os.access(batch_shell.USER, os.F_OK, dir_fd=self.root, follow_symlinks=False)

    def recover(self) -> list[Recovered]:
        """Returns the items that are fully staged, and removes the others."""
        remove(self.root, _SPARES)
        for name in (_SPARES, "cache"):
            with entered(self.root, name, make=True):
                pass
        found = []
        for name in sorted(filter(_ITEM.fullmatch, os.listdir(self.root))):
            try:
                with entered(self.root, name) as item:
                    task = msgspec.json.decode(_read(item, "run", _SCRIPT_BYTES_MAX).partition(b"\n")[0][1:], type=Task)
                    started = _read(item, "pid", 32).split()  # the process and the slot
                    started_ns = os.stat("pid", dir_fd=item).st_mtime_ns if started else 0
                    slot, has_ended = int(started[1]) if started[1:] else -len(started), bool(_read(item, "status", 1))
                    is_staged_by_0_4 = not started and WORK in os.listdir(item)
                if is_staged_by_0_4:
                    remove(self.root, name)
                else:
                    found.append(Recovered(task, slot, has_ended, started_ns))
            except OSError, ValueError:
                remove(self.root, name)
        return found

    def prepare(self, task: Task) -> None:
        if self._spares:
            with entered(self.root, _SPARES) as spares:
                os.rename(self._spares.pop(), name_of(task), src_dir_fd=spares, dst_dir_fd=self.root)
            return
        for inner in (TMP, CHECKPOINT):
            with entered(self.root, name_of(task), inner, make=True):
                pass

    def create(self, task: Task, name: str) -> BinaryIO:
        with entered(self.root, name_of(task)) as item:
            return _create(item, name)

    def commit(self, task: Task, script: str, *, is_durable: bool) -> None:
        """Writes the item's script, which completes its staging."""
        with entered(self.root, name_of(task)) as item, _create(item, "run") as file:
            file.write(b"#" + msgspec.json.encode(task) + b"\n" + os.fsencode(script))
            file.flush()
            for descriptor in (file.fileno(), item, self.root) if is_durable else ():
                os.fsync(descriptor)

    def status(self, task: Task) -> int | None:
        """Returns the item's exit status, or None if it was interrupted."""
        with contextlib.suppress(OSError, ValueError), entered(self.root, name_of(task)) as item:
            return int(_read(item, "status", 16))
        return None

    def rewind(self, task: Task) -> None:
        """Makes an item that has ended ready to start again."""
        with entered(self.root, name_of(task)) as item:
            _clear(item, ("run", TMP, CHECKPOINT, STDIN))

    def discard(self, tasks: Iterable[Task]) -> None:
        """Empties the items' directories for reuse, because making one takes longer than a short item."""
        for name in map(name_of, tasks):
            try:
                with entered(self.root, name) as item, entered(self.root, _SPARES) as spares:
                    os.unlink("run", dir_fd=item)  # first, so that a restarted agent does not take it for staged
                    empty_tree(CHECKPOINT, dir_fd=item)
                    _clear(item, (TMP, CHECKPOINT))
                    os.rename(name, name, src_dir_fd=self.root, dst_dir_fd=spares)
                self._spares.append(name)
            except OSError:
                remove(self.root, name)
