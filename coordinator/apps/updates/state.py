"""Stores the steps of updates. Stops, snapshots and restores are commands of their own kinds, in the same `Batch`."""

import dataclasses
from collections.abc import Mapping
from typing import Annotated, Final

from cloudless.coordinator.apps.core import history
from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.schemas import REVISIONS_SCHEMA
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workloads.core.image_digests import set_digests
from cloudless.coordinator.workloads.core.records import rollouts
from cloudless.coordinator.workloads.core.stops import restart_dependents
from cloudless.core.model import Event, Preparation, RolloutPhase, Severity, WorkloadRecord
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.since import Since
from cloudless.errors import Conflict
from cloudless.resources.app.model import FAILED
from cloudless.resources.app.updates import AppUpdate, AppUpdateState, AppUpdateWorkload
from cloudless.resources.volume.model import PersistentVolume

# The steps of a preparation beside those of `workloads.core.preparation`. SAVING takes the place of Snapshotting if
# only settings change. A workload that stops for the last snapshot goes from one of those two to its STOPPED step.
SAVING: Final = "Saving"
STOPPING, RESTARTING = "Stopping", "Restarting"
STOPPED_STEPS: Final = (STOPPING, RESTARTING)


@quick_frozen
class AdvanceAppUpdate(Command):
    namespace: str = ""
    name: str = ""
    planned_at_index: int = 0
    state: AppUpdateState = AppUpdateState()
    workloads: tuple[AppUpdateWorkload, ...] = ()
    images: Mapping[str, str] = dataclasses.field(default_factory=dict)
    cause: str = ""
    events: tuple[Event, ...] = ()
    rolled_back: Annotated[tuple[str, ...], Since(20)] = ()


@quick_frozen
class AdvancePreparation(Command):
    namespace: str = ""
    name: str = ""
    generation: int = 0
    before: Preparation | None = None
    after: Preparation | None = None
    warning: str = ""


@quick_frozen
class JudgeAppRevision(Command):
    namespace: str = ""
    name: str = ""
    number: int = 0
    outcome: str = ""
    failure: str = ""


def advance_update(t: Transition, command: AdvanceAppUpdate) -> ApplyResult:
    """Stores an update's new state with its images, revision and events, unless the app has changed."""
    app, running = history.find_app(t.state, command.namespace, command.name), command.state.running
    names = [volume.name for volume in running.volumes] if running else []
    volumes = (t.state.table(PersistentVolume).get((command.namespace, name)) for name in names)
    revisions = [record.revision for record in workloads_of(t.state, app.metadata)] + [
        volume.revision for volume in volumes if volume
    ]
    if any(command.planned_at_index < changed_at != t.index for changed_at in (app.revision, *revisions)):
        raise Conflict(f"app {command.name} has changed meanwhile", reason=DECIDED_BEFORE, remedy="try again")
    for workload in command.workloads:
        set_digests(t, command.namespace, workload.name, workload.images, cause=command.cause)
    for name in command.rolled_back:
        _mark_rolled_back(t, t.workload(command.namespace, name), command.state.updates[-1])
    app = replace(app, update=command.state)
    if versions.level(t.state) >= REVISIONS_SCHEMA:  # a revision outlives the record of its update
        app = replace(app, history=history.judged_history(app))
    if command.images:
        actor = running.actor if running else ""
        revision = replace(app.current, number=app.current.number + 1, images=command.images)
        revision = history.unjudged(revision)  # the update gives the verdict
        history.add_revision(t, app, replace(revision, cause=command.cause, actor=actor))
    else:
        t.put(history.TABLE, app)
    for event in command.events:
        history.emit(t, app, event.type, event.description, event.severity or Severity.INFO)
    return t.accepted("updated")


def _mark_rolled_back(t: Transition, record: WorkloadRecord, update: AppUpdate) -> None:
    """Shows the way back in the workload's rollout, so that nobody who waits takes the old version for the new."""
    progress = rollouts.progress_of(record, (), now_ms=t.now_ms)
    if record.spec.type in rollouts.ROLLED and not progress.paused:
        progress = replace(progress, phase=RolloutPhase.ROLLED_BACK, message=update.cause)
        if update.restore_data:  # the failed version must not stand in for the old one on the restored data
            progress = replace(progress, stable_generation=0)
        t.note_workload(replace(record, rollout=progress))


def advance_preparation(t: Transition, command: AdvancePreparation) -> ApplyResult:
    """Stores a workload's next preparation step, emits its warnings, and restarts dependents at its end."""
    record, after = t.workload(command.namespace, command.name), command.after
    if record.generation != command.generation or command.before not in (None, record.preparation):
        raise Conflict(f"workload {command.name} has changed meanwhile", reason=DECIDED_BEFORE, remedy="try again")
    before = record.preparation or Preparation()
    if after is not None and not after.id:
        after = replace(after, id=t.index, since_ms=t.now_ms)
    newest = replace(record.history[-1], warning=command.warning)
    record = replace(record, preparation=after, history=(*record.history[:-1], newest))
    if after is not None and after.step in STOPPED_STEPS:
        _stop_previous(t, record)
    elif after is None and before.step in STOPPED_STEPS:  # the previous version must not return to migrated data
        progress = rollouts.progress_of(record, (), now_ms=t.now_ms)
        t.note_workload(replace(record, rollout=replace(progress, stable_generation=0)))
    else:
        t.note_workload(record)
    if command.warning:
        t.emit_workload("workload.updated", record.metadata, command.warning, Severity.WARNING)
    if after is not None and after.reason and not before.reason:
        generation = str(record.generation)
        t.emit_workload(
            "workload.rollout_failed", record.metadata, after.message, Severity.ERROR, generation=generation
        )
    if after is None and before.restarts_dependents and not record.stopped_by:
        restart_dependents(t, command.namespace, command.name)
    return t.accepted("updated")


def _stop_previous(t: Transition, record: WorkloadRecord) -> None:
    """Stores the record with a new revision, which outdates every plan for it, and ends its replicas."""
    t.put_workload(record)
    for replica in t.state.replicas_of(record.metadata.namespace, record.metadata.name):
        if replica.node_id and not (replica.stopping or replica.finished):
            t.put_replica(replace(replica, stopping=True, stop_reason="Replaced"))


def judge_revision(t: Transition, command: JudgeAppRevision) -> ApplyResult:
    """Stores the verdict on a revision. A failed revision stays watched, because it may still recover."""
    app = history.find_app(t.state, command.namespace, command.name)
    before, has_failed = history.find_revision(app, command.number), command.outcome == FAILED
    watched = before.watched if has_failed else ()
    after = replace(before, outcome=command.outcome, failure=command.failure, watched=watched)
    if after == before:
        return t.accepted("unchanged", revision=app.revision)
    t.put(history.TABLE, replace(app, history=tuple(after if kept is before else kept for kept in app.history)))
    if has_failed and before.outcome != FAILED:
        history.emit(t, app, "revision_failed", f"revision {after.number}: {after.failure}", Severity.WARNING)
    return t.accepted("updated")


COMMANDS: Final = (
    CommandType(AdvanceAppUpdate, advance_update, since=17),
    CommandType(AdvancePreparation, advance_preparation, since=REVISIONS_SCHEMA),
    CommandType(JudgeAppRevision, judge_revision, since=REVISIONS_SCHEMA),
)
