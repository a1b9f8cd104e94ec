"""Applies invitations, passwords and removals. An invitation is stored as an API token that the API does not accept."""

from typing import Annotated, Final

from cloudless.coordinator.access.api_tokens import state as tokens
from cloudless.coordinator.access.api_tokens.state import INVITATION, ApiToken, CreateApiToken
from cloudless.coordinator.access.core import accounts, lineage
from cloudless.coordinator.access.core.accounts import OWN, SCHEMA, Account, folded
from cloudless.coordinator.apps.core import history
from cloudless.coordinator.core.authority import CERTIFICATES, MemberCertificate, certificate_id
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.network.devices import state as devices
from cloudless.coordinator.people.accounts.credentials import RevokeCredentials
from cloudless.coordinator.people.accounts.revocation import REVOKED_PER_USER_MAX, revoke_credentials
from cloudless.coordinator.people.second_factors import state as factors
from cloudless.coordinator.storage.buckets import keys
from cloudless.core.model import CredentialUse, JoinToken, Severity, User
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.since import Since
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import AlreadyExists, FailedPrecondition, InvalidArgument, NotFound, Unauthenticated
from cloudless.resources.access.model import AccessDevice
from cloudless.resources.app.model import App
from cloudless.resources.bucket.model import BucketKey

TABLE: Final = accounts.TABLE


@quick_frozen
class InviteUser(Command):
    """Stores an invitation, and creates `user` if it does not exist. The roles of an existing one stay."""

    user: User = User()
    invitation: ApiToken = ApiToken()
    ttl_ms: int = 0
    reset: bool = False
    # Set if a removed user has the name. It is by the clock that dates certificates, which the log's time may trail.
    reused_at_ms: Annotated[int, Since(19)] = 0


@quick_frozen
class PutPassword(Command):
    actor: str = ""
    password_hash: str = ""
    invitation_id: str = ""
    session_id: str = ""
    made_with: tuple[CredentialUse, ...] = ()  # empty: as the password before it


@quick_frozen
class CloseAccount(Command):
    """Ends a user's account. For one of the fabric's own users, it shares an entry with RevokeUser."""

    actor: str = ""


@quick_frozen
class ReopenAccount(Command):
    actor: str = ""


def invite_user(t: Transition, command: InviteUser) -> ApplyResult:
    """Creates the user if needed, and replaces any earlier invitation; refuses a name that is taken."""
    name = command.user.name
    actor, before = OWN + name, t.state.users.get(name)
    if not is_dns_label(name) or any(
        binding.role is None or not binding.namespace for binding in command.user.bindings
    ):
        raise InvalidArgument(f"{name[:80]!r} is no user name, or a binding is incomplete", reason="BadUserName")
    if command.reset and (before is None or (before.revoked and command.reused_at_ms)):
        raise NotFound(f"user {name} does not exist", reason="UserUnknown", remedy="leave out --reset")
    new = User(name, command.user.bindings, created_at_ms=t.now_ms, invited_by=command.invitation.issuer)
    if before is None:
        t.put_user(new)
    elif before.revoked and command.reused_at_ms:
        _replace_removed_user(t, before, new, at_ms=command.reused_at_ms)
    elif before.revoked:  # only in the entries of earlier releases, or just after a removal
        raise FailedPrecondition(
            f"user {name} was removed, and a name is used once", reason="UserRevoked", remedy="choose another name"
        )
    elif not command.reset and (not before.invited_by or _has_logged_in(t.state, actor)):
        raise AlreadyExists(
            f"user {name} exists",
            reason="UserExists",
            remedy=f"choose another name, or for a link that replaces the password: user invite {name} --reset",
        )
    _end_tokens(
        t, [token for token in tokens_of(t.state, actor) if token.owner == actor and token.purpose == INVITATION]
    )
    invitation = replace(command.invitation, owner=actor, purpose=INVITATION, bindings=())
    tokens.create_api_token(t, CreateApiToken(invitation, command.ttl_ms))
    t.emit("security.user_invited", actor, f"by {invitation.issuer}")
    return t.accepted("created")


def _replace_removed_user(t: Transition, removed: User, new: User, *, at_ms: int) -> None:
    """Deletes all that was dead only because its owner was, so that the new user of the name inherits nothing."""
    actor, revoked = OWN + removed.name, list(removed.revoked_credentials)
    close_account(t, CloseAccount(actor))
    _end_tokens(t, tokens_of(t.state, actor))
    for _, key in sorted(t.state.table(BucketKey).items()):
        if key.owner == actor:
            keys.remove(t, key.id)
    for _, app in sorted(t.state.table(App).items()):
        if app.git is not None and app.git.owner == actor:
            t.put(history.TABLE, replace(app, git=replace(app.git, owner=f"{actor} (removed)")))
    for table_key, certificate in sorted(t.state.table(MemberCertificate).items()):
        if certificate.member == actor:
            revoked.append(certificate_id(certificate.public_key_sha256))
            t.remove(CERTIFICATES, table_key)
    since_ms = at_ms // 1000 * 1000  # certificates have whole seconds
    t.put_user(replace(new, revoked_credentials=tuple(revoked[-REVOKED_PER_USER_MAX:]), unrecorded_since_ms=since_ms))


