"""Deletes finished runs whose retention has ended, and versions that no kept run uses, in bounded entries."""

from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final

import structlog

from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.api import reading
from cloudless.coordinator.workflows.api.state import DeletedRun, DeletedVersion, DeleteRuns
from cloudless.coordinator.workflows.core.records import EngineRecord, WorkflowVersion, find_version
from cloudless.coordinator.workflows.runs.commands import APPLIED
from cloudless.coordinator.workflows.runs.committer import ACTOR
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.transaction import guard_name
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.observe.counters import LoopCounter
from cloudless.workflow.engine.limits import RETENTION_MS

log = structlog.get_logger(__name__)

INTERVAL_S: Final = 60.0
PAUSE_S: Final = 0.2  # between two entries
RUNS_MAX: Final = 200  # of one entry
HISTORY_ROWS_MAX: Final = 20_000
VERSIONS_MAX: Final = 200  # that one lookup examines
UNUSED_VERSION_MS: Final = RETENTION_MS  # a replaced version is kept at least this long after its creation

DELETED = LoopCounter("cloudless_workflow_runs_deleted_total", "Finished runs whose retention has ended.", [])


def _within_limit(view: View, runs: Iterable[tuple[str, int]]) -> tuple[DeletedRun, ...]:
    """Returns the first runs that fit into one entry; of a very long one, the next part of its history."""
    chosen: list[DeletedRun] = []
    rows = 0
    for namespace, run_id in runs:
        ((first, last),) = view.query(
            "SELECT (SELECT min(sequence) FROM workflow_history WHERE run = ?1), "
            "(SELECT max(sequence) FROM workflow_history WHERE run = ?1)",
            (run_id,),
        )
        rows += 0 if first is None else last - first + 1
        if rows > HISTORY_ROWS_MAX and chosen:
            break
        below = first + HISTORY_ROWS_MAX if rows > HISTORY_ROWS_MAX else 0
        chosen.append(DeletedRun(namespace, run_id, guard_name(f"run/{run_id}"), below))
    return tuple(chosen)


def expired_runs(view: View, now_ms: int) -> tuple[DeletedRun, ...]:
    """Returns the runs whose retention has ended, earliest first, as many as one entry may delete."""
    statement = "SELECT namespace, id FROM workflow_runs WHERE expires_ms BETWEEN 1 AND ? ORDER BY expires_ms LIMIT ?"
    return _within_limit(view, view.query(statement, (now_ms, RUNS_MAX)))


def unused_versions(view: View, state: State, now_ms: int, after: int) -> tuple[tuple[DeletedVersion, ...], int]:
    """Returns the unused versions after uid `after`, and the last uid that was examined, or 0 at the end. `state` is
    not newer than `view`: a version that it lacks gets no new run."""
    rows = view.query(
        "SELECT namespace, name, uid, created_ms FROM workflow_versions WHERE uid > ? ORDER BY uid LIMIT ?",
        (after, VERSIONS_MAX),
    )
    unused = [
        DeletedVersion(namespace, name, uid)
        for namespace, name, uid, created_ms in rows
        if created_ms <= now_ms - UNUSED_VERSION_MS and find_version(state, namespace, name, uid) is None
        if not view.query(
            "SELECT 1 FROM workflow_runs WHERE namespace = ? AND workflow = ? AND version = ? LIMIT 1",
            (namespace, name, uid),
        )
    ]
    return tuple(unused), rows[-1][2] if len(rows) == VERSIONS_MAX else 0


class Retention(LeaderLoop):
    """Sweeps periodically on the leader. It is safe on a former leader too."""

    def __init__(self, engine: RunEngine) -> None:
        super().__init__(engine.store, "run-retention", period_s=INTERVAL_S, first_s=INTERVAL_S)
        self._store = engine.store
        self._now_ms = engine.store.now_ms
        self._after_version = 0

    async def lead(self, term: int) -> float | None:
        return PAUSE_S if await self.sweep() else None

    def on_error(self, error: CloudlessError) -> None:
        log.warning("workflows.retention_delayed", reason=error.reason, cause=error.message)

    async def sweep(self) -> bool:
        """Deletes expired runs and unused versions in at most one entry. Returns whether there may be more to
        delete."""
        snapshot, now_ms = self._store.snapshot, self._now_ms()
        if not snapshot.state.table(EngineRecord) and not snapshot.state.table(WorkflowVersion):
            return False
        runs = await self._store.tables.read(lambda view: expired_runs(view, now_ms))
        versions: tuple[DeletedVersion, ...] = ()
        if len(runs) < RUNS_MAX:
            versions, self._after_version = await self._store.tables.read(
                lambda view: unused_versions(view, snapshot.state, now_ms, self._after_version)
            )
        if runs or versions:
            result = await self._store.propose(DeleteRuns(snapshot.index, runs, versions), actor=ACTOR)
            verdicts = zip(runs, result.changed, strict=True)
            DELETED.add(sum(verdict == APPLIED and not run.history_below for run, verdict in verdicts))
        return bool(runs)


async def delete_run(engine: RunEngine, namespace: str, run_id: int, write: Callable[..., Awaitable[Any]]) -> None:
    """Deletes a finished run now. `write` is `Backend.write`."""

    def look_up(view: View) -> tuple[DeletedRun, ...]:
        """Returns the deletion entry of a finished run, and raises an error if it is missing or live."""
        found = reading.stored(view, namespace, run_id)
        if found is None:
            raise reading.not_found(namespace, run_id)
        if not found.expires_ms:
            raise FailedPrecondition(f"run {run_id} is still live", reason="RunNotFinished", remedy="cancel it first")
        return _within_limit(view, [(namespace, run_id)])

    await engine.store.read_barrier()
    while True:
        read_index = engine.store.snapshot.index
        runs = await engine.store.tables.read(look_up)
        result = await write(DeleteRuns(read_index, runs), suffix=f"/{read_index}")
        if result.changed == APPLIED and not runs[0].history_below:
            return
