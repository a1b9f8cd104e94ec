"""Runs the `send` and `receive` tasks in the agent: joins each worker to its peer's stream, and retries."""

import asyncio
import contextlib
import dataclasses
import socket
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import Any, Final, Protocol

from cloudless.agent.snapshots import launcher
from cloudless.agent.snapshots.sync import state
from cloudless.agent.snapshots.sync.state import PEER_UNREACHABLE
from cloudless.agent.volumes import held_clones
from cloudless.agent.volumes.store import VolumeStore
from cloudless.aio.backoff import Backoff
from cloudless.aio.tasks import cancel_all
from cloudless.aio.waiting import first_done, run_to_completion
from cloudless.backups.repository.progress import Progress
from cloudless.core.storage.volume_tasks import ReceiveTask, SendTask
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable

PATIENCE_S: Final = 90.0  # for which the source retries without progress
_PROGRESS_BYTES: Final = 2**20
_TASK_S: Final = 8.0  # a source can learn of a round before its target does
_WORKER: Final = "cloudless.agent.snapshots.sync.worker"


class Dial(Protocol):
    def __call__(self, task_id: str) -> contextlib.AbstractAsyncContextManager[socket.socket]:
        """Opens a socket that leads through a coordinator to the target of this task. Raises CloudlessError."""
        ...


