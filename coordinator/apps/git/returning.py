"""Returns an app from a commit that has failed, with the rights of the app's owner."""

import uuid
from contextlib import suppress

from cloudless.coordinator.apps.core.history import find_app, rollback_target
from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.apps.definitions.applying import ALONE
from cloudless.coordinator.apps.definitions.rollback import Reach, roll_back, undo_revision
from cloudless.coordinator.apps.git import rights
from cloudless.coordinator.apps.git.applying import outdated, printable
from cloudless.coordinator.apps.git.state import RecordAppGit, followed
from cloudless.coordinator.apps.updates import starting, volumes
from cloudless.coordinator.apps.updates.images import NodeImages
from cloudless.coordinator.apps.updates.state import JudgeAppRevision
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import Call, Principal, enter
from cloudless.coordinator.rpc.staging import Stage, transact
from cloudless.coordinator.workloads.core.preparation import NO_SNAPSHOT
from cloudless.core.replacing import replace
from cloudless.errors import FailedPrecondition
from cloudless.identity.spiffe import USER
from cloudless.resources.app.git import APPLIED, FAILED
from cloudless.resources.app.model import App


class _NoClient:
    def set_trailing_metadata(self, _: object) -> None:
        """Discards the metadata, because nobody is there to read it."""


async def return_from(backend: Backend, verdict: JudgeAppRevision) -> None:
    """Rolls the app back from a failed commit, with its data if its policy asks for that. Must run in a task of its
    own, which becomes the owner's call. Raises CloudlessError."""
    app = find_app(backend.state, verdict.namespace, verdict.name)
    owner = Principal(USER, "", "", 0, bindings=rights.owner_bindings(backend.state, app), actor=followed(app)[1].owner)
    enter(Call("RollbackApp", _NoClient(), False, False, {}, uuid.uuid4().hex, principal=owner))
    restores = volumes.policy_of(app).restore_data and not _was_held(backend.state, app)
    if restores and starting.revision_to_undo(backend.state, app) == verdict.number:
        with suppress(FailedPrecondition):  # the old version on the present data is better than the failed one
            await NodeImages(backend).refuse_erasure(workloads_of(backend.state, app.metadata))
            await transact(backend, lambda stage: _stage(stage, verdict, with_data=True), dry_run=False, alone=ALONE)
            return
    await transact(backend, lambda stage: _stage(stage, verdict, with_data=False), dry_run=False, alone=ALONE)


def _was_held(state: State, app: App) -> bool:
    """Returns whether the commit's new images were held back for lack of a snapshot. A restore could then only discard
    what the previous version has written. Uploaded files are held later, when other workloads may have started."""
    pending = (workload.preparation for workload in workloads_of(state, app.metadata))
    return any(
        preparation is not None and preparation.reason == NO_SNAPSHOT and not preparation.volumes
        for preparation in pending
    )


async def _stage(stage: Stage, verdict: JudgeAppRevision, *, with_data: bool) -> None:
    """Stages the verdict, the rollback with or without data, and the commit's failure."""
    key = verdict.namespace, verdict.name
    await stage.backend.write(verdict)
    app = find_app(stage.state, *key)
    if app.current.number != verdict.number:
        raise outdated()
    git, cause = followed(app)[1], f"revision {verdict.number} failed ({verdict.failure})"
    message = f"{cause}, so the app returned to revision {rollback_target(app).number}"
    if with_data:
        outcome = await undo_revision(
            stage, app, verdict.number, actor=git.owner, cause=cause, erase_data=False, reach=Reach.KEEP_CLOSED
        )
        message += ", and its volumes return to their data from before the commit; later writes stay in snapshots"
    else:
        has_run, outcome = not _was_held(stage.state, app), await roll_back(stage, app, reach=Reach.KEEP_CLOSED)
        message += ", on the data that the commit left" if has_run and volumes.unprotected(stage.state, app, ()) else ""
    message = "\n".join((message, *map(str, outcome.findings)))
    if git.phase == APPLIED:  # otherwise a newer commit is on its way
        await stage.backend.write(RecordAppGit(*key, git, replace(git, phase=FAILED, message=printable(message))))
