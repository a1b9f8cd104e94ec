"""Serves ObjectService to S3 gateways."""

from collections.abc import Awaitable, Callable
from typing import Final

from cloudless.api.v1 import object_pb2
from cloudless.coordinator.rpc import access
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.storage.objects.service import Caller, ObjectStore

_READS: Final = ("GetObject", "ListExtents", "ListObjects", "ListParts", "ListUploads")
_WRITES: Final = ("PutObject", "TagObject", "DeleteObjects", "CreateUpload", "PutPart", "CompleteUpload", "AbortUpload")


class ObjectServicer:
    def __init__(self, backend: Backend) -> None:
        """Installs a gRPC handler for each read and write RPC of a new ObjectStore."""
        objects = ObjectStore(backend.store)
        for name in (*_READS, *_WRITES):
            setattr(self, name, _handler(getattr(objects, name)))


def _handler(method: Callable[[Caller, object], Awaitable[object]]) -> Callable[[object, object], Awaitable[object]]:
    """Wraps the method as an RPC handler that passes the current call's `Caller` to it."""

    async def handle(request: object, context: object) -> object:
        call = current()
        return await method(Caller(call.caller.name, call.request_id, call.sent_s), request)

    return handle


# Requests for objects are data traffic, which would drown the audit log's record of changes to the fabric.
SERVICERS: Final = (
    Servicer(
        object_pb2.DESCRIPTOR.services_by_name["ObjectService"],
        ObjectServicer,
        (
            *(Method(name, access.AGENT, READ, None, own_barrier=True) for name in _READS),
            *(Method(name, access.AGENT, WRITE, None, audit=Audit.DENIALS) for name in _WRITES),
        ),
    ),
)
