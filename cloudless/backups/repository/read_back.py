"""Finds out with few requests whether a bucket still has the objects that snapshots need.

A root names its packs and their sizes, so one listing shows what is missing or truncated. A root is downloaded again
only when the listing of its objects changes, and a pack only if it was written after that root.
"""

import contextlib
from array import array
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from cloudless.backups.repository.about import About
from cloudless.backups.repository.repository import PACKS, OtherKey, Reference, Repository, Root
from cloudless.errors import Corrupt

_DOWNLOADS_MAX: Final = 4  # packs of one snapshot; a provider that moves a bucket may rewrite all of them
_LIST_BYTES_MAX: Final = 32 * 2**20  # of a file list that is read to authenticate packs

Stamps = Mapping[str, tuple[int, int]]  # by name: an object's size, and when it was written


class ReadBackResult(NamedTuple):
    lost: str = ""  # an object that the snapshot needs; empty: it has them all
    altered: bool = False  # that object has other bytes; otherwise it is missing, or has another size
    about: About | None = None


class Known(NamedTuple):
    names: array[int]  # hashes of the names of its objects, because a large snapshot has 100,000s
    stamps: int  # a hash of their stamps
    finding: ReadBackResult


@dataclass(eq=False)
class Reading:
    """Checks snapshots against one listing of a repository. `earlier` is `known` of the previous reading, and
    `suspects` are the packs that any reading has found altered."""

    repository: Callable[[], Repository]
    stamps: Stamps
    earlier: Mapping[Reference, Known]
    suspects: Collection[str] = ()
    known: dict[Reference, Known] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._by_hash = {hash(name): stamp for name, stamp in self.stamps.items()}
        self._altered: set[str] = set()

    def find(self, snapshot: Reference) -> ReadBackResult:
        """Returns which of a snapshot's objects, if any, is missing or altered. Call it for the oldest snapshot first.
        Blocks. Raises OtherKey, and the errors of the bucket."""
        if snapshot.object_name not in self.stamps:
            return ReadBackResult(snapshot.object_name)
        known = self.earlier.get(snapshot)
        if known is None or known.stamps != self._digest(known.names):
            packs, finding = self._read(snapshot)
            names = array("q", map(hash, (snapshot.object_name, *packs)))
            known = Known(names, self._digest(names), finding)
        self.known[snapshot] = known
        return known.finding

    def _digest(self, names: array[int]) -> int:
        """Returns a hash of the current sizes and times of the objects with these name hashes."""
        return hash(tuple(map(self._by_hash.get, names)))

    def _read(self, snapshot: Reference) -> tuple[Collection[str], ReadBackResult]:
        """Downloads a snapshot's root, checks its packs, and returns their names and the finding."""
        try:
            root = self.repository().root(snapshot)
        except OtherKey:
            raise
        except Corrupt:
            return (), ReadBackResult(snapshot.object_name, altered=True)
        packs = {PACKS + pack: size for pack, size in root.packs.items()}
        missing = [name for name, size in packs.items() if self.stamps.get(name, (-1,))[0] != size]
        present, written_at_ms = packs.keys() - missing, self.stamps[snapshot.object_name][1]
        rewritten = sorted((self.stamps[name][1], name) for name in present if self.stamps[name][1] > written_at_ms)
        suspects = {name for _, name in rewritten[-_DOWNLOADS_MAX:]} | (present & {*self.suspects})
        if altered := min(present & self._altered, default="") or self._first_altered(root, suspects):
            self._altered.add(altered)
        return packs, ReadBackResult(altered or min(missing, default=""), bool(altered), root.about)

    def _first_altered(self, root: Root, suspects: Collection[str]) -> str:
        """Returns the name of the first suspect pack that has a corrupt chunk, or an empty string."""
        if not suspects:
            return ""
        repository, sizes = self.repository(), {piece.id: piece.size for piece in root.manifest}
        with contextlib.suppress(Corrupt):  # the chunks of the list are checked below
            sizes |= repository.chunk_sizes(root) if sum(sizes.values()) <= _LIST_BYTES_MAX else {}
        sizes = {chunk: size for chunk, size in sizes.items() if PACKS + root.locations[chunk].pack in suspects}
        bad = (chunk for chunk, data in repository.salvage(sizes, root.locations) if isinstance(data, Corrupt))
        return next((PACKS + root.locations[chunk].pack for chunk in bad), "")
