"""Finds the runs that due times already have. Schedules and backfills share one guard, so neither doubles a run."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import TypeAlias

from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.workflow.engine.model.run import Phase

Dates: TypeAlias = Mapping[int, set[Phase]]  # each date that was looked up, with the phases of its runs


def look_up(view: View, current: WorkflowVersion, dates_ms: Sequence[int], *, manual: bool) -> Dates:
    """`manual`: a run counts too if a user started it for that date. Runs of a deleted namesake do not."""
    found: dict[int, set[Phase]] = {}
    for date_ms in dates_ms:
        rows = view.query(
            "SELECT DISTINCT phase FROM workflow_runs WHERE namespace = ? AND workflow = ? AND date_ms = ? "
            "AND version >= ? "
            "AND (cause IN ('schedule', 'backfill') OR ? AND cause = 'manual' AND date_ms != created_ms)",
            (current.namespace, current.name, date_ms, current.first_uid, manual),
        )
        found[date_ms] = {Phase(row[0]) for row in rows}
    return found


def guard(transaction: Transaction, current: WorkflowVersion) -> None:
    transaction.guard(f"dates/{current.namespace}/{current.name}")


def start_key(prefix: str, date_ms: int) -> str:
    """It has the form of Airflow's run ids, and is the run's id in that API."""
    return f"{prefix}__{(datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=date_ms)).isoformat()}"
