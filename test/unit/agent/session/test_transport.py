"""The agent's gRPC streams: a lost connection is a broken stream, and a slow peer loses no message."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc.aio
import pytest
from grpc._cython import cygrpc

from cloudless.agent.session import transport
from cloudless.agent.session.transport import Connection, GrpcStream
from cloudless.aio.clock import SystemClock
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1 import session_pb2_grpc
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


class SlowPeer(session_pb2_grpc.SessionServiceServicer):
    """Reads a channel only once `go_on` is set."""

    def __init__(self) -> None:
        self.go_on = asyncio.Event()
        self.frames: list[pb.ChannelRequest] = []

    async def Channel(self, frames, context) -> None:
        await self.go_on.wait()
        self.frames += [frame async for frame in frames]


@pytest.fixture
async def slow(monkeypatch):
    peer, server = SlowPeer(), grpc.aio.server()
    session_pb2_grpc.add_SessionServiceServicer_to_server(peer, server)
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    await server.start()
    monkeypatch.setattr(transport, "open_channel", lambda *_, **__: grpc.aio.insecure_channel(address))
    monkeypatch.setattr(transport, "_CLOSE_TIMEOUT_S", 0.01)
    yield peer, Connection(address, None, SystemClock()).channel()
    await server.stop(None)


async def test_a_closed_channel_waits_until_the_peer_has_read_it(slow) -> None:
    peer, stream = slow
    frames = [pb.ChannelRequest(stdout=b"last words"), pb.ChannelRequest(end={"exit_code": 3})]
    for frame in frames:
        await stream.send(frame)
    asyncio.get_running_loop().call_later(0.3, peer.go_on.set)
    await stream.close()
    assert peer.frames == frames


async def test_a_cancelled_task_does_not_wait_for_the_peer(slow) -> None:
    peer, stream = slow
    await stream.send(pb.ChannelRequest(stdout=b"unread"))

    async def serve() -> None:
        try:
            await asyncio.Future()
        finally:
            await stream.close()

    serving = asyncio.ensure_future(serve())
    await asyncio.sleep(0)
    serving.cancel()
    assert (await asyncio.wait([serving], timeout=30))[0]
    assert not peer.frames


async def test_a_cancelled_send_leaves_the_channel_usable(slow) -> None:
    peer, stream = slow
    await stream.send(pb.ChannelRequest(channel_id="c"))
    sending = asyncio.ensure_future(stream.send(pb.ChannelRequest(stdout=b"progress")))
    await asyncio.sleep(0)
    await cancel_all([sending])
    assert sending.cancelled()
    peer.go_on.set()
    await stream.send(pb.ChannelRequest(end={}))
    await stream.close()
    assert [frame.WhichOneof("frame") for frame in peer.frames] == ["channel_id", "stdout", "end"]
