"""Commits writes in batches: one read barrier, one query and one log entry for all that are waiting.

Every outcome goes through the log, a refusal too, and leaves a receipt. A retry finds the receipt, or it conflicts with
the first attempt in apply, because both name the same keys. So at most one attempt of a request counts.
"""

import asyncio
import contextvars
import hashlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

import structlog
from google.protobuf.message import Message

from cloudless.api.v1 import convert, object_log_pb2
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.core.object_store import INLINE_BUDGET_BYTES
from cloudless.coordinator.storage.core.storage_nodes import holders
from cloudless.coordinator.storage.objects.commands import APPLIED, DIGEST_BYTES, STALE, ChangeObjects, ObjectChange
from cloudless.coordinator.storage.objects.draft import BatchContext, ObjectEdits
from cloudless.coordinator.storage.objects.refusals import refusal
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables.view import View
from cloudless.core.quick import replace
from cloudless.errors import CloudlessError, FailedPrecondition, Internal, ResourceExhausted
from cloudless.observe.counters import LoopCounter
from cloudless.resources.bucket.model import Bucket

log = structlog.get_logger(__name__)

CHANGES = LoopCounter(
    "cloudless_storage_metadata_changes_total",
    "Changes of object metadata that this coordinator proposed; a stale one is decided again.",
    ["result"],
    zeros=["applied", "refused", "stale"],
)

ACTOR: Final = "system/objects"
ENTRY_BYTES_MAX: Final = 900 * 2**10  # etcd takes little more than 1 MiB
BATCH_KEYS_MAX: Final = 512
WAITING_MAX: Final = 4096
ATTEMPTS_MAX: Final = 100
RETRY_WITHIN_S: Final = 600.0  # receipts are kept for longer


@dataclass(slots=True, eq=False)
class Write:
    """Describes a pending write. `bucket` authorizes it and returns its bucket. `decide` may read only the rows of
    `keys` and their uploads; it runs in another thread, and again after each conflict."""

    bucket: Callable[[State], Bucket]
    keys: Sequence[bytes]
    decide: Callable[[ObjectEdits], Message | None]
    request: bytes = b""  # a digest of the caller and its request id; empty: the write is never retried
    sent_s: float | None = None  # of a retry: when the request was first sent, by the store's timer
    attempts: int = 0
    outcome: asyncio.Future[bytes] = field(default_factory=lambda: asyncio.get_running_loop().create_future())

    def finish(self, outcome: bytes | CloudlessError) -> None:
        """Resolves the write's future with the response or the error, unless it is already done."""
        if self.outcome.done():
            return
        if isinstance(outcome, bytes):
            self.outcome.set_result(outcome)
        else:
            self.outcome.set_exception(outcome)


@dataclass(slots=True)
class _Item:
    write: Write
    bucket: Bucket
    digests: bytes
    overdue: bool  # its receipt may be gone
    decision: ObjectChange | bytes | CloudlessError | None = None  # None: it did not fit into the entry


class Committer:
    """Commits writes in batches, with one entry in flight. Use it only on the event loop."""

    def __init__(self, store: Store[State], *, inline_budget_bytes: int = INLINE_BUDGET_BYTES) -> None:
        self._store, self._inline_budget_bytes = store, inline_budget_bytes
        self._waiting: list[Write] = []
        self._task: asyncio.Task[None] | None = None

    async def commit(self, write: Write) -> bytes:
        """Commits a write and returns its encoded response. Raises a refusal, or what the store raises."""
        if len(self._waiting) >= WAITING_MAX:
            raise _slow_down("too many writes of objects are waiting")
        self._waiting.append(write)
        if self._task is None:
            # Without the caller's context: the entries belong neither to its audit record nor to its trace.
            self._task = asyncio.create_task(self._run(), name="object-commits", context=contextvars.Context())
        return await write.outcome

    async def _run(self) -> None:
        """Commits rounds of the waiting writes until none is left, and fails a round's writes on an error."""
        try:
            while self._waiting:
                writes, self._waiting = self._waiting, []
                try:
                    again = await self._round(writes)
                    self._waiting[:0] = again
                except Exception as error:
                    failure = error if isinstance(error, CloudlessError) else _bug(error)
                    for write in writes:
                        write.finish(failure.copy())
        finally:
            self._task = None

    async def _round(self, writes: list[Write]) -> list[Write]:
        """Decides and proposes one batch, and returns the writes that need another round."""
        store = self._store
        await store.read_barrier()
        snapshot = store.snapshot
        items = self._admit(writes, snapshot.state)
        context = BatchContext(store.now_ms(), snapshot.index, snapshot.state, holders(snapshot.state))
        read_index = await store.tables.read(lambda view: _decide_all(view, items, context)) if items else 0
        proposed = []
        for item in items:
            if isinstance(item.decision, ObjectChange):
                proposed.append((item.write, item.decision))
            elif item.decision is not None:
                item.write.finish(item.decision)
        if proposed:
            command = ChangeObjects(read_index, self._inline_budget_bytes, tuple(change for _, change in proposed))
            result = await store.propose(command, actor=ACTOR)
            for (write, change), verdict in zip(proposed, result.changed.split(","), strict=True):
                _settle(write, change, verdict)
        return [write for write in writes if not write.outcome.done()]

    def _admit(self, writes: list[Write], state: State) -> list[_Item]:
        """Returns the first writes that are authorized and have no key in common. Unauthorized ones are failed."""
        items: list[_Item] = []
        taken: set[bytes] = set()
        for write in writes:
            if len(taken) >= BATCH_KEYS_MAX:
                break
            if write.outcome.done():
                continue
            try:
                bucket = write.bucket(state)
            except CloudlessError as error:
                write.finish(error)
                continue
            digests = [_digest(bucket.uid, key) for key in write.keys]
            if taken.isdisjoint(digests):
                taken.update(digests)
                overdue = write.sent_s is not None and self._store.seconds() - write.sent_s > RETRY_WITHIN_S
                items.append(_Item(write, bucket, b"".join(digests), overdue))
        return items


