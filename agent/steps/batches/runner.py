"""Runs items in a warm replica: opens its views, stages the items' files, and stores what they leave."""

import asyncio
import contextlib
import os
import platform
import posixpath
import re
import secrets
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

import structlog

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.artifacts import Artifacts, blocking
from cloudless.agent.steps.batches.directory import Directory
from cloudless.agent.steps.batches.environment import Environment
from cloudless.agent.steps.batches.feeder import Collected, Task
from cloudless.agent.steps.batches.result import Changes, Packing
from cloudless.agent.steps.batches.script import CHECKPOINT, STDIN, Scripts, name_of
from cloudless.agent.steps.batches.slots import Slots
from cloudless.agent.steps.batches.views import archived
from cloudless.agent.steps.batches.views.base import WORK, Views, trace_of
from cloudless.agent.steps.batches.views.mounted import Container, MountedViews
from cloudless.agent.steps.batches.views.source import Refused, Source
from cloudless.agent.steps.batches.views.stand_ins import StandInViews
from cloudless.agent.steps.checkpoint import Checkpoint
from cloudless.agent.steps.shared_files import entered, remove
from cloudless.archive import tarstream
from cloudless.batch.core import artifacts, batch_files, batches
from cloudless.batch.core.artifacts import Span
from cloudless.batch.core.facts import LOCALES, Layout, Refusal, is_below
from cloudless.core.replacing import replace
from cloudless.core.spec import BatchCommand
from cloudless.errors import CloudlessError, InvalidArgument, NotFound
from cloudless.host.files import opened
from cloudless.machine import system_identity

log = structlog.get_logger(__name__)

_RETRY_S: Final = 5.0
_POLL_S: Final = 0.01
_NO_SYSTEM: Final = "your programs need containers and your kind of processor; --with takes them from conda-forge"
_EXPLAINING: Final = (
    batch_files.FILE_NOT_SENT,
    batch_files.NO_TRUE_VIEW,
    batches.PROGRAM_MISSING,
    batches.MODULE_MISSING,
    batches.SYSTEM_MISSING,
    batches.INPUT_MISSING,
)

type ReadObject = Callable[[batches.Item, Path, Sequence[str]], Awaitable[None]]
"""Copies an item's object from the replica's bucket to a path below a directory. Raises InvalidArgument."""


class _Files(NamedTuple):
    """Holds the paths that came with an item, and the digests of the contents that it has and that it has read."""

    given: Collection[str]
    held: list[str]
    read: list[str]


