"""Implements the engine for an existing etcd (3.4 or later), which stores the log, snapshots and the leader key.

Any member can append, with a compare-and-swap transaction on the log head; entries proposed meanwhile are batched into
the next transaction. Every member follows the log with a watch and applies it. The local disk holds only the applied
index (`consistency_check`) and the on-disk tables (`table_parts`). The log depends on etcd's quorum, not on the number
of coordinators.
"""

import asyncio
import contextlib
import zlib
from collections.abc import Callable
from typing import Any, Final

import structlog

from cloudless.aio.tasks import cancel_all
from cloudless.aio.waiting import outcome, wait_for_event
from cloudless.coordinator.engine.interface import (
    Committed,
    EngineDependencies,
    EngineStatus,
    MemberStatus,
    StateHost,
    purge_incomplete,
)
from cloudless.coordinator.engine.single import COMMIT_SECONDS, STATE
from cloudless.coordinator.etcd.appender import Appender, no_longer_leads, store_closed
from cloudless.coordinator.etcd.client import EtcdClient
from cloudless.coordinator.etcd.compaction import Compactor
from cloudless.coordinator.etcd.consistency_check import FabricIdentity, IndexFile, check_consistency
from cloudless.coordinator.etcd.layout import ENTRY_BYTES_MAX, Head, Keys, SnapshotPointer
from cloudless.coordinator.etcd.leadership import Leadership
from cloudless.coordinator.etcd.replica import LogFollower
from cloudless.coordinator.etcd.snapshots import store_snapshot
from cloudless.coordinator.etcd.table_parts import TableTransfer
from cloudless.coordinator.wal.snapshots import StoredSnapshot
from cloudless.errors import CloudlessError, Compacted, Internal, InvalidArgument, PermissionDenied

log = structlog.get_logger(__name__)

CLOSE_S: Final = 2.0
NOTE_S: Final = 60.0
# Entries kept before the snapshot, so that a member that lags briefly can catch up without loading it.
TRAILING_ENTRIES: Final = 2_000


async def open_etcd(
    parts: EngineDependencies,
    host: StateHost,
    *,
    client: EtcdClient | None = None,
    fabric: FabricIdentity | None = None,
) -> EtcdEngine:
    """Opens the etcd engine, as an `OpenEngine`. The engine takes ownership of `client`, which is created from the
    settings if not given. The log must belong to `fabric`; None skips that check.

    Raises Unavailable when etcd does not answer, Corrupt for keys that are not the engine's, InvalidArgument, and the
    errors of `consistency_check.check_consistency`.
    """
    client = client or EtcdClient(parts.config.etcd)
    try:
        note = await parts.run_blocking(lambda: IndexFile(parts.filesystem, parts.directory))
        if fabric is not None:
            keys = Keys(parts.config.etcd.prefix)
            await client.at_any(lambda: check_consistency(client, keys, parts, fabric, note))
        engine = EtcdEngine(parts, host, client, note)
        await engine._open()
    except BaseException:
        await client.close()
        raise
    return engine


