"""Answers the checks of the fabric's login. The proxy asks `GET /NAMESPACE/INGRESS`, and describes the request in
headers.

A 2xx answer admits the request. The browser gets any other answer.
"""

import string
from collections.abc import Callable, Iterable
from itertools import accumulate
from typing import Final
from urllib.parse import parse_qsl, quote

from aiohttp import web

from cloudless.agent.ingress.auth.sessions import Sessions, Visit
from cloudless.api.v1 import site_pb2 as pb
from cloudless.errors import CloudlessError, PermissionDenied, ResourceExhausted, Unauthenticated
from cloudless.resources.ingress.authentication import CALLBACK_PATH, LOGOUT_PATH

PENDING_MAX: Final = 4  # unfinished logins of one browser, one for each tab
_TARGET_LENGTH_MAX: Final = 1024  # sealed, it must fit into a cookie
_GROUPS_BYTES_MAX: Final = 2048
_ADMITTED: Final = 204
_STATE_IN_NAME: Final = 12
_UNESCAPED: Final = string.punctuation.replace("%", "").replace(",", "")
_HEADERS: Final = {"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff", "Referrer-Policy": "no-referrer"}
_AGAIN: Final = "open the site again"


class _Question:
    def __init__(self, request: web.BaseRequest) -> None:
        self.headers = headers = request.headers
        self.client = headers["X-Forwarded-For"]
        self.target = quote(headers["X-Forwarded-Uri"], safe=string.punctuation, errors="surrogateescape")
        self.origin = f"{headers['X-Forwarded-Proto']}://{headers['X-Forwarded-Host']}"
        self._secure = self.origin.startswith("https:")
        # With __Host-, no other host of the domain can set the cookie.
        self.cookie_name = "__Host-cloudless-site" if self._secure else "cloudless-site"
        pairs = (pair.partition("=") for pair in headers.get("Cookie", "").split("; ") if pair.isascii())
        self.cookies = {name: value for name, _, value in pairs}
        self.visit = Visit(self.origin, request.path[1:], self.cookies.get(self.cookie_name, ""))

    def pending_name(self, state: str) -> str:
        return f"{self.cookie_name}-{state[:_STATE_IN_NAME]}"

    def set_cookie(self, response: web.Response, name: str, value: str = "", ttl_ms: int = 0) -> None:
        """Adds an HttpOnly Set-Cookie header to the response; with the defaults, it deletes the cookie."""
        flags = f"Max-Age={ttl_ms // 1000}; Path=/; HttpOnly; SameSite=Lax{'; Secure' if self._secure else ''}"
        response.headers.add("Set-Cookie", f"{name}={value}; {flags}")


async def answer(
    sessions: Sessions, request: web.BaseRequest, *, on_stream: Callable[[str, Visit], None] = lambda *_: None
) -> web.Response:
    """Answers the proxy's question about one request. `on_stream` gets the client's ADDRESS:PORT for each admitted
    request that will stay open."""
    question = _Question(request)
    handler = {CALLBACK_PATH: _finish, LOGOUT_PATH: _log_out}.get(question.target.partition("?")[0], _check)
    try:
        response = await handler(sessions, question)
    except (Unauthenticated, PermissionDenied, ResourceExhausted) as error:
        text = "; ".join(filter(None, (error.message, error.remedy)))
        return _page(429 if isinstance(error, ResourceExhausted) else 403, f"Access denied: {text}.")
    except CloudlessError as error:  # its message may have internal addresses
        return _page(503, f"The login is unavailable ({error.reason}). Try again later.")
    if response.status == _ADMITTED and (peer := request.headers.get("X-Cloudless-Stream")):
        on_stream(peer, question.visit)
    return response


