"""Applies commands for users and their role bindings."""

from typing import Final

from cloudless.coordinator.access.core import rbac as roles
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.authority import MemberCertificate
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import PutUser, RevokeUser
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.core.model import Severity, User
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound


def put_user(t: Transition, command: PutUser) -> ApplyResult:
    """Creates the user or replaces its bindings; refuses a revoked name, or the loss of the last admin."""
    user = command.user
    if not is_dns_label(user.name):
        raise InvalidArgument(f"{user.name!r} is no user name", reason="BadUserName")
    if any(binding.role is None or not binding.namespace for binding in user.bindings):
        raise InvalidArgument("each binding needs a role and a namespace (or *)", reason="BadRoleBinding")
    before = t.state.users.get(user.name)
    if before is None:
        t.put_user(User(user.name, user.bindings, created_at_ms=t.now_ms))
        _emit(t, "security.user_created", user)
        return t.accepted("created")
    if before.revoked:
        # The revoked user's certificates may still exist, and must not become valid again.
        raise FailedPrecondition(
            f"user {user.name} was revoked", reason="UserRevoked", remedy="create the user under another name"
        )
    if before.bindings == user.bindings:
        return t.accepted("unchanged", revision=before.revision)
    after = replace(before, bindings=user.bindings)
    _keep_an_admin(t, before, after)
    t.put_user(after)
    _emit(t, "security.user_updated", user)
    return t.accepted("updated")


def revoke_user(t: Transition, command: RevokeUser) -> ApplyResult:
    """Marks the user as revoked and keeps the record, unless that would leave no admin."""
    user = t.state.users.get(command.name)
    if user is None:
        raise NotFound(f"user {command.name} does not exist", reason="UserUnknown")
    if user.revoked:
        return t.accepted("unchanged", revision=user.revision)
    after = replace(user, revoked=True)
    _keep_an_admin(t, user, after)
    t.put_user(after)
    t.emit(
        "security.cert_revoked",
        f"user/{user.name}",
        versions.reworded(t.state, "access revoked", formerly="may do nothing any more"),
        severity=Severity.WARNING,
    )
    return t.accepted("updated")


def _keep_an_admin(t: Transition, before: User, after: User) -> None:
    """Refuses a change that would leave the fabric without an administrator. One who has only a password does not
    count: backups, the CA and new certificates need a certificate."""
    if not roles.is_cluster_admin(before) or roles.is_cluster_admin(after):
        return
    others = [user for user in t.state.users.values() if user.name != before.name and roles.is_cluster_admin(user)]
    certified = {certificate.member for certificate in t.state.table(MemberCertificate).values()}
    if others and all(user.invited_by and f"user/{user.name}" not in certified for user in others):
        raise FailedPrecondition(
            f"user {before.name} is the last administrator with a certificate",
            reason="LastAdmin",
            remedy=f"first give one to another: cloudlessctl user put {min(other.name for other in others)} "
            "--role admin --out FILE",
        )
    if not others:
        raise FailedPrecondition(
            f"user {before.name} is the last administrator of the fabric",
            reason="LastAdmin",
            remedy="make another user an administrator (role admin in every namespace, *) first",
        )


def _emit(t: Transition, event_type: str, user: User) -> None:
    roles = ", ".join(f"{binding.role} in {binding.namespace}" for binding in user.bindings) or "no roles"
    t.emit(event_type, f"user/{user.name}", roles)


COMMANDS: Final = (
    CommandType(PutUser, put_user, since=1),
    CommandType(RevokeUser, revoke_user, since=1),
)
