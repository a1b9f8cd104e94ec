"""Groups a workload's replicas by condition, as input for the reconcilers."""

from __future__ import annotations

from bisect import insort
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Final

from cloudless.coordinator.core.fabric_time import Steadiness
from cloudless.coordinator.core.failing import CRASH_LOOP
from cloudless.coordinator.core.state import State, spec_of_generation
from cloudless.coordinator.volumes.core.transfers import awaits_move
from cloudless.coordinator.workloads.core.reconcile.offline_grace import grace_ms
from cloudless.coordinator.workloads.core.scheduler.affinity import OwnReplicas
from cloudless.coordinator.workloads.core.scheduler.filters import tolerates
from cloudless.coordinator.workloads.core.steady_replicas import SteadyIndex
from cloudless.core.model import Node, NodeState, Replica, ReplicaPhase, WorkloadRecord
from cloudless.core.spec import Backoff, TaintEffect, WorkloadSpec

# After a node came back, what is recorded of its replicas is from before; its fresh report arrives within this.
SETTLE_MS: Final = 3_000
# A stamp that is further ahead than this was made by a clock that was wrong then, and has been set back since.
AHEAD_MS: Final = 60_000
# How long a replica that has restarted must be ready to replace a healthy one. Agents report only a second crash.
RESTARTED_READY_MS: Final = 10_000

_MASS_DISCONNECT_POLL_MS: Final = 5_000
_ATTEMPTS_MAX: Final = 32  # more would not lengthen any delay
_DEFAULT_BACKOFF: Final = Backoff(initial_ms=1_000, max_ms=5 * 60_000, reset_ms=10 * 60_000)
_ENDED: Final = (ReplicaPhase.FAILED, ReplicaPhase.SUCCEEDED, ReplicaPhase.LOST)

_index: Final = SteadyIndex()


@dataclass(slots=True)
class Deadlines:
    """Collects the times at which a decision may change by itself."""

    now_ms: int
    steadiness: Steadiness = Steadiness()  # of the clock that `now_ms` is from
    earliest_ms: int | None = None

    def passed(self, at_ms: int) -> bool:
        """Whether the time has come; if not, the workload is to be looked at again then."""
        if at_ms <= self.now_ms:
            return True
        self.earliest_ms = at_ms if self.earliest_ms is None else min(at_ms, self.earliest_ms)
        return False

    def since(self, stamp_ms: int, *, unknown_ms: int = 0) -> int:
        """When a wait began that this stamp of the log began, by the clock of today. `unknown_ms` where a wrong clock
        made the stamp and nobody knows when: waiting for it to come true could take years. 0, long ago, is for waits
        that had better be too short than too long."""
        began_ms = self.steadiness.corrected(stamp_ms, now_ms=self.now_ms)
        return unknown_ms if began_ms > self.now_ms + AHEAD_MS else began_ms

    def long_past(self, stamp_ms: int, wait_ms: int) -> bool:
        """Whether a wait from this stamp is over, and stays over while the clock runs on."""
        return max(stamp_ms, self.steadiness.corrected(stamp_ms, now_ms=self.now_ms)) + wait_ms <= self.now_ms

    def anew(self, stamp_ms: int) -> int:
        """What to write in the stamp's place where a wrong clock made it, for who leads later and has seen no jump: a
        deadline or a pause would end early by it, or never. Not where it would still look like a stamp from before the
        jump: it would be set later with each look, and the wait begin anew."""
        began_ms = self.since(stamp_ms, unknown_ms=self.now_ms)
        return began_ms if self.since(began_ms) == began_ms else stamp_ms


