"""The reference scheduler, which evaluates one node at a time. `coordinator.workloads.core.scheduler` is tested against
it.

It has the same filters and score terms, without numpy, caches or incremental counts: every decision recomputes
everything. It is written for readability and is too slow for many nodes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from cloudless.coordinator.access.core.policy.placement import allows_unsandboxed
from cloudless.coordinator.core import topology
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.workloads.core.records import port_sharing, resources
from cloudless.coordinator.workloads.core.scheduler import attributes, filters, nominations, score
from cloudless.coordinator.workloads.core.scheduler.affinity import Term, affinity_terms
from cloudless.coordinator.workloads.core.scheduler.explanations.explain import obstacles
from cloudless.coordinator.workloads.core.scheduler.host_grants import grant_filters
from cloudless.coordinator.workloads.core.scheduler.plan import CANDIDATES_SHOWN
from cloudless.coordinator.workloads.core.scheduler.platforms import PLATFORM, platform_filters
from cloudless.coordinator.workloads.core.scheduler.preferences import node_preferences
from cloudless.coordinator.workloads.core.scheduler.relations import label_sets, required_about_others, selects
from cloudless.coordinator.workloads.core.scheduler.score import Weights
from cloudless.coordinator.workloads.core.scheduler.volumes import volume_needs
from cloudless.core.model import (
    CandidateScore,
    FilterRejection,
    Node,
    NodeUsage,
    PlacementDecision,
    WorkloadRecord,
)
from cloudless.core.spec import AntiAffinity, ResourceAmounts, TaintEffect
from cloudless.core.syntax.label_matching import replica_labels

Failing = tuple[tuple[str, str], ...]  # (filter, reason), in the filters' order


class Looked:
    """Answers the queries of `affinity_terms` by scanning all workloads."""

    def __init__(self, state: State) -> None:
        self._state = state

    def matching(self, namespace: str, labels: Mapping[str, str]) -> list[WorkloadKey]:
        return [
            key
            for key, record in sorted(self._state.workloads.items(), key=lambda item: item[0])
            if key[0] == namespace
            and all(any(own.get(k) == v for own in label_sets(record)) for k, v in labels.items())
        ]

    def repulsions(self, record: WorkloadRecord) -> list[tuple[WorkloadKey, int, AntiAffinity]]:
        me, labels = record.metadata.name, replica_labels(record.metadata, record.spec)
        return [
            (key, generation, term)
            for key, other in sorted(self._state.workloads.items(), key=lambda item: item[0])
            if key[0] == record.metadata.namespace and key[1] != me
            for generation, term in required_about_others(other)
            if selects(term, owner=key[1], name=me, labels=labels)
        ]


@dataclass(slots=True)
class Candidate:
    """A node in the scheduler's working copy of the state."""

    node: Node
    usage: NodeUsage | None
    used: ResourceAmounts
    ports: set[tuple[int, str]] = field(default_factory=set)
    own: int = 0


