"""Checks the login sessions of sites, which have the form `ID_SECRET`. Its functions are pure.

A session is stored as an API token without roles, so it is listed, revoked and expired like one. Its hash covers the
site's origin, so it is valid at no other site. The hashed text has a dot, at which the API cuts a secret off, so no
bearer token has that hash.
"""

import hashlib
import hmac
from typing import Final

from cloudless.coordinator.access.api_tokens.state import TOKENS_MAX, ApiToken, find, is_usable
from cloudless.coordinator.core.state import State
from cloudless.errors import ResourceExhausted

SESSIONS_MAX: Final = TOKENS_MAX // 2  # visitors of sites must not use up the tokens of the API


def secret_sha256(secret: str, *, origin: str) -> str:
    """Returns the hex SHA-256 of the session's secret, bound to the site's origin."""
    return hashlib.sha256(f"site.{origin} {secret}".encode()).hexdigest()


def session_of(state: State, text: str, *, origin: str, now_ms: int) -> ApiToken | None:
    """Returns the token of the session `text` if it is valid at the origin now, else None."""
    token_id, _, secret = text.partition("_")
    token = find(state, token_id)
    if token is None or not hmac.compare_digest(token.secret_sha256, secret_sha256(secret, origin=origin)):
        return None
    return token if is_usable(state, token, now_ms) else None


def check_capacity(state: State, now_ms: int) -> None:
    """Raises ResourceExhausted (TooManySessions) if sites have `SESSIONS_MAX` unexpired sessions."""
    tokens = state.table(ApiToken).values()
    if sum(not token.bindings and now_ms < token.expires_at_ms for token in tokens) >= SESSIONS_MAX:
        remedy = "ask an administrator to revoke some, or to shorten oidc.token_ttl"
        raise ResourceExhausted(f"sites have {SESSIONS_MAX} sessions", reason="TooManySessions", remedy=remedy)
