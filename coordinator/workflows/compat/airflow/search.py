"""Searches the table of runs by the fields of an Airflow DAG run."""

import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.runs import tables
from cloudless.coordinator.workflows.runs.commands import StoredRun
from cloudless.core.quick import replace
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.model.graph import Schedule
from cloudless.workflow.engine.schedules import timetable

if TYPE_CHECKING:
    from cloudless.api.v1 import airflow_pb2

LIMIT_MAX: Final = 200
TERMS_MAX: Final = 100  # values of all conditions, and fields to order by
TEXT_CHARS_MAX: Final = 256

_TYPE: Final = (
    "CASE WHEN cause IN ('schedule', 'timer') THEN 'scheduled' WHEN cause = 'backfill' THEN 'backfill' "
    "WHEN cause IN ('call', 'task') THEN 'operator_triggered' "
    "WHEN cause IN ('message', 'dataset') THEN 'asset_triggered' ELSE 'manual' END"
)
_CREATED: Final = "strftime('%Y-%m-%dT%H:%M:%S+00:00', created_ms / 1000, 'unixepoch')"
_DATED: Final = "CASE WHEN date_ms != created_ms OR cause IN ('schedule', 'timer', 'backfill') THEN date_ms END"
_LOGICAL: Final = f"coalesce(nullif(logical_ms, 0), {_DATED})"
_UNSTORED: Final = "logical_ms = 0 AND cause IN ('schedule', 'backfill')"  # a run that release 0.2 has started
FIELDS: Final = {
    "id": "created_ms",  # Airflow's ids follow creation; ours only on one coordinator
    "dag_id": "workflow",
    "run_id": f"CASE WHEN start_key != '' THEN start_key ELSE {_TYPE} || '__' || {_CREATED} || '_' || id END",
    "run_type": _TYPE,
    "state": "CASE phase WHEN 'Succeeded' THEN 'success' WHEN 'Cancelled' THEN 'failed' ELSE lower(phase) END",
    "logical_date": _DATED,  # the tasks of release 0.2 look for a scheduled run by its due time
    "logical_time": _LOGICAL,
    "order_time": f"coalesce({_LOGICAL}, created_ms)",
    "run_after": "CASE WHEN cause IN ('schedule', 'timer', 'backfill') THEN date_ms ELSE created_ms END",
    "date": "date_ms",
    "start_date": "nullif(started_ms, 0)",
    "end_date": "nullif(ended_ms, 0)",
    "updated_at": "max(created_ms, started_ms, ended_ms)",
    "duration": "nullif(ended_ms, 0) - nullif(started_ms, 0)",
    "dag_version": "generation",
    "triggering_user_name": "actor",
}
_OPERATORS: Final = {
    "eq": "({}) = ?",
    "gt": "({}) > ?",
    "gte": "({}) >= ?",
    "lt": "({}) < ?",
    "lte": "({}) <= ?",
    "like": "({}) LIKE '%' || ? || '%'",
    "prefix": "instr(({}), ?) = 1",
}
_SELECT: Final = "SELECT {}, {} FROM workflow_runs".format(  # noqa: S608  constants
    ", ".join(FIELDS[name] for name in ("run_id", "run_type", "state", "logical_time")), ", ".join(tables.RUNS.columns)
)
_BY_TIMETABLE: Final = ("logical_time", "order_time")
_END_MS: Final = 2**47
_NUMBERED: Final = re.compile(r".*\+00:00_(\d{1,18})", re.ASCII)


class Found(NamedTuple):
    run_id: str
    run_type: str
    state: str
    logical_date_ms: int | None
    row: StoredRun


def check(request: airflow_pb2.SearchDagRunsRequest) -> None:
    """Raises `InvalidArgument` if the search exceeds its limits or names unknown fields or operators."""
    if not 0 <= request.limit <= LIMIT_MAX or request.offset < 0:
        raise _bad(f"limit is 0 to {LIMIT_MAX}, and offset is not negative")
    texts = [text for condition in request.conditions for text in condition.texts]
    terms = len(texts) + sum(len(condition.numbers) + 1 for condition in request.conditions) + len(request.order_by)
    if terms > TERMS_MAX or any(len(text) > TEXT_CHARS_MAX for text in texts):
        raise _bad(f"a search has at most {TERMS_MAX} terms of {TEXT_CHARS_MAX} characters")
    fields = {
        *(condition.field for condition in request.conditions),
        *(name.removeprefix("-") for name in request.order_by),
    }
    if not fields <= FIELDS.keys() or any(condition.operator not in _OPERATORS for condition in request.conditions):
        raise _bad(f"the fields are {', '.join(FIELDS)}; the operators are {', '.join(_OPERATORS)}")
    if request.run_id and not request.workflow:
        raise _bad("run_id needs a workflow")


def _bad(cause: str) -> InvalidArgument:
    return InvalidArgument(cause, reason="BadSearch")


