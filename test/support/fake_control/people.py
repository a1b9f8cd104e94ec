"""Join tokens and users of `FakeControl`."""

from __future__ import annotations

# ruff: noqa: N802 (gRPC names the handlers)
from typing import Any

from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.errors import PermissionDenied
from cloudless.testing.fake_control.handlers import NOW_MS, Handlers, exact


class PeopleHandlers(Handlers):
    def _CreateToken(self, request: Any) -> Any:
        token = types_pb2.JoinToken(
            id=f"jt-{len(self._c.tokens):04}",
            node_pattern=request.node_pattern or "*",
            region=request.region,
            zone=request.zone,
            labels=request.labels,
            max_uses=request.max_uses or 1,
            created_at_ms=NOW_MS,
            expires_at_ms=NOW_MS + (request.ttl_ms or 86_400_000),
            created_by="user/admin",
        )
        self._c.tokens[token.id] = token
        return control_pb2.CreateTokenResponse(token=token, jwt=f"jwt-of-{token.id}")

    def _ListTokens(self, request: Any) -> Any:
        page, token = self._page([item for _, item in sorted(self._c.tokens.items())], request)
        return control_pb2.ListTokensResponse(tokens=page, next_page_token=token)

    def _RevokeToken(self, request: Any) -> Any:
        exact(self._c.tokens, request.id, "token").revoked = True
        return control_pb2.RevokeTokenResponse()

    def _PutUser(self, request: Any) -> Any:
        user = types_pb2.User(name=request.name, bindings=request.bindings, created_at_ms=NOW_MS)
        self._c.users[request.name] = user
        chain = "-----BEGIN CERTIFICATE-----\nfake\n" if request.csr_der else ""
        return control_pb2.PutUserResponse(
            user=user,
            certificate_chain_pem=chain,
            trust_bundle_pem="-----BEGIN CERTIFICATE-----\nroot\n",
            expires_at_ms=NOW_MS + 86_400_000,
        )

    def _RenewUserCertificate(self, request: Any) -> Any:
        if self._c.sign is None:
            raise PermissionDenied("nobody is renewed here", reason="RoleRequired")
        chain, expires_at_ms = self._c.sign(request.csr_der)
        return control_pb2.RenewUserCertificateResponse(certificate_chain_pem=chain, expires_at_ms=expires_at_ms)

    def _ListUsers(self, _request: Any) -> Any:
        return control_pb2.ListUsersResponse(users=[item for _, item in sorted(self._c.users.items())])

    def _RevokeUser(self, request: Any) -> Any:
        exact(self._c.users, request.name, "user").revoked = True
        return control_pb2.RevokeUserResponse()

    def _WhoAmI(self, _request: Any) -> Any:
        return control_pb2.WhoAmIResponse(
            id="spiffe://test/user/admin", bindings=self._c.bindings, certificate_expires_at_ms=NOW_MS + 86_400_000
        )
