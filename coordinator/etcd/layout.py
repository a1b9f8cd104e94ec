"""Defines the key layout in etcd. All keys start with the setting `store.etcd.prefix`.

PREFIX fabric                        identifies the fabric that owns the log
PREFIX head                          "INDEX TERM" of the newest entry; every append compares and swaps it
PREFIX leader                        the leader's id, under its lease; the key's create revision is the term
PREFIX log/INDEX                     a batch of entries that starts at INDEX
PREFIX snapshot                      JSON: points to the newest snapshot
PREFIX snapshots/INDEX-NONCE/PART    the snapshot's body, in parts
PREFIX snapshots/INDEX-NONCE/tPART   the on-disk tables that go with it, in compressed parts
"""

import json
import struct
import zlib
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Final

from cloudless.coordinator.wal.record import LogEntry
from cloudless.errors import Corrupt, InvalidArgument

# etcd refuses requests of more than 1.5 MiB by default (--max-request-bytes).
APPEND_BYTES_MAX: Final = 1024 * 1024  # limit per batch of entries
ENTRY_BYTES_MAX: Final = (1536 - 32) * 1024  # limit per entry: a value of 1 MiB with its keys and metadata
PART_BYTES: Final = 1024 * 1024
_HEAD: Final = struct.Struct("<QII")  # term, number of entries, CRC-32 of the rest


@dataclass(frozen=True, slots=True)
class Head:
    """Identifies the newest entry. `revision` is the etcd revision of the last append, or 0 before the first."""

    index: int = 0
    term: int = 0
    revision: int = 0

    def encode(self) -> bytes:
        return f"{self.index} {self.term}".encode()

    @classmethod
    def decode(cls, value: bytes, revision: int) -> Head:
        try:
            index, term = value.decode().split()
            return cls(int(index), int(term), revision)
        except ValueError:
            raise _damaged("the log head") from None


@dataclass(frozen=True, slots=True)
class SnapshotPointer:
    """Points to a snapshot in etcd. `tables_*` describe the table file. Without a table file they are 0, and are
    omitted from the JSON so that earlier releases can read it."""

    index: int
    term: int
    parts: int
    length: int
    crc32: int
    nonce: str
    tables_index: int = 0
    tables_length: int = 0
    tables_crc32: int = 0

    def encode(self) -> bytes:
        fields = {name: value for name, value in asdict(self).items() if value or not name.startswith("tables_")}
        return json.dumps(fields, sort_keys=True).encode()

    @classmethod
    def decode(cls, value: bytes) -> SnapshotPointer:
        try:
            return cls(**json.loads(value))
        except TypeError, ValueError, RecursionError:
            raise _damaged("the snapshot pointer") from None


class Keys:
    """Builds the keys under a prefix. Raises InvalidArgument (BadSetting) if it is empty: etcd may have other users."""

    def __init__(self, prefix: str) -> None:
        """Derives the keys from the prefix, and raises InvalidArgument if it is empty."""
        if not prefix:
            raise InvalidArgument(
                "store.etcd.prefix is empty", reason="BadSetting", remedy="set it to a prefix such as /cloudless/"
            )
        self.prefix = prefix.encode()
        self.fabric = self.prefix + b"fabric"
        self.head = self.prefix + b"head"
        self.leader = self.prefix + b"leader"
        self.snapshot = self.prefix + b"snapshot"
        self.log = self.prefix + b"log/"
        self.snapshots = self.prefix + b"snapshots/"

    def entries(self, first_index: int) -> bytes:
        return self.log + b"%020d" % first_index

    def first_index(self, key: bytes) -> int:
        """Returns the index of the first log entry that this etcd key holds."""
        try:
            return int(key.removeprefix(self.log))
        except ValueError:
            raise _damaged(f"the key {key!r}") from None

    def parts(self, pointer: SnapshotPointer) -> bytes:
        return self.snapshots + f"{pointer.index:020d}-{pointer.nonce}/".encode()

    def part(self, pointer: SnapshotPointer, number: int) -> bytes:
        return self.parts(pointer) + b"%08d" % number

    def table_part(self, pointer: SnapshotPointer, number: int) -> bytes:
        return self.parts(pointer) + b"t%08d" % number


def encode_entries(term: int, datas: Sequence[bytes]) -> bytes:
    """Packs the entries into one value, after a header with their term, count and CRC-32."""
    rest = struct.pack(f"<{len(datas)}I", *map(len, datas)) + b"".join(datas)
    return _HEAD.pack(term, len(datas), zlib.crc32(rest)) + rest


def decode_entries(value: bytes, *, first_index: int) -> list[LogEntry]:
    """Decodes a batch of entries. Raises Corrupt, and no other error, for a value not from `encode_entries`."""
    if len(value) < _HEAD.size:
        raise _damaged(f"the entries from {first_index} on")
    term, count, checksum = _HEAD.unpack_from(value)
    at = _HEAD.size + 4 * count
    if at > len(value) or zlib.crc32(memoryview(value)[_HEAD.size :]) != checksum:
        raise _damaged(f"the entries from {first_index} on")
    lengths = struct.unpack_from(f"<{count}I", value, _HEAD.size)
    if at + sum(lengths) != len(value):
        raise _damaged(f"the entries from {first_index} on")
    entries: list[LogEntry] = []
    for offset, length in enumerate(lengths):
        entries.append(LogEntry(first_index + offset, term, value[at : at + length]))
        at += length
    return entries


def _damaged(what: str) -> Corrupt:
    return Corrupt(
        f"{what} in etcd cannot be read",
        remedy="another client writes under store.etcd.prefix; restore etcd from its backup",
    )
