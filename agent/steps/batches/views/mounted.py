"""Gives each slot of a container the user's files at their own paths. An item waits in `open` until a content is there.

The slot's items run in a shell loop of their own, in the root that `mounts` makes. They write to `SLOT/upper`. An
overlay remembers what was looked up, so the slot gets a new one after each item that has touched a file.
"""

import asyncio
import contextlib
import os
import socket
import struct
import sys
from collections.abc import Awaitable, Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import filterfalse
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.artifacts import blocking
from cloudless.agent.steps.batches.views import mounts, network, server, system
from cloudless.agent.steps.batches.views.base import CLOSED, COPIES, NETWORKED, TRACE, WORK, refused
from cloudless.agent.steps.batches.views.source import Refused, Source
from cloudless.aio.tasks import TaskSet, cancel_all
from cloudless.aio.waiting import run_to_completion
from cloudless.batch.core import batches, facts
from cloudless.batch.core.facts import Layout, Refusal
from cloudless.host.files import opened
from cloudless.host.trees import remove_tree

_DIRECTORY: Final = os.O_RDONLY | os.O_DIRECTORY


class Container(NamedTuple):
    """Reaches the container. `first_process` returns its id on the node, and `run` runs a command there to its end,
    in another group unless that is None. Both raise OSError. It sees the batch's directory `step` at `seen_at`."""

    first_process: Callable[[], Awaitable[int]]
    run: Callable[[Sequence[str], int | None], Awaitable[None]]
    step: Path
    seen_at: str


