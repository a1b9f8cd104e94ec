"""Evaluates a replica's affinity, anti-affinity (in both directions) and spread constraints.

`affinity_terms` counts, per node, the replicas in the state that match each term. The caller aggregates the counts by
each term's topology key, and updates them as it places replicas.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.workloads.core.scheduler.nominations import claims
from cloudless.coordinator.workloads.core.scheduler.relations import by_labels, selects
from cloudless.core.model import Replica, ReplicaPhase, WorkloadRecord
from cloudless.core.spec import Affinity, AntiAffinity
from cloudless.core.syntax.label_matching import describe_requirements, replica_labels

FULL_WEIGHT: Final = 100
_EXPRESSIONS_MAX: Final = 200  # characters in a reason


class WorkloadLookup(Protocol):
    """Looks up workloads; `Relations` implements it."""

    def matching(self, namespace: str, labels: dict[str, str], /) -> list[WorkloadKey]: ...

    def repulsions(self, record: WorkloadRecord, /) -> list[tuple[WorkloadKey, int, AntiAffinity]]: ...


@dataclass(slots=True)
class Term:
    """Describes one placement constraint. `filter` is affinity, anti_affinity or spread. `counts` is per node, by id.
    `own` means that the workload's own replicas match, so each placement changes the counts. `weight`, at most 1,
    scales a preferred term."""

    filter: str
    topology_key: str
    required: bool
    weight: float
    own: bool
    counts: Counter[str]
    reason: str  # the rejection reason for a node that violates it
    max_skew: int = 0


@dataclass(slots=True)
class AffinityTerms:
    """Holds a workload's placement constraints. `own` counts the workload's staying replicas per node. `failed_on` are
    the nodes that still hold one of its failed replicas. Preferences come in the order of `terms`. `claimed` are the
    nodes whose preempted capacity is reserved for other workloads."""

    own: Counter[str]
    failed_on: frozenset[str]
    terms: list[Term]
    claimed: Mapping[str, frozenset[WorkloadKey]]


@dataclass(frozen=True, slots=True)
class OwnReplicas:
    """Holds a workload's replicas, mostly as counts. `steady` counts, per node, the replicas of `generation` that are
    neither terminated nor stopping. `others` are the remaining replicas."""

    generation: int
    steady: Mapping[str, int]
    others: Sequence[Replica]


def affinity_terms(
    state: State,
    record: WorkloadRecord,
    related: WorkloadLookup,
    *,
    ignoring: Collection[str],
    counted: OwnReplicas | None = None,
) -> AffinityTerms:
    """Builds the workload's spread, anti-affinity and affinity terms, with the matching replicas per node. `ignoring`
    are ids of replicas of the workload that are about to be replaced, and do not count. `counted` saves a scan of the
    workload's replicas."""
    name, placement = record.metadata.name, record.spec.placement
    own, failed = _own(state, record, ignoring, counted)
    claimed = claims(state, record)
    terms = []
    for spread in placement.spread:
        over, skew = spread.topology_key, max(1, spread.max_skew)
        reason = f"spread: one more here would exceed a skew of {skew} over {over}"
        terms.append(Term("spread", over, spread.required, 1.0, True, Counter(own), reason, skew))
    for term in placement.anti_affinity:
        counts, itself = _counted(state, record, related, term, own, ignoring, claimed)
        reason = f"anti-affinity: {_describe_target(term, name)} is in the same {term.topology_key}"
        terms.append(Term("anti_affinity", term.topology_key, term.required, _weight(term), itself, counts, reason))
    for wish in placement.affinity:
        counts, itself = _counted(state, record, related, wish, own, ignoring, {})
        reason = f"affinity: {_describe_target(wish, name)} is not in the same {wish.topology_key}"
        terms.append(Term("affinity", wish.topology_key, wish.required, _weight(wish), itself, counts, reason))
    for key, generation, term in related.repulsions(record):
        there = [r for r in _replicas(state, key) if r.generation == generation and _is_not_lost(r)]
        if there:
            counts = Counter(r.node_id for r in there)
            reason = f"anti-affinity: {key[1]} excludes other workloads from the same {term.topology_key}"
            terms.append(Term("anti_affinity", term.topology_key, True, 1.0, False, counts, reason))
    return AffinityTerms(own, failed, terms, claimed)


