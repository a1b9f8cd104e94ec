"""Stores apps. Their resources are written by the commands of their own kinds, in the same `Batch`."""

import dataclasses
from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.apps.core import history
from cloudless.coordinator.apps.core.following import source_put
from cloudless.coordinator.apps.core.history import TABLE, AddAppRevision
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.plain_kind import PlainKind
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.resources.app.model import MEMBERS_MAX, App, AppSpec


@quick_frozen
class PutApp(Command):
    metadata: Metadata = Metadata()
    spec: AppSpec = AppSpec()
    expected_revision: int | None = None
    role: str = ""


@quick_frozen
class RecordPulledImages(Command):
    """Makes the app's next apply switch to these digests."""

    namespace: str = ""
    name: str = ""
    digests: Mapping[str, str] = dataclasses.field(default_factory=dict)


@quick_frozen
class DeleteApp(Command):
    namespace: str = ""
    name: str = ""


def _with_history(t: Transition, before: App | None, app: App) -> App:
    """Returns the stored app with the new metadata and spec, so that its history is kept."""
    return app if before is None else replace(before, metadata=app.metadata, spec=app.spec, updated_at_ms=t.now_ms)


def put_app(t: Transition, command: PutApp) -> ApplyResult:
    """Creates or updates the app's record, and applies any change to its git source."""
    key = command.metadata.namespace, command.metadata.name
    source = t.state.table(App).get(key, App()).spec.git
    result = _KIND.put(t, command)
    source_put(t, source, history.find_app(t.state, *key), command.role)
    return result


def _require_no_update(t: Transition, app: App) -> None:
    history.require_no_update(app, in_any_phase=versions.level(t.state) < history.SEQUENCE_SCHEMA)


def delete_app(t: Transition, command: DeleteApp) -> ApplyResult:
    """Deletes only the app's record, and refuses while an update is in progress."""
    _require_no_update(t, t.state.table(App).get((command.namespace, command.name), App()))
    return _KIND.delete(t, command)


def add_app_revision(t: Transition, command: AddAppRevision) -> ApplyResult:
    """Adds a revision to the app's history, and refuses while an update is in progress."""
    app = history.find_app(t.state, command.namespace, command.name)
    _require_no_update(t, app)
    history.add_revision(t, app, command.revision)
    return t.accepted("updated")


def record_pulled_images(t: Transition, command: RecordPulledImages) -> ApplyResult:
    """Records the pulled digests of an app's tags that differ from those of its current revision."""
    app = history.find_app(t.state, command.namespace, command.name)
    every = {**app.pulled_images, **command.digests} if len(app.pulled_images) < MEMBERS_MAX else command.digests
    pulled = {tag: digest for tag, digest in sorted(every.items()) if app.current.images.get(tag) != digest}
    if pulled == app.pulled_images:
        return t.accepted("unchanged", revision=app.revision)
    t.put(TABLE, replace(app, pulled_images=pulled))
    return t.accepted("updated")


_KIND: Final = PlainKind(TABLE, "app", "apps", prepare=_with_history)
COMMANDS: Final = (
    CommandType(PutApp, put_app, since=17),
    CommandType(AddAppRevision, add_app_revision, since=17),
    CommandType(RecordPulledImages, record_pulled_images, since=17),
    CommandType(DeleteApp, delete_app, since=17),
)
