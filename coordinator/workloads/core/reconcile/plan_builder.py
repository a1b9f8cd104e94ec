"""Builds a plan of bounded size, omitting entries that would change nothing."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Final

from cloudless.coordinator.access.core.quotas import limits
from cloudless.coordinator.access.core.quotas.placement import Headroom
from cloudless.coordinator.core.commands import ApplyPlan, PlannedReplica, PlannedStop
from cloudless.coordinator.core.state import State, spec_of_generation
from cloudless.coordinator.workloads.core.disruption_budgets import AllowedDisruptions
from cloudless.coordinator.workloads.core.reconcile.file_homes import FileHomes
from cloudless.coordinator.workloads.core.reconcile.ids import new_ids
from cloudless.coordinator.workloads.core.reconcile.replica_groups import ReplicaGroups
from cloudless.coordinator.workloads.core.records import port_sharing, retries
from cloudless.coordinator.workloads.core.records.priority import PREEMPTED, PRIORITY_GAP
from cloudless.coordinator.workloads.core.records.start_order import DEPENDENCY
from cloudless.coordinator.workloads.core.scheduler.explanations.explain import DecisionCompactor, compact
from cloudless.coordinator.workloads.core.scheduler.plan import Planner
from cloudless.coordinator.workloads.core.scheduler.preemption import preemptions
from cloudless.coordinator.workloads.core.scheduler.rebalance import better_place
from cloudless.coordinator.workloads.core.scheduler.score import Weights
from cloudless.core.model import (
    FilterRejection,
    JobRun,
    NodeUsage,
    PlacementDecision,
    Replica,
    RolloutProgress,
    WorkloadRecord,
    WorkloadRevision,
)
from cloudless.core.ordinals import ordinal_name
from cloudless.core.policy import Policy
from cloudless.core.replacing import replace

ENTRIES_MAX: Final = 200  # per plan; applies separately to placements, stops and lost replicas
EXPLAINED_MAX: Final = 10  # placements of one plan that keep their runners-up; the others keep a brief decision
PREEMPTIONS_MAX: Final = 4  # replicas per plan for which others may be preempted


@dataclass(eq=False, repr=False)
class PlanBuilder:
    """Collects the decisions of one call of `reconcile`."""

    state: State
    record: WorkloadRecord
    groups: ReplicaGroups
    _: KW_ONLY
    weights: Weights
    usage: Mapping[str, NodeUsage]
    now_ms: int
    id_seed: int
    waits: str = ""  # why no replica of the current generation may be placed yet (`dependencies`)

    def __post_init__(self) -> None:
        self.withheld: set[str] = set()  # ids of the replicas that a disruption budget keeps from stopping
        self._allowance = AllowedDisruptions(self.state)
        self._headroom = Headroom(self.state, self.record)
        self._ids = self._new_ids(self.record.metadata.name)
        self._placed: list[PlannedReplica] = []
        self._compactor = DecisionCompactor()
        self._stops: dict[str, PlannedStop] = {}
        self._lost: list[str] = []
        self._rollout: RolloutProgress | None = None
        self._roll_back = False
        self._preemptions: list[PlannedStop] = []
        self._unplaced: Counter[tuple[int, int | None]] = Counter()  # unschedulable replicas, by generation and ordinal
        self._ordinal: int | None = None  # the ordinal of the newest planner
        self._full_nodes: dict[int, frozenset[str]] = {}  # by generation: the only nodes for its unplaced replicas
        self._ignoring: dict[int, frozenset[str]] = {}  # by generation: the replicas that its newest planner ignores
        self._runs: tuple[JobRun, ...] = ()
        self._scheduled_until_ms = 0
        self._expired = False
        self._denied = False  # policies or dependencies forbid all placements
        stops = self._stops
        self._homes = FileHomes(self.state, self.record, is_stopped=lambda r: r.id in stops, now_ms=self.now_ms)

    def _new_ids(self, name: str) -> Iterator[str]:
        return new_ids(self.state.replicas, namespace=self.record.metadata.namespace, name=name, seed=self.id_seed)

    def mark_lost(self, replicas: Iterable[Replica]) -> None:
        self._lost += [replica.id for replica in replicas]

    def stop(self, replica: Replica, reason: str) -> bool:
        """Plans a stop. `reason` is CamelCase, and the first one given for a replica is kept. Returns False if a
        disruption budget keeps the replica running."""
        if replica.id not in self._stops and not self._allowance.take(replica, reason):
            self.withheld.add(replica.id)
            return False
        self._stops.setdefault(replica.id, PlannedStop(replica.id, reason))
        return True

    def note_rollout(self, progress: RolloutProgress, *, roll_back: bool = False) -> None:
        """Records the rollout's progress. With `roll_back`, the stable generation's spec is restored."""
        if progress != self.record.rollout or roll_back:
            self._rollout, self._roll_back = progress, roll_back

    @property
    def acts(self) -> bool:
        """Returns whether the plan so far places a replica, stops one, or marks one as lost."""
        return bool(self._stops or self._lost or any(planned.placement.node_id for planned in self._placed))

    def note_runs(self, runs: Sequence[JobRun], *, scheduled_until_ms: int = 0, expired: bool = False) -> None:
        """Records new or changed runs, the time up to which due runs are decided, and whether the job has expired."""
        self._runs, self._scheduled_until_ms, self._expired = tuple(runs), scheduled_until_ms, expired

    def planner_for(
        self, revision: WorkloadRevision | None, ignoring: Iterable[Replica], *, ordinal: int | None = None
    ) -> Planner:
        """Returns a planner, a working copy of the nodes, for replicas of `revision` (None: the current generation).
        With an `ordinal` it serves only that replica, which must be placed before the next planner is made."""
        self._ordinal = ordinal
        record = self.record
        if revision is not None:
            record = replace(record, spec=revision.spec, generation=revision.generation)
        ignored = self._ignoring[record.generation] = frozenset(replica.id for replica in ignoring)
        planner = Planner(
            self.state,
            record,
            weights=self.weights,
            usage=self.usage,
            now_ms=self.now_ms,
            ignoring=ignored,
            ordinal=ordinal,
            counted=self.groups.own,
        )
        if self.waits and record.generation == self.record.generation:
            planner.deny(self.waits, (FilterRejection(DEPENDENCY, self.waits),))
        self._denied = self._denied or bool(planner.denied)
        return planner

    @property
    def room(self) -> int:
        """Returns how many more replicas this plan may place."""
        return ENTRIES_MAX - len(self._placed)

    def place_pending(self, replica: Replica, decision: PlacementDecision) -> None:
        """Places a pending replica. Adds nothing to the plan if it stays pending for the same reasons."""
        decision = self._within_quota(replica.generation, decision)
        if not decision.node_id and decision.nodes_considered:  # otherwise preemption would not help
            self._unplaced[replica.generation, self._ordinal] += 1
        if decision.node_id or decision.summary != replica.placement.summary:
            index = replica.ordinal if replica.run else None
            self._place(replica.id, replica.generation, decision, replica.attempt, replica.run, ordinal=index)

    def place_new(
        self,
        decision: PlacementDecision,
        attempt: int,
        *,
        generation: int | None = None,
        run: int = 0,
        ordinal: int | None = None,
    ) -> None:
        """Plans a new replica, by default of the current generation. `run` is for jobs and crons."""
        generation = generation or self.record.generation
        decision = self._within_quota(generation, decision)
        if not decision.node_id and decision.nodes_considered:
            self._unplaced[generation, self._ordinal] += 1
        ids = self._ids if ordinal is None else self._new_ids(ordinal_name(self.record.metadata.name, ordinal))
        self._place(next(ids), generation, decision, attempt, run, ordinal=ordinal)

    def move_if_better(self, replica: Replica) -> None:
        """Starts a replacement for `replica` on a clearly better node, if there is one."""
        decision = better_place(
            self.state, self.record, replica, weights=self.weights, usage=self.usage, now_ms=self.now_ms
        )
        if decision is not None and self._within_quota(self.record.generation, decision).node_id:
            self._place(next(self._ids), self.record.generation, decision, 0, 0, replaces=replica.id)

    def has_quota_for_copy(self, replica: Replica) -> bool:
        """Returns whether the namespace's quotas allow a second copy of the replica, and for a step's a second job."""
        left = limits.workloads_left(self.state, replica.namespace) if self.record.spec.step is not None else None
        if left is not None and left <= 0:
            return False
        spec, anywhere = self.state.spec_of(replica) or self.record.spec, PlacementDecision(nodes_considered=1)
        return Headroom(self.state, self.record).admit(spec, anywhere) is anywhere

    def _within_quota(self, generation: int, decision: PlacementDecision) -> PlacementDecision:
        """Returns the decision if the namespace's quotas admit the replica, or else one that leaves it pending."""
        return self._headroom.admit(spec_of_generation(self.record, generation) or self.record.spec, decision)

    def _place(
        self,
        replica_id: str,
        generation: int,
        decision: PlacementDecision,
        attempt: int,
        run: int,
        *,
        replaces: str = "",
        ordinal: int | None = None,
    ) -> None:
        """Adds a replica and its compacted placement decision to the plan."""
        node = self.state.nodes.get(decision.node_id)
        spec = spec_of_generation(self.record, generation) or self.record.spec
        shares = node is not None and port_sharing.may_share(spec) and port_sharing.can_share(node)
        stored = compact(decision) if len(self._placed) < EXPLAINED_MAX else self._compactor.brief(decision)
        self._placed.append(PlannedReplica(replica_id, generation, stored, attempt, run, shares, replaces, ordinal))

    def note_full_nodes(self, generation: int, node_ids: Iterable[str]) -> None:
        """Records the nodes that each need their own replica of this generation, but cannot take it."""
        self._full_nodes[generation] = frozenset(node_ids)

    def preempt(self) -> None:
        """Preempts replicas of clearly lower priority in favour of unschedulable replicas, a few at a time. The freed
        capacity triggers the next plan."""
        if not self._unplaced:
            return
        if self._denied:
            return  # preemption would not help
        if retries.is_early(self.record):
            return  # its step may never run
        highest = self.record.spec.priority - PRIORITY_GAP
        if not any(other.spec.priority <= highest for other in self.state.workloads.values()):
            return
        left = PREEMPTIONS_MAX
        for (generation, ordinal), count in self._unplaced.items():
            spec = spec_of_generation(self.record, generation) or self.record.spec
            spec = replace(spec, priority=self.record.spec.priority)  # apply compares the current priority
            found = preemptions(
                self.state,
                replace(self.record, spec=spec, generation=generation),
                min(count, left),
                only_on=self._full_nodes.get(generation),
                weights=self.weights,
                usage=self.usage,
                now_ms=self.now_ms,
                ignoring=self._ignoring.get(generation, ()),
                stopping={*self._stops, *(planned.replica_id for planned in self._preemptions)},
                ordinal=ordinal,
            )
            self._preemptions += [
                PlannedStop(victim, PREEMPTED) for preemption in found for victim in preemption.replica_ids
            ]
            left -= len(found)

    def place_all(
        self,
        pending: Sequence[Replica],
        attempts: Sequence[int],
        ignoring: Iterable[Replica],
        *,
        revision: WorkloadRevision | None = None,
    ) -> None:
        """Places the pending replicas, then one new replica for each of `attempts`. All are of `revision`, or by
        default of the current generation."""
        if not pending and not attempts:
            return
        generation = self.record.generation if revision is None else revision.generation
        planner = self.planner_for(revision, ignoring)
        for replica in pending:
            if self.room <= 0:
                return
            self.place_pending(replica, self.decide(planner, generation))
        for attempt in attempts[: max(0, self.room)]:
            self.place_new(self.decide(planner, generation), attempt, generation=generation)

    def decide(self, planner: Planner, generation: int, ordinal: int | None = None) -> PlacementDecision:
        """Returns the next placement: at a predecessor's files, or else on the planner's best node. Only the first few
        of a plan name their runners-up."""
        if (at_home := self._homes.decide(planner, generation=generation, ordinal=ordinal)) is not None:
            return at_home
        return planner.place() if len(self._placed) < EXPLAINED_MAX else planner.place(shown=1)

    def command(self) -> ApplyPlan:
        """Returns the plan as a command. If it places replicas of an older generation it carries the rollout, because
        apply skips them otherwise."""
        placed = self._placed[:ENTRIES_MAX]
        rollout = self._rollout
        if rollout is None and any(planned.generation != self.record.generation for planned in placed):
            rollout = self.record.rollout
        return ApplyPlan(
            namespace=self.record.metadata.namespace,
            workload=self.record.metadata.name,
            replicas=tuple(placed),
            stops=tuple(self._stops.values())[:ENTRIES_MAX],
            lost=tuple(self._lost[:ENTRIES_MAX]),
            rollout=rollout,
            preemptions=tuple(self._preemptions),
            roll_back=self._roll_back,
            runs=self._runs,
            scheduled_until_ms=self._scheduled_until_ms,
            expired=self._expired,
            policies_revision=self.state.epoch(Policy) if placed or self._preemptions else 0,
        )
