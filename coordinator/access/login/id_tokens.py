"""Validates ID tokens (OpenID Connect Core 1.0, section 3.1.3.7)."""

import hmac
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import jwt

from cloudless.coordinator.access.login.provider import Provider, quoted
from cloudless.errors import Unauthenticated

# Asymmetric algorithms only: with HS256, anyone who knows the client secret could sign.
ALGORITHMS: Final = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA")
CLOCK_SKEW_MS: Final = 60_000
UNKNOWN_KEY: Final = "IdTokenSignature"
_RSA_BITS_MIN: Final = 2048


def validate(
    token: object,
    keys: Sequence[Mapping[str, object]],
    *,
    issuer: str,
    client_id: str,
    nonce: str,
    now_ms: int,
    any_party: bool = False,
) -> dict[str, Any]:
    """Validates an ID token and returns its claims. `nonce` is empty if none was sent. Raises Unauthenticated:
    IdTokenSignature if none of the JWKs `keys` has signed it, else IdTokenInvalid. `any_party` accepts a token that
    another party requested for us."""
    claims = _verified(token, keys)
    if claims.get("iss") != issuer:
        raise _invalid(f"its issuer is {quoted(claims.get('iss'))}, not {issuer!r}")
    audience = claims.get("aud")
    audiences = audience if isinstance(audience, list) else [audience]
    if client_id not in audiences:
        raise _invalid(f"its audience is {quoted(audience)}, not {client_id!r}")
    if not any_party and ("azp" in claims or len(audiences) > 1) and claims.get("azp") != client_id:
        raise _invalid(f"it was issued to {quoted(claims.get('azp'))}, not to {client_id!r}")
    if not isinstance(claims.get("sub"), str) or not claims["sub"]:
        raise _invalid("it has no subject")
    if _time_claim_ms(claims, "exp") + CLOCK_SKEW_MS <= now_ms:
        raise _invalid("it has expired by the coordinator's clock")
    if max(_time_claim_ms(claims, name) for name in {"iat"} | ({"nbf"} & claims.keys())) - CLOCK_SKEW_MS > now_ms:
        raise _invalid("it is not valid yet by the coordinator's clock")
    if nonce and not is_same(claims.get("nonce"), nonce):
        raise _invalid("its nonce is not that of this login")
    return claims


async def with_keys_of(
    provider: Provider, check: Callable[[list[dict[str, object]]], dict[str, object]]
) -> dict[str, Any]:
    """Runs `check` with the provider's keys, and again with fresh ones if it finds no signer among them."""
    keys = await provider.keys()
    try:
        return check(keys)
    except Unauthenticated as error:
        if error.reason != UNKNOWN_KEY:
            raise
    return check(await provider.keys(instead_of=keys))


def is_same(given: object, secret: str) -> bool:
    """Returns whether `given` is an ASCII string equal to `secret`, comparing in constant time."""
    return isinstance(given, str) and given.isascii() and hmac.compare_digest(given, secret)


def _verified(token: Any, keys: Sequence[Mapping[str, object]]) -> dict[str, object]:
    """Verifies only the token's signature and returns its claims. Raises Unauthenticated."""
    try:
        header = jwt.get_unverified_header(token)
    except jwt.PyJWTError, ValueError, RecursionError:
        raise _invalid("it is missing, or is not a signed JWT") from None
    algorithm = header.get("alg")
    if algorithm not in ALGORITHMS:
        raise _invalid(f"its signature algorithm {quoted(algorithm)} is not one of {', '.join(ALGORITHMS)}")
    # `validate` checks the claims, by the coordinator's clock.
    unchecked: Any = {f"verify_{name}": False for name in ("exp", "nbf", "iat", "aud", "iss", "sub", "jti")}
    for jwk in keys:
        named = header.get("kid") in (None, jwk.get("kid"))
        if not named or jwk.get("use", "sig") != "sig" or jwk.get("alg", algorithm) != algorithm:
            continue
        try:
            key = jwt.PyJWK(dict(jwk), algorithm)
            if jwk["kty"] != "RSA" or key.key.key_size >= _RSA_BITS_MIN:
                return dict(jwt.decode(token, key, algorithms=[algorithm], options=unchecked))
        except jwt.PyJWTError, ValueError, TypeError, KeyError, AttributeError, RecursionError:
            continue  # another type of key, a malformed one, or not the signer
    raise _invalid("no key that the provider publishes has signed it", reason=UNKNOWN_KEY)


def _time_claim_ms(claims: Mapping[str, object], name: str) -> int:
    """Converts a claim in seconds to milliseconds, or raises Unauthenticated if it is not a time."""
    seconds = claims.get(name)
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 <= seconds < 2**53:
        raise _invalid(f"its claim {name} is not a time")
    return int(seconds * 1000)


def _invalid(cause: str, *, reason: str = "IdTokenInvalid") -> Unauthenticated:
    return Unauthenticated(
        f"the provider's ID token was refused: {cause}",
        reason=reason,
        remedy="ask an administrator to compare the coordinator's oidc settings with the provider's",
    )
