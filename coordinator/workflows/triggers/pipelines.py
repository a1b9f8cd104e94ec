"""Reports the health of automatically started workflows, whose failures would otherwise go unnoticed."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Final

from cloudless.api.v1 import trigger_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.triggers import records, schedules
from cloudless.coordinator.workflows.triggers.catalog import Catalog
from cloudless.coordinator.workflows.triggers.declarations import declared
from cloudless.core.spec import ConcurrencyPolicy

RUNS_SEARCHED_MAX: Final = 2000  # of one workflow, newest first
LISTED_MAX: Final = 10

# A manual run counts only if it succeeded: that shows a repair, while a failed one may be an experiment.
_LAST_OUTCOME: Final = (
    "SELECT id, phase, error_code FROM (SELECT id, phase, error_code, cause, version, created_ms FROM workflow_runs "
    "WHERE namespace = ? AND workflow = ? ORDER BY created_ms DESC, id DESC LIMIT ?) WHERE version >= ? AND "
    "cause IN ('schedule', 'timer', 'message', 'dataset', 'manual', 'task') AND "
    "(phase = 'Succeeded' OR phase = 'Failed' AND cause NOT IN ('manual', 'task')) "
    "ORDER BY created_ms DESC, id DESC LIMIT 1"
)


def status_of(
    engine: RunEngine, catalog: Catalog, current: WorkflowVersion, pool_waits: Sequence[pb.PoolWait] = ()
) -> pb.Pipeline | None:
    """Returns a workflow's status without the failed run, which is on disk. Returns None without an active trigger, a
    stale dataset or a warning."""
    state = schedules.stored_state(engine.store.snapshot.state, current)
    schedule = schedules.schedule_of(current) if state.timing and not state.paused_by else None
    stale = sorted(catalog.items(current, records.STALE))[:LISTED_MAX]
    starts, on_datasets = declared(current), graph_of(current).definition.start_datasets
    triggered = bool(starts.messages or ((starts.timers or starts.mappers or on_datasets) and not state.paused_by))
    warned = list(islice(_warned_checks(engine.store.snapshot.state, current), LISTED_MAX))
    if schedule is None and not triggered and not stale and not warned and not pool_waits:
        return None
    status = pb.Pipeline(
        namespace=current.namespace,
        workflow=current.name,
        scheduled=schedule is not None,
        triggered=triggered,
        stale_datasets=stale,
        warned_checks=warned,
        pool_waits=pool_waits[:LISTED_MAX],
    )
    if schedule is None:
        return status
    competing = catalog.workflow(current.namespace, current.name).competing
    if competing and schedule.concurrency == ConcurrencyPolicy.FORBID:
        live = engine.live(current.namespace, min(competing))
        if live is not None and live[1].header.created_ms < state.last_due_ms:
            status.blocking_run, status.blocking_since_ms = live[1].id, live[1].header.created_ms
    elif state.waiting:
        status.delayed_since_ms = state.waiting[0]
    return status


def _warned_checks(state: State, current: WorkflowVersion) -> Iterator[str]:
    """Yields `CHECK of DATASET` for each check that warned in the last write of a dataset."""
    for dataset in sorted(declared(current).writers):
        if data := records.data_of(state, current, records.WRITE, dataset):
            yield from (f"{check} of {dataset}" for check in records.decode(data, records.Write).warned)


def failed_runs(view: View, versions: Iterable[WorkflowVersion]) -> dict[int, tuple[int, str]]:
    """Returns, by version uid, the id and error code of the last automatically started run if it failed."""
    return {
        version.uid: (run_id, code)
        for version in versions
        for run_id, phase, code in view.query(
            _LAST_OUTCOME, (version.namespace, version.name, RUNS_SEARCHED_MAX, version.first_uid)
        )
        if phase == "Failed"
    }
