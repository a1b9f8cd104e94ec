"""A replica for tests of the ingress: HTTP and WebSocket on one port, gRPC on another. It imports nothing of Cloudless,
so that it also runs in an image."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import ssl
import sys
from collections.abc import AsyncIterator
from typing import Any

import grpc
from aiohttp import web


@contextlib.asynccontextmanager
async def http_echo(
    name: str, host: str = "127.0.0.1", port: int = 0, *, tls: ssl.SSLContext | None = None
) -> AsyncIterator[int]:
    """Describes each request as JSON, and returns WebSocket messages. `/hang` is not answered. Yields the port."""
    closing = asyncio.Event()

    async def answer(request: web.BaseRequest) -> web.StreamResponse:
        socket = web.WebSocketResponse()
        if socket.can_prepare(request):
            await socket.prepare(request)
            async for message in socket:
                await socket.send_str(f"{name}: {message.data}")
            return socket
        if request.path == "/hang":
            await closing.wait()
        size = 0
        try:
            async for chunk in request.content.iter_any():
                size += len(chunk)
        except (ConnectionError, web.RequestPayloadError):
            return web.Response(status=400)
        headers = {key.lower(): ", ".join(request.headers.getall(key)) for key in request.headers}
        return web.json_response({"name": name, "target": request.raw_path, "headers": headers, "size": size})

    runner = web.ServerRunner(web.Server(answer, access_log=None), shutdown_timeout=1)
    await runner.setup()
    try:
        await web.TCPSite(runner, host, port, ssl_context=tls).start()
        yield runner.addresses[0][1]
    finally:
        closing.set()
        await runner.cleanup()


@contextlib.asynccontextmanager
async def grpc_echo(host: str = "127.0.0.1", port: int = 0) -> AsyncIterator[int]:
    """`/echo.Echo/Once` and `/echo.Echo/Stream` return their bytes; an empty request is NOT_FOUND. Yields the port."""

    async def once(request: bytes, context: Any) -> bytes:
        if not request:
            await context.abort(grpc.StatusCode.NOT_FOUND, "nothing")
        return request

    async def stream(requests: AsyncIterator[bytes], _: Any) -> AsyncIterator[bytes]:
        async for request in requests:
            yield request

    methods = {
        "Once": grpc.unary_unary_rpc_method_handler(once),
        "Stream": grpc.stream_stream_rpc_method_handler(stream),
    }
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("echo.Echo", methods)])
    port = server.add_insecure_port(f"{host}:{port}")
    await server.start()
    try:
        yield port
    finally:
        await server.stop(1)


async def _main(name: str) -> None:
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    async with grpc_echo("0.0.0.0", 9090), http_echo(name, "0.0.0.0", 8080):  # noqa: S104 (its own network)
        await stopping.wait()


if __name__ == "__main__":
    asyncio.run(_main(sys.argv[1]))