class PlainBoard:
    """The reference for `scheduler.plan.Planner`."""

    def __init__(
        self,
        state: State,
        record: WorkloadRecord,
        *,
        weights: Weights,
        usage: Mapping[str, NodeUsage],
        now_ms: int,
        ignoring: Collection[str] = (),
        ordinal: int | None = None,
    ) -> None:
        self._spec = record.spec
        self._weights = weights
        self._now_ms = now_ms
        self._fragment = resources.fragment_of(record.spec)
        self._ports = resources.host_ports_of(record.spec)
        me = (record.metadata.namespace, record.metadata.name)
        around = affinity_terms(state, record, Looked(state), ignoring=ignoring)
        self._failed_on = around.failed_on
        self._claimed = around.claimed
        self._candidates = [
            Candidate(
                state.nodes[i],
                usage.get(i),
                state.reserved.get(i, resources.NOTHING),
                state.host_ports_on(i, sharing=me if self._shares(state.nodes[i]) else None),
                around.own[i],
            )
            for i in sorted(state.nodes)
        ]
        self._volumes = volume_needs(state, record, ordinal)
        own = filters.static_filters(
            record.spec,
            me[0],
            features=filters.imposed_features(state, record),
            granted=grant_filters(state, record.metadata, record.spec),
            by_policy=allows_unsandboxed(state, record.metadata, record.spec),
        )
        self._static = (*self._volumes.filters, *own, *platform_filters(record))
        self._rooms = filters.capacity_filters(self._fragment)
        self._eligible = [c.node for c in self._candidates if all(self._objection(f, c) is None for f in self._static)]
        self._terms = [(term, self._by_place(state, term)) for term in around.terms]
        self._places = {
            key: {topology.domain_of(node, key) for node in self._eligible}
            for key in {term.topology_key for term in around.terms if term.filter == "spread"}
        }
        self._soft = [(term, counts) for term, counts in self._terms if not term.required]
        self._preferences = [*node_preferences(record.spec), *self._volumes.preferences]
        self._weight = score.preference_weight(len(self._soft) + len(self._preferences))

    def place(self) -> PlacementDecision:
        if self._volumes.blocked:
            return PlacementDecision("", (), (), 0, self._now_ms, self._volumes.blocked)
        failing = {c.node.id: self._failing(c) for c in self._candidates}
        rejections = self._rejections(failing)
        why = obstacles(Counter(found[0][0] for found in failing.values() if found))
        feasible = [c for c in self._candidates if not failing[c.node.id]]
        considered = len(self._candidates)
        if not feasible:
            summary = self._volumes.no_fit(why)
            summary += next((f"; {each.reason}" for each in rejections if each.filter == PLATFORM), "")
            return PlacementDecision("", (), rejections, considered, self._now_ms, summary)
        scored = sorted(((self._score(c), c) for c in feasible), key=lambda item: (-item[0].total, item[0].node_id))
        shown = tuple(candidate for candidate, _ in scored[:CANDIDATES_SHOWN])
        best = shown[0]
        others = f"; {why}" if why else ""
        summary = f"placed on {best.node_id}: score {best.total:.3f}, best of {len(feasible)}{others}"
        self._take(scored[0][1])
        return PlacementDecision(best.node_id, shown, rejections, considered, self._now_ms, summary)

    def place_on(self, node_id: str) -> PlacementDecision:
        if self._volumes.blocked:
            return self.place()
        chosen = next((c for c in self._candidates if c.node.id == node_id), None)
        failing = () if chosen is None else self._failing(chosen)
        if chosen is None or failing:
            why = obstacles({failing[0][0]: 1}) if failing else "it was removed"
            rejections = tuple(
                FilterRejection(name, self._words(name, reason, [chosen]), (node_id,), 1)
                for name, reason in failing
                if chosen is not None
            )
            summary = f"cannot run on its node: {why}"
            return PlacementDecision("", (), rejections, 1, self._now_ms, summary)
        shown = self._score(chosen)
        self._take(chosen)
        summary = f"placed on {node_id}, as on each matching node"
        return PlacementDecision(node_id, (shown,), (), 1, self._now_ms, summary)

    def _shares(self, node: Node) -> bool:
        return port_sharing.may_share(self._spec) and port_sharing.can_share(node)

    def _by_place(self, state: State, term: Term) -> Counter[str]:
        counts: Counter[str] = Counter()
        for node_id, count in term.counts.items():
            counts[topology.domain_of(state.nodes[node_id], term.topology_key)] += count
        return counts

    # -- filters ------------------------------------------------------------------------------------------

    def _failing(self, c: Candidate) -> Failing:
        found = [(f.name, reason) for f in self._static if (reason := self._objection(f, c)) is not None]
        for room in self._rooms:
            if room.lacks(used=getattr(c.used, room.resource), capacity=getattr(c.node.device.capacity, room.resource)):
                found.append((room.name, f"insufficient {room.name}"))
        if taken := self._ports & c.ports:
            found.append(("host_ports", filters.host_port_reason(sorted(taken))))
        if c.node.id in self._claimed:
            found.append((nominations.CLAIMED, nominations.REASON))
        for name in ("affinity", "anti_affinity", "spread"):
            broken = [
                term.reason
                for term, counts in self._terms
                if term.required and term.filter == name and self._excess(term, counts, c.node) > 0
            ]
            if broken:
                found.append((name, broken[0]))
        return tuple(found)

    def _objection(self, each: filters.Filter, c: Candidate) -> str | None:
        for part in each.parts:
            reason = part.check(attributes.value(part.facet, c.node, c.usage))
            if reason is not None:
                return reason
        return None

    def _rejections(self, failing: Mapping[str, Failing]) -> tuple[FilterRejection, ...]:
        order = [f.name for f in self._static] + [r.name for r in self._rooms]
        order += ["host_ports", nominations.CLAIMED, "affinity", "anti_affinity", "spread"]
        groups: dict[tuple[str, str], list[Candidate]] = {}
        for c in self._candidates:
            for found in failing[c.node.id]:
                groups.setdefault(found, []).append(c)
        rows = []
        for (name, reason), rejected in sorted(groups.items(), key=lambda item: (order.index(item[0][0]), item[0][1])):
            ids = tuple(c.node.id for c in rejected)
            rows.append(FilterRejection(name, self._words(name, reason, rejected), ids, len(ids)))
        return tuple(rows)

    def _words(self, name: str, reason: str, rejected: list[Candidate]) -> str:
        room = next((room for room in self._rooms if room.name == name), None)
        if room is None:
            return reason
        free = [getattr(c.node.device.capacity, room.resource) - getattr(c.used, room.resource) for c in rejected]
        return room.reason(free=max(free), nodes=len(rejected))

    # -- company ------------------------------------------------------------------------------------------

    def _excess(self, term: Term, counts: Counter[str], node: Node) -> int:
        here = counts[topology.domain_of(node, term.topology_key)]
        if term.filter == "affinity":
            if not counts.total() and (term.own or not term.required):
                return 0
            return int(here == 0)
        if term.filter == "spread":
            places = self._places[term.topology_key]
            return here + 1 - min((counts[place] for place in places), default=0) - term.max_skew
        return here

    def _take(self, chosen: Candidate) -> None:
        chosen.used = resources.plus(chosen.used, self._fragment)
        if not self._shares(chosen.node):
            chosen.ports |= self._ports
        chosen.own += 1
        for term, counts in self._terms:
            if term.own:
                counts[topology.domain_of(chosen.node, term.topology_key)] += 1

    # -- score --------------------------------------------------------------------------------------------

    def _score(self, c: Candidate) -> CandidateScore:
        points = 0.0
        for term, counts in self._soft:
            points += score.points(self._excess(term, counts, c.node)) * term.weight
        points += score.points(int(c.node.id in self._failed_on))
        tolerations = self._spec.placement.tolerations
        disliked = score.points(
            sum(
                taint.effect is TaintEffect.PREFER_NO_SCHEDULE and not filters.tolerates(tolerations, taint)
                for taint in c.node.taints
            )
        )
        for each in self._preferences:
            disliked += each.points(attributes.value(each.facet, c.node, c.usage))
        points += disliked
        values = {
            "locality": score.locality(c.node, c.usage, self._spec.placement),
            "reliability": score.reliability(c.node, now_ms=self._now_ms),
            "cost": score.cost(c.node, c.usage),
            "utilization": score.utilization(
                c.used, self._fragment, c.node.device.capacity, own=c.own, wanted=self._spec.replicas
            ),
            "network": score.network_penalty(c.node, c.usage),
        }
        preference = points / self._weight
        total = score.formula(**values, weights=self._weights) - self._weight * preference
        shown = score.terms(**values, preference=preference, preference_weight=self._weight, weights=self._weights)
        return CandidateScore(c.node.id, total, shown)
