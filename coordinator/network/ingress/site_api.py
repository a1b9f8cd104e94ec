"""Implements SiteService, which logs in an ingress's visitors for its nodes. The nodes hold no key and decide
nothing."""

import secrets
from typing import Final

from cloudless.api.v1 import site_pb2 as pb
from cloudless.coordinator.access.api_tokens.state import SITE, ApiToken, CreateApiToken, RevokeApiToken
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.access.login import audiences, identity, site_sessions
from cloudless.coordinator.access.login.api import LOGIN_MS, Logins
from cloudless.coordinator.access.login.passwords import SESSION_TTL_MS
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.network.ingress import site_codes
from cloudless.coordinator.rpc.access import AGENT
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.connections.sources import peer_name, source_of
from cloudless.coordinator.rpc.method import LOCAL, READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.rpc.services.published_console import require_ingress_node
from cloudless.core.model import Role
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, PermissionDenied
from cloudless.resources.ingress.authentication import CALLBACK_PATH, IngressLogin
from cloudless.resources.ingress.git_webhook import webhook_path
from cloudless.resources.ingress.model import Ingress, IngressSpec


def admit_change(backend: Backend, key: Key, spec: IngressSpec) -> None:
    """Checks the console, webhook and login settings of a change to an ingress. Raises PermissionDenied
    (ConsoleNeedsAdmin), FailedPrecondition (LoginNotConfigured) or InvalidArgument."""
    stored = backend.state.table(Ingress).get(key)
    # Whoever serves the console's host next could read the sessions of its users.
    if (spec.console or (stored and stored.spec.console)) and not current().caller.may(Role.ADMIN, EVERYWHERE):
        raise PermissionDenied(
            "creating, changing or deleting the console's ingress needs role admin in every namespace (*)",
            reason="ConsoleNeedsAdmin",
            remedy="ask an administrator",
        )
    if spec.git_webhook and not all(rule.path.startswith(webhook_path(key[0], "")) for rule in spec.rules):
        raise InvalidArgument(
            "an ingress can publish only the webhooks of its own namespace",
            reason="BadValue",
            remedy=f"use the path {webhook_path(key[0], 'APP')}",
        )
    if spec.login is not None and not backend.config.oidc.issuer:
        wanted = Ingress(spec=spec, own_names=has_own_names(backend, key, spec))
        if spec.login.groups or len(audiences.names(wanted, backend.config.oidc)) < len(spec.login.users):
            raise FailedPrecondition(
                "spec.login names groups or people of an identity provider, and this coordinator has none",
                reason="LoginNotConfigured",
                remedy="list the fabric's own users as user/NAME (`cloudlessctl user invite NAME` adds one), "
                "or set oidc.issuer and oidc.client_id on every coordinator",
            )


def has_own_names(backend: Backend, key: Key, spec: IngressSpec) -> bool:
    """Returns the value that `Ingress.own_names` has after a put."""
    stored = backend.state.table(Ingress).get(key)
    if spec.login is None:
        return False
    return stored.own_names if stored and stored.spec.login else not backend.config.oidc.issuer


def _flow(origin: str) -> str:
    """Returns the ticket flow of an origin, so that neither another site nor the API can finish its login."""
    return f"site {origin}"


