"""Groups a workload's replicas by condition, as input for the reconcilers."""

from bisect import insort
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Final

from cloudless.aio.backoff import exponential_delay
from cloudless.coordinator.core.fabric_time import ClockStability
from cloudless.coordinator.core.failing import CRASH_LOOP
from cloudless.coordinator.core.state import State, spec_of_generation
from cloudless.coordinator.volumes.core.transfers import awaits_move
from cloudless.coordinator.workloads.core.reconcile.offline_grace import grace_ms
from cloudless.coordinator.workloads.core.scheduler.affinity import OwnReplicas
from cloudless.coordinator.workloads.core.scheduler.filters import tolerates
from cloudless.coordinator.workloads.core.steady_replicas import SteadyIndex
from cloudless.core import batch
from cloudless.core.model import Node, NodeState, Replica, ReplicaPhase, WorkloadRecord
from cloudless.core.spec import Backoff, TaintEffect, WorkloadSpec

# After a node returns, its replicas' recorded status is stale. A fresh report arrives within this time.
SETTLE_MS: Final = 3_000
# A timestamp further in the future than this came from a wrong clock that has been set back since.
AHEAD_MS: Final = 60_000
# How long a replica that has restarted must be ready to replace a healthy one. Agents report only a second crash.
RESTARTED_READY_MS: Final = 10_000

_MASS_DISCONNECT_POLL_MS: Final = 5_000
_ATTEMPTS_MAX: Final = 32  # more attempts would not lengthen any delay
_DEFAULT_BACKOFF: Final = Backoff(initial_ms=1_000, max_ms=5 * 60_000, reset_ms=10 * 60_000)
_ENDED: Final = (ReplicaPhase.FAILED, ReplicaPhase.SUCCEEDED, ReplicaPhase.LOST)

_index: Final = SteadyIndex()


@dataclass(slots=True)
class Deadlines:
    """Collects the earliest time at which a decision may change without any event."""

    now_ms: int
    clock_stability: ClockStability = ClockStability()  # describes the clock that gave `now_ms`
    earliest_ms: int | None = None

    def passed(self, at_ms: int) -> bool:
        """Returns whether `at_ms` has passed. If not, schedules a reconcile for then."""
        if at_ms <= self.now_ms:
            return True
        self.earliest_ms = at_ms if self.earliest_ms is None else min(at_ms, self.earliest_ms)
        return False

    def since(self, stamp_ms: int, *, unknown_ms: int = 0) -> int:
        """Converts the log timestamp at which a wait began to the current clock. Returns `unknown_ms` for a future time
        that cannot be corrected; the wait could otherwise take years. The default 0 (long ago) errs towards a short
        wait."""
        began_ms = self.clock_stability.corrected(stamp_ms, now_ms=self.now_ms)
        return unknown_ms if began_ms > self.now_ms + AHEAD_MS else began_ms

    def long_past(self, stamp_ms: int, wait_ms: int) -> bool:
        """Returns whether a wait that began at this timestamp is over, and stays over as the clock advances."""
        return max(stamp_ms, self.clock_stability.corrected(stamp_ms, now_ms=self.now_ms)) + wait_ms <= self.now_ms

    def restamped(self, stamp_ms: int) -> int:
        """Returns the corrected value to store for a timestamp from a wrong clock. A later leader has not seen the
        jump, so its deadline or pause would otherwise end early or never. The timestamp stays unchanged if its
        correction would still look like a time before the jump. Otherwise each reconcile would advance it and restart
        the wait."""
        began_ms = self.since(stamp_ms, unknown_ms=self.now_ms)
        return began_ms if self.since(began_ms) == began_ms else stamp_ms


@dataclass(slots=True)
class ReplicaGroups:
    """Holds a workload's replicas by condition. Each is in exactly one of the lists, which are ordered by id."""

    lost: list[Replica] = field(default_factory=list)  # on a lost node; to be marked as lost
    given_up: list[Replica] = field(default_factory=list)  # already marked lost
    stopping: list[Replica] = field(default_factory=list)
    pending: list[Replica] = field(default_factory=list)  # of the current generation, not placed yet
    outdated_pending: list[Replica] = field(default_factory=list)
    failed: list[Replica] = field(default_factory=list)  # ended in failure, to be replaced now
    backing_off: list[Replica] = field(default_factory=list)  # ended in failure, to be replaced later
    succeeded: list[Replica] = field(default_factory=list)  # exited with 0, or `finished`; not to be replaced
    away: list[Replica] = field(default_factory=list)  # on a node that has been unreachable for too long
    current: list[Replica] = field(default_factory=list)  # of the current generation, staying on their node
    leaving: list[Replica] = field(default_factory=list)  # of the current generation, to move off their node
    outdated: list[Replica] = field(default_factory=list)  # of an older generation, on a reachable node
    outdated_leaving: list[Replica] = field(default_factory=list)  # of an older generation, to move off their node
    # of an older generation, failed; to be replaced later
    outdated_backing_off: list[Replica] = field(default_factory=list)
    ready: set[str] = field(default_factory=set)  # ids of the ready replicas
    available: set[str] = field(default_factory=set)  # ids of the replicas ready for the rollout's minimum time
    unsettled: set[str] = field(default_factory=set)  # ids of the replicas whose status may be stale
    # The successor of each replica that moves to a better node, by the moving replica's id.
    moves: dict[str, Replica] = field(default_factory=dict)
    without_volumes: list[Replica] = field(default_factory=list)  # also in a list above; see `_lacks_volumes`
    own: OwnReplicas | None = None  # all the replicas, in the form that the scheduler needs

    def completed(self, generation: int) -> int:
        """Returns how many replicas of the generation finished with exit code 0. A rollout counts them as available."""
        done = (r for r in self.succeeded if r.finished and r.status.phase is ReplicaPhase.SUCCEEDED)
        return sum(replica.generation == generation for replica in done)


