"""Implements GenerationService."""

from typing import Final

from cloudless.api.v1 import generation_pb2 as pb
from cloudless.coordinator.rpc.access import CLUSTER_ADMIN, in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.backend import BaseHandlers, refuse_violations, required
from cloudless.coordinator.rpc.method import WRITE, Method, Servicer
from cloudless.coordinator.volumes.core.inventory import holds_data, volumes_on
from cloudless.coordinator.volumes.generations.state import AcceptOlderState
from cloudless.core.rules.validation import validate_metadata, validate_name
from cloudless.core.spec import Metadata
from cloudless.errors import FailedPrecondition
from cloudless.resources.volume.model import is_external


class Generations(BaseHandlers):
    async def AcceptOlderNode(self, request: pb.AcceptOlderNodeRequest, context: object) -> pb.AcceptOlderNodeResponse:
        """Accepts a node's older disk, unless the node is connected, and returns its affected volumes."""
        backend = self._backend
        refuse_violations(validate_name(required(request.id, "id"), "id"))
        await backend.store.read_barrier()
        if not backend.remembers():
            backend.dry_run(AcceptOlderState(request.id))
            if request.id in backend.hub.connected():
                raise FailedPrecondition(
                    f"node {request.id} is connected from a device that has its newer disk",
                    reason="IdentityInUse",
                    remedy="switch that device off first, or make the other one a new node with "
                    "`cloudlessctl machine add HOST --name NAME --new-identity`",
                )
        await backend.write_or_dry_run(AcceptOlderState(request.id), dry_run=request.dry_run)
        held = (volume for volume in volumes_on(backend.state, request.id) if holds_data(volume))
        used = (volume.metadata for volume in held if not (volume.status.kept_from or is_external(volume.spec)))
        return pb.AcceptOlderNodeResponse(volumes=[f"{meta.namespace}/{meta.name}" for meta in used])

    async def AcceptOlderVolume(
        self, request: pb.AcceptOlderVolumeRequest, context: object
    ) -> pb.AcceptOlderVolumeResponse:
        namespace = namespace_or_default(request.namespace)
        refuse_violations(validate_metadata(Metadata(request.name, namespace), dotted=True))
        await self._backend.write_or_dry_run(AcceptOlderState("", namespace, request.name), dry_run=request.dry_run)
        return pb.AcceptOlderVolumeResponse()


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["GenerationService"],
        Generations,
        (
            Method("AcceptOlderNode", CLUSTER_ADMIN, WRITE, "POST /v1/nodes/{id}:accept"),
            Method("AcceptOlderVolume", operate(in_namespace), WRITE, "POST /v1/volumes/{name}:accept"),
        ),
    ),
)