@dataclass(slots=True)
class Census:
    """Each replica of the workload is in exactly one of the lists; each list is ordered by id."""

    lost: list[Replica] = field(default_factory=list)  # on a node that is lost; to be given up
    given_up: list[Replica] = field(default_factory=list)  # already marked lost
    stopping: list[Replica] = field(default_factory=list)
    pending: list[Replica] = field(default_factory=list)  # of the present generation, placed nowhere
    outdated_pending: list[Replica] = field(default_factory=list)
    failed: list[Replica] = field(default_factory=list)  # ended in failure, to be replaced now
    backing_off: list[Replica] = field(default_factory=list)  # ended in failure, to be replaced later
    succeeded: list[Replica] = field(default_factory=list)  # exited with 0, or `finished`; not to be replaced
    away: list[Replica] = field(default_factory=list)  # on a node that has been unreachable for too long
    current: list[Replica] = field(default_factory=list)  # of the present generation, to stay where they are
    leaving: list[Replica] = field(default_factory=list)  # of the present generation, to move off their node
    outdated: list[Replica] = field(default_factory=list)  # of an older generation, on a node within reach
    outdated_leaving: list[Replica] = field(default_factory=list)  # of an older generation, to move off their node
    outdated_backing_off: list[Replica] = field(default_factory=list)  # of an older one, ended in failure; for later
    ready: set[str] = field(default_factory=set)  # ids that serve now
    available: set[str] = field(default_factory=set)  # ids that have served for as long as a rollout asks
    unsettled: set[str] = field(default_factory=set)  # ids of which nothing fresh is known
    moves: dict[str, Replica] = field(default_factory=dict)  # id of one that leaves for a better node: its successor
    own: OwnReplicas | None = None  # all of them again, for the scheduler

    def completed(self, generation: int) -> int:
        """How many replicas of the generation have finished with exit code 0. A rollout counts them as available."""
        done = (r for r in self.succeeded if r.finished and r.status.phase is ReplicaPhase.SUCCEEDED)
        return sum(replica.generation == generation for replica in done)


def take(state: State, record: WorkloadRecord, deadlines: Deadlines) -> Census:
    with _index.partition(
        state,
        (record.metadata.namespace, record.metadata.name),
        lambda replica: _is_steady(replica, state, record, deadlines),
        terms=(record.generation, record.spec.rollout.min_ready_ms, deadlines.steadiness),
        now_ms=deadlines.now_ms,
    ) as found:
        steady, others = list(found.steady), found.others
        census = Census(ready=set(found.ready), available=set(found.ready))
        census.own = OwnReplicas(record.generation, dict(found.by_node), others)
    for replica in others:
        node = state.nodes.get(replica.node_id)
        if replica.status.phase is ReplicaPhase.LOST:
            census.given_up.append(replica)
        elif replica.finished and not replica.stopping:
            census.succeeded.append(replica)  # even on a lost node: its work is done
        elif node is not None and node.state is NodeState.LOST:
            census.lost.append(replica)
        elif replica.stopping:
            census.stopping.append(replica)
        elif node is None:
            current = replica.generation == record.generation
            (census.pending if current else census.outdated_pending).append(replica)
        else:
            _placed(census, replica, node, state, record, deadlines)
    # Only beside a healthy older version: a program that exits regularly in every version must remain updatable.
    older = (*census.outdated, *census.outdated_leaving)
    if any(replica.id in census.ready and replica.status.reason != CRASH_LOOP for replica in older):
        census.available -= {r.id for r in census.current if r.id in census.available and _is_unproven(r, deadlines)}
    successors = [replica for replica in census.current if replica.replaces]
    for replica in census.current:
        insort(steady, replica, key=attrgetter("id"))
    census.current = steady
    _follow_moves(census, successors)
    return census


def _is_steady(replica: Replica, state: State, record: WorkloadRecord, deadlines: Deadlines) -> bool:
    """Whether the replica is `current`, is available if it is ready, and stays so until it or its node changes."""
    node, phase = state.nodes.get(replica.node_id), replica.status.phase
    if node is None or replica.generation != record.generation:
        return False
    if replica.stopping or replica.finished or replica.replaces or phase in _ENDED:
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


def _is_unproven(ready: Replica, deadlines: Deadlines) -> bool:
    """Whether it may only be between two crashes."""
    if ready.status.reason == CRASH_LOOP:
        return True
    restarted = ready.status.restart_count > 0
    return restarted and not deadlines.passed(deadlines.since(ready.phase_since_ms) + RESTARTED_READY_MS)


def _follow_moves(census: Census, successors: list[Replica]) -> None:
    """One that is to be moved leaves its node for as long as its successor is there to stay; when that fails or goes
    away, it stays after all, and nothing more is needed."""
    if not successors:
        return
    staying = {replica.id for replica in census.current}
    census.moves = {r.replaces: r for r in successors if r.replaces in staying}
    if census.moves:
        moved = [r for r in census.current if r.id in census.moves]
        census.current = [r for r in census.current if r.id not in census.moves]
        census.leaving = sorted((*census.leaving, *moved), key=lambda r: r.id)


