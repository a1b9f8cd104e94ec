"""Chooses the nodes that hold a chunk, and how many synced copies acknowledge a write.

Gateways and repair share these rules. The result is recorded for each chunk, so the rules may change between releases.
"""

from __future__ import annotations

import hashlib
import math
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from cloudless.core.quick import quick_frozen

_UNSTABLE_WEIGHT: Final = 0.25


@quick_frozen
class Holder:
    """Describes a node that lends disk space for chunks. `StorageHolder` in storage.proto describes the fields."""

    node_id: str = ""
    zone: str = ""
    machine: str = ""
    addresses: tuple[str, ...] = ()
    online: bool = False
    gone: bool = False
    draining: bool = False
    refusing: str = ""
    stable: bool = False
    metered: bool = False
    capacity_bytes: int = 0
    used_bytes: int = 0

    @property
    def takes_chunks(self) -> bool:
        return self.online and not self.draining and not self.refusing and self.capacity_bytes > 0


def wanted_copies(replication_factor: int, holders: Iterable[Holder]) -> int:
    """Returns the replication factor, or the number of holders if there are fewer. A sleeping or full holder counts:
    otherwise its absence would silently lower the durability of new objects."""
    members = sum(not holder.gone and not holder.draining and holder.capacity_bytes > 0 for holder in holders)
    return max(1, min(replication_factor, members))


def write_quorum(replication_factor: int, holders: Iterable[Holder]) -> int:
    """Returns how many synced copies a chunk needs before its object is acknowledged."""
    return wanted_copies(replication_factor, holders) // 2 + 1


def ranked(chunk: bytes, candidates: Iterable[Holder], beside: Sequence[Holder] = ()) -> Iterator[Holder]:
    """Yields the candidates for a copy, best first. The holders in `beside` already have a copy.

    Each next candidate is on the least used machine, then in the least used zone, and unmetered if possible. Weighted
    rendezvous hashing breaks ties, so equal chunks go to the same nodes and are stored once.
    """
    taken = {holder.node_id for holder in beside}
    rest = sorted(
        (holder for holder in candidates if holder.node_id not in taken), key=lambda holder: _rank(chunk, holder)
    )
    machines = Counter(holder.machine or holder.node_id for holder in beside)
    zones = Counter(holder.zone for holder in beside)
    while rest:
        best = min(rest, key=lambda node: (machines[node.machine or node.node_id], zones[node.zone], node.metered))
        rest.remove(best)
        machines[best.machine or best.node_id] += 1
        zones[best.zone] += 1
        yield best


def _rank(chunk: bytes, holder: Holder) -> float:
    """Returns the holder's rendezvous hash for a chunk, weighted by capacity and stability. Lower is better."""
    digest = hashlib.blake2b(chunk + holder.node_id.encode(), digest_size=6).digest()
    uniform = (int.from_bytes(digest) + 1) / (2**48 + 1)
    return -math.log(uniform) / (max(holder.capacity_bytes, 1) * (1 if holder.stable else _UNSTABLE_WEIGHT))
