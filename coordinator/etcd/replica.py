"""Keeps this member's replica of the log in etcd: loads it at start, watches it, and applies it in order."""

import asyncio
import zlib
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final

import structlog
from cachetools import FIFOCache

from cloudless.coordinator.engine.interface import StateHost
from cloudless.coordinator.engine.single import COMMIT_INDEX
from cloudless.coordinator.etcd.client import EtcdClient, after_prefix, get
from cloudless.coordinator.etcd.layout import Head, Keys, SnapshotPointer, decode_entries
from cloudless.coordinator.etcd.log_throttle import ThrottledLogger
from cloudless.coordinator.etcd.table_parts import TableTransfer
from cloudless.coordinator.wal.record import LogEntry
from cloudless.errors import (
    CloudlessError,
    Compacted,
    Corrupt,
    DiskFull,
    FailedPrecondition,
    Internal,
    ResourceExhausted,
    Unavailable,
)

log = structlog.get_logger(__name__)

APPLY_SLICE_S: Final = 0.005
OUTCOMES_MAX: Final = 16_384
_KEYS_PER_PAGE: Final = 16
_ATTEMPTS: Final = 20
_RETRY_S: Final = 0.2


@dataclass(eq=False, repr=False)
class LogFollower:
    """Follows the log in etcd. `head` is the newest entry that this member knows to be there. Event loop only."""

    client: EtcdClient
    keys: Keys
    host: StateHost
    _: KW_ONLY
    on_leader: Callable[[str, int], None]
    on_leader_gone: Callable[[int], None]
    tables: TableTransfer | None = None

    def __post_init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self.head = Head()
        self.first_index = 1
        self._silent_since_s: float | None = None  # None while etcd is reachable
        self._revision = 0  # the etcd revision up to which all events were seen
        self._seen_index = 0  # newest entry read or watched; the watch continues with the next one
        self._ready: dict[int, LogEntry] = {}
        self._draining = False
        self._throttled_log = ThrottledLogger()
        self._outcomes = FIFOCache[int, Any](OUTCOMES_MAX)
        self._waiting: dict[int, list[asyncio.Future[Any]]] = {}
        self._failure: asyncio.Future[None] = self._loop.create_future()

    @property
    def silent_s(self) -> float:
        """Returns the seconds for which etcd has been unreachable; 0 while it is reachable."""
        return 0.0 if self._silent_since_s is None else self._loop.time() - self._silent_since_s

    async def load(self) -> None:
        """Loads the snapshot and the log at startup. Raises Corrupt, FailedPrecondition (the store is ahead of etcd),
        Unavailable."""
        await self._load(self._install_now)

    async def follow(self) -> None:
        """Follows the log until cancelled. Raises Corrupt and other errors that a retry cannot fix."""
        anew = False
        while True:
            try:
                if anew:
                    await self._load(self.host.install)
                    anew = False
                await self._check_head()
                async for answer in self.client.watch(self.keys.prefix, from_revision=self._revision + 1):
                    self._silent_since_s = None
                    for event in answer.events:
                        self._on_event(event)
                    if answer.events:  # not the header's revision, which may be ahead of the events
                        self._revision = answer.events[-1].kv.mod_revision
                    self._raise_failure()
                    await self._drained()
            except (Compacted, ResourceExhausted) as error:
                self._throttled_log.info("etcd.reading_anew", error)
                anew = True
            except (Unavailable, DiskFull) as error:  # older etcd releases also reject some reads when full
                self._throttled_log.info("etcd.watch_restarted", error)
                if self._silent_since_s is None:
                    self._silent_since_s = self._loop.time()
            await asyncio.sleep(_RETRY_S)

    async def _drained(self) -> None:
        """Waits until the table writer has caught up, as backpressure."""
        if self.tables is not None:
            await self.tables.tables.drained()

    async def _check_head(self) -> None:
        """Raises Corrupt if etcd was rolled back. This member would otherwise wait forever with an invalid state."""
        # Read both values before the request; more entries may be applied before the response arrives.
        applied, revision = self.host.applied_index, self._revision
        answer = await self.client.range(self.keys.head)
        head = Head.decode(answer.kvs[0].value, answer.kvs[0].mod_revision) if answer.kvs else Head()
        if head.index < applied or answer.header.revision < revision:
            raise Corrupt(
                f"etcd has {head.index} entries, but this coordinator has applied {applied}: "
                "etcd was rolled back to an older state",
                remedy="restart every coordinator: they continue from the state in etcd, and later changes are lost",
            )

    async def _load(self, install: Callable[[bytes], Awaitable[object]]) -> None:
        """Loads the log from etcd, and starts again a few times if it is compacted meanwhile."""
        for _ in range(_ATTEMPTS):
            try:
                await self._load_once(install)
                return
            except Compacted as error:  # the snapshot was replaced while it was read
                log.info("etcd.reading_anew", cause=error.message)
        raise Unavailable("etcd compacts its revisions faster than they can be read", reason="EtcdUnavailable")

    async def _load_once(self, install: Callable[[bytes], Awaitable[object]]) -> None:
        """Catches up with etcd's snapshot and log at one revision, and reports the current leader."""
        keys, host = self.keys, self.host
        applied = host.applied_index  # read before the request; more may be applied meanwhile
        answer = await self.client.txn([], [get(keys.head), get(keys.leader), get(keys.snapshot)])
        heads, leaders, pointers = (response.response_range.kvs for response in answer.responses)
        revision = answer.header.revision
        head = Head.decode(heads[0].value, heads[0].mod_revision) if heads else Head()
        if applied > head.index:
            raise FailedPrecondition(
                f"the state is at entry {applied}, but etcd is at entry {head.index}",
                reason="StateAheadOfEtcd",
                remedy="restart this coordinator: it then continues from the state in etcd",
            )
        if pointers:
            pointer = SnapshotPointer.decode(pointers[0].value)
            self.first_index = max(self.first_index, pointer.index + 1)
            if pointer.index > host.applied_index:
                if self.tables is not None:
                    await self.tables.fetch(self.client, keys, pointer, revision=revision)
                await install(await self._read_snapshot(pointer, revision))
                self._end_covered()
        await self._read_log(revision, head)
        self._seen_index = head.index
        self.advance(head)
        await self.applied(head.index)
        self._revision = revision
        for pair in leaders:
            self.on_leader(pair.value.decode("utf-8", "replace"), pair.create_revision)
        if not leaders:
            self.on_leader_gone(revision)

    async def _install_now(self, body: bytes) -> None:
        self.host.load(body)

    async def _read_snapshot(self, pointer: SnapshotPointer, revision: int) -> bytes:
        """Returns the snapshot's joined parts at this revision, and raises Corrupt if they are damaged."""
        parts: list[bytes] = []
        for number in range(pointer.parts):
            answer = await self.client.range(self.keys.part(pointer, number), revision=revision)
            parts.extend(pair.value for pair in answer.kvs)
        body = b"".join(parts)
        if len(body) != pointer.length or zlib.crc32(body) != pointer.crc32:
            raise Corrupt(
                f"the snapshot of entry {pointer.index} in etcd is damaged",
                remedy="restore etcd from its backup, "
                "or start a new cluster from a backup made by `cloudlessctl backup save-fabric`",
            )
        return body

    async def _read_log(self, revision: int, head: Head) -> None:
        """Reads the entries after the applied index. Raises Corrupt if etcd lacks any."""
        keys, wanted = self.keys, self.host.applied_index + 1
        if wanted > head.index:
            return
        # The first wanted entry may be in the middle of a batch.
        found = await self.client.range(
            keys.log, keys.entries(wanted + 1), revision=revision, limit=1, newest_first=True
        )
        start = found.kvs[0].key if found.kvs else keys.entries(wanted)
        end = after_prefix(keys.log)
        reached = wanted - 1
        while True:
            answer = await self.client.range(start, end, revision=revision, limit=_KEYS_PER_PAGE)
            for pair in answer.kvs:
                first = keys.first_index(pair.key)
                if first > reached + 1:
                    break
                entries = decode_entries(pair.value, first_index=first)
                reached = max(reached, first + len(entries) - 1)
                self.accept(entries)
            await asyncio.sleep(0)
            await self._drained()
            if not answer.more or not answer.kvs:
                break
            start = answer.kvs[-1].key + b"\0"
        if reached != head.index:
            raise Corrupt(
                f"entries are missing in etcd: after {reached}, up to {head.index}",
                remedy="keys under store.etcd.prefix were deleted; restore etcd from its backup",
            )

    def _on_event(self, event: Any) -> None:
        """Applies a watch event to the head, the leader, the snapshot pointer or the log entries."""
        keys, pair = self.keys, event.kv
        deleted = event.type == event.DELETE
        if pair.key == keys.head:
            if deleted:
                raise Corrupt("the head of the log was deleted from etcd", remedy="restore etcd from its backup")
            self.advance(Head.decode(pair.value, pair.mod_revision))
        elif pair.key == keys.leader:
            if deleted:
                self.on_leader_gone(pair.mod_revision)
            else:
                self.on_leader(pair.value.decode("utf-8", "replace"), pair.create_revision)
        elif pair.key == keys.snapshot and not deleted:
            pointer = SnapshotPointer.decode(pair.value)
            if pointer.index > self._seen_index:  # the log was restarted at a higher index (`consistency_check`)
                raise Compacted(f"a snapshot replaced the entries up to {pointer.index}")
            self.first_index = max(self.first_index, pointer.index + 1)
        elif pair.key.startswith(keys.log) and not deleted:
            first = keys.first_index(pair.key)
            if first > self._seen_index + 1:
                raise Compacted(f"entries before {first} were not seen")
            entries = decode_entries(pair.value, first_index=first)
            self._seen_index = max(self._seen_index, first + len(entries) - 1)
            self.accept(entries)

    def advance(self, head: Head) -> None:
        """Records a head that was seen in etcd, unless a newer head is known."""
        if head.revision > self.head.revision:
            self.head = head
            COMMIT_INDEX.value = head.index

    def accept(self, entries: Sequence[LogEntry]) -> None:
        """Queues committed entries to be applied, skipping those already applied."""
        applied = self.host.applied_index
        for entry in entries:
            if entry.index > applied:
                self._ready[entry.index] = entry
        if not self._draining:
            self._drain()

    def _drain(self) -> None:
        """Applies the queued entries in order, in time slices, and completes their waiters."""
        self._draining = False
        if self._failure.done():
            return
        began_s = self._loop.time()
        while (entry := self._ready.pop(self.host.applied_index + 1, None)) is not None:
            try:
                outcome = self.host.apply(entry)
            except Exception as error:
                log.exception("store.apply_bug", index=entry.index, term=entry.term)
                bug = Internal(f"applying entry {entry.index} failed: {error!r}", remedy="report this as a bug")
                self.fail(error if isinstance(error, CloudlessError) else bug)
                return
            self._outcomes[entry.index] = outcome
            for future in self._waiting.pop(entry.index, ()):
                if not future.done():
                    future.set_result(outcome)
            if self._ready and self._loop.time() - began_s > APPLY_SLICE_S:
                self._draining = True
                self._loop.call_soon(self._drain)
                return
        if self._ready:  # drop entries that a snapshot has covered meanwhile
            applied = self.host.applied_index
            self._ready = {index: entry for index, entry in self._ready.items() if index > applied}

    def _end_covered(self) -> None:
        """Fails the waiters of entries that a snapshot replaced: their results are unknown on this member."""
        applied = self.host.applied_index
        for index in [index for index in self._waiting if index <= applied]:
            for future in self._waiting.pop(index):
                if not future.done():
                    future.set_exception(_outcome_unknown(index))
                    future.exception()

    def outcome(self, index: int) -> asyncio.Future[Any]:
        """Returns a future for the result of applying the entry at `index`. It fails with Unavailable if a snapshot
        covered the entry or the result is no longer cached, and with the replica's error if the replica has failed."""
        future: asyncio.Future[Any] = self._loop.create_future()
        if index in self._outcomes:
            future.set_result(self._outcomes[index])
        elif index <= self.host.applied_index:
            future.set_exception(_outcome_unknown(index))
        elif (failure := self._failed_with()) is not None:
            future.set_exception(failure.copy())
        else:
            self._waiting.setdefault(index, []).append(future)
        return future

    async def applied(self, index: int) -> None:
        """Returns once this index is applied."""
        while self.host.applied_index < index:
            self._raise_failure()
            future = self.outcome(self.host.applied_index + 1)
            await asyncio.wait((future, self._failure), return_when=asyncio.FIRST_COMPLETED)
            if future.done() and not future.cancelled():
                future.exception()

    def fail(self, error: CloudlessError) -> None:
        """Stops applying entries and fails all waiters with `error`."""
        if not self._failure.done():
            self._failure.set_exception(error)
            self._failure.exception()
        waiting, self._waiting = self._waiting, {}
        for futures in waiting.values():
            for future in futures:
                if not future.done():
                    future.set_exception(error.copy())
                    future.exception()

    def _failed_with(self) -> CloudlessError | None:
        error = self._failure.exception() if self._failure.done() else None
        assert error is None or isinstance(error, CloudlessError)
        return error

    def _raise_failure(self) -> None:
        """Raises a copy of the follower's failure, and does nothing if it has none."""
        if (error := self._failed_with()) is not None:
            raise error.copy()


def _outcome_unknown(index: int) -> Unavailable:
    return Unavailable(
        f"the result of entry {index} is unknown",
        reason="OutcomeUnknown",
        remedy="retry the write with the same request id",
    )
