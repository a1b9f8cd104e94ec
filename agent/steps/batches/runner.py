"""Runs items in a warm replica: stages their files, talks to the shell loop, and stores what they leave."""

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.artifacts import Artifacts, blocking
from cloudless.agent.steps.batches.bundle import Given, Receiver
from cloudless.agent.steps.batches.directory import CHECKPOINT, INPUT, STDIN, Directory, name_of
from cloudless.agent.steps.batches.environment import Environment
from cloudless.agent.steps.batches.feeder import Collected, Task
from cloudless.agent.steps.batches.project import PROJECT
from cloudless.agent.steps.batches.view import OWN
from cloudless.agent.steps.checkpoint import Checkpoint
from cloudless.agent.steps.shared_files import filling
from cloudless.aio.tasks import cancel_all
from cloudless.batch.core import batch_files, batches
from cloudless.batch.core.artifacts import Span
from cloudless.core.spec import BatchCommand
from cloudless.errors import CloudlessError, InvalidArgument, NotFound

_RETRY_S: Final = 5.0
_FILES_AT_ONCE: Final = 8
_TICK_S: Final = 0.01  # of the clock that dates files: a change within the tick in which a file was made may not show

type ReadObject = Callable[[batches.Item, Path, Sequence[str]], Awaitable[None]]
"""Copies an item's object from the replica's bucket to a path below a directory. Raises InvalidArgument."""


