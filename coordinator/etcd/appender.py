"""Appends to the log in etcd, with one compare-and-swap transaction on the log head at a time.

Entries that are proposed during a transaction are batched into the next transaction.
"""

import asyncio
import functools
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

import structlog

from cloudless.coordinator.engine.interface import Committed
from cloudless.coordinator.etcd.client import EtcdClient, get, if_created_at, if_modified_at, put
from cloudless.coordinator.etcd.layout import APPEND_BYTES_MAX, Head, Keys, encode_entries
from cloudless.coordinator.etcd.leadership import Leadership
from cloudless.coordinator.etcd.replica import LogFollower
from cloudless.coordinator.wal.record import LogEntry
from cloudless.errors import CloudlessError, FailedPrecondition, ResourceExhausted, Unavailable

if TYPE_CHECKING:
    from cloudless.coordinator.etcd.api import rpc_pb2

log = structlog.get_logger(__name__)

QUEUE_ENTRIES_MAX: Final = 16_384
QUEUE_BYTES_MAX: Final = 64 * 2**20
GROUP_ENTRIES_MAX: Final = 1024
_RETRY_S: Final = 0.02


@dataclass(slots=True)
class _Pending:
    data: bytes
    term: int | None
    future: asyncio.Future[Committed]


class Appender:
    """Batches and appends the proposals of one coordinator. Event loop only."""

    def __init__(self, client: EtcdClient, keys: Keys, replica: LogFollower, leadership: Leadership) -> None:
        self._client = client
        self._keys = keys
        self._replica = replica
        self._leadership = leadership
        self._loop = asyncio.get_running_loop()
        self._queue: deque[_Pending] = deque()
        self._held_entries = 0
        self._held_bytes = 0
        self._due: asyncio.Event = asyncio.Event()
        self._stopping = False
        self.idle: asyncio.Event = asyncio.Event()  # set while no proposal is pending
        self.idle.set()

    async def append(self, data: bytes, term: int | None) -> Committed:
        """Queues an entry and waits until it is committed and applied, as `ConsensusEngine.propose` does."""
        if self._held_entries >= QUEUE_ENTRIES_MAX or self._held_bytes + len(data) > QUEUE_BYTES_MAX:
            raise ResourceExhausted(
                f"{self._held_entries} writes are waiting for etcd",
                reason="ProposalQueueFull",
                remedy="retry shortly, with fewer concurrent writes",
            )
        pending = _Pending(data, term, self._loop.create_future())
        self._held_entries += 1
        self._held_bytes += len(data)
        self.idle.clear()
        self._queue.append(pending)
        self._due.set()
        try:
            return await pending.future
        finally:
            self._held_entries -= 1
            self._held_bytes -= len(data)
            if not self._held_entries:
                self.idle.set()

    def stop(self) -> None:
        """Stops waiting for an unresponsive etcd. Queued proposals are still appended."""
        self._stopping = True

    def refuse_waiting(self, error: CloudlessError) -> None:
        """Fails all proposals that have not been sent yet."""
        self._refuse(self._queue, error)
        self._queue.clear()

    async def run(self) -> None:
        """Appends the queued batches until cancelled. On exit, fails the proposals of the batch in flight."""
        while True:
            await self._due.wait()
            self._due.clear()
            while self._queue:
                group = self._next_group()
                try:
                    if group:
                        await self._append(group)
                except asyncio.CancelledError:
                    self._refuse(group, store_closed())
                    raise
                except Exception:  # fatal for the engine
                    self._refuse(group, _outcome_unknown("the engine failed"))
                    raise

    def _next_group(self) -> list[_Pending]:
        """Takes the next batch from the queue: consecutive proposals with the same term condition."""
        group: list[_Pending] = []
        size = 0
        while self._queue and len(group) < GROUP_ENTRIES_MAX:
            pending = self._queue[0]
            if pending.future.done():  # its caller gave up before anything was sent
                self._queue.popleft()
                continue
            if group and (pending.term != group[0].term or size + len(pending.data) > APPEND_BYTES_MAX):
                break
            size += len(pending.data)
            group.append(self._queue.popleft())
        return group

    async def _append(self, group: list[_Pending]) -> None:
        """Writes the group in one transaction on the log head, and hands its entries to the replica."""
        keys, head, fence = self._keys, self._replica.head, group[0].term
        entry_term = max(head.term, self._leadership.holder_term, 1)
        first = head.index + 1
        datas = [pending.data for pending in group]
        compare = [if_modified_at(keys.head, head.revision)]
        if fence is not None:
            compare.append(if_created_at(keys.leader, fence))
        new_head = Head(head.index + len(datas), entry_term)
        value = encode_entries(entry_term, datas)
        try:
            answer = await self._client.txn(
                compare,
                [put(keys.head, new_head.encode()), put(keys.entries(first), value)],
                [get(keys.head), get(keys.leader)],
            )
        except Unavailable as error:
            await self._after_silence(group, error)
            return
        except CloudlessError as error:
            try:
                revision = await self._written_at(head, value)
            except CloudlessError as unknown:
                await self._after_silence(group, unknown)
                return
            if not revision:
                self._refuse(group, error)
                return
            log.warning("etcd.refused_but_written", index=first, cause=error.message)
        else:
            if not answer.succeeded:
                self._after_refusal(group, answer)
                return
            revision = answer.header.revision
        self._replica.advance(Head(new_head.index, entry_term, revision))
        for offset, pending in enumerate(group):
            outcome = self._replica.outcome(first + offset)
            outcome.add_done_callback(functools.partial(_answer, pending, first + offset, entry_term))
        self._replica.accept([LogEntry(first + offset, entry_term, data) for offset, data in enumerate(datas)])

    def _after_refusal(self, group: list[_Pending], answer: rpc_pb2.TxnResponse) -> None:
        """Requeues a batch whose comparison failed, with the new head, or fails it if its term has ended."""
        heads, leaders = (response.response_range.kvs for response in answer.responses)
        fence = group[0].term
        if fence is not None and (not leaders or leaders[0].create_revision != fence):
            self._refuse(group, no_longer_leads(fence))
            return
        if heads:
            self._replica.advance(Head.decode(heads[0].value, heads[0].mod_revision))
        self._queue.extendleft(reversed(group))

    async def _written_at(self, head: Head, value: bytes) -> int:
        """Returns the revision that appended `value` after `head`, or 0 if `value` will never be appended. Called after
        an error, because etcd applies the write that exceeds its quota and then reports "no space". Raises Unavailable
        if the outcome can no longer be determined."""
        key = self._keys.entries(head.index + 1)
        answer = await self._client.range(self._keys.head)
        if (answer.kvs[0].mod_revision if answer.kvs else 0) == head.revision:
            return 0
        answer = await self._client.range(key)
        if not answer.kvs:
            raise Unavailable(f"a snapshot replaced entry {head.index + 1}", reason="OutcomeUnknown")
        return int(answer.kvs[0].mod_revision) if answer.kvs[0].value == value else 0

    async def _after_silence(self, group: list[_Pending], error: CloudlessError) -> None:
        """Fails a batch as of unknown outcome, and rereads the log head."""
        self._refuse(group, _outcome_unknown(error.message, remedy=error.remedy))
        await self._refresh_head()

    async def _refresh_head(self) -> None:
        """Rereads the head after an append with an unknown outcome, so that the next append starts from the
        real head."""
        while not self._stopping:
            try:
                answer = await self._client.range(self._keys.head)
            except CloudlessError as error:
                self.refuse_waiting(Unavailable(error.message, reason="NoLeader", remedy=error.remedy))
                await asyncio.sleep(_RETRY_S)
                continue
            for pair in answer.kvs:
                self._replica.advance(Head.decode(pair.value, pair.mod_revision))
            return

    @staticmethod
    def _refuse(group: Iterable[_Pending], error: CloudlessError) -> None:
        """Fails each unanswered proposal of the group with a copy of the error."""
        for pending in group:
            if not pending.future.done():
                pending.future.set_exception(error.copy())


def _answer(pending: _Pending, index: int, term: int, done: asyncio.Future[object]) -> None:
    """Completes a proposal with the result or the error of applying its entry."""
    if pending.future.done() or done.cancelled():
        return
    if (error := done.exception()) is not None:
        pending.future.set_exception(error)
    else:
        pending.future.set_result(Committed(index, term, done.result()))


def store_closed() -> Unavailable:
    return Unavailable("the store is closed", reason="StoreClosed")


def _outcome_unknown(why: str, *, remedy: str = "") -> Unavailable:
    return Unavailable(
        f"{why}; the outcome of this write is unknown",
        reason="OutcomeUnknown",
        remedy="; ".join(filter(None, ("retry with the same request id", remedy))),
    )


def no_longer_leads(term: int) -> FailedPrecondition:
    return FailedPrecondition(f"this coordinator is no longer the leader of term {term}", reason="LeadershipLost")