def _settle(write: Write, change: ObjectChange, verdict: str) -> None:
    """Finishes a write by its verdict. A stale one stays pending for another attempt, up to `ATTEMPTS_MAX`."""
    if verdict == STALE:
        CHANGES.inc("stale")
        write.attempts += 1
        if write.attempts >= ATTEMPTS_MAX:
            write.finish(_slow_down("other writes keep changing this key"))
    else:
        CHANGES.inc("applied" if verdict == APPLIED else "refused")
        write.finish(change.response if verdict == APPLIED else refusal(verdict))


def _decide_all(view: View, items: Sequence[_Item], context: BatchContext) -> int:
    """Sets the decision of each item that fits into one entry, and returns the index of the rows that were read."""
    receipts = _receipts(view, [item.write.request for item in items])
    room = ENTRY_BYTES_MAX
    for item in items:
        decision = receipts.get(item.write.request)
        decided = _decide(view, item, context) if decision is None else decision
        if isinstance(decided, ObjectChange):
            size = len(convert.encode(decided, object_log_pb2.ObjectChange))
            if size > room < ENTRY_BYTES_MAX:
                break
            room -= size
        item.decision = decided
    return view.index


def _receipts(view: View, requests: list[bytes]) -> dict[bytes, bytes | CloudlessError]:
    """Returns the stored response or error of each of these requests that was already applied."""
    marks = 1 << (len(requests) - 1).bit_length()  # few different statements, so that they stay prepared
    rows = view.query(
        f"SELECT request, error, response FROM object_receipts WHERE request IN ({','.join('?' * marks)})",  # noqa: S608
        requests + [b""] * (marks - len(requests)),
    )
    return {request: refusal(error) if error else response for request, error, response in rows}


def _decide(view: View, item: _Item, context: BatchContext) -> ObjectChange | bytes | CloudlessError:
    """Runs a write's decision, and returns the change to propose, or else its immediate outcome."""
    write, bucket = item.write, item.bucket
    if item.overdue:
        return FailedPrecondition(
            "this request was first sent too long ago to tell whether it was done",
            reason="AnswerForgotten",
            remedy="check the object, and send a new request if needed",
        )
    draft = ObjectEdits(view, bucket, write.request, context)
    try:
        response = write.decide(draft)
    except CloudlessError as error:
        if not write.request:
            return error
        change = ObjectChange(error=error.reason)
    else:
        edits = draft.change()
        if edits is None and not write.request:
            return b""
        change = replace(edits or ObjectChange(), response=b"" if response is None else response.SerializeToString())
    return replace(
        change,
        request=write.request,
        digests=item.digests,
        namespace=bucket.metadata.namespace,
        bucket=bucket.metadata.name,
        bucket_revision=bucket.revision,
    )


def _digest(bucket_uid: int, key: bytes) -> bytes:
    """Returns the digest of a bucket's key. Every release must compute the same. A collision costs only a retry."""
    return hashlib.blake2b(bucket_uid.to_bytes(8) + key, digest_size=DIGEST_BYTES).digest()


def _bug(error: Exception) -> Internal:
    """Logs the exception, and returns the Internal error for the caller."""
    log.error("objects.commit_bug", exc_info=error)
    return Internal("committing object metadata failed", remedy="see the coordinator's log, and report this as a bug")


def _slow_down(cause: str) -> ResourceExhausted:
    return ResourceExhausted(cause, reason="SlowDown", remedy="retry with fewer concurrent requests")
