"""Checks each request of the console, and passes it to its route."""

import asyncio
import importlib
from collections.abc import Awaitable, Callable, Mapping
from types import ModuleType
from typing import Final

import structlog
from aiohttp import web

from cloudless.console import (
    access,
    account,
    api_calls,
    approvals,
    guards,
    joining,
    logins,
    sessions,
    streams,
    terminal,
)
from cloudless.console.exchange import Exchange, refusal
from cloudless.console.host import Host
from cloudless.console.sockets import Hello, Sockets
from cloudless.console.static import ASSETS, Pages
from cloudless.errors import CloudlessError, Internal, NotFound

log = structlog.get_logger(__name__)

PREFIX: Final = "/console/"
_Handler = Callable[[Exchange], Awaitable[web.StreamResponse]]


async def _module(name: str) -> ModuleType:
    """Imports a console module in a thread: botocore and the manifest parser are slow to import, and seldom needed."""
    return await asyncio.to_thread(importlib.import_module, f"{__package__}.{name}")


def _lazy(module: str, function: str) -> _Handler:
    """Returns a handler that imports `module` on use and calls its `function`."""

    async def handle(exchange: Exchange) -> web.StreamResponse:
        """Imports the route's module on demand and calls its handler."""
        handler: _Handler = getattr(await _module(module), function)
        return await handler(exchange)

    return handle


_WITH_SESSION: Final[Mapping[tuple[str, str], _Handler]] = {
    ("GET", "session"): account.session,
    ("GET", "permissions"): account.permissions,
    ("GET", "namespaces"): account.namespaces,
    ("POST", "logout"): logins.log_out,
    ("POST", "second-factor:key"): logins.offer_key,
    ("POST", "join"): joining.join,
    ("POST", "access"): access.add_device,
    ("POST", "recovery-key"): _lazy("recovery", "new_key"),
    ("POST", "manifests:plan"): _lazy("projects.manifests", "plan"),
    ("POST", "manifests:apply"): _lazy("projects.manifests", "apply"),
    ("POST", "app:source"): _lazy("projects.apps", "source"),
    ("POST", "app:diff"): _lazy("projects.apps", "diff"),
    ("POST", "app:follow"): _lazy("projects.apps", "follow"),
    ("GET", "objects"): _lazy("objects", "listing"),
    ("PUT", "object"): _lazy("objects", "upload"),
    ("DELETE", "object"): _lazy("objects", "delete"),
    ("POST", "object:link"): _lazy("objects", "link"),
    ("POST", "snapshot:link"): _lazy("objects", "snapshot_link"),
}
_WITHOUT_SESSION: Final = {
    ("GET", "login"): logins.methods,
    ("POST", "login"): logins.log_in,
    ("POST", "login:inspect"): logins.inspect,
    ("POST", "login:oidc"): logins.start_oidc,
    ("POST", "approval:inspect"): approvals.inspect,
    ("POST", "approval:decide"): approvals.decide,
}


class Console:
    def __init__(self, host: Host, pages: Pages | None = None) -> None:
        self._host = host
        self._pages = pages or Pages()
        self._sockets = Sockets(host)

    def claims(self, request: web.BaseRequest) -> bool:
        """Returns whether a request to a listener that also serves the API is for the console."""
        path = request.path
        if path.startswith(api_calls.PREFIX):
            return sessions.CSRF_HEADER in request.headers
        if path.startswith((PREFIX, ASSETS)):
            return True
        is_page = path in ("/", "/docs", *self._pages.files) or "text/html" in request.headers.get("Accept", "")
        return is_page and request.method in ("GET", "HEAD")

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Routes the request, and converts any error to an error response."""
        try:
            return await self._route(request)
        except CloudlessError as error:
            return _fail(request, error)
        except ConnectionError:  # the browser has gone
            raise asyncio.CancelledError from None
        except Exception as error:
            log.error("console.unexpected_error", error=type(error).__name__, exc_info=True)
            return _fail(request, Internal("internal error; the log of the console's server has it"))

    async def close(self) -> None:
        await self._sockets.close()

    async def _route(self, request: web.BaseRequest) -> web.StreamResponse:
        """Checks the host, origin and session as the path requires, and calls the page or route handler."""
        host, path = self._host, request.path
        guards.check_host(request, host.is_named)
        if not path.startswith((PREFIX, api_calls.PREFIX)) and request.method in ("GET", "HEAD"):
            return await self._pages.serve(request)  # a link from anywhere may lead here
        guards.check_origin(request)
        route = request.method, path.removeprefix(PREFIX)
        if route in _WITHOUT_SESSION:
            return await _WITHOUT_SESSION[route](host, request)
        # These three routes cannot send the CSRF header, so each checks the session itself.
        if route == ("GET", "streams"):
            return await self._sockets.serve(request, Hello, streams.run)
        if route == ("GET", "terminal"):
            return await self._sockets.serve(request, terminal.Start, terminal.run)
        if route == ("GET", "download"):
            download: web.StreamResponse = await (await _module("objects")).download(host, request)
            return download
        credential = sessions.credential_of(host.secret(), request, request.headers.get(sessions.CSRF_HEADER, ""))
        handler = api_calls.serve if path.startswith(api_calls.PREFIX) else _WITH_SESSION.get(route)
        if handler is None:
            raise NotFound(f"there is no {request.method} {path[:200]}", reason="RouteUnknown")
        response = await handler(Exchange(request, host, credential, await host.api(request, credential)))
        if handler is logins.log_out:
            await self._sockets.close(credential)
        return response


def _fail(request: web.BaseRequest, error: CloudlessError) -> web.StreamResponse:
    """Returns the error's response, and aborts the connection if a response has already begun."""
    if request.writer.output_size and request.transport is not None:
        request.transport.abort()  # a response has begun, and the refusal would be read as the rest of its body
    return refusal(error)