def _own(
    state: State, record: WorkloadRecord, ignoring: Collection[str], counted: OwnReplicas | None
) -> tuple[Counter[str], frozenset[str]]:
    """Returns how many replicas of the record's generation stay on each node, and the nodes where one has failed."""
    key = (record.metadata.namespace, record.metadata.name)
    own: Counter[str] = Counter()
    if counted is None:
        others = list(_replicas(state, key))
    else:
        others = [replica for replica in counted.others if replica.node_id in state.nodes]
        if counted.generation == record.generation:
            own.update(counted.steady)
            if ignoring and (steady := set(ignoring).difference(replica.id for replica in counted.others)):
                own -= Counter(state.replicas[replica_id].node_id for replica_id in steady)
    own.update(r.node_id for r in others if r.generation == record.generation and _stays(r) and r.id not in ignoring)
    return own, frozenset(r.node_id for r in others if r.status.phase is ReplicaPhase.FAILED)


def _counted(
    state: State,
    record: WorkloadRecord,
    related: WorkloadLookup,
    term: Affinity | AntiAffinity,
    own: Counter[str],
    ignoring: Collection[str],
    claimed: Mapping[str, frozenset[WorkloadKey]],
) -> tuple[Counter[str], bool]:
    """Counts the replicas that match a term, per node, and returns whether the workload's own match.

    The workload's own replicas count only if they stay and are of the current generation, so old replicas do not block
    a rollout. For other workloads, anti-affinity counts every existing replica and every replica that preemption
    reserves capacity for. Affinity counts only staying replicas.
    """
    namespace, name = record.metadata.namespace, record.metadata.name
    if by_labels(term):
        keys = related.matching(namespace, dict(term.match_labels))
    else:
        keys = [(namespace, term.workload or name)]
    itself = selects(term, owner=name, name=name, labels=replica_labels(record.metadata, record.spec))
    counts = Counter(own) if itself else Counter()
    here = _stays if isinstance(term, Affinity) else _is_not_lost
    for key in keys:
        other = state.workloads.get(key)
        if other is None or key[1] == name:
            continue
        specs = {revision.generation: revision.spec for revision in other.history} | {other.generation: other.spec}
        meant = {
            generation
            for generation, spec in specs.items()
            if selects(term, owner=name, name=key[1], labels=replica_labels(other.metadata, spec))
        }
        there = (r for r in _replicas(state, key) if r.generation in meant and here(r))
        counts.update(r.node_id for r in there if r.id not in ignoring)
        if other.generation in meant:
            counts.update(node_id for node_id, claimants in claimed.items() if key in claimants)
    return counts, itself


def _replicas(state: State, key: WorkloadKey) -> Iterable[Replica]:
    """Yields the workload's replicas that are on a known node."""
    replicas, nodes = state.replicas, state.nodes
    for replica_id in state.replicas_by_workload.get(key, ()):
        replica = replicas[replica_id]
        if replica.node_id in nodes:
            yield replica


def _is_not_lost(replica: Replica) -> bool:
    return replica.status.phase is not ReplicaPhase.LOST


def _stays(replica: Replica) -> bool:
    """Returns whether the replica is neither stopping nor lost."""
    return not replica.stopping and replica.status.phase is not ReplicaPhase.LOST


def _weight(term: Affinity | AntiAffinity) -> float:
    return (term.weight or FULL_WEIGHT) / FULL_WEIGHT


def _describe_target(term: Affinity | AntiAffinity, name: str) -> str:
    """Describes the term's target by its label conditions, or by its workload, which defaults to `name`."""
    if not by_labels(term):
        return term.workload or name
    conditions = [f"{key}={value}" for key, value in sorted(term.match_labels.items())]
    if term.match_expressions:
        conditions.append(describe_requirements(term.match_expressions)[:_EXPRESSIONS_MAX])
    return f"a workload with {','.join(conditions)}"
