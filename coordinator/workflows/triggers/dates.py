"""Finds the runs that due times already have. Schedules and backfills share one guard, so neither doubles a run."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.workflow.engine.model.graph import Schedule
from cloudless.workflow.engine.model.run import Phase
from cloudless.workflow.engine.schedules import timetable

type Dates = Mapping[int, set[Phase]]  # each date that was looked up, with the phases of its runs
_RUNS: Final = "SELECT phase FROM workflow_runs WHERE namespace = ?1 AND workflow = ?2 AND version >= ?3"
_OF_DATE: Final = (
    f"{_RUNS} AND date_ms = ?4 AND cause IN ('schedule', 'backfill') "
    f"UNION {_RUNS} AND date_ms = ?5 AND ?6 AND cause IN ('manual', 'task') AND date_ms != created_ms "
    f"UNION {_RUNS} AND logical_ms = ?7 AND cause IN ('schedule', 'backfill')"
)


def logical_dates(schedule: Schedule, dates_ms: Sequence[int]) -> dict[int, int]:
    """Returns the logical date of each due time, or 0 without a timetable. Ten thousand can take seconds."""
    return {
        due_ms: timetable.run_dates(schedule, due_ms).logical_ms if schedule.timetable else 0 for due_ms in dates_ms
    }


def look_up(view: View, current: WorkflowVersion, logical: Mapping[int, int], *, manual: bool) -> Dates:
    """Returns the phases of the runs that each due time has. With `manual`, a run counts too if a user started it for
    that date. Runs of a deleted namesake do not. `logical` is from `logical_dates`: with a timetable, a run counts by
    its logical date too."""
    found: dict[int, set[Phase]] = {}
    for date_ms, logical_ms in logical.items():
        dates = date_ms, logical_ms or date_ms, manual, logical_ms or -1
        rows = view.query(_OF_DATE, (current.namespace, current.name, current.first_uid, *dates))
        found[date_ms] = {Phase(row[0]) for row in rows}
    return found


def guard(transaction: Transaction, current: WorkflowVersion) -> None:
    """Guards the workflow's due times in the transaction, with the key shared by all their writers."""
    transaction.guard(f"dates/{current.namespace}/{current.name}")


def start_key(prefix: str, date_ms: int) -> str:
    """Returns a run's key for a date, in the form of Airflow's run ids. It is the run's id in that API."""
    return f"{prefix}__{(datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=date_ms)).isoformat()}"
