"""Issues and verifies API tokens: `clt_ID_SECRET`. The secret has 256 random bits, so a fast hash protects it.

A session of a coordinator's console presents `clt_ID_SECRET.N`, which works until the token's logout N + 1.
"""

import hashlib
import hmac
import re
import secrets
from collections.abc import Sequence
from typing import Final

from cloudless.coordinator.access.api_tokens.state import (
    SESSION,
    ApiToken,
    CreateApiToken,
    find,
    granted,
    is_usable,
    owner_bindings,
)
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.bearer import Verifier
from cloudless.coordinator.rpc.call import Principal, note_for_audit
from cloudless.core.model import CredentialUse, RoleBinding
from cloudless.errors import Unauthenticated
from cloudless.identity.spiffe import USER

PREFIX: Final = "clt_"
_NEW_ONE: Final = "log in again, or create a new token with `cloudlessctl user token create`"


async def issue(
    backend: Backend,
    *,
    owner: str,
    bindings: Sequence[RoleBinding],
    ttl_ms: int,
    description: str = "",
    groups: Sequence[str] = (),
    purpose: str = "",
    made_with: tuple[CredentialUse, ...] = (),
) -> tuple[ApiToken, str]:
    """Stores a new token for the current call, and returns its record and its text. The caller validates the arguments.

    The text cannot be reproduced, so a repeated request creates another token. Raises PermissionDenied (RoleNotHeld),
    ResourceExhausted (TooManyApiTokens)."""
    token_id, secret = secrets.token_hex(6), secrets.token_hex(32)
    token = ApiToken(
        token_id,
        owner,
        description,
        tuple(bindings),
        _sha256(secret),
        groups=tuple(groups),
        purpose=purpose,
        made_with=made_with,
    )
    note_for_audit(resource=f"apitoken/{token_id}")
    await backend.write(CreateApiToken(token, ttl_ms), suffix=f"/{token_id}")
    return find(backend.state, token_id) or token, f"{PREFIX}{token_id}_{secret}"


def verifier(backend: Backend) -> Verifier:
    return Verifier(PREFIX, lambda text: verify(backend.state, text, backend.clock.now_ms()))


def verify(state: State, text: str, now_ms: int) -> Principal:
    """Returns the principal of an API token. Raises Unauthenticated: TokenUnknown, TokenExpired, UserRevoked,
    NotLoggedIn."""
    token_id, _, secret = text.removeprefix(PREFIX).partition("_")
    secret, in_session, logouts = secret.partition(".")
    token = find(state, token_id)
    if token is None or not hmac.compare_digest(token.secret_sha256, _sha256(secret)):
        message = "your login has ended, or the API token is unknown, revoked or expired"
        raise Unauthenticated(message, reason="TokenUnknown", remedy=_NEW_ONE)
    if not is_usable(state, token, now_ms):
        note_for_audit(actor=token.owner, token_id=token.id)
    if token.expires_at_ms <= now_ms:
        raise Unauthenticated(f"API token {token.id} has expired", reason="TokenExpired", remedy=_NEW_ONE)
    # A greater count is from a coordinator that is ahead of this one.
    if in_session and not (re.fullmatch("[0-9]{1,18}", logouts) and int(logouts) >= token.logouts):
        raise Unauthenticated("this session was logged out", reason="NotLoggedIn", remedy="log in to the console")
    held = owner_bindings(state, token)
    if held is None:
        raise Unauthenticated(
            f"{token.owner}, who created this token, was revoked", reason="UserRevoked", remedy="ask an administrator"
        )
    return Principal(
        USER,
        token.owner.partition("/")[2],
        "",
        token.expires_at_ms,
        bindings=granted(token, held),
        token_id=token.id,
        actor=token.owner,
        groups=token.groups,
        logouts=token.logouts,
        by_password=token.purpose == SESSION,
        made_with=token.made_with,
    )


def _sha256(secret: str) -> str:
    return hashlib.sha256(secret.encode()).hexdigest()