def group_replicas(state: State, record: WorkloadRecord, deadlines: Deadlines) -> ReplicaGroups:
    with _index.partition(
        state,
        (record.metadata.namespace, record.metadata.name),
        lambda replica: _is_steady(replica, state, record, deadlines),
        terms=(record.generation, record.spec.rollout.min_ready_ms, deadlines.clock_stability),
        now_ms=deadlines.now_ms,
    ) as found:
        steady, others = list(found.steady), found.others
        groups = ReplicaGroups(ready=set(found.ready), available=set(found.ready))
        groups.own = OwnReplicas(record.generation, dict(found.by_node), others)
    groups.without_volumes = list(filter(_lacks_volumes, others))
    for replica in others:
        node = state.nodes.get(replica.node_id)
        if replica.status.phase is ReplicaPhase.LOST:
            groups.given_up.append(replica)
        elif replica.finished and not replica.stopping:
            groups.succeeded.append(replica)  # even on a lost node: its work is done
        elif node is not None and node.state is NodeState.LOST:
            groups.lost.append(replica)
        elif replica.stopping:
            groups.stopping.append(replica)
        elif node is None:
            current = replica.generation == record.generation
            (groups.pending if current else groups.outdated_pending).append(replica)
        else:
            _placed(groups, replica, node, state, record, deadlines)
    # Applies only beside a healthy older version, so that a program that exits regularly can still be updated.
    older = (*groups.outdated, *groups.outdated_leaving)
    if any(replica.id in groups.ready and replica.status.reason != CRASH_LOOP for replica in older):
        groups.available -= {r.id for r in groups.current if r.id in groups.available and _is_unproven(r, deadlines)}
    successors = [replica for replica in groups.current if replica.replaces]
    for replica in groups.current:
        insort(steady, replica, key=attrgetter("id"))
    groups.current = steady
    _follow_moves(groups, successors)
    return groups


def _is_steady(replica: Replica, state: State, record: WorkloadRecord, deadlines: Deadlines) -> bool:
    """Returns whether the replica is `current`, and available if ready, and stays so until it or its node changes."""
    node, phase = state.nodes.get(replica.node_id), replica.status.phase
    if node is None or replica.generation != record.generation:
        return False
    if replica.stopping or replica.finished or replica.replaces or phase in _ENDED or _lacks_volumes(replica):
        return False
    if node.state is not NodeState.READY or node.draining or owner_evicts(node):
        return False
    if node.taints and any(taint.effect is TaintEffect.NO_EXECUTE for taint in node.taints):
        return False
    if replica.assigned_at_ms < node.state_since_ms and not deadlines.long_past(node.state_since_ms, SETTLE_MS):
        return False
    if phase is not ReplicaPhase.READY:
        return True
    ready_ms = max(record.spec.rollout.min_ready_ms, RESTARTED_READY_MS if replica.status.restart_count else 0)
    return replica.status.reason != CRASH_LOOP and deadlines.long_past(replica.phase_since_ms, ready_ms)


def _lacks_volumes(replica: Replica) -> bool:
    """Returns whether the replica waits for a volume at a VOLUME of its image, or runs without one."""
    is_live = replica.node_id and not replica.stopping
    return bool(is_live) and any(one.requested_volumes or one.has_image_volumes for one in replica.status.containers)


def _is_unproven(ready: Replica, deadlines: Deadlines) -> bool:
    """Returns whether the replica's readiness may be just a pause between two crashes."""
    if ready.status.reason == CRASH_LOOP:
        return True
    restarted = ready.status.restart_count > 0
    return restarted and not deadlines.passed(deadlines.since(ready.phase_since_ms) + RESTARTED_READY_MS)


def _follow_moves(groups: ReplicaGroups, successors: list[Replica]) -> None:
    """Regroups each replica with an active successor as leaving. If the successor fails or is removed, the replica
    counts as current again."""
    if not successors:
        return
    staying = {replica.id for replica in groups.current}
    groups.moves = {r.replaces: r for r in successors if r.replaces in staying}
    if groups.moves:
        moved = [r for r in groups.current if r.id in groups.moves]
        groups.current = [r for r in groups.current if r.id not in groups.moves]
        groups.leaving = sorted((*groups.leaving, *moved), key=lambda r: r.id)


