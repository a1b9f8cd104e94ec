"""Separates a workload's steady replicas from the rest, in time proportional to the changes.

Nearly all replicas of a large workload run where they should. A `SteadyIndex` counts those once, and then follows the
state's chains of changes (`state.Touched`). It is a cache: each answer equals that of a scan of all replicas.
"""

from bisect import bisect_left, insort
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator
from contextlib import contextmanager
from operator import attrgetter
from typing import Final

from cloudless.coordinator.core.state import State, WorkloadKey, touched_since
from cloudless.core.model import Replica, ReplicaPhase

KEPT: Final = 64  # how many of the largest workloads are cached; up to twice as many between trims
_LINKS_PER_REPLICA: Final = 16  # a longer chain takes more time than a scan of the workload
_ID: Final = attrgetter("id")


class Partition:
    """Splits the replicas of one workload in one state. `steady` and `others` are ordered by id; `ready`, `by_node` and
    `phases` describe the steady ones."""

    def __init__(self, state: State, terms: Hashable, now_ms: int) -> None:
        self.steady: list[Replica] = []
        self.others: list[Replica] = []
        self.ready: set[str] = set()
        self.by_node: dict[str, int] = defaultdict(int)
        self.phases: dict[ReplicaPhase | None, int] = defaultdict(int)
        self._by_id: dict[str, Replica] = {}
        self._terms = terms
        self._note(state, now_ms)

    def _note(self, state: State, now_ms: int) -> None:
        """Remembers the state and the time that the partition describes."""
        self._now_ms = now_ms
        self._nodes = state.nodes
        self._touched_nodes = state.touched_nodes
        self._touched_replicas = state.touched_replicas

    def changed(self, state: State, terms: Hashable, now_ms: int, *, links_max: int) -> set[str] | None:
        """Returns the ids of all changed replicas and all replicas on changed nodes, of any workload; None if
        unknown."""
        if terms != self._terms or now_ms < self._now_ms:
            return None
        replica_ids = touched_since(state.touched_replicas, self._touched_replicas, links_max=links_max)
        if replica_ids is None:
            return None
        changed = set(replica_ids)
        if state.nodes is not self._nodes:
            node_ids = touched_since(state.touched_nodes, self._touched_nodes, links_max=links_max)
            if node_ids is None:
                return None
            for node_id in self.by_node.keys() & node_ids:
                if state.nodes.get(node_id) is not self._nodes.get(node_id):
                    changed.update(state.replicas_by_node.get(node_id, ()))
        return changed

    def update(
        self, state: State, key: WorkloadKey, changed: Iterable[str], is_steady: Callable[[Replica], bool], now_ms: int
    ) -> None:
        """Classifies the `changed` replicas again, and all that were not steady."""
        own = state.replicas_by_workload.get(key, ())
        replica_ids = [replica.id for replica in self.others]
        replica_ids += set(changed).difference(replica_ids)
        self.others = []
        for replica_id in sorted(replica_ids):
            if replica_id in self._by_id:
                self._remove(replica_id)
            if replica_id in own:
                replica = state.replicas[replica_id]
                (self._add if is_steady(replica) else self.others.append)(replica)
        self._note(state, now_ms)

    def _add(self, replica: Replica) -> None:
        """Inserts the replica among the steady ones in id order, and updates the counts."""
        self._by_id[replica.id] = replica
        if self.steady and replica.id < self.steady[-1].id:
            insort(self.steady, replica, key=_ID)
        else:
            self.steady.append(replica)
        self.by_node[replica.node_id] += 1
        self.phases[replica.status.phase] += 1
        if replica.status.phase is ReplicaPhase.READY:
            self.ready.add(replica.id)

    def _remove(self, replica_id: str) -> None:
        """Removes a steady replica, and updates the counts."""
        replica = self._by_id.pop(replica_id)
        del self.steady[bisect_left(self.steady, replica_id, key=_ID)]
        self.by_node[replica.node_id] -= 1
        if not self.by_node[replica.node_id]:
            del self.by_node[replica.node_id]
        self.phases[replica.status.phase] -= 1
        self.ready.discard(replica_id)


class SteadyIndex:
    """Caches the partitions of the largest workloads, for one meaning of "steady". Any thread may use it."""

    def __init__(self) -> None:
        self._kept: dict[WorkloadKey, Partition] = {}

    @contextmanager
    def partition(
        self, state: State, key: WorkloadKey, is_steady: Callable[[Replica], bool], *, terms: Hashable, now_ms: int = 0
    ) -> Iterator[Partition]:
        """Yields the partition, which is valid only in the block. `is_steady` may read the replica, its node, `terms`
        and `now_ms`, and must not turn false just because time passes."""
        own = state.replicas_by_workload.get(key, ())
        found = self._kept.pop(key, None)  # removed while in use, so another thread builds its own
        links_max = _LINKS_PER_REPLICA * len(own)
        changed = None if found is None else found.changed(state, terms, now_ms, links_max=links_max)
        if found is None or changed is None:
            found, changed = Partition(state, terms, now_ms), set(own)
        found.update(state, key, changed, is_steady, now_ms)
        yield found
        if len(own) > 1:
            self._kept[key] = found
            if len(self._kept) > 2 * KEPT:
                self._trim(state)

    def _trim(self, state: State) -> None:
        """Evicts the cached partitions of all but the largest workloads."""
        by_size = sorted(self._kept.copy(), key=lambda key: len(state.replicas_by_workload.get(key, ())))
        for key in by_size[:-KEPT]:
            self._kept.pop(key, None)
