"""Calls the pipeline from within the coordinator, for a route that needs the response as a message."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from types import SimpleNamespace
from typing import Any

from cloudless.aio.tasks import cancel_all
from cloudless.coordinator.rpc.gateway.context import HttpContext
from cloudless.coordinator.rpc.pipeline import Pipeline
from cloudless.errors import Internal, from_code
from cloudless.request_size import check_request_size


async def call(pipeline: Pipeline, path: str, request: Any, context: HttpContext) -> object:
    """Calls the RPC with this gRPC path, and returns its response or raises its error. `request` is a message, or an
    asynchronous iterator if the client streams. `context` serves one call."""
    if isinstance(request, AsyncIterator):
        context.requests = request
    else:
        check_request_size(request)
    handler = pipeline.service(SimpleNamespace(method=path, invocation_metadata=()))
    # In a task of its own: the pipeline ends a call by cancelling its task.
    serve = handler.unary_unary or handler.unary_stream or handler.stream_stream
    response = await asyncio.create_task(serve(request, context))
    if words := context.refusal():
        code, message = words.get("code", Internal.code), words.get("message", "")
        raise from_code(code, message, reason=words.get("reason", ""), remedy=words.get("remedy", ""))
    return response


async def stream(pipeline: Pipeline, path: str, request: object, context: HttpContext) -> AsyncGenerator[object]:
    """Yields the responses of a streaming RPC. Use `contextlib.aclosing`, which ends the call."""
    responses: asyncio.Queue[Any] = asyncio.Queue(1)
    context.write = responses.put
    running = asyncio.create_task(call(pipeline, path, request, context))
    getting: asyncio.Task[Any] | None = None
    try:
        while not running.done() or not responses.empty():
            getting = asyncio.create_task(responses.get())
            await asyncio.wait((running, getting), return_when=asyncio.FIRST_COMPLETED)
            if getting.done() or not responses.empty():
                yield await getting
        running.result()
    finally:
        if getting is not None:
            getting.cancel()
        await cancel_all([running])
