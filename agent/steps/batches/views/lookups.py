"""Reads the paths that the items of a process look up, which its broker writes to a pipe. Event loop only.

A path in a view tells its slot. Any other one counts for all items that run. A call that opens a path in a
view, or would miss it, waits until `provide` has put the user's file there.
"""

import asyncio
import contextlib
import os
import re
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from cloudless.agent.runtime import batch_shell
from cloudless.aio.tasks import TaskSet, cancel_all


class Looked(NamedTuple):
    """Holds the user's paths that an item has looked up in its view, and the absolute ones that led to the node's."""

    in_view: set[str]
    on_node: set[str]


class Lookups:
    """`root` is the batch's directory, which the replica sees at `seen_at`. `provide` takes a slot, a path and whether
    its content is needed. Raises OSError if the replica has no such broker."""

    def __init__(self, root: int, seen_at: str, provide: Callable[[int, str, bool], Awaitable[None]]) -> None:
        self._pipe, self._unread = batch_shell.open_pipe(root, batch_shell.LOOKUPS), b""
        self._answers, self._provide = batch_shell.open_pipe(root, batch_shell.ANSWERS), provide
        self._record = re.compile(rf"(?s)([0-9]+) ([01]) (?:{re.escape(seen_at)}/{batch_shell.VIEW}([0-9]+))?(/.*)?")
        self._slots: dict[int, Looked] = {}
        self._tasks = TaskSet()
        self._answer("0")
        asyncio.get_running_loop().add_reader(self._pipe, self._read)

    async def close(self) -> None:
        asyncio.get_running_loop().remove_reader(self._pipe)
        await cancel_all(self._tasks)
        os.close(self._pipe)
        os.close(self._answers)

    def begin(self, slot: int) -> None:
        self._read()
        self._slots[slot] = Looked(set(), set())

    def of(self, slot: int) -> Looked:
        self._read()
        return self._slots[slot]

    def _read(self) -> None:
        with contextlib.suppress(BlockingIOError):
            self._unread += os.read(self._pipe, 2**20)
        *records, self._unread = self._unread.split(b"\0")
        self._unread = self._unread[:8192]
        for found in map(self._record.fullmatch, map(os.fsdecode, records)):
            call, needs_content, slot, path = found.groups() if found else ("0", "0", None, None)
            if path and slot is None:
                # For a traceback, Python tests for the file in which a pickled function was written.
                for looked in self._slots.values() if needs_content == "1" or not path.endswith(".py") else ():
                    looked.on_node.add(path)
            elif path and int(slot or 0) in self._slots:
                self._slots[int(slot or 0)].in_view.add(path)
                if call != "0":
                    self._tasks.spawn(
                        self._answer_after(self._provide(int(slot or 0), path, needs_content == "1"), call)
                    )
                    continue
            if call != "0":
                self._answer(call)

    async def _answer_after(self, providing: Awaitable[None], call: str) -> None:
        try:
            await providing
        finally:
            self._answer(call)

    def _answer(self, call: str) -> None:
        with contextlib.suppress(BlockingIOError):  # only the replica itself can have filled the pipe
            os.write(self._answers, f"{call}\n".encode())
