"""Reads the paths that the items of a process look up, which its broker writes to a pipe. Event loop only.

A path in a view tells its slot. Any other one counts for all items that run.
"""

import asyncio
import contextlib
import os
import re
from typing import NamedTuple

from cloudless.agent.runtime import batch_shell


class Looked(NamedTuple):
    """Holds the user's paths that an item has looked up in its view, and the absolute ones that led to the node's."""

    in_view: set[str]
    on_node: set[str]


class Lookups:
    """`root` is the batch's directory, which the replica sees at `seen_at`. Raises OSError if it has no such broker."""

    def __init__(self, root: int, seen_at: str) -> None:
        self._pipe, self._unread = batch_shell.open_pipe(root, batch_shell.LOOKUPS), b""
        self._in_view = re.compile(rf"(?s){re.escape(seen_at)}/{batch_shell.VIEW}([0-9]+)(/.*)?")
        self._slots: dict[int, Looked] = {}
        asyncio.get_running_loop().add_reader(self._pipe, self._read)

    def close(self) -> None:
        asyncio.get_running_loop().remove_reader(self._pipe)
        os.close(self._pipe)

    def begin(self, slot: int) -> None:
        self._read()
        self._slots[slot] = Looked(set(), set())

    def of(self, slot: int) -> Looked:
        self._read()
        return self._slots[slot]

    def _read(self) -> None:
        with contextlib.suppress(BlockingIOError):
            self._unread += os.read(self._pipe, 2**20)
        *paths, self._unread = self._unread.split(b"\0")
        self._unread = self._unread[:4096]
        for path in map(os.fsdecode, paths):
            if (found := self._in_view.fullmatch(path)) is None:
                for looked in self._slots.values():
                    looked.on_node.add(path)
            elif found[2] and int(found[1]) in self._slots:
                self._slots[int(found[1])].in_view.add(found[2])