def _has_logged_in(state: State, actor: str) -> bool:
    """Returns whether a user has a password or a certificate."""
    certificates = state.table(MemberCertificate).values()
    return bool(accounts.password_hash(state, actor)) or any(
        certificate.member == actor for certificate in certificates
    )


def put_password(t: Transition, command: PutPassword) -> ApplyResult:
    """Stores a user's password hash, and deletes the user's invitations and other sessions."""
    actor = command.actor
    if command.invitation_id:
        invitation = tokens.find(t.state, command.invitation_id)
        if invitation is None or invitation.owner != actor or not tokens.is_usable(t.state, invitation, t.now_ms):
            raise invitation_refused()
    user = t.state.users.get(actor.removeprefix(OWN))
    if user is None or user.revoked or not actor.startswith(OWN):
        raise accounts.removed(actor)
    if not command.invitation_id:
        lineage.check_maker(t.state, command.made_with)
    own = (token for token in tokens_of(t.state, actor) if token.owner == actor)
    _end_tokens(t, [token for token in own if token.purpose and token.id != command.session_id])
    before = accounts.find(t.state, actor)
    made_with = command.made_with or (before.made_with if before else ())
    t.put(TABLE, Account(actor, command.password_hash, made_with=made_with))
    t.emit("security.password_set", actor, "with an invitation" if command.invitation_id else "by its user")
    return t.accepted("updated")


def close_account(t: Transition, command: CloseAccount) -> ApplyResult:
    """Ends a user's devices and join tokens, and deletes the account or marks it as removed."""
    actor, before = command.actor, t.state
    if not actor.startswith(OWN):  # a revoked user's tokens and invitations are dead, and say why while they exist
        _end_tokens(t, tokens_of(t.state, actor))
    for device in devices_of(t.state, actor):
        t.remove(devices.TABLE, devices.TABLE.key(device))
    for token in join_tokens_of(t.state, actor, t.now_ms):
        t.put_token(replace(token, revoked=True))
    if actor.startswith(OWN):
        factors.forget(t, actor)
        if accounts.find(t.state, actor) is not None:
            t.remove(TABLE, accounts.key_of(actor))
    elif not accounts.is_removed(t.state, actor):
        t.put(TABLE, Account(actor, removed_at_ms=max(t.now_ms, 1)))
        t.emit("security.user_removed", actor, "access revoked", severity=Severity.WARNING)
    return t.outcome(before, revision=t.index)


def reopen_account(t: Transition, command: ReopenAccount) -> ApplyResult:
    """Deletes the record of a user's removal, so that the user may log in again."""
    if not accounts.is_removed(t.state, command.actor):
        raise NotFound(f"{command.actor} was not removed", reason="UserUnknown", remedy="see `cloudlessctl user list`")
    t.remove(TABLE, accounts.key_of(command.actor))
    t.emit("security.user_readmitted", command.actor, "may log in again")
    return t.accepted("deleted")


def tokens_of(state: State, actor: str) -> list[ApiToken]:
    """Returns the user's own tokens, and the invitations that the user made."""
    found = (token for token in state.table(ApiToken).values() if folded(actor) in (folded(token.owner), token.issuer))
    return sorted(found, key=lambda token: token.id)


def devices_of(state: State, actor: str) -> list[AccessDevice]:
    """Returns the user's own devices, and those that the user added for others, and so has seen the keys of."""
    every = state.table(AccessDevice).values()
    found = (device for device in every if folded(actor) in (folded(device.owner), folded(device.added_by)))
    return sorted(found, key=lambda device: (device.owner, device.name))


def join_tokens_of(state: State, actor: str, now_ms: int) -> list[JoinToken]:
    """Returns the join tokens that the user created, and that would still admit a node."""
    usable = (token for token in state.tokens.values() if not token.revoked and token.uses < token.max_uses)
    found = (token for token in usable if now_ms < token.expires_at_ms and folded(token.created_by) == folded(actor))
    return sorted(found, key=lambda token: token.id)


def invitation_refused() -> Unauthenticated:
    return Unauthenticated(
        "the invitation was already used, has expired or was withdrawn",
        reason="InvitationRefused",
        remedy="log in with your password if you chose one, or ask for a new link",
    )


def _end_tokens(t: Transition, ending: list[ApiToken]) -> None:
    for token in ending:
        t.remove(tokens.TABLE, tokens.TABLE.key(token))


COMMANDS: Final = (
    CommandType(InviteUser, invite_user, since=SCHEMA),
    CommandType(PutPassword, put_password, since=SCHEMA),
    CommandType(CloseAccount, close_account, since=SCHEMA),
    CommandType(ReopenAccount, reopen_account, since=SCHEMA),
    CommandType(RevokeCredentials, revoke_credentials, since=SCHEMA),
)
