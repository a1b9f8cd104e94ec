"""Performs dry runs: runs the reconciler and the state machine on a snapshot until they converge.

A command is applied to the snapshot and the affected workloads are reconciled, with the same code as on the leader.
Nodes are assumed to obey at once: assigned replicas become ready, and stopping replicas disappear. Time advances only
when a plan waits. Rebalancing is left out, because it runs periodically and is not a consequence of the command.
"""

from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from cloudless.coordinator.access.core.quotas.writes import check_quotas
from cloudless.coordinator.core.commands import ApplyPlan, Command, ReportedReplica, ReportReplicas
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm.registry import COMMANDS
from cloudless.coordinator.workloads.core.reconcile import dirty_keys, in_order, reconcile
from cloudless.coordinator.workloads.core.records.priority import PREEMPTED
from cloudless.coordinator.workloads.core.scheduler.score import Weights
from cloudless.coordinator.workloads.core.stops import restart_dependents
from cloudless.core.model import NodeState, NodeUsage, Replica, ReplicaPhase, ReplicaStatus
from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadType
from cloudless.errors import CloudlessError, ResourceExhausted

PLANS_MAX: Final = 5_000
HORIZON_MS: Final = 3_600_000  # plans that wait for longer than this are not followed
_ENDED: Final = (ReplicaPhase.FAILED, ReplicaPhase.SUCCEEDED)
_MOVES: Final = frozenset({"NodeLost", "NodeDraining", "Evicted", "NoLongerMatches", "OwnerTerms"})


@dataclass(frozen=True, slots=True)
class ReplicaChange:
    """Describes one difference. `change` is start, move, stop, preempt or pending; a new replica has no
    `replica_id`."""

    namespace: str
    workload: str
    replica_id: str
    change: str
    from_node: str = ""
    to_node: str = ""
    reason: str = ""


@dataclass(frozen=True, slots=True)
class WorkloadOutlook:
    """Compares a workload before and after. `message` describes any problem, or is empty."""

    namespace: str
    name: str
    desired: int
    placed_before: int
    placed_after: int
    min_available: int
    message: str = ""


@dataclass(frozen=True, slots=True)
class DryRunResult:
    steps: tuple[ReplicaChange, ...]
    outlooks: tuple[WorkloadOutlook, ...]  # for the affected and the requested workloads
    after: State | None = field(default=None, compare=False, repr=False)  # the final state


