"""An error from gRPC's core on a lost connection is a broken stream, and does not terminate the agent."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc.aio
import pytest
from grpc._cython import cygrpc

from cloudless.agent.session.transport import GrpcStream
from cloudless.coordinator.rpc.streams import GrpcMessageStream
from cloudless.errors import Unavailable


class Refusing:
    """A call on which every operation raises the error of gRPC's core."""

    def __init__(self) -> None:
        self.cancelled = self.released = False

    async def refuse(self, *_: object) -> Any:
        raise cygrpc.ExecuteBatchError('Failed "execute_batch"')

    wait_for_connection = write = read = done_writing = code = refuse

    def cancel(self) -> None:
        self.cancelled = True

    async def release(self) -> None:
        self.released = True


def test_execute_batch_error_is_not_an_rpc_error() -> None:
    assert issubclass(cygrpc.ExecuteBatchError, grpc.aio.BaseError)
    assert not issubclass(cygrpc.ExecuteBatchError, grpc.RpcError)


async def test_an_agents_stream_breaks_and_closes() -> None:
    call: Any = Refusing()
    stream: GrpcStream[Any, Any] = GrpcStream(call, call)
    for operation in (stream.send(object()), stream.receive()):
        with pytest.raises(Unavailable) as caught:
            await operation
        assert caught.value.reason == "StreamBroken"
    await asyncio.wait_for(stream.close(), 1)
    assert call.cancelled
    assert call.released


async def test_send_on_a_finished_stream_is_a_broken_stream() -> None:
    class Ended(Refusing):
        async def wait_for_connection(self) -> None:
            """Returns at once."""

        def done(self) -> bool:
            return True

        async def code(self) -> grpc.StatusCode:
            return grpc.StatusCode.OK

    call: Any = Ended()
    with pytest.raises(Unavailable, match="peer closed the stream"):
        await GrpcStream(call, call).send(object())


async def test_a_coordinators_stream_breaks() -> None:
    stream: GrpcMessageStream[Any, Any] = GrpcMessageStream(Refusing())
    for operation in (stream.send(object()), stream.receive()):
        with pytest.raises(Unavailable) as caught:
            await operation
        assert caught.value.reason == "StreamBroken"
