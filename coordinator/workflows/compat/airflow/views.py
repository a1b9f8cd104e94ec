"""Builds the response bodies. A field for something that workflows do not have is null, or has Airflow's default."""

import uuid
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Final

from cloudless.resources.workflow.airflow import identity
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import Graph, Node, Trigger
from cloudless.workflow.engine.values import json_values
from cloudless.workflow.expressions.iso8601 import EPOCH

if TYPE_CHECKING:
    from cloudless.api.v1 import airflow_pb2, run_pb2

Body = dict[str, Any]

_TRIGGER_RULES: Final = {
    Trigger.ALL_SUCCEEDED: "all_success",
    Trigger.ALL_DONE: "all_done",
    Trigger.ALL_FAILED: "all_failed",
    Trigger.ONE_SUCCEEDED: "one_success",
    Trigger.ONE_FAILED: "one_failed",
    Trigger.NONE_FAILED: "none_failed",
    Trigger.NONE_SKIPPED: "none_skipped",
    Trigger.NONE_FAILED_ONE_SUCCEEDED: "none_failed_min_one_success",
    Trigger.ALL_SKIPPED: "all_skipped",
    Trigger.ONE_DONE: "one_done",
    Trigger.ALL_DONE_ONE_SUCCEEDED: "all_done_min_one_success",
    Trigger.ALWAYS: "always",
}
_TRIGGERED_BY: Final = {
    "scheduled": "timetable",
    "backfill": "backfill",
    "operator_triggered": "operator",
    "asset_triggered": "asset",
    "manual": "rest_api",
}
NO_CURSORS: Final = dict.fromkeys(("total_entries_limit", "next_cursor", "previous_cursor"))


def time(time_ms: int | None) -> str | None:
    """Formats epoch milliseconds as an ISO 8601 UTC time ending in `Z`, or returns None for None."""
    return None if time_ms is None else (EPOCH + timedelta(milliseconds=time_ms)).isoformat().replace("+00:00", "Z")


def duration_ms(task: airflow_pb2.TaskInstance) -> int | None:
    """Returns the time from the start to the end, or None unless both are set."""
    return task.ended_ms - task.started_ms if task.ended_ms and task.started_ms else None


def _times(task: Any) -> Body:
    """Returns `start_date`, `end_date` and `duration` in seconds, each None if it is unknown."""
    took_ms = duration_ms(task)
    start, end = time(task.started_ms or None), time(task.ended_ms or None)
    return {"start_date": start, "end_date": end, "duration": None if took_ms is None else took_ms / 1000}


def _names(dag_id: str) -> Body:
    return {"dag_id": dag_id, "dag_display_name": dag_id}


def tags(dag: airflow_pb2.Dag) -> list[str]:
    """Returns the DAG's labels as sorted tags: `name=value`, or just the name if the value is empty."""
    return [f"{name}={value}" if value else name for name, value in sorted(dag.labels.items())]


def dag(namespace: str, found: airflow_pb2.Dag) -> Body:
    path, due = f"workflow/{namespace}/{found.name}", time(found.next_due_ms or None)
    return {
        **_names(found.dag_id),
        "is_paused": found.paused,
        "is_stale": bool(found.stale_settings),
        "last_parsed_time": time(found.updated_at_ms),
        "bundle_name": namespace,
        "fileloc": found.file or path,
        "relative_fileloc": found.file.removeprefix("dags/") or found.name,
        "file_token": path,
        "description": found.description or None,
        "timetable_summary": found.cron or None,
        "timetable_description": f"{found.cron} ({found.time_zone or 'UTC'})"
        if found.cron
        else "Never, external triggers only",
        "timetable_partitioned": False,
        "timetable_periodic": bool(found.cron),
        "is_backfillable": bool(found.cron),
        "tags": [{"name": name, **_names(found.dag_id)} for name in tags(found)],
        "max_active_tasks": found.max_active_jobs or limits.TOKENS_MAX,
        "max_active_runs": found.max_active_runs or None,
        "max_consecutive_failed_dag_runs": found.pause_after_failures,
        "has_task_concurrency_limits": False,
        "has_import_errors": False,
        "owners": [found.author],
        "next_dagrun_logical_date": time(found.next_logical_date_ms or None),
        "next_dagrun_data_interval_start": time(found.next_interval_start_ms or None),
        "next_dagrun_data_interval_end": time(found.next_interval_end_ms or None),
        "next_dagrun_run_after": due,
        "allowed_run_types": list(found.allowed_run_types) or None,
        **dict.fromkeys(("last_parse_duration", "last_expired", "bundle_version")),
    }


def _delta(duration_ms: int) -> Body:
    """Returns the duration as Airflow's serialized TimeDelta object."""
    delta = timedelta(milliseconds=duration_ms)
    return {"__type": "TimeDelta", "days": delta.days, "seconds": delta.seconds, "microseconds": delta.microseconds}


def downstream(graph: Graph, node: Node) -> list[str]:
    """Returns the sorted ids of the nodes that directly follow or depend on the node."""
    return sorted({*node.targets, *(dependent.id for dependent in graph.dependents.get(node.id, ()))})


