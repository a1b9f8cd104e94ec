"""Runs items in a warm replica: stages their files, talks to the shell loop, and stores what they leave."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final, TypeAlias

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.artifacts import Artifacts, blocking
from cloudless.agent.steps.batches.directory import CHECKPOINT, SHARED, Directory, name_of
from cloudless.agent.steps.batches.environment import Environment
from cloudless.agent.steps.batches.feeder import Collected, Task
from cloudless.agent.steps.checkpoint import Checkpoint
from cloudless.core.spec import BatchCommand
from cloudless.errors import CloudlessError, InvalidArgument, NotFound
from cloudless.workflow import batches
from cloudless.workflow.artifacts import Span

_RETRY_S: Final = 5.0

ReadObject: TypeAlias = Callable[[str, Path, Sequence[str]], Awaitable[None]]
"""Copies an object of the replica's bucket to a path below a directory. Raises InvalidArgument."""


class ShellRunner:
    """Implements `feeder.Runner`. Call `close` when done."""

    def __init__(
        self,
        directory: Directory,
        each: BatchCommand,
        store: Artifacts,
        *,
        environment: Environment,
        read_object: ReadObject,
    ) -> None:
        self._directory, self._each, self._store = directory, each, store
        self._environment, self._read_object = environment, read_object
        self._started: dict[bytes, Task] = {}
        self._checkpoints: dict[str, Checkpoint] = {}  # by item
        self._shared: dict[str, tuple[int, int]] = {}
        self._pipes: list[int] = []
        self._unread, self._unsent, self._problem = b"", b"", ""

    @property
    def problem(self) -> str:
        return self._problem or self._store.problem

    @property
    def ahead_max(self) -> int:
        return 96

    def close(self) -> None:
        loop = asyncio.get_running_loop()
        for pipe in self._pipes:
            loop.remove_reader(pipe)
            loop.remove_writer(pipe)
            os.close(pipe)
        self._directory.close()

    async def open(self) -> Sequence[tuple[Task, bool]]:
        while True:
            try:
                await self._install()
                for name in (batch_shell.QUEUE, batch_shell.DONE)[len(self._pipes) :]:
                    self._pipes.append(self._directory.pipe(name))
                found = await blocking(self._directory.recover)
                break
            except (OSError, ValueError, CloudlessError) as error:
                self._problem = f"cannot install the batch's files: {error}"
                await asyncio.sleep(_RETRY_S)
        self._problem = ""
        self._started = {name_of(task).encode(): task for task, has_started, _ in found if has_started}
        self._unread = b"".join(name_of(task).encode() + b"\n" for task, _, has_ended in found if has_ended)
        return [(task, has_started) for task, has_started, _ in found]

    def listen(self, on_end: Callable[[Task], None]) -> None:
        asyncio.get_running_loop().add_reader(self._pipes[1], self._on_done, on_end)
        self._on_done(on_end)

    async def _install(self) -> None:
        each, directory = self._each, self._directory
        if each.files and not directory.has(SHARED):
            await self._store.unpack(Span.parse(each.files), directory.root, SHARED, compressed=True, writable=False)
        await self._environment.install(directory.root, self._store)
        self._shared = await blocking(directory.shared_files)

    async def stage(self, tasks: Sequence[Task]) -> None:
        directory = self._directory

        def prepare() -> None:
            for task in tasks:
                directory.prepare(task)
                if not (task.item.file or task.item.object or task.checkpoint):
                    directory.commit(task)

        try:
            await blocking(prepare)
            for task in (each for each in tasks if each.item.file or each.item.object or each.checkpoint):
                await self._fetch(task)
                await blocking(directory.commit, task)
        except NotFound as error:
            raise InvalidArgument(error.message, reason=batches.INPUT_MISSING) from None
        except (OSError, ValueError) as error:
            cause = getattr(error, "strerror", error)
            raise InvalidArgument(f"cannot write its files: {cause}", reason="InputNotWritten") from None

    async def _fetch(self, task: Task) -> None:
        directory = self._directory
        if task.item.file:
            with await blocking(directory.create_input, task) as file:
                await self._store.read(Span.parse(task.item.file), file.write)
        elif task.item.object:
            await self._read_object(task.item.object, directory.path, directory.input_path(task))
        if task.item.file or task.item.object:
            await blocking(directory.finish_input, task)
        if task.checkpoint:
            await self._checkpoint(task).restore(task.checkpoint)

    def start(self, task: Task, slot: int) -> None:
        self._started[name_of(task).encode()] = task
        self._send(f"start {name_of(task)} {slot}\n")

    def stop(self, task: Task) -> None:
        self._send(f"stop {name_of(task)}\n")

    def _send(self, line: str = "") -> None:
        """The pipe fills up only while the loop is frozen."""
        loop, queue, was_waiting = asyncio.get_running_loop(), self._pipes[0], bool(self._unsent)
        self._unsent += line.encode()
        with contextlib.suppress(BlockingIOError):
            self._unsent = self._unsent[os.write(queue, self._unsent) :]
        if self._unsent:
            loop.add_writer(queue, self._send)
        elif was_waiting:
            loop.remove_writer(queue)

    def _on_done(self, on_end: Callable[[Task], None]) -> None:
        with contextlib.suppress(BlockingIOError):
            self._unread += os.read(self._pipes[1], 65536)
        *names, rest = self._unread.split(b"\n")
        self._unread = rest[:256]
        for name in names:
            if (task := self._started.pop(name, None)) is not None:
                on_end(task)

    async def collect(self, tasks: Sequence[Task]) -> list[Collected]:
        statuses = await blocking(lambda: [self._directory.status(task) for task in tasks])
        shared = await blocking(self._directory.shared_files) if self._each.files else {}
        if written := sorted({name for name, _ in shared.items() ^ self._shared.items()}):
            what = f"an item wrote to {written[0][:200]}, among the files that went along and that all items share"
            problem = InvalidArgument(f"{what}; write to another name in the working directory", reason="InvalidFiles")
            return [Collected(status, problem=problem) for status in statuses]
        spans: dict[int, str | Exception] = {}
        for group in dict.fromkeys(task.group for task in tasks):
            own = [at for at, task in enumerate(tasks) if task.group == group]
            contents = [self._directory.result(tasks[at], succeeded=statuses[at] == 0) for at in own]
            spans.update(zip(own, await self._store.write(group, contents), strict=True))
        found = []
        for at, (task, status) in enumerate(zip(tasks, statuses, strict=True)):
            checkpoint = unsaved = ""
            if status != 0 and not task.speculative:
                checkpoint, unsaved = await self.save_checkpoint(task), self._checkpoint(task).problem
            if isinstance(span := spans[at], str):
                found.append(Collected(status, span, checkpoint, None, unsaved))
            else:
                found.append(Collected(status, "", checkpoint, _unreadable(span) if status == 0 else None, unsaved))
        return found

    async def save_checkpoint(self, task: Task) -> str:
        return await self._checkpoint(task).save(task.group)

    def _checkpoint(self, task: Task) -> Checkpoint:
        if (name := name_of(task)) not in self._checkpoints:
            self._checkpoints[name] = Checkpoint(self._store, self._directory.root, (name, CHECKPOINT))
        return self._checkpoints[name]

    async def discard(self, tasks: Sequence[Task]) -> None:
        for task in tasks:
            self._checkpoints.pop(name_of(task), None)
        await blocking(self._directory.discard, tasks)


def _unreadable(error: Exception) -> InvalidArgument:
    if isinstance(error, InvalidArgument):
        return error
    return InvalidArgument(f"cannot read its files: {error}", reason="InvalidFiles")