def is_past_grace(node: Node, state: State, spec: WorkloadSpec, deadlines: Deadlines) -> bool:
    """Whether the replicas of a node that is not ready have waited for `offlineGrace`."""
    wait_ms = grace_ms(spec.disruption, node, state.nodes)
    if wait_ms is None:
        # The return of other nodes ends a mass disconnect, and does not mark this workload dirty.
        return deadlines.passed(deadlines.now_ms + _MASS_DISCONNECT_POLL_MS)
    return deadlines.passed(deadlines.since(node.state_since_ms) + wait_ms)


def _placed(
    census: Census, replica: Replica, node: Node, state: State, record: WorkloadRecord, deadlines: Deadlines
) -> None:
    phase = replica.status.phase
    outdated = replica.generation != record.generation
    if phase is ReplicaPhase.FAILED:
        if may_retry(replica, record, deadlines):
            census.failed.append(replica)
        else:
            (census.outdated_backing_off if outdated else census.backing_off).append(replica)
        return
    if phase is ReplicaPhase.SUCCEEDED:
        census.succeeded.append(replica)
        return
    if node.state is not NodeState.READY:
        census.unsettled.add(replica.id)
        if is_past_grace(node, state, record.spec, deadlines):
            census.away.append(replica)
            return
    elif replica.assigned_at_ms < node.state_since_ms and not deadlines.passed(
        deadlines.since(node.state_since_ms) + SETTLE_MS
    ):
        census.unsettled.add(replica.id)
    elif phase is ReplicaPhase.READY:
        census.ready.add(replica.id)
        if deadlines.passed(deadlines.since(replica.phase_since_ms) + record.spec.rollout.min_ready_ms):
            census.available.add(replica.id)
    spec = spec_of_generation(record, replica.generation) or record.spec
    if must_leave(node, spec) and (evicts(node, spec) or not awaits_move(state, replica)):
        (census.outdated_leaving if outdated else census.leaving).append(replica)
    else:
        (census.outdated if outdated else census.current).append(replica)


def owner_evicts(node: Node) -> bool:
    """Whether the device's owner wants it to run nothing now; the device stops what is left on it by itself."""
    return node.device.owner is not None and node.device.owner.evicting


def must_leave(node: Node, spec: WorkloadSpec) -> bool:
    """Whether the node no longer keeps replicas that run this spec: it drains, or evicts them."""
    return node.draining or evicts(node, spec)


def evicts(node: Node, spec: WorkloadSpec) -> bool:
    """Whether the node stops replicas that run this spec: its owner wants it back, or it has a NoExecute taint for
    them."""
    return owner_evicts(node) or any(
        taint.effect is TaintEffect.NO_EXECUTE and not tolerates(spec.placement.tolerations, taint)
        for taint in node.taints
    )


def _backoff(record: WorkloadRecord) -> Backoff:
    stated = record.spec.restart_policy.backoff
    return Backoff(
        initial_ms=stated.initial_ms or _DEFAULT_BACKOFF.initial_ms,
        max_ms=stated.max_ms or _DEFAULT_BACKOFF.max_ms,
        reset_ms=stated.reset_ms or _DEFAULT_BACKOFF.reset_ms,
    )


def retry_at_ms(failed: Replica, record: WorkloadRecord) -> int:
    """When a failed replica may be replaced: the first one at once, then after a delay that doubles with each
    failure in a row, so that what fails wherever it is put does not keep the fabric busy."""
    attempts = next_attempt(failed, record) - 1
    if attempts <= 0:
        return failed.phase_since_ms
    backoff = _backoff(record)
    return failed.phase_since_ms + min(backoff.max_ms, backoff.initial_ms << (attempts - 1))


def may_retry(failed: Replica, record: WorkloadRecord, deadlines: Deadlines) -> bool:
    """Whether that time has come."""
    delay_ms = retry_at_ms(failed, record) - failed.phase_since_ms
    return deadlines.passed(deadlines.since(failed.phase_since_ms) + delay_ms)


def next_attempt(failed: Replica, record: WorkloadRecord) -> int:
    """How many failures in a row the replacement of a failed replica follows."""
    lived_ms = failed.phase_since_ms - failed.assigned_at_ms
    before = 0 if lived_ms >= _backoff(record).reset_ms else failed.attempt
    return min(before + 1, _ATTEMPTS_MAX)
