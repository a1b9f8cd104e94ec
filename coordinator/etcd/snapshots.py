"""Stores a snapshot in etcd: first its parts, then one transaction that points to it and deletes the covered log."""

from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from typing import TYPE_CHECKING

import structlog

from cloudless.coordinator.etcd.client import EtcdClient, after_prefix, delete, if_created_at, if_modified_at, put
from cloudless.coordinator.etcd.layout import PART_BYTES, Head, Keys, SnapshotPointer
from cloudless.coordinator.etcd.table_parts import TableTransfer
from cloudless.coordinator.wal.snapshots import StoredSnapshot
from cloudless.errors import Unavailable

if TYPE_CHECKING:
    from cloudless.coordinator.etcd.api import rpc_pb2

log = structlog.get_logger(__name__)


async def store_snapshot(
    client: EtcdClient,
    keys: Keys,
    snapshot: StoredSnapshot,
    *,
    term: int,
    crc32: int,
    nonce: str,
    trailing: int,
    tables: TableTransfer | None = None,
) -> tuple[int, int, int]:
    """Stores a snapshot as the leader of `term`, keeping `trailing` entries before it in the log.

    Returns the bytes stored, the number of log keys removed, and etcd's new revision. Returns three zeros if etcd
    already has a snapshot at least as new: the entries after an older one may be gone.

    Raises DiskFull, and Unavailable (LeadershipLost: another member is now the leader).
    """
    stored = (await client.range(keys.snapshot)).kvs
    if stored and SnapshotPointer.decode(stored[0].value).index >= snapshot.index:
        log.info("etcd.snapshot_superseded", index=snapshot.index)
        return 0, 0, 0
    unchanged = [
        if_created_at(keys.leader, term),
        if_modified_at(keys.snapshot, stored[0].mod_revision if stored else 0),
    ]
    pointer = await _store_parts(client, keys, snapshot, unchanged, tables, crc32=crc32, nonce=nonce)
    if pointer is None:
        raise _superseded()
    keep_from = max(1, snapshot.index - trailing)
    last_dropped = await client.range(keys.log, keys.entries(keep_from), limit=1, newest_first=True)
    operations = [put(keys.snapshot, pointer.encode())]
    if last_dropped.kvs:  # keep this batch: it may extend past `keep_from`
        operations.append(delete(keys.log, last_dropped.kvs[0].key))
    answer = await client.txn(unchanged, operations)
    if not answer.succeeded:
        raise _superseded()
    removed = answer.responses[1].response_delete_range.deleted if last_dropped.kvs else 0
    await client.delete(keys.snapshots, keys.parts(pointer))  # older snapshots sort before this snapshot's keys
    return len(snapshot.body), int(removed), int(answer.header.revision)


async def begin_with(
    client: EtcdClient,
    keys: Keys,
    snapshot: StoredSnapshot,
    *,
    head: Head,
    crc32: int,
    nonce: str,
    tables: TableTransfer | None = None,
) -> bool:
    """Replaces the whole log with a snapshot; the next entry follows it directly. Returns False, changing nothing, if
    `head` is no longer the newest entry. Raises DiskFull, Unavailable."""
    unchanged = [if_modified_at(keys.head, head.revision)]
    pointer = await _store_parts(client, keys, snapshot, unchanged, tables, crc32=crc32, nonce=nonce)
    if pointer is None:
        return False
    operations = [
        put(keys.snapshot, pointer.encode()),
        put(keys.head, Head(snapshot.index, snapshot.term).encode()),
        delete(keys.log, after_prefix(keys.log)),
    ]
    if not (await client.txn(unchanged, operations)).succeeded:
        return False
    await client.delete(keys.snapshots, keys.parts(pointer))
    return True


async def _store_parts(
    client: EtcdClient,
    keys: Keys,
    snapshot: StoredSnapshot,
    unchanged: Sequence[rpc_pb2.Compare],
    tables: TableTransfer | None,
    *,
    crc32: int,
    nonce: str,
) -> SnapshotPointer | None:
    """Writes the snapshot's body and tables in parts, and returns their pointer; None if an `unchanged` condition
    fails."""
    parts = [snapshot.body[at : at + PART_BYTES] for at in range(0, len(snapshot.body), PART_BYTES)]
    pointer = SnapshotPointer(snapshot.index, snapshot.term, len(parts), len(snapshot.body), crc32, nonce)
    for number, part in enumerate(parts):
        if not (await client.txn(unchanged, [put(keys.part(pointer, number), part)])).succeeded:
            return None
    async with nullcontext() if tables is None else tables.copied() as copy:
        if tables is None or copy is None:
            return pointer
        number = 0
        async for part in tables.parts(copy):
            if not (await client.txn(unchanged, [put(keys.table_part(pointer, number), part)])).succeeded:
                return None
            number += 1
        return replace(pointer, tables_index=copy.index, tables_length=copy.size_bytes, tables_crc32=copy.crc32)


def _superseded() -> Unavailable:
    return Unavailable("another coordinator is now the leader", reason="LeadershipLost")
