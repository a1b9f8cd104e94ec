"""Maintains the replicated records of access tokens: use counts and revocation. Its functions are pure.

A token is valid only while its record exists. Deleting a secret deletes the records, so no token outlives its secret.
"""

from bisect import bisect_left
from collections.abc import Iterable
from operator import attrgetter
from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.secret import AccessToken, Secret, SecretRecord, SecretTokens, is_expired
from cloudless.core.spec import Metadata
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, PermissionDenied, ResourceExhausted

TOKENS_PER_SECRET_MAX: Final = 1_000
TOKENS_MAX: Final = 50_000
_ID: Final = attrgetter("id")
_REMEDY: Final = "create another with `cloudlessctl secret token`"


@quick_frozen
class CreateAccessToken(Command):
    namespace: str = ""
    secret: str = ""
    token: AccessToken = AccessToken()


@quick_frozen
class UseAccessToken(Command):
    namespace: str = ""
    secret: str = ""
    token_id: str = ""


@quick_frozen
class RevokeAccessTokens(Command):
    namespace: str = ""
    secret: str = ""
    token_id: str = ""  # empty: all tokens of the secret


TABLE: Final = Table(kind="secrettokens", record=SecretTokens, field="secret_tokens", since=9)


def tokens_of(state: State, key: Key) -> tuple[AccessToken, ...]:
    """Returns the tokens of a secret, sorted by id. Includes expired tokens until they are garbage-collected."""
    found = state.table(SecretTokens).get(key)
    return () if found is None else found.tokens


def find(state: State, key: Key, token_id: str) -> AccessToken | None:
    tokens = tokens_of(state, key)
    at = bisect_left(tokens, token_id, key=_ID)
    return tokens[at] if at < len(tokens) and tokens[at].id == token_id else None


def check(state: State, key: Key, token_id: str, *, now_ms: int) -> tuple[AccessToken, SecretRecord]:
    """Returns the token's record and its secret, if the token may read that now. Raises PermissionDenied, and
    FailedPrecondition (SecretExpired)."""
    token, record = find(state, key, token_id), state.table(SecretRecord).get(key)
    if token is None or record is None:
        raise unknown()
    if token.revoked:
        raise _refused("was revoked", "TokenRevoked")
    if now_ms >= token.expires_at_ms:
        raise _refused("has expired", "TokenExpired")
    if _used_up(token):
        raise _refused("is used up", "TokenUsedUp")
    if token.audience not in record.secret.audiences:
        raise _refused(f"is for audience {token.audience}, which the secret does not have", "TokenWrongAudience")
    refuse_expired(record.secret, now_ms=now_ms)
    return token, record


def unknown() -> PermissionDenied:
    """Returns the error for an access token that has no record."""
    return _refused("is no longer valid: its secret was deleted, or it was used up or revoked", "TokenUnknown")


def refuse_expired(secret: Secret, *, now_ms: int) -> None:
    """Raises FailedPrecondition if the secret has expired."""
    if is_expired(secret, now_ms=now_ms):
        raise FailedPrecondition(
            f"secret {secret.metadata.namespace}/{secret.metadata.name} has expired",
            reason="SecretExpired",
            remedy="write its values again, with a later expiry or none",
        )


