"""Implements VolumeScrubService."""

from typing import Final

from cloudless.api.v1 import volume_pb2
from cloudless.api.v1 import volumesnapshot_pb2 as pb
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.rpc.access import in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.backend import BaseHandlers, refuse_violations
from cloudless.coordinator.rpc.method import WRITE, Method, Servicer
from cloudless.coordinator.volumes.core.checks import check_of
from cloudless.coordinator.volumes.core.standbys import standbys_of
from cloudless.coordinator.volumes.core.transfers import shown
from cloudless.coordinator.volumes.snapshots.scrubs import BeginVolumeScrub
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.core.storage.volume_damage import ScrubAction
from cloudless.errors import InvalidArgument, NotFound
from cloudless.resources.volume.model import PersistentVolume


@quick_frozen
class ScrubVolumeRequest:
    namespace: str = ""
    name: str = ""
    action: ScrubAction | None = None
    source: str = ""
    confirmed: bool = False


class Scrubs(BaseHandlers):
    async def ScrubVolume(self, request: pb.ScrubVolumeRequest, context: object) -> pb.ScrubVolumeResponse:
        """Begins an urgent scrub or repair, and returns the volume and its standbys without waiting."""
        asked = from_proto(request, ScrubVolumeRequest)
        namespace, action = namespace_or_default(asked.namespace), asked.action or ScrubAction.SCRUB
        refuse_violations(validate_metadata(Metadata(asked.name, namespace), dotted=True))
        if asked.source and action is not ScrubAction.REPAIR:
            raise InvalidArgument("only a repair has a source", reason="BadScrub")
        await self._backend.write(
            BeginVolumeScrub(namespace, asked.name, action, True, asked.source[:254], asked.confirmed)
        )
        state = self._backend.state
        if (volume := state.table(PersistentVolume).get((namespace, asked.name))) is None:
            raise NotFound(f"volume {asked.name!r} was deleted", reason="VolumeNotFound")
        volume = replace(volume, status=replace(volume.status, check=check_of(state, volume)))
        copies = [volume, *standbys_of(state, volume)]
        return pb.ScrubVolumeResponse(
            volumes=[to_proto(shown(state, copy), volume_pb2.PersistentVolume) for copy in copies]
        )


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["VolumeScrubService"],
    Scrubs,
    (Method("ScrubVolume", operate(in_namespace), WRITE, "POST /v1/volumes/{name}:scrub"),),
)
