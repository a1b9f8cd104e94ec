"""Applies changes of runs. The proposer has decided everything; this only checks revisions and stores."""

from collections.abc import Iterable
from typing import Final

import msgspec

from cloudless.coordinator.core.disk_table import DeleteRow, PutRow
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workflows.core.records import (
    RECORDS,
    RUNS,
    EngineRecord,
    LiveRun,
    WorkflowVersion,
    current_version,
    find_version,
    live_run,
)
from cloudless.coordinator.workflows.runs import tables, versions
from cloudless.coordinator.workflows.runs.commands import (
    ANY_REVISION,
    APPLIED,
    STALE,
    ChangeRuns,
    RecordChange,
    RunChange,
    RunEvent,
    RunTransaction,
)
from cloudless.core.model import Severity
from cloudless.core.quick import replace
from cloudless.workflow.engine.values import json_values

_PART_BYTES: Final = 64  # what a part costs in memory besides its text


def change_runs(t: Transition, command: ChangeRuns) -> ApplyResult:
    """Applies each transaction whose revisions are current and whose predecessors were applied, and returns the
    verdicts."""
    verdicts: list[str] = []
    for transaction in command.transactions:
        ready = all(0 <= position < len(verdicts) and verdicts[position] == APPLIED for position in transaction.after)
        if ready and _is_current(t.state, transaction):
            # New runs first, so that a version outlives the transaction in which its last run starts another.
            for change in sorted(transaction.runs, key=lambda run: run.archive):
                _change_run(t, change)
            for record in transaction.records:
                _change_record(t, record)
            for entry in transaction.events:
                _emit(t, entry.namespace, entry.workflow, entry.event, {})
            verdicts.append(APPLIED)
        else:
            verdicts.append(STALE)
    return t.accepted("".join(verdicts))


def _is_current(state: State, transaction: RunTransaction) -> bool:
    """Returns whether every record and run of the transaction still has its expected revision."""
    for record in transaction.records:
        found = state.table(EngineRecord).get((record.namespace, record.name))
        if record.expected_revision not in (ANY_REVISION, found.revision if found else 0):
            return False
    distinct = len({change.id for change in transaction.runs}) == len(transaction.runs)
    return distinct and all(_expects(state, change) for change in transaction.runs)


def _expects(state: State, change: RunChange) -> bool:
    """Returns whether the state has the run revision and the version that a change expects."""
    run = live_run(state, change.namespace, change.id)
    if change.migrated and not _is_current_version(state, change):
        return False
    if run is not None:
        return change.expected_revision in (ANY_REVISION, run.revision)
    if change.expected_revision:
        return False
    if (restored := change.restored) is not None:
        return (restored.namespace, restored.name, restored.uid) == (change.namespace, change.workflow, change.version)
    return _is_current_version(state, change)


def _is_current_version(state: State, change: RunChange) -> bool:
    current = current_version(state, change.namespace, change.workflow)
    return current is not None and current.uid == change.version


def _size(parts: Iterable[tuple[str, str]]) -> int:
    return sum(_PART_BYTES + len(key) + json_values.size(text) for key, text in parts)


def _change_run(t: Transition, change: RunChange) -> None:
    """Stores or archives one run's change, and writes its history, summary, counters and events."""
    before = live_run(t.state, change.namespace, change.id)
    run = before or LiveRun(change.namespace, change.id, change.workflow, change.version)
    if before is not None and change.migrated:
        run = replace(run, version=change.version)
        versions.count_runs(t, _version(t.state, run, None), 1)
        versions.count_runs(t, _version(t.state, before, None), -1)
    parts = dict(run.parts)
    gone = _size([(key, parts.pop(key)) for key in (*change.removed, *change.changed) if key in parts])
    parts.update(change.changed)
    size_bytes = 0 if change.archive else run.size_bytes - gone + _size(change.changed.items())
    t.set_epoch(RUNS, t.state.epoch(LiveRun) - run.size_bytes + size_bytes)
    if change.archive:
        t.rows.append(PutRow(tables.STATES, (run.id, msgspec.json.encode(parts, order="sorted"))))
        if before is not None:
            t.remove(RUNS, RUNS.key(run))
    else:
        t.put(RUNS, replace(run, parts=parts, size_bytes=size_bytes))
    if more := (not change.archive) - (before is not None):
        versions.count_runs(t, _version(t.state, run, change.restored), more)
    if before is None and change.restored is not None:
        t.rows.append(PutRow(tables.VERSIONS, tables.version_row(change.restored)))
        if not change.archive:
            t.rows.append(DeleteRow(tables.STATES, (run.id,)))
    if change.summary is not None:
        t.rows.append(PutRow(tables.RUNS, tables.run_row(change.summary)))
    t.rows += [PutRow(tables.HISTORY, (run.id, *tables.history_row(record))) for record in change.history]
    for event in change.events:
        _emit(t, run.namespace, run.workflow, event, {"run": str(run.id)})


def _emit(t: Transition, namespace: str, workflow: str, event: RunEvent, metadata: dict[str, str]) -> None:
    """Emits a run's event as a fabric event about its workflow, as a warning if it is marked so."""
    t.emit(
        event.type,
        f"workflow/{namespace}/{workflow}",
        event.description,
        namespace=namespace,
        severity=Severity.WARNING if event.warning else Severity.INFO,
        metadata=metadata,
    )


def _version(state: State, run: LiveRun, restored: WorkflowVersion | None) -> WorkflowVersion:
    """Returns the run's stored version, or else the restored one, marked as retired."""
    version = find_version(state, run.namespace, run.workflow, run.version)
    if version is None:
        assert restored is not None, "a live run keeps its version"
        return replace(restored, retired=True, live_runs=0)
    return version


def _change_record(t: Transition, change: RecordChange) -> None:
    """Stores the record's data, deletes the record for empty data, and does nothing for `None`."""
    key = (change.namespace, change.name)
    if change.data:
        t.put(RECORDS, EngineRecord(*key, change.data))
    elif change.data is not None and key in t.state.table(EngineRecord):
        t.remove(RECORDS, key)
