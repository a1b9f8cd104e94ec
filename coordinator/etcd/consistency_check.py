"""Checks that the log in etcd belongs to this fabric and contains everything that this coordinator has seen.

The key `PREFIX fabric` identifies the log's owner. The coordinator keeps its applied index in a local file, so that its
next start detects an etcd that was emptied or rolled back. After a rollback, the fabric continues at an index far above
any index that agents and clients have seen, as it does after a restore (ADR 0012). A restored backup becomes the start
of an empty log.
"""

import functools
import json
import zlib
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import structlog

from cloudless.coordinator.engine.interface import EngineDependencies
from cloudless.coordinator.etcd.client import EtcdClient, get, if_created_at, put
from cloudless.coordinator.etcd.layout import Head, Keys
from cloudless.coordinator.etcd.replica import LogFollower
from cloudless.coordinator.etcd.snapshots import begin_with
from cloudless.coordinator.etcd.table_parts import TableTransfer
from cloudless.coordinator.tables.tables import Tables
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.wal.files import Filesystem
from cloudless.coordinator.wal.machine import Machine, TableMachine
from cloudless.coordinator.wal.record import LogEntry, is_internal
from cloudless.coordinator.wal.snapshots import Snapshots, StoredSnapshot
from cloudless.errors import Corrupt, InvalidArgument, Unavailable

REVISION_GAP: Final = 1_000_000_000
_ATTEMPTS: Final = 20
_FILE: Final = "etcd.json"

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class FabricIdentity:
    """Identifies a fabric. `name` is unique, and the same on all its coordinators. `begun` is set if this coordinator
    knows that the fabric has a log."""

    name: str
    machine: Machine[Any]
    begun: bool


class IndexFile:
    """Stores the coordinator's applied index on its local disk. `index` is 0 if there is no file. Blocks."""

    def __init__(self, filesystem: Filesystem, directory: Path) -> None:
        """Reads the last applied index from the file, or uses 0 if it is missing or unreadable."""
        self._filesystem = filesystem
        self._path = directory / _FILE
        self.index = 0
        try:
            self.index = int(json.loads(filesystem.read(self._path))["applied"])
        except (OSError, ValueError, KeyError, TypeError) as error:
            if not isinstance(error, FileNotFoundError):
                log.warning("etcd.note_unreadable", file=str(self._path), cause=str(error))

    def write(self, index: int) -> None:
        """Stores a higher index. Only logs disk errors: the log is in etcd, so a bad disk must not stop the
        coordinator."""
        if index <= self.index:
            return
        temporary = self._path.with_suffix(".tmp")
        try:
            file = self._filesystem.open_append(temporary)
            try:
                file.truncate(0)
                file.append(json.dumps({"applied": index}).encode())
                file.sync()
            finally:
                file.close()
            self._filesystem.rename(temporary, self._path)
            self._filesystem.fsync_dir(self._path.parent)
        except OSError as error:
            log.warning("etcd.note_not_written", file=str(self._path), cause=str(error))
        else:
            self.index = index


async def check_consistency(
    client: EtcdClient, keys: Keys, parts: EngineDependencies, fabric: FabricIdentity, note: IndexFile
) -> None:
    """Returns once etcd holds a log that this coordinator can follow.

    Raises InvalidArgument: WrongFabric (the log belongs to another fabric), WrongEngine (this coordinator's log is on
    its disk), PrefixNotEmpty (a backup was to be restored); Corrupt (LogMissing); DiskFull, Unavailable.
    """
    restored = None if fabric.begun or note.index else await parts.run_blocking(lambda: _restored(parts))
    # The index file is written only periodically; the table file may have rows of later entries.
    seen = max(note.index, parts.tables.file.index if parts.tables and restored is None else 0)
    for _ in range(_ATTEMPTS):
        answer = await client.txn([], [get(keys.fabric), get(keys.head)])
        owners, heads = (response.response_range.kvs for response in answer.responses)
        head = Head.decode(heads[0].value, heads[0].mod_revision) if heads else Head()
        if owners and owners[0].value != fabric.name.encode():
            raise InvalidArgument(
                f"the keys under {keys.prefix.decode()} in etcd belong to another fabric",
                reason="WrongFabric",
                remedy="give each fabric its own store.etcd.prefix; a coordinator that lost its data directory "
                "rejoins with a token from `cloudlessctl cluster add`",
            )
        if not heads and (seen or (fabric.begun and not owners)):
            raise _missing(keys, parts)
        if restored is not None and heads:
            raise InvalidArgument(
                f"cannot restore the backup: etcd already has a log under {keys.prefix.decode()}",
                reason="PrefixNotEmpty",
                remedy="set store.etcd.prefix to one that is not in use; or stop all coordinators and delete those "
                f"keys (`etcdctl del --prefix {keys.prefix.decode()}`)",
            )
        if not owners:
            await client.txn([if_created_at(keys.fabric, 0)], [put(keys.fabric, fabric.name.encode())])
        elif restored is not None:
            if await _begin(client, keys, parts, restored, head):
                await parts.run_blocking(functools.partial(note.write, restored.index))
                restored = None
        elif head.index < seen:
            log.warning("etcd.put_back", index=head.index, seen=seen, continues_at=seen + REVISION_GAP)
            await _renumber(client, keys, parts, fabric, head, seen + REVISION_GAP)
        else:
            return
    raise Unavailable(
        "other coordinators are still writing to a log that is older than the one this coordinator has seen",
        reason="EtcdPutBack",
        remedy="stop them until this one has started",
    )


