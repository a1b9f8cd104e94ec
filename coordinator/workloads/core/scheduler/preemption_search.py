"""Searches each node's victims for one workload in one state, for `preemption`."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations
from typing import Final

import numpy as np

from cloudless.coordinator.core.state import State, WorkloadKey, is_preempted
from cloudless.coordinator.workloads.core.gpu_claims import GPUS
from cloudless.coordinator.workloads.core.records import resources
from cloudless.coordinator.workloads.core.records.port_sharing import may_share
from cloudless.coordinator.workloads.core.records.priority import PRIORITY_GAP
from cloudless.coordinator.workloads.core.records.runs import is_result
from cloudless.coordinator.workloads.core.scheduler.filters import capacity_filters
from cloudless.coordinator.workloads.core.scheduler.nominations import CLAIMED
from cloudless.coordinator.workloads.core.scheduler.plan import Planner
from cloudless.coordinator.workloads.core.scheduler.relations import label_sets, selects
from cloudless.coordinator.workloads.core.scheduler.score import Weights
from cloudless.coordinator.workloads.core.scheduler.table import CAPACITY, Ints
from cloudless.core.model import NodeUsage, Replica, ReplicaPhase, WorkloadRecord
from cloudless.core.spec import Affinity

_NODES_WEIGHED: Final = 64  # how many suitable nodes are compared to find the least disruptive
_TRIED_IN_PAIRS: Final = 24  # on a node with at most this many candidates, every pair is tried

_GONE: Final = (ReplicaPhase.LOST, ReplicaPhase.PENDING)


@dataclass(frozen=True, slots=True)
class Preemption:
    """Lists the replicas whose stop, in order, makes one replica fit on the node. `summary` is human-readable.
    `breaks_min_available` has the workloads that this takes below their `minAvailable`."""

    node_id: str
    replica_ids: tuple[str, ...]
    summary: str
    breaks_min_available: tuple[WorkloadKey, ...] = ()


class PreemptionSearch:
    """Finds the replicas to preempt for an unschedulable workload."""

    def __init__(
        self,
        state: State,
        record: WorkloadRecord,
        weights: Weights,
        usage: Mapping[str, NodeUsage],
        now_ms: int,
        ignoring: Collection[str],
        stopping: Collection[str],
        ordinal: int | None = None,
    ) -> None:
        self._state = state
        self._record = record
        self._me = (record.metadata.namespace, record.metadata.name)
        self._stopping = frozenset(stopping)
        self._fragment = resources.fragment_of(record.spec)
        self._ports = resources.host_ports_of(record.spec)
        planner = Planner(
            state, record, weights=weights, usage=usage, now_ms=now_ms, ignoring=ignoring, ordinal=ordinal
        )
        self._shares = planner.shares_ports
        self._table = planner.table
        self._gpus = planner.gpus
        self._rooms = capacity_filters(self._fragment)
        # The nodes that lack only capacity, GPUs or host ports.
        self._rows: Ints = planner.verdicts.only("host_ports", GPUS, CLAIMED, *(room.name for room in self._rooms))
        self._fits_now = bool(planner.feasible)
        self._available: dict[WorkloadKey, int] = {}
        self._promised: Counter[int] = Counter()  # by row: how many replicas will use the capacity that is being freed

    def capacity_being_freed(self, count: int) -> list[str]:
        """Returns the nodes on which stopping replicas will free enough capacity for `count` replicas, or []."""
        found: list[str] = []
        self._promised.clear()
        for row in [] if self._fits_now else self._rows.tolist():
            node_id = self._table.ids[row]
            leaving = [r for r in self._state.replicas_on(node_id) if self._leaves(r)]
            fits = self._fit_after(row, leaving, count) if leaving else 0
            if fits:
                found.append(node_id)
                self._promised[row] = fits
                count -= fits
                if count <= 0:
                    return found
        return []

    def for_several(self, count: int) -> Iterator[Preemption]:
        """Yields preemptions for `count` replicas, except those for which capacity is already being freed."""
        for number in range(1, count + 1):
            if not self.capacity_being_freed(number):
                found = self.least_disruptive(at_once=True)
                if found is None:
                    return
                yield self._decided(found)

    def for_nodes(self, node_ids: Collection[str]) -> Iterator[Preemption]:
        """Yields the preemptions for one replica on each of these nodes."""
        lower = self._lower()
        for row in self._nearest().tolist() if lower else ():
            node_id = self._table.ids[row]
            if node_id not in node_ids:
                continue
            leaving, removable = self._sorted_out(node_id, lower)
            if leaving and self._fit_after(row, leaving, 1):
                continue
            chosen = self._choose(row, leaving, removable)
            if chosen and self._is_enough(row, leaving, chosen):
                yield self._decided(self._preemption(node_id, chosen))

    def _decided(self, found: Preemption) -> Preemption:
        """Records a preemption's stops, so that later searches count on them."""
        self._stopping |= set(found.replica_ids)
        self._available.clear()
        return found

    def least_disruptive(self, *, at_once: bool = False) -> Preemption | None:
        """Returns the least disruptive preemption, or None. `at_once` excludes nodes that also depend on other
        stops."""
        lower = self._lower()
        if not lower or self._fits_now:
            return None
        best: tuple[tuple[object, ...], str, list[Replica]] | None = None
        weighed = 0
        for row in self._nearest().tolist():
            node_id = self._table.ids[row]
            leaving, removable = self._sorted_out(node_id, lower)
            chosen = self._choose(row, leaving, removable)
            if not chosen or (at_once and not self._is_enough(row, leaving, chosen)):
                continue
            rank = (*self._disruption(chosen), node_id)
            if best is None or rank < best[0]:
                best = (rank, node_id, chosen)
            weighed += 1
            if weighed >= _NODES_WEIGHED:
                break
        return None if best is None else self._preemption(best[1], best[2])

    def _lower(self) -> set[WorkloadKey]:
        """Returns the workloads that may be preempted: those of clearly lower priority, except required affinity
        targets."""
        highest = self._record.spec.priority - PRIORITY_GAP
        workloads = self._state.workloads
        found = {key for key in self._state.replicas_by_workload if workloads[key].spec.priority <= highest}
        found.discard(self._me)  # for a suggestion, the record has a higher priority than the stored one
        near = [term for term in self._record.spec.placement.affinity if term.required]
        return {key for key in found if not self._is_affinity_target(key, near)} if near else found

    def _is_affinity_target(self, key: WorkloadKey, near: Iterable[Affinity]) -> bool:
        """Returns whether one of the affinity terms selects this workload of the same namespace."""
        return key[0] == self._me[0] and any(
            selects(term, owner=self._me[1], name=key[1], labels=labels)
            for term in near
            for labels in label_sets(self._state.workloads[key])
        )

    def _sorted_out(self, node_id: str, lower: set[WorkloadKey]) -> tuple[list[Replica], list[Replica]]:
        """Returns a node's stopping replicas, and its candidate victims. The results of runs reserve nothing, and are
        left out."""
        here = self._state.replicas_on(node_id)
        leaving = [r for r in here if self._leaves(r)]
        staying = (r for r in here if _key(r) in lower and not self._leaves(r) and not is_result(r))
        return leaving, [r for r in staying if r.status.phase not in _GONE]

    def _preemption(self, node_id: str, chosen: list[Replica]) -> Preemption:
        """Builds the Preemption of these victims, with its summary."""
        priorities = sorted({self._priority(replica) for replica in chosen})
        which = f"a replica of {chosen[0].workload}" if len(chosen) == 1 else f"{len(chosen)} replicas"
        summary = (
            f"{which} with priority {', '.join(map(str, priorities))} stops on {node_id} "
            f"for {self._me[1]} with priority {self._record.spec.priority}"
        )
        return Preemption(node_id, tuple(replica.id for replica in chosen), summary, tuple(self._broken(chosen)))

    def _leaves(self, replica: Replica) -> bool:
        """Returns whether the replica is stopping, or is already planned to stop."""
        return replica.stopping or replica.id in self._stopping

    def _nearest(self) -> Ints:
        """Returns the rows, ordered by their missing capacity relative to the request, smallest first."""
        lacking = np.zeros(len(self._rows))
        for room in self._rooms:
            capacity = self._table.facts[CAPACITY][room.row][self._rows]
            short = room.ask - (capacity - self._table.used[room.row][self._rows])
            if not room.always:
                short = np.where(capacity > 0, short, 0)
            lacking += np.maximum(short, 0) / room.ask
        found: Ints = self._rows[np.argsort(lacking, kind="stable")]
        return found

    def _free(self, row: int, without: Iterable[Replica]) -> list[int]:
        """Returns the free amount of each requested resource that the node limits, once `without` have stopped."""
        capacity, used = self._table.facts[CAPACITY][:, row].tolist(), self._table.used[:, row].tolist()
        freed = resources.total(replica.fragment for replica in without)
        return [
            capacity[room.row] - used[room.row] + getattr(freed, room.resource)
            for room in self._rooms
            if room.always or capacity[room.row] > 0
        ]

    def _asked(self, row: int) -> list[int]:
        """Returns the requested amount of each resource that the node limits, in the order of `_free`."""
        capacity = self._table.facts[CAPACITY][:, row].tolist()
        return [room.ask for room in self._rooms if room.always or capacity[room.row] > 0]

    def _fits(self, row: int, without: Sequence[Replica]) -> bool:
        """Returns whether the replica, and those promised to the node, fit once the given ones are gone."""
        free, asked = self._free(row, without), self._asked(row)
        needed = 1 + self._promised[row]
        if (needed > 1 and self._one_at_most(row)) or not self._ports_free(row, without):
            return False
        if self._with_gpus(row, without, needed) < needed:
            return False
        return all(have >= ask * needed for have, ask in zip(free, asked, strict=True))

    def _fit_after(self, row: int, without: Sequence[Replica], count: int) -> int:
        """Returns how many of `count` replicas would fit on the node once `without` have stopped."""
        if not self._ports_free(row, without):
            return 0
        count = self._with_gpus(row, without, count)
        pairs = zip(self._free(row, without), self._asked(row), strict=True)
        return min(1 if self._one_at_most(row) else count, *(max(0, have) // ask for have, ask in pairs), count)

    def _with_gpus(self, row: int, without: Sequence[Replica], count: int) -> int:
        """Returns how many of `count` replicas would get their GPUs once `without` have stopped."""
        return self._gpus.fit_without(row, {replica.id for replica in without}, count) if self._gpus else count

    def _one_at_most(self, row: int) -> bool:
        """Returns whether the host ports allow only one replica on the node."""
        return bool(self._ports) and not self._shares(self._table.ids[row])

    def _ports_free(self, row: int, without: Iterable[Replica]) -> bool:
        """Returns whether the needed host ports are free on the row's node once these replicas are gone."""
        if not self._ports:
            return True
        gone = {replica.id for replica in without}
        sharing = self._shares(self._table.ids[row])
        for replica in self._state.replicas_on(self._table.ids[row]):
            spec = self._state.spec_of(replica)
            if replica.id in gone or spec is None or replica.status.phase is ReplicaPhase.LOST or is_result(replica):
                continue
            if sharing and _key(replica) == self._me and may_share(spec):
                continue
            if not self._ports.isdisjoint(resources.host_ports_of(spec)):
                return False
        return True

    def _choose(self, row: int, leaving: list[Replica], removable: list[Replica]) -> list[Replica]:
        """Returns the least disruptive victims on one node, or [] if even all candidates are not enough."""
        if not removable or not self._fits(row, [*leaving, *removable]):
            return []
        singles = [[replica] for replica in removable if self._fits(row, [*leaving, replica])]
        unbroken = [single for single in singles if not self._broken(single)]
        if unbroken:
            return min(unbroken, key=self._disruption)
        pairs: list[list[Replica]] = []
        if len(removable) <= _TRIED_IN_PAIRS:
            pairs = [list(pair) for pair in combinations(removable, 2) if self._fits(row, [*leaving, *pair])]
        spared = self._spared(row, leaving, removable)
        return min([*singles, *pairs, spared], key=self._disruption)

    def _is_enough(self, row: int, leaving: Iterable[Replica], chosen: Iterable[Replica]) -> bool:
        """Returns whether the replica fits once `chosen`, and others that may have been preempted for it, have stopped.

        Capacity is reserved only until then (`nominations`). During a wait for an unrelated, slow replica, other
        replicas would be placed there and preempted repeatedly.
        """
        highest = self._record.spec.priority - PRIORITY_GAP
        kept = [r for r in leaving if is_preempted(r) or (r.id in self._stopping and _key(r) != self._me)]
        return self._fits(row, [*(r for r in kept if self._priority(r) <= highest), *chosen])

    def _spared(self, row: int, leaving: list[Replica], removable: list[Replica]) -> list[Replica]:
        """Returns the victims that remain after sparing each unneeded candidate, the most disruptive first."""
        chosen = list(removable)
        for replica in sorted(removable, key=lambda r: self._disruption([r]), reverse=True):
            rest = [other for other in chosen if other is not replica]
            if rest and self._fits(row, [*leaving, *rest]):
                chosen = rest
        return chosen

    def _disruption(self, chosen: Sequence[Replica]) -> tuple[int, int, int, int, int, str]:
        """Returns a sort key that is lower for a less disruptive set of victims."""
        priorities = [self._priority(replica) for replica in chosen]
        youngest = -sum(replica.assigned_at_ms for replica in chosen)
        # replicas with volumes cannot move
        broken = len(self._broken(chosen)) + sum(bool(replica.volumes) for replica in chosen)
        return broken, len(chosen), max(priorities), sum(priorities), youngest, min(replica.id for replica in chosen)

    def _broken(self, chosen: Iterable[Replica]) -> list[WorkloadKey]:
        """Returns the workloads that would fall below their `minAvailable`, or further below it."""
        ending = Counter(_key(replica) for replica in chosen if self._serves(replica))
        return [
            key
            for key, count in sorted(ending.items())
            if self._serving(key) - count < self._state.workloads[key].spec.rollout.min_available
        ]

    def _serving(self, key: WorkloadKey) -> int:
        """Returns how many of the workload's replicas are serving and not stopping."""
        if key not in self._available:
            ids = self._state.replicas_by_workload.get(key, ())
            self._available[key] = sum(self._serves(self._state.replicas[i]) for i in ids)
        return self._available[key]

    def _serves(self, replica: Replica) -> bool:
        """Returns whether the replica is ready on a ready node, and is not about to stop."""
        ready = replica.status.phase is ReplicaPhase.READY and not self._leaves(replica)
        return ready and self._state.is_ready(replica.node_id)

    def _priority(self, replica: Replica) -> int:
        return self._state.workloads[_key(replica)].spec.priority


def _key(replica: Replica) -> WorkloadKey:
    return replica.namespace, replica.workload
