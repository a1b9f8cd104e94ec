"""VolumeSnapshotService."""

# ruff: noqa: N802 (gRPC names the handlers)

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, Final

from cloudless.api.v1 import volumesnapshot_pb2 as pb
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
from cloudless.coordinator.volumes.core.snapshots import SNAPSHOTS, capture_obstacle
from cloudless.coordinator.volumes.snapshots import task_api, transfer_api
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot, PutVolumeSnapshot
from cloudless.core.replacing import replace
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound
from cloudless.resources.volumesnapshot.model import (
    SnapshotPhase,
    VolumeRepository,
    VolumeSnapshot,
    VolumeSnapshotSpec,
    validate_snapshot,
)

_SNAPSHOTS: Final = Collection.of(SNAPSHOTS)


class VolumeSnapshots:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def PutVolumeSnapshot(self, request: Any, context: Any) -> Any:
        metadata, spec = await read_manifest(request, VolumeSnapshotSpec, validate_snapshot)
        expected = request.expected_revision if request.HasField("expected_revision") else None
        put = PutVolumeSnapshot(metadata, spec, expected)
        if request.dry_run:
            result, state = self._backend.dry_run(put)
        else:
            result, state = await self._backend.write(put), self._backend.state
        # Another call may have deleted it already.
        stored = state.table(VolumeSnapshot).get((metadata.namespace, metadata.name))
        shown = _to_proto(state, stored or VolumeSnapshot(metadata, spec, result.revision))
        return pb.PutVolumeSnapshotResponse(volumesnapshot=shown, changed=result.changed)

    async def GetVolumeSnapshot(self, request: Any, context: Any) -> Any:
        namespace, name = key = _key(request)
        stored = self._backend.state.table(VolumeSnapshot).get(key)
        if stored is None:
            raise NotFound(
                f"volume snapshot {name!r} was not found in namespace {namespace}", reason="SnapshotNotFound"
            )
        return pb.GetVolumeSnapshotResponse(volumesnapshot=_to_proto(self._backend.state, stored))

    async def ListVolumeSnapshots(self, request: Any, context: Any) -> Any:
        snapshot, options = self._backend.store.snapshot, request.options
        page = listing.page(
            _SNAPSHOTS,
            snapshot.state,
            index=snapshot.index,
            query=listing.query(current(), options),
            page_size=options.page_size,
            page_token=options.page_token,
            render=lambda each: _to_proto(snapshot.state, each),
        )
        return pb.ListVolumeSnapshotsResponse(
            volumesnapshots=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchVolumeSnapshots(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options)
        async for event in watching.watch(self._backend.store, _SNAPSHOTS, query, from_revision=request.from_revision):
            response = pb.WatchVolumeSnapshotsResponse(revision=event.revision)
            if isinstance(event, watching.Present):
                response.volumesnapshot.CopyFrom(_to_proto(self._backend.state, event.item))
            elif isinstance(event, watching.Gone):
                response.deleted_namespace, response.deleted_name = event.key[0], event.key[1]
            else:
                response.synced = True
            yield response

    async def DeleteVolumeSnapshot(self, request: Any, context: Any) -> Any:
        await self._backend.write(DeleteVolumeSnapshot(*_key(request)))
        return pb.DeleteVolumeSnapshotResponse()


def _key(request: Any) -> tuple[str, str]:
    metadata = Metadata(request.name, namespace_or_default(request.namespace))
    refuse_violations(validate_metadata(metadata, dotted=True))
    return metadata.namespace, metadata.name


def _to_proto(state: State, snapshot: VolumeSnapshot) -> Any:
    namespace, status = snapshot.metadata.namespace, snapshot.status
    if status.phase is SnapshotPhase.PENDING:
        status = replace(status, message=capture_obstacle(state, namespace, snapshot.spec.volume))
    elif (repository := state.table(VolumeRepository).get((namespace, status.repository))) is not None:
        to = repository.destination
        parts = (to.endpoint, to.bucket, to.prefix, status.repository) if to else ("fabric",)
        status = replace(status, location="/".join(part.strip("/") for part in parts if part))
    return to_proto(replace(snapshot, status=status), pb.VolumeSnapshot)


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["VolumeSnapshotService"],
        VolumeSnapshots,
        (
            Method("PutVolumeSnapshot", operate(in_metadata), WRITE, "PUT /v1/volumesnapshots/{name}"),
            Method("GetVolumeSnapshot", view(in_namespace), READ, "GET /v1/volumesnapshots/{name}"),
            Method("ListVolumeSnapshots", view_visible(in_options), READ, "GET /v1/volumesnapshots"),
            Method("WatchVolumeSnapshots", view_visible(in_options), READ, "GET /v1/volumesnapshots:watch"),
            Method("DeleteVolumeSnapshot", operate(in_namespace), WRITE, "DELETE /v1/volumesnapshots/{name}"),
        ),
    ),
    transfer_api.SERVICER,
    task_api.SERVICER,
)
