"""Begins and ends sessions. Only these routes, those of `approvals` and the pages are served without one."""

import asyncio
from typing import Annotated, Any, Final

import msgspec
from aiohttp import web

from cloudless.console import sessions
from cloudless.console.account import ask
from cloudless.console.exchange import Exchange, Form, answer, read_form
from cloudless.console.guards import origin_of
from cloudless.console.host import Api, Host
from cloudless.console.joining import qr_code
from cloudless.errors import FailedPrecondition, InvalidArgument, PermissionDenied, Unauthenticated
from cloudless.identity import totp
from cloudless.transcoding.messages import to_json

CALLBACK: Final = "/callback"
_Secret = Annotated[str, msgspec.Meta(max_length=2048)]  # sealed, it must fit into a cookie


class Login(Form, frozen=True):
    key: _Secret = ""
    token: _Secret = ""
    name: str = ""
    invitation: _Secret = ""  # instead of the name: the password is a new one
    password: _Secret = ""
    factor_code: _Secret = ""
    new_key: _Secret = ""
    new_key_code: _Secret = ""
    code: str = ""  # of the identity provider
    state: str = ""
    iss: str | None = None


class Inspection(Form, frozen=True):
    invitation: _Secret = ""
    site_request: str = ""


async def inspect(host: Host, request: web.BaseRequest) -> web.Response:
    """Answers with the details of an invitation, or of a site's request for a login."""
    _check(host, "password")
    form = await read_form(request, Inspection)
    try:
        found = await ask(host.anonymous(request), "InspectLogin", **msgspec.structs.asdict(form))
    except Unauthenticated as error:  # a page takes that for the end of its session
        raise PermissionDenied(error.message, reason=error.reason, remedy=error.remedy) from None
    return answer(to_json(found))


async def methods(host: Host, _request: web.BaseRequest) -> web.Response:
    """Answers with the login methods that the host offers."""
    return answer({"methods": list(host.methods)})


async def log_in(host: Host, request: web.BaseRequest) -> web.Response:
    """Logs in by key, token, OIDC code or password, sets the session cookie and returns a CSRF token."""
    form = await read_form(request, Login)
    offered = {"key": form.key, "token": form.token, "oidc": form.code, "password": form.password}
    given = {method: text for method, text in offered.items() if text}
    if len(given) != 1:
        raise InvalidArgument("give one of key, token, code and password", reason="FieldRequired")
    ((method, secret),) = given.items()
    _check(host, method)
    recovery_codes: list[str] = []
    if method == "oidc":
        credential = await _finish_oidc(host, request, form)
    elif method == "password":
        try:
            result = await _by_password(host.anonymous(request), form)
        except FailedPrecondition as error:
            if error.reason != totp.SETUP_NEEDED:
                raise
            return answer({"setup": await _new_key(form.name.strip().lower() or "user")})
        credential, recovery_codes = result.bearer_token, list(result.recovery_codes)
    else:
        credential = await host.log_in(request, secret.strip())
    cookie, csrf_token = sessions.begin(host.secret(), credential)
    response = answer({"csrfToken": csrf_token, "recoveryCodes": recovery_codes})
    sessions.set_cookie(request, response, sessions.SESSION, cookie)
    if method == "oidc":
        sessions.set_cookie(request, response, sessions.LOGIN, "")
    return response


async def _by_password(api: Api, form: Login) -> Any:
    """Logs in by password, or accepts an invitation with a new one. Returns the LoginResult."""
    factor = {"code": form.factor_code, "new_key": form.new_key, "new_key_code": form.new_key_code}
    if form.invitation:
        return (await ask(api, "AcceptInvitation", invitation=form.invitation, password=form.password, **factor)).result
    return (await ask(api, "LogInWithPassword", name=form.name, password=form.password, **factor)).result


async def offer_key(exchange: Exchange) -> web.Response:
    """Answers with a key for an authenticator app. Nothing is stored until a code has confirmed it."""
    return answer(await _new_key((await ask(exchange.api, "WhoAmI")).actor.removeprefix("user/")))


async def _new_key(name: str) -> dict[str, str]:
    """Returns a new TOTP key and its QR code."""
    key = totp.new_key()
    return {"key": key, "qrCode": await asyncio.to_thread(qr_code, totp.uri(key, name=name[:63]))}


async def start_oidc(host: Host, request: web.BaseRequest) -> web.Response:
    """Starts an OIDC login, sets its sealed cookie, and answers with the provider's URL."""
    _check(host, "oidc")
    redirect_uri = origin_of(request) + CALLBACK
    try:
        started = await ask(host.anonymous(request), "StartBrowserLogin", redirect_uri=redirect_uri)
    except InvalidArgument as error:
        remedy = f"ask an administrator to add {redirect_uri} to oidc.redirect_uris and at the provider"
        raise InvalidArgument(error.message, reason=error.reason, remedy=remedy) from None
    response = answer({"authorizationUrl": started.authorization_url})
    sessions.set_cookie(
        request, response, sessions.LOGIN, sessions.seal(host.secret(), sessions.LOGIN, "", started.login)
    )
    return response


async def _finish_oidc(host: Host, request: web.BaseRequest, form: Login) -> str:
    """Completes the browser's OIDC login and returns its bearer token."""
    login = sessions.unseal(host.secret(), sessions.LOGIN, "", sessions.cookie(request, sessions.LOGIN))
    if login is None:
        raise Unauthenticated("this browser did not start a login", reason="RedirectMismatch", remedy="log in again")
    redirect = {"code": form.code, "state": form.state, "iss": form.iss}
    return str((await ask(host.anonymous(request), "FinishBrowserLogin", login=login, **redirect)).result.bearer_token)


async def log_out(exchange: Exchange) -> web.Response:
    """Ends the session, and revokes its token if a login issued it. Any other token may have other uses, and stays
    valid."""
    user = await ask(exchange.api, "WhoAmI") if "password" in exchange.host.methods else None
    if user is not None and (user.in_person or user.actor.startswith("oidc/")):
        await ask(exchange.api, "RevokeApiToken", id=user.token_id)
    else:
        await exchange.host.log_out(exchange.api, exchange.credential)
    response = answer({})
    sessions.set_cookie(exchange.request, response, sessions.SESSION, "")
    return response


def _check(host: Host, method: str) -> None:
    """Raises FailedPrecondition unless the host offers this login method."""
    if method not in host.methods:
        raise FailedPrecondition(
            f"this console has no login by {method}",
            reason="LoginNotConfigured",
            remedy=f"log in by {' or '.join(host.methods)}",
        )