@dataclass(eq=False)
class ShellRunner:
    """Implements `feeder.Runner`. `store` moves inputs and results, and `checkpoints` what other nodes must find. The
    parent of the source's directory is the agent's alone. `container` is None where nothing can be mounted. `mask` is
    as in `Packing`. Call `close` when done."""

    directory: Directory
    each: BatchCommand
    source: Source
    _: KW_ONLY
    store: Artifacts
    checkpoints: Artifacts
    environment: Environment
    read_object: ReadObject
    container: Container | None = None
    mask: Callable[[str], str] = str
    _files: dict[str, _Files] = field(default_factory=dict, init=False)  # by item, like the next
    _checkpoints: dict[str, Checkpoint] = field(default_factory=dict, init=False)

    def __post_init__(self) -> None:
        self._slots, self._directory_lock = Slots(self.directory), asyncio.Lock()
        self._resources = contextlib.AsyncExitStack()
        self._problem, self._started_by_0_4 = "", set[str]()

    @property
    def problem(self) -> str:
        return self._problem or self.source.problem or self.store.problem or self.checkpoints.problem

    @property
    def takes_copies(self) -> bool:
        return self._views.takes_copies

    async def close(self) -> None:
        await self._slots.close()
        await self._resources.aclose()
        self.directory.close()

    async def open(self) -> Sequence[tuple[Task, int]]:
        """Installs the batch's environment and opens its views, and retries until that succeeds."""
        while True:
            try:
                await self._install()
                break
            except Refused as error:
                self._problem = f"it cannot show your files: {error}"
            except (OSError, ValueError, CloudlessError) as error:
                self._problem = f"cannot install the batch's files: {error}"
            await self._resources.aclose()
            await asyncio.sleep(_RETRY_S)
            if batches.CLIENT_AWAY in self._problem:  # the next attempt fails at once, or has found a client
                self._problem = ""
        self._problem, found = "", await blocking(self.directory.recover)
        for item in found:
            if not item.slot or not self._views.is_mounted:
                with contextlib.suppress(NotFound, OSError, ValueError, InvalidArgument):  # its view asks again
                    await self._hold_files(item.task)
        self._started_by_0_4 = {name_of(item.task) for item in found if item.slot < 0}
        return await self._slots.open(self._views, found)

    async def _install(self) -> None:
        each, source = self.each, self.source
        source.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        told, shared, _ = await source.take(each.files, fetches=False)
        layout, self._for_all = told.layout or Layout(), list(told.entries)
        each = self.each = replace(each, directory=layout.directory)  # whose name need not be Unicode
        await self.environment.install(self.directory.root, self.store, self._users_locale)
        while not self.directory.has_loop():  # noqa: ASYNC110 - the loop makes a file, in another process
            await asyncio.sleep(_POLL_S)
        shared = {path for path in shared if not is_below(path, LOCALES)}
        views = self._views = await self._open_views(layout, shared)
        self._works = self._resources.enter_context(opened(views.directory, os.O_RDONLY | os.O_DIRECTORY))
        lines = self.environment.shell_lines(has_users_system=layout.system is not None, runs_python=layout.runs_python)
        self._scripts = Scripts(each, layout, lines, views=views, shared=shared)
        root = re.compile(re.escape(f"{self.environment.seen_at}/{batch_shell.VIEW}".encode()) + rb"[0-9]+")
        self._packing = Packing(each, layout, self.mask, source.known_entry, None if views.is_mounted else root)

    async def _users_locale(self, name: str) -> bytes:
        if not self.source.has_content(path := f"{LOCALES}/{name}"):
            return b""
        return await blocking((self.source.directory / await self.source.content(path)).read_bytes)

    async def _open_views(self, layout: Layout, shared: Collection[str]) -> Views:
        is_alike = layout.system is None or layout.system.machine == platform.machine()
        if self.container is not None and is_alike and not self.source.is_archived:
            mounted = MountedViews(
                self.source.directory.parent, self.source, layout, self.container, stop=self._slots.interrupt
            )
            self._resources.push_async_callback(mounted.close)
            try:
                await mounted.open()
            except OSError as error:
                log.info("batch.view_not_mounted", cause=str(error))
                await self._resources.aclose()
            else:
                return mounted
        if layout.system is not None and (self.container or layout.system.identity != system_identity()):
            raise Refused(Refusal(batch_files.NO_TRUE_VIEW, _NO_SYSTEM))
        stand_ins = StandInViews(
            self.directory.path,
            self.source,
            self.each,
            layout,
            seen_at=self.environment.seen_at,
            shared=shared,
            stop=self._slots.interrupt,
        )
        self._resources.push_async_callback(stand_ins.close)
        await stand_ins.open()
        return stand_ins

    def listen(self, on_end: Callable[[Task], None]) -> None:
        self._slots.listen(on_end)

    async def stage(self, tasks: Sequence[Task]) -> None:
        """Prepares the items' directories and downloads their files; a failure raises InvalidArgument."""

        def commit(task: Task) -> None:
            script = self._scripts.of(task, self._files[name_of(task)].given if task.item.has_files else ())
            self.directory.commit(task, script, is_durable=self.each.at_most_once)

        def prepare() -> None:
            for task in tasks:
                self.directory.prepare(task)
                if not _has_downloads(task):
                    commit(task)

        if isinstance(self._views, MountedViews) and (lacking := self._views.lacking):
            raise InvalidArgument(lacking.message, reason=lacking.code)
        try:
            async with self._directory_lock:
                await blocking(prepare)
            for task in filter(_has_downloads, tasks):
                await self._fetch(task)
                await blocking(commit, task)
        except NotFound as error:
            raise InvalidArgument(error.message, reason=batches.INPUT_MISSING) from None
        except (OSError, ValueError) as error:
            cause = getattr(error, "strerror", error)
            raise InvalidArgument(f"cannot write its files: {cause}", reason="InputNotWritten") from None

    async def _fetch(self, task: Task) -> None:
        """Downloads an item's own files, standard input and checkpoint."""
        await self._hold_files(task)
        if task.item.stdin:
            with await blocking(self.directory.create, task, STDIN) as file:
                await self.store.read(Span.parse(task.item.stdin), file.write)
        if task.checkpoint:
            await self._checkpoint(task).restore(task.checkpoint)

    async def _hold_files(self, task: Task) -> None:
        item = task.item
        told, _, held = await self.source.take(item.tree, fetches=True)
        given = {path for path, entry in told.entries.items() if entry is not None}
        self._files[name_of(task)] = _Files(given, held, [])
        if item.object or item.file:
            if not (parts := tarstream.parts(item.text)):
                raise InvalidArgument(f"{item.text[:200]!r} is no path in the item's directory", reason="BadInput")
            given.add(path := posixpath.join(self.each.directory, *parts))
            partial = self.source.directory / secrets.token_hex(8)
            if item.object:
                await self.read_object(item, partial.parent, (partial.name,))
            else:
                await self.source.download(item.file, partial)
            held.append(await self.source.hold_file(path, partial))

    def start(self, task: Task, slot: int) -> None:
        self._slots.start(task, slot, files.given if (files := self._files.get(name_of(task))) else ())

    def stop(self, task: Task) -> None:
        self._slots.stop(task)

    def place_of(self, task: Task) -> tuple[Path, tuple[str, ...]]:
        """Returns where an item writes in its view, as a directory and the names below it."""
        slot = self._slots.slot_of(task)
        return self._views.directory, self._views.path_of(slot) if slot else (name_of(task), WORK)

    def _examine(self, task: Task) -> Changes:
        try:
            changes, name = Changes(), name_of(task)
            if name in self._started_by_0_4:
                archived.leave_changes(self._works, name, (*self._for_all, *self._files[name].given), self.source)
            if (trace := trace_of(self._works, name)) is not None:
                if name in self._files:
                    self._files[name].read.extend(
                        state for state in trace.seen.values() if artifacts.DIGEST.fullmatch(state)
                    )
                with entered(self._works, name) as place:
                    changes = self._packing.changes(place, trace)
            if not (self._views.is_mounted or self.source.is_archived):
                with entered(self.directory.root, name) as item:
                    changes.problem = changes.problem or self._packing.strays(item)
        except OSError as error:
            return Changes(problem=InvalidArgument(f"cannot read its files: {error}", reason="InvalidFiles"))
        except InvalidArgument as error:
            return Changes(problem=error)
        return changes

    def _archive(self, task: Task, changes: Changes, status: int | None) -> Iterator[bytes]:
        with entered(self.directory.root, name := name_of(task)) as item, contextlib.ExitStack() as stack:
            work = stack.enter_context(entered(self._works, name, WORK)) if changes.written else None
            yield from self._packing.archive(item, work, changes, succeeded=status == 0 and not changes.problem)

    async def collect(self, tasks: Sequence[Task]) -> list[Collected]:
        """Uploads the results and checkpoints of ended items, and returns each item's status and spans."""
        for task in tasks:
            self._files.setdefault(name_of(task), _Files((), [], []))
        examined = await blocking(lambda: {task: (self._examine(task), self.directory.status(task)) for task in tasks})
        spans: dict[Task, str | Exception] = {}
        for group in dict.fromkeys(task.group for task in tasks):
            own = [task for task in tasks if task.group == group]
            archives = [self._archive(task, *examined[task]) for task in own]
            spans.update(zip(own, await self.store.write(group, archives), strict=True))
        return [await self._collected(task, *examined[task], spans[task]) for task in tasks]

    async def _collected(self, task: Task, changes: Changes, status: int | None, span: str | Exception) -> Collected:
        if isinstance(fault := self._slots.faults.get(name_of(task)), OSError):
            return Collected(status, void=str(fault))
        checkpoint = unsaved = ""
        if status != 0 and not task.speculative:
            checkpoint, unsaved = await self.save_checkpoint(task), self._checkpoint(task).problem
        problem = changes.problem
        if isinstance(span, Exception):
            span, problem = "", problem or InvalidArgument(f"cannot read its files: {span}", reason="InvalidFiles")
        if status != 0 and problem is not None and problem.reason not in _EXPLAINING:  # it follows from the failure
            problem = None
        return Collected(status, span, checkpoint, fault or problem, unsaved)

    async def save_checkpoint(self, task: Task) -> str:
        return await self._checkpoint(task).save(task.group)

    def _checkpoint(self, task: Task) -> Checkpoint:
        """Returns the item's checkpoint handle, which it creates on first use, without transferring data."""
        if (name := name_of(task)) not in self._checkpoints:
            self._checkpoints[name] = Checkpoint(self.checkpoints, self.directory.root, (name, CHECKPOINT))
        return self._checkpoints[name]

    async def discard(self, tasks: Sequence[Task]) -> None:
        """Forgets the items, and deletes their files."""
        for name in map(name_of, tasks):
            self._checkpoints.pop(name, None)
            self._slots.faults.pop(name, None)
            if (files := self._files.pop(name, None)) is not None:
                self.source.release(files.held, files.read)

        def delete() -> None:
            self.directory.discard(tasks)
            for name in map(name_of, tasks) if self._views.is_mounted else ():
                remove(self._works, name)

        async with self._directory_lock:
            await blocking(delete)


def _has_downloads(task: Task) -> bool:
    return task.item.has_files or bool(task.checkpoint)