def is_past_grace(node: Node, state: State, spec: WorkloadSpec, deadlines: Deadlines) -> bool:
    """Returns whether the replicas of a node that is not ready have waited for `offlineGrace`."""
    wait_ms = grace_ms(spec.disruption, node, state.nodes)
    if wait_ms is None:
        # The return of other nodes ends a mass disconnect, and does not mark this workload dirty.
        return deadlines.passed(deadlines.now_ms + _MASS_DISCONNECT_POLL_MS)
    return deadlines.passed(deadlines.since(node.state_since_ms) + wait_ms)


def _placed(
    groups: ReplicaGroups, replica: Replica, node: Node, state: State, record: WorkloadRecord, deadlines: Deadlines
) -> None:
    """Adds a replica that has a node to its group, and records whether it is ready, available or unsettled."""
    phase = replica.status.phase
    outdated = replica.generation != record.generation
    if phase is ReplicaPhase.FAILED:
        if may_retry(replica, record, deadlines):
            groups.failed.append(replica)
        else:
            (groups.outdated_backing_off if outdated else groups.backing_off).append(replica)
        return
    if phase is ReplicaPhase.SUCCEEDED:
        groups.succeeded.append(replica)
        return
    if node.state is not NodeState.READY:
        groups.unsettled.add(replica.id)
        if is_past_grace(node, state, record.spec, deadlines):
            groups.away.append(replica)
            return
    elif replica.assigned_at_ms < node.state_since_ms and not deadlines.passed(
        deadlines.since(node.state_since_ms) + SETTLE_MS
    ):
        groups.unsettled.add(replica.id)
    elif phase is ReplicaPhase.READY:
        groups.ready.add(replica.id)
        if deadlines.passed(deadlines.since(replica.phase_since_ms) + record.spec.rollout.min_ready_ms):
            groups.available.add(replica.id)
    spec = spec_of_generation(record, replica.generation) or record.spec
    frozen = is_frozen(record, node)
    if must_leave(node, spec, frozen=frozen) and (evicts(node, spec, frozen=frozen) or not awaits_move(state, replica)):
        (groups.outdated_leaving if outdated else groups.leaving).append(replica)
    else:
        (groups.outdated if outdated else groups.current).append(replica)


def owner_evicts(node: Node) -> bool:
    """Returns whether the device's owner is evicting all work. The device itself stops any replicas that remain."""
    return node.device.owner is not None and node.device.owner.evicting


def is_frozen(record: WorkloadRecord, node: Node) -> bool:
    """Returns whether the node keeps the workload's replicas frozen, so that its owner's pause does not evict them."""
    return batch.freezes(node.device) and batch.is_batch(record.spec, record.metadata.labels)


def must_leave(node: Node, spec: WorkloadSpec, *, frozen: bool = False) -> bool:
    """Returns whether replicas of this spec must leave the node, because it drains or evicts them."""
    return node.draining or evicts(node, spec, frozen=frozen)


def evicts(node: Node, spec: WorkloadSpec, *, frozen: bool = False) -> bool:
    """Returns whether the node evicts replicas of this spec: its owner reclaims it, or a NoExecute taint applies."""
    return (owner_evicts(node) and not frozen) or any(
        taint.effect is TaintEffect.NO_EXECUTE and not tolerates(spec.placement.tolerations, taint)
        for taint in node.taints
    )


def _backoff(record: WorkloadRecord) -> Backoff:
    """Returns the workload's restart backoff, with defaults for the values that it does not state."""
    stated = record.spec.restart_policy.backoff
    return Backoff(
        initial_ms=stated.initial_ms or _DEFAULT_BACKOFF.initial_ms,
        max_ms=stated.max_ms or _DEFAULT_BACKOFF.max_ms,
        reset_ms=stated.reset_ms or _DEFAULT_BACKOFF.reset_ms,
    )


def retry_at_ms(failed: Replica, record: WorkloadRecord) -> int:
    """Returns when a failed replica may be replaced: at once the first time, then with exponential backoff, so that a
    replica that fails everywhere does not keep the fabric busy."""
    attempts = next_attempt(failed, record) - 1
    if attempts <= 0:
        return failed.phase_since_ms
    backoff = _backoff(record)
    return failed.phase_since_ms + exponential_delay(attempts - 1, first=backoff.initial_ms, limit=backoff.max_ms)


def may_retry(failed: Replica, record: WorkloadRecord, deadlines: Deadlines) -> bool:
    """Returns whether a failed replica's backoff has passed."""
    delay_ms = retry_at_ms(failed, record) - failed.phase_since_ms
    return deadlines.passed(deadlines.since(failed.phase_since_ms) + delay_ms)


def next_attempt(failed: Replica, record: WorkloadRecord) -> int:
    """Returns the attempt number of a failed replica's replacement: the number of consecutive failures."""
    lived_ms = failed.phase_since_ms - failed.assigned_at_ms
    before = 0 if lived_ms >= _backoff(record).reset_ms else failed.attempt
    return min(before + 1, _ATTEMPTS_MAX)
