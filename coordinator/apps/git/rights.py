"""Determines the rights with which an app's commits are applied: those that its owner had at the start, and still
has."""

from cloudless.coordinator.access.core import accounts, rbac
from cloudless.coordinator.apps.core.following import secret_version
from cloudless.coordinator.core.state import State
from cloudless.core.model import Role, RoleBinding
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.model import App
from cloudless.resources.serviceaccount.model import ROLES, ServiceAccount


def owner_bindings(state: State, app: App) -> tuple[RoleBinding, ...]:
    """Returns the role bindings for the app's commits. Raises FailedPrecondition (NotFollowing) if it must not be
    followed now."""
    namespace, source, git = app.metadata.namespace, app.spec.git, app.git
    if source is None or git is None:
        raise _not_following(f"app {app.metadata.name} follows no repository", "see `cloudlessctl app follow --help`")
    again = f"to continue with your own rights: cloudlessctl app follow {app.metadata.name} -n {namespace}"
    limit = (RoleBinding(Role(git.role), namespace),) if git.role else ()
    held = held_by(state, git.owner, limit)
    if held is None:
        raise _not_following(f"{git.owner}, who set this up, was revoked", again)
    bindings = rbac.limited(held, limit)
    if not rbac.grants(bindings, Role.OPERATOR, namespace):
        raise _not_following(f"{git.owner}, who set this up, is no longer an operator of namespace {namespace}", again)
    # Variables can change anything in a Compose file, and every operator can write them.
    if secret_version(state, namespace, source.env_secret) != git.env_version:
        raise _not_following(f"secret {source.env_secret} has changed since {git.owner} set this up", again)
    return bindings


def held_by(state: State, actor: str, limit: tuple[RoleBinding, ...]) -> tuple[RoleBinding, ...] | None:
    """Returns the actor's present role bindings, `limit` for an external identity, or None if it is revoked."""
    kind, _, name = actor.partition("/")
    if kind == "user":
        user = state.users.get(name)
        return None if user is None or user.revoked else user.bindings
    if kind == "serviceaccount":
        namespace, _, name = name.partition("/")
        account = state.table(ServiceAccount).get((namespace, name))
        role = account and ROLES.get(account.spec.role)
        return (RoleBinding(role, namespace),) if role else None
    # The roles of an external identity are known only at its login.
    return None if accounts.is_removed(state, actor) else limit


def _not_following(message: str, remedy: str) -> FailedPrecondition:
    return FailedPrecondition(message, reason="NotFollowing", remedy=remedy)
