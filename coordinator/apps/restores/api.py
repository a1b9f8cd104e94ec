"""Implements RestorePointService."""

import asyncio
import contextlib
from typing import Final

from cloudless.aio import work_pool
from cloudless.api.v1 import app_update_pb2
from cloudless.api.v1 import restore_point_pb2 as pb
from cloudless.api.v1.convert import fill, to_proto
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core.history import find_app, require_no_update
from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.apps.definitions.applying import ALONE
from cloudless.coordinator.apps.definitions.rollback import Reach, return_to, stage_undo
from cloudless.coordinator.apps.offsite.read_back import Reader, read_back
from cloudless.coordinator.apps.restore_points import choice
from cloudless.coordinator.apps.updates import starting, volumes
from cloudless.coordinator.apps.updates.draft import Draft
from cloudless.coordinator.apps.updates.images import NodeImages
from cloudless.coordinator.apps.updates.restore_checks import require_restorable
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import in_namespace, namespace_or_default, operate, view
from cloudless.coordinator.rpc.backend import BaseHandlers, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.review import report
from cloudless.coordinator.rpc.staging import Stage, transact
from cloudless.coordinator.volumes.core.restore_points import snapshot_of
from cloudless.coordinator.volumes.core.snapshots import repository_of
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.model import App
from cloudless.resources.app.restore_point import RestorePoint
from cloudless.resources.app.updates import AppUpdate, AppUpdateVolume
from cloudless.resources.volume.model import PersistentVolume

_READ_BACK_S: Final = 20


class RestorePoints(BaseHandlers):
    async def ListRestorePoints(
        self, request: pb.ListRestorePointsRequest, context: object
    ) -> pb.ListRestorePointsResponse:
        state = self._backend.state
        app = _app_of(state, request)
        points = await work_pool.run(
            current().caller.share, lambda: [_rendered(state, app, point) for point in choice.distinct(state, app)]
        )
        return pb.ListRestorePointsResponse(points=points)

    async def RestoreApp(self, request: pb.RestoreAppRequest, context: object) -> pb.RestoreAppResponse:
        """Begins an app's return to a restore point's data and revision, after a dry run and checks."""
        response, actor = pb.RestoreAppResponse(), current().caller.actor
        if not self._backend.remembers():
            await self._read_back(request)

        async def write(stage: Stage) -> None:
            """Chooses the restore point, stages the return to its revision and data, and fills the response."""
            app = _app_of(stage.state, request)
            require_no_update(app)
            point, warnings = choice.choose(stage.state, app, point_id=request.id, at_ms=request.at_ms)
            _require_volumes(stage.state, point)
            if not request.erase_data:
                await NodeImages(self._backend).refuse_erasure(workloads_of(stage.state, app.metadata))
            if point.app_revision.number != app.current.number and not request.data_only:
                outcome = await return_to(
                    stage, app, point.app_revision, reach=Reach.of(request), erase_data=request.erase_data
                )
                report(current(), outcome.findings)
                warnings += outcome.warnings
            app = _app_of(stage.state, request)
            response.Clear()
            response.point.CopyFrom(_rendered(stage.state, app, point))
            response.warnings.extend((*warnings, *choice.newer_secrets(stage.state, app, point)))
            await stage_undo(stage, app, lambda draft: _begin(draft, point, actor=actor))

        _, state = await transact(self._backend, write, dry_run=True, alone=ALONE)
        if not request.dry_run:
            if response.HasField("point"):  # otherwise this is the retry of a call that has committed
                request.id, app = response.point.id, _app_of(state, request)
                assert app.update is not None, "the dry run has begun one"
                await require_restorable(self._backend, app.metadata.namespace, app.update.updates[-1].volumes)
            _, state = await transact(self._backend, write, dry_run=False, alone=ALONE)
        stored = _app_of(state, request).update
        for update in [update for update in stored.updates if update.restores][-1:] if stored else ():
            response.update.CopyFrom(to_proto(update, app_update_pb2.AppUpdate))
        return response

    async def _read_back(self, request: pb.RestoreAppRequest) -> None:
        """Rereads the app's off-site snapshots, so that the choice of a point does not rest on a stale listing."""
        await self._backend.store.read_barrier()
        state = self._backend.state
        app = _app_of(state, request)
        parts = (part for point in choice.listed(state, app) for part in point.volumes)
        snapshots = filter(None, (snapshot_of(state, app.metadata.namespace, part) for part in parts))
        external = {snapshot.status.repository for snapshot in snapshots if repository_of(state, snapshot).destination}
        with contextlib.suppress(TimeoutError):  # `require_readable` refuses if the chosen point needs that bucket
            async with asyncio.timeout(_READ_BACK_S):
                if external:
                    await read_back(self._backend, Reader(Envelope.of(self._backend.keyring), only=external))


def _app_of(state: State, request: pb.ListRestorePointsRequest | pb.RestoreAppRequest) -> App:
    """Validates the request's name, and returns its app or raises if there is none."""
    namespace = namespace_or_default(request.namespace)
    refuse_violations(validate_metadata(Metadata(request.name, namespace)))
    return find_app(state, namespace, request.name)


def _rendered(state: State, app: App, point: RestorePoint) -> pb.RestorePoint:
    """Converts a restore point into its API message, with its derived status."""
    message = to_proto(point, pb.RestorePoint)
    fill(choice.status_of(state, app, point), message.status)
    return message


def _require_volumes(state: State, point: RestorePoint) -> None:
    """Raises FailedPrecondition if a volume of the point was deleted: the app would start on a new, empty one."""
    for part in point.volumes:
        volume = state.table(PersistentVolume).get((point.metadata.namespace, part.name))
        if volume is None or volume.deleting or not volume.status.node_id:
            remedy = f"first bring it back with `cloudlessctl volume clone {part.snapshot} {part.name}`"
            raise _impossible(point, f"volume {part.name} was deleted", remedy)


def _begin(draft: Draft, point: RestorePoint, *, actor: str) -> None:
    """Begins the return of the app's volumes to the point's snapshots. Raises FailedPrecondition if one cannot."""
    held = []
    for part in choice.restored_parts(draft.state, draft.app, point):
        volume = draft.state.table(PersistentVolume)[draft.namespace, part.name]
        if why := volumes.restore_obstacle(draft.state, draft.app, volume):
            raise _impossible(
                point, why, f"to restore only it: cloudlessctl backup restore-volume {part.name} {part.snapshot}"
            )
        held.append(AppUpdateVolume(part.name, before=part.snapshot))
    cause = f"{actor} chose restore point {point.id} of {choice.instant(point.created_at_ms)}"
    starting.begin_restore(draft, AppUpdate(actor=actor, restores=point.id, volumes=tuple(held)), cause=cause)


def _impossible(point: RestorePoint, why: str, remedy: str) -> FailedPrecondition:
    what = f"app {point.app} cannot return to restore point {point.id}, and nothing was changed: {why}"
    return FailedPrecondition(what, reason="RestoreImpossible", remedy=remedy)


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["RestorePointService"],
        RestorePoints,
        (
            Method("ListRestorePoints", view(in_namespace), READ, "GET /v1/apps/{name}/restorePoints"),
            Method("RestoreApp", operate(in_namespace), WRITE, "POST /v1/apps/{name}:restore"),
        ),
    ),
)