def _missing(keys: Keys, parts: EngineDependencies) -> Corrupt | InvalidArgument:
    """Returns the error for a log that etcd lacks: WrongEngine if it is on the local disk, else LogMissing."""
    if _has_local_log(parts):
        return InvalidArgument(
            f"store.engine is etcd, but the log of this coordinator is on its disk ({parts.directory})",
            reason="WrongEngine",
            remedy="set store.engine to its previous value; to move to etcd, take a backup "
            "(`cloudlessctl backup save-fabric`) and restore it into an empty data directory",
        )
    return Corrupt(
        f"etcd has no log under {keys.prefix.decode()}, but this fabric had one",
        reason="LogMissing",
        remedy="check store.etcd.endpoints and store.etcd.prefix; if etcd lost its data, restore it from its backup",
    )


def _has_local_log(parts: EngineDependencies) -> bool:
    return any(name.endswith(".wal") for name in parts.filesystem.list_names(parts.directory / "wal"))


def _restored(parts: EngineDependencies) -> StoredSnapshot | None:
    """Returns the snapshot that `backup.restore` wrote for the first start, if any."""
    return next(Snapshots(parts.filesystem, parts.directory / "snapshots").good(), None)


async def _begin(
    client: EtcdClient, keys: Keys, parts: EngineDependencies, snapshot: StoredSnapshot, head: Head
) -> bool:
    """Starts the log from `snapshot`. Returns False if another coordinator wrote first."""
    checksum = await parts.run_blocking(lambda: zlib.crc32(snapshot.body))
    nonce = f"{parts.random_bits(32):08x}"
    tables = TableTransfer.of(parts)
    if not await begin_with(client, keys, snapshot, head=head, crc32=checksum, nonce=nonce, tables=tables):
        return False
    log.info("etcd.log_begun", index=snapshot.index, bytes=len(snapshot.body))
    return True


async def _renumber(
    client: EtcdClient, keys: Keys, parts: EngineDependencies, fabric: FabricIdentity, head: Head, index: int
) -> None:
    """Restarts the log from the state in etcd, at an index higher than any seen so far.

    The members' table files hold rows of the lost entries. The tables are therefore rebuilt from etcd, and marked with
    that index, so that every member replaces its file.
    """
    own = parts.tables
    rebuilt = own and Tables(
        own.file.scratch(), run_writer=parts.run_blocking, run_reader=parts.run_blocking, on_failure=parts.on_failure
    )
    parts = replace(parts, tables=rebuilt)
    try:
        host = _Reader(fabric.machine, rebuilt)
        await LogFollower(
            client,
            keys,
            host,
            on_leader=lambda *_: None,
            on_leader_gone=lambda _: None,
            tables=TableTransfer.of(parts),
        ).load()
        if own is not None and rebuilt is not None and (own.file.index or host.rows_index):
            rebuilt.add(index, (), 0)
            await rebuilt.sync()
            if await rebuilt.read(View.used_bytes) > parts.config.etcd.tables_limit_bytes:
                raise _tables_lost()
        body = await parts.run_blocking(lambda: fabric.machine.encode(host.state, index=index, term=host.applied_term))
        await _begin(client, keys, parts, StoredSnapshot(index, host.applied_term, body), head)
    finally:
        if rebuilt is not None:
            await rebuilt.close()
            rebuilt.file.remove(rebuilt.file.path)


def _tables_lost() -> Corrupt:
    return Corrupt(
        "etcd was rolled back, and the on-disk tables of its state are larger than store.etcd.tables_limit",
        reason="TablesBehind",
        remedy="start a new cluster from a backup made by `cloudlessctl backup save-fabric`",
    )


class _Reader:
    """Implements a minimal `StateHost` with only a state and tables."""

    def __init__(self, machine: Machine[object], tables: Tables | None) -> None:
        self._tables = tables
        self._machine = machine
        self.state = machine.empty()
        self.applied_index = 0
        self.applied_term = 0

    @property
    def rows_index(self) -> int:
        return self._machine.rows_index(self.state) if isinstance(self._machine, TableMachine) else 0

    def apply(self, entry: LogEntry) -> None:
        """Applies the entry to this reader's own state and tables, and advances its index."""
        if not is_internal(entry.data):
            applied = self._machine.apply(self.state, entry.data, index=entry.index, term=entry.term)
            self.state = applied.state
            if self._tables is not None and (rows := getattr(applied, "rows", ())):
                self._tables.add(entry.index, rows, len(entry.data))
        self.applied_index, self.applied_term = entry.index, entry.term

    def load(self, body: bytes) -> tuple[int, int]:
        """Replaces the state with a snapshot's and returns its index and term; raises if tables are behind."""
        self.state, self.applied_index, self.applied_term = self._machine.decode(body)
        if self._tables is not None and self._tables.file.index < self.rows_index:
            raise _tables_lost()
        return self.applied_index, self.applied_term

    async def install(self, body: bytes) -> tuple[int, int]:
        return self.load(body)