class ShellRunner:
    """Implements `feeder.Runner`. `store` moves inputs and results, and `checkpoints` what other nodes must find. Call
    `close` when done."""

    def __init__(
        self,
        directory: Directory,
        each: BatchCommand,
        store: Artifacts,
        *,
        checkpoints: Artifacts,
        environment: Environment,
        read_object: ReadObject,
    ) -> None:
        self._directory, self._each, self._store, self._checkpoint_store = directory, each, store, checkpoints
        self._environment, self._read_object = environment, read_object
        self._started: dict[bytes, Task] = {}
        self._checkpoints: dict[str, Checkpoint] = {}  # by item
        self._views_lock = asyncio.Lock()
        self._pipes: list[int] = []
        self._unread, self._unsent, self._problem = b"", b"", ""

    @property
    def problem(self) -> str:
        return self._problem or self._store.problem or self._checkpoint_store.problem

    @property
    def ahead_max(self) -> int:
        return self._directory.project.ahead_max

    def close(self) -> None:
        """Closes the pipes to the shell loop and the directory, without stopping any item."""
        loop = asyncio.get_running_loop()
        for pipe in self._pipes:
            loop.remove_reader(pipe)
            loop.remove_writer(pipe)
            os.close(pipe)
        self._directory.close()

    async def open(self) -> Sequence[tuple[Task, bool]]:
        """Installs the batch's files, and returns each recovered item with whether it has started."""
        await self._install()
        found = await blocking(self._directory.recover)
        self._started = {name_of(task).encode(): task for task, has_started, _ in found if has_started}
        self._unread = b"".join(name_of(task).encode() + b"\n" for task, _, has_ended in found if has_ended)
        return [(task, has_started) for task, has_started, _ in found]

    def listen(self, on_end: Callable[[Task], None]) -> None:
        """Starts watching the shell's pipe, and calls `on_end` for each item that has ended or ends."""
        asyncio.get_running_loop().add_reader(self._pipes[1], self._on_done, on_end)
        self._on_done(on_end)

    async def _install(self) -> None:
        """Installs the batch's files and environment and opens the pipes, and retries until that succeeds."""
        each, directory = self._each, self._directory
        while True:
            try:
                if each.files and not directory.has_project():
                    with contextlib.ExitStack() as stack:
                        bundle = await blocking(stack.enter_context, filling(directory.root, PROJECT, writable=False))
                        await self._receive(each.files, bundle)
                        await blocking(stack.close)
                await self._environment.install(directory.root, self._store)
                while not directory.knows_user():  # noqa: ASYNC110 - the loop makes a file, in another process
                    await asyncio.sleep(2 * _TICK_S)
                await blocking(directory.open_project)
                for name in (batch_shell.QUEUE, batch_shell.DONE)[len(self._pipes) :]:
                    self._pipes.append(directory.pipe(name))
                break
            except (OSError, ValueError, CloudlessError) as error:
                self._problem = f"cannot install the batch's files: {error}"
                await asyncio.sleep(_RETRY_S)
                if batches.CLIENT_AWAY in self._problem:  # the next attempt fails at once, or has found a client
                    self._problem = ""
        self._problem = ""

    async def _receive(self, span: str, bundle: int) -> list[Given]:
        """Downloads an archive and the supplied files that it names into a bundle, and returns the entries."""

        async def fetch(left: Iterator[tuple[str, Span]]) -> None:
            """Downloads each remaining content into a file of the receiver."""
            for content, supplied in left:
                with receiver.create(content) as file:
                    await self._store.read(supplied, file.write)

        with contextlib.closing(Receiver(bundle)) as receiver:
            await self._store.read(Span.parse(span), receiver.feed)
            left, count = iter(receiver.supplied.items()), min(len(receiver.supplied), _FILES_AT_ONCE)
            fetching = [asyncio.create_task(fetch(left)) for _ in range(count)]
            try:
                await asyncio.gather(*fetching)
            finally:
                await cancel_all(fetching)
            return await blocking(receiver.finish)

    async def stage(self, tasks: Sequence[Task]) -> None:
        """Prepares the items' views and downloads their files; a failure raises InvalidArgument."""
        directory = self._directory

        def prepare() -> bool:
            """Prepares the items, commits those without downloads, and returns whether files were created."""
            has_made_files = False
            for task in tasks:
                has_made_files |= directory.prepare(task)
                if not _has_downloads(task):
                    directory.commit(task)
            return has_made_files

        try:
            async with self._views_lock:
                has_made_files = await blocking(prepare)
            for task in filter(_has_downloads, tasks):
                await self._fetch(task)
                await blocking(directory.commit, task)
        except NotFound as error:
            raise InvalidArgument(error.message, reason=batches.INPUT_MISSING) from None
        except (OSError, ValueError) as error:
            cause = getattr(error, "strerror", error)
            raise InvalidArgument(f"cannot write its files: {cause}", reason="InputNotWritten") from None
        if has_made_files or any(map(_has_downloads, tasks)):
            await asyncio.sleep(_TICK_S)

    async def _fetch(self, task: Task) -> None:
        """Downloads an item's own files, standard input and checkpoint into its directory."""
        directory, item = self._directory, task.item
        if item.file or item.object or item.tree:
            with directory.own_bundle(task) as bundle:
                entries = await self._receive(item.tree, bundle) if item.tree else []
            if item.file:
                await self._download(item.file, task, OWN, INPUT)
            elif item.object:
                await self._read_object(item, directory.path, (name_of(task), OWN, INPUT))
            if item.file or item.object:
                entries = await blocking(directory.index_input, task, entries)
            await blocking(directory.add_own, task, entries)
        if item.stdin:
            await self._download(item.stdin, task, STDIN)
        if task.checkpoint:
            await self._checkpoint(task).restore(task.checkpoint)

    async def _download(self, span: str, task: Task, *path: str) -> None:
        """Creates a file at the path in the item's directory, and fills it from the artifact span."""
        with await blocking(self._directory.create, task, *path) as file:
            await self._store.read(Span.parse(span), file.write)

    def start(self, task: Task, slot: int) -> None:
        """Tells the shell loop to start the item in the slot, without waiting for it."""
        self._started[name_of(task).encode()] = task
        self._send(f"start {name_of(task)} {slot}\n")

    def stop(self, task: Task) -> None:
        self._send(f"stop {name_of(task)}\n")

    def _send(self, line: str = "") -> None:
        """Writes a line to the shell loop's pipe, and buffers what does not fit, as while the loop is frozen."""
        loop, queue, was_waiting = asyncio.get_running_loop(), self._pipes[0], bool(self._unsent)
        self._unsent += line.encode()
        with contextlib.suppress(BlockingIOError):
            self._unsent = self._unsent[os.write(queue, self._unsent) :]
        if self._unsent:
            loop.add_writer(queue, self._send)
        elif was_waiting:
            loop.remove_writer(queue)

    def _on_done(self, on_end: Callable[[Task], None]) -> None:
        """Reads the names of ended items from the shell's pipe, and calls `on_end` for each."""
        with contextlib.suppress(BlockingIOError):
            self._unread += os.read(self._pipes[1], 65536)
        *names, rest = self._unread.split(b"\n")
        self._unread = rest[:256]
        for name in names:
            if (task := self._started.pop(name, None)) is not None:
                on_end(task)

    async def collect(self, tasks: Sequence[Task]) -> list[Collected]:
        """Uploads the results and checkpoints of ended items, and returns each item's status and spans."""
        directory = self._directory
        statuses, examined = await blocking(
            lambda: ([directory.status(task) for task in tasks], [directory.examine(task) for task in tasks])
        )
        if directory.project.linked:
            async with self._views_lock:
                if await blocking(directory.drop_damaged_project):
                    await self._install()
        valid = [at for at, task in enumerate(tasks) if not directory.is_void(task)]
        spans: dict[int, str | Exception] = {}
        for group in dict.fromkeys(tasks[at].group for at in valid):
            own = [at for at in valid if tasks[at].group == group]
            contents = [
                directory.result(tasks[at], examined[at][0], succeeded=statuses[at] == 0 and not examined[at][1])
                for at in own
            ]
            spans.update(zip(own, await self._store.write(group, contents), strict=True))
        found = []
        for at, (task, status) in enumerate(zip(tasks, statuses, strict=True)):
            if at not in spans:
                found.append(Collected(status, is_void=True))
                continue
            checkpoint = unsaved = ""
            if status != 0 and not task.speculative:
                checkpoint, unsaved = await self.save_checkpoint(task), self._checkpoint(task).problem
            span, problem = spans[at], examined[at][1]
            if isinstance(span, Exception):
                span, problem = "", problem or InvalidArgument(f"cannot read its files: {span}", reason="InvalidFiles")
            # A file that did not go along explains a failure. Other problems only follow from it.
            if status != 0 and problem is not None and problem.reason != batch_files.FILE_NOT_SENT:
                problem = None
            found.append(Collected(status, span, checkpoint, problem, unsaved))
        return found

    async def save_checkpoint(self, task: Task) -> str:
        return await self._checkpoint(task).save(task.group)

    def _checkpoint(self, task: Task) -> Checkpoint:
        """Returns the item's checkpoint handle, which it creates on first use, without transferring data."""
        if (name := name_of(task)) not in self._checkpoints:
            self._checkpoints[name] = Checkpoint(self._checkpoint_store, self._directory.root, (name, CHECKPOINT))
        return self._checkpoints[name]

    async def discard(self, tasks: Sequence[Task]) -> None:
        """Forgets the items' checkpoint handles, and discards the items' local directories."""
        for task in tasks:
            self._checkpoints.pop(name_of(task), None)
        async with self._views_lock:
            await blocking(self._directory.discard, tasks)


def _has_downloads(task: Task) -> bool:
    return task.item.has_files or bool(task.checkpoint)