def task(graph: Graph, node: Node, owner: str) -> Body:
    retry, after = node.retry, [graph.nodes[name] for name in downstream(graph, node)]
    after = [graph.nodes.get(identity.owner(step), step) for step in after]
    return {
        "task_id": identity.task_id(node),
        "task_display_name": identity.stated(node, "task") or node.name or node.id,
        "owner": owner,
        "operator_name": identity.stated(node, "operator") or node.element or node.kind.value,
        "trigger_rule": _TRIGGER_RULES[node.trigger],
        "depends_on_past": bool(identity.stated(node, "past")),
        "wait_for_downstream": identity.stated(node, "past") == "downstream",
        "start_date": time(int(identity.stated(node, "startMs") or 0) or None),
        "end_date": time(int(identity.stated(node, "endMs") or 0) or None),
        "retries": float(retry.max_retries),
        "retry_delay": _delta(retry.delay_ms),
        "retry_exponential_backoff": retry.factor_percent / 100 if retry.max_retries else 0.0,
        "execution_timeout": _delta(node.timeout_ms) if node.timeout_ms else None,
        "downstream_task_ids": [identity.task_id(step) for step in after if identity.is_task(graph, step)],
        "is_mapped": node.each is not None,
        "queue": "default",
        "pool": "default_pool",
        "pool_slots": 1.0,
        "priority_weight": 1.0,
        "weight_rule": "absolute",
        "template_fields": [],
        "params": {},
        "extra_links": [],
        **dict.fromkeys(("ui_color", "ui_fgcolor", "doc_md", "class_ref")),
    }


def logical_date_ms(found: airflow_pb2.DagRun) -> int | None:
    return found.logical_date_ms if found.HasField("logical_date_ms") else None


def run_after_ms(found: airflow_pb2.DagRun) -> int:
    """Returns the date of a scheduled or backfill run, and the creation time of any other."""
    return int(found.run.date_ms if found.run_type in ("scheduled", "backfill") else found.run.created_ms)


def _dates(found: Any) -> Body:
    """Returns the `logical_date` and `run_after` fields of a DAG run."""
    return {"logical_date": time(logical_date_ms(found)), "run_after": time(run_after_ms(found))}


def _version(found: airflow_pb2.DagRun) -> Body:
    return version(found.dag_id, found.run, found.version_created_ms)


def version(dag_id: str, run: run_pb2.WorkflowRun, created_ms: int) -> Body:
    """Returns the body of a DAG version. `run` is a run of the version, or the version itself."""
    return {
        **_names(dag_id),
        "id": str(uuid.UUID(int=run.version, version=4)),
        "version_number": run.generation,
        "created_at": time(created_ms),
        "bundle_name": run.namespace,
        "bundle_version": None,
        "bundle_url": None,
    }


def dag_run(found: airflow_pb2.DagRun) -> Body:
    run, dates = found.run, _dates(found)
    given = json_values.decode(run.input_json or json_values.NULL)
    partition = given.get("partitionKey") if isinstance(given, dict) else None
    return {
        **_names(found.dag_id),
        **dates,
        **_times(run),
        "dag_run_id": found.run_id,
        "queued_at": time(run.created_ms),
        "data_interval_start": time(run.interval_start_ms or logical_date_ms(found)),
        "data_interval_end": time(run.interval_end_ms or logical_date_ms(found)),
        "run_type": found.run_type,
        "state": found.state,
        "triggered_by": _TRIGGERED_BY[found.run_type],
        "triggering_user_name": None if found.run_type == "scheduled" else run.actor,
        "conf": given if isinstance(given, dict) else {} if given is None else {"input": given},
        "dag_versions": [_version(found)],
        "partition_key": None if partition is None else str(partition),
        **dict.fromkeys(("last_scheduling_decision", "note", "bundle_version", "partition_date")),
    }


def instance(found: airflow_pb2.DagRun, task: airflow_pb2.TaskInstance) -> Body:
    began = time(task.started_ms) if task.started_ms and task.try_number else None
    return {
        **_names(found.dag_id),
        **_dates(found),
        **_times(task),
        "id": str(uuid.uuid5(uuid.UUID(found.run.uid), f"{task.step}/{task.map_index}")),
        "task_id": task.task_id,
        "task_display_name": task.name or task.step,
        "dag_run_id": found.run_id,
        "map_index": task.map_index,
        "rendered_map_index": None if task.map_index < 0 else str(task.map_index),
        "state": task.state or None,
        "try_number": task.try_number,
        "max_tries": task.max_tries,
        "hostname": task.holder,
        "operator": task.type,
        "operator_name": task.type,
        "queued_when": began,
        "scheduled_when": began,
        "queue": "default",
        "pool": "default_pool",
        "pool_slots": 1,
        "priority_weight": 1,
        "executor_config": "{}",
        "rendered_fields": {},
        "dag_version": _version(found),
        **dict.fromkeys(("unixname", "pid", "executor", "note", "trigger", "triggerer_job")),
    }


def xcom(found: airflow_pb2.DagRun, task: airflow_pb2.TaskInstance, key: str) -> Body:
    """Returns Airflow's body for an XCom entry, without its value."""
    return {
        **_names(found.dag_id),
        **_dates(found),
        "key": key,
        "timestamp": time(task.ended_ms),
        "map_index": task.map_index,
        "task_id": task.task_id,
        "task_display_name": task.name or task.step,
        "run_id": found.run_id,
    }
