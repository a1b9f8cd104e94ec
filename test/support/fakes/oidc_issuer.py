"""An OpenID provider on loopback that approves every login, and behaves as one of several commercial ones does."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import time
from collections.abc import AsyncIterator
from typing import Any, Final

import jwt
from aiohttp import web
from aiohttp.test_utils import TestServer
from cryptography.hazmat.primitives.asymmetric import ec

USER: Final = {"email": "ada@example.com", "email_verified": True, "groups": ["dev"]}


class FakeIssuer:
    def __init__(self) -> None:
        self.url = ""
        self.id_claims: dict[str, Any] = USER
        self.user_info: dict[str, Any] = {}
        self.client_id_in_body: bool | None = None  # required, refused, or either
        self.requires_pkce = False
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.challenge = ""

    def token(self, **claims: Any) -> str:
        now = int(time.time())
        return jwt.encode({"iss": self.url, "sub": "1", "iat": now, "exp": now + 600, **claims}, self.key, "ES256")

    async def get(self, request: web.Request) -> web.Response:
        if request.path == "/jwks":
            return web.json_response({"keys": [jwt.algorithms.ECAlgorithm.to_jwk(self.key.public_key(), as_dict=True)]})
        if request.path == "/.well-known/openid-configuration":
            names = ("token", "userinfo", "authorization", "device_authorization")
            found = {"issuer": self.url, "jwks_uri": f"{self.url}/jwks", "code_challenge_methods_supported": ["S256"]}
            return web.json_response(found | {f"{name}_endpoint": f"{self.url}/{name}" for name in names})
        if request.headers.get("Authorization") != "Bearer access":
            return web.json_response({}, status=401)
        if request.path == "/userinfo":
            return web.json_response({"sub": "1", **self.user_info})
        # The token service of a GitHub Actions job.
        return web.json_response({"value": self.token(aud=request.query["audience"], **self.id_claims)})

    async def post(self, request: web.Request) -> web.Response:
        form = await request.post()
        if self.client_id_in_body not in (None, "client_id" in form):
            return web.json_response({"error": "invalid_request"}, status=400)
        if request.path == "/device_authorization":
            self.challenge = str(form.get("code_challenge"))
            return web.json_response({"device_code": "d", "user_code": "U", "verification_uri": self.url})
        proof = base64.urlsafe_b64encode(hashlib.sha256(str(form.get("code_verifier")).encode()).digest())
        if self.requires_pkce and proof.rstrip(b"=").decode() != self.challenge:
            return web.json_response({"error": "invalid_grant"}, status=400)
        return web.json_response({"access_token": "access", "id_token": self.token(aud="fabric", **self.id_claims)})


@contextlib.asynccontextmanager
async def running_issuer() -> AsyncIterator[FakeIssuer]:
    issuer, app = FakeIssuer(), web.Application()
    app.add_routes([web.get("/{path:.*}", issuer.get), web.post("/{path:.*}", issuer.post)])
    async with TestServer(app, host="127.0.0.1") as server:
        issuer.url = f"http://127.0.0.1:{server.port}"
        yield issuer
