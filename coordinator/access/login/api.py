"""Serves LoginService."""

import base64
import hashlib
import re
import secrets
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final
from urllib.parse import urlencode

from cloudless.api.v1 import auth_pb2
from cloudless.api.v1 import login_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.config.oidc import is_protected_url
from cloudless.coordinator.access.api_tokens import issuing
from cloudless.coordinator.access.api_tokens.state import ApiToken
from cloudless.coordinator.access.login import id_tokens, identity, tickets
from cloudless.coordinator.access.login.ci_jobs import CiJobs
from cloudless.coordinator.access.login.limits import LoginLimit
from cloudless.coordinator.access.login.provider import Provider, misconfigured, quoted
from cloudless.coordinator.rpc.access import LOGIN
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import note_for_audit
from cloudless.coordinator.rpc.connections.sources import source_of
from cloudless.coordinator.rpc.method import LOCAL, READ, Audit, Method, Servicer
from cloudless.coordinator.rpc.services.published_console import console_hosts
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, Unauthenticated
from cloudless.resources.ingress.authentication import CALLBACK_PATH

LOGIN_MS: Final = 15 * 60_000  # time limit for completing a login
_DEVICE: Final = "device code"
_BROWSER: Final = "browser"
_DEVICE_GRANT: Final = "urn:ietf:params:oauth:grant-type:device_code"
_LOOPBACK_REDIRECT: Final = re.compile(r"http://127\.0\.0\.1:[0-9]{1,5}/callback")  # RFC 8252, section 7.3
_CONSOLE_REDIRECT: Final = re.compile(r"https://([a-z0-9.-]+)(:[0-9]{1,5})?/callback")
_CODE_LENGTH_MAX: Final = 4096


