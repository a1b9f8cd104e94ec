"""Signs and verifies access tokens: JWTs (RFC 7519) with HS256, which only coordinators verify.

Their key, algorithm, `typ` header and `aud` prefix all differ from those of join tokens (RFC 8725, 3.12).
"""

import hashlib
import hmac
from collections.abc import Callable
from typing import Any, Final, NamedTuple

import jwt

from cloudless.aio.clock import Clock
from cloudless.coordinator.rpc.call import Principal, note_for_audit
from cloudless.core.secret import AccessToken
from cloudless.errors import Unauthenticated, Unavailable
from cloudless.identity.tokens import issuer_of

CALLER_KIND: Final = "secrettoken"
_ALGORITHM: Final = "HS256"
_HEADERS: Final = {"typ": "secret-access+jwt"}
_AUDIENCE: Final = "cloudless-secret:"
# Times are checked against the injected clock, and the audience against the secret.
_CHECKS: Final[Any] = {"verify_exp": False, "verify_iat": False, "verify_aud": False}
_VERIFIED_MAX: Final = 4096


class Claims(NamedTuple):
    namespace: str
    secret: str
    audience: str
    expires_at_ms: int


class AccessTokenSigner:
    """Signs and verifies access tokens. `derive` gives 32 bytes for a purpose, the same on every coordinator until the
    root key changes."""

    def __init__(self, derive: Callable[[str], bytes], *, trust_domain: str, clock: Clock) -> None:
        self._derive = derive
        self._issuer = issuer_of(trust_domain)
        self._clock = clock
        self._verified: dict[bytes, Principal] = {}  # by the token's digest, so that a lookup reveals no prefix
        self.prefix = self._encode({}, bytes(32)).partition(".")[0] + "."  # the header, which all access tokens share

    def key(self) -> bytes:
        """Returns the signing key. Raises Unavailable (MasterKeyUnavailable), without details: the caller may be
        unauthenticated."""
        try:
            return self._derive("cloudless secrets, access tokens")
        except Unavailable as error:
            raise Unavailable(
                "this coordinator lacks the master key of secrets",
                reason=error.reason,
                remedy="`cloudlessctl cluster doctor` gives the cause",
            ) from None

    def sign(self, token: AccessToken, *, namespace: str, secret: str) -> str:
        return self._encode(
            {
                "iss": self._issuer,
                "sub": f"{namespace}/{secret}",
                "aud": _AUDIENCE + token.audience,
                "jti": token.id,
                "iat": token.created_at_ms // 1000,
                "exp": token.expires_at_ms / 1000,
            },
            self.key(),
        )

    def verify(self, text: str) -> Principal:
        """Verifies a token and returns its bearer, with `Claims`. Whether the token is revoked or used up is not
        checked here. Raises Unauthenticated (TokenAltered, TokenExpired)."""
        digest = hashlib.sha256(self.key() + text.encode()).digest()
        principal = self._verified.get(digest)
        if principal is None:
            principal = self._decode(text)
            if len(self._verified) >= _VERIFIED_MAX:
                self._verified.clear()
            self._verified[digest] = principal
        if self._clock.now_ms() >= principal.certificate_expires_at_ms:
            note_for_audit(actor=principal.actor, token_id=principal.token_id, namespace=principal.claims.namespace)
            raise Unauthenticated(
                f"the access token {principal.token_id} has expired",
                reason="TokenExpired",
                remedy="create another with `cloudlessctl secret token`",
            )
        return principal

    def _encode(self, payload: dict[str, object], key: bytes) -> str:
        return jwt.encode(payload, jwt.Key.from_secret(key, _ALGORITHM), headers=_HEADERS)

    def _decode(self, text: str) -> Principal:
        """Verifies a token's signature and returns its principal, or raises Unauthenticated."""
        try:
            key = jwt.Key.from_secret(self.key(), _ALGORITHM)
            payload = jwt.decode(text, key, algorithms=[_ALGORITHM], issuer=self._issuer, options=_CHECKS)
        except jwt.PyJWTError, ValueError, RecursionError:
            raise _altered() from None
        # Base64 has several spellings of one signature.
        if not hmac.compare_digest(self._encode(payload, self.key()).encode(), text.encode()):
            raise _altered()
        namespace, _, secret = payload["sub"].partition("/")
        claims = Claims(namespace, secret, payload["aud"].removeprefix(_AUDIENCE), round(payload["exp"] * 1000))
        return Principal(CALLER_KIND, payload["jti"], "", claims.expires_at_ms, token_id=payload["jti"], claims=claims)


def _altered() -> Unauthenticated:
    return Unauthenticated(
        "the access token's signature is not valid: it was altered or truncated, is for another fabric, "
        "or predates a migration of the master key",
        reason="TokenAltered",
        remedy="copy the whole token, or create another with `cloudlessctl secret token`",
    )
