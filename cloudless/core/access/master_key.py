"""Defines the replicated record of the fabric's master keys. It holds no key in the clear.

Master keys are numbered, and each is derived from a root key: the join token key, or an external key. The classes
mirror `proto/cloudless/api/v1/master_key.proto` field for field.
"""

from __future__ import annotations

from typing import Annotated

from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since
from cloudless.core.spec import Metadata


@quick_frozen
class ExternalKey:
    """Identifies a root key that is kept outside the fabric."""

    source: str = ""  # the kind of source that it first came from
    salt: bytes = b""
    check: bytes = b""  # derived from the root key, to recognise that key
    first_master_key: int = 0  # the first master key that derives from this root key


@quick_frozen
class CoordinatorReport:
    coordinator_id: str = ""
    text: str = ""


@quick_frozen
class MasterKeys:
    """Holds the state of the master keys. There is at most one record; a fabric without one uses the defaults."""

    metadata: Metadata = Metadata("master-keys", "")
    revision: int = 0
    external: tuple[ExternalKey, ...] = ()  # oldest first; two only during a migration
    rotating: bool = False  # secret versions may still be encrypted with earlier master keys
    migrating: bool = False  # the rotation also changes the root key
    rotated_at_ms: int = 0
    candidate: ExternalKey | None = None  # the key that a migration would adopt
    answers: tuple[CoordinatorReport, ...] = ()  # reports on the candidate; an empty text confirms it
    purge_index: int = 0  # entries up to here may hold data under a former root key; 0: none do
    purged: tuple[CoordinatorReport, ...] = ()  # the text names copies that the operator must remove
    delete_backups: Annotated[bool, Since(17)] = False  # the purge also deletes the scheduled backups


@quick_frozen
class SealedKey:
    """Holds a key of another subsystem, encrypted with a master key."""

    name: str = ""  # unique in the fabric, such as bucket/photos
    namespace: str = ""  # the namespace of the resource that owns the key
    ciphertext: bytes = b""
    master_key: int = 0


def external_key_of(keys: MasterKeys, master_key: int) -> ExternalKey | None:
    """Returns the external key that a master key derives from; None if it derives from the join token key."""
    return next((key for key in reversed(keys.external) if key.first_master_key <= master_key), None)