class Logins:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._config = backend.config.oidc
        self._scope = " ".join(dict.fromkeys(("openid", *self._config.scopes)))
        self._provider = Provider(self._config, backend.clock) if self._config.issuer else None
        self._limit = LoginLimit(backend.clock)
        self._ci_jobs = CiJobs(self._config, backend.clock)

    async def StartDeviceLogin(self, request: pb.StartDeviceLoginRequest, context: Any) -> pb.StartDeviceLoginResponse:
        """Starts the provider's device authorization, and returns the user code, links and a sealed login."""
        with self._limited(context) as provider:
            form, kept = {"scope": self._scope}, {}
            methods = (await provider.metadata()).get("code_challenge_methods_supported")
            if isinstance(methods, list) and "S256" in methods:  # Keycloak can require PKCE for device codes too
                kept["code_verifier"] = secrets.token_urlsafe(32)
                form |= _challenge(kept["code_verifier"])
            answer = await provider.post("device_authorization_endpoint", form)
            if "error" in answer:
                raise _refusal(answer)
        answer.setdefault("verification_uri", answer.get("verification_url"))  # Google's name for it
        links = {name: answer.get(name) or "" for name in ("verification_uri", "verification_uri_complete")}
        if not (
            all(_is_code(answer.get(name)) for name in ("device_code", "user_code"))
            and links["verification_uri"]
            and all(is_protected_url(link, issuer=self._config.issuer) for link in links.values() if link)
        ):
            raise misconfigured("its device authorization lacks a code or an HTTPS link")
        expires_in_ms = _duration_ms(answer.get("expires_in"), default_ms=LOGIN_MS)
        return pb.StartDeviceLoginResponse(
            login=self._seal(_DEVICE, {"device_code": answer["device_code"], **kept}, expires_in_ms),
            user_code=answer["user_code"],
            interval_ms=_duration_ms(answer.get("interval"), default_ms=5_000),
            expires_in_ms=expires_in_ms,
            **links,
        )

    async def PollDeviceLogin(self, request: pb.PollDeviceLoginRequest, context: Any) -> pb.PollDeviceLoginResponse:
        """Asks the provider once for the token, and returns the login's result unless it is still pending."""
        with self._limited(context) as provider:
            login = self._open(_DEVICE, request.login)
            answer = await provider.post("token_endpoint", {"grant_type": _DEVICE_GRANT, **login})
            if answer.get("error") in ("authorization_pending", "slow_down"):
                return pb.PollDeviceLoginResponse(slow_down=answer["error"] == "slow_down")
            return pb.PollDeviceLoginResponse(result=await self._complete(provider, answer, _DEVICE, nonce=""))

    async def StartBrowserLogin(
        self, request: pb.StartBrowserLoginRequest, context: Any
    ) -> pb.StartBrowserLoginResponse:
        """Checks the redirect URI, and returns the provider's authorization URL with a sealed login."""
        with self._limited(context) as provider:
            if not self._may_redirect_to(request.redirect_uri):
                raise InvalidArgument(
                    "the redirect URI is not allowed",
                    reason="RedirectNotAllowed",
                    remedy="use one that oidc.redirect_uris lists, or http://127.0.0.1:PORT/callback",
                )
            url, login = await self._authorization(provider, request.redirect_uri)
        return pb.StartBrowserLoginResponse(
            login=self._seal(_BROWSER, login, LOGIN_MS),
            authorization_url=url,
            state=login["state"],
            expires_in_ms=LOGIN_MS,
        )

    def _may_redirect_to(self, uri: str) -> bool:
        """Returns whether the URI is the console's, a loopback one, or listed and no site's callback."""
        if (console := _CONSOLE_REDIRECT.fullmatch(uri)) and console[1] in console_hosts(self._backend.state):
            return True
        # The owner of a site could catch a code that is sent to it.
        listed = uri in self._config.redirect_uris and not uri.endswith(CALLBACK_PATH)
        return listed or _LOOPBACK_REDIRECT.fullmatch(uri) is not None

    async def _authorization(self, provider: Provider, redirect_uri: str) -> tuple[str, dict[str, str]]:
        """Returns the authorization URL for the browser, and the secrets that `_redeem` needs."""
        endpoint = await provider.endpoint("authorization_endpoint")
        state, nonce, verifier = (secrets.token_urlsafe(32) for _ in range(3))
        shared = {"state": state, "nonce": nonce, "redirect_uri": redirect_uri}
        query = {
            "response_type": "code",
            "client_id": self._config.client_id,
            "scope": self._scope,
            **_challenge(verifier),
            **shared,
        }
        return endpoint + ("&" if "?" in endpoint else "?") + urlencode(query), {**shared, "code_verifier": verifier}

    async def FinishBrowserLogin(
        self, request: pb.FinishBrowserLoginRequest, context: Any
    ) -> pb.FinishBrowserLoginResponse:
        """Redeems the authorization code at the provider, and returns the login's result."""
        with self._limited(context) as provider:
            login = self._open(_BROWSER, request.login)
            answer, nonce = await self._redeem(provider, login, code=request.code, state=request.state, iss=request.iss)
            return pb.FinishBrowserLoginResponse(result=await self._complete(provider, answer, _BROWSER, nonce=nonce))

    async def _redeem(
        self, provider: Provider, login: dict[str, str], *, code: str, state: str, iss: str
    ) -> tuple[dict[str, object], str]:
        """Redeems a redirect's code. Returns the token endpoint's answer, and the nonce that its ID token must have."""
        expected, nonce = login.pop("state"), login.pop("nonce")
        if iss not in ("", self._config.issuer) or not id_tokens.is_same(state, expected) or not _is_code(code):
            raise Unauthenticated(
                "the redirect does not have a code, or the state and issuer of this login",
                reason="RedirectMismatch",
                remedy=tickets.LOG_IN_AGAIN,
            )
        return await provider.post("token_endpoint", {"grant_type": "authorization_code", "code": code, **login}), nonce

    async def ExchangeCiToken(self, request: pb.ExchangeCiTokenRequest, context: Any) -> pb.ExchangeCiTokenResponse:
        """Verifies a CI job's ID token, and issues an API token with the roles that its claims map to."""
        with self._limit.call(source_of(context.peer())):
            job = await self._ci_jobs.identify(request.id_token)
            note_for_audit(actor=job.actor, detail=job.description)
            ttl_ms = self._config.ci_token_ttl_ms
            token, text = await issuing.issue(
                self._backend, owner=job.actor, bindings=job.bindings, ttl_ms=ttl_ms, description=job.description
            )
        return pb.ExchangeCiTokenResponse(result=result_of(self._backend, token, text))

    @contextmanager
    def _limited(self, context: Any) -> Iterator[Provider]:
        """Yields the provider under the caller's rate limit. Raises FailedPrecondition if none is configured."""
        if self._provider is None:
            raise FailedPrecondition(
                "this coordinator has no identity provider",
                reason="LoginNotConfigured",
                remedy="log in with your password (--user NAME), or ask an administrator for an invitation or to set "
                "oidc.issuer",
            )
        with self._limit.call(source_of(context.peer())):
            yield self._provider

    def _tickets(self) -> tickets.Tickets:
        """Returns a `Tickets` whose key is derived from the fabric's signing key."""
        return tickets.Tickets(self._backend.signer.derive("cloudless login tickets"))

    def _seal(self, flow: str, values: Mapping[str, str], ttl_ms: int) -> str:
        """Returns an encrypted ticket that holds the login's values for `ttl_ms`."""
        return self._tickets().seal(flow, values, expires_at_ms=self._backend.clock.now_ms() + ttl_ms)

    def _open(self, flow: str, ticket: str) -> dict[str, str]:
        """Decrypts a ticket of this flow and returns the login's values."""
        return self._tickets().open(flow, ticket, now_ms=self._backend.clock.now_ms())

    async def _complete(
        self, provider: Provider, answer: Mapping[str, object], flow: str, *, nonce: str
    ) -> pb.LoginResult:
        """Exchanges the token endpoint's answer for an API token. The provider's own tokens are discarded."""
        backend, config, description = self._backend, self._config, f"login by {flow}"
        claims = await self._claims(provider, answer, nonce)
        actor = identity.actor_of(claims, config)
        note_for_audit(actor=actor, detail=description)
        bindings = identity.bindings_of(claims, config, actor=actor)
        token, text = await issuing.issue(
            backend,
            owner=actor,
            bindings=bindings,
            ttl_ms=config.token_ttl_ms,
            description=description,
            groups=identity.groups_of(claims, config),
        )
        return result_of(self._backend, token, text)

    async def _claims(self, provider: Provider, answer: Mapping[str, Any], nonce: str) -> dict[str, Any]:
        """Returns the user's claims from the validated ID token in `answer`, completed from UserInfo if necessary."""
        if "error" in answer:
            raise _refusal(answer)
        token = answer.get("id_token")

        def validated(keys: list[dict[str, object]]) -> dict[str, Any]:
            """Validates the ID token against `keys` and returns its claims."""
            config, now_ms = self._config, self._backend.clock.now_ms()
            return id_tokens.validate(
                token, keys, issuer=config.issuer, client_id=config.client_id, nonce=nonce, now_ms=now_ms
            )

        claims = await id_tokens.with_keys_of(provider, validated)
        if identity.is_complete(claims, self._config):
            return claims
        return identity.completed(claims, await provider.user_info(answer.get("access_token"), subject=claims["sub"]))


