"""SiteService: logs the visitors of an ingress in, for its nodes. The nodes hold no key and decide nothing."""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping, Sequence
from typing import Any, Final

from cloudless.api.v1 import site_pb2 as pb
from cloudless.coordinator.access.api_tokens.state import ApiToken, CreateApiToken, RevokeApiToken
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.access.login import identity, site_sessions
from cloudless.coordinator.access.login.api import LOGIN_MS, Logins
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.rpc.access import AGENT
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.method import LOCAL, READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.rpc.services.published_console import require_ingress_node
from cloudless.coordinator.rpc.sources import peer_name
from cloudless.core.model import Role
from cloudless.errors import FailedPrecondition, NotFound, PermissionDenied
from cloudless.resources.ingress.authentication import CALLBACK_PATH, IngressLogin, admits
from cloudless.resources.ingress.hosts import hosts_of, wildcard_of
from cloudless.resources.ingress.model import Ingress, IngressSpec

_ORIGIN: Final = re.compile(r"https?://([a-z0-9._-]{1,253})(:[0-9]{1,5})?")


def admit_change(backend: Backend, key: Key, spec: IngressSpec) -> None:
    """Raises PermissionDenied (ConsoleNeedsAdmin), FailedPrecondition (LoginNotConfigured)."""
    stored = backend.state.table(Ingress).get(key)
    # Whoever serves the console's host next could read the sessions of its users.
    if (spec.console or (stored and stored.spec.console)) and not current().caller.may(Role.ADMIN, EVERYWHERE):
        raise PermissionDenied(
            "creating, changing or deleting the console's ingress needs role admin in every namespace (*)",
            reason="ConsoleNeedsAdmin",
            remedy="ask an administrator",
        )
    if spec.login is not None and not backend.config.oidc.issuer:
        raise FailedPrecondition(
            "spec.login needs an identity provider, and this coordinator has none",
            reason="LoginNotConfigured",
            remedy="set oidc.issuer and oidc.client_id on every coordinator, or use forwardAuth or basicAuth",
        )


def _flow(origin: str) -> str:
    """Neither another site nor the API can finish a login whose ticket has this flow."""
    return f"site {origin}"


class Sites(Logins):
    async def StartSiteLogin(self, request: pb.StartSiteLoginRequest, context: Any) -> pb.StartSiteLoginResponse:
        require_ingress_node(self._backend.state)
        self._login_of(request.ingress, origin=request.origin)
        with self._limited(context, peer=peer_name((request.client, 0))) as provider:
            url, login = await self._authorization(provider, request.origin + CALLBACK_PATH)
        login |= {"ingress": request.ingress, "target": request.target}
        ticket = self._seal(_flow(request.origin), login, LOGIN_MS)
        return pb.StartSiteLoginResponse(
            login=ticket, authorization_url=url, state=login["state"], expires_in_ms=LOGIN_MS
        )

    async def FinishSiteLogin(self, request: pb.FinishSiteLoginRequest, context: Any) -> pb.FinishSiteLoginResponse:
        require_ingress_node(self._backend.state)
        with self._limited(context, peer=peer_name((request.client, 0))) as provider:
            login = self._open(_flow(request.origin), request.login)
            allowed, target = self._login_of(login.pop("ingress"), origin=request.origin), login.pop("target")
            answer, nonce = await self._redeem(provider, login, code=request.code, state=request.state, iss=request.iss)
            session = await self._begin(await self._claims(provider, answer, nonce), allowed, request.origin)
        return pb.FinishSiteLoginResponse(session=session, target=target, expires_in_ms=self._config.token_ttl_ms)

    async def CheckSiteSession(self, request: pb.CheckSiteSessionRequest, context: Any) -> pb.CheckSiteSessionResponse:
        if (token := self._session(request.session, origin=request.origin)) is None:
            return pb.CheckSiteSessionResponse()
        allowed = self._login_of(request.ingress, origin=request.origin)
        user = token.owner.removeprefix(identity.PREFIX)
        return pb.CheckSiteSessionResponse(
            user=user,
            admitted=self._admits(allowed, user, token.groups),
            email=user if self._config.user_claim == "email" else "",
            groups=sorted(token.groups, key=lambda group: (group not in allowed.groups, group)),
        )

    async def EndSiteSession(self, request: pb.EndSiteSessionRequest, context: Any) -> pb.EndSiteSessionResponse:
        if (token := self._session(request.session, origin=request.origin)) is not None:
            note_for_audit(actor=token.owner, resource=f"apitoken/{token.id}")
            await self._backend.write(RevokeApiToken(token.id))
        return pb.EndSiteSessionResponse()

    async def _begin(self, claims: Mapping[str, Any], allowed: IngressLogin, origin: str) -> str:
        backend, description = self._backend, f"login to {origin}"
        actor, groups = identity.actor_of(claims, self._config), identity.groups_of(claims, self._config)
        note_for_audit(actor=actor, detail=description)
        if not self._admits(allowed, user := actor.removeprefix(identity.PREFIX), groups):
            raise PermissionDenied(f"{user} may not use this page", reason="NotAdmitted", remedy="ask its owner")
        site_sessions.check_capacity(backend.state, backend.clock.now_ms())
        token_id, secret = secrets.token_hex(6), secrets.token_hex(32)
        hashed = site_sessions.secret_sha256(secret, origin=origin)
        token = ApiToken(token_id, actor, description, secret_sha256=hashed, groups=groups)
        note_for_audit(resource=f"apitoken/{token_id}")
        await backend.write(CreateApiToken(token, self._config.token_ttl_ms), suffix=f"/{token_id}")
        return f"{token_id}_{secret}"

    def _admits(self, allowed: IngressLogin, user: str, groups: Sequence[str]) -> bool:
        return admits(allowed, user, groups, by_email=self._config.user_claim == "email")

    def _session(self, text: str, *, origin: str) -> ApiToken | None:
        require_ingress_node(state := self._backend.state)
        return site_sessions.session_of(state, text, origin=origin, now_ms=self._backend.clock.now_ms())

    def _login_of(self, ingress: str, *, origin: str) -> IngressLogin:
        namespace, _, name = ingress.partition("/")
        found, parsed = self._backend.state.table(Ingress).get((namespace, name)), _ORIGIN.fullmatch(origin)
        if found and found.spec.login and parsed and {parsed[1], wildcard_of(parsed[1])} & {*hosts_of(found.spec)}:
            return found.spec.login
        raise NotFound("no ingress has a login for this site", reason="IngressNotFound")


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
