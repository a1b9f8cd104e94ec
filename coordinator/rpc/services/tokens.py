"""Implements TokenService, which manages join tokens. The JWT is signed for the response and never stored."""

import dataclasses
from typing import Final

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core.commands import CreateToken, RevokeToken
from cloudless.coordinator.rpc import join_downloads, origin
from cloudless.coordinator.rpc.access import CLUSTER_ADMIN, INVITING_ADMIN
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers, derived_id, refuse_violations, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.records import listing
from cloudless.coordinator.rpc.records.collection import TOKENS
from cloudless.coordinator.rpc.validation import token_violations
from cloudless.core.model import JoinToken
from cloudless.errors import PermissionDenied

# The console on a coordinator has only bearer tokens. A stolen one must not leave a lasting way into the fabric.
BY_BEARER_TTL_MS_MAX: Final = 3_600_000


class Tokens(BaseHandlers):
    async def CreateToken(self, request: pb.CreateTokenRequest, context: object) -> pb.CreateTokenResponse:
        """Stores a join token and returns its JWT; a bearer may create only a short single-use one."""
        backend = self._backend
        now_ms = backend.clock.now_ms()
        asked = JoinToken(
            node_pattern=request.node_pattern,
            region=request.region,
            zone=request.zone,
            labels=dict(request.labels),
            max_uses=request.max_uses,
        )
        refuse_violations(token_violations(asked, ttl_ms=request.ttl_ms))
        token = dataclasses.replace(
            asked,
            id=derived_id("jt"),
            node_pattern=asked.node_pattern or "*",
            max_uses=asked.max_uses or 1,
            created_at_ms=now_ms,
            expires_at_ms=now_ms + (request.ttl_ms or backend.config.identity.token_ttl_ms),
            created_by=current().caller.actor,
        )
        if current().caller.token_id and (token.max_uses > 1 or token.expires_at_ms - now_ms > BY_BEARER_TTL_MS_MAX):
            raise PermissionDenied(
                "without a client certificate, a join token can have only one use and a lifetime of at most 1h",
                reason="CertificateRequired",
                remedy="ask for such a token, or use a context with a client certificate",
            )
        stored, jwt = await issue_join_token(backend, token)
        download = join_downloads.offer(backend, token.id)
        invitation = join_downloads.invite(backend, token) if download else None
        return pb.CreateTokenResponse(token=stored, jwt=jwt, download=download, invitation=invitation)

    async def ListTokens(self, request: pb.ListTokensRequest, context: object) -> pb.ListTokensResponse:
        snapshot = self._backend.store.snapshot
        page = listing.page(
            TOKENS, snapshot, listing.cluster_wide(), request, lambda token: to_proto(token, types_pb2.JoinToken)
        )
        return pb.ListTokensResponse(tokens=page.items, next_page_token=page.next_page_token)

    async def RevokeToken(self, request: pb.RevokeTokenRequest, context: object) -> pb.RevokeTokenResponse:
        token = listing.exact(TOKENS, self._backend.state, required(request.id, "id"))
        await self._backend.write(RevokeToken(token_id=token.id))
        return pb.RevokeTokenResponse()


async def issue_join_token(backend: Backend, token: JoinToken) -> tuple[types_pb2.JoinToken, str]:
    """Stores the token. Returns its record and its JWT."""
    token = dataclasses.replace(token, made_with=origin.of_caller(backend))
    await backend.write(CreateToken(token=token))
    # A retry with the same request id finds the first token, and signs the same claims.
    stored = backend.state.tokens.get(token.id, token)
    return to_proto(stored, types_pb2.JoinToken), backend.signed(stored)


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["TokenService"],
    Tokens,
    (
        Method("CreateToken", INVITING_ADMIN, WRITE, "POST /v1/tokens"),
        Method("ListTokens", CLUSTER_ADMIN, READ, "GET /v1/tokens"),
        Method("RevokeToken", CLUSTER_ADMIN, WRITE, "DELETE /v1/tokens/{id}"),
    ),
)
