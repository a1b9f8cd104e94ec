"""Serves `/console/streams`: the watches and logs of one tab, on one WebSocket."""

import asyncio
import json
import time
from contextlib import aclosing, suppress
from typing import Any, Final

from aiohttp import WSMsgType, web
from yarl import URL

from cloudless.aio.tasks import cancel_all
from cloudless.console import api_calls
from cloudless.console.exchange import Exchange, Form, decoded
from cloudless.console.sockets import Hello
from cloudless.errors import CloudlessError, InvalidArgument, ResourceExhausted
from cloudless.transcoding.statuses import words_of

STREAMS_MAX: Final = 64
_KEEPALIVE_S: Final = 10
_BATCH_MAX: Final = 256  # messages
_BATCH_CHARACTERS_MAX: Final = 2**18
_BATCH_DELAY_S: Final = 0.02
_TURN_S: Final = 0.005  # of converting messages, before other tasks get the event loop


class Command(Form, frozen=True):
    id: int
    open: str = ""
    close: bool = False


async def run(exchange: Exchange, socket: web.WebSocketResponse, _hello: Hello) -> None:
    """Opens and closes API streams as the socket's commands ask, and relays their messages until it closes."""
    running: dict[int, asyncio.Task[None]] = {}
    await socket.send_json({"ready": True})
    keepalive = asyncio.create_task(_keep_alive(socket))
    try:
        async for frame in socket:
            if frame.type is not WSMsgType.TEXT:
                break
            command = decoded(frame.data, Command)
            running = {number: task for number, task in running.items() if not task.done()}
            if (earlier := running.pop(command.id, None)) is not None:
                earlier.cancel()
            if command.close:
                continue
            if len(running) < STREAMS_MAX:
                running[command.id] = asyncio.create_task(_Relay(socket, command.id).run(exchange, command.open))
            else:
                error = ResourceExhausted(f"a page may have {STREAMS_MAX} open streams", reason="TooManyStreams")
                await socket.send_json({"id": command.id, "end": True, "error": words_of(error)})
            await asyncio.sleep(0)  # buffered frames arrive without a turn of the event loop
    finally:
        await cancel_all([keepalive, *running.values()])


async def _keep_alive(socket: web.WebSocketResponse) -> None:
    """Sends an empty JSON object periodically until the connection fails."""
    with suppress(ConnectionError):
        while True:
            await asyncio.sleep(_KEEPALIVE_S)
            await socket.send_str("{}")


class _Relay:
    """Sends one stream's messages in batches. It reads no further while the browser is behind."""

    def __init__(self, socket: web.WebSocketResponse, number: int) -> None:
        self._socket, self._number = socket, number
        self._batch: list[str] = []
        self._characters = 0
        self._waiting = asyncio.Event()  # the batch has messages
        self._sending = asyncio.Lock()

    async def run(self, exchange: Exchange, target: str) -> None:
        """Relays one stream to the WebSocket in batches, and then sends its end frame with any error."""
        end: dict[str, Any] = {"id": self._number, "end": True}
        timer = asyncio.create_task(self._flush_soon())
        try:
            with suppress(ConnectionError):
                try:
                    await self._read(exchange, target)
                except CloudlessError as error:
                    end["error"] = words_of(error)
                await self._flush()
                await self._socket.send_str(json.dumps(end))
        finally:
            timer.cancel()

    async def _read(self, exchange: Exchange, target: str) -> None:
        """Calls the streaming RPC at the target URL, and batches its messages for the WebSocket."""
        path, _, query = target.partition("?")
        route, request = api_calls.request_of("GET", URL.build(path=path, query_string=query, encoded=True))
        if not api_calls.is_stream(route):
            raise InvalidArgument(f"GET {route.path} is not a stream", reason="NotStream")
        turn_ends = time.monotonic() + _TURN_S
        async with aclosing(exchange.api.stream(route.method, request)) as messages:
            async for message in messages:
                text = await api_calls.json_of(message)
                self._batch.append(text)
                self._characters += len(text)
                self._waiting.set()
                if len(self._batch) >= _BATCH_MAX or self._characters >= _BATCH_CHARACTERS_MAX:
                    await self._flush()
                if time.monotonic() > turn_ends:
                    await asyncio.sleep(0)
                    turn_ends = time.monotonic() + _TURN_S

    async def _flush_soon(self) -> None:
        """Flushes the batch shortly after each time that messages arrive, until the connection fails."""
        with suppress(ConnectionError):
            while True:
                await self._waiting.wait()
                await asyncio.sleep(_BATCH_DELAY_S)
                await self._flush()

    async def _flush(self) -> None:
        """Sends the buffered messages as one WebSocket frame, if there are any, and clears the buffer."""
        async with self._sending:
            batch, self._batch, self._characters = self._batch, [], 0
            self._waiting.clear()
            if batch:
                await self._socket.send_str(f'{{"id":{self._number},"messages":[{",".join(batch)}]}}')
