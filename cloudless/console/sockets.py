"""Opens WebSockets, authenticates their first frame, and bounds their number."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from aiohttp import WSMsgType, web

from cloudless.console import sessions
from cloudless.console.exchange import Exchange, Form, decoded
from cloudless.console.host import Host
from cloudless.errors import CloudlessError, InvalidArgument, PermissionDenied, ResourceExhausted
from cloudless.transcoding.statuses import words_of

SOCKETS_MAX: Final = 1024
SOCKETS_PER_LOGIN_MAX: Final = 64
FRAME_BYTES_MAX: Final = 2**20
_HELLO_TIMEOUT_S: Final = 30
_HEARTBEAT_S: Final = 60


class Hello(Form, frozen=True):
    """Holds the first frame, with the CSRF token: a browser cannot set a header on a WebSocket, and a URL may be
    logged."""

    csrf_token: str


class Sockets:
    def __init__(self, host: Host) -> None:
        self._host = host
        self._open: dict[web.WebSocketResponse, str] = {}  # with their credentials

    async def serve[H: Hello](
        self,
        request: web.BaseRequest,
        hello: type[H],
        run: Callable[[Exchange, web.WebSocketResponse, H], Awaitable[None]],
    ) -> web.StreamResponse:
        """Opens a WebSocket, authenticates its first frame, and calls `run`, whose error becomes the last frame."""
        socket = web.WebSocketResponse(max_msg_size=FRAME_BYTES_MAX, compress=False, heartbeat=_HEARTBEAT_S, timeout=1)
        if not socket.can_prepare(request):
            raise InvalidArgument(f"{request.path} is a WebSocket", reason="NotWebSocket")
        if "Origin" not in request.headers:  # browsers always send it, so a proxy has removed it
            raise PermissionDenied("a WebSocket needs the header Origin", reason="WebPage")
        await socket.prepare(request)
        try:
            with suppress(ConnectionError):
                try:
                    first = decoded(await _first_frame(socket), hello)
                    await run(await self._admit(request, socket, first), socket, first)
                except CloudlessError as error:
                    await socket.send_json({"error": words_of(error)})
        finally:
            self._open.pop(socket, None)
        await socket.close()
        return socket

    async def close(self, credential: str | None = None) -> None:
        """Closes the sockets of one credential, or all."""
        closing = [socket.close() for socket, owner in self._open.items() if credential in (None, owner)]
        await asyncio.gather(*closing)

    async def _admit(self, request: web.BaseRequest, socket: web.WebSocketResponse, first: Hello) -> Exchange:
        """Authenticates a socket by its first frame and registers it, unless too many are open."""
        credential = sessions.credential_of(self._host.secret(), request, first.csrf_token)
        api = await self._host.api(request, credential)
        if len(self._open) >= SOCKETS_MAX or list(self._open.values()).count(credential) >= SOCKETS_PER_LOGIN_MAX:
            raise ResourceExhausted(
                "too many console tabs and terminals are open", reason="TooManySockets", remedy="close some"
            )
        self._open[socket] = credential
        return Exchange(request, self._host, credential, api)


async def _first_frame(socket: web.WebSocketResponse) -> str:
    """Returns the first text frame, or raises the not-logged-in error if none arrives in time."""
    with suppress(TimeoutError):
        async with asyncio.timeout(_HELLO_TIMEOUT_S):
            if (frame := await socket.receive()).type is WSMsgType.TEXT:
                return str(frame.data)
    raise sessions.not_logged_in()
