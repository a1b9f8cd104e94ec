"""Applies the commands of object metadata. Apply reads no rows: it checks that those the proposer read are current."""

import itertools
import operator
import struct
from collections.abc import Callable, Iterator
from typing import Any, Final

import msgspec

from cloudless.coordinator.access.core.quotas.limits import bucket_excess
from cloudless.coordinator.core.disk_table import DeleteRange, DeleteRow, PutRow, Row, RowChange
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.storage.core.object_store import (
    USAGE,
    ChangedKeys,
    ObjectLedger,
    inline_bytes_of,
    ledger_of,
    restored_since,
    set_ledger,
    usage_key,
    usage_of,
)
from cloudless.coordinator.storage.objects import tables
from cloudless.coordinator.storage.objects.commands import (
    APPLIED,
    DIGEST_BYTES,
    STALE,
    ChangeObjects,
    EmptyObjectTrash,
    ObjectChange,
    PackedBlob,
    PurgeBucketRows,
    SetExpiryTime,
)
from cloudless.coordinator.storage.objects.refusals import NAMESPACE_QUOTA
from cloudless.core.quick import replace
from cloudless.errors import Conflict, FailedPrecondition
from cloudless.resources.bucket.model import Bucket, is_internal
from cloudless.resources.bucket.usage import BucketUsage

WINDOW_ENTRIES: Final = 128
_TRASH_DIGEST: Final = bytes(DIGEST_BYTES)  # stands for the whole trash in the window
_columns: Final[Callable[[Any], Row]] = msgspec.structs.astuple


def ticket_expired(ticket: int, horizon: int) -> bool:
    """Returns whether a sweep may have deleted the copies that were stamped with this ticket."""
    return ticket < horizon


def changed_since(ledger: ObjectLedger, read_index: int) -> set[bytes] | None:
    """Returns the digests of the keys that changed after this entry; None if the window does not reach back so far."""
    if read_index < ledger.window_start:
        return None
    later = itertools.takewhile(lambda entry: entry.index > read_index, reversed(ledger.window))
    return {digest for entry in later for digest in _split(entry.digests)}


def change_objects(t: Transition, command: ChangeObjects) -> ApplyResult:
    """Applies each object change that is not stale or refused, and returns a verdict for each."""
    ledger = ledger_of(t.state)
    changed = changed_since(ledger, command.read_index)
    verdicts, touched, trash_numbers = [], [], itertools.count()
    for number, change in enumerate(command.changes):
        bucket = t.state.table(Bucket).get((change.namespace, change.bucket))
        digests = _split(change.digests)
        if changed is None or changed.intersection(digests) or not bucket or bucket.revision != change.bucket_revision:
            verdicts.append(STALE)
            continue
        changed.update(digests)
        touched.append(change.digests)
        error = change.error or _refusal(t.state, t.index, change, bucket, command.inline_budget_bytes)
        verdicts.append(error or APPLIED)
        if change.request:
            t.rows.append(PutRow(tables.RECEIPTS, (t.index, number, change.request, error, change.response)))
        if error:
            continue
        t.rows.extend(_row_changes(t.index, bucket.uid, change, trash_numbers))
        _add_usage(t, usage_of(t.state, bucket), change.usage)
        if change.part is not None or (change.blob is not None and change.blob.nodes):
            ledger = replace(ledger, references_index=t.index)
    if t.rows:
        set_ledger(t, _with_keys(ledger, t.index, b"".join(touched)))
    return t.accepted(",".join(verdicts))


def _refusal(state: State, index: int, change: ObjectChange, bucket: Bucket, inline_budget_bytes: int) -> str:
    """Returns the reason to refuse a change (a quota, an expired ticket, the inline budget); empty if none."""
    blob, added, quota_bytes = change.blob, change.usage, bucket.spec.quota_bytes
    if quota_bytes and added.size_bytes > 0 and usage_of(state, bucket).size_bytes + added.size_bytes > quota_bytes:
        return "QuotaExceeded"
    if bucket_excess(state, change.namespace, more_bytes=added.size_bytes) and not is_internal(change.bucket):
        return NAMESPACE_QUOTA
    horizon = ledger_of(state).horizon
    if blob is not None and blob.nodes and (ticket_expired(blob.ticket, horizon) or restored_since(blob.ticket, index)):
        return "TicketExpired"
    if added.inline_bytes > 0 and inline_bytes_of(state) + added.inline_bytes > inline_budget_bytes:
        return "InlineRefused"
    return ""