def create(t: Transition, command: CreateAccessToken) -> ApplyResult:
    """Records a token for one of an unexpired secret's audiences, and drops dead tokens for capacity."""
    key, token = (command.namespace, command.secret), command.token
    secret = _require_secret(t.state, key)
    refuse_expired(secret, now_ms=t.now_ms)
    if token.audience not in secret.audiences:
        has = f"its audiences are {', '.join(secret.audiences)}" if secret.audiences else "it has no audiences"
        raise PermissionDenied(
            f"secret {key[0]}/{key[1]} is not for audience {token.audience}: {has}",
            reason="TokenWrongAudience",
            remedy="to add an audience, write the secret's values again with --audience",
        )
    if not token.id or find(t.state, key, token.id) is not None:
        raise InvalidArgument("the token's id is empty or in use", reason="BadToken")
    _collect(t)
    tokens = tokens_of(t.state, key)
    others = sum(len(record.tokens) for record in t.state.table(SecretTokens).values()) - len(tokens)
    capacity = min(TOKENS_PER_SECRET_MAX, TOKENS_MAX - others)
    if len(tokens) >= capacity:
        # Drop revoked and used-up tokens: their records only make the error message more precise.
        tokens = tuple(old for old in tokens if not old.revoked and not _used_up(old))
    if len(tokens) >= capacity:
        raise ResourceExhausted(
            f"the limit of {TOKENS_PER_SECRET_MAX} valid access tokens for a secret, or {TOKENS_MAX} for the fabric, "
            "is reached",
            reason="TooManyTokens",
            remedy="revoke some, wait until they expire, or use a shorter --ttl",
        )
    made = replace(token, uses=0, revoked=False, created_by=t.actor, created_at_ms=t.now_ms)
    at = bisect_left(tokens, token.id, key=_ID)
    _store(t, key, (*tokens[:at], made, *tokens[at:]))
    return t.accepted("created")


def use(t: Transition, command: UseAccessToken) -> ApplyResult:
    """Checks that the token may read its secret, and counts one use."""
    key = (command.namespace, command.secret)
    token, _ = check(t.state, key, command.token_id, now_ms=t.now_ms)
    _store(t, key, (replace(old, uses=old.uses + 1) if old is token else old for old in tokens_of(t.state, key)))
    return t.accepted("updated")


def revoke(t: Transition, command: RevokeAccessTokens) -> ApplyResult:
    """Marks the secret's token with this ID as revoked, or all its tokens if no ID is given."""
    key, token_id = (command.namespace, command.secret), command.token_id
    _require_secret(t.state, key)
    if token_id and find(t.state, key, token_id) is None:
        raise NotFound(f"secret {key[0]}/{key[1]} has no access token {token_id}", reason="TokenUnknown")
    before = tokens_of(t.state, key)
    after = tuple(replace(token, revoked=True) if token_id in ("", token.id) else token for token in before)
    if after == before:
        return t.accepted("unchanged")
    _store(t, key, after)
    return t.accepted("updated")


def remove_all(t: Transition, key: Key) -> None:
    """Deletes the records of all access tokens of one secret."""
    _store(t, key, ())


def _collect(t: Transition) -> None:
    """Removes the expired tokens of all secrets."""
    for key in sorted(key for key, record in t.state.table(SecretTokens).items() if record.first_expiry_ms <= t.now_ms):
        _store(t, key, tokens_of(t.state, key))


def _store(t: Transition, key: Key, tokens: Iterable[AccessToken]) -> None:
    """Stores the unexpired ones of `tokens` as the secret's tokens, or removes the record if there are none."""
    now_ms = t.now_ms
    kept = tuple([token for token in tokens if token.expires_at_ms > now_ms])
    if kept:
        t.put(TABLE, SecretTokens(Metadata(key[1], key[0]), kept, min([token.expires_at_ms for token in kept])))
    elif key in t.state.table(SecretTokens):
        t.remove(TABLE, key)


def _require_secret(state: State, key: Key) -> Secret:
    record = state.table(SecretRecord).get(key)
    if record is None:
        raise NotFound(f"secret {key[0]}/{key[1]} does not exist", reason="SecretMissing")
    return record.secret


def _used_up(token: AccessToken) -> bool:
    return 0 < token.max_uses <= token.uses


def _refused(what: str, reason: str) -> PermissionDenied:
    return PermissionDenied(f"the access token {what}", reason=reason, remedy=_REMEDY)


COMMANDS: Final = (
    CommandType(CreateAccessToken, create, since=15),
    CommandType(UseAccessToken, use, since=15),
    CommandType(RevokeAccessTokens, revoke, since=15),
)
