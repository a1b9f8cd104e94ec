"""The table of apps, and their revisions."""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.model import Severity
from cloudless.core.replacing import replace
from cloudless.errors import Conflict, NotFound
from cloudless.resources.app.model import REVISIONS_MAX, App, AppRevision
from cloudless.resources.app.updates import describe_step, in_progress

TABLE: Final = Table(kind="app", record=App, field="apps", since=11)
ROLLBACK: Final = "rollback to "  # how the cause of a revision from `app rollback` begins


def find_app(state: State, namespace: str, name: str) -> App:
    """Raises NotFound (AppNotFound)."""
    if (app := state.table(App).get((namespace, name))) is None:
        raise NotFound(f"app {namespace}/{name} does not exist", reason="AppNotFound")
    return app


def find_revision(app: App, number: int) -> AppRevision:
    """Raises NotFound (RevisionNotKept)."""
    for revision in app.history:
        if revision.number == number:
            return revision
    kept = ", ".join(str(each.number) for each in app.history) or "none"
    what = f"revision {number}" if number > 0 else "earlier revision" if app.history else "revision"
    raise NotFound(f"app {app.metadata.name} has no {what}", reason="RevisionNotKept", remedy=f"its revisions: {kept}")


def add_revision(t: Transition, app: App, revision: AppRevision) -> App:
    """Stores the app with a new current revision. Raises Conflict (DecidedBefore) unless its number is the next one.

    The content of a revision that this drops is removed by the app's next apply.
    """
    if revision.number != app.current.number + 1:
        raise Conflict(f"app {app.metadata.name} has changed meanwhile", reason=DECIDED_BEFORE, remedy="try again")
    added = replace(revision, created_at_ms=t.now_ms, actor=revision.actor or t.actor)
    before = app.current.images
    # A pulled image waits only while the revisions keep the digest that it is newer than.
    pulled = {tag: each for tag, each in app.pulled_images.items() if added.images.get(tag) in (None, before.get(tag))}
    app = replace(app, history=(*app.history, added)[-REVISIONS_MAX:], pulled_images=pulled, updated_at_ms=t.now_ms)
    t.put(TABLE, app)
    emit(t, app, "applied", f"revision {added.number}" + (f": {added.cause}" if added.cause else ""))
    return app


def require_no_update(app: App) -> None:
    """Raises FailedPrecondition (UpdateInProgress). An update's rollback relies on the app staying as it is."""
    if app.update is not None and (running := app.update.running) is not None:
        step = describe_step(running.number, running.phase, running.message)
        raise in_progress(app.metadata.namespace, app.metadata.name, step)


def emit(t: Transition, app: App, change: str, description: str, severity: Severity = Severity.INFO) -> None:
    namespace = app.metadata.namespace
    t.emit(f"app.{change}", f"app/{namespace}/{app.metadata.name}", description, namespace=namespace, severity=severity)
