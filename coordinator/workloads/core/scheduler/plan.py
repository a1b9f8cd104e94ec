"""Places the replicas of one workload, one by one, on a working copy of the nodes."""

from bisect import insort
from collections.abc import Collection, Mapping
from typing import Final

import numpy as np

from cloudless.coordinator.access.core.policy.placement import allows_unsandboxed, why_not_placed
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.records import port_sharing, resources
from cloudless.coordinator.workloads.core.scheduler import affinity_columns, columns, filters, nominations, score
from cloudless.coordinator.workloads.core.scheduler.affinity import OwnReplicas, Term, affinity_terms
from cloudless.coordinator.workloads.core.scheduler.affinity_columns import DomainCounts
from cloudless.coordinator.workloads.core.scheduler.explanations import explain
from cloudless.coordinator.workloads.core.scheduler.explanations.rejections import (
    Verdict,
    Verdicts,
    judge,
    judge_capacity,
)
from cloudless.coordinator.workloads.core.scheduler.gpu_pools import GpuPools
from cloudless.coordinator.workloads.core.scheduler.host_grants import CONSENT, grant_filters
from cloudless.coordinator.workloads.core.scheduler.platforms import PLATFORM, platform_filters
from cloudless.coordinator.workloads.core.scheduler.preferences import node_preferences, wake_preferences
from cloudless.coordinator.workloads.core.scheduler.relations import relations_of
from cloudless.coordinator.workloads.core.scheduler.retries import FailureHistory
from cloudless.coordinator.workloads.core.scheduler.score import Weights
from cloudless.coordinator.workloads.core.scheduler.table import COST, NETWORK, Bools, Floats, Ints, table_of
from cloudless.coordinator.workloads.core.scheduler.volumes import volume_needs
from cloudless.core.model import (
    CandidateScore,
    FilterRejection,
    GpuAllocation,
    NodeUsage,
    PlacementDecision,
    Taint,
    WorkloadRecord,
)
from cloudless.core.nodes.gpus import uses_devices
from cloudless.core.spec import ResourceAmounts, TaintEffect

CANDIDATES_SHOWN: Final = 5
_FRONT: Final = 64  # how many of the best nodes are kept sorted
_REORDERED: Final = 8  # up to this many changed nodes are re-sorted individually


def place(
    state: State,
    record: WorkloadRecord,
    count: int,
    *,
    weights: Weights,
    usage: Mapping[str, NodeUsage],
    now_ms: int,
    ignoring: Collection[str] = (),
    ordinal: int | None = None,
) -> list[PlacementDecision]:
    """Returns the decisions on where `count` more replicas of the workload's present spec would go.

    `usage` is the nodes' live usage by node id, where known. `ignoring` are ids of replicas that are about to be
    replaced. They do not count for spread and affinity, but still hold their fragments. A decision without a node gives
    the reasons in its summary and rejections, which cover every node. Nothing is reserved.
    """
    planner = Planner(
        state, record, weights=weights, usage=usage, now_ms=now_ms, ignoring=ignoring, ids_max=None, ordinal=ordinal
    )
    return [planner.place() for _ in range(count)]


