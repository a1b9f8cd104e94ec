"""Stores the steps of updates. Stops, snapshots and restores are commands of their own kinds, in the same `Batch`."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.apps.core import history
from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workloads.core.image_digests import set_digests
from cloudless.core.model import Event, Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.errors import Conflict
from cloudless.resources.app.updates import AppUpdateState, AppUpdateWorkload
from cloudless.resources.volume.model import PersistentVolume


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


def advance_update(t: Transition, command: AdvanceAppUpdate) -> ApplyResult:
    app, running = history.find_app(t.state, command.namespace, command.name), command.state.running
    names = [each.name for each in running.volumes] if running else []
    volumes = (t.state.table(PersistentVolume).get((command.namespace, name)) for name in names)
    revisions = [each.revision for each in workloads_of(t.state, app.metadata)] + [v.revision for v in volumes if v]
    if max((app.revision, *revisions)) > command.planned_at_index:
        raise Conflict(f"app {command.name} has changed meanwhile", reason=DECIDED_BEFORE, remedy="try again")
    for each in command.workloads:
        set_digests(t, command.namespace, each.name, each.images, cause=command.cause)
    app = replace(app, update=command.state)
    if command.images:
        actor = running.actor if running else ""
        revision = replace(app.current, number=app.current.number + 1, images=command.images)
        history.add_revision(t, app, replace(revision, cause=command.cause, actor=actor))
    else:
        t.put(history.TABLE, app)
    for event in command.events:
        history.emit(t, app, event.type, event.description, event.severity or Severity.INFO)
    return t.accepted("updated")


COMMANDS: Final = (CommandType(AdvanceAppUpdate, advance_update, since=17),)
