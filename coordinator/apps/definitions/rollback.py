"""Stages an app's return to an earlier revision, with or without the data of that time."""

import dataclasses
from collections.abc import Callable
from enum import Enum, auto
from typing import TYPE_CHECKING

from cloudless.api.v1 import app_git_pb2
from cloudless.api.v1 import app_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.changes import planner
from cloudless.changes.finding import Finding, Level, Reason
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core import history, leftovers, members
from cloudless.coordinator.apps.definitions import contents, imports, logins, resources
from cloudless.coordinator.apps.definitions.applying import Applying, Outcome
from cloudless.coordinator.apps.definitions.keeping_closed import keep_closed
from cloudless.coordinator.apps.updates import starting
from cloudless.coordinator.apps.updates.draft import Draft
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.review import report
from cloudless.coordinator.rpc.staging import Stage
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.resources.app.model import FAILED, App, AppRevision

if TYPE_CHECKING:
    from cloudless.api.v1 import app_update_pb2, restore_point_pb2


class Reach(Enum):
    """Specifies what a rollback does with a route, a port or a bucket that it would open."""

    REFUSE = auto()
    ALLOW_WIDER = auto()
    KEEP_CLOSED = auto()

    @classmethod
    def of(
        cls, request: pb.RollbackAppRequest | app_update_pb2.UndoAppUpdateRequest | restore_point_pb2.RestoreAppRequest
    ) -> Reach:
        return cls.KEEP_CLOSED if request.keep_closed else cls.ALLOW_WIDER if request.allow_wider else cls.REFUSE


async def roll_back(
    stage: Stage, app: App, number: int = 0, *, reach: Reach, erase_data: bool = False, await_images: bool = False
) -> Outcome:
    """Stages a rollback to revision `number`, or else to the newest earlier revision that has not failed."""
    earlier = history.find_revision(app, number) if number else history.rollback_target(app)
    outcome = await return_to(stage, app, earlier, reach=reach, erase_data=erase_data, await_images=await_images)
    for failed in (revision for revision in history.judged_history(app)[:-1] if revision.outcome == FAILED):
        if not number and failed.number > earlier.number:
            outcome.warnings.append(f"revision {failed.number} is skipped, because it has failed: {failed.failure}")
    return outcome


async def return_to(
    stage: Stage,
    app: App,
    earlier: AppRevision,
    *,
    reach: Reach,
    erase_data: bool,
    await_images: bool = False,
    is_way_back: bool = False,
) -> Outcome:
    """Applies an earlier revision again. It may be one that only a restore point still has. `is_way_back`: no user
    has asked for it."""
    envelope = Envelope.of(stage.backend.keyring)
    content = contents.opened(stage.state, envelope, app, earlier)
    imports.pin(stage.state, earlier, content)
    of_logins = logins.keep_newest(stage.state, envelope, app, content)
    request = pb.ApplyAppRequest(
        metadata={"namespace": app.metadata.namespace, "name": app.metadata.name},
        content=content,
        erase_data=erase_data,
        await_images=await_images,
        allow_wider=reach is Reach.ALLOW_WIDER,
        cause=f"{history.ROLLBACK}{earlier.number}",
        commit=to_proto(earlier.commit, app_git_pb2.AppCommit) if earlier.commit else None,
    )
    if is_way_back:
        _leave_the_rest(stage, app, request)
    closed = await _refused_reach(stage, request, earlier) if reach is Reach.KEEP_CLOSED else []
    keep_closed(StoredState(stage.state), app.metadata, request.content, closed)
    outcome = await Applying(stage, request, earlier=earlier).run()
    kept = [_kept_closed(refusal) for refusal in closed]
    outcome.findings += kept
    outcome.warnings += (*map(str, kept), *of_logins)
    for revision in history.judged_history(app)[:-1]:
        if (revision.number, revision.outcome) == (earlier.number, FAILED):
            outcome.warnings.append(f"revision {revision.number} has failed before: {revision.failure}")
    return outcome


def _leave_the_rest(stage: Stage, app: App, request: pb.ApplyAppRequest) -> None:
    """Limits the request to what the failed revision did: orphans stay, and what was taken down stays down."""
    wanted = resources.by_name(request.content, app.metadata)
    added = (member.name for member in app.current.members if member.kind == "Workload")
    request.keep_orphans, request.merged[:] = True, [name for name in added if ("Workload", name) not in wanted]
    existing = members.resources_in(stage.state, app.metadata.namespace)
    for name in {(member.kind, member.name) for member in app.current.found_absent} & wanted.keys():
        if name not in existing and name[0] not in (*leftovers.CONFIGURATION, *leftovers.DATA):
            wanted[name].stored.kind, wanted[name].stored.name = name


async def _refused_reach(stage: Stage, request: pb.ApplyAppRequest, earlier: AppRevision) -> list[Finding]:
    """Tries the rollback as a dry run, and returns the planner's refusals of what it would open."""
    trial, tried = Stage(stage.backend, dry_run=True), pb.ApplyAppRequest(dry_run=True, allow_wider=True)
    tried.MergeFrom(request)
    await Applying(trial, tried, earlier=earlier).run()
    trial.intent = dataclasses.replace(trial.intent, accepts_reach=False)
    return [finding for finding in planner.plan(trial.change) if finding.level == Level.REFUSAL]


def _kept_closed(refused: Finding) -> Finding:
    """Turns a refusal into the warning that the rollback keeps the resource's audience."""
    message = f"the rollback leaves the audience of {refused.resource} as it is"
    remedy = "to open it as it was, deploy the earlier files"
    reason, level = Reason.PROTECTION_KEPT.value, Level.WARNING.value
    return dataclasses.replace(refused, reason=reason, level=level, message=message, remedy=remedy)


async def undo_revision(
    stage: Stage, app: App, number: int, *, actor: str, cause: str, erase_data: bool, reach: Reach
) -> Outcome:
    """Returns to the resources and the snapshots from before this revision. The same entry stops the app, so the old
    images never meet the new data."""
    outcome = await roll_back(
        stage, app, history.rollback_target(app, before=number).number, erase_data=erase_data, reach=reach
    )
    await stage_undo(stage, app, lambda draft: starting.begin_revision_undo(draft, number, actor=actor, cause=cause))
    report(current(), outcome.findings)
    return outcome


async def stage_undo(stage: Stage, app: App, begin: Callable[[Draft], None]) -> None:
    """Stages what `begin` decides for the app as the stage has left it."""
    store, app = stage.backend.store, history.find_app(stage.state, app.metadata.namespace, app.metadata.name)
    draft = Draft(stage.state, app, index=store.snapshot.index, deadlines=Deadlines(store.now_ms()))
    begin(draft)
    for step in entry.steps if (entry := draft.entry()) else ():
        await stage.backend.write(step.command)
