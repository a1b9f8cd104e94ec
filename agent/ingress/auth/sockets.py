"""Serves the agent's sockets in the proxy's jail: the checker of the fabric's login, and the tunnel to the console."""

import asyncio
import contextlib
import os
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol

from cloudless.agent.ingress.auth.rules import CONSOLE_SOCKET, LOGIN_SOCKET
from cloudless.aio.clock import SystemClock
from cloudless.aio.tasks import cancel_all
from cloudless.errors import CloudlessError, Unavailable

if TYPE_CHECKING:
    from cloudless.agent.ingress.auth.streams import Ask

_CHUNK_BYTES: Final = 64 * 1024
_HEADER_BYTES_MAX: Final = 1 << 20  # the proxy has the real limit


class Coordinator(Protocol):
    async def site(self, method: str, request: object) -> object: ...

    def reach_console(self) -> Any: ...


def no_coordinator() -> Coordinator:
    """Always raises Unavailable, as the stand-in for a connection to a coordinator."""
    raise Unavailable("no coordinator is connected", reason="CoordinatorUnreachable")


class Sockets:
    """Owns the login and console sockets. `coordinator` returns the connected one, or raises Unavailable. Event loop
    only."""

    def __init__(self, coordinator: Callable[[], Coordinator]) -> None:
        self._coordinator = coordinator
        self._stack = contextlib.AsyncExitStack()
        self._tunnels: set[asyncio.Task[None]] = set()
        self._is_open = False

    async def open(self, jail: Path, user: int | None, processes: Callable[[], Sequence[Ask]]) -> None:
        """Opens both sockets in the jail, owned by the proxy's `user`. `processes` is as for `OpenStreams`. Idempotent.
        Raises OSError."""
        if self._is_open and (jail / LOGIN_SOCKET).exists():
            return
        from aiohttp import web  # most ingress nodes never need these modules

        from cloudless.agent.ingress.auth import login, sessions, streams

        await self.close()
        known = sessions.Sessions(lambda *call: self._coordinator().site(*call), SystemClock().monotonic_ms)
        lasting = streams.OpenStreams(known, processes)
        self._stack.push_async_callback(cancel_all, [asyncio.create_task(lasting.run(), name="site-streams")])
        checker = web.Server(
            partial(login.answer, known, on_stream=lasting.add), access_log=None, max_field_size=_HEADER_BYTES_MAX
        )
        self._stack.push_async_callback(checker.shutdown, 0.1)
        self._stack.callback((await asyncio.get_running_loop().create_unix_server(checker, jail / LOGIN_SOCKET)).close)
        self._stack.callback((await asyncio.start_unix_server(self._accept, jail / CONSOLE_SOCKET)).close)
        for name in (LOGIN_SOCKET, CONSOLE_SOCKET):
            (jail / name).chmod(0o600)
            os.chown(jail / name, -1 if user is None else user, -1)
        self._is_open = True

    async def close(self) -> None:
        """Closes the listening sockets, and cancels the open console tunnels."""
        self._is_open = False
        await self._stack.aclose()
        await cancel_all(list(self._tunnels))

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Starts a task that tunnels the accepted connection to the console."""
        self._tunnels.add(task := asyncio.create_task(self._tunnel(reader, writer), name="console-tunnel"))
        task.add_done_callback(self._tunnels.discard)

    async def _tunnel(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Relays one connection to the coordinator's console. After a failure it closes, and the proxy answers 502."""
        with contextlib.closing(writer), contextlib.suppress(CloudlessError, OSError):
            stream = self._coordinator().reach_console()
            upload = asyncio.create_task(_upload(reader, stream))
            try:
                while (message := await stream.receive()) is not None:
                    writer.write(message.data)
                    await writer.drain()
            finally:
                await cancel_all([upload])
                await stream.close()


async def _upload(reader: asyncio.StreamReader, stream: Any) -> None:
    """Forwards the client's bytes to the console stream, and then sends an empty message as the end."""
    from cloudless.api.v1.site_pb2 import ReachConsoleRequest

    with contextlib.suppress(CloudlessError):
        with contextlib.suppress(OSError):
            while data := await reader.read(_CHUNK_BYTES):
                await stream.send(ReachConsoleRequest(data=data))
        await stream.send(ReachConsoleRequest())
