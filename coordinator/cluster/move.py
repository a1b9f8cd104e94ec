"""Moves a fabric's only coordinator to its successor (ADR 0108).

The successor is a learner, and gets the log as any learner does. This coordinator sends it everything else, and then
exchanges itself for the successor in one entry. It makes all connections itself, and needs no client.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import structlog

from cloudless.aio.tasks import cancel_all
from cloudless.aio.waiting import run_to_completion
from cloudless.api.v1 import member_pb2 as pb
from cloudless.api.v1 import usage_pb2
from cloudless.coordinator.cluster import join, moved_files
from cloudless.coordinator.core.commands import RemoveCoordinator
from cloudless.coordinator.core.state import State
from cloudless.coordinator.engine.interface import EngineStatus
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.host.files import write_private
from cloudless.machine import MOVED_FILE

NOTICE_S: Final = 3.0  # nodes and polling clients learn the successor's address within this time
_PERIOD_S: Final = 1.0
_FILES_AT_ONCE: Final = 4

log = structlog.get_logger(__name__)

Send = Callable[[pb.BequeathRequest], Awaitable[pb.BequeathResponse]]


@dataclass
class MoveStatus:
    """Holds the progress of a move. Event loop only."""

    copied_bytes: int = 0
    problem: str = ""  # why the last attempt failed
    is_closing: bool = False  # the last pass over the files has begun

    def heir(self, status: EngineStatus) -> str:
        """Returns the successor if a file that is written now would miss the move, and "" otherwise."""
        return status.successor if self.is_closing or has_left(status) else ""


def pending_successor(status: EngineStatus) -> str:
    """Returns the learner that is to replace the only voter, or "" if there is none."""
    return next((member.id for member in status.members if member.id == status.successor and not member.voter), "")


def has_left(status: EngineStatus) -> bool:
    """Returns whether this member's log has the entry that replaces it with its successor."""
    return bool(status.successor) and all(member.id != status.member for member in status.members)


class Mover(LeaderLoop):
    """Hands the fabric over to a pending successor, and on the successor removes the predecessor. `send` calls
    `Bequeath` on a coordinator. `usage` returns the usage history, and `node_addresses` the address at which each node
    takes calls."""

    def __init__(
        self,
        store: Store[State],
        status: MoveStatus,
        data_dir: Path,
        *,
        send: Callable[[str, pb.BequeathRequest], Awaitable[pb.BequeathResponse]],
        usage: Callable[[], AsyncIterator[usage_pb2.CopyUsageHistoryResponse]],
        node_addresses: Callable[[], Mapping[str, str]],
    ) -> None:
        super().__init__(store, "move", period_s=_PERIOD_S)
        self._store, self._status, self._data_dir = store, status, data_dir
        self._send, self._usage, self._node_addresses = send, usage, node_addresses

    async def lead(self, term: int) -> None:
        """Hands over to a pending successor, or retires the predecessor if this is the successor."""
        status = self._store.status()
        if successor := pending_successor(status):
            await self._hand_over(successor)
        elif status.successor == status.member:
            await self._retire_predecessor(status.member, term)

    def begin_term(self) -> None:
        self.wake()

    def on_error(self, error: CloudlessError) -> None:
        """Records the error's message as the move's problem, and logs it if it is new."""
        if error.message != self._status.problem:
            log.info("move.waiting", reason=error.reason, cause=error.message)
        self._status.problem = error.message

    async def _hand_over(self, successor: str) -> None:
        """Copies the files and the usage history to the successor, and then makes it the voter."""
        send, status = partial(self._send, successor), self._status
        await send(pb.BequeathRequest())  # fails until the successor is ready
        status.problem, status.copied_bytes = "", 0
        copied = await self._copy_files(send, set())
        await self._copy_usage(send)
        await asyncio.sleep(NOTICE_S)
        status.is_closing = True
        try:
            await self._copy_files(send, copied)
            identity = await asyncio.to_thread(join.read_identity, self._data_dir)
            await send(pb.BequeathRequest(node_addresses=self._node_addresses(), identity_files=list(identity)))
            log.warning("move.handing_over", successor=successor)
            # A cancelled request could still take effect, when new files no longer go to the successor.
            await run_to_completion(self._store.membership.succeed(successor))
        finally:
            status.is_closing = False

    async def _copy_files(self, send: Send, copied: set[moved_files.File]) -> set[moved_files.File]:
        """Copies the files that are not in `copied`, and returns all files."""
        files = await asyncio.to_thread(moved_files.listed, self._data_dir)

        async def copy(waiting: Iterator[moved_files.File]) -> None:
            """Sends each file to the successor, and counts the bytes copied."""
            for file in waiting:
                async for count in moved_files.send(self._data_dir, file.path, send):
                    self._status.copied_bytes += count

        waiting = iter(files - copied)
        tasks = [asyncio.create_task(copy(waiting)) for _ in range(_FILES_AT_ONCE)]
        try:
            await asyncio.gather(*tasks)
        finally:
            await cancel_all(tasks)
        return files

    async def _copy_usage(self, send: Send) -> None:
        """Sends the usage history. A read error is only logged, so that a damaged history cannot block the move."""
        parts = self._usage()
        while True:
            try:
                part = await anext(parts)
            except StopAsyncIteration:
                return
            except CloudlessError as error:
                log.warning("move.usage_history_not_read", cause=error.message)
                return
            await send(pb.BequeathRequest(usage=part))

    async def _retire_predecessor(self, own_id: str, term: int) -> None:
        """Removes the other coordinators from the state, except those without addresses, which are joining."""
        for other in self._store.snapshot.state.coordinators.values():
            if other.id != own_id and other.api_addresses and not other.removed:
                await self._store.propose(RemoveCoordinator(other.id), actor=f"coordinator/{own_id}", term=term)
                log.warning("move.finished", predecessor=other.id)


def note_moved(data_dir: Path, status: EngineStatus, state: State) -> None:
    """Call when this coordinator has learnt of its removal. If that was a move, records it for `refuse_moved`, and
    raises as that does."""
    if has_left(status):
        record = state.coordinators.get(status.successor)
        addresses = record.api_addresses if record is not None else (status.successor,)
        with contextlib.suppress(OSError):  # the next start then learns of the removal again
            write_private(data_dir / MOVED_FILE, f"{','.join(addresses)}\n".encode())
        refuse_moved(data_dir)


def refuse_moved(data_dir: Path) -> None:
    """Raises FailedPrecondition (MemberRemoved) if this coordinator has moved away."""
    with contextlib.suppress(FileNotFoundError):
        addresses = (data_dir / MOVED_FILE).read_text(errors="replace").strip()
        raise FailedPrecondition(
            f"this coordinator has moved to {addresses}",
            reason="MemberRemoved",
            remedy=f"nothing needs to run here; delete {data_dir} once you no longer want its backups",
        )
