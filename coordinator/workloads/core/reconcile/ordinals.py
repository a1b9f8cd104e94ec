"""Reconciles services with ordinals: one replica for each number, which stops before its successor starts.

Unless `parallel` is set, a replica starts when all lower ones are available, and a scale-down stops one at a time from
the highest. An update goes from the highest number down to the partition. A replica on an unreachable node is not
replaced, because it may still run.
"""

from cloudless.coordinator.volumes.core import fencing
from cloudless.coordinator.volumes.core.demand import VolumeDemand, volume_demand
from cloudless.coordinator.volumes.core.inventory import has_volumes
from cloudless.coordinator.workloads.core.reconcile.plan_builder import PlanBuilder
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines, next_attempt
from cloudless.coordinator.workloads.core.reconcile.rollout import RolloutPosition, advance_rollout
from cloudless.coordinator.workloads.core.reconcile.scale_down import stop_reason
from cloudless.coordinator.workloads.core.records import rollouts
from cloudless.coordinator.workloads.core.scheduler.plan import Planner
from cloudless.core.model import NodeState, Replica, ReplicaPhase, RolloutPhase, WorkloadRevision
from cloudless.core.replacing import replace
from cloudless.core.spec import Ordinals, RolloutStrategy, WorkloadSpec


def plan_ordinals(builder: PlanBuilder, deadlines: Deadlines, ordinals: Ordinals) -> None:
    """Adds the placements and stops of a service with ordinals to the builder's plan."""
    _Ordinals(builder, ordinals).plan(deadlines)


