"""Stores how far an app has followed its repository. The texts of the events are replicated state."""

from typing import Final

from cloudless.coordinator.apps.core.following import request_poll
from cloudless.coordinator.apps.core.history import TABLE, emit, find_app
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.transition import Transition
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.errors import Conflict, FailedPrecondition
from cloudless.resources.app.git import BUILDING, FAILED, WAITING, AppGitSource, AppGitState
from cloudless.resources.app.model import App

_EVENTS: Final = {
    BUILDING: ("build_started", Severity.INFO),
    FAILED: ("commit_failed", Severity.WARNING),
    WAITING: ("commit_waiting", Severity.WARNING),
}


@quick_frozen
class RequestAppSync(Command):
    namespace: str = ""
    name: str = ""
    rebuild: bool = False
    role: str = ""
    approved: str = ""


@quick_frozen
class RecordAppGit(Command):
    namespace: str = ""
    name: str = ""
    before: AppGitState = AppGitState()
    after: AppGitState = AppGitState()


def followed(app: App) -> tuple[AppGitSource, AppGitState]:
    """Returns the app's git source and state. Raises FailedPrecondition (NotFollowing)."""
    if app.spec.git is None or app.git is None:
        remedy = f"cloudlessctl app follow {app.metadata.name} URL"
        raise FailedPrecondition(f"app {app.metadata.name} follows no repository", reason="NotFollowing", remedy=remedy)
    return app.spec.git, app.git


def request_app_sync(t: Transition, command: RequestAppSync) -> ApplyResult:
    """Requests a poll of the app's repository, optionally approving the waiting commit or rebuilding."""
    app = find_app(t.state, command.namespace, command.name)
    _, git = followed(app)
    if command.approved:
        if git.phase != WAITING or not git.commit.id.startswith(command.approved):
            waits = f"commit {git.commit.id[:12]} is" if git.phase == WAITING else "no commit is"
            raise FailedPrecondition(f"that commit is not waiting for approval; {waits}", reason="CommitNotWaiting")
        emit(t, app, "commit_approved", f"commit {git.commit.id[:12]}")
    git = replace(git, approved=git.commit.id if command.approved else "", images={} if command.rebuild else git.images)
    request_poll(t, app, git, command.role)
    return t.accepted("updated")


def record_app_git(t: Transition, command: RecordAppGit) -> ApplyResult:
    """Replaces an app's git status if it is still the expected one, and emits events for changes."""
    app, before, after = find_app(t.state, command.namespace, command.name), command.before, command.after
    if app.git != before:
        raise Conflict(f"app {command.name} has changed meanwhile", reason=DECIDED_BEFORE, remedy="try again")
    if after == before:
        return t.accepted("unchanged", revision=app.revision)
    if (after.commit.id, after.phase) != (before.commit.id, before.phase):
        after = replace(after, changed_at_ms=t.now_ms)
        if after.phase in _EVENTS:
            change, severity = _EVENTS[after.phase]
            emit(t, app, change, f"commit {after.commit.id[:12]}: {after.message}".rstrip(": "), severity)
    trouble, earlier = after.blocked or after.fetch_error, before.blocked or before.fetch_error
    if trouble and trouble != earlier:
        emit(t, app, "following_stalled", trouble, Severity.WARNING)
    elif earlier and not trouble:
        emit(t, app, "following_resumed", "it follows its repository again")
    t.put(TABLE, replace(app, git=after))
    return t.accepted("updated")


COMMANDS: Final = (
    CommandType(RequestAppSync, request_app_sync, since=17),
    CommandType(RecordAppGit, record_app_git, since=17),
)
