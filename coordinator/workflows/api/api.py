"""Declares the RPCs of runs and tasks."""

from typing import Final

from cloudless.api.v1 import run_pb2, task_pb2, visit_pb2
from cloudless.coordinator.rpc import access
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.workflows.api.run_api import RunService
from cloudless.coordinator.workflows.api.task_api import HumanTaskService, WorkerService
from cloudless.coordinator.workflows.api.task_link_api import ApprovalLinks
from cloudless.coordinator.workflows.api.visit_api import StepVisitService

_VIEW: Final = access.view(access.in_namespace)
_LIST: Final = access.view_visible(access.in_filter)
_OPERATE: Final = access.operate(access.in_namespace)
_ANSWER: Final = access.answer_tasks(access.in_namespace)
_RUN: Final = "/v1/executions/{id}"
_TASK: Final = "/v1/executions/{run_id}"

SERVICERS: Final = (
    Servicer(
        run_pb2.DESCRIPTOR.services_by_name["WorkflowRunService"],
        RunService,
        (
            Method("StartWorkflowRun", _OPERATE, WRITE, "POST /v1/executions", http_status=202),
            Method("GetWorkflowRun", _VIEW, READ, f"GET {_RUN}"),
            Method("ListWorkflowRuns", _LIST, READ, "GET /v1/executions"),
            Method("WatchWorkflowRun", _VIEW, READ, f"GET {_RUN}:watch"),
            Method("ListWorkflowRunHistory", _VIEW, READ, f"GET {_RUN}/history"),
            Method("GetWorkflowRunContext", _VIEW, READ, f"GET {_RUN}/context"),
            Method("CancelWorkflowRun", _OPERATE, WRITE, f"POST {_RUN}/cancel"),
            Method("MigrateWorkflowRun", _OPERATE, WRITE, f"POST {_RUN}/migrate"),
            Method("RerunWorkflowRun", _OPERATE, WRITE, f"POST {_RUN}/rerun"),
            Method("DeleteWorkflowRun", _OPERATE, WRITE, f"DELETE {_RUN}"),
            Method("ListIncidents", _LIST, READ, "GET /v1/incidents"),
            Method("ResolveIncident", _OPERATE, WRITE, f"POST {_RUN}/resolve"),
            Method("SetWorkflowRunVariables", _OPERATE, WRITE, f"POST {_RUN}/variables"),
            Method("MoveWorkflowRun", _OPERATE, WRITE, f"POST {_RUN}/move"),
        ),
    ),
    # `people` decides who may act on a task: any role may, if the task names them.
    Servicer(
        task_pb2.DESCRIPTOR.services_by_name["HumanTaskService"],
        HumanTaskService,
        (
            Method(
                "ListHumanTasks", access.answer_tasks(access.in_filter, access.Scope.VISIBLE), READ, "GET /v1/tasks"
            ),
            Method("GetHumanTask", _ANSWER, READ, f"GET {_TASK}/task"),
            Method("ClaimHumanTask", _ANSWER, WRITE, f"POST {_TASK}/claim"),
            Method("ReleaseHumanTask", _ANSWER, WRITE, f"POST {_TASK}/release"),
            Method("CompleteHumanTask", _ANSWER, WRITE, f"POST {_TASK}/resume"),
            Method("DecideHumanTask", _ANSWER, WRITE, f"POST {_TASK}/decide"),
        ),
    ),
    # Browsers reach these through the console's own routes.
    Servicer(
        task_pb2.DESCRIPTOR.services_by_name["HumanTaskService"],
        ApprovalLinks,
        (
            Method("InspectApprovalLink", access.LOGIN, READ, None),
            Method("DecideByApprovalLink", access.LOGIN, READ, None, audit=Audit.CALLS),
        ),
    ),
    Servicer(
        visit_pb2.DESCRIPTOR.services_by_name["StepVisitService"],
        StepVisitService,
        (Method("ListStepVisits", _ANSWER, READ, "GET /v1/step-visits"),),
    ),
    # These are too frequent for the audit log. The run's history names the caller of each result.
    Servicer(
        task_pb2.DESCRIPTOR.services_by_name["WorkerService"],
        WorkerService,
        tuple(
            Method(name, _OPERATE, WRITE, f"POST /v1/tasks:{verb}", audit=Audit.DENIALS, at_most_once=verb == "poll")
            for name, verb in (
                ("PollTasks", "poll"),
                ("RenewTask", "renew"),
                ("CompleteTask", "complete"),
                ("FailTask", "fail"),
            )
        ),
    ),
)
