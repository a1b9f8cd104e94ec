"""Decides who owns the source of an app that follows a repository."""

from cloudless.coordinator.apps.core.history import TABLE, emit
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.core.replacing import replace
from cloudless.core.secret import SecretRecord
from cloudless.resources.app.git import FETCHING, AppGitSource, AppGitState
from cloudless.resources.app.model import App


def source_put(t: Transition, before: AppGitSource | None, app: App, role: str) -> None:
    """Records a change of the app's git source, as part of PutApp. Whoever changes the source becomes its owner, so
    that nobody can borrow another's rights."""
    source = app.spec.git
    if source == before:
        return
    if source is None:
        t.put(TABLE, replace(app, git=None))
        emit(t, app, "unfollowed", "it no longer follows a repository")
        return
    earlier = app.git if app.git and before and before.url == source.url else AppGitState()
    request_poll(t, app, AppGitState(host_key=earlier.host_key, images=earlier.images), role)


def request_poll(t: Transition, app: App, git: AppGitState, role: str) -> None:
    """Makes the app's follower fetch its repository again. With a `role`, the entry's actor becomes the owner."""
    source, namespace = app.spec.git, app.metadata.namespace
    assert source is not None
    if role:
        git = replace(git, owner=t.actor, role=role, env_version=secret_version(t.state, namespace, source.env_secret))
        emit(t, app, "followed", f"it follows {source.url} with the rights of {t.actor}")
    git = replace(git, epoch=t.index, phase=FETCHING, message="", fetch_error="", blocked="", changed_at_ms=t.now_ms)
    t.put(TABLE, replace(app, git=replace(git, pushed=False)))


def secret_version(state: State, namespace: str, name: str) -> str:
    """Returns a text that changes with the secret's values, also if it is created again; empty if it does not exist."""
    record = state.table(SecretRecord).get((namespace, name))
    return "" if record is None else f"{record.secret.created_at_ms}.{record.secret.version}"
