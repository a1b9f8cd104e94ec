"""Implements the client side of the login flows. Each returns the coordinator's `LoginResult`."""

import time
import webbrowser
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Final
from urllib.parse import parse_qsl, urlsplit

import grpc

from cloudless.api import rpc
from cloudless.api.methods import Request, Response, Unary
from cloudless.api.v1 import login_pb2, login_pb2_grpc
from cloudless.contexts import Context
from cloudless.ctl.app import App
from cloudless.ctl.commands.login import passwords, second_factor
from cloudless.errors import DeadlineExceeded, FailedPrecondition, ResourceExhausted, Unauthenticated, Unavailable
from cloudless.identity.channel import error_from_rpc, explain_distrust, open_sync_channel

_SLOW_DOWN_MS: Final = 5_000  # RFC 8628, section 3.5
_FAILURES_MAX: Final = 5  # consecutive failed polls


def by_device_code(app: App, context: Context) -> login_pb2.LoginResult:
    """Shows a link and a code, and polls until the user has confirmed them or the login expires."""
    started = _call(app, context, rpc.StartDeviceLogin, login_pb2.StartDeviceLoginRequest())
    link = started.verification_uri_complete or started.verification_uri
    app.note(f"Open {link} in a browser, and confirm the code {started.user_code}")
    poll, interval_ms, failures = login_pb2.PollDeviceLoginRequest(login=started.login), started.interval_ms, 0
    while True:  # until the coordinator reports that the login has expired
        time.sleep(interval_ms / 1000)
        try:
            answer = _call(app, context, rpc.PollDeviceLogin, poll)
        except Unavailable, DeadlineExceeded, ResourceExhausted:
            failures += 1
            if failures == _FAILURES_MAX:
                raise
            continue
        if answer.HasField("result"):
            return answer.result
        interval_ms, failures = interval_ms + (_SLOW_DOWN_MS if answer.slow_down else 0), 0


def by_browser(app: App, context: Context, *, port: int) -> login_pb2.LoginResult:
    """Sends the user to the provider's page, awaits its redirect on a loopback port, and logs in."""
    try:
        listener = _Listener(("127.0.0.1", port), _Redirect)
    except OSError as error:
        raise FailedPrecondition(
            f"cannot listen on 127.0.0.1:{port}: {error.strerror}", remedy="choose another --port"
        ) from None
    with listener:
        request = login_pb2.StartBrowserLoginRequest(redirect_uri=f"http://127.0.0.1:{listener.server_port}/callback")
        started = _call(app, context, rpc.StartBrowserLogin, request)
        listener.state = started.state
        app.note(f"Open {started.authorization_url} in a browser on this machine")
        # Without a display, Python would run a text browser in the foreground, and nothing would receive its redirect.
        if started.authorization_url.startswith("http") and has_display(app):
            webbrowser.open(started.authorization_url)
        deadline_ms = app.clock.monotonic_ms() + started.expires_in_ms
        while not listener.received:
            if app.clock.monotonic_ms() >= deadline_ms:
                raise Unauthenticated("the login was not completed in time", reason="LoginExpired")
            listener.handle_request()
    if error_code := listener.received.get("error"):
        raise Unauthenticated(f"the identity provider answered {error_code[:80]!r}", reason="LoginDeclined")
    given = {name: listener.received.get(name, "") for name in ("code", "state", "iss")}
    finish = login_pb2.FinishBrowserLoginRequest(login=started.login, **given)
    return _call(app, context, rpc.FinishBrowserLogin, finish).result


def by_ci_token(app: App, context: Context, id_token: str) -> login_pb2.LoginResult:
    return _call(app, context, rpc.ExchangeCiToken, login_pb2.ExchangeCiTokenRequest(id_token=id_token)).result


def by_invitation(app: App, context: Context, invitation: str) -> login_pb2.LoginResult:
    """Shows who invites the user, prompts for a new password and any code, and accepts the invitation."""
    invited = _call(app, context, rpc.InspectLogin, login_pb2.InspectLoginRequest(invitation=invitation))
    app.note(f"{invited.invited_by} invites you as {invited.name}.")
    request = login_pb2.AcceptInvitationRequest(invitation=invitation, password=passwords.choose())
    return second_factor.send(
        app, partial(_call, app, context, rpc.AcceptInvitation), request, name=invited.name
    ).result


def by_password(app: App, context: Context, name: str) -> login_pb2.LoginResult:
    """Prompts for the password and any second-factor code, and logs in as the named user."""
    request = login_pb2.LogInWithPasswordRequest(name=name, password=passwords.read(f"Password of {name}: "))
    return second_factor.send(app, partial(_call, app, context, rpc.LogInWithPassword), request, name=name).result


def has_display(app: App) -> bool:
    """Returns whether DISPLAY, WAYLAND_DISPLAY or TERM_PROGRAM is set."""
    return any(app.environment.get(name) for name in ("DISPLAY", "WAYLAND_DISPLAY", "TERM_PROGRAM"))


class _Listener(HTTPServer):
    timeout = 1
    state = ""
    received: dict[str, str] | None = None  # the parameters of this login's redirect


class _Redirect(BaseHTTPRequestHandler):
    server: _Listener
    timeout = 2  # browsers open spare connections, on which they send nothing

    def do_GET(self) -> None:
        """Stores the parameters of a `/callback` request with the right state, and answers others with 404."""
        url = urlsplit(self.path)
        parameters = dict(parse_qsl(url.query))
        if url.path != "/callback" or parameters.get("state") != self.server.state:
            self.send_error(404)
            return
        self.server.received = parameters
        self.send_response(200)
        self.send_header("Content-Type", "text/plain")
        self.end_headers()
        self.wfile.write(b"You can close this page and return to cloudlessctl.\n")

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing, because the request line contains the authorization code."""


def _call(app: App, context: Context, method: Unary[Request, Response], request: Request) -> Response:
    """Calls a login RPC without credentials, trying one coordinator at a time.

    `app.client` may ask two at once, and a code can be used only once.
    """
    for position, address in enumerate(context.coordinators, 1):
        try:
            with open_sync_channel(address, context.anonymous_credentials()) as channel:
                invoke = getattr(login_pb2_grpc.LoginServiceStub(channel), method.name)  # type: ignore[no-untyped-call]
                response: Response = invoke(request, timeout=app.settings.request_timeout_ms / 1000)
                return response
        except grpc.RpcError as failure:
            error = explain_distrust(failure, context.trust_domain) or error_from_rpc(failure)
            if position == len(context.coordinators) or not isinstance(error, Unavailable | DeadlineExceeded):
                raise error from None
    raise FailedPrecondition(f"context {context.name!r} lists no coordinators", reason="BadContext")
