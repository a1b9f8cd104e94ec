"""Keeps earlier versions of a secret, within the limits on the size of all secrets. Pure.

Each secret has an allowance for all its versions. Bytes beyond it come from a pool that the fabric's secrets share, so
large secrets cannot keep small ones from being written, and only a large write has to add up the others.
"""

from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.core.replacing import replace
from cloudless.core.secret import SecretRecord, SecretVersion
from cloudless.core.spec import Metadata
from cloudless.errors import ResourceExhausted

HISTORY_MAX: Final = 9  # earlier versions; proposers put it into their entries
ALLOWANCE_BYTES: Final = 80 * 2**10  # also the largest ciphertext before schema 15
RECORD_BYTES_MAX: Final = 9 * 2**19  # for all versions of one secret: four of the maximum size
POOL_BYTES: Final = 128 * 2**20


def succeed(state: State, before: SecretRecord | None, new: SecretRecord, *, history_max: int) -> SecretRecord:
    """Returns `new` with the newest earlier versions that fit. Raises ResourceExhausted if it does not fit alone."""
    earlier: tuple[SecretVersion, ...] = ()
    if before is not None:
        # A lagging coordinator may still propose entries without `history_max` after an upgrade has finished.
        earlier = (*before.history, _archived(before))[-history_max:] if history_max else before.history
    record = replace(new, history=earlier)
    if _size_bytes(record) <= ALLOWANCE_BYTES:
        return record
    others = (other for other in state.table(SecretRecord).values() if other is not before)
    free_bytes = POOL_BYTES - sum(max(0, _size_bytes(other) - ALLOWANCE_BYTES) for other in others)
    bytes_max = min(RECORD_BYTES_MAX, ALLOWANCE_BYTES + max(0, free_bytes))
    while _size_bytes(record) > bytes_max:
        if not record.history:
            raise ResourceExhausted(
                f"the fabric's large secrets and their versions would exceed {POOL_BYTES >> 20} MiB in all",
                reason="TooManySecrets",
                remedy="delete large ones that nothing uses; `cloudlessctl get secrets -A` shows their sizes",
            )
        record = replace(record, history=record.history[1:])
    return record


def _archived(record: SecretRecord) -> SecretVersion:
    """Returns the record as an earlier version, without labels and annotations."""
    metadata = record.secret.metadata
    return SecretVersion(replace(record.secret, metadata=Metadata(metadata.name, metadata.namespace)), record.sealed)


def _size_bytes(record: SecretRecord) -> int:
    return len(record.sealed.data) + sum(len(version.sealed.data) for version in record.history)
