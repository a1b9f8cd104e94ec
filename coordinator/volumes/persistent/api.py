"""VolumeService."""

# ruff: noqa: N802 (gRPC names the handlers)

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, Final

from cloudless.api.v1 import volume_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc import listing, watching
from cloudless.coordinator.rpc.access import (
    in_metadata,
    in_namespace,
    in_options,
    namespace_or_default,
    operate,
    view,
    view_visible,
)
from cloudless.coordinator.rpc.backend import Backend, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.collection import Collection
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.request_reading import read_manifest
from cloudless.coordinator.volumes.core.transfers import shown
from cloudless.coordinator.volumes.persistent.state import TABLE, DeleteVolume, PutVolume
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.resources.volume.model import PersistentVolume, VolumeSpec, validate_volume

_VOLUMES: Final = Collection.of(TABLE)


class Volumes:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def PutVolume(self, request: Any, context: Any) -> Any:
        metadata, spec = await read_manifest(request, VolumeSpec, validate_volume)
        put = PutVolume(metadata, spec, request.expected_revision if request.HasField("expected_revision") else None)
        try:
            if request.dry_run:
                result, state = self._backend.dry_run(put)
            else:
                result, state = await self._backend.write(put), self._backend.state
        except FailedPrecondition as error:
            if error.reason != "VolumeBound":
                raise
            # The remedy that apply gives is replicated state, and older than moves.
            remedy = f"cloudlessctl volume move {metadata.name} --to {spec.node}"
            raise FailedPrecondition(error.message, reason=error.reason, remedy=remedy) from None
        # Another call may have deleted it already.
        volume = state.table(PersistentVolume).get((metadata.namespace, metadata.name)) or PersistentVolume(
            metadata, spec, result.revision
        )
        return volume_pb2.PutVolumeResponse(volume=_to_proto(state, volume), changed=result.changed)

    async def GetVolume(self, request: Any, context: Any) -> Any:
        namespace, name = key = _key(request)
        volume = self._backend.state.table(PersistentVolume).get(key)
        if volume is None:
            raise NotFound(f"volume {name!r} was not found in namespace {namespace}", reason="VolumeNotFound")
        return volume_pb2.GetVolumeResponse(volume=_to_proto(self._backend.state, volume))

    async def ListVolumes(self, request: Any, context: Any) -> Any:
        snapshot, options = self._backend.store.snapshot, request.options
        page = listing.page(
            _VOLUMES,
            snapshot.state,
            index=snapshot.index,
            query=listing.query(current(), options),
            page_size=options.page_size,
            page_token=options.page_token,
            render=lambda volume: _to_proto(snapshot.state, volume),
        )
        return volume_pb2.ListVolumesResponse(
            volumes=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchVolumes(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options)
        async for event in watching.watch(self._backend.store, _VOLUMES, query, from_revision=request.from_revision):
            response = volume_pb2.WatchVolumesResponse(revision=event.revision)
            if isinstance(event, watching.Present):
                response.volume.CopyFrom(_to_proto(self._backend.state, event.item))
            elif isinstance(event, watching.Gone):
                response.deleted_namespace, response.deleted_name = event.key[0], event.key[1]
            else:
                response.synced = True
            yield response

    async def DeleteVolume(self, request: Any, context: Any) -> Any:
        # The apply function decides whether the volume exists, so a retry gets the result of the first attempt.
        await self._backend.write(DeleteVolume(*_key(request)))
        return volume_pb2.DeleteVolumeResponse()


def _key(request: Any) -> tuple[str, str]:
    metadata = Metadata(request.name, namespace_or_default(request.namespace))
    refuse_violations(validate_metadata(metadata, dotted=True))
    return metadata.namespace, metadata.name


def _to_proto(state: State, volume: PersistentVolume) -> Any:
    return to_proto(shown(state, volume), volume_pb2.PersistentVolume)


SERVICERS: Final = (
    Servicer(
        volume_pb2.DESCRIPTOR.services_by_name["VolumeService"],
        Volumes,
        (
            Method("PutVolume", operate(in_metadata), WRITE, "PUT /v1/volumes/{name}"),
            Method("GetVolume", view(in_namespace), READ, "GET /v1/volumes/{name}"),
            Method("ListVolumes", view_visible(in_options), READ, "GET /v1/volumes"),
            Method("WatchVolumes", view_visible(in_options), READ, "GET /v1/volumes:watch"),
            Method("DeleteVolume", operate(in_namespace), WRITE, "DELETE /v1/volumes/{name}"),
        ),
    ),
)
