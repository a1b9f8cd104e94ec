"""Assembles WorkloadService from its mixins and declares its RPCs."""

from functools import partial
from typing import Any, Final

from cloudless.api.v1 import control_pb2
from cloudless.api.v1.convert import decode, encode
from cloudless.coordinator.rpc.access import (
    in_metadata,
    in_namespace,
    in_options,
    in_start,
    in_workloads,
    operate,
    view,
    view_visible,
)
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.rpc.request_reading import SMALL_BYTES
from cloudless.coordinator.rpc.services.workload.admission import Admissions
from cloudless.coordinator.rpc.services.workload.port_forward_cp import ReplicaAccess
from cloudless.coordinator.rpc.services.workload.rollouts import Rollouts
from cloudless.coordinator.rpc.services.workload.stops import Stops
from cloudless.coordinator.rpc.services.workload.workloads import Update, Workloads


class WorkloadService(Workloads, Rollouts, Stops, ReplicaAccess):
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._admissions = Admissions(backend)


def _decode_update(data: bytes) -> Any:
    """Decodes an UpdateWorkloadRequest. Updates are the most frequent write, and building their protobuf message costs
    as much as the handler. Without data, returns the empty message that the HTTP gateway fills. A large request is
    converted later, once its caller is authorised."""
    if 0 < len(data) <= SMALL_BYTES:
        return decode(data, Update, control_pb2.UpdateWorkloadRequest)
    return control_pb2.UpdateWorkloadRequest.FromString(data)


SERVICER: Final = Servicer(
    control_pb2.DESCRIPTOR.services_by_name["WorkloadService"],
    WorkloadService,
    (
        Method("CreateWorkload", operate(in_metadata), WRITE, "POST /v1/workloads"),
        Method(
            "UpdateWorkload",
            operate(in_metadata),
            WRITE,
            "PUT /v1/workloads/{name}",
            decode=_decode_update,
            encode=partial(encode, message_type=control_pb2.UpdateWorkloadResponse),
        ),
        Method("ApplyWorkloads", operate(in_workloads), WRITE, "POST /v1/workloads:apply"),
        Method("DeleteWorkload", operate(in_namespace), WRITE, "DELETE /v1/workloads/{name}"),
        Method("ScaleWorkload", operate(in_namespace), WRITE, "POST /v1/workloads/{name}:scale"),
        Method("RestartWorkload", operate(in_namespace), WRITE, "POST /v1/workloads/{name}:restart"),
        Method("StopWorkloads", operate(in_namespace), WRITE, "POST /v1/workloads:stop"),
        Method("StartWorkloads", operate(in_namespace), WRITE, "POST /v1/workloads:start"),
        Method("PauseWorkloads", operate(in_namespace), WRITE, "POST /v1/workloads:pause"),
        Method("ControlRollout", operate(in_namespace), WRITE, "POST /v1/workloads/{name}:rollout"),
        Method("StartRun", operate(in_namespace), WRITE, "POST /v1/workloads/{name}:run"),
        Method("ListRevisions", view(in_namespace), READ, "GET /v1/workloads/{name}/revisions"),
        Method("GetWorkload", view(in_namespace), READ, "GET /v1/workloads/{name}"),
        Method("ListWorkloads", view_visible(in_options), READ, "GET /v1/workloads"),
        Method("WatchWorkloads", view_visible(in_options), READ, "GET /v1/workloads:watch"),
        Method("GetReplica", view(in_namespace), READ, "GET /v1/replicas/{id}"),
        Method("DeleteReplica", operate(in_namespace), WRITE, "DELETE /v1/replicas/{id}"),
        Method("ListReplicas", view_visible(in_options), READ, "GET /v1/replicas"),
        Method("WatchReplicas", view_visible(in_options), READ, "GET /v1/replicas:watch"),
        # Output and processes of a replica may reveal secrets, so viewers have no access.
        Method(
            "Logs",
            operate(in_namespace),
            READ,
            "GET /v1/replicas/{replica_id}/logs",
            http_content_type="text/plain; charset=utf-8",
            http_defaults={"tailLines": "-1"},
        ),
        Method("ListProcesses", operate(in_namespace), READ, "GET /v1/workloads/{workload}/processes"),
        Method("Exec", operate(in_start), READ, None, audit=Audit.CALLS),
        Method("PortForward", operate(in_start), READ, None, audit=Audit.CALLS),
        Method("Copy", operate(in_start), READ, None, audit=Audit.CALLS),
        Method("GetUsage", view_visible(in_options), READ, "GET /v1/usage"),
    ),
)
