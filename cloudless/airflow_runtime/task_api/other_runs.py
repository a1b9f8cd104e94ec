"""Answers the task runner's requests about other runs and assets. A function has the name of its request."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from typing import Any

import structlog
from airflow.sdk.exceptions import ErrorType
from airflow.sdk.execution_time import comms

from .. import dates, fabric

EVENT_RUNS_MAX = 20  # of each producer
_DATES_PER_SEARCH = 50


def _time(time_ms: int) -> datetime | None:
    return datetime.fromtimestamp(time_ms / 1000, UTC) if time_ms else None


def _selected(request: Any, own: Any) -> list[Any]:
    """Returns the runs that the request names by id or logical date. `own` is the task's supervisor. Airflow has one
    run for a logical date, so a newer one replaces the others."""
    field, times = "logical_time", list(request.logical_dates or ())
    if times and _lacks_timetable(request.dag_id):
        text = f"release 0.2 has stored DAG {request.dag_id}: apply it again, unless its schedule is that of this DAG"
        structlog.get_logger(logger_name="task").warning(text)
        field, times = "logical_date", [date + (own.run.run_after - own.run.logical_date) for date in times]
    newest = {}
    for at in range(0, len(times) or 1, _DATES_PER_SEARCH):
        dated = field, "eq", times[at : at + _DATES_PER_SEARCH]
        for run in reversed(fabric.runs(request.dag_id, ("run_id", "eq", request.run_ids), dated)):
            newest[run.logical_date_ms if times else run.run_id] = run
    return list(newest.values())


def _lacks_timetable(dag_id: str) -> bool:
    """Returns the fabric's `lacks_timetable` flag of the DAG, or False if it is not listed."""
    try:
        return bool(fabric.call("Airflow", "ListDags", name=dag_id).dags[0].lacks_timetable)
    except LookupError:
        return False


def dag_of(item: Any) -> Any:
    """Returns the DAG of a request or a run. Raises LookupError."""
    return fabric.call("Airflow", "ListDags", name=item.dag_id).dags[0]


def _instances(request: Any, run: Any) -> list[Any]:
    """Returns a run's task instances that match the request's tasks, group and map index."""
    found, prefix = fabric.instances(run), f"{request.task_group_id}." if request.task_group_id else ""
    if prefix and not any(ti.task_id.startswith(prefix) for ti in found):
        raise LookupError(f"DAG {request.dag_id} has no task group {request.task_group_id}")
    return [
        ti
        for ti in found
        if ti.task_id in (request.task_ids or (ti.task_id,))
        and ti.task_id.startswith(prefix)
        and request.map_index in (None, ti.map_index)
    ]


def get_ti_count(request: Any, own: Any) -> object:
    found = [ti for run in _selected(request, own) for ti in _instances(request, run)]
    return comms.TICount(count=sum(not request.states or ti.state in request.states for ti in found))


def get_task_states(request: Any, own: Any) -> object:
    """Returns the states of the selected task instances, by run id and then by task and map index."""
    states = {
        run.run_id: {
            ti.task_id + (f"_{ti.map_index}" if ti.map_index >= 0 else ""): ti.state or None
            for ti in _instances(request, run)
        }
        for run in _selected(request, own)
    }
    return comms.TaskStatesResult(task_states=states)


def get_dr_count(request: Any, own: Any) -> object:
    if not (request.logical_dates or request.run_ids):
        return comms.DRCount(count=len(fabric.runs(request.dag_id, ("state", "eq", request.states))))
    return comms.DRCount(
        count=sum(not request.states or run.state in request.states for run in _selected(request, own))
    )


def get_dag_run_state(request: Any, _: Any) -> object:
    found = fabric.call("Airflow", "SearchDagRuns", workflow=request.dag_id, run_id=request.run_id, limit=1)
    return comms.DagRunStateResult(state=found.runs[0].state)


def get_dag(request: Any, _: Any) -> Any:
    dag = dag_of(request)
    unknown = dict.fromkeys(("bundle_name", "bundle_version", "relative_fileloc"))
    known = {"is_paused": dag.paused, "owners": dag.author, "next_dagrun": _time(dag.next_logical_date_ms)}
    return comms.DagResult(dag_id=request.dag_id, tags=sorted(dag.labels), **known, **unknown)