class DryRun:
    """Simulates commands on one snapshot. `index` is the snapshot's, and `now_ms` the wall clock time of the start."""

    def __init__(
        self, state: State, *, index: int, now_ms: int, weights: Weights, usage: Mapping[str, NodeUsage]
    ) -> None:
        self._before = state
        self.state = state
        self._index = index
        self._now_ms = now_ms
        self._end_ms = now_ms + HORIZON_MS
        self._weights = weights
        self._usage = usage
        self._queue: deque[WorkloadKey] = deque()
        self._queued: set[WorkloadKey] = set()
        self._wakes: dict[WorkloadKey, int] = {}
        self._reasons: dict[str, str] = {}  # the stop reason, by replica
        self._asked: set[WorkloadKey] = set()

    def apply(self, command: Command) -> None:
        """Applies a command as the state machine would. Raises its error if it is refused."""
        self._index += 1
        t = Transition(self.state, index=self._index, now_ms=self._now_ms, actor="system/what-if", request_id="")
        COMMANDS[type(command)].apply(t, command)
        check_quotas(self.state, t, command)
        for change in [entry for entry in t.changes if entry.kind == "workload"]:  # every preparation succeeds
            if (record := t.state.workloads.get((change.namespace, change.key))) and record.preparation:
                t.note_workload(replace(record, preparation=None))
                if record.preparation.restarts_dependents and not record.stopped_by:
                    restart_dependents(t, change.namespace, change.key)
        self.state = t.state
        self._enqueue(in_order(dirty_keys(t.changes, t.state), t.state))
        self._nodes_obey(t.changes)

    def ask_for(self, key: WorkloadKey) -> None:
        """Includes this workload in the forecast even if it is not affected."""
        self._asked.add(key)

    def drop_nodes(self, node_ids: Iterable[str]) -> None:
        """Marks these nodes as lost."""
        for node_id in sorted(node_ids):
            self._index += 1
            node = replace(
                self.state.nodes[node_id],
                state=NodeState.LOST,
                state_reason="what if it were gone",
                state_since_ms=self._now_ms,
                revision=self._index,
            )
            self.state = self.state.with_node(node)
            self._enqueue(in_order(dirty_keys((Change("node", node_id),), self.state), self.state))

    def forecast(self) -> DryRunResult:
        """Reconciles until nothing is left to do, and returns the differences. Raises ResourceExhausted
        (ForecastTooLarge)."""
        plans = 0
        while self._queue or self._pass_time():
            key = self._queue.popleft()
            self._queued.discard(key)
            plans += 1
            if plans > PLANS_MAX:
                raise ResourceExhausted(
                    f"more than {PLANS_MAX} plans would follow",
                    reason="ForecastTooLarge",
                    remedy="ask about fewer workloads or nodes at once",
                )
            plan = reconcile(
                self.state,
                *key,
                now_ms=self._now_ms,
                weights=self._weights,
                usage=self._usage,
                id_seed=plans,
                rebalancing=False,
                dry_run=True,
            )
            self._wakes.pop(key, None)
            if plan.wake_at_ms is not None and plan.wake_at_ms <= self._end_ms:
                self._wakes[key] = plan.wake_at_ms
            for command in plan.commands:
                if isinstance(command, ApplyPlan):
                    command = replace(command, planned_at_index=self._index)
                try:
                    self.apply(command)
                except CloudlessError:
                    continue  # as in the log, the plan is dropped and the next one decides again
        return self._compare()

    def _enqueue(self, keys: Iterable[WorkloadKey]) -> None:
        """Queues each workload for reconciliation, unless it is already queued or is an active cron."""
        for key in keys:
            if key not in self._queued and not self._is_active_cron(key):
                self._queued.add(key)
                self._queue.append(key)

    def _is_active_cron(self, key: WorkloadKey) -> bool:
        """Returns whether the workload is a cron workload that is not being deleted."""
        record = self.state.workloads.get(key)
        return record is not None and record.spec.type is WorkloadType.CRON and not record.deleting

    def _pass_time(self) -> bool:
        """Advances to the earliest time that a plan waits for. Returns False if none is waiting."""
        if not self._wakes:
            return False
        key = min(self._wakes, key=lambda k: (self._wakes[k], k))
        self._now_ms = max(self._now_ms, self._wakes.pop(key))
        self._enqueue((key,))
        return True

    def _nodes_obey(self, changes: Iterable[Change]) -> None:
        """Applies the reports that nodes would send for the changed replicas."""
        by_node: dict[str, list[ReportedReplica]] = {}
        for change in changes:
            replica = self.state.replicas.get(change.key) if change.kind == "replica" else None
            if replica is None or not replica.node_id:
                continue
            if replica.stopping:
                self._reasons[replica.id] = replica.stop_reason
            if self.state.nodes[replica.node_id].state is NodeState.READY:
                report = self._report(replica)
                if report is not None:
                    by_node.setdefault(replica.node_id, []).append(report)
        for node_id in sorted(by_node):
            self.apply(ReportReplicas(node_id, tuple(by_node[node_id])))

    def _report(self, replica: Replica) -> ReportedReplica | None:
        """Returns the report that an obedient node would send for a replica: gone, ready, or None."""
        if replica.stopping:
            return ReportedReplica(replica.id, replica.status, gone=True)
        if replica.status.phase is ReplicaPhase.ASSIGNED:
            return ReportedReplica(replica.id, ReplicaStatus(phase=ReplicaPhase.READY, since_ms=self._now_ms))
        return None

    def _compare(self) -> DryRunResult:
        """Returns the replica changes and workload outlooks between the initial and the current state."""
        before, after = self._before, self.state
        touched = {
            (r.namespace, r.workload)
            for r in (*before.replicas.values(), *after.replicas.values())
            if before.replicas.get(r.id) is not after.replicas.get(r.id)
        }
        steps: list[ReplicaChange] = []
        for key in sorted(touched):
            steps += self._steps_of(key)
        keys = sorted({(s.namespace, s.workload) for s in steps} | self._asked)
        return DryRunResult(tuple(steps), tuple(outlook(before, after, key) for key in keys), after)

    def _steps_of(self, key: WorkloadKey) -> list[ReplicaChange]:
        """Returns the moves, stops, starts and pending replicas of one workload, from before to after."""
        before = {r.id: r for r in self._before.replicas_of(*key)}
        after = {r.id: r for r in self.state.replicas_of(*key)}
        here = {i for i, r in after.items() if serves(r)}
        gone = [r for i, r in sorted(before.items()) if serves(r) and i not in here]
        # A pending replica that was placed also counts as new.
        new = [r for i, r in sorted(after.items()) if i in here and not (i in before and serves(before[i]))]
        steps = []
        for replica in gone:
            reason = self._reasons.get(replica.id, replica.stop_reason) or "Stopped"
            partner = next((n for n in new if reason in _MOVES and n.generation == replica.generation), None)
            if partner is not None:
                new.remove(partner)
                steps.append(ReplicaChange(*key, replica.id, "move", replica.node_id, partner.node_id, reason))
            else:
                change = "preempt" if reason == PREEMPTED else "stop"
                steps.append(ReplicaChange(*key, replica.id, change, replica.node_id, "", reason))
        for replica in new:
            known = replica.id if replica.id in before else ""
            steps.append(ReplicaChange(*key, known, "start", "", replica.node_id, replica.placement.summary))
        for replica_id, replica in sorted(after.items()):
            if not replica.node_id:
                known = replica_id if replica_id in before else ""
                steps.append(ReplicaChange(*key, known, "pending", "", "", replica.placement.summary))
        return steps