class Sites(Logins):
    async def StartSiteLogin(self, request: pb.StartSiteLoginRequest, context: object) -> pb.StartSiteLoginResponse:
        """Returns the URL of the provider's or the console's login page, with a sealed login ticket."""
        backend, origin = self._backend, request.origin
        require_ingress_node(backend.state)
        ingress = audiences.ingress_of(backend.state, request.ingress, origin=origin)
        url, login = "", {"state": secrets.token_urlsafe(32)}
        has_own_people = audiences.has_own_people(ingress, self._config)
        with self._limit.call(_rate_limit_key(request.client)):
            try:
                if self._provider is not None and audiences.of_provider(ingress, self._config) is not None:
                    url, login = await self._authorization(self._provider, origin + CALLBACK_PATH)
            except CloudlessError:  # the fabric's own people do not need the provider
                if not has_own_people:
                    raise
        if has_own_people:
            asked = site_codes.SiteRequest(origin, request.ingress, login["state"], provider_url=url)
            url = site_codes.page_for(backend, asked, LOGIN_MS) or url
        if not url:
            raise PermissionDenied(
                "this site has no page to log in at",
                reason="LoginNotConfigured",
                remedy="its owner sees the cause in `cloudlessctl get problems`",
            )
        login |= {"ingress": request.ingress, "target": request.target}
        ticket = self._seal(_flow(origin), login, LOGIN_MS)
        return pb.StartSiteLoginResponse(
            login=ticket, authorization_url=url, state=login["state"], expires_in_ms=LOGIN_MS
        )

    async def FinishSiteLogin(self, request: pb.FinishSiteLoginRequest, context: object) -> pb.FinishSiteLoginResponse:
        """Redeems the console's or the provider's code, and returns a new session with the target URL."""
        backend, origin = self._backend, request.origin
        require_ingress_node(backend.state)
        with self._limit.call(_rate_limit_key(request.client)):
            login = self._open(_flow(origin), request.login)
            ingress = audiences.ingress_of(backend.state, login.pop("ingress"), origin=origin)
            target = login.pop("target")
            if request.iss == site_codes.ISSUER or self._provider is None or "nonce" not in login:
                actor, token_id = site_codes.redeem(backend, request.code, origin=origin, state=login["state"])
                token, ttl_ms = ApiToken(token_id, actor, purpose=SITE), SESSION_TTL_MS
            else:
                redirect = {"code": request.code, "state": request.state, "iss": request.iss}
                claims = await self._claims(self._provider, *await self._redeem(self._provider, login, **redirect))
                actor, groups = identity.actor_of(claims, self._config), identity.groups_of(claims, self._config)
                token, ttl_ms = ApiToken(secrets.token_hex(6), actor, groups=groups), self._config.token_ttl_ms
            session = await self._begin(token, ingress, origin, ttl_ms)
        return pb.FinishSiteLoginResponse(session=session, target=target, expires_in_ms=ttl_ms)

    async def CheckSiteSession(
        self, request: pb.CheckSiteSessionRequest, context: object
    ) -> pb.CheckSiteSessionResponse:
        """Returns the session's user and whether the ingress admits them, or nothing for a bad session."""
        if (token := self._session(request.session, origin=request.origin)) is None:
            return pb.CheckSiteSessionResponse()
        ingress = audiences.ingress_of(self._backend.state, request.ingress, origin=request.origin)
        user = audiences.name_for_site(ingress, token.owner, self._config)
        named = (ingress.spec.login or IngressLogin()).groups
        return pb.CheckSiteSessionResponse(
            user=user,
            admitted=audiences.admits(ingress, token.owner, token.groups, self._config),
            email=user if self._config.user_claim == "email" and token.owner.startswith(identity.PREFIX) else "",
            groups=sorted(token.groups, key=lambda group: (group not in named, group)),
        )

    async def EndSiteSession(self, request: pb.EndSiteSessionRequest, context: object) -> pb.EndSiteSessionResponse:
        """Revokes the session's token, and does nothing if the session is invalid."""
        if (token := self._session(request.session, origin=request.origin)) is not None:
            note_for_audit(actor=token.owner, resource=f"apitoken/{token.id}")
            await self._backend.write(RevokeApiToken(token.id))
        return pb.EndSiteSessionResponse()

    async def _begin(self, token: ApiToken, ingress: Ingress, origin: str, ttl_ms: int) -> str:
        """Creates a session for an admitted user, and returns its credential. Raises PermissionDenied for others."""
        backend, description = self._backend, f"login to {origin}"
        note_for_audit(actor=token.owner, detail=description)
        if not audiences.admits(ingress, token.owner, token.groups, self._config):
            raise site_codes.not_admitted(token.owner.removeprefix(identity.PREFIX))
        site_sessions.check_capacity(backend.state, backend.clock.now_ms())
        secret = secrets.token_hex(32)
        token = replace(
            token, description=description, secret_sha256=site_sessions.secret_sha256(secret, origin=origin)
        )
        note_for_audit(resource=f"apitoken/{token.id}")
        await backend.write(CreateApiToken(token, ttl_ms), suffix=f"/{token.id}")
        return f"{token.id}_{secret}"

    def _session(self, text: str, *, origin: str) -> ApiToken | None:
        """Returns the token of a site session, or None. Raises unless the caller is an ingress node."""
        require_ingress_node(state := self._backend.state)
        return site_sessions.session_of(state, text, origin=origin, now_ms=self._backend.clock.now_ms())


def _rate_limit_key(client: str) -> str:
    return source_of(peer_name((client, 0)))


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["SiteService"],
    Sites,
    (
        Method("StartSiteLogin", AGENT, LOCAL, None),
        Method("FinishSiteLogin", AGENT, READ, None, audit=Audit.CALLS),
        Method("CheckSiteSession", AGENT, READ, None),
        Method("EndSiteSession", AGENT, WRITE, None),
    ),
)
