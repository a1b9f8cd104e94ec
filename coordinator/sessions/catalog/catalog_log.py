"""Keeps catalog entries with the version of their last change, and encodes the update from any earlier version."""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from itertools import takewhile
from typing import Final

from cloudless.api.v1 import service_pb2, session_pb2
from cloudless.coordinator.core.table import Key as ServiceKey

PART_BYTES: Final = 2**20  # per message; a quarter of the transport's limit
GONE_KEPT: Final = 1000  # tombstones kept for nodes that were disconnected
DIGESTS_KEPT: Final = 4096  # digests of earlier versions; a node that connects with one is sent only the changes
_DIGEST_BYTES: Final = 16
_ANSWERS_KEPT: Final = 16

type Key = ServiceKey | str | tuple[str, str, str]  # a service, a node id, or `policies.KIND` plus a policy's key
type Entry = service_pb2.CatalogueService | service_pb2.CatalogueNode | service_pb2.CataloguePolicy


class CatalogueLog:
    """Holds the catalog's entries. `version` grows with each change of an entry, and is 0 before the first `update`.
    `replicas`: the replica network, if the entries leave nodes out."""

    def __init__(self, network: str, *, replicas: str = "") -> None:
        self.version = 0
        self.index = 0  # the log index of the last `update`
        self.entries: dict[Key, Entry] = {}
        self._network = network
        self._replicas = replicas
        self._changed: dict[Key, int] = {}  # the version of each entry's last change, including deletions
        self._forgotten = 0  # deletions before this version are no longer known
        self._sum = 0  # sum of the entries' hashes; independent of the order of changes, so equal on all coordinators
        self._digest = b""
        self._versions: dict[bytes, int] = {}  # by digest, the newest last
        self._answers: dict[int, list[session_pb2.Catalogue]] = {}  # cached results of `since`, by the node's version

    def version_of(self, digest: bytes) -> int:
        """Returns the version that has this digest, or 0 if it is unknown."""
        return self._versions.get(digest, 0)

    def update(self, entries: Mapping[Key, Entry | None], index: int) -> dict[Key, Entry | None]:
        """Sets these entries; None deletes one. Returns the former values of those that changed."""
        former = {key: self.entries.get(key) for key, entry in entries.items() if entry != self.entries.get(key)}
        for key in sorted(former, key=str):
            entry = entries[key]
            self._sum += _hash(entry) - _hash(former[key])
            if entry is None:
                del self.entries[key]
            else:
                self.entries[key] = entry
            self._changed.pop(key, None)
            self._changed[key] = self.version + 1  # keeps the newest change last
        changed = bool(former) or not self.version
        if changed or index != self.index:
            self._answers.clear()
        self.index = index
        if changed:
            self.version += 1
            self._note_digest()
            self._forget()
        return former

    def _note_digest(self) -> None:
        """Computes the digest of the current version and remembers it, dropping the oldest beyond `DIGESTS_KEPT`."""
        self._digest = hashlib.sha256(f"{self._network}{self._replicas} {self._sum}".encode()).digest()[:_DIGEST_BYTES]
        self._versions.pop(self._digest, None)
        self._versions[self._digest] = self.version
        if len(self._versions) > DIGESTS_KEPT:
            del self._versions[next(iter(self._versions))]

    def _forget(self) -> None:
        """Drops the oldest tombstones beyond `GONE_KEPT`."""
        if len(self._changed) - len(self.entries) <= GONE_KEPT:
            return
        gone = [key for key in self._changed if key not in self.entries]
        for key in gone[: max(0, len(gone) - GONE_KEPT)]:
            self._forgotten = self._changed.pop(key)

    def since(self, version: int) -> Sequence[session_pb2.Catalogue]:
        """Returns the messages that update a node from `version` (0: none) to the current one. Sessions share them."""
        if version not in self._answers:
            if len(self._answers) >= _ANSWERS_KEPT:
                self._answers.clear()
            self._answers[version] = list(self._messages(version))
        return self._answers[version]

    def _messages(self, version: int) -> Iterator[session_pb2.Catalogue]:
        """Yields the update from that version in parts: the changes, or the whole catalog if it is too old."""
        full = version <= self._forgotten
        keys = list(takewhile(lambda key: full or self._changed[key] > version, reversed(self._changed)))
        present = [self.entries[key] for key in keys if key in self.entries]
        gone = () if full else [key for key in keys if key not in self.entries]
        parts = list(in_parts(present))
        for number, part in enumerate(parts, 1):
            message = session_pb2.Catalogue(
                revision=self.index,
                full=full,
                more=number < len(parts),
                network=self._network,
                services=[entry for entry in part if isinstance(entry, service_pb2.CatalogueService)],
                nodes=[entry for entry in part if isinstance(entry, service_pb2.CatalogueNode)],
                policies=[entry for entry in part if isinstance(entry, service_pb2.CataloguePolicy)],
                isolated=True,
                replicas=self._replicas,
                digest=self._digest,
            )
            for key in gone if number == len(parts) else ():
                if isinstance(key, str):
                    message.nodes.add(node_id=key)
                elif len(key) == 3:
                    message.removed_policies.add(namespace=key[1], name=key[2])
                else:
                    message.removed.add(namespace=key[0], name=key[1])
            yield message


def _hash(entry: Entry | None) -> int:
    """Returns a truncated SHA-256 of the entry's type and bytes as an integer, or 0 for None."""
    if entry is None:
        return 0
    data = entry.DESCRIPTOR.name.encode() + entry.SerializeToString(deterministic=True)
    return int.from_bytes(hashlib.sha256(data).digest()[:_DIGEST_BYTES], "big")


def in_parts(entries: Sequence[Entry]) -> Iterator[list[Entry]]:
    """Splits the entries into groups that each fit in a message. Yields at least one group, which may be empty."""
    part: list[Entry] = []
    size_bytes = 0
    for entry in entries:
        entry_bytes = entry.ByteSize()
        if part and size_bytes + entry_bytes > PART_BYTES:
            yield part
            part, size_bytes = [], 0
        part.append(entry)
        size_bytes += entry_bytes
    yield part