async def _check(sessions: Sessions, question: _Question) -> web.Response:
    """Admits a valid session with identity headers, refuses a forbidden user, or starts the login."""
    found = await sessions.check(question.visit) if question.visit.session else None
    if found is None or not found.user:
        return await _start(sessions, question)
    if not found.admitted:
        raise PermissionDenied(f"{found.user} may not use this page", remedy=f"ask its owner, or open {LOGOUT_PATH}")
    identity = {"User": _escaped(found.user), "Email": _escaped(found.email), "Groups": _joined(found.groups)}
    headers = {start + part: text for start in ("Remote-", "X-Forwarded-") for part, text in identity.items() if text}
    return web.Response(status=_ADMITTED, headers=headers)


async def _start(sessions: Sessions, question: _Question) -> web.Response:
    """Starts a login by redirecting the browser, or answers 401 to a request that is no navigation."""
    navigates = question.headers.get("Sec-Fetch-Mode", "navigate") == "navigate"
    if not navigates or question.headers["X-Forwarded-Method"] not in ("GET", "HEAD"):
        return _page(401, "You are not logged in. Open the site again.")
    target = question.target if len(question.target) <= _TARGET_LENGTH_MAX else question.target.partition("?")[0]
    request = pb.StartSiteLoginRequest(
        origin=question.origin,
        ingress=question.visit.ingress,
        target=target if target.startswith("/") and len(target) <= _TARGET_LENGTH_MAX else "/",
        client=question.client,
    )
    started = await sessions.call_anonymously("StartSiteLogin", request)
    response = _redirect(started.authorization_url)
    question.set_cookie(response, question.pending_name(started.state), started.login, started.expires_in_ms)
    pending = [name for name in question.cookies if name.startswith(question.pending_name(""))]
    for name in pending[: 1 - PENDING_MAX]:  # browsers send the oldest first
        question.set_cookie(response, name)
    return response


async def _finish(sessions: Sessions, question: _Question) -> web.Response:
    """Finishes a login at its callback, sets the session cookie, and redirects to the original target."""
    query = dict(parse_qsl(question.target.partition("?")[2]))
    name = question.pending_name(query.get("state", ""))
    if name not in question.cookies:
        raise Unauthenticated("this browser did not start this login, or it has expired", remedy=_AGAIN)
    if "error" in query:
        raise Unauthenticated("the identity provider declined the login", remedy=_AGAIN)
    request = pb.FinishSiteLoginRequest(
        origin=question.origin,
        login=question.cookies[name],
        client=question.client,
        **{key: query.get(key, "") for key in ("code", "state", "iss")},
    )
    finished = await sessions.call_anonymously("FinishSiteLogin", request)
    response = _redirect(question.origin + finished.target)
    question.set_cookie(response, question.cookie_name, finished.session, finished.expires_in_ms)
    question.set_cookie(response, name)
    return response


async def _log_out(sessions: Sessions, question: _Question) -> web.Response:
    """Ends the site session, and returns a 401 page that clears its cookie; refuses other sites."""
    if question.headers.get("Sec-Fetch-Site", "none") not in ("none", "same-origin"):
        raise PermissionDenied("another site cannot log you out")
    if question.visit.session:
        await sessions.end(question.visit)
    response = _page(401, "You are logged out of this site.")
    question.set_cookie(response, question.cookie_name)
    return response


def _escaped(name: str) -> str:
    """Escapes a name for a header, so that different names stay different after a server trims it or splits it at
    commas."""
    return quote(name, safe=_UNESCAPED + (" " if name == name.strip() else ""))


def _joined(groups: Iterable[str]) -> str:
    """Joins the escaped group names with commas, dropping those beyond the size limit."""
    names = list(map(_escaped, groups))
    ends = accumulate(len(name) + 1 for name in names)
    return ",".join(name for name, end in zip(names, ends, strict=True) if end <= _GROUPS_BYTES_MAX)


def _page(status: int, text: str) -> web.Response:
    return web.Response(status=status, text=text + "\n", headers=_HEADERS)


def _redirect(url: str) -> web.Response:
    return web.Response(status=302, headers={**_HEADERS, "Location": url})
