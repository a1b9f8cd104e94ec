"""Refuses a restart that would stop a workload that works, if it is known not to start again. Pure."""

from collections.abc import Collection, Iterator

from cloudless.coordinator.core.failing import failing_reason
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.kept_files import leaves_files
from cloudless.coordinator.workloads.core.preparation import live_replicas, running_generation
from cloudless.coordinator.workloads.core.reconcile.dependencies import awaited_after_restart
from cloudless.coordinator.workloads.core.records import rollouts
from cloudless.coordinator.workloads.core.records.rollouts import serving_revision
from cloudless.coordinator.workloads.core.scheduler.eligibility import eligible_nodes
from cloudless.coordinator.workloads.core.start_obstacles import start_obstacle
from cloudless.core.model import ReplicaPhase, WorkloadRecord, WorkloadRevision
from cloudless.core.replacing import replace
from cloudless.core.spec import RolloutStrategy
from cloudless.errors import FailedPrecondition


def require_return(state: State, namespace: str, names: Collection[str], *, now_ms: int) -> None:
    """Raises FailedPrecondition (CannotStart) if a restart would stop a working workload that cannot start again."""
    restart = _Restart(state, frozenset(names), now_ms)
    for name in names:
        record = state.workloads.get((namespace, name))
        if record is not None and is_working(state, record) and (why := restart.obstacle(record)):
            raise FailedPrecondition(
                f"workload/{name} keeps running, because it could not start again: {why}",
                reason="CannotStart",
                remedy="correct that first, or roll back; to restart it anyway, stop it and then start it",
            )


def is_working(state: State, record: WorkloadRecord) -> bool:
    """Returns whether the workload has a running generation, and a healthy replica on a ready node."""
    return bool(running_generation(state, record)) and any(
        replica.status.phase is ReplicaPhase.READY and state.is_ready(replica.node_id) and not failing_reason(replica)
        for replica in live_replicas(state, record)
    )


class _Restart:
    def __init__(self, state: State, names: Collection[str], now_ms: int) -> None:
        self._state, self._names, self._now_ms = state, names, now_ms
        self._known: dict[str, str] = {}

    def obstacle(self, record: WorkloadRecord) -> str:
        """Returns why neither the newest version nor the one that would replace it could start, or "" if one may."""
        name = record.metadata.name
        if name not in self._known:
            self._known[name] = ""  # dependencies may form a cycle
            self._known[name] = self._of_either_version(record)
        return self._known[name]

    def _of_either_version(self, record: WorkloadRecord) -> str:
        """Returns why the newest version cannot start, or the obstacle of the previous one if that would replace it."""
        held = record.preparation.message if record.preparation and record.preparation.reason else ""
        why = held or self._of_spec(record) or self._of_files(record) or next(self._of_dependencies(record), "")
        previous = _restored(record)
        return self._of_spec(replace(record, spec=previous.spec)) if why and previous is not None else why

    def _of_spec(self, record: WorkloadRecord) -> str:
        """Returns why the record's own spec cannot start, or ""."""
        found = start_obstacle(self._state, record, now_ms=self._now_ms)
        return found.message if found else ""

    def _of_files(self, record: WorkloadRecord) -> str:
        """Returns why no replica could get back to the files of its containers, or ""."""
        if not leaves_files(self._state, record.metadata, record.spec):
            return ""
        homes = {replica.node_id for replica in live_replicas(self._state, record)}
        if not homes or not homes.isdisjoint(eligible_nodes(self._state, record.metadata, record.spec)):
            return ""
        return f"node {min(homes)}, which has the files of its containers, does not accept a new replica"

    def _of_dependencies(self, record: WorkloadRecord) -> Iterator[str]:
        """Yields why each dependency would keep the workload from starting after the restart."""
        for name, why in awaited_after_restart(self._state, record, self._names):
            if why:
                yield f"it depends on {name}, which {why}"
            elif name in self._names and (why := self.obstacle(self._state.workloads[record.metadata.namespace, name])):
                yield f"it depends on {name}: {why}"


def _restored(record: WorkloadRecord) -> WorkloadRevision | None:
    """Returns the previous version if the reconciler starts it again while the newest one does not serve, or None."""
    if record.preparation is not None:
        return serving_revision(record)
    if record.rollout is None or record.spec.rollout.strategy is RolloutStrategy.RECREATE:
        return None
    return rollouts.stable_revision(record, record.rollout) if record.rollout.generation == record.generation else None
