"""Computes the due times that get a run under Airflow's rules, which `schedule.timetable` selects. Pure.

The cursor only follows the runs. A new workflow, a pause, an outage and `maxActiveRuns` all leave it behind. With
catchup, every due time after it then gets a run, and without catchup the latest one does.
"""

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core.records import WorkflowVersion, current_version
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.triggers import records
from cloudless.coordinator.workflows.triggers.records import SCHEDULE, ScheduleState
from cloudless.coordinator.workloads.core.reconcile.cron import ON_TIME_MS
from cloudless.core.spec import Metadata, MissedRuns
from cloudless.resources.workflow.airflow import identity
from cloudless.workflow.engine.model.graph import Definition, Schedule
from cloudless.workflow.engine.schedules import timetable
from cloudless.workflow.engine.schedules.timetable import DATA_INTERVAL, ONCE

PAUSED_AT_CREATION: Final = "system/creation"
_RECENT_MS: Final = 300_000  # Airflow's least margin for the first run of a DAG without a start date


def lacks_timetable(version: WorkflowVersion) -> bool:
    """Returns whether release 0.2 has compiled the version from a DAG file. Only its tasks then know the logical date
    of a due time."""
    graph = graph_of(version)
    schedule = graph.definition.schedule
    return schedule is not None and not schedule.timetable and bool(identity.stated(graph.root, "dag"))


def catches_up(schedule: Schedule) -> bool:
    """Returns whether the schedule has a start time and runs all missed due times."""
    return bool(schedule.start_ms) and schedule.missed == MissedRuns.RUN_ALL


def keeps_cursor(version: WorkflowVersion) -> bool:
    """Returns whether due times from before a resume or a new version can still get a run."""
    schedule = graph_of(version).definition.schedule
    if schedule is None or not schedule.timetable:
        return schedule is not None and catches_up(schedule) and lacks_timetable(version)
    return bool(schedule.start_ms) or not schedule.times_ms


def first_records(definition: Definition, *, paused: bool) -> dict[str, str]:
    """Returns the records that `PutWorkflow` stores with a new workflow that is paused or runs once."""
    once = definition.schedule is not None and definition.schedule.timetable == ONCE
    state = ScheduleState(timing=ONCE if once else "", paused_by=PAUSED_AT_CREATION if paused else "")
    return {SCHEDULE: records.encode(state)} if once or paused else {}


def warnings(state: State, metadata: Metadata, definition: Definition) -> Iterator[str]:
    """Yields a warning if an existing workflow changes to @once, which starts only new ones. Release 0.2 kept no record
    of the one run, so it may have had it."""
    stored = current_version(state, metadata.namespace, metadata.name)
    if stored is not None and definition.schedule is not None and definition.schedule.timetable == ONCE:
        before = graph_of(stored).definition.schedule
        if before is None or before.timetable != ONCE:
            yield f"@once starts only a new workflow; start this one with: cloudlessctl run workflow/{metadata.name}"


def next_due(schedule: Schedule, state: ScheduleState, now_ms: int) -> int | None:
    """Returns the next due time that gets a run, which may be in the past, or None."""
    due_ms: int | None
    if schedule.timetable == ONCE:
        due_ms = None if state.last_due_ms else schedule.start_ms or now_ms - now_ms % 1000
    elif schedule.every_ms:
        due_ms = _next_period(schedule, state, now_ms)
    elif catches_up(schedule):
        due_ms = timetable.next_due(schedule, state.until_ms)
    else:
        due_ms = timetable.next_due(schedule, max(state.until_ms, _given_up_ms(schedule, state, now_ms)))
    return None if due_ms is None or 0 < schedule.end_ms < due_ms else due_ms


def _next_period(schedule: Schedule, state: ScheduleState, now_ms: int) -> int:
    """Returns the next due time of a periodic schedule. A period counts from the last run. After a gap, a data interval
    counts from 1970, and a trigger from now."""
    last_ms = min(state.last_due_ms, state.until_ms)  # a wrong clock has set the cursor back
    due_ms = max(schedule.start_ms, last_ms and last_ms + schedule.every_ms)
    if catches_up(schedule):
        return due_ms
    if schedule.timetable == DATA_INTERVAL:
        return max(due_ms, now_ms - now_ms % schedule.every_ms)
    return due_ms if now_ms - due_ms < min(ON_TIME_MS, schedule.every_ms) else now_ms - now_ms % 1000


def _given_up_ms(schedule: Schedule, state: ScheduleState, now_ms: int) -> int:
    """Returns the time up to which due times get no run without catchup."""
    latest_ms = timetable.last_due(schedule, now_ms)
    if schedule.start_ms or state.last_due_ms or schedule.times_ms or schedule.timetable == DATA_INTERVAL:
        return latest_ms - 1
    gap_ms = (timetable.next_due(replace(schedule, end_ms=0), now_ms) or now_ms) - latest_ms
    return latest_ms - 1 if now_ms - latest_ms <= max(gap_ms // 10, _RECENT_MS) else latest_ms