def result_of(backend: Backend, token: ApiToken, text: str) -> pb.LoginResult:
    """Builds the result of a login: the token, its bearer text, the coordinators' addresses and the trust bundle."""
    return pb.LoginResult(
        token=to_proto(replace(token, secret_sha256=""), auth_pb2.ApiToken),
        bearer_token=text,
        coordinators=backend.api_addresses,
        trust_bundle_pem=backend.authority.trust_bundle_pem.decode(),
    )


def _challenge(verifier: str) -> dict[str, str]:
    """Returns the PKCE challenge parameters for a verifier (RFC 7636, section 4.2)."""
    digest = base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest())
    return {"code_challenge": digest.rstrip(b"=").decode(), "code_challenge_method": "S256"}


def _refusal(answer: Mapping[str, object]) -> CloudlessError:
    """Converts the provider's error answer (RFC 6749, section 5.2, or RFC 8628, section 3.5) to an exception."""
    error, again = answer["error"], tickets.LOG_IN_AGAIN
    if error == "expired_token":
        return tickets.expired()
    if error == "access_denied":
        return Unauthenticated("the login was declined at the identity provider", reason="LoginDeclined", remedy=again)
    if error == "invalid_grant":
        return Unauthenticated("the code is wrong, expired or already used", reason="CodeRefused", remedy=again)
    return misconfigured(f"it answered {quoted(error)}: {quoted(answer.get('error_description', ''))}")


def _is_code(value: object) -> bool:
    """Returns whether the value is a non-empty printable string within the length limit for codes."""
    return isinstance(value, str) and 0 < len(value) <= _CODE_LENGTH_MAX and value.isprintable()


def _duration_ms(seconds: object, *, default_ms: int) -> int:
    """Converts the provider's seconds to ms, at most `LOGIN_MS`; `default_ms` unless they are a positive integer."""
    return min(seconds * 1000, LOGIN_MS) if isinstance(seconds, int) and seconds > 0 else default_ms


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["LoginService"],
    Logins,
    (
        Method("StartDeviceLogin", LOGIN, LOCAL, "POST /v1/login/device"),
        Method("StartBrowserLogin", LOGIN, LOCAL, "POST /v1/login/browser"),
        # READ: a code can be used once, so it is not spent while there is no leader to store the token.
        Method("PollDeviceLogin", LOGIN, READ, "POST /v1/login/device:poll", audit=Audit.CALLS),
        Method("FinishBrowserLogin", LOGIN, READ, "POST /v1/login/browser:finish", audit=Audit.CALLS),
        Method("ExchangeCiToken", LOGIN, READ, "POST /v1/login/ci", audit=Audit.CALLS),
    ),
)
