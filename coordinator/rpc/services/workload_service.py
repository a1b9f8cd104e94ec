"""WorkloadService as gRPC registers it: workloads, replicas and their streams."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

import grpc

from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.api.v1.convert import decode, encode
from cloudless.coordinator.rpc.services.admission import Admissions
from cloudless.coordinator.rpc.services.backend import Backend
from cloudless.coordinator.rpc.services.port_forward_cp import Inside
from cloudless.coordinator.rpc.services.rollouts import Rollouts
from cloudless.coordinator.rpc.services.workloads import Update, Workloads

_SERVICE: Final = "cloudless.api.v1.WorkloadService"


class WorkloadService(Workloads, Rollouts, Inside, control_pb2_grpc.WorkloadServiceServicer):
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._admissions = Admissions(backend)


def add_to_server(service: WorkloadService, server: Any) -> None:
    """As generated code does it, but for updates, of which there are the most: gRPC reads and writes them without
    messages in between, which would cost as much as all that the handler does."""
    update = grpc.unary_unary_rpc_method_handler(
        service.UpdateWorkload,
        request_deserializer=_update,
        response_serializer=partial(encode, message_type=control_pb2.UpdateWorkloadResponse),
    )
    # The first that knows a method serves it.
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(_SERVICE, {"UpdateWorkload": update}),))
    generated: Any = control_pb2_grpc
    generated.add_WorkloadServiceServicer_to_server(service, server)


def _update(data: bytes) -> Any:
    """Without data, the message that the HTTP API fills."""
    return decode(data, Update, control_pb2.UpdateWorkloadRequest) if data else control_pb2.UpdateWorkloadRequest()
