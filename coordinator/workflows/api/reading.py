"""Finds one run, live or finished, and its history. Pass a read barrier first for a linearizable answer."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from cloudless.aio import work_pool
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.api.progress import Progress
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs import tables
from cloudless.coordinator.workflows.runs.commands import StoredRun
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.core import allowance
from cloudless.core.syntax.bounded_json import CHARS_PER_UNIT
from cloudless.errors import NotFound
from cloudless.workflow.engine.model import run as runs
from cloudless.workflow.engine.model.history import HistoryRecord
from cloudless.workflow.engine.model.run import Run

_PAGE_BYTES_MAX: Final = 2**20  # the record that crosses it is the last
_FOLDED_AT_ONCE: Final = 2000
_RECORD_UNITS: Final = 3  # of the allowance
_COLUMNS: Final = "sequence, time_ms, type, node, token, parent, item, attempt, since_ms, actor"
_WITHOUT_OUTPUT: Final = (
    "CASE WHEN type = 'step.succeeded' AND detail != '' THEN json_remove(detail, '$.output') ELSE detail END"
)


@dataclass(frozen=True, slots=True)
class Archived:
    version: WorkflowVersion
    parts: dict[str, str]


def not_found(namespace: str, run_id: int) -> NotFound:
    return NotFound(
        f"run {run_id} does not exist in namespace {namespace}, or its retention has ended",
        reason="RunNotFound",
        remedy=f"list them with: cloudlessctl get runs -n {namespace}",
    )


def stored(view: View, namespace: str, run_id: int) -> StoredRun | None:
    """Returns a run's row, or None if it is missing or in another namespace."""
    row = view.get(tables.RUNS, (run_id,))
    found = None if row is None else StoredRun(*row)
    return found if found is not None and found.namespace == namespace else None


def archived(view: View, namespace: str, run_id: int) -> Archived | None:
    """Returns a finished run's version and encoded state, or None if the run is live. Raises NotFound."""
    found = stored(view, namespace, run_id)
    if found is None:
        raise not_found(namespace, run_id)
    state = view.get(tables.STATES, (run_id,))
    if state is None:
        return None
    version = view.get(tables.VERSIONS, (found.version,))
    assert version is not None, "a kept run keeps its version"
    return Archived(WorkflowVersion(*version), msgspec.json.decode(state[1], type=dict[str, str]))


async def load(engine: RunEngine, namespace: str, run_id: int) -> tuple[WorkflowVersion, Run]:
    """Returns a live or finished run and its version. Raises NotFound (RunNotFound)."""
    while (live := engine.live(namespace, run_id)) is None:
        found = await engine.store.tables.read(lambda view: archived(view, namespace, run_id))
        if found is not None:  # else it has begun meanwhile
            return found.version, runs.decode(found.parts)
    return live


async def load_with_progress(
    engine: RunEngine, namespace: str, run_id: int, progress: Progress | None = None
) -> tuple[Run, Progress]:
    """Returns a run and the progress of its steps. It continues the `progress` of an earlier call, if given."""
    version, run = await load(engine, namespace, run_id)
    folded = progress or Progress(graph_of(version))
    folded.graph = graph_of(version)  # the run may have been migrated

    def read(view: View) -> list[tuple[Any, ...]]:
        """Queries the next batch of the run's history rows that have not been folded yet."""
        return view.query(
            f"SELECT {_COLUMNS}, {_WITHOUT_OUTPUT} FROM workflow_history "  # noqa: S608  constants
            "WHERE run = ? AND sequence > ? AND sequence <= ? ORDER BY sequence LIMIT ?",
            (run_id, folded.sequence, run.header.sequence, _FOLDED_AT_ONCE),
        )

    def fold(rows: list[tuple[Any, ...]]) -> None:
        for row in rows:
            folded.add(HistoryRecord(*row))

    while folded.sequence < run.header.sequence and (rows := await engine.store.tables.read(read)):
        # Folding cannot be abandoned and repeated, so its work is counted first.
        if sum(_RECORD_UNITS + len(row[-1]) // CHARS_PER_UNIT for row in rows) > allowance.UNITS:
            await work_pool.run(namespace, fold, rows)
        else:
            fold(rows)
    return run, folded


def history_page(
    view: View, run_id: int, *, after: int, step: str, limit: int, types: Sequence[str] = ()
) -> tuple[list[HistoryRecord], bool]:
    """Returns the records after a sequence number, and whether more follow. The caller has checked the run's
    namespace."""
    typed = f"AND type IN ({', '.join('?' * len(types))})" if types else ""
    where = f"FROM workflow_history WHERE run = ? AND sequence > ? AND (? = '' OR node = ?) {typed}"
    where += " ORDER BY sequence LIMIT ?"
    wanted = (run_id, after, step, step, *types)
    sizes = view.query(f"SELECT length(CAST(detail AS BLOB)) {where}", (*wanted, limit + 1))
    count = total = 0
    while count < min(limit, len(sizes)) and total < _PAGE_BYTES_MAX:
        total += sizes[count][0]
        count += 1
    rows = view.query(f"SELECT {_COLUMNS}, detail {where}", (*wanted, count))
    return [HistoryRecord(*row) for row in rows], len(sizes) > count


def token_history(view: View, run_id: int, token: int) -> list[HistoryRecord]:
    """Returns a token's records, without outputs. The caller has checked the run's namespace."""
    rows = view.query(
        f"SELECT {_COLUMNS}, {_WITHOUT_OUTPUT} FROM workflow_history "  # noqa: S608  constants
        "WHERE run = ? AND token = ? ORDER BY sequence",
        (run_id, token),
    )
    return [HistoryRecord(*row) for row in rows]


def steps_history(view: View, run_id: int, steps: Sequence[str], *, limit: int) -> list[HistoryRecord]:
    """Returns the first records of these steps, without outputs. The caller has checked the run's namespace."""
    rows = view.query(
        f"SELECT {_COLUMNS}, {_WITHOUT_OUTPUT} FROM workflow_history "  # noqa: S608  constants
        "WHERE run = ? AND node IN (SELECT value FROM json_each(?)) ORDER BY sequence LIMIT ?",
        (run_id, msgspec.json.encode(steps).decode(), limit),
    )
    return [HistoryRecord(*row) for row in rows]


def latest_records(
    view: View, run_id: int, *, steps: Sequence[str], types: Sequence[str], limit: int
) -> list[HistoryRecord]:
    """Returns the last records of these steps and types, oldest first and without outputs."""
    rows = view.query(
        f"SELECT {_COLUMNS}, {_WITHOUT_OUTPUT} FROM workflow_history "  # noqa: S608  constants
        "WHERE run = ? AND node IN (SELECT value FROM json_each(?)) AND type IN (SELECT value FROM json_each(?)) "
        "ORDER BY sequence DESC LIMIT ?",
        (run_id, msgspec.json.encode(steps).decode(), msgspec.json.encode(types).decode(), limit),
    )
    return [HistoryRecord(*row) for row in reversed(rows)]