class EtcdEngine:
    """Implements `ConsensusEngine` on etcd. Created by `open_etcd`."""

    def __init__(self, parts: EngineDependencies, host: StateHost, client: EtcdClient, note: IndexFile) -> None:
        self._parts = parts
        self._host = host
        self._client = client
        self._note = note
        self._loop = asyncio.get_running_loop()
        self._keys = keys = Keys(parts.config.etcd.prefix)
        self._listeners: list[Callable[[bool], None]] = []
        self._told = False
        self._leadership = Leadership(
            client,
            keys,
            parts.member,
            ttl_ms=parts.config.etcd.lease_ttl_ms,
            catch_up=self.read_index,
            on_change=self._tell,
        )
        self._replica = LogFollower(
            client,
            keys,
            host,
            on_leader=self._leadership.seen,
            on_leader_gone=self._leadership.gone,
            tables=TableTransfer.of(parts),
        )
        self._appender = Appender(client, keys, self._replica, self._leadership)
        self._reading: asyncio.Future[int] | None = None  # the read that new callers can still share
        self._readings: set[asyncio.Future[int]] = set()  # all reads in flight
        self._tasks: list[asyncio.Task[None]] = []
        self._campaign: asyncio.Task[None] | None = None
        self._compactor = Compactor(client)
        self._purging = False
        self._closed = False
        self._failure: CloudlessError | None = None
        self._show_role()

    async def _open(self) -> None:
        """Loads the log from etcd, and starts the follow, append, note and campaign tasks."""
        await self._client.at_any(self._replica.load)
        self._tasks = [
            self._loop.create_task(self._run(self._replica.follow), name="etcd-follow"),
            self._loop.create_task(self._run(self._appender.run), name="etcd-append"),
            self._loop.create_task(self._run(self._take_notes), name="etcd-note"),
        ]
        self._campaign = self._loop.create_task(self._run(self._leadership.run), name="etcd-campaign")

    async def _run(self, work: Callable[[], object]) -> None:
        """Runs a background task, and fails the engine if it raises."""
        try:
            await work()  # type: ignore[misc]
        except CloudlessError as error:
            self._fail(error)
        except Exception as error:
            log.exception("etcd.bug")
            self._fail(Internal(f"bug in the etcd engine: {error!r}", remedy="restart, and report this"))

    async def _take_notes(self) -> None:
        """Periodically writes the applied index to disk."""
        while True:
            await self._write_note()
            await asyncio.sleep(NOTE_S)

    async def _write_note(self) -> None:
        """Writes the applied index to disk."""
        index = self._host.applied_index
        await self._parts.run_blocking(lambda: self._note.write(index))

    @property
    def term(self) -> int:
        return self._leadership.term or max(self._leadership.holder_term, self._host.applied_term)

    @property
    def leading(self) -> bool:
        return self._failure is None and not self._closed and self._leadership.leading

    @property
    def failure(self) -> CloudlessError | None:
        return self._failure

    def on_leadership(self, listener: Callable[[bool], None]) -> None:
        """Registers a leadership listener, and calls it at once with the current state."""
        self._listeners.append(listener)
        listener(self._told)

    def _tell(self) -> None:
        """Notifies the listeners if this member has gained or lost leadership."""
        leads = self._leadership.term > 0
        if leads == self._told:
            return
        self._told = leads
        self._show_role()
        for listener in list(self._listeners):
            listener(leads)

    def _show_role(self) -> None:
        """Sets the metrics of this member's role."""
        STATE.labels("leader").set(self._told)
        STATE.labels("follower").set(not self._told)

    async def propose(self, data: bytes, *, term: int | None = None) -> Committed:
        """Appends the entry through etcd and waits for its result; with a term, only while leading in it."""
        if self._failure is not None:
            raise self._failure.copy()
        if self._closed:
            raise store_closed()
        if len(data) > ENTRY_BYTES_MAX:
            raise InvalidArgument(
                f"an entry has {len(data)} bytes; the limit with etcd is {ENTRY_BYTES_MAX}", reason="TooLarge"
            )
        if term is not None and (not self.leading or self._leadership.term != term):
            raise no_longer_leads(term)
        began_s = self._parts.seconds()
        committed = await self._appender.append(data, term)
        COMMIT_SECONDS.observe(self._parts.seconds() - began_s)
        return committed

    async def read_index(self) -> int:
        """Returns the log head's index once it is applied here. Callers in the same event loop iteration share one
        read. A read that was already sent is never shared."""
        if self._failure is not None:
            raise self._failure.copy()
        if self._closed:
            raise store_closed()
        reading = self._reading
        if reading is None:
            reading = self._reading = asyncio.ensure_future(self._read_index())
            self._readings.add(reading)
            reading.add_done_callback(self._readings.discard)
        try:
            return await outcome(reading)
        except asyncio.CancelledError:
            if reading.cancelled():  # cancelled by `close`, not by the caller
                raise store_closed() from None
            raise

    async def _read_index(self) -> int:
        """Reads the log's head from etcd, waits until it is applied here, and returns its index."""
        await asyncio.sleep(0)  # let callers in this loop iteration join
        self._reading = None
        answer = await self._client.at_any(lambda: self._client.range(self._keys.head))
        head = Head.decode(answer.kvs[0].value, answer.kvs[0].mod_revision) if answer.kvs else Head()
        await self._replica.applied(head.index)
        return head.index

    @property
    def leader(self) -> str:
        """Returns the leader's id, or "" once etcd has been unreachable for the lease TTL: its lease may have
        expired."""
        away = self._replica.silent_s * 1000 > self._parts.config.etcd.lease_ttl_ms
        return "" if away and not self._leadership.elected else self._leadership.holder

    def status(self) -> EngineStatus:
        applied = self._host.applied_index
        return EngineStatus(
            engine="etcd",
            member=self._parts.member,
            role="leader" if self.leading else "follower",
            leader=self.leader,
            term=self.term,
            commit_index=max(self._replica.head.index, applied),
            applied_index=applied,
            first_index=self._replica.first_index,
            last_index=max(self._replica.head.index, applied),
            members=(MemberStatus(self._parts.member, leader=self.leading, match_index=applied, contact_age_ms=0),),
        )

    async def close(self) -> None:
        """Lets pending writes finish briefly, cancels all tasks, saves the applied index, and disconnects."""
        if self._closed:
            return
        self._closed = True
        self._appender.stop()
        await wait_for_event(self._appender.idle, CLOSE_S)
        running: list[asyncio.Future[Any]] = [
            *self._tasks,
            *filter(None, (self._campaign,)),
            *self._readings,
            *self._compactor.tasks,
        ]
        await cancel_all(running)
        self._appender.refuse_waiting(store_closed())
        self._replica.fail(store_closed())
        await self._write_note()
        await self._client.close()

    def _fail(self, error: CloudlessError) -> None:
        """Records the first failure, stops campaigning and writing, fails all waiters, and notifies."""
        if self._failure is not None:
            return
        self._failure = error
        log.critical("store.failed", cause=str(error))
        if self._campaign is not None:
            self._campaign.cancel()
        self._replica.fail(error)
        self._appender.stop()
        self._appender.refuse_waiting(error)
        self._parts.on_failure(error)

    async def save_snapshot(self, snapshot: StoredSnapshot) -> tuple[int, int]:
        """Stores a snapshot in etcd, and returns its size and the number of keys removed. Only the leader does so."""
        if not self.leading:
            return 0, 0
        term = self._leadership.term
        checksum = await self._parts.run_blocking(lambda: zlib.crc32(snapshot.body))
        size, removed, revision = await store_snapshot(
            self._client,
            self._keys,
            snapshot,
            term=term,
            crc32=checksum,
            nonce=f"{self._parts.random_bits(32):08x}",
            trailing=0 if self._purging else TRAILING_ENTRIES,
            tables=TableTransfer.of(self._parts),
        )
        if revision and self._parts.config.etcd.compact:
            self._compactor.replaced(revision)
        return size, removed

    def begin_purge(self) -> None:
        self._purging = True

    async def finish_purge(self, index: int) -> tuple[str, ...]:
        """Verifies the purge up to `index`, compacts etcd if allowed, and returns what the operator must still remove.
        Only the leader's snapshots remove anything."""
        self._purging = False
        client, keys = self._client, self._keys
        stored = (await client.range(keys.snapshot)).kvs
        pointer = SnapshotPointer.decode(stored[0].value) if stored else None
        if pointer is None or pointer.index < index:
            raise purge_incomplete(index)
        parts = await client.range(keys.snapshots, keys.parts(pointer), limit=1)
        entries = await client.range(keys.log, keys.entries(index + 1), limit=1)
        if parts.kvs or entries.kvs:
            raise purge_incomplete(index)
        revision = entries.header.revision
        with contextlib.suppress(PermissionDenied):
            if self._parts.config.etcd.compact:
                with contextlib.suppress(Compacted):
                    await client.compact(revision)
                return ("etcd's own files (run `etcdctl defrag`; its write-ahead log expires by itself)",)
        return (f"etcd's history and files (run `etcdctl compact {revision}` and `etcdctl defrag`)",)
