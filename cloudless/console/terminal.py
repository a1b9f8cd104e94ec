"""Serves `/console/terminal`, which runs a command in a replica on a pseudo-terminal."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Annotated, Any, Final

import msgspec
from aiohttp import WSMsgType, web

from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import control_pb2, session_pb2
from cloudless.console.exchange import Exchange, Form, decoded
from cloudless.console.sockets import Hello
from cloudless.errors import Unavailable

_Cells = Annotated[int, msgspec.Meta(ge=1, le=10_000)]
_INPUT_BYTES_MAX: Final = 32 * 1024  # of one message
_BACKLOG_MAX: Final = 64  # messages


class Start(Hello, frozen=True):
    replica_id: str
    namespace: str = ""
    container: str = ""
    command: tuple[str, ...] = ()
    columns: _Cells = 80
    rows: _Cells = 24


class Resize(Form, frozen=True):
    columns: _Cells
    rows: _Cells


async def run(exchange: Exchange, socket: web.WebSocketResponse, start: Start) -> None:
    """Connects the socket to a command in a replica until the command exits. Closing the socket terminates it."""
    requests: asyncio.Queue[Any] = asyncio.Queue(_BACKLOG_MAX)
    begin = control_pb2.ExecStart(
        namespace=start.namespace or exchange.host.namespace,
        replica_id=start.replica_id,
        container=start.container,
        command=start.command or ("/bin/sh",),
        tty=True,
        stdin=True,
        size=_size(start),
    )
    requests.put_nowait(control_pb2.ExecRequest(start=begin))
    tasks = [
        asyncio.create_task(_forward_input(socket, requests)),
        asyncio.create_task(_output(exchange, socket, requests)),
    ]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.result()
    finally:
        await cancel_all(tasks)


async def _forward_input(socket: web.WebSocketResponse, requests: asyncio.Queue[control_pb2.ExecRequest]) -> None:
    """Queues the socket's text frames as resize requests and its binary frames as stdin, until it ends."""
    async for frame in socket:
        if frame.type is WSMsgType.TEXT:
            await requests.put(control_pb2.ExecRequest(resize=_size(decoded(frame.data, Resize))))
        elif frame.type is WSMsgType.BINARY:
            for offset in range(0, len(frame.data), _INPUT_BYTES_MAX):
                await requests.put(control_pb2.ExecRequest(stdin=bytes(frame.data[offset : offset + _INPUT_BYTES_MAX])))


async def _output(
    exchange: Exchange, socket: web.WebSocketResponse, requests: asyncio.Queue[control_pb2.ExecRequest]
) -> None:
    """Starts the Exec call with `requests`, and sends its output and exit code to the socket."""

    async def sent() -> AsyncIterator[control_pb2.ExecRequest]:
        """Yields the queued requests, forever."""
        while True:
            yield await requests.get()

    async with aclosing(exchange.api.stream("Exec", sent())) as responses:
        async for response in responses:
            match response.WhichOneof("message"):
                case "started":
                    await socket.send_json({"ready": True})
                case "exit_code":
                    await socket.send_json({"exitCode": response.exit_code})
                    break
                case _:
                    await socket.send_bytes(response.stdout or response.stderr)
        else:
            raise Unavailable("the connection to the replica ended", reason="StreamBroken")
        async for _ in responses:  # the call ends by itself, and is not audited as cancelled
            pass


def _size(size: Start | Resize) -> session_pb2.TerminalSize:
    return session_pb2.TerminalSize(columns=size.columns, rows=size.rows)