class Planner:
    """Places replicas on a working copy of the nodes, which has each filter's result and each node's score.

    With `ids_max`, each rejection counts all its nodes but names at most that many. `ordinal` selects the per-replica
    volumes. A planner does not account for volumes that its own placements would bind. `counted`: see
    `affinity.affinity_terms`.
    """

    def __init__(
        self,
        state: State,
        record: WorkloadRecord,
        *,
        weights: Weights,
        usage: Mapping[str, NodeUsage],
        now_ms: int,
        ignoring: Collection[str] = (),
        ids_max: int | None = explain.NODE_IDS_STORED,
        ordinal: int | None = None,
        counted: OwnReplicas | None = None,
    ) -> None:
        """Filters and scores all nodes for the workload, and places nothing yet."""
        self._spec = record.spec
        self._weights = weights
        self._now_ms = now_ms
        self._fragment = resources.fragment_of(record.spec)
        self._ports = resources.host_ports_of(record.spec)
        self.table = table = table_of(state, usage)
        around = affinity_terms(state, record, relations_of(state), ignoring=ignoring, counted=counted)
        self._volumes = volume_needs(state, record, ordinal)
        imposed = filters.imposed_features(state, record)
        granted = grant_filters(state, record.metadata, record.spec)
        by_policy = allows_unsandboxed(state, record.metadata, record.spec)
        own = filters.static_filters(
            record.spec, record.metadata.namespace, features=imposed, granted=granted, by_policy=by_policy
        )
        static = judge(table, (*self._volumes.filters, *own, *platform_filters(record)))
        self._terms = self._domain_counts(around.terms, static)
        required_terms = affinity_columns.verdicts(self._terms, nodes=len(table))
        capacities = [judge_capacity(table, room) for room in filters.capacity_filters(self._fragment)]
        self.gpus = GpuPools(state, table, record, static) if uses_devices(record.spec) else None
        capacities += [self.gpus.verdict] if self.gpus else []
        self.me = (record.metadata.namespace, record.metadata.name)
        self._sharing = port_sharing.may_share(record.spec)
        self._port_verdict = self._judge_ports(state)
        ports = [] if self._port_verdict is None else [self._port_verdict]
        history = FailureHistory(state, record)
        claimed = [*self._judge_claims(around.claimed), *history.verdicts(table, static)]
        self.verdicts = Verdicts(
            table, (*static, *capacities, *ports, *claimed, *(v for v, _ in required_terms)), ids_max=ids_max
        )
        self._blocked: Bools = self.verdicts.blocked()
        self.feasible = len(table) - int(np.count_nonzero(self._blocked))
        # The terms for which a placement also affects other nodes.
        self._moving_verdicts = [(v, terms) for v, terms in required_terms if any(t.term.own for t in terms)]
        self._soft = [counts for counts in self._terms if not counts.term.required]
        self._moving_points = any(counts.term.own for counts in self._soft)
        self._preferences = [*node_preferences(record.spec), *wake_preferences(record), *self._volumes.preferences]
        self._preferences += history.preferences()
        self._preference_weight = score.preference_weight(len(self._soft) + len(self._preferences))
        self._set_scores(around.own, around.failed_on)
        self._used: dict[int, ResourceAmounts] = {}  # reservations of the nodes that got a replica, by row
        self._scores: dict[int, tuple[float, float, CandidateScore]] = {}
        self._front: list[tuple[float, int]] = []  # the best nodes in order, as (-total, row)
        self._cutoff: tuple[float, int] | None = None  # other nodes rank below this; None: no other nodes
        self._stale = True  # `_front` must be rebuilt
        self._moved = False  # the terms must be evaluated again for all nodes
        self._nowhere: PlacementDecision | None = None
        self.denied = ""  # why nothing may be placed on any node
        if why := why_not_placed(state, record) or self._volumes.blocked:
            self.deny(why)

    def deny(self, why: str, rejections: tuple[FilterRejection, ...] = ()) -> None:
        """Blocks all further placements, with `why` as each decision's summary."""
        self.denied = why
        self._nowhere = PlacementDecision("", (), rejections, 0, self._now_ms, why)

    def place(self, *, shown: int = CANDIDATES_SHOWN) -> PlacementDecision:
        """Places one replica on the best node of the working copy, or explains why none fits. The decision has the
        scores of the best `shown` nodes."""
        if self._nowhere is not None:
            return self._nowhere  # nothing was placed since, so the result is the same
        self._catch_up()
        rejections, obstacles = self.verdicts.rejections(), self.verdicts.obstacles()
        considered = len(self.table)
        if not self.feasible:
            summary = self._volumes.no_fit(obstacles)
            summary += next(
                (f"; {rejection.reason}" for rejection in rejections if rejection.filter in (CONSENT, PLATFORM)), ""
            )
            self._nowhere = PlacementDecision("", (), rejections, considered, self._now_ms, summary)
            return self._nowhere
        if self._stale or (len(self._front) < CANDIDATES_SHOWN and self._cutoff is not None):
            self._refill()
        ranked = self._front[:shown]
        scores = tuple([self._score(row) for _, row in ranked])
        node_id = scores[0].node_id
        others = f"; {obstacles}" if obstacles else ""
        summary = f"placed on {node_id}: score {scores[0].total:.3f}, best of {self.feasible}{others}"
        gpus = self._take(ranked[0][1])
        return PlacementDecision(node_id, scores, rejections, considered, self._now_ms, summary, gpus)

    def has_room_besides(self, *node_ids: str) -> bool:
        """Returns whether `place` could choose a node other than these."""
        return not self.denied and self.feasible > sum(map(self.admits, set(node_ids)))

    def shares_ports(self, node_id: str) -> bool:
        """Returns whether a replica may share its host ports on that node with others of its workload."""
        row = self.table.index.get(node_id) if self._sharing else None
        return row is not None and port_sharing.can_share(self.table.nodes[row])

    def admits(self, node_id: str) -> bool:
        """Returns whether `place_on` would accept the node now."""
        if self.denied:
            return False
        self._catch_up()
        row = self.table.index.get(node_id)
        return row is not None and not self._blocked[row]

    def place_on(self, node_id: str) -> PlacementDecision:
        """Places one replica on this node of the working copy, or explains why it does not fit."""
        if self.denied and self._nowhere is not None:
            return self._nowhere
        self._catch_up()
        row = self.table.index.get(node_id)
        if row is None or self._blocked[row]:
            against = [] if row is None else self.verdicts.at(row)
            why = explain.obstacles({against[0].name: 1}) if against else "it was removed"
            return PlacementDecision(
                rejections=() if row is None else self.verdicts.rejections_at(row),
                nodes_considered=1,
                decided_at_ms=self._now_ms,
                summary=f"cannot run on its node: {why}",
            )
        shown = self._score(row)
        gpus = self._take(row)
        return PlacementDecision(
            node_id=node_id,
            candidates=(shown,),
            nodes_considered=1,
            decided_at_ms=self._now_ms,
            summary=f"placed on {node_id}, as on each matching node",
            gpus=gpus,
        )

    def _domain_counts(self, terms: list[Term], static: list[Verdict]) -> list[DomainCounts]:
        """Returns each term's counts by topology domain, over the nodes that pass the static filters."""
        if not terms:
            return []
        eligible = np.ones(len(self.table), np.bool_)
        for verdict in static:
            eligible &= verdict.codes == 0
        rows = np.flatnonzero(eligible)
        return [DomainCounts(self.table, term, eligible=rows) for term in terms]

    def _judge_ports(self, state: State) -> Verdict | None:
        """Returns the verdict that rejects the nodes with conflicting host ports, or `None` without ports."""
        if not self._ports:
            return None
        codes, reasons = np.zeros(len(self.table), np.int32), []
        mine: set[str] = set()  # the nodes that hold this workload's replicas
        if self._sharing:
            mine = {state.replicas[replica_id].node_id for replica_id in state.replicas_by_workload.get(self.me, ())}
        for row, taken in self.table.holders(state, self._ports).items():
            node_id = self.table.ids[row]
            if node_id in mine and self.shares_ports(node_id):
                taken = sorted(self._ports & state.host_ports_on(node_id, sharing=self.me))
                if not taken:
                    continue
            reason = filters.host_port_reason(taken)
            if reason not in reasons:
                reasons.append(reason)
            codes[row] = reasons.index(reason) + 1
        return Verdict("host_ports", codes, reasons)

    def _judge_claims(self, claimed: Collection[str]) -> list[Verdict]:
        """Returns a verdict that rejects the claimed nodes, or no verdict if there are none."""
        if not claimed:
            return []
        codes = np.zeros(len(self.table), np.int32)
        codes[[self.table.index[node_id] for node_id in claimed]] = 1
        return [Verdict(nominations.CLAIMED, codes, [nominations.REASON])]

    def _set_scores(self, own: Mapping[str, int], failed_on: Collection[str]) -> None:
        """Computes the score terms and the preference penalties of all nodes."""
        table, weights = self.table, self._weights
        self._own: Ints = np.zeros(len(table), np.int64)
        self._own[table.rows_of(own)] = list(own.values())
        self._locality = columns.locality(table, self._spec.placement)
        self._reliability = columns.reliability(table, now_ms=self._now_ms)
        self._utilization = columns.utilization(table, self._fragment, own=self._own, wanted=self._spec.replicas)
        self._base: Floats = (
            weights.locality * self._locality
            + weights.reliability * self._reliability
            + weights.cost * table.judged[COST]
            + weights.utilization * self._utilization
            - weights.network * table.judged[NETWORK]
        )
        failed: Floats = np.zeros(len(table))
        for node_id in failed_on:
            failed[table.index[node_id]] = score.points(1)
        self._failed = failed
        taints = table.facet("taints")
        points = [score.points(self._avoided(value)) for value in taints.values]
        self._disliked: Floats = np.array(points, np.float64)[taints.codes] if any(points) else np.zeros(len(table))
        for preference in self._preferences:
            facet = table.facet(preference.facet)
            self._disliked += np.array([preference.points(value) for value in facet.values], np.float64)[facet.codes]
        self._weigh()

    def _avoided(self, taints: tuple[Taint, ...]) -> int:
        """Returns the number of PreferNoSchedule taints that the spec does not tolerate."""
        tolerations = self._spec.placement.tolerations
        return sum(
            taint.effect is TaintEffect.PREFER_NO_SCHEDULE and not filters.tolerates(tolerations, taint)
            for taint in taints
        )

    def _weigh(self) -> None:
        """Computes the preference term and the total score of all nodes."""
        points: Floats = np.zeros(len(self.table))
        for counts in self._soft:
            points = points + counts.points()
        self._preference: Floats = (points + self._failed + self._disliked) / self._preference_weight
        self._totals: Floats = self._base - self._preference_weight * self._preference

    def _weigh_at(self, rows: Ints) -> None:
        """Computes the preference term and the total score of the nodes in `rows`."""
        points: Floats = np.zeros(len(rows))
        for counts in self._soft:
            points = points + counts.points_at(rows)
        self._preference[rows] = (points + self._failed[rows] + self._disliked[rows]) / self._preference_weight
        self._totals[rows] = self._base[rows] - self._preference_weight * self._preference[rows]

    def _refill(self) -> None:
        """Rebuilds the sorted list of the best feasible nodes."""
        totals = np.where(self._blocked, -np.inf, self._totals)
        self._front = _best(totals, min(_FRONT, self.feasible))
        self._cutoff = self._front[-1] if self.feasible > len(self._front) else None
        self._stale = False

    def _take(self, row: int) -> tuple[GpuAllocation, ...]:
        """Adds a replica to a node of the working copy, updates filters and scores, and returns its GPUs."""
        gpus = self.gpus.take(row) if self.gpus else ()
        self._nowhere = None
        used = self._used.get(row)
        if used is None:
            used = ResourceAmounts(*self.table.used[:, row].tolist())
        self._used[row] = used = resources.plus(used, self._fragment)
        self._own[row] += 1
        fits = self.verdicts.take(row)
        if self._port_verdict is not None and not self.shares_ports(self.table.ids[row]):
            fits = False
            self._port_verdict.reject(row, filters.host_port_reason(sorted(self._ports)))
        if self.gpus is not None and self.gpus.verdict.codes[row]:
            fits = False
        self._rescore(row, used)
        concerned = [counts.take(row) for counts in self._terms]
        if not fits:
            self._blocked[row] = True
            self.feasible -= 1
            self.verdicts.fell(row)
        if self._moving_verdicts:
            self._moved = True
        elif self._moving_points:
            self._weigh_after(concerned)
        else:
            self._reorder(row, fits=fits)
        return gpus

    def _weigh_after(self, concerned: list[Ints | None]) -> None:
        """Rescores the nodes that share a domain with the last placement. If there are more than a few, marks all as
        changed."""
        rows: set[int] = set()
        for changed in concerned:
            if changed is None or len(rows) + len(changed) > _REORDERED:
                self._moved = True
                return
            rows.update(changed.tolist())
        self._weigh_at(np.array(sorted(rows), np.int64))
        for row in sorted(rows):
            self._reorder(row, fits=not self._blocked[row])

    def _rescore(self, row: int, used: ResourceAmounts) -> None:
        """Recomputes one node's utilization and total score for its new usage."""
        capacity = self.table.nodes[row].device.capacity
        value = score.utilization(used, self._fragment, capacity, own=int(self._own[row]), wanted=self._spec.replicas)
        self._utilization[row] = value
        self._base[row] = score.formula(
            locality=float(self._locality[row]),
            reliability=float(self._reliability[row]),
            cost=float(self.table.judged[COST, row]),
            utilization=value,
            network=float(self.table.judged[NETWORK, row]),
            weights=self._weights,
        )
        self._totals[row] = self._base[row] - self._preference_weight * self._preference[row]

    def _reorder(self, row: int, *, fits: bool) -> None:
        """Updates a node's position among the best after its score or feasibility changed."""
        position = next((i for i, (_, at) in enumerate(self._front) if at == row), None)
        if position is not None:
            del self._front[position]
        if fits:
            entry = (-float(self._totals[row]), row)
            if self._cutoff is None or entry <= self._cutoff:
                insort(self._front, entry)

    def _catch_up(self) -> None:
        """Evaluates all nodes again if a placement may have affected any of them."""
        if not self._moved:
            return
        self._moved = False
        others = False
        for verdict, terms in self._moving_verdicts:
            codes = affinity_columns.judge(terms, nodes=len(self.table))
            if not np.array_equal(codes, verdict.codes):
                self.verdicts.replaced(verdict, codes)
                others = True
        if others:
            self._blocked = self.verdicts.blocked()
            self.feasible = len(self.table) - int(np.count_nonzero(self._blocked))
        if self._moving_points:
            self._weigh()
        self._stale = True

    def _score(self, row: int) -> CandidateScore:
        """Returns a node's score with its terms, as shown in a decision."""
        utilization, preference = float(self._utilization[row]), float(self._preference[row])
        known = self._scores.get(row)
        if known is not None and known[:2] == (utilization, preference):
            return known[2]
        shown = score.terms(
            locality=float(self._locality[row]),
            reliability=float(self._reliability[row]),
            cost=float(self.table.judged[COST, row]),
            utilization=utilization,
            network=float(self.table.judged[NETWORK, row]),
            preference=preference,
            preference_weight=self._preference_weight,
            weights=self._weights,
        )
        made = CandidateScore(self.table.ids[row], float(self._totals[row]), shown)
        self._scores[row] = (utilization, preference, made)
        return made


def _best(values: Floats, count: int) -> list[tuple[float, int]]:
    """Returns the rows of the `count` highest values as (-value, row), best first. Lower rows win ties."""
    if not count:
        return []
    if count < len(values):
        least = np.partition(values, len(values) - count)[len(values) - count]
        above = np.flatnonzero(values > least)
        rows = np.concatenate((above, np.flatnonzero(values == least)[: count - len(above)]))
    else:
        rows = np.arange(len(values))
    return sorted(zip((-values[rows]).tolist(), rows.tolist(), strict=True))
