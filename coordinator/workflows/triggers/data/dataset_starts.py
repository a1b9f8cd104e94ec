"""Starts runs when datasets change.

A step that writes a dataset rewrites its CHANGE record. A workflow remembers the revisions that its last start covered,
and one transaction starts a run and moves them. So no change is lost or counts twice, and several can share a run.
"""

from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core.records import EngineRecord, WorkflowVersion, current_version, record_name
from cloudless.coordinator.workflows.runs import starts
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers import schedules
from cloudless.coordinator.workflows.triggers.agenda import Subject
from cloudless.coordinator.workflows.triggers.catalog import Catalog
from cloudless.coordinator.workflows.triggers.data import partitions
from cloudless.coordinator.workflows.triggers.declarations import declared, no_input
from cloudless.coordinator.workflows.triggers.records import CHANGE, CONSUMED, READY, Consumed, Partition, Records
from cloudless.errors import FailedPrecondition, InvalidArgument

ACTOR: Final = "system/dataset"
INTERVAL_MIN_MS: Final = 1000  # between two starts; it slows workflows that start each other
_STARTS_MAX: Final = 100  # of partitions, in one interval


def decide(transaction: Transaction, catalog: Catalog, subject: Subject) -> int | None:
    """Starts the runs that changed datasets and ready partitions call for, and returns when to look again, or None."""
    current, now_ms = current_version(transaction.state, subject.namespace, subject.name), transaction.now_ms
    if current is None:
        return None
    records, groups = Records(transaction, current), graph_of(current).definition.start_datasets
    before = records.get(Consumed, CONSUMED) or Consumed()
    # A version's uid is its log index, so a new trigger counts from the version that brought it.
    seen = {name: before.revisions.get(name, current.uid) for group in groups for name in group}
    latest = {name: max(seen[name], _last_change(transaction.state, catalog, current, name)) for name in seen}
    after, wake_ms = Consumed(seen, before.started_ms), None
    due = any(all(latest[name] > seen[name] for name in group) for group in groups)
    partitions.drop_excess(transaction, catalog, current)
    ready = declared(current).mappers and READY in catalog.workflow(current.namespace, current.name).records
    if (due or ready) and (room := _room(transaction, catalog, current)) > 0:
        if 0 <= now_ms - before.started_ms < INTERVAL_MIN_MS:
            wake_ms = before.started_ms + INTERVAL_MIN_MS
        else:
            if due:
                _start(transaction, current, transaction.compute(no_input, current))
            _start_partitions(transaction, catalog, current, room - due)
            after = Consumed(latest if due else seen, now_ms)
    if after != before:
        records.put(CONSUMED, "", after if groups or declared(current).mappers else None)
    return wake_ms


def _last_change(state: State, catalog: Catalog, current: WorkflowVersion, dataset: str) -> int:
    """Returns the revision of a dataset's last change by another workflow of the namespace: a tenant must not start
    another's runs."""
    names = (name for namespace, name in catalog.datasets.get(dataset, ()) if namespace == current.namespace)
    versions = (current_version(state, current.namespace, name) for name in names if name != current.name)
    keys = ((version.namespace, record_name(version, CHANGE, dataset)) for version in versions if version is not None)
    return max((found.revision for key in keys if (found := state.table(EngineRecord).get(key))), default=0)


def _room(transaction: Transaction, catalog: Catalog, current: WorkflowVersion) -> int:
    """Returns how many runs may start now."""
    workflow, limit = catalog.workflow(current.namespace, current.name), graph_of(current).definition.max_active_runs
    if schedules.state_of(transaction, current).paused_by:
        return 0
    return min(limit - workflow.running - len(workflow.queued), _STARTS_MAX) if limit else _STARTS_MAX


def _start_partitions(transaction: Transaction, catalog: Catalog, current: WorkflowVersion, count: int) -> None:
    """Starts runs for up to `count` of the oldest ready partitions, and deletes their records."""
    records = Records(transaction, current)
    for key in partitions.oldest_first(transaction, catalog, current, READY)[:count]:
        if not transaction.full and (partition := records.get(Partition, READY, key)) is not None:
            _start(transaction, current, partitions.input_of(key, partition))
            records.put(READY, key, None)


def _start(transaction: Transaction, current: WorkflowVersion, given: str) -> None:
    """Starts a run for a changed dataset, or emits a warning event if that is refused."""
    try:
        starts.start(transaction, starts.StartRequest(current.namespace, current.name, given, ACTOR, "dataset"))
    except (InvalidArgument, FailedPrecondition) as error:
        transaction.emit(current, "workflow.run_skipped", f"no run for a changed dataset: {error.reason}", warning=True)
