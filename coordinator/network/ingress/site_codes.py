"""Logs the fabric's own users in to a site, with the console in the place of an identity provider.

A page of a site can read whatever is typed at its origin, so no password is. The site sends the browser to the console
with a sealed request, and the console sends it back with a sealed code. The code works only at that origin, and only
with the cookie of the browser that began the login.
"""

import secrets
from typing import Final, NamedTuple
from urllib.parse import urlencode

from cloudless.coordinator.access.api_tokens.state import find
from cloudless.coordinator.access.login import audiences, id_tokens
from cloudless.coordinator.access.login.tickets import LOG_IN_AGAIN, Tickets
from cloudless.coordinator.network.ingress.links import console_url
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import Principal, note_for_audit
from cloudless.errors import PermissionDenied, Unauthenticated
from cloudless.resources.ingress.authentication import CALLBACK_PATH

ISSUER: Final = "cloudless"  # `iss` of the redirect
PAGE: Final = "/site-login"
_CODE_MS: Final = 60_000
_REQUEST: Final = "site request"


class SiteRequest(NamedTuple):
    origin: str
    ingress: str
    state: str
    provider_url: str  # empty: the site admits nobody from a provider


def page_for(backend: Backend, request: SiteRequest, ttl_ms: int) -> str:
    """Returns the URL of the console's login page for this request, or "" if browsers reach no console."""
    if not (console := console_url(backend)):
        return ""
    sealed = _tickets(backend).seal(_REQUEST, request._asdict(), expires_at_ms=backend.clock.now_ms() + ttl_ms)
    return f"{console}{PAGE}#{urlencode({'request': sealed})}"


def request_of(backend: Backend, sealed: str) -> SiteRequest:
    """Opens a sealed login request. Raises Unauthenticated."""
    return SiteRequest(**_tickets(backend).open(_REQUEST, sealed, now_ms=backend.clock.now_ms()))


def authorize(backend: Backend, sealed: str, caller: Principal) -> str:
    """Admits the caller to the site, and returns the URL that sends the browser back with a code. Raises
    PermissionDenied (NotAdmitted) or NotFound."""
    try:
        request = request_of(backend, sealed)
    except Unauthenticated as error:  # the console would take that for the end of its own session
        raise PermissionDenied(error.message, reason=error.reason, remedy="open the site again") from None
    note_for_audit(detail=f"login to {request.origin}")
    ingress = audiences.ingress_of(backend.state, request.ingress, origin=request.origin)
    if not audiences.admits(ingress, caller.actor, (), backend.config.oidc):
        raise not_admitted(f"user {caller.name}")
    values = {"actor": caller.actor, "state": request.state, "by": caller.token_id, "id": secrets.token_hex(6)}
    code = _tickets(backend).seal(_flow(request.origin), values, expires_at_ms=backend.clock.now_ms() + _CODE_MS)
    return f"{request.origin}{CALLBACK_PATH}?{urlencode({'code': code, 'state': request.state, 'iss': ISSUER})}"


def redeem(backend: Backend, code: str, *, origin: str, state: str) -> tuple[str, str]:
    """Checks a code, and returns the user and the id for the session, which makes a second use of the code fail. Raises
    Unauthenticated."""
    values = _tickets(backend).open(_flow(origin), code, now_ms=backend.clock.now_ms())
    has_ended = values["by"] and find(backend.state, values["by"]) is None
    if not id_tokens.is_same(values["state"], state) or has_ended or find(backend.state, values["id"]) is not None:
        raise Unauthenticated("the code is for another login, or was used", reason="CodeRefused", remedy=LOG_IN_AGAIN)
    return values["actor"], values["id"]


def not_admitted(name: str) -> PermissionDenied:
    return PermissionDenied(f"{name} may not use this page", reason="NotAdmitted", remedy="ask its owner")


def _flow(origin: str) -> str:
    """Returns the ticket purpose for the site login codes of an origin."""
    return f"site code {origin}"


def _tickets(backend: Backend) -> Tickets:
    return Tickets(backend.signer.derive("cloudless login tickets"))
