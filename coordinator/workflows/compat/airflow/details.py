"""Serves the routes for the details, versions, tags and statistics of DAGs."""

from typing import Any, Final

from cloudless.api.v1 import airflow_pb2, workflow_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.airflow import dags, views
from cloudless.coordinator.workflows.compat.airflow.parameters import LIMIT_MAX, page_of
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal, unsupported
from cloudless.core.spec import MissedRuns
from cloudless.workflow.engine.values import json_values

_UNKNOWN: Final = ("asset_expression", "doc_md", "start_date", "end_date", "is_paused_upon_creation", "default_args")


async def _all_dags(exchange: Exchange) -> list[Any]:
    return list((await dags.call(exchange, "AirflowService/ListDags", airflow_pb2.ListDagsRequest())).dags)


async def _count(exchange: Exchange, dag_id: str, state: str) -> int:
    """Returns the number of a DAG's runs that are in this state."""
    request = airflow_pb2.SearchDagRunsRequest(namespace=exchange.namespace, workflow=dag_id, limit=1)
    request.conditions.add(field="state", operator="eq", texts=[state])
    return int((await exchange.call("AirflowService/SearchDagRuns", request)).total)


async def _versions(exchange: Exchange) -> list[views.Body]:
    """Fetches all versions of the DAG in the path, and returns their bodies by ascending number."""
    dag_id, found = (await dags.get_dag(exchange)).body["dag_id"], []
    request = workflow_pb2.ListWorkflowVersionsRequest(name=dags.name_of(exchange))
    while True:
        page = await dags.call(exchange, "WorkflowService/ListWorkflowVersions", request)
        found += [views.version(dag_id, version, version.created_at_ms) for version in page.versions]
        request.page_token = page.next_page_token
        if not request.page_token:
            return sorted(found, key=lambda entry: entry["version_number"])


async def get_details(exchange: Exchange) -> Reply:
    dag, (graph, _) = (await dags.get_dag(exchange)).body, await dags.graph_of(exchange)
    schedule, schema = graph.definition.schedule, json_values.decode(graph.root.schema or "{}")
    properties = schema.get("properties", {}) if isinstance(schema, dict) else {}
    more = {
        "catchup": schedule is not None and schedule.missed == MissedRuns.RUN_ALL,
        "timezone": (schedule and schedule.time_zone) or "UTC",
        "dag_run_timeout": f"PT{graph.root.timeout_ms // 1000}S" if graph.root.timeout_ms else None,
        "params": {name: {"schema": param} for name, param in properties.items()},
        "concurrency": dag["max_active_tasks"],
        "last_parsed": dag["last_parsed_time"],
        "latest_dag_version": (await _versions(exchange))[-1],
        "active_runs_count": await _count(exchange, dag["dag_id"], "running"),
        "render_template_as_native_obj": False,
    }
    return Reply(dag | more | dict.fromkeys((*_UNKNOWN, "template_search_path")))


async def list_versions(exchange: Exchange) -> Reply:
    return Reply(page_of(exchange, "dag_versions", await _versions(exchange)))


async def get_version(exchange: Exchange) -> Reply:
    number = exchange.variables["number"]
    for version in await _versions(exchange):
        if str(version["version_number"]) == number:
            return Reply(version)
    raise Refusal(404, f"The DAG has no version {number[:20]}")


async def list_tags(exchange: Exchange) -> Reply:
    """Answers with a page of the sorted, distinct tags of all DAGs."""
    return Reply(
        page_of(exchange, "tags", sorted({tag for dag in await _all_dags(exchange) for tag in views.tags(dag)}))
    )


async def get_stats(exchange: Exchange) -> Reply:
    """Replies with the number of runs in each state for each requested DAG."""
    given = exchange.query.getall("dag_ids", [])
    if given and all(len(value) == 1 for value in given):  # airflowctl 0.1.5 sends each character as a value
        given = [*given, "".join(given)]
    wanted = {name for value in given for name in value.split(",")}
    names, found = [dag.dag_id for dag in await _all_dags(exchange) if not wanted or dag.dag_id in wanted], []
    if len(names) > LIMIT_MAX:
        raise unsupported("query", "dag_ids", f"name at most {LIMIT_MAX} DAGs")
    for name in names:
        states = ("queued", "running", "success", "failed")
        stats = [{"state": state, "count": await _count(exchange, name, state)} for state in states]
        found.append({"dag_id": name, "dag_display_name": name, "stats": stats})
    return Reply({"dags": found, "total_entries": len(found)})


async def list_import_errors(exchange: Exchange) -> Reply:
    """Returns an empty list: `apply` prints import errors, and stores no file that has one."""
    return Reply(page_of(exchange, "import_errors", []))


async def list_warnings(exchange: Exchange) -> Reply:
    """Replies with a warning for each setting that changed after its DAG's file was imported."""
    found = [
        {
            **dict.fromkeys(("dag_id", "dag_display_name"), dag.dag_id),
            "warning_type": "runtime varying value",  # clients accept only Airflow's types
            "message": f"{what} changed after the file was imported; run `cloudlessctl workflow reimport {dag.name}`",
            "timestamp": views.time(dag.updated_at_ms),
        }
        for dag in await _all_dags(exchange)
        for what in dag.stale_settings
    ]
    return Reply(page_of(exchange, "dag_warnings", found))
