"""Turns a user's request to delete a replica into a plan. Its workload then replaces the replica as after any stop."""

from cloudless.coordinator.core.commands import ApplyPlan, PlannedStop
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.kept_files import DELETED
from cloudless.coordinator.workloads.core.records import runs
from cloudless.core.model import Replica
from cloudless.errors import FailedPrecondition


def deletion_plan(state: State, replica: Replica) -> ApplyPlan:
    """Returns a plan that stops `replica` gracefully, regardless of `minAvailable`. Raises FailedPrecondition for a
    finished replica of an unfinished run, because the run would then repeat work or miss a failure."""
    record = state.workloads.get((replica.namespace, replica.workload))
    active = {run.number for run in record.runs if runs.is_unfinished(run)} if record else set()
    if runs.is_result(replica) and replica.run in active:
        raise FailedPrecondition(
            f"replica {replica.id} has finished and counts toward run {replica.run}, which is still active",
            reason="RunActive",
            remedy="wait for the run to finish, or delete the workload",
        )
    # A plan without `planned_at_index` stops the replica unconditionally, and every log schema can express it.
    return ApplyPlan(replica.namespace, replica.workload, stops=(PlannedStop(replica.id, DELETED),))
