"""Serves the routes of DAGs and their tasks."""

from typing import Any, Final

from cloudless.api.v1 import airflow_pb2, trigger_pb2, workflow_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.airflow import parameters, views
from cloudless.coordinator.workflows.compat.airflow.parameters import Condition, Listing, Query, equal, one_of, patterns
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal
from cloudless.errors import NotFound
from cloudless.resources.workflow.airflow import identity
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.workflow.engine.model import graph
from cloudless.workflow.engine.model.graph import Graph

RUN_STATES: Final = one_of("queued", "running", "success", "failed")
DAGS: Final = Listing(
    equal("tags")
    | equal("owners")
    | equal("paused", parameters.boolean)
    | equal("has_import_errors", parameters.boolean)
    | equal("bundle_name")
    | equal("last_run_state", RUN_STATES, name="last_dag_run_state")
    | patterns("dag_id", "dag_display_name"),
    ("dag_id", "dag_display_name", "next_dagrun", "last_run_state", "last_run_start_date"),
)
TASKS: Final = Listing({}, ("task_id", "task_display_name", "operator_name", "trigger_rule", "retries"))


def name_of(exchange: Exchange) -> str:
    """Returns the name of the workflow of the path's DAG."""
    return workflow_name(exchange.variables["dag_id"])


async def call(exchange: Exchange, rpc: str, request: Any) -> Any:
    """Calls an RPC in the request's namespace, and reports a missing DAG in Airflow's words."""
    request.namespace = exchange.namespace
    try:
        return await exchange.call(rpc, request)
    except NotFound as error:
        if error.reason != "WorkflowNotFound":
            raise
        raise Refusal(404, f"The Dag with ID: `{exchange.variables['dag_id'][:250]}` was not found") from None


async def list_dags(exchange: Exchange) -> Reply:
    """Answers with a filtered, ordered page of DAGs; `exclude_stale` is accepted but has no effect."""
    query = DAGS.read(exchange)
    parameters.single(exchange, "exclude_stale", parameters.boolean, True)  # a stale DAG still runs
    if parameters.single(exchange, "tags_match_mode", one_of("any", "all"), "any") == "all":
        query.conditions.extend([Condition("tags", "eq", [tag]) for tag in exchange.query.getall("tags", [])])
    rows = [
        {
            "dag": dag,
            "dag_id": dag.dag_id,
            "dag_display_name": dag.dag_id,
            "tags": views.tags(dag),
            "owners": dag.author,
            "paused": dag.paused,
            "has_import_errors": False,
            "bundle_name": exchange.namespace,
            "next_dagrun": dag.next_due_ms,
            "last_run_state": dag.last_run_state,
            "last_run_start_date": dag.last_run_started_ms,
        }
        for dag in (await call(exchange, "AirflowService/ListDags", airflow_pb2.ListDagsRequest())).dags
    ]
    page, total = query.page(rows)
    return Reply({"dags": [views.dag(exchange.namespace, row["dag"]) for row in page], "total_entries": total})


async def get_dag(exchange: Exchange) -> Reply:
    request = airflow_pb2.ListDagsRequest(name=name_of(exchange))
    return Reply(views.dag(exchange.namespace, (await call(exchange, "AirflowService/ListDags", request)).dags[0]))


async def patch_dag(exchange: Exchange) -> Reply:
    """Pauses or resumes the DAG's triggers, and replies with the DAG."""
    given = await parameters.body(exchange, {"is_paused": bool}, required=("is_paused",))
    if set(exchange.query.getall("update_mask", [])) - {"is_paused"}:
        raise Refusal(400, "Only `is_paused` field can be updated through the REST API")
    method = "PauseWorkflow" if given["is_paused"] else "ResumeWorkflow"
    request = getattr(trigger_pb2, f"{method}Request")(workflow=name_of(exchange))
    if (await call(exchange, f"TriggerService/{method}", request)).triggers.suspended and not given["is_paused"]:
        raise Refusal(409, "The workflow's manifest sets schedule.suspend; apply it without that to start the schedule")
    return await get_dag(exchange)


async def graph_of(exchange: Exchange, version: int = 0) -> tuple[Graph, str]:
    """Returns the graph and the author of a version of the path's DAG; by default of the current one."""
    request = workflow_pb2.GetWorkflowVersionRequest(name=name_of(exchange), version=version)
    found = (await call(exchange, "WorkflowService/GetWorkflowVersion", request)).version
    return graph.decode(found.graph), found.author


async def _tasks(exchange: Exchange) -> list[views.Body]:
    """Returns the Airflow bodies of all tasks of the DAG in the path."""
    found, author = await graph_of(exchange)
    nodes = (node for members in found.members.values() for node in members)
    return [views.task(found, node, author) for node in nodes if identity.is_task(found, node)]


async def list_tasks(exchange: Exchange) -> Reply:
    order, tasks = TASKS.order(exchange), await _tasks(exchange)
    page, total = Query([], order, len(tasks), 0).page(tasks)
    return Reply({"tasks": page, "total_entries": total})


async def get_task(exchange: Exchange) -> Reply:
    task_id = exchange.variables["task_id"]
    for task in await _tasks(exchange):
        if task["task_id"] == task_id:
            return Reply(task)
    raise Refusal(404, f"Task with id {task_id[:250]} was not found")
