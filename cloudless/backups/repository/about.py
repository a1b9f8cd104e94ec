"""Defines what makes a snapshot usable without the coordinators: its description, and the key from a password."""

import hashlib
from typing import Annotated, Final

import msgspec

VOLUME: Final = "volume"  # values of `About.kind`
BUCKET: Final = "bucket"
APP: Final = "app"
ID_CHARS: Final = 12  # of a root's digest, which users see as the id of a snapshot or a restore point
INCOMPLETE: Final = "incomplete"  # the note that marks the advance copy of a move, also in a root without `About`

_Name = Annotated[str, msgspec.Meta(pattern=r"^[!-~]{0,253}\Z")]  # it is printed
_Amount = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


class About(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a snapshot, in its root. Readers ignore the fields that they do not know."""

    kind: _Name = VOLUME
    fabric: _Name = ""  # its trust domain
    namespace: _Name = ""
    source: _Name = ""  # the name of the volume, bucket or app
    source_created_at_ms: _Amount = 0  # distinguishes it from another of that name; 0: unknown
    name: _Name = ""  # of the snapshot
    id: _Amount = 0  # as in the root's name; the writer sets it
    taken_at_ms: Annotated[int, msgspec.Meta(ge=0, le=2**47)] = 0  # it holds everything that was written before this
    size_bytes: _Amount = 0  # of its files or objects
    files: _Amount = 0  # or object versions
    unreadable: _Amount = 0  # of the object versions, those whose contents it lacks
    partial: bool = False  # only the parent of a later snapshot: it is incomplete or inconsistent, and not listed
    volume_size_bytes: _Amount = 0  # the capacity of its volume
    inactive: _Name = ""  # of an app: it was `deleted`, or is `down`
    continues: _Amount = 0  # of an app that was restored: `source_created_at_ms` of its original


def external_key(password: bytes, repository: str) -> bytes:
    """Derives the key of a repository outside the fabric from its password alone, so it outlives the coordinators."""
    return hashlib.scrypt(password, salt=repository.encode(), n=2**14, r=8, p=1, dklen=32)


def key_check(key: bytes) -> str:
    """Returns a fingerprint of a repository's key. Testing a password against it is as slow as against the bucket."""
    return hashlib.sha256(b"cloudless repository key check v1" + key).hexdigest()[:16]
