"""Serves ranges of a stored release to a node that needs a further part of it."""

from typing import Final

from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.releases.core import catalog
from cloudless.coordinator.rpc.access import AGENT
from cloudless.coordinator.rpc.backend import BaseHandlers
from cloudless.coordinator.rpc.method import LOCAL, Method, Servicer
from cloudless.errors import InvalidArgument

_RANGE_BYTES_MAX: Final = 2**20


class ReleaseParts(BaseHandlers):
    async def ReadRelease(self, request: pb.ReadReleaseRequest, context: object) -> pb.ReadReleaseResponse:
        wanted = request.range
        if not 0 < wanted.length <= _RANGE_BYTES_MAX:
            raise InvalidArgument(f"a range has 1 to {_RANGE_BYTES_MAX} bytes", reason="BadOffset")
        release = catalog.find(self._backend.state, request.release)
        pieces = self._backend.releases.read(release, wanted.name, offset=wanted.offset, length=wanted.length)
        return pb.ReadReleaseResponse(data=b"".join([piece async for piece in pieces]))


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["SessionService"], ReleaseParts, (Method("ReadRelease", AGENT, LOCAL, None),)
)
