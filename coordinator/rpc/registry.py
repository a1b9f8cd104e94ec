"""Collects every RPC, from `services` and from the `api` module of each subsystem's packages."""

from collections.abc import AsyncIterator, Mapping
from typing import Final

from grpc_health.v1 import health_pb2
from grpc_health.v1.health import aio as health
from grpc_reflection.v1alpha import reflection, reflection_pb2

from cloudless.coordinator.core import subsystems
from cloudless.coordinator.rpc import access
from cloudless.coordinator.rpc.method import LOCAL, Method, Servicer
from cloudless.coordinator.rpc.services import (
    audit,
    authority,
    backup_status,
    can_i,
    cluster,
    enrollment,
    events,
    members,
    nodes,
    planning,
    problems,
    published_console,
    release_parts,
    sessions,
    tokens,
    usage_history,
    users,
)
from cloudless.coordinator.rpc.services.image import held_images, images, imported_images
from cloudless.coordinator.rpc.services.workload import workload_service

_BUILT_IN: Final = (
    authority,
    sessions,
    tokens,
    nodes,
    workload_service,
    planning,
    held_images,
    imported_images,
    release_parts,
    images,
    users,
    events,
    cluster,
    members,
    usage_history,
)


class _Reflection:
    """Creates the library's servicer for each call, so that its module is loaded only if a client uses it."""

    async def ServerReflectionInfo(self, requests: object, context: object) -> AsyncIterator[object]:  # noqa: N802
        servicer = reflection.aio.ReflectionServicer({other.service.full_name for other in SERVICERS})
        async for response in servicer.ServerReflectionInfo(requests, context):
            yield response


HEALTH: Final = Servicer(
    health_pb2.DESCRIPTOR.services_by_name["Health"],
    lambda backend: health.HealthServicer(),
    (Method("Check", access.ANY_CALLER, LOCAL, None), Method("Watch", access.ANY_CALLER, LOCAL, None)),
)
_REFLECTION: Final[Servicer] = Servicer(
    reflection_pb2.DESCRIPTOR.services_by_name["ServerReflection"],
    lambda backend: _Reflection(),
    (Method("ServerReflectionInfo", access.ANY_USER, LOCAL, None),),
)

# On the API listener, which requires a client certificate or a bearer token, except for `access.LOGIN`.
SERVICERS: Final[tuple[Servicer, ...]] = (
    *(module.SERVICER for module in _BUILT_IN),
    *(servicer for module in subsystems.load("api") for servicer in module.SERVICERS),
    can_i.servicer(lambda: METHODS),
    problems.servicer(lambda: SERVICERS),
    backup_status.servicer(lambda: SERVICERS),
    audit.SERVICER,
    published_console.SERVICER,
    HEALTH,
    _REFLECTION,
)
METHODS: Final[Mapping[str, Method]] = {
    path: method for servicer in SERVICERS for path, method in servicer.by_path.items()
}

# On the enrollment listener, which requires none. Health has no Watch there: it would let unauthenticated clients hold
# calls open indefinitely.
ENROLLMENT: Final = enrollment.SERVICER
OPEN_HEALTH: Final = Servicer(HEALTH.service, HEALTH.create, (Method("Check", access.OPEN, LOCAL, None),))
OPEN_METHODS: Final[Mapping[str, Method]] = ENROLLMENT.by_path | OPEN_HEALTH.by_path
