"""Hosts the console of `cloudlessctl console`: on loopback, with one context's credential and one-time login keys."""

import hashlib
import logging
import os
import secrets
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, Final

from aiohttp import web

from cloudless.aio.clock import Clock
from cloudless.changes.finding import Finding
from cloudless.client._calls.async_transport import AsyncTransport, OpenStream
from cloudless.client._calls.routing import findings_to
from cloudless.client._calls.rpcs import rpcs
from cloudless.console import sessions
from cloudless.console.host import Api
from cloudless.console.server import Console
from cloudless.console.static import Pages
from cloudless.contexts import Context
from cloudless.errors import FailedPrecondition, Unauthenticated
from cloudless.identity.channel import LINEARIZABLE, STALE
from cloudless.identity.credentials import Credentials

ADDRESS: Final = "127.0.0.1"
KEY_TTL_MS: Final = 15 * 60_000
_STOP_GRACE_S: Final = 0.2


class LocalHost:
    """Acts as the console's `Host`, and as the `Api` of all its sessions. A credential is a session's id."""

    methods: tuple[str, ...] = ("key",)

    def __init__(self, context: Context, *, namespace: str, clock: Clock, timeout_ms: int, stale: bool = False) -> None:
        self.namespace, self.context = namespace, context.name
        self._clock = clock
        self._secret = os.urandom(32)
        self._key_expiries_ms: dict[bytes, int] = {}  # by digest, so that a lookup's time tells nothing
        self._sessions: set[str] = set()
        self.credentials = context.credentials()  # replaced after a CA rotation
        self.transport = AsyncTransport(
            context.coordinators,
            credentials=self.credentials,
            clock=clock,
            timeout_ms=timeout_ms,
            # The addresses of CLOUDLESS_API may be a relay, behind which the coordinators' own are unreachable.
            on_learnt=None if context.name == "environment" else lambda _: None,
            consistency=STALE if stale else LINEARIZABLE,
            on_rotated=self._rotated,
        )
        self.transport.timeout_hint = "--request-timeout gives it more time"

    def new_key(self) -> str:
        """Creates and returns a one-time login key, and records its hash and expiry."""
        key = secrets.token_urlsafe(32)
        self._key_expiries_ms[_digest(key)] = self._clock.monotonic_ms() + KEY_TTL_MS
        return key

    def secret(self) -> bytes:
        return self._secret

    def trust_bundle(self) -> str:
        return self.credentials.bundle_pem.decode()

    def is_named(self, name: str) -> bool:
        return name in (ADDRESS, "localhost")

    async def log_in(self, request: web.BaseRequest, secret: str) -> str:
        """Consumes a one-time login key, and returns the id of a new session."""
        expires_at_ms = self._key_expiries_ms.pop(_digest(secret), None)
        if expires_at_ms is None or self._clock.monotonic_ms() > expires_at_ms:
            raise Unauthenticated(
                "the link's key is wrong, expired or already used",
                reason="KeyRefused",
                remedy="press Enter where `cloudlessctl console` runs to get a new link, or start it again",
            )
        session = secrets.token_hex(16)
        self._sessions.add(session)
        return session

    async def log_out(self, api: Api, credential: str) -> None:
        self._sessions.discard(credential)

    def anonymous(self, request: web.BaseRequest) -> Api:
        raise sessions.not_logged_in()

    async def api(self, request: web.BaseRequest, credential: str) -> Api:
        """Returns this host as the API if the credential is a known session, or raises an error."""
        if credential not in self._sessions:
            raise sessions.not_logged_in()
        return self

    async def call(
        self,
        method: str,
        request: Any,
        *,
        request_id: str = "",
        age_ms: int = 0,
        on_finding: Callable[[Finding], None] = lambda _: None,
    ) -> Any:
        call = rpcs()[method].call(request)
        options = {"write": call.write, "at_most_once": call.at_most_once, "request_id": request_id, "age_ms": age_ms}
        with findings_to(on_finding):
            return await self.transport.call(call.service, method, request, **options)  # type: ignore[arg-type]

    async def stream(self, method: str, request: object) -> AsyncGenerator[Any]:
        stream = OpenStream(self.transport, rpcs()[method].service, method, request, timeout_ms=None)
        try:
            while (message := await stream.receive()) is not None:
                yield message
        finally:
            stream.cancel()

    def _rotated(self, credentials: Credentials) -> None:
        """Replaces the host's credentials with the rotated ones."""
        self.credentials = credentials


def _digest(key: str) -> bytes:
    return hashlib.sha256(key.encode()).digest()


@asynccontextmanager
async def serving(host: LocalHost, *, port: int = 0, pages: Pages | None = None) -> AsyncIterator[str]:
    """Serves the console and yields its origin. Closes the host's transport at the end. Raises FailedPrecondition."""
    console = Console(host, pages)
    quiet = logging.Logger("aiohttp.server", logging.CRITICAL)  # it would print a traceback for each malformed request
    server = web.Server(console.handle, handler_cancellation=True, access_log=None, logger=quiet)
    runner = web.ServerRunner(server, shutdown_timeout=_STOP_GRACE_S)
    await runner.setup()
    try:
        try:
            await web.TCPSite(runner, ADDRESS, port).start()
        except OSError as error:
            raise FailedPrecondition(
                f"cannot listen on {ADDRESS}:{port}: {os.strerror(error.errno or 0)}",
                reason="PortInUse",
                remedy="choose another --port",
            ) from None
        yield f"http://{ADDRESS}:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()
        await host.transport.close()
