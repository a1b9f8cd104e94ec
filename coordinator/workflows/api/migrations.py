"""Prepares the move of a run to the current version of its workflow."""

from cloudless.coordinator.workflows.core.records import WorkflowVersion, successor
from cloudless.coordinator.workflows.jobs.jobs import changed_jobs
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.errors import FailedPrecondition
from cloudless.workflow.engine.model import events


def to_current(
    transaction: Transaction, source: WorkflowVersion, *, actor: str, rerun: events.Rerun | None = None
) -> tuple[WorkflowVersion, events.Migrate] | None:
    """Returns the workflow's current version and the event that migrates a run to it, or None if `source` is current.
    Raises FailedPrecondition."""
    target = successor(transaction.state, source)
    if target is None:
        raise FailedPrecondition(
            f"workflow {source.name} was deleted after this run", reason="WorkflowDeleted", remedy="start a new run"
        )
    if target.uid == source.uid:
        return None
    jobs = transaction.compute(changed_jobs, source.spec, target.spec)
    return target, events.Migrate(graph_of(source), target.uid, target.generation, jobs, rerun, actor=actor)