def serves(replica: Replica) -> bool:
    """Returns whether the replica is placed, and is not stopping, terminated or lost."""
    return bool(replica.node_id) and not replica.stopping and replica.status.phase not in (*_ENDED, ReplicaPhase.LOST)


def outlook(before: State, after: State, key: WorkloadKey) -> WorkloadOutlook:
    """Returns a workload's desired and serving replica counts before and after, with any shortfall."""
    record = after.workloads.get(key)
    placed_before = sum(map(serves, before.replicas_of(*key)))
    replicas = after.replicas_of(*key)
    placed = sum(map(serves, replicas))
    if record is None or record.deleting or record.stopped_by:
        return WorkloadOutlook(*key, 0, placed_before, placed, 0)
    floor = record.spec.rollout.min_available
    if record.spec.type in (WorkloadType.SYSTEM, WorkloadType.JOB, WorkloadType.CRON):
        return WorkloadOutlook(*key, placed, placed_before, placed, floor)
    desired = record.spec.replicas
    parts = []
    if placed < floor:
        parts.append(f"{placed} of at least {floor} (minAvailable)")
    finished = sum(replica.finished and not replica.stopping for replica in replicas)
    if placed + finished < desired:
        why = next((r.placement.summary for r in replicas if not r.node_id and r.placement.summary), "")
        missing = desired - placed - finished
        word = "replica fits" if missing == 1 else "replicas fit"
        parts.append(f"{missing} {word} nowhere" + (f": {why}" if why else ""))
    return WorkloadOutlook(*key, desired, placed_before, placed, floor, "; ".join(parts))
