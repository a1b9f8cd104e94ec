"""Reads a large XCom from the workspace of its namespace, as the caller: it needs the role of `cp`."""

import asyncio
import io
import json
import tarfile
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Any, Final

import msgspec

from cloudless.aio import work_pool
from cloudless.airflow_runtime import layout
from cloudless.api.v1 import control_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal
from cloudless.errors import NotFound

BYTES_MAX: Final = 64 * 2**20
_TEXT_BYTES_MAX: Final = 2**20  # `stringify` parses the value, which takes many times its size in memory
_ARCHIVE_BYTES: Final = 2**16  # headers and padding


async def reply(exchange: Exchange, entry: dict[str, Any], value: Any, *, as_text: bool) -> Reply:
    """Returns a reply of `entry` with the XCom's value, which is read from the workspace if `value` refers to a
    file."""
    if (path := layout.xcom_path(value)) is None:
        return Reply({**entry, "value": str(value) if as_text else value})
    bytes_max = _TEXT_BYTES_MAX if as_text else BYTES_MAX
    archive = await _archive(exchange, path, bytes_max)
    body = await work_pool.run(exchange.namespace, _body, entry, archive, as_text, size_bytes=len(archive))
    return Reply(body)


async def _archive(exchange: Exchange, path: str, bytes_max: int) -> bytes:
    """Downloads a path of the workspace volume as a tar archive, and refuses one over the limit."""
    received, counts = bytearray(), asyncio.Queue[int]()

    async def requests() -> AsyncIterator[control_pb2.CopyRequest]:
        """Yields the request that starts the copy, and then acknowledgements of the bytes received."""
        start = control_pb2.CopyStart(namespace=exchange.namespace, volume=layout.VOLUME, path=f"/{path}")
        yield control_pb2.CopyRequest(start=start)
        while True:
            yield control_pb2.CopyRequest(received_bytes=await counts.get())

    try:
        async with aclosing(exchange.stream("WorkloadService/Copy", requests())) as responses:
            async for response in responses:
                received += response.data
                if len(received) > bytes_max + _ARCHIVE_BYTES:
                    remedy = f"cloudlessctl cp -n {exchange.namespace} volume/{layout.VOLUME}:/{path} ."
                    raise Refusal(413, f"The XCom has more than {bytes_max // 2**20} MiB; get it with: {remedy}")
                if response.data:
                    counts.put_nowait(len(received))
    except NotFound:
        cause = f"it was unused for {layout.KEPT_DAYS} days, or the volume was replaced"
        raise Refusal(404, f"The XCom is no longer in the volume {layout.VOLUME}: {cause}") from None
    return bytes(received)


def _body(entry: dict[str, object], archive: bytes, as_text: bool) -> bytes:
    """Returns the JSON of `entry` with the archive's file as its value. It validates the file, since a task can write
    anything to it."""
    try:
        with tarfile.open(fileobj=io.BytesIO(archive), mode="r:") as members:
            first = members.next()
            file = members.extractfile(first) if first and first.isreg() and not first.issparse() else None
            data = file.read() if file else b""
        msgspec.json.decode(data, type=msgspec.Raw)
        if as_text:
            data = json.dumps(str(json.loads(data))).encode()
    except tarfile.TarError, ValueError, RecursionError:
        raise Refusal(422, f"The XCom's file in the volume {layout.VOLUME} is not JSON, or contains NaN") from None
    return b'%s,"value":%s}' % (json.dumps(entry)[:-1].encode(), data)
