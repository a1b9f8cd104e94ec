"""Stores API tokens, as hashes. A revoked token is deleted, and each creation deletes those that no longer work."""

from typing import Annotated, Final

from cloudless.coordinator.access.core import accounts, lineage, rbac
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.model import CredentialUse, RoleBinding
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.since import Since
from cloudless.core.spec import Metadata
from cloudless.errors import AlreadyExists, NotFound, PermissionDenied, ResourceExhausted

TOKENS_MAX: Final = 10_000
TOKENS_PER_OWNER_MAX: Final = 100
_USER: Final = "user/"
# The purposes of tokens of the fabric's own users. A session has whatever roles its user has.
SESSION, SITE, INVITATION = "session", "site", "invitation"


@quick_frozen
class ApiToken:
    id: str = ""
    owner: str = ""  # an actor: user/NAME, or an external identity
    description: str = ""
    bindings: tuple[RoleBinding, ...] = ()
    secret_sha256: str = ""
    created_at_ms: int = 0
    expires_at_ms: int = 0
    revision: int = 0
    groups: tuple[str, ...] = ()
    logouts: Annotated[int, Since(17)] = 0  # a console session that began at a lower count has ended
    purpose: Annotated[str, Since(18)] = ""
    issuer: Annotated[str, Since(18)] = ""  # of an invitation
    made_with: Annotated[tuple[CredentialUse, ...], Since(18)] = ()


@quick_frozen
class CreateApiToken(Command):
    token: ApiToken = ApiToken()
    ttl_ms: int = 0


@quick_frozen
class RevokeApiToken(Command):
    id: str = ""


@quick_frozen
class EndConsoleSessions(Command):
    token_id: str = ""


TABLE: Final = Table(
    kind="apitoken",
    record=ApiToken,
    field="api_tokens",
    since=9,
    needs=lambda token: 10 if token.groups else 9,
    metadata=lambda token: Metadata(token.id, ""),
)


def find(state: State, token_id: str) -> ApiToken | None:
    return state.table(ApiToken).get(("", token_id))


def owner_bindings(state: State, token: ApiToken) -> tuple[RoleBinding, ...] | None:
    """Returns the most that the token may grant now; None if its owner was revoked. The roles of an external identity
    are known only at its login."""
    if not token.owner.startswith(_USER):
        return None if accounts.is_removed(state, token.owner) else token.bindings
    user = state.users.get(token.owner.removeprefix(_USER))
    return None if user is None or user.revoked else user.bindings


def granted(token: ApiToken, held: tuple[RoleBinding, ...]) -> tuple[RoleBinding, ...]:
    """Returns the bindings that a token grants, given `held` from `owner_bindings`."""
    return held if token.purpose == SESSION else rbac.limited(token.bindings, held)


def is_usable(state: State, token: ApiToken, now_ms: int) -> bool:
    """Returns whether the token is unexpired, its owner valid, and any issuer still a cluster admin."""
    if token.issuer:  # an invitation lapses with the right to make it
        issuer = state.users.get(token.issuer.removeprefix(_USER))
        if issuer is None or not rbac.is_cluster_admin(issuer):
            return False
    return now_ms < token.expires_at_ms and owner_bindings(state, token) is not None


def create_api_token(t: Transition, command: CreateApiToken) -> ApplyResult:
    """Stores a token whose roles its owner holds, deletes unusable ones, and may evict an old session."""
    token = replace(command.token, created_at_ms=t.now_ms, expires_at_ms=t.now_ms + command.ttl_ms)
    if accounts.is_removed(t.state, token.owner) or (token.purpose and owner_bindings(t.state, token) is None):
        raise accounts.removed(token.owner)
    lineage.check_maker(t.state, token.made_with)
    held = owner_bindings(t.state, token) or ()
    for binding in token.bindings:
        if binding.role is None or not rbac.grants(held, binding.role, binding.namespace):
            raise PermissionDenied(
                f"{token.owner} does not have role {binding.role} in {binding.namespace}, so a token cannot have it",
                reason="RoleNotHeld",
                remedy="`cloudlessctl auth whoami` shows your roles",
            )
    if find(t.state, token.id) is not None:
        raise AlreadyExists(f"API token {token.id} exists", reason="ApiTokenExists")
    own = []
    for other in sorted(t.state.table(ApiToken).values(), key=lambda stored: (stored.revision, stored.id)):
        if not is_usable(t.state, other, t.now_ms):
            t.remove(TABLE, TABLE.key(other))
        elif other.owner == token.owner:
            own.append(other)
    if len(own) >= TOKENS_PER_OWNER_MAX:
        # Evict the oldest session: a user who cannot log in could not revoke one.
        sessions = [stored for stored in own if stored.purpose in (SESSION, SITE) or not stored.owner.startswith(_USER)]
        if sessions:
            t.remove(TABLE, TABLE.key(sessions[0]))
        elif not token.purpose:
            raise _too_many(f"{token.owner} has {TOKENS_PER_OWNER_MAX}")
    if len(t.state.table(ApiToken)) >= TOKENS_MAX:
        raise _too_many(f"the fabric has {TOKENS_MAX}")
    t.put(TABLE, token)
    roles = ", ".join(f"{binding.role} in {binding.namespace}" for binding in token.bindings) or "no roles"
    t.emit("security.api_token_created", f"apitoken/{token.id}", f"for {token.owner}: {roles}")
    return t.accepted("created")


def revoke_api_token(t: Transition, command: RevokeApiToken) -> ApplyResult:
    token = find(t.state, command.id)
    if token is None:
        raise not_found()
    t.remove(TABLE, TABLE.key(token))
    t.emit("security.api_token_revoked", f"apitoken/{token.id}", f"of {token.owner}")
    return t.accepted("deleted")


def end_console_sessions(t: Transition, command: EndConsoleSessions) -> ApplyResult:
    """Increments the token's logout count, which invalidates its console sessions."""
    token = find(t.state, command.token_id)
    if token is None:
        raise not_found()
    t.put(TABLE, replace(token, logouts=token.logouts + 1))
    return t.accepted("updated")


def not_found() -> NotFound:
    """Returns the NotFound error, which does not quote the id: the token itself may have been given in its place."""
    return NotFound(
        "there is no API token with this id", reason="ApiTokenNotFound", remedy="see `cloudlessctl auth token list`"
    )


def _too_many(who_has: str) -> ResourceExhausted:
    return ResourceExhausted(
        f"{who_has} API tokens, which is the limit",
        reason="TooManyApiTokens",
        remedy="revoke unused ones: `cloudlessctl auth token list`",
    )


COMMANDS: Final = (
    CommandType(CreateApiToken, create_api_token, since=15),
    CommandType(RevokeApiToken, revoke_api_token, since=15),
    CommandType(EndConsoleSessions, end_console_sessions, since=17),
)
