"""Reports runs that are unfinished after their workflow's `due`. The runs themselves go on."""

from cloudless.coordinator.workflows.core.records import WorkflowVersion, current_version, successor
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers.agenda import Subject
from cloudless.coordinator.workflows.triggers.records import DUE, OVERDUE, Records
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Run
from cloudless.workflow.engine.tokens.draft import Advanced
from cloudless.workflow.engine.tokens.variables import timestamp


def observe(transaction: Transaction, graph: Graph, before: Run | None, advanced: Advanced) -> None:
    """Stores a new run's deadline, and removes it when the run finishes, after reporting it if it was missed."""
    run, finished = advanced.run, advanced.run.header.phase.finished
    if not graph.definition.due_ms or (before is None or before.header.phase.finished) == finished:
        return
    current = successor(transaction.state, transaction.runs[run.id].version)
    if current is None:
        return
    records, item = Records(transaction, current), str(run.id)
    if before is None:
        records.put(DUE, item, run.header.created_ms + graph.definition.due_ms)
    elif finished:
        if 0 < (due_ms := int(records.text(DUE, item) or 0)) < transaction.now_ms:  # no leader has noticed
            _report(transaction, current, item, due_ms)
        records.put(DUE, item, None)
        records.put(OVERDUE, item, None)


def decide(transaction: Transaction, subject: Subject) -> int | None:
    """Reports a run whose deadline has passed, or returns the deadline if it is still ahead."""
    current = current_version(transaction.state, subject.namespace, subject.name)
    if current is None:
        return None
    records = Records(transaction, current)
    due_ms = int(records.text(DUE, subject.item) or 0)
    if not due_ms or due_ms > transaction.now_ms:
        return due_ms or None
    records.put(DUE, subject.item, None)
    records.put(OVERDUE, subject.item, due_ms)
    _report(transaction, current, subject.item, due_ms)
    return None


def _report(transaction: Transaction, current: WorkflowVersion, run: str, due_ms: int) -> None:
    """Emits a `workflow.run_overdue` warning event for the run."""
    transaction.emit(current, "workflow.run_overdue", f"run {run} was due at {timestamp(due_ms)}", warning=True)
