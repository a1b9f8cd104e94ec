"""Finds a call's bearer token (RFC 6750), and the verifier for its form."""

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from cloudless.coordinator.rpc.call import Principal
from cloudless.errors import Unauthenticated
from cloudless.identity.bearer import AUTHORIZATION_METADATA, well_formed


class Verifier(NamedTuple):
    """Checks the tokens that begin with `prefix`, against the current state and time.

    `verify` returns a principal with a `token_id`, or raises Unauthenticated without quoting the token. It is called
    more than once for each call and every second for an open stream, so it must be fast and change nothing. With the
    reason `TokenUnknown`, a follower catches up with the leader and asks again.
    """

    prefix: str
    verify: Callable[[str], Principal]


def presented(context: Any) -> str | None:
    """Returns the call's token; None if it has no `authorization` metadata. Raises Unauthenticated (TokenMalformed)."""
    token = None
    for name, value in context.invocation_metadata() or ():
        if name == AUTHORIZATION_METADATA:
            scheme, _, rest = value.partition(" ")
            if token is not None or scheme.lower() != "bearer" or not well_formed(token := rest.strip(" ")):
                raise Unauthenticated(
                    "the authorization header is malformed",
                    reason="TokenMalformed",
                    remedy="send one header of the form `authorization: Bearer TOKEN`",
                )
    return token


def verify(token: str, verifiers: Iterable[Verifier]) -> Principal:
    """Returns a token's principal from the verifier for its prefix. Raises Unauthenticated (TokenMalformed, or its
    error)."""
    for verifier in verifiers:
        if token.startswith(verifier.prefix):
            return verifier.verify(token)
    raise Unauthenticated(
        "the bearer token is not of a form that the API accepts",
        reason="TokenMalformed",
        remedy="create one with `cloudlessctl user token create`; join tokens only enrol devices",
    )
