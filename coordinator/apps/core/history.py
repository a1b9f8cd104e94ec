"""Defines the table of apps, and manages their revisions."""

from typing import Final

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.restore_points import points_of
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.errors import Conflict, FailedPrecondition, NotFound
from cloudless.resources.app.model import FAILED, HEALTHY, REVISIONS_MAX, VERIFYING, App, AppRevision
from cloudless.resources.app.updates import AppUpdatePhase, blocks_changes, describe_step, in_progress

TABLE: Final = Table(kind="app", record=App, field="apps", since=11)
SEQUENCE_SCHEMA: Final = 20  # an update is an ordinary revision, and any revision may return
ROLLBACK: Final = "rollback to "  # how the cause of a revision from `app rollback` begins


@quick_frozen
class AddAppRevision(Command):
    namespace: str = ""
    name: str = ""
    revision: AppRevision = AppRevision()


def find_app(state: State, namespace: str, name: str) -> App:
    """Returns the app. Raises NotFound (AppNotFound)."""
    if (app := state.table(App).get((namespace, name))) is None:
        raise NotFound(f"app {namespace}/{name} does not exist", reason="AppNotFound")
    return app


def find_revision(app: App, number: int) -> AppRevision:
    """Returns the revision with this number from the app's history. Raises NotFound (RevisionNotKept)."""
    for revision in app.history:
        if revision.number == number:
            return revision
    kept = ", ".join(str(revision.number) for revision in app.history) or "none"
    what = f"revision {number}" if number > 0 else "earlier revision" if app.history else "revision"
    raise NotFound(f"app {app.metadata.name} has no {what}", reason="RevisionNotKept", remedy=f"its revisions: {kept}")


def kept_revisions(state: State, app: App) -> list[AppRevision]:
    """Returns every revision that the app can return to: those of its history, and those of its restore points."""
    return [*app.history, *(point.app_revision for point in points_of(state, app) if app.history)]


def unjudged(revision: AppRevision) -> AppRevision:
    """Returns the revision without its outcome and the other fields that describe only the change that made it."""
    without_trial = replace(revision, outcome="", failure="", watched=(), watched_routes=(), found_absent=())
    return replace(without_trial, unattended=False, returns=False, returns_to=0)


def judged_history(app: App) -> tuple[AppRevision, ...]:
    """Returns the app's revisions, with the verdicts of the updates that made or undid them."""
    updates = app.update.updates if app.update else ()
    made = {update.number: update.revision for update in updates}
    healthy = {update.revision for update in updates if update.phase is AppUpdatePhase.SUCCEEDED}
    failed = {
        update.revision or update.undoes_revision or made.get(update.undoes): update.cause
        for update in reversed(updates)
        if update.cause
    }

    def judged(revision: AppRevision) -> AppRevision:
        """Returns the revision with the outcome that the app's updates give it."""
        if revision.number in failed and revision.outcome != FAILED:
            return replace(revision, outcome=FAILED, failure=failed[revision.number])
        if revision.outcome == VERIFYING and revision is not app.current:  # an update has ended its trial
            return replace(revision, outcome="", watched=())
        return replace(revision, outcome=revision.outcome or HEALTHY) if revision.number in healthy else revision

    return tuple(map(judged, app.history))


def rollback_target(app: App, *, before: int = 0) -> AppRevision:
    """Returns the newest revision that has not failed, before this number or else the current one. Raises NotFound
    (RevisionNotKept) and FailedPrecondition (RevisionFailed)."""
    earlier = [revision for revision in judged_history(app) if revision.number < (before or app.current.number)]
    for revision in reversed(earlier):
        if revision.outcome != FAILED:
            return revision
    last = earlier[-1] if earlier else find_revision(app, 0)
    raise FailedPrecondition(
        f"every earlier revision of app {app.metadata.name} has failed; revision {last.number}: {last.failure}",
        reason="RevisionFailed",
        remedy=f"apply a fix, or run it anyway: cloudlessctl app rollback {app.metadata.name} {last.number}",
    )


def _retained(revisions: tuple[AppRevision, ...]) -> tuple[AppRevision, ...]:
    """Trims the history to `REVISIONS_MAX`, but keeps the target of a rollback and the last commit."""
    earlier = revisions[:-1]
    needed = [revision for revision in earlier if revision.outcome != FAILED][-1:] + [
        revision for revision in revisions if revision.unattended
    ][-1:]
    dropped = [revision for revision in earlier if revision not in needed][: max(0, len(revisions) - REVISIONS_MAX)]
    return tuple(revision for revision in revisions if revision not in dropped)


def add_revision(t: Transition, app: App, revision: AppRevision) -> App:
    """Stores the app with a new current revision. Raises Conflict (DecidedBefore) unless its number is the next one.

    The content of a revision that this drops is removed by the app's next apply.
    """
    if revision.number != app.current.number + 1:
        raise Conflict(f"app {app.metadata.name} has changed meanwhile", reason=DECIDED_BEFORE, remedy="try again")
    added = replace(revision, created_at_ms=t.now_ms, actor=revision.actor or t.actor)
    before = app.current.images
    # A pulled image waits only while the revisions keep the digest that it is newer than.
    pulled = {
        tag: image for tag, image in app.pulled_images.items() if added.images.get(tag) in (None, before.get(tag))
    }
    app = replace(app, history=_retained((*app.history, added)), pulled_images=pulled, updated_at_ms=t.now_ms)
    t.put(TABLE, app)
    emit(t, app, "applied", f"revision {added.number}" + (f": {added.cause}" if added.cause else ""))
    return app


def require_no_update(app: App, *, in_any_phase: bool = False) -> None:
    """Raises FailedPrecondition (UpdateInProgress) while the app returns to old data, which relies on an unchanged
    app."""
    running = app.update.running if app.update else None
    if running is not None and (in_any_phase or blocks_changes(running)):
        step = describe_step(running, running.phase)
        raise in_progress(app.metadata.namespace, app.metadata.name, step)


def emit(t: Transition, app: App, change: str, description: str, severity: Severity = Severity.INFO) -> None:
    """Emits the event `app.CHANGE` about the app, in its namespace."""
    namespace = app.metadata.namespace
    t.emit(f"app.{change}", f"app/{namespace}/{app.metadata.name}", description, namespace=namespace, severity=severity)