def trigger_dag_run(request: Any, own: Any) -> Any:
    """Starts a run of a DAG; if it exists, reruns it when requested, or returns an error response."""
    dag = dag_of(request)
    date_ms = fabric.milliseconds(request.logical_date) if request.logical_date else None
    given = {"key": request.run_id, "date_ms": date_ms, "input_json": json.dumps(request.conf or {})}
    if not own.given.get("airflow2"):  # which took the data interval from the logical date
        given["run_after_ms"] = fabric.milliseconds(request.run_after or datetime.now(UTC))
    started = fabric.call("WorkflowRun", "StartWorkflowRun", workflow=dag.name, by_task=True, **given)
    if not started.created and not request.reset_dag_run:
        return comms.ErrorResponse(error=ErrorType.DAGRUN_ALREADY_EXISTS)
    if not started.created:
        steps = sorted({ti.step for ti in fabric.instances(started)})
        fabric.call("WorkflowRun", "RerunWorkflowRun", id=started.run.id, steps=steps)
    return comms.OKResponse(ok=True)


def earlier(own: Any, *conditions: Any, limit: int = 1) -> list[Any]:
    """Returns the DAG's runs before the task's own, newest first. Runs without a date count only for another such
    run."""
    dated = "logicalDate" in own.given["run"] or own.run.run_type in ("scheduled", "backfill")
    field = "logical_time" if dated else "order_time"
    return fabric.runs(
        own.run.dag_id, (field, "lt", [own.run.logical_date]), *conditions, order=f"-{field}", limit=limit
    )


def _dag_run(found: Any, own: Any) -> Any:
    """Converts a run that the fabric has listed into Airflow's DagRun."""
    run = found.run
    times = {"start_date": _time(run.started_ms), "end_date": _time(run.ended_ms)}
    stored = (run.logical_date_ms, run.interval_start_ms, run.interval_end_ms) if run.logical_date_ms else ()
    time, dated = _time(run.date_ms), tuple(map(_time, stored))
    return dates.dag_run(own.dag, found.run_id, found.run_type, time, dated, state=found.state, **times)


def get_previous_dag_run(request: Any, own: Any) -> object:
    found = earlier(own, ("state", "eq", [request.state] if request.state else []))
    return comms.PreviousDagRunResult(dag_run=_dag_run(found[0], own) if found else None)


def get_prev_successful_dag_run(_: Any, own: Any) -> object:
    """Returns the data interval, start and end of the previous successful run; empty without one."""
    found, names = (
        earlier(own, ("state", "eq", ["success"])),
        {"data_interval_start", "data_interval_end", "start_date", "end_date"},
    )
    return comms.PrevSuccessfulDagRunResult(**(_dag_run(found[0], own).model_dump(include=names) if found else {}))


def asset_events(own: Any, runs_max: int = EVENT_RUNS_MAX) -> list[dict[str, Any]]:
    """Returns the events in the outputs of the tasks that produce the task's inlets or its DAG's triggers, oldest
    first."""
    found = [
        {"source_dag_id": dag_id, "source_task_id": task_id, "source_run_id": run.run_id, "source_map_index": index}
        | event
        | ({"receipt": output["receipt"]} if "receipt" in output else {})
        for dag_id, task_id in own.given.get("producers", ())
        for run in fabric.runs(dag_id, limit=runs_max)
        for index, output in fabric.outputs(run.run.id, task_id).items()
        for event in output.get("events", ())
    ]
    return sorted(found, key=lambda event: event["timestamp"])


def shown(event: dict[str, Any]) -> dict[str, Any]:
    """Returns the event with only the fields that Airflow has."""
    return {name: value for name, value in event.items() if name != "receipt"}


def triggering_events(own: Any) -> list[dict[str, Any]]:
    """Returns the last event of each asset, or of each partition that has started the run."""
    sources = own.given["conf"].get("partitionSources", {}) if own.run.partition_key and own.given["conf"] else {}
    wanted = {(uri, key) for uri, keys in sources.items() for key in keys}
    events = asset_events(own, len(wanted) + EVENT_RUNS_MAX if wanted else 3)
    latest = {(event["asset"]["uri"], event.get("partition_key")): event for event in events}
    return [event for at, event in latest.items() if at in wanted or not (wanted or at[1])]


def _events(request: Any, events: list[dict[str, Any]]) -> Any:
    """Returns the answer with the events in the request's time range, order and limit."""
    found: list[dict[str, Any]] = [
        event | {"id": fabric.milliseconds(at), "asset": event["asset"] | {"group": "asset"}, "created_dagruns": []}
        for event in map(shown, events)
        if (at := datetime.fromisoformat(event["timestamp"])) and (request.after or at) <= at <= (request.before or at)
    ]
    return comms.AssetEventsResult(asset_events=found[:: 1 if request.ascending else -1][: request.limit])


def get_asset_event_by_asset(request: Any, own: Any) -> object:
    wanted = {name: value for name in ("name", "uri") if (value := getattr(request, name))}
    return _events(request, [event for event in asset_events(own) if wanted.items() <= event["asset"].items()])


def get_asset_event_by_asset_alias(request: Any, own: Any) -> object:
    alias = {"name": request.alias_name}
    return _events(request, [event for event in asset_events(own) if alias in event["source_aliases"]])
