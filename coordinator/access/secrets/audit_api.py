"""Serves the RPC of SecretService that lists the audit records of one secret."""

from typing import Final

from cloudless.api.v1 import audit_pb2 as pb
from cloudless.api.v1 import secret_pb2
from cloudless.coordinator.access.audit.queries import Filter
from cloudless.coordinator.rpc.access import administer, in_namespace, namespace_or_default
from cloudless.coordinator.rpc.backend import BaseHandlers, required
from cloudless.coordinator.rpc.method import READ, Method, Servicer
from cloudless.coordinator.rpc.services.audit import page


class SecretAuditLog(BaseHandlers):
    async def GetSecretAuditLog(
        self, request: pb.GetSecretAuditLogRequest, context: object
    ) -> pb.GetSecretAuditLogResponse:
        """Returns a page of the audit records about one secret, within the requested times."""
        wanted = Filter(
            (namespace_or_default(request.namespace),),
            since_ms=request.since_ms,
            until_ms=request.until_ms,
            resource=f"secret/{required(request.name, 'name')}",
        )
        return pb.GetSecretAuditLogResponse(**await page(self._backend, wanted, request))


SERVICER: Final = Servicer(
    secret_pb2.DESCRIPTOR.services_by_name["SecretService"],
    SecretAuditLog,
    (Method("GetSecretAuditLog", administer(in_namespace), READ, "GET /v1/secrets/{name}/audit"),),
)