def _term(field: str, operator: str, value: object, schedule: Schedule | None) -> tuple[str, list[Any]]:
    """Returns the SQL and the values of one comparison. For a run without a stored logical date, the DAG's timetable
    turns a condition on that into one on due times."""
    plain = _OPERATORS[operator].format(FIELDS[field])
    if schedule is None or not schedule.timetable or field not in _BY_TIMETABLE or not isinstance(value, int):
        return plain, [value]
    first, after = (
        timetable.first_due_from(schedule, min(max(value + offset, 1), _END_MS)) or _END_MS for offset in (0, 1)
    )
    ranges = {"gt": (after, _END_MS), "gte": (first, _END_MS), "lt": (0, first), "lte": (0, after)}
    due = ranges.get(operator, (first, after))
    return f"CASE WHEN {_UNSTORED} THEN date_ms >= ? AND date_ms < ? ELSE {plain} END", [*due, value]


def with_dates(found: Found, schedule: Schedule | None) -> Found:
    """Fills in the logical date and interval of a run of release 0.2, as its tasks computed them from the same
    timetable."""
    row = found.row
    if row.logical_ms or row.cause not in ("schedule", "backfill") or schedule is None or not schedule.timetable:
        return found
    logical_ms, interval_ms = timetable.run_dates(schedule, row.date_ms)
    if not logical_ms:
        return found
    row = replace(row, logical_ms=logical_ms, interval_start_ms=interval_ms[0], interval_end_ms=interval_ms[1])
    return found._replace(logical_date_ms=logical_ms, row=row)


def search(
    view: View, namespace: str, request: airflow_pb2.SearchDagRunsRequest, schedule: Schedule | None
) -> tuple[list[Found], int]:
    """Returns one page of runs, and the number of all matches. `request` has passed `check`, and `schedule` is its
    workflow's."""
    clauses, values = ["namespace = ?", "cause != 'inference'"], [namespace]
    if request.workflow:
        clauses.append("workflow = ?")
        values.append(request.workflow)
    if request.run_id:
        clauses.append("id = ?")
        values.append(_id_of(view, namespace, request.workflow, request.run_id))
    for condition in request.conditions:
        terms = [
            _term(condition.field, condition.operator, value, schedule)
            for value in (*condition.texts, *condition.numbers)
        ]
        clauses.append(f"({' OR '.join(text for text, _ in terms) or 0})")
        values += (value for _, listed in terms for value in listed)
    where, names = " AND ".join(clauses), list(request.order_by) or ["id"]
    # As in Airflow, ties go by id, in the direction of the first field.
    last = " DESC" if names[0].startswith("-") else ""
    fields = FIELDS | {name: _in_order(FIELDS[name], schedule) for name in _BY_TIMETABLE}
    order = [fields[name.removeprefix("-")] + (" DESC" if name.startswith("-") else "") for name in names]
    order = list(dict.fromkeys([*order, f"created_ms{last}", f"id{last}"]))
    statement = f"{_SELECT} WHERE {where} ORDER BY {', '.join(order)} LIMIT ? OFFSET ?"
    rows = view.query(statement, (*values, request.limit, request.offset))
    total = view.query(f"SELECT count(*) FROM workflow_runs WHERE {where}", values)  # noqa: S608  constants
    return [Found(row[0], row[1], row[2], row[3], StoredRun(*row[4:])) for row in rows], total[0][0] if total else 0


def _in_order(field: str, schedule: Schedule | None) -> str:
    """Returns the SQL expression that sorts by `field`. A run without a stored logical date comes just before its due
    time, where the next interval starts."""
    if schedule is None or not (schedule.timetable == timetable.DATA_INTERVAL or schedule.intervals_ms):
        return field
    return f"CASE WHEN {_UNSTORED} THEN date_ms - 1 ELSE {field} END"


def _id_of(view: View, namespace: str, workflow: str, run_id: str) -> Any:
    """Returns the number of the run with this Airflow id, or 0. That id is the run's key, or else ends in its
    number."""
    where = "SELECT id FROM workflow_runs WHERE namespace = ? AND workflow = ? AND"
    rows = view.query(f"{where} start_key = ? LIMIT 1", (namespace, workflow, run_id))
    if not rows and (numbered := _NUMBERED.fullmatch(run_id)):
        rows = view.query(f"{where} id = ? AND {FIELDS['run_id']} = ?", (namespace, workflow, int(numbered[1]), run_id))
    return rows[0][0] if rows else 0


def last_run(view: View, namespace: str, workflow: str) -> tuple[str, int]:
    """Returns the state and the start time of a workflow's newest run, or ("", 0)."""
    rows = view.query(
        f"SELECT {FIELDS['state']}, started_ms FROM workflow_runs WHERE namespace = ? AND workflow = ? "  # noqa: S608
        "AND cause != 'inference' ORDER BY created_ms DESC LIMIT 1",
        (namespace, workflow),
    )
    return (rows[0][0], rows[0][1]) if rows else ("", 0)
