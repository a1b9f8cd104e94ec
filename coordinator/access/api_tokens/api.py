"""Implements ApiTokenService."""

from collections.abc import Iterator
from typing import Final

from cloudless.api.v1 import auth_pb2 as pb
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.access.api_tokens import issuing
from cloudless.coordinator.access.api_tokens.state import (
    TABLE,
    ApiToken,
    EndConsoleSessions,
    RevokeApiToken,
    find,
    is_usable,
    not_found,
)
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.rpc import origin
from cloudless.coordinator.rpc.access import ANY_USER, IN_PERSON
from cloudless.coordinator.rpc.backend import BaseHandlers, refuse_violations, required
from cloudless.coordinator.rpc.call import Principal, current
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.records import listing
from cloudless.coordinator.rpc.records.collection import Collection
from cloudless.coordinator.rpc.validation import ttl_violations, user_violations
from cloudless.core.model import Role, RoleBinding, User
from cloudless.core.replacing import replace
from cloudless.core.violations import Violation

TTL_MS: Final = 30 * 24 * 3_600_000
DESCRIPTION_LENGTH_MAX: Final = 200
_TOKENS: Final = Collection.of(TABLE)


class ApiTokens(BaseHandlers):
    async def CreateApiToken(self, request: pb.CreateApiTokenRequest, context: object) -> pb.CreateApiTokenResponse:
        caller = current().caller
        bindings = tuple(from_proto(binding, RoleBinding) for binding in request.bindings)
        refuse_violations(_violations(request, User(caller.name, bindings)))
        token, text = await issuing.issue(
            self._backend,
            owner=caller.actor,
            bindings=bindings,
            ttl_ms=request.ttl_ms or TTL_MS,
            description=request.description,
            made_with=origin.of_caller(self._backend),
        )
        return pb.CreateApiTokenResponse(token=_to_proto(token), bearer_token=text)

    async def ListApiTokens(self, request: pb.ListApiTokensRequest, context: object) -> pb.ListApiTokensResponse:
        """Returns a page of the usable API tokens that the caller manages."""
        snapshot, caller, now_ms = self._backend.store.snapshot, current().caller, self._backend.clock.now_ms()
        query = listing.cluster_wide(lambda token: _manages(caller, token) and is_usable(snapshot.state, token, now_ms))
        page = listing.page(_TOKENS, snapshot, query, request, _to_proto)
        return pb.ListApiTokensResponse(tokens=page.items, next_page_token=page.next_page_token)

    async def RevokeApiToken(self, request: pb.RevokeApiTokenRequest, context: object) -> pb.RevokeApiTokenResponse:
        """Revokes a token that the caller manages; any other is NotFound, unless the call is a retry."""
        token = find(self._backend.state, required(request.id, "id"))
        if not self._backend.remembers() and (token is None or not _manages(current().caller, token)):
            raise not_found()
        if token is not None and _manages(current().caller, token):
            await self._backend.write(RevokeApiToken(token.id))
        return pb.RevokeApiTokenResponse()

    async def EndConsoleSessions(
        self, request: pb.EndConsoleSessionsRequest, context: object
    ) -> pb.EndConsoleSessionsResponse:
        """Ends the console sessions of the caller's API token, and does nothing for other credentials."""
        token = find(self._backend.state, current().caller.token_id)
        if token is not None:  # no other credential has sessions
            await self._backend.write(EndConsoleSessions(token.id))
        return pb.EndConsoleSessionsResponse()


def _manages(caller: Principal, token: ApiToken) -> bool:
    """Returns whether the caller may list and revoke the token: as an admin, as its owner in person, or with that
    token."""
    if caller.may(Role.ADMIN, EVERYWHERE):
        return True
    return token.owner == caller.actor if caller.in_person else token.id == caller.token_id


def _violations(request: pb.CreateApiTokenRequest, holder: User) -> Iterator[Violation]:
    yield from user_violations(holder, ttl_ms=0)
    if not holder.bindings:
        yield Violation("bindings", "a token needs at least one role", "add one, such as viewer in default")
    yield from ttl_violations(request.ttl_ms, "a token")
    if len(request.description) > DESCRIPTION_LENGTH_MAX or not request.description.isprintable():
        yield Violation(
            "description", f"it must be one line of at most {DESCRIPTION_LENGTH_MAX} characters", "shorten it"
        )


def _to_proto(token: ApiToken) -> pb.ApiToken:
    """Converts the token to its message, without the hash of its secret."""
    return to_proto(replace(token, secret_sha256=""), pb.ApiToken)


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["ApiTokenService"],
    ApiTokens,
    (
        Method("CreateApiToken", IN_PERSON, WRITE, "POST /v1/apitokens"),
        Method("ListApiTokens", ANY_USER, READ, "GET /v1/apitokens"),
        Method("RevokeApiToken", ANY_USER, WRITE, "DELETE /v1/apitokens/{id}"),
        Method("EndConsoleSessions", ANY_USER, WRITE, None),
    ),
    verifier=issuing.verifier,
)