def _row_changes(index: int, uid: int, change: ObjectChange, trash_numbers: Iterator[int]) -> Iterator[RowChange]:
    """Yields the row deletions and insertions that apply one object change to the tables."""
    for old in change.removed_versions:
        if old.visible:
            yield DeleteRow(tables.OBJECTS, (uid, old.key))
        else:
            yield DeleteRow(tables.VERSIONS, (uid, old.key, old.rank))
    for version in change.versions:
        yield PutRow(tables.OBJECTS if version.visible else tables.VERSIONS, (uid, *_columns(version)))
    if change.started_upload is not None:
        yield PutRow(tables.UPLOADS, (uid, *_columns(change.started_upload)))
    if (ended := change.ended_upload) is not None:
        yield DeleteRow(tables.UPLOADS, (uid, ended.key, ended.data))
        for placed in change.layout:
            yield PutRow(tables.LAYOUT, (uid, ended.data, placed.start, placed.part))
    if (part := change.part) is not None:
        # Nobody reads the parts of an incomplete upload, so a replaced one needs no time in the trash.
        yield DeleteRange(tables.EXTENTS, (uid, part.data, part.part), (uid, part.data, part.part + 1))
        yield PutRow(tables.PARTS, (uid, *_columns(part)))
    if change.blob is not None:
        yield from _blob_rows(index, uid, change.blob)
    for gone in change.trash:
        yield PutRow(tables.TRASH, (index, next(trash_numbers), uid, *_columns(gone)))
        if gone.last_part:
            yield DeleteRange(tables.PARTS, (uid, gone.data, gone.first_part), (uid, gone.data, gone.last_part + 1))


def _blob_rows(index: int, uid: int, blob: PackedBlob) -> Iterator[RowChange]:
    """Yields the rows for the blob's extents, and for each holder's copy of their chunks."""
    start = 0
    for extent in blob.extents:
        chunk, stored_size = extent.chunk, extent.stored_size
        yield PutRow(tables.EXTENTS, (uid, blob.data, blob.part, start, extent.size, chunk, stored_size, extent.inline))
        start += extent.size
        for (position,) in struct.iter_unpack(">H", extent.holders):
            yield PutRow(tables.COPIES, (chunk, tables.WHOLE, blob.nodes[position], chunk, stored_size, index, 0))


def empty_trash(t: Transition, command: EmptyObjectTrash) -> ApplyResult:
    """Deletes the extents and trash rows of released data, and old receipts."""
    ledger = ledger_of(t.state)
    changed = changed_since(ledger, command.read_index)
    if changed is None or _TRASH_DIGEST in changed:  # inline bytes would be subtracted twice
        raise Conflict("the trash has changed since it was read", reason=STALE)
    for release in command.releases:
        trash, stop = release.trash, release.through_part + 1
        of_data = (trash.bucket, trash.data)
        t.rows.append(DeleteRange(tables.EXTENTS, (*of_data, trash.first_part), (*of_data, stop)))
        if release.through_part == trash.last_part:
            t.rows.append(DeleteRow(tables.TRASH, (trash.entry, trash.number)))
        if trash.first_part == 0 < trash.last_part:
            t.rows.append(DeleteRange(tables.LAYOUT, of_data, (trash.bucket, trash.data + b"\0")))
        if release.inline_bytes and (usage := t.state.table(BucketUsage).get(usage_key(trash.bucket))):
            _add_usage(t, usage, BucketUsage(inline_bytes=-release.inline_bytes))
    if command.receipts_through:
        t.rows.append(DeleteRange(tables.RECEIPTS, stop=(command.receipts_through + 1,)))
    if command.releases:
        set_ledger(t, _with_keys(replace(ledger, references_index=t.index), t.index, _TRASH_DIGEST))
    return t.accepted("deleted")


def purge_bucket_rows(t: Transition, command: PurgeBucketRows) -> ApplyResult:
    """Deletes a limited number of a deleted bucket's rows from each table, and finally its usage."""
    uid, usages = command.bucket_uid, t.state.table(BucketUsage)
    if any(bucket.uid == uid for bucket in t.state.table(Bucket).values()):
        raise FailedPrecondition(f"the bucket with uid {uid} is not deleted", reason="BucketExists")
    if usage_key(uid) not in usages:
        return t.accepted("unchanged")
    t.rows.extend(DeleteRange(table, (uid,), (uid + 1,), command.limit) for table in tables.OF_BUCKETS)
    set_ledger(t, replace(ledger_of(t.state), references_index=t.index))
    if command.last:
        t.rewrite(USAGE, usages.delete(usage_key(uid)))
    return t.accepted("deleted")


def set_expiry_time(t: Transition, command: SetExpiryTime) -> ApplyResult:
    """Stores in the ledger the time up to which the clock is trusted for expiry."""
    set_ledger(t, replace(ledger_of(t.state), expiry_time_ms=command.time_ms))
    return t.accepted("updated")


def _add_usage(t: Transition, usage: BucketUsage, added: BucketUsage) -> None:
    """Adds `added` to the bucket's usage counters, and stores the total."""
    total = BucketUsage(usage.bucket_uid, *map(operator.add, _columns(usage)[1:], _columns(added)[1:]))
    t.rewrite(USAGE, t.state.table(BucketUsage).set(usage_key(usage.bucket_uid), total))


def _with_keys(ledger: ObjectLedger, index: int, digests: bytes) -> ObjectLedger:
    """Returns the ledger with this entry's changed keys added to its window, dropping the oldest if it is full."""
    window = (*ledger.window, ChangedKeys(index, digests))
    if len(window) <= WINDOW_ENTRIES:
        return replace(ledger, window=window)
    return replace(ledger, window=window[1:], window_start=window[0].index)


def _split(digests: bytes) -> list[bytes]:
    """Splits concatenated digests into a list."""
    return [digests[at : at + DIGEST_BYTES] for at in range(0, len(digests), DIGEST_BYTES)]
