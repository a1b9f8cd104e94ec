"""Implements ProtectionService."""

from typing import Final

from cloudless.api.v1 import protection_pb2 as pb
from cloudless.coordinator.rpc.access import ANY_USER, CLUSTER_ADMIN, in_filter, view_visible
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.coordinator.volumes.protection.state import SetDefaultProtection
from cloudless.coordinator.volumes.protection.unmanaged_api import UnmanagedData


class Protection(UnmanagedData):
    async def GetProtection(self, request: pb.GetProtectionRequest, context: object) -> pb.GetProtectionResponse:
        """Returns whether the fabric's default protection is on, or leaves that unset if undecided."""
        copies = protection_of(self._backend.state).copies
        return pb.GetProtectionResponse() if copies is None else pb.GetProtectionResponse(copies=copies)

    async def PutDefaultProtection(
        self, request: pb.PutDefaultProtectionRequest, context: object
    ) -> pb.PutDefaultProtectionResponse:
        result = await self._backend.write(SetDefaultProtection(request.copies))
        return pb.PutDefaultProtectionResponse(changed=result.changed)


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["ProtectionService"],
        Protection,
        (
            Method("GetProtection", ANY_USER, READ, "GET /v1/protection"),
            Method("ListUnmanagedData", view_visible(in_filter), READ, "GET /v1/unmanaged-data"),
            Method("PutDefaultProtection", CLUSTER_ADMIN, WRITE, "PUT /v1/protection/defaults"),
        ),
    ),
)
