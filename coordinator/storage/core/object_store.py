"""Keeps what the in-memory state knows of the objects in the on-disk tables: usage, the collection horizon, and the
keys that changed last (ADR 0046). These records change without revisions, events or watch batches."""

from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen, replace
from cloudless.core.spec import Metadata
from cloudless.resources.bucket.model import Bucket
from cloudless.resources.bucket.usage import BucketUsage

INLINE_OBJECT_BYTES_MAX: Final = 4096  # of plaintext
INLINE_BUDGET_BYTES: Final = 64 * 2**20  # of the whole fabric: every coordinator and every backup holds all of it
_INLINE_MARGIN_BYTES: Final = 2**20
# A restore skips at least this many log indexes (`backup.restore.REVISION_GAP`). Reading it from the index leaves no
# moment at which a restored fabric runs without knowing of the restore.
RESTORE_GAP: Final = 1_000_000_000


@quick_frozen
class ChangedKeys:
    index: int = 0
    digests: bytes = b""  # joined, of the keys that this entry changed


@quick_frozen
class ObjectLedger:
    horizon: int = 0  # a blob with a lower ticket is refused; never falls
    references_index: int = 0  # the last entry that added or removed references to chunks
    window_start: int = 0  # `window` has every entry after this index that changed a key
    window: tuple[ChangedKeys, ...] = ()  # oldest first
    expiry_time_ms: int = 0  # up to which expiry rules have trusted the clock; 0: no bucket has rules


_NAME: Final = Metadata("objects", "")
_KEY: Final = ("", "objects")
_EMPTY: Final = ObjectLedger()

LEDGER: Final = Table(
    kind="objectledger", record=ObjectLedger, field="object_ledgers", since=10, metadata=lambda _: _NAME
)
USAGE: Final = Table(
    kind="bucketusage",
    record=BucketUsage,
    field="bucket_usages",
    since=10,
    metadata=lambda usage: Metadata(str(usage.bucket_uid), ""),
)


def ledger_of(state: State) -> ObjectLedger:
    return state.table(ObjectLedger).get(_KEY, _EMPTY)


def set_ledger(t: Transition, ledger: ObjectLedger) -> None:
    t.rewrite(LEDGER, t.state.table(ObjectLedger).set(_KEY, ledger))


def horizon_of(state: State) -> int:
    """Returns the ledger's horizon for garbage collection."""
    return ledger_of(state).horizon


def restored_since(earlier: int, index: int) -> bool:
    """Returns whether a restore lies between two log indexes. The horizon of the log that was lost is unknown, so a
    ticket from before a restore counts as expired. It is also true, and harmless, once in a billion entries."""
    return earlier // RESTORE_GAP < index // RESTORE_GAP


def set_horizon(t: Transition, horizon: int) -> None:
    """Raises the collection horizon. A lower value changes nothing."""
    if horizon > horizon_of(t.state):
        set_ledger(t, replace(ledger_of(t.state), horizon=horizon))


def usage_key(bucket_uid: int) -> Key:
    return "", str(bucket_uid)


def usage_of(state: State, bucket: Bucket) -> BucketUsage:
    """Returns the bucket's usage record, or zeros if it has none."""
    return state.table(BucketUsage).get(usage_key(bucket.uid)) or BucketUsage(bucket.uid)


def inline_bytes_of(state: State) -> int:
    """Returns the bytes that are stored inline in the metadata, summed over all buckets."""
    return sum(usage.inline_bytes for usage in state.table(BucketUsage).values())


def inline_max_bytes(state: State) -> int:
    """Returns the size up to which objects are stored inline. It falls to 0 shortly before apply would refuse inline
    data."""
    return INLINE_OBJECT_BYTES_MAX if inline_bytes_of(state) < INLINE_BUDGET_BYTES - _INLINE_MARGIN_BYTES else 0
