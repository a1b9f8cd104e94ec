"""Reads the past writes of a dataset, with their quality checks, from the histories of the runs that are kept."""

import heapq
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from cloudless.api.v1 import lineage_pb2 as pb
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.api import listing, reading
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs import tables
from cloudless.coordinator.workflows.runs.commands import StoredRun
from cloudless.coordinator.workflows.triggers.data.datasets import NOTED
from cloudless.coordinator.workflows.triggers.declarations import declared
from cloudless.workflow.engine.model.history import HistoryRecord, Type
from cloudless.workflow.engine.model.run import Role
from cloudless.workflow.engine.values import json_values

RUNS_MAX: Final = 200
ENTRIES_MAX: Final = 200
_RECORDS_MAX: Final = 10 * ENTRIES_MAX  # of all runs together; a fan-out has up to two for each item


def read(view: View, dataset: str, writers: Sequence[WorkflowVersion]) -> pb.GetDatasetHistoryResponse:
    """Returns the newest writes of these workflows. Each run counts with the `writes` of its own version."""
    filters = (listing.RunFilter(writer.namespace, workflow=writer.name) for writer in writers)
    found = (
        run
        for wanted in filters
        for run in listing.runs(view, wanted, after=(), limit=RUNS_MAX + 1, oldest_first=False)
    )
    runs = heapq.nlargest(RUNS_MAX + 1, found, key=lambda run: (run.created_ms, run.id))
    steps: dict[int, list[str]] = {}
    entries: list[pb.DatasetHistoryEntry] = []
    records_left = _RECORDS_MAX
    for run in runs[:RUNS_MAX]:
        if run.version not in steps:
            version = view.get(tables.VERSIONS, (run.version,))
            assert version is not None, "a kept run keeps its version"
            steps[run.version] = [node.id for node in declared(WorkflowVersion(*version)).writers.get(dataset, ())]
        records = reading.latest_records(view, run.id, steps=steps[run.version], types=NOTED, limit=records_left)
        entries += _entries(run, records)
        records_left -= len(records)
        if not records_left:
            break
    entries.sort(key=lambda entry: entry.write.time_ms)
    written_ms = None
    for entry in entries:
        if written_ms is not None:
            entry.age_ms = entry.write.time_ms - written_ms
        if entry.succeeded:
            written_ms = entry.write.time_ms
    truncated = len(runs) > RUNS_MAX or len(entries) > ENTRIES_MAX or not records_left
    return pb.GetDatasetHistoryResponse(entries=reversed(entries[-ENTRIES_MAX:]), truncated=truncated)


def _entries(run: StoredRun, records: Iterable[HistoryRecord]) -> Iterator[pb.DatasetHistoryEntry]:
    """Yields the dataset writes in a run's records. A failed check is an entry at once, because a retry may replace its
    result, or an incident may hold the step."""
    checks: dict[int, dict[str, Any]] = {}
    for record in records:
        detail = json_values.decode(record.detail or "{}")
        succeeded = record.type == Type.STEP_SUCCEEDED and "error" not in detail
        if record.type == Type.CHECKS_EVALUATED:
            checks[record.token] = detail
            is_entry = bool(detail.get("failed"))
        else:
            is_entry = succeeded or not checks.get(record.token, {}).get("failed")
        if is_entry and detail.get("role") != Role.BODY:  # each item is a write of its own
            results = checks.get(record.token, {})
            write = pb.DatasetWrite(
                step=pb.DatasetStep(namespace=run.namespace, workflow=run.workflow, step=record.node),
                run=run.id,
                time_ms=record.time_ms,
                date_ms=run.date_ms,
                **{result: results.get(result, ()) for result in ("passed", "warned", "failed")},
            )
            yield pb.DatasetHistoryEntry(write=write, succeeded=succeeded)
