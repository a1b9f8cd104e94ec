"""Places a replica on the node that has the files of its predecessor (`kept_files`), or lets it wait for that node."""

from collections.abc import Callable, Iterable

from cloudless.coordinator.core.state import State, spec_of_generation
from cloudless.coordinator.volumes.core import fencing
from cloudless.coordinator.volumes.core.demand import volume_demand
from cloudless.coordinator.workloads.core import kept_files
from cloudless.coordinator.workloads.core.reconcile.replica_groups import must_leave, owner_evicts
from cloudless.coordinator.workloads.core.scheduler.eligibility import matching_nodes
from cloudless.coordinator.workloads.core.scheduler.plan import Planner
from cloudless.core.model import KeptFiles, PlacementDecision, Replica, WorkloadRecord
from cloudless.core.replacing import replace


class FileHomes:
    """Offers each of a workload's files to one placement of a plan. `is_stopped` tells whether that plan stops a
    replica."""

    def __init__(
        self, state: State, record: WorkloadRecord, *, is_stopped: Callable[[Replica], bool], now_ms: int
    ) -> None:
        self._state, self._record, self._is_stopped, self._now_ms = state, record, is_stopped, now_ms
        self._offered: set[str] = set()

    def decide(self, planner: Planner, *, generation: int, ordinal: int | None) -> PlacementDecision | None:
        """Returns the decision for a replica that succeeds one with files, or None if any node will do."""
        state, record = self._state, self._record
        if planner.denied or not kept_files.leaves_files(state, record.metadata, record.spec):
            return None
        for files, holder in self._candidates():
            if files.id in self._offered or not kept_files.suits(record, files, generation=generation, ordinal=ordinal):
                continue
            self._offered.add(files.id)
            if holder is not None and state.is_ready(holder.node_id):
                return fencing.waiting_for(state, holder, now_ms=self._now_ms)
            if holder is None and planner.admits(files.node_id):
                summary = f"placed on {files.node_id}, which has its files"
                return replace(planner.place_on(files.node_id), summary=summary)
            if self._binds(files, generation):
                return self._waiting(planner, files)
        return None

    def _candidates(self) -> Iterable[tuple[KeptFiles, Replica | None]]:
        """Yields the kept files, and those that a departing replica still has, with that replica."""
        state, metadata = self._state, self._record.metadata
        yield from ((files, None) for files in kept_files.usable(state, self._record))
        for replica in state.replicas_of(metadata.namespace, metadata.name):
            node = state.nodes.get(replica.node_id)
            is_paused = node is not None and owner_evicts(node) and not replica.finished
            departs = replica.stopping or self._is_stopped(replica) or is_paused
            if departs and (files := kept_files.left_by(state, replica, replica.status)) is not None:
                yield files, replica

    def _binds(self, files: KeptFiles, generation: int) -> bool:
        """Returns whether the successor waits for the files' node. It does not once an operator has sent the workload
        away from there, or moved its volumes."""
        state, metadata = self._state, self._record.metadata
        node, spec = state.nodes[files.node_id], spec_of_generation(self._record, generation) or self._record.spec
        if not files.written or must_leave(node, spec, frozen=True):
            return False
        demand = volume_demand(
            state, namespace=metadata.namespace, workload=metadata.name, spec=spec, ordinal=files.ordinal
        )
        return not demand.node_id and node.id in matching_nodes(state, metadata, spec)

    def _waiting(self, planner: Planner, files: KeptFiles) -> PlacementDecision:
        refused = planner.place_on(files.node_id)
        cause = refused.rejections[0].reason if refused.rejections else "it takes no replica"
        summary = (
            f"waits for {files.node_id}, which has the files of its containers: {cause}; "
            f"to start it elsewhere without them, run `cloudlessctl rollout restart {self._record.metadata.name}`"
        )
        return replace(refused, nodes_considered=0, summary=summary)