@dataclass(eq=False, repr=False)
class Rounds:
    """Runs this node's side of rounds. Event loop only. `host`: where this node listens for a source; None: nowhere.
    `names`: its addresses."""

    store: VolumeStore
    _: KW_ONLY
    dial: Dial
    host: str | None
    names: Callable[[], Sequence[str]]

    def __post_init__(self) -> None:
        self._waiting: dict[tuple[str, int], asyncio.Queue[socket.socket]] = {}  # by the copy's uid, and the round
        self._changed = asyncio.Event()
        self.examining: dict[str, int] = {}  # by the copy's uid: the last round that it has read back

    async def send(self, task_id: str, task: SendTask, mount: Path, progress: Progress) -> None:
        """Sends a round with retries, and returns when the target has it. Raises CloudlessError, OSError."""
        loop, backoff = asyncio.get_running_loop(), Backoff(first_s=0.25, max_s=5.0)
        deadline_s, direct = loop.time() + PATIENCE_S, True
        while True:
            progress.transferred_bytes = 0
            try:
                async with self.dial(task_id) as relay:
                    job = {"send": dataclasses.asdict(task), "relay": relay.fileno(), "direct": direct}
                    direct = not direct  # a path may admit a connection, and then fail to carry its data
                    with _clones_of(mount) as clones:
                        job["clones"] = clones.fileno()
                        await launcher.run_process(_WORKER, job, mount, progress, passed=(relay, clones))
                return
            except CloudlessError as error:
                if progress.reason not in ("", PEER_UNREACHABLE) or error.reason == launcher.INTERRUPTED:
                    raise
                if progress.transferred_bytes > _PROGRESS_BYTES:
                    deadline_s, direct = loop.time() + PATIENCE_S, True
                if loop.time() >= deadline_s:
                    raise Unavailable(
                        f"cannot reach node {task.to_node}: {error.message}", reason=PEER_UNREACHABLE
                    ) from None
                progress.begin(f"connecting to {task.to_node}")
                progress.reason, progress.message = "", error.message
            await asyncio.sleep(backoff.fail())

    async def admit(self, uid: str, round_id: int, relay: socket.socket) -> None:
        """Gives a source's stream to the task that awaits it, which closes it. Raises Unavailable."""
        try:
            async with asyncio.timeout(_TASK_S):
                while (uid, round_id) not in self._waiting:
                    await self._changed.wait()
        except TimeoutError:
            raise Unavailable("it does not expect this round yet", reason=PEER_UNREACHABLE) from None
        self._waiting[uid, round_id].put_nowait(relay)

    async def receive(self, uid: str, task: ReceiveTask, progress: Progress) -> None:
        """Receives a round, and returns when the copy has it, or without a source its last whole one. Raises
        CloudlessError, OSError."""
        store, mark = self.store, f"round {task.round}"
        volume = store.directory(uid)
        if mount := await run_to_completion(asyncio.to_thread(store.begin_restore, uid, mark, receiving=True)):
            if task.from_node:
                await self._await_round(uid, task.round, mount, progress)
            if task.verify or not task.from_node:
                transferred_bytes, self.examining[uid] = progress.transferred_bytes, task.round
                await launcher.run_process(_WORKER, {"verify": task.verify}, mount, progress)
                progress.transferred_bytes = transferred_bytes
        held = await asyncio.to_thread(state.read, volume)
        if not held.whole and not task.from_node:
            raise FailedPrecondition("the copy has not received a complete round", reason="NoCompleteRound")
        if held.whole and mount:
            await run_to_completion(asyncio.to_thread(store.finish_restore, uid, mark))
        progress.root, progress.epoch, progress.message = str(held.round), held.epoch, ""
        progress.size_bytes, progress.files, progress.pause_ms = held.size_bytes, held.files, held.pause_ms

    async def _await_round(self, uid: str, round_id: int, mount: Path, progress: Progress) -> None:
        """Runs a worker for each arriving stream until the copy has the round. A source dials again only if it has lost
        its connection, so a new stream replaces the worker's."""
        volume, received_bytes = mount.parent, 0
        async with self._expecting(uid, round_id) as arrivals:
            arriving = asyncio.ensure_future(arrivals.get())
            try:
                while (await asyncio.to_thread(state.read, volume)).round != round_id or state.is_unapplied(volume):
                    with await arriving as relay:
                        arriving = asyncio.ensure_future(arrivals.get())
                        working = asyncio.ensure_future(self._serve(uid, round_id, relay, mount, progress))
                        try:
                            await first_done(working, arriving)
                        finally:
                            await cancel_all([working])
                    received_bytes += progress.transferred_bytes
                    if not working.cancelled():
                        working.result()
            finally:
                if not arriving.cancel() and not arriving.cancelled():
                    arriving.result().close()
        progress.transferred_bytes = received_bytes

    async def _serve(self, uid: str, round_id: int, relay: socket.socket, mount: Path, progress: Progress) -> None:
        """Runs the receiving worker on one connection, and ignores an unreachable peer."""
        progress.transferred_bytes = 0
        spare_bytes, growth_bytes = await asyncio.to_thread(self.store.spare_for, uid)
        job: dict[str, Any] = {"round": round_id, "relay": relay.fileno(), "host": self.host, "names": self.names()}
        job |= {"spare_bytes": spare_bytes, "growth": growth_bytes}
        try:
            await launcher.run_process(_WORKER, job, mount, progress, passed=(relay,))
        except FailedPrecondition as error:
            if error.reason != PEER_UNREACHABLE:
                raise
            progress.reason = ""

    @contextlib.asynccontextmanager
    async def _expecting(self, uid: str, round_id: int) -> AsyncIterator[asyncio.Queue[socket.socket]]:
        """Registers a round as awaited, and yields the queue in which its connections arrive."""
        arrivals = self._waiting[uid, round_id] = asyncio.Queue()
        self._changed.set()
        self._changed.clear()
        try:
            yield arrivals
        finally:
            del self._waiting[uid, round_id]
            while not arrivals.empty():
                arrivals.get_nowait().close()


@contextlib.contextmanager
def _clones_of(mount: Path) -> Iterator[socket.socket]:
    """Lends the volume's held clones to a worker, through the socket, and holds those that it returns."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with ours, theirs:
        held_clones.release(mount, to=ours)
        try:
            yield theirs
        finally:  # the target's report can end the task before the worker has
            held_clones.hold(mount, held_clones.receive(ours))
