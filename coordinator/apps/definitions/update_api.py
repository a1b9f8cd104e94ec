"""Implements AppUpdateService."""

from collections.abc import Callable
from typing import Final

from cloudless.api.v1 import app_update_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.apps.core.history import find_app, require_no_update
from cloudless.coordinator.apps.definitions.applying import ALONE
from cloudless.coordinator.apps.definitions.rollback import Reach, undo_revision
from cloudless.coordinator.apps.updates import advancing, starting, volumes
from cloudless.coordinator.apps.updates.draft import Draft
from cloudless.coordinator.apps.updates.images import NodeImages
from cloudless.coordinator.apps.updates.restore_checks import require_restorable
from cloudless.coordinator.core.commands import Command, NoOp
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.backend import BaseHandlers, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import WRITE, Method, Servicer
from cloudless.coordinator.rpc.services.workload.admission import role_in
from cloudless.coordinator.rpc.staging import Stage, transact
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import Conflict, FailedPrecondition
from cloudless.resources.app.updates import AppUpdateState


class Updates(BaseHandlers):
    async def UpdateApp(self, request: pb.UpdateAppRequest, context: object) -> pb.UpdateAppResponse:
        """Checks for newer images and, unless only a check is asked for, begins an update to them."""
        before, caller, images = await self._read(request), current().caller, NodeImages(self._backend)
        if self._backend.remembers():
            latest = before.stored.updates[-1:]
            began = (update.number for update in latest if update.started_at_ms == before.stored.checked_at_ms)
            return pb.UpdateAppResponse(state=to_proto(before.stored, pb.AppUpdateState), number=next(began, 0))
        require_no_update(before.app, in_any_phase=True)
        if not (records := starting.members(before)):
            what = f"app {before.name} has no workloads"
            raise FailedPrecondition(what, reason="UpdateImpossible", remedy="start it from its source first")
        found = await images.resolve(
            before.namespace, records, actor=caller.actor, role=role_in(caller, before.namespace)
        )
        if not (request.check or request.erase_data):
            await images.refuse_erasure(starting.interrupted(before, found))
        restore_data = request.restore_data if request.HasField("restore_data") else before.policy.restore_data

        def decide(draft: Draft) -> None:
            """Records the image check, and begins an update if newer images exist and more than a check was asked
            for."""
            if draft.app.current.number != before.app.current.number:
                raise Conflict(f"app {draft.name} has changed meanwhile", reason="RevisionMismatch", remedy="try again")
            starting.record_check(draft, found)
            if draft.stored.available and not request.check:
                starting.begin(draft, actor=caller.actor, restore_data=restore_data)

        stored = (await self._write(request, decide)).stored
        number = stored.updates[-1].number if stored.available and stored.updates and not request.check else 0
        covered = (volume.metadata.name for volume in volumes.protected_volumes(before.state, before.app))
        outside = volumes.unprotected(before.state, before.app, covered) if number else ()
        return pb.UpdateAppResponse(state=to_proto(stored, pb.AppUpdateState), number=number, unprotected=outside)

    async def UndoAppUpdate(self, request: pb.UndoAppUpdateRequest, context: object) -> pb.UndoAppUpdateResponse:
        """Begins or dry-runs the undoing of an update or revision, and lists the data it does not cover."""
        draft = await self._read(request)
        if not self._backend.remembers():
            draft = await self._undo_revision(request, draft, starting.revision_to_undo(draft.state, draft.app))
        outside = volumes.unprotected(draft.state, draft.app, (volume.name for volume in draft.update.volumes))
        return pb.UndoAppUpdateResponse(update=to_proto(draft.update, pb.AppUpdate), unprotected=outside)

    async def _undo_revision(self, request: pb.UndoAppUpdateRequest, before: Draft, number: int) -> Draft:
        """Plans and, unless it is a dry run, commits the undoing of a revision, and returns the result."""
        key, actor = (before.namespace, before.name), current().caller.actor

        async def write(stage: Stage) -> AppUpdateState | None:
            """Stages the undoing of a revision after the erasure check, and returns the app's update state."""
            if not request.erase_data:
                await NodeImages(self._backend).refuse_erasure(list(before.records.values()))
            app, cause = find_app(stage.state, *key), f"{actor} undid revision {number}"
            await undo_revision(
                stage, app, number, actor=actor, cause=cause, erase_data=request.erase_data, reach=Reach.of(request)
            )
            return find_app(stage.state, *key).update

        planned, state = await transact(self._backend, write, dry_run=True, alone=ALONE)
        if not request.dry_run:
            if planned is not None:  # otherwise this is the retry of a call that has committed
                await require_restorable(self._backend, key[0], planned.updates[-1].volumes)
            _, state = await transact(self._backend, write, dry_run=False, alone=ALONE)
        return Draft(state, find_app(state, *key), index=before.index, deadlines=before.deadlines)

    async def CancelAppUpdate(self, request: pb.CancelAppUpdateRequest, context: object) -> pb.CancelAppUpdateResponse:
        await self._read(request)
        draft = await self._write(request, lambda draft: advancing.cancel(draft, actor=current().caller.actor))
        return pb.CancelAppUpdateResponse(update=to_proto(draft.update, pb.AppUpdate))

    def _draft(self, request: pb.CancelAppUpdateRequest | pb.UndoAppUpdateRequest | pb.UpdateAppRequest) -> Draft:
        """Returns a draft of the request's app on the current snapshot, without a read barrier."""
        store = self._backend.store
        app = find_app(store.snapshot.state, namespace_or_default(request.namespace), request.name)
        deadlines = Deadlines(store.now_ms(), store.clock_stability)
        return Draft(store.snapshot.state, app, index=store.snapshot.index, deadlines=deadlines)

    async def _read(self, request: pb.CancelAppUpdateRequest | pb.UndoAppUpdateRequest | pb.UpdateAppRequest) -> Draft:
        """Validates the app's name, and returns a draft of its update state after a read barrier."""
        refuse_violations(validate_metadata(Metadata(request.name, namespace_or_default(request.namespace))))
        await self._backend.store.read_barrier()
        return self._draft(request)

    async def _write(
        self,
        request: pb.CancelAppUpdateRequest | pb.UndoAppUpdateRequest | pb.UpdateAppRequest,
        decide: Callable[[Draft], None],
    ) -> Draft:
        """Commits what `decide` does to a draft, and returns that draft; for a retry, one of the present state."""
        drafts = [self._draft(request)]

        def prepare(_: State) -> Command:
            """Lets `decide` fill a fresh draft, and returns the draft's log entry or a NoOp."""
            drafts.append(self._draft(request))
            decide(drafts[-1])
            return drafts[-1].entry() or NoOp()

        await self._backend.write_prepared(prepare)
        return drafts[-1]


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["AppUpdateService"],
        Updates,
        (
            Method("UpdateApp", operate(in_namespace), WRITE, "POST /v1/apps/{name}:update"),
            Method("UndoAppUpdate", operate(in_namespace), WRITE, "POST /v1/apps/{name}:undoUpdate"),
            Method("CancelAppUpdate", operate(in_namespace), WRITE, "POST /v1/apps/{name}:cancelUpdate"),
        ),
    ),
)
