"""Starts items in the views of their slots through the shell loop, and takes them out when they end."""

import asyncio
import contextlib
import os
from collections import defaultdict
from collections.abc import Callable, Collection, Coroutine, Sequence
from dataclasses import dataclass
from typing import Final

import structlog

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.artifacts import blocking
from cloudless.agent.steps.batches.directory import Directory, Recovered
from cloudless.agent.steps.batches.feeder import Task
from cloudless.agent.steps.batches.script import name_of
from cloudless.agent.steps.batches.views.base import COPIES, TRACE, Views
from cloudless.aio.tasks import TaskSet, cancel_all
from cloudless.errors import InvalidArgument

log = structlog.get_logger(__name__)

_DEALT_WITH: Final = ".stopped"


@dataclass(slots=True)
class _Started:
    task: Task
    slot: int  # 0: it has left it
    given: Collection[str] = ()
    is_stopped: bool = False
    has_ended: bool = False
    is_interrupted: bool = False  # and the loop has not yet dealt with that


def _view_of(task: Task, slot: int) -> int:
    return slot + COPIES if task.speculative else slot


class Slots:
    """Event loop only. `faults` has, by item, what has kept it from its view or has lost its changes."""

    def __init__(self, directory: Directory) -> None:
        self._directory, self._tasks = directory, TaskSet()
        self._queue, self._done = (
            batch_shell.open_pipe(directory.root, name) for name in (batch_shell.QUEUE, batch_shell.DONE)
        )
        self._started: dict[str, _Started] = {}
        self._turns: dict[int, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._unread = self._unsent = b""
        self._on_end: Callable[[Task], None] = lambda _: None
        self._views: Views
        self.faults: dict[str, InvalidArgument | OSError] = {}

    async def close(self) -> None:
        """Closes the pipes to the shell loop, without stopping any item."""
        asyncio.get_running_loop().remove_reader(self._done)
        await cancel_all(self._tasks)
        asyncio.get_running_loop().remove_writer(self._queue)
        os.close(self._queue)
        os.close(self._done)

    async def open(self, views: Views, found: Sequence[Recovered]) -> list[tuple[Task, int]]:
        """Takes over the items of an earlier agent. Returns them with their slots, first those that are still there."""
        self._views = views
        started = sorted((item for item in found if item.slot), key=lambda item: (not item.has_ended, item.started_ns))
        last = {_view_of(item.task, item.slot): item.task for item in started}
        for task, number, has_ended, _ in started:
            slot = _view_of(task, number)
            is_inside = number > 0 and last[slot] is task and not (views.directory / name_of(task) / TRACE).exists()
            self._started[name_of(task)] = _Started(task, slot if is_inside else 0)
            self._unread += f"{name_of(task)}\n".encode() if has_ended else b""
            if is_inside:
                await views.adopt(slot)
        return sorted(((item.task, abs(item.slot)) for item in found), key=lambda pair: not self.slot_of(pair[0]))

    def listen(self, on_end: Callable[[Task], None]) -> None:
        self._on_end = on_end
        asyncio.get_running_loop().add_reader(self._done, self._on_done)
        self._on_done()

    def slot_of(self, task: Task) -> int:
        return started.slot if (started := self._started.get(name_of(task))) else 0

    def start(self, task: Task, slot: int, given: Collection[str]) -> None:
        slot = _view_of(task, slot)
        started = self._started[name_of(task)] = _Started(task, slot, given)
        if not self._turns[slot].locked() and self._views.is_ready(slot, given):
            self._begin(started)
        else:
            self._in_turn(started, self._enter(started))

    def _in_turn(self, started: _Started, work: Coroutine[None, None, bool]) -> None:
        """Does work on the item's slot, which returns whether the item is over."""

        async def run() -> None:
            with contextlib.closing(work):
                async with self._turns[started.slot]:
                    try:
                        is_over = await work
                    except (OSError, InvalidArgument) as error:
                        log.info("batch.view_failed", item=name_of(started.task), cause=str(error))
                        self.faults[name_of(started.task)], is_over = error, True
            if is_over:
                self._end(started)

        self._tasks.spawn(run())

    def _end(self, started: _Started) -> None:
        if self._started.pop(name_of(started.task), None) is not None:
            self._on_end(started.task)

    async def _enter(self, started: _Started) -> bool:
        await self._views.enter(started.slot, started.given)
        if not started.is_stopped:
            self._begin(started)
        return False

    def _begin(self, started: _Started) -> None:
        if not self._views.start(started.slot, line := f"start {name_of(started.task)} {started.slot % COPIES}\n"):
            if self._views.is_mounted:
                self.faults[name_of(started.task)] = OSError("the shell of its slot has ended")
                self.stop(started.task)
            else:
                self._send(line)

    def stop(self, task: Task) -> None:
        if (started := self._started.get(name_of(task))) is not None:
            started.is_stopped = True
            if not started.has_ended:
                self._send(f"stop {name_of(task)}\n")

    def interrupt(self, slot: int) -> None:
        """Ends the item in a slot, which may then start again. If it ends by itself meanwhile, the loop reports it
        twice, so only the answer to a second line counts, which names no item."""
        for name, started in self._started.items():
            if started.slot == slot and not (started.has_ended or started.is_interrupted):
                started.is_interrupted = True
                self._send(f"stop {name}\nstop {name}{_DEALT_WITH}\n")

    def _send(self, line: str = "") -> None:
        """Writes a line to the shell loop's pipe, and buffers what does not fit, as while the loop is frozen."""
        loop, was_waiting = asyncio.get_running_loop(), bool(self._unsent)
        self._unsent += line.encode()
        with contextlib.suppress(BlockingIOError):
            self._unsent = self._unsent[os.write(self._queue, self._unsent) :]
        if self._unsent:
            loop.add_writer(self._queue, self._send)
        elif was_waiting:
            loop.remove_writer(self._queue)

    def _on_done(self) -> None:
        with contextlib.suppress(BlockingIOError):
            self._unread += os.read(self._done, 65536)
        *names, rest = self._unread.split(b"\n")
        self._unread = rest[:256]
        for name in map(os.fsdecode, names):
            started = self._started.get(name.removesuffix(_DEALT_WITH))
            if started is None or started.has_ended or started.is_interrupted != name.endswith(_DEALT_WITH):
                continue
            started.has_ended, started.is_interrupted = True, False
            is_busy = self._turns[started.slot].locked()
            if not started.slot or (not is_busy and self._views.is_untouched(started.slot)):
                self._end(started)
            else:
                self._in_turn(started, self._leave(started))

    async def _leave(self, started: _Started) -> bool:
        if await self._views.leave(started.slot, name_of(started.task), started.given) or started.is_stopped:
            return True
        await blocking(self._directory.rewind, started.task)
        await self._views.enter(started.slot, started.given)
        if not started.is_stopped:
            started.has_ended = False
            self._begin(started)
        return started.is_stopped
