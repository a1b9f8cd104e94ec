"""Declares the routes of Camunda 8's REST API, and builds its error body (RFC 9457)."""

from typing import Final

from cloudless.coordinator.rpc.gateway.foreign import ForeignApi, ForeignRoute, Reply
from cloudless.coordinator.workflows.compat.camunda import (
    decisions,
    definitions,
    deployments,
    elements,
    instances,
    jobs,
    tasks,
    variables,
)
from cloudless.coordinator.workflows.compat.camunda.instances import RUNS
from cloudless.coordinator.workflows.compat.camunda.tasks import TASKS
from cloudless.errors import CloudlessError, FailedPrecondition

# Camunda forgets what has ended.
_GONE: Final = frozenset({"RunFinished", "NoIncident", "NotATask"})


def _refusal(error: CloudlessError, status: int, path: str) -> Reply:
    """Returns the error's problem body, mapping failed preconditions to 404 or 409."""
    title = error.grpc_status
    if isinstance(error, FailedPrecondition):
        status, title = (404, "NOT_FOUND") if error.reason in _GONE else (409, "INVALID_STATE")
    elif error.reason == "VariablesTooLarge":  # its clients retry a 429
        status, title = 400, "INVALID_ARGUMENT"
    problem = {"type": "about:blank", "title": title, "status": status, "detail": str(error), "instance": path[:500]}
    return Reply(problem, status, "application/problem+json")


API: Final = ForeignApi(
    "/camunda/{namespace}/v2",
    (
        ForeignRoute("GET", "/topology", "WorkflowService/ListWorkflows", definitions.topology),
        ForeignRoute("POST", "/deployments", "WorkflowService/PutWorkflow", deployments.deploy),
        ForeignRoute("POST", "/process-definitions/search", "WorkflowService/ListWorkflows", definitions.search),
        ForeignRoute("GET", "/process-definitions/{key}", "WorkflowService/GetWorkflowVersion", definitions.get),
        ForeignRoute(
            "GET", "/process-definitions/{key}/form", "WorkflowService/GetWorkflowVersion", definitions.start_form
        ),
        ForeignRoute("GET", "/process-definitions/{key}/xml", "WorkflowService/GetWorkflowVersion", definitions.xml),
        ForeignRoute("POST", "/decision-definitions/evaluation", "ConfigMapService/GetConfigMap", decisions.evaluate),
        ForeignRoute("POST", "/process-instances", RUNS + "StartWorkflowRun", instances.create),
        ForeignRoute("POST", "/process-instances/search", RUNS + "ListWorkflowRuns", instances.search),
        ForeignRoute("GET", "/process-instances/{key}", RUNS + "GetWorkflowRun", instances.get),
        ForeignRoute("POST", "/process-instances/{key}/cancellation", RUNS + "CancelWorkflowRun", instances.cancel),
        ForeignRoute("POST", "/process-instances/{key}/modification", RUNS + "MoveWorkflowRun", instances.modify),
        ForeignRoute("POST", "/element-instances/search", RUNS + "ListWorkflowRuns", elements.search),
        ForeignRoute("GET", "/element-instances/{key}", RUNS + "GetWorkflowRun", elements.get),
        ForeignRoute("POST", "/jobs/search", RUNS + "ListWorkflowRuns", elements.search_jobs),
        ForeignRoute("POST", "/jobs/activation", "WorkerService/PollTasks", jobs.activate),
        ForeignRoute("POST", "/jobs/{key}/completion", "WorkerService/CompleteTask", jobs.complete),
        ForeignRoute("POST", "/jobs/{key}/failure", "WorkerService/FailTask", jobs.fail),
        ForeignRoute("POST", "/jobs/{key}/error", "WorkerService/FailTask", jobs.throw),
        ForeignRoute("PATCH", "/jobs/{key}", "WorkerService/RenewTask", jobs.update),
        ForeignRoute("POST", "/messages/publication", "TriggerService/PublishMessage", jobs.publish),
        ForeignRoute("POST", "/messages/correlation", "TriggerService/CorrelateMessage", jobs.correlate),
        ForeignRoute("POST", "/signals/broadcast", "TriggerService/PublishMessage", jobs.broadcast),
        ForeignRoute("POST", "/user-tasks/search", TASKS + "ListHumanTasks", tasks.search),
        ForeignRoute("GET", "/user-tasks/{key}", TASKS + "GetHumanTask", tasks.get),
        ForeignRoute("GET", "/user-tasks/{key}/form", TASKS + "GetHumanTask", tasks.form),
        ForeignRoute(
            "POST", "/user-tasks/{key}/variables/search", TASKS + "GetHumanTask", tasks.variables, ("truncateValues",)
        ),
        ForeignRoute(
            "POST",
            "/user-tasks/{key}/effective-variables/search",
            TASKS + "GetHumanTask",
            tasks.variables,
            ("truncateValues",),
        ),
        ForeignRoute("POST", "/user-tasks/{key}/assignment", TASKS + "ClaimHumanTask", tasks.assign),
        ForeignRoute("DELETE", "/user-tasks/{key}/assignee", TASKS + "ReleaseHumanTask", tasks.unassign),
        ForeignRoute("POST", "/user-tasks/{key}/completion", TASKS + "CompleteHumanTask", tasks.complete),
        ForeignRoute("POST", "/incidents/search", RUNS + "ListIncidents", instances.search_incidents),
        ForeignRoute("POST", "/incidents/{key}/resolution", RUNS + "ResolveIncident", instances.resolve),
        ForeignRoute(
            "POST", "/variables/search", RUNS + "GetWorkflowRunContext", variables.search, ("truncateValues",)
        ),
        ForeignRoute(
            "PUT", "/element-instances/{key}/variables", RUNS + "SetWorkflowRunVariables", instances.set_variables
        ),
    ),
    _refusal,
    basic_auth=True,
)
