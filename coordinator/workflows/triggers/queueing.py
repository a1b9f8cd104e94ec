"""Releases queued runs, oldest first, while their workflow has fewer running ones than `maxActiveRuns`."""

from cloudless.coordinator.workflows.core.records import current_version
from cloudless.coordinator.workflows.runs import previous
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers.agenda import Subject
from cloudless.coordinator.workflows.triggers.catalog import Catalog
from cloudless.coordinator.workflows.triggers.records import QUEUE, Records
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import Phase


def decide(transaction: Transaction, catalog: Catalog, subject: Subject) -> int | None:
    """Releases the workflow's queued runs, oldest first, up to its limit, and returns `None`."""
    namespace, workflow = subject.namespace, catalog.workflow(subject.namespace, subject.name)
    current = current_version(transaction.state, namespace, subject.name)
    running, released = workflow.running, 0
    for _, run_id in workflow.queued:
        run = transaction.run(namespace, run_id)
        if run is None or run.header.phase is not Phase.QUEUED:
            running += run is not None and run.header.phase is Phase.RUNNING
            continue
        version = transaction.version(run)
        # The runs of a deleted workflow go on, under the limit of their own version.
        if transaction.full or 0 < graph_of(current or version).definition.max_active_runs <= running:
            break
        run = transaction.send(namespace, run_id, events.Release(previous.outputs(transaction, version)))
        running, released = running + (not run.header.phase.finished), run_id
    if released and current is not None:
        records = Records(transaction, current)
        records.text(QUEUE)  # a leader that has not seen another one's release must decide again
        records.put(QUEUE, "", released)
    return None  # the end of a run, and each release, put the queue on the agenda again