class _Ordinals:
    def __init__(self, builder: PlanBuilder, ordinals: Ordinals) -> None:
        record, groups = builder.record, builder.groups
        self._builder, self._record, self._groups = builder, record, groups
        self._parallel = ordinals.parallel
        self._wanted = range(ordinals.start, ordinals.start + record.spec.replicas)
        self._updated = self._wanted[ordinals.partition :]  # the ordinals that get the current generation
        replicas = builder.state.replicas_of(record.metadata.namespace, record.metadata.name)
        lost = {replica.id for replica in groups.lost}
        live = [replica for replica in replicas if not replica.stopping and replica.id not in lost]
        self._live = {r.ordinal: r for r in live if r.ordinal is not None and r.ordinal in self._wanted}
        self._surplus = [r for r in live if r.ordinal not in self._live]
        self._going = [r for r in replicas if (r.stopping or r.id in lost) and fencing.may_run(r)]
        self._available = groups.available | {
            r.id for r in groups.succeeded if r.status.phase is ReplicaPhase.SUCCEEDED
        }
        self._failed = {replica.id for replica in groups.failed}
        self._stopped: set[str] = set()
        self._newest_planner: tuple[tuple[WorkloadRevision | None, VolumeDemand], Planner] | None = None

    def plan(self, deadlines: Deadlines) -> None:
        """Adds to the plan the steps that scale down, update and start the numbered replicas."""
        position = self._position(deadlines)
        if position.rolls_back:
            return  # the next plan handles the generation that this plan creates
        self._scale_down()
        self._release()
        if not (position.progress.paused or position.waits) and not self._update(position):
            return
        self._start(position)

    def _is_current(self, replica: Replica) -> bool:
        """Returns whether the replica belongs to the workload's newest generation."""
        return replica.generation == self._record.generation

    def _is_reachable(self, replica: Replica) -> bool:
        return self._builder.state.nodes[replica.node_id].state is NodeState.READY

    def _stop(self, replica: Replica, reason: str) -> None:
        """Plans the replica's stop, and tracks it as departing if it may still be running."""
        if not self._builder.stop(replica, reason):
            return
        self._stopped.add(replica.id)
        if fencing.may_run(replica):
            self._going.append(replica)

    def _position(self, deadlines: Deadlines) -> RolloutPosition:
        """Advances the rollout and returns its position. At the partition it waits without a deadline. It is not
        complete then, so replicas below the partition are still replaced with their old version."""
        builder, record = self._builder, self._record
        done = {n for n, r in self._live.items() if self._is_current(r) and r.id in self._available}
        outdated = sum(not self._is_current(r) for r in (*self._live.values(), *self._surplus))
        if record.rollout is not None and self._updated != self._wanted and done.issuperset(self._updated):
            progress = rollouts.progress_of(record, (), now_ms=builder.now_ms)
            stable = rollouts.stable_revision(record, progress)
            if not progress.paused and (outdated or stable is not None) and len(done) < len(self._wanted):
                told = f"{len(self._updated)} of {len(self._wanted)} are updated; lower ordinals.partition to continue"
                progress = replace(progress, phase=RolloutPhase.PAUSED, message=told)
                builder.note_rollout(progress)
                return RolloutPosition(progress, stable)
        available = max(0, len(done) - self._groups.completed(record.generation))  # `advance_rollout` adds them
        return advance_rollout(builder, deadlines, desired=len(self._wanted), available=available, outdated=outdated)

    def _scale_down(self) -> None:
        """Stops surplus replicas from the highest ordinal down, one at a time unless they are parallel."""
        for replica in sorted(self._surplus, key=lambda r: (r.ordinal or 0, r.id), reverse=True):
            if replica.ordinal is None:
                self._stop(replica, "Replaced")
            elif self._parallel or not fencing.may_run(replica) or not any(map(self._is_reachable, self._going)):
                self._stop(replica, "Surplus")

    def _release(self) -> None:
        """Stops replicas that must leave their node: ready ones one at a time, and only down to `minAvailable`."""
        groups = self._groups
        least = min(len(self._wanted), self._record.spec.rollout.min_available)
        ready = sum(replica.id in groups.ready for replica in self._live.values())
        for replica in sorted((*groups.leaving, *groups.outdated_leaving), key=lambda r: -(r.ordinal or 0)):
            if replica.ordinal not in self._live or replica.id in groups.unsettled:
                continue
            if replica.id not in groups.ready or (ready > least and not any(map(self._is_reachable, self._going))):
                self._stop(replica, stop_reason(self._builder, replica))

    def _update(self, position: RolloutPosition) -> bool:
        """Stops the outdated replicas whose turn it is. Returns whether new ones may start."""
        groups, rollout = self._groups, self._record.spec.rollout
        if rollout.on_delete:
            return True
        live = {n: r for n, r in self._live.items() if r.id not in self._stopped}
        outdated = [live[n] for n in reversed(self._updated) if n in live and not self._is_current(live[n])]
        if rollout.strategy is RolloutStrategy.RECREATE:
            for replica in outdated:
                self._stop(replica, "Replaced")
            return all(self._is_current(replica) or not self._is_reachable(replica) for replica in self._going)
        idle = [r for r in outdated if r.id not in groups.ready and r.id not in groups.unsettled]
        unproven = any(self._is_current(r) and r.id not in self._available for r in live.values())
        for replica in idle:
            # A replica of the stable version may recover, so an unproven version does not replace it.
            stable = replica.generation == position.progress.stable_generation and replica.node_id
            if not stable or not (unproven or self._going):
                self._stop(replica, "Replaced")
        serving = sum(r.id in (self._available if self._is_current(r) else groups.ready) for r in live.values())
        floor = max(
            len(self._wanted) - max(1, rollout.max_unavailable), min(rollout.min_available, len(self._wanted) - 1)
        )
        for replica in outdated:
            if replica.id not in groups.ready or serving <= floor:
                break
            self._stop(replica, "Replaced")
            serving -= 1
        return True

    def _revision(self, position: RolloutPosition, ordinal: int) -> WorkloadRevision | None:
        """Returns the earlier revision for a new replica with this ordinal, or None for the current revision."""
        stable = position.stable
        if stable is None or stable.spec.ordinals is None:
            return None
        begun = position.progress.available or any(map(self._is_current, self._live.values()))
        return stable if ordinal not in self._updated or (position.holds and not begun) else None

    def _start(self, position: RolloutPosition) -> None:
        """Places the missing, pending or failed replicas in order; one at a time unless `parallel` is set."""
        builder = self._builder
        going = {replica.ordinal: replica for replica in self._going}
        for ordinal in self._wanted:
            replica = self._live.get(ordinal)
            if replica is not None and replica.id in self._available and replica.id not in self._stopped:
                continue
            if replica is None or (
                replica.id not in self._stopped
                and (not (replica.node_id or replica.finished) or replica.id in self._failed)
            ):
                before = going.get(ordinal) or (going.get(None) if has_volumes(self._record.spec) else None)
                if not self._place(ordinal, replica, before, self._revision(position, ordinal)):
                    return
            if not self._parallel or builder.room <= 0:
                return

    def _planner(self, revision: WorkloadRevision | None, spec: WorkloadSpec, ordinal: int) -> Planner:
        """Returns a planner for the replica with this ordinal. Consecutive replicas with the same needs share one."""
        builder, metadata = self._builder, self._record.metadata
        demand = volume_demand(
            builder.state, namespace=metadata.namespace, workload=metadata.name, spec=spec, ordinal=ordinal
        )
        if self._newest_planner is None or self._newest_planner[0] != (revision, demand):
            planner = builder.planner_for(revision, (*self._groups.failed, *self._going), ordinal=ordinal)
            self._newest_planner = (revision, demand), planner
        return self._newest_planner[1]

    def _place(
        self, ordinal: int, replica: Replica | None, before: Replica | None, revision: WorkloadRevision | None
    ) -> bool:
        """Places the pending `replica`, or a new replica if this ordinal's has failed or is missing. `before` is a
        predecessor that may still run. Returns whether this plan may place another replica."""
        builder, record = self._builder, self._record
        generation, spec = (
            (record.generation, record.spec) if revision is None else (revision.generation, revision.spec)
        )
        if replica is not None and not replica.node_id and replica.generation != generation:
            self._stop(replica, "Replaced")
            return True
        if replica is not None and fencing.may_run(replica):
            before = replica
        if before is None:
            decision = builder.decide(self._planner(revision, spec, ordinal), generation, ordinal)
        elif replica is None and self._is_reachable(before):
            return True  # an ordinary stop needs no pending replica to explain it
        else:
            decision = fencing.waiting_for(builder.state, before, now_ms=builder.now_ms)
        if replica is not None and not replica.node_id:
            builder.place_pending(replica, decision)
        else:
            attempt = 0
            if replica is not None:
                self._stop(replica, "Failed")
                attempt = next_attempt(replica, record) if replica.generation == generation else 0
            builder.place_new(decision, attempt, generation=generation, ordinal=ordinal)
        # A planner does not see the volumes and capacity that another planner has allocated.
        return not (decision.node_id and has_volumes(spec))