class MountedViews:
    """Implements `Views`. `stop` ends the item in a slot. `open` raises OSError on a node that cannot mount them."""

    is_mounted = takes_copies = has_models = True

    def __init__(
        self, directory: Path, source: Source, layout: Layout, container: Container, *, stop: Callable[[int], None]
    ) -> None:
        self._stop, self._system = stop, system.WatchedSystem(Layout(), {})
        self.lacking: Refusal | None = None  # an item has missed the user's system, so the next ones need not start
        self.directory, self._source, self._layout, self._container = directory, source, layout, container
        self._thread = ThreadPoolExecutor(1, "batch-mounts", initializer=mounts.own_directories)
        self._mounts: mounts.Mounts | None = None
        self._process = self._server = 0
        self._devices: dict[int, int] = {}  # of the slots' roots
        self._clean: set[int] = set()
        self._tasks, self._stacking = TaskSet(), asyncio.Lock()
        self._writer: asyncio.StreamWriter | None = None
        self._step = os.open(container.step, _DIRECTORY)
        self._is_new = False  # the server, so that no item of an earlier agent has its files any more

    async def open(self) -> None:
        """Connects to the server, which it starts unless an earlier agent has."""
        for name in ("lower", "merged"):
            (self.directory / name).mkdir(exist_ok=True)
        try:
            reader = await self._connect()
        except FileNotFoundError, ConnectionRefusedError:
            await self._start_server()
            reader, self._is_new = await self._connect(), True
        if not self._is_new:  # it may have questions, and some answers depend on the container
            await self._current_mounts()
        self._tasks.spawn(self._serve(reader))
        if self._is_new:
            await self.enter(1, ())

    async def _connect(self) -> asyncio.StreamReader:
        with opened(self.directory, _DIRECTORY) as directory:  # its path may be too long for a socket
            reader, self._writer = await asyncio.open_unix_connection(f"/proc/self/fd/{directory}/agent")
        credentials = self._writer.get_extra_info("socket").getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
        self._server = struct.unpack("=iII", credentials)[0]
        return reader

    async def _start_server(self) -> None:
        (self.directory / "agent").unlink(missing_ok=True)
        user = os.stat(batch_shell.USER, dir_fd=self._step, follow_symlinks=False)
        layout = self._layout
        holds_work = lambda top: any(facts.is_below(place, top) for place in (*layout.required, *layout.places))  # noqa: E731
        unlogged = filterfalse(holds_work, layout.system_directories)
        words = (sys.executable, "-I", "-S", server.__file__, str(user.st_uid), str(user.st_gid), *unlogged)
        process = await asyncio.create_subprocess_exec(*words, cwd=self.directory, stderr=asyncio.subprocess.PIPE)
        if said := (await process.communicate())[1]:
            raise OSError(said.decode(errors="replace").strip().splitlines()[-1])

    async def close(self) -> None:
        await cancel_all(self._tasks)
        if self._writer is not None:
            self._writer.close()
        if self._mounts is not None:
            self._thread.submit(self._mounts.close)
        self._thread.shutdown(wait=False)
        os.close(self._step)

    async def _serve(self, reader: asyncio.StreamReader) -> None:
        received = bytearray()
        while data := await reader.read(2**16):
            received += data
            for kind, path in server.unframed(received):
                self._tasks.spawn(self._answer(kind, path))

    async def _answer(self, kind: str, path: str) -> None:
        answer: object
        if kind == server.STOP:
            self._stop(int(path))
            return
        try:
            is_watched = self._system.answers_for(path)
            if kind == facts.ENTRY:
                answer = tuple((self._system.entry(path) if is_watched else await self._source.entry(path)) or ())
            elif kind == facts.LISTING:
                entries = self._system.listing(path) if is_watched else await self._source.listing(path)
                answer = {name: tuple(entry) for name, entry in entries.items()}
            else:
                answer = await self._source.content(path)
        except Refused as error:
            self.lacking = error.refusal if error.refusal.code == batches.SYSTEM_MISSING else self.lacking
            self._tell(kind, path, None, refused(error.refusal))
        except (OSError, ValueError) as error:
            self._tell(kind, path, None, refused(Refusal("InputNotWritten", f"cannot store {path}: {error}")))
        else:
            self._tell(kind, path, answer, None)

    def _tell(self, *message: object) -> None:
        assert self._writer is not None
        self._writer.write(server.framed(message))

    def _in_thread[T](self, function: Callable[..., T], *arguments: object) -> Awaitable[T]:
        return run_to_completion(asyncio.wrap_future(self._thread.submit(function, *arguments)))

    async def _current_mounts(self) -> mounts.Mounts:
        """Returns the mounts of the container, which are new once that has started again."""
        if (process := await self._container.first_process()) != self._process or self._mounts is None:
            if self._mounts is not None:
                await self._in_thread(self._mounts.close)
            self._mounts, self._devices = None, {}
            self._mounts = await self._in_thread(
                lambda: mounts.Mounts(self._layout, server=self._server, container=process)
            )
            self._process = process
            with contextlib.suppress(OSError):
                await blocking(network.record_closed_ports, process)
            if self._layout.system is None:
                self._system = system.WatchedSystem(self._layout, self._mounts.image_links)
        return self._mounts

    def _note_root(self, slot: int, device: int) -> None:
        self._devices[slot] = device
        self._tell("slots", "", {device: slot for slot, device in self._devices.items()}, None)

    def path_of(self, slot: int) -> tuple[str, ...]:
        return str(slot), "upper"

    def is_ready(self, slot: int, given: Collection[str]) -> bool:
        return slot in self._clean and self.start(slot, "")

    def start(self, slot: int, line: str) -> bool:
        return batch_shell.tell_slot(self._step, slot, line)

    async def enter(self, slot: int, given: Collection[str]) -> None:
        if not (slot in self._devices and self.start(slot, "")):
            async with self._stacking:
                await self._start_loop(slot, await self._current_mounts())
        await self._in_thread(self._renew, slot)
        self._clean.add(slot)

    async def _start_loop(self, slot: int, mounted: mounts.Mounts) -> None:
        if slot > COPIES:
            await self._for_copies(network.cut_off)
        batch_shell.make_slot_pipe(self._step, slot)
        try:
            device = await self._in_thread(mounted.stack_root, slot)
            await self._container.run(batch_shell.slot_command(slot), network.GROUP if slot > COPIES else None)
        finally:
            await self._in_thread(mounted.move_root, slot, f"{self._container.seen_at}/roots/{slot}")
        await self._in_thread(mounted.link_system, slot)
        self._note_root(slot, device)

    async def _for_copies(self, function: Callable[[int], None]) -> None:
        try:
            await blocking(function, self._process)
        except OSError:
            self.takes_copies = False
            raise

    def _renew(self, slot: int) -> None:
        """Gives the slot an overlay with nothing written, but for the models that its last item has downloaded."""
        assert self._mounts is not None
        place = self.directory / str(slot)
        for name in ("upper", "work"):
            remove_tree(place / name, ignore_errors=True)
        with contextlib.suppress(FileNotFoundError):
            (place / "kept").rename(place / "upper")
        for name in ("upper", "work"):
            (place / name).mkdir(parents=True, exist_ok=True)
        (place / "log").unlink(missing_ok=True)
        self._mounts.mount_view(slot)

    def is_untouched(self, slot: int) -> bool:
        """A change begins with a lookup, which is logged, or concerns only a directory, which is copied up."""
        place = f"{self.directory}/{slot}"
        is_clean = slot in self._clean and slot < COPIES
        has_touched = not is_clean or os.path.exists(f"{place}/log") or os.listdir(f"{place}/upper")
        return not (has_touched or network.was_refused(self._process))

    async def leave(self, slot: int, item: str, given: Collection[str]) -> bool:
        self._clean.discard(slot)
        if slot not in self._devices:
            raise OSError("its view was lost while it ran")
        await self._in_thread(self._take_work, slot, item)
        with contextlib.suppress(OSError):  # `enter` tries again
            await self._in_thread(self._renew, slot)
            self._clean.add(slot)
        if slot > COPIES:
            await self._for_copies(network.check_unused)
        return True

    def _take_work(self, slot: int, item: str) -> None:
        place, taken = self.directory / str(slot), self.directory / item
        taken.mkdir(exist_ok=True)
        if not (taken / WORK).exists():
            (place / "upper").rename(taken / WORK)
        for cache in self._layout.models.values():
            _move_with_parents(cache, taken / WORK, place / "kept")
        with (place / "log").open("a") as log:
            log.write(f"\0{NETWORKED}\0" if network.has_connected(self._process) else "")
            with contextlib.suppress(OSError):
                ports = network.closed_ports(self._process) if network.was_refused(self._process) else []
                log.writelines(f"{port}\0{CLOSED}\0" for port in ports)
        (place / "log").rename(taken / TRACE)

    async def adopt(self, slot: int) -> None:
        if not self._is_new:
            with contextlib.suppress(OSError):
                mounted, root = await self._current_mounts(), f"{self._container.seen_at}/roots/{slot}"
                self._note_root(slot, await self._in_thread(mounted.adopt_root, slot, root))


def _move_with_parents(path: str, old: Path, new: Path) -> None:
    """Moves a directory from one upper directory to another, in which its parents get their owner and mode."""
    inner = Path(path).relative_to("/")
    if os.path.realpath(old / inner) != os.path.join(os.path.realpath(old), inner) or not (old / inner).is_dir():
        return
    for parent in reversed(inner.parents):
        (new / parent).mkdir(exist_ok=True)
        status = (old / parent).stat()
        os.chown(new / parent, status.st_uid, status.st_gid)
        os.chmod(new / parent, status.st_mode)
    (old / inner).rename(new / inner)
