"""Declares the routes below /airflow/{namespace}, and serves those that are about no DAG: login, version and health."""

from typing import Final

from cloudless import __version__
from cloudless.api.v1 import control_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, ForeignApi, ForeignRoute, Reply
from cloudless.coordinator.workflows.compat.airflow import (
    clearing,
    connections,
    dag_runs,
    dags,
    details,
    parameters,
    scheduling,
    settings,
    tasks,
)
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal, refusal
from cloudless.errors import DeadlineExceeded, Unauthenticated, Unavailable

AIRFLOW_VERSION: Final = "3.3.2"  # of the API that these routes follow

_WHO: Final = "UserService/WhoAmI"


async def login(exchange: Exchange) -> Reply:
    """Checks the password as a bearer token, and returns it as the access token, so that no new credential outlives
    it."""
    given = await parameters.body(exchange, {"username": str, "password": str}, required=("username", "password"))
    try:
        await exchange.call(_WHO, control_pb2.WhoAmIRequest(), token=given["password"])
    except Unauthenticated:
        raise Refusal(401, "Invalid credentials") from None
    return Reply({"access_token": given["password"]}, 201, headers={"Cache-Control": "no-store"})


async def version(_: Exchange) -> Reply:
    return Reply({"version": AIRFLOW_VERSION, "git_version": f"cloudless:{__version__}"})


async def health(exchange: Exchange) -> Reply:
    """Reports the database and the scheduler as healthy if a linearizable read succeeds. They stand for the log and its
    leader, and the read needs both."""
    try:
        await exchange.call(_WHO, control_pb2.WhoAmIRequest())
        status = "healthy"
    except Unavailable, DeadlineExceeded:
        status = "unhealthy"
    parts = {"scheduler": status, "triggerer": None, "dag_processor": None}
    others = {name: {"status": state, f"latest_{name}_heartbeat": None} for name, state in parts.items()}
    return Reply({"metadatabase": {"status": status}, **others})


_DAG: Final = "/api/v2/dags/{dag_id}"
_RUN: Final = _DAG + "/dagRuns/{dag_run_id}"
_TASK: Final = _RUN + "/taskInstances/{task_id}"
_READ: Final = "AirflowService/ListDags"
_PAGE: Final = parameters.PAGING
_RUNS: Final = "WorkflowRunService/"

API: Final = ForeignApi(
    "/airflow/{namespace}",
    (
        ForeignRoute("POST", "/auth/token", None, login),
        ForeignRoute("GET", "/api/v2/version", _READ, version),
        ForeignRoute("GET", "/api/v2/monitor/health", _READ, health),
        ForeignRoute(
            "GET", "/api/v2/dags", _READ, dags.list_dags, (*dags.DAGS.names, "tags_match_mode", "exclude_stale")
        ),
        ForeignRoute("GET", _DAG, _READ, dags.get_dag),
        ForeignRoute("PATCH", _DAG, "TriggerService/PauseWorkflow", dags.patch_dag, ("update_mask",)),
        ForeignRoute("DELETE", _DAG, "WorkflowService/DeleteWorkflow", dag_runs.delete_dag),
        ForeignRoute("GET", _DAG + "/details", _READ, details.get_details),
        ForeignRoute("GET", _DAG + "/dagVersions", _READ, details.list_versions, _PAGE),
        ForeignRoute("GET", _DAG + "/dagVersions/{number}", _READ, details.get_version),
        ForeignRoute("GET", "/api/v2/dagTags", _READ, details.list_tags, _PAGE),
        ForeignRoute("GET", "/api/v2/dagStats", _READ, details.get_stats, ("dag_ids",)),
        ForeignRoute("GET", "/api/v2/importErrors", _READ, details.list_import_errors, _PAGE),
        ForeignRoute("GET", "/api/v2/dagWarnings", _READ, details.list_warnings, _PAGE),
        *connections.ROUTES,
        *settings.ROUTES,
        *scheduling.ROUTES,
        ForeignRoute("GET", _DAG + "/tasks", _READ, dags.list_tasks, ("order_by",)),
        ForeignRoute("GET", _DAG + "/tasks/{task_id}", _READ, dags.get_task),
        ForeignRoute("GET", _DAG + "/dagRuns", _READ, dag_runs.list_runs, dag_runs.RUNS.names),
        ForeignRoute("POST", _DAG + "/dagRuns", _RUNS + "StartWorkflowRun", dag_runs.trigger),
        ForeignRoute("GET", _RUN, _READ, dag_runs.get_run),
        ForeignRoute("PATCH", _RUN, _RUNS + "CancelWorkflowRun", dag_runs.patch_run, ("update_mask",)),
        ForeignRoute("DELETE", _RUN, _RUNS + "DeleteWorkflowRun", dag_runs.delete_run),
        ForeignRoute("POST", _RUN + "/clear", _RUNS + "RerunWorkflowRun", clearing.clear_run),
        ForeignRoute("POST", _DAG + "/clearTaskInstances", _RUNS + "RerunWorkflowRun", clearing.clear_instances),
        ForeignRoute("GET", _RUN + "/taskInstances", _READ, tasks.list_instances, tasks.INSTANCES.names),
        ForeignRoute("GET", _TASK, _READ, tasks.get_instance),
        # Logs need the operator role, as those of replicas do.
        ForeignRoute(
            "GET",
            _TASK + "/logs/{try_number}",
            "StepJobService/GetStepLogs",
            tasks.get_log,
            ("full_content", "map_index"),
        ),
        ForeignRoute("GET", _TASK + "/xcomEntries", _READ, tasks.list_xcoms, (*tasks.XCOMS.names, "map_index")),
        ForeignRoute(
            "GET", _TASK + "/xcomEntries/{xcom_key}", _READ, tasks.get_xcom, ("map_index", "deserialize", "stringify")
        ),
    ),
    refusal,
)
