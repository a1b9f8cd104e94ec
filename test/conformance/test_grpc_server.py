"""The behaviour that clients may rely on with either gRPC server."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import itertools
import struct
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import grpc
import grpc.aio
import pytest

from cloudless.coordinator.rpc.http2.connection import Limits
from cloudless.testing.network import http2_client as client
from cloudless.testing.network.grpc_servers import KINDS, bound
from cloudless.testing.network.http2_raw_client import RawClient
from cloudless.testing.soak import repetitions

MIB = 2**20
PATIENCE_S = 60


class Fabric(grpc.GenericRpcHandler):  # type: ignore[misc]
    """A server and its client. `methods` are under /test.T/<name>, with bytes as messages."""

    def __init__(self, kind: str, limits: Limits) -> None:
        self.kind = kind
        self.methods: dict[str, grpc.RpcMethodHandler] = {"Echo": grpc.unary_unary_rpc_method_handler(_echo)}
        self.server, self.port = bound(kind, self, limits)
        self.channel = self.dial()

    def dial(self, **options: Any) -> grpc.aio.Channel:
        lengths = [("grpc.max_receive_message_length", -1), ("grpc.max_send_message_length", -1)]
        return grpc.aio.insecure_channel(f"127.0.0.1:{self.port}", options=lengths, **options)

    def service(self, handler_call_details: Any) -> Any:
        return self.methods.get(handler_call_details.method.removeprefix("/test.T/"))

    async def round_trip(self) -> None:
        assert await self.channel.unary_unary("/test.T/Echo")(b"here") == b"here"

    async def settled(self, count: Callable[[], int]) -> int:
        """Returns the count once it stays unchanged while the connection handles other calls."""
        before, same = -1, 0
        while same < 50:
            await self.round_trip()
            now = count()
            before, same = now, same + 1 if now == before else 0
        return before


async def _echo(request: bytes, context: Any) -> bytes:
    return request


@pytest.fixture(params=KINDS)
async def fabric(request: pytest.FixtureRequest) -> AsyncIterator[Fabric]:
    fabric = Fabric(request.param, Limits(received=4 * MIB, sent=32 * MIB))
    await fabric.server.start()
    yield fabric
    await fabric.channel.close()
    await fabric.server.stop(None)


async def soon(awaitable: Awaitable[Any]) -> Any:
    return await asyncio.wait_for(awaitable, PATIENCE_S)


async def failure(call: Any) -> grpc.aio.AioRpcError:
    with pytest.raises(grpc.aio.AioRpcError) as caught:
        await soon(call)
    return caught.value


async def test_all_four_kinds_of_calls(fabric: Fabric) -> None:
    async def count(request: bytes, context: Any) -> None:
        for number in range(int(request)):
            await context.write(b"%d" % number)

    async def join(requests: Any, context: Any) -> bytes:
        joined = []
        while (message := await context.read()) is not grpc.aio.EOF:
            joined.append(message)
        return b"+".join(joined)

    async def double(requests: Any, context: Any) -> None:
        while (message := await context.read()) is not grpc.aio.EOF:
            await context.write(message * 2)
        await context.write(b"the end")  # the server can still write after the client's half-close

    fabric.methods["Count"] = grpc.unary_stream_rpc_method_handler(count)
    fabric.methods["Join"] = grpc.stream_unary_rpc_method_handler(join)
    fabric.methods["Double"] = grpc.stream_stream_rpc_method_handler(double)
    await fabric.round_trip()
    assert [message async for message in fabric.channel.unary_stream("/test.T/Count")(b"3")] == [b"0", b"1", b"2"]
    assert [message async for message in fabric.channel.unary_stream("/test.T/Count")(b"0")] == []
    assert await fabric.channel.stream_unary("/test.T/Join")(iter([b"a", b"", b"c"])) == b"a++c"
    assert await fabric.channel.stream_unary("/test.T/Join")(iter([])) == b""
    call = fabric.channel.stream_stream("/test.T/Double")()
    for message in (b"x", b"", b"yz"):
        await call.write(message)
        assert await call.read() == message * 2
    await call.done_writing()
    assert [await call.read(), await call.read()] == [b"the end", grpc.aio.EOF]
    assert await call.code() is grpc.StatusCode.OK


async def test_messages_larger_than_any_window(fabric: Fabric) -> None:
    async def twice(request: bytes, context: Any) -> bytes:
        return request * 6

    fabric.methods["Twice"] = grpc.unary_unary_rpc_method_handler(twice)
    request = bytes(range(256)) * (4 * MIB // 256)
    assert await soon(fabric.channel.unary_unary("/test.T/Twice")(request)) == request * 6


async def test_client_that_does_not_read_blocks_the_handler(fabric: Fabric) -> None:
    written = 0
    message = bytes(MIB // 8)

    async def pour(request: bytes, context: Any) -> None:
        nonlocal written
        for _ in range(800):
            await context.write(message)
            written += 1

    fabric.methods["Pour"] = grpc.unary_stream_rpc_method_handler(pour)
    call = fabric.channel.unary_stream("/test.T/Pour")(b"")
    assert await call.read() == message
    assert await fabric.settled(lambda: written) < 200
    for _ in range(799):
        assert await soon(call.read()) == message
    assert await call.read() is grpc.aio.EOF


async def test_handler_that_does_not_read_blocks_the_client(fabric: Fabric) -> None:
    written, reading = 0, asyncio.Event()

    async def swallow(requests: Any, context: Any) -> bytes:
        await reading.wait()
        read = 0
        while await context.read() is not grpc.aio.EOF:
            read += 1
        return b"%d" % read

    async def pour() -> AsyncIterator[bytes]:
        nonlocal written
        for _ in range(800):
            yield bytes(MIB // 8)
            written += 1

    fabric.methods["Swallow"] = grpc.stream_unary_rpc_method_handler(swallow)
    call = fabric.channel.stream_unary("/test.T/Swallow")(pour())
    assert await fabric.settled(lambda: written) < 200
    reading.set()
    assert await soon(call) == b"800"


async def test_client_gets_the_status_while_still_sending(fabric: Fabric) -> None:
    async def enough(requests: Any, context: Any) -> None:
        await context.read()
        context.set_code(grpc.StatusCode.FAILED_PRECONDITION)
        context.set_details("enough")

    fabric.methods["Enough"] = grpc.stream_stream_rpc_method_handler(enough)

    # the threaded client, because the asyncio client may report the failed write instead of the status
    def pour() -> None:
        with grpc.insecure_channel(f"127.0.0.1:{fabric.port}") as channel:
            for _ in range(200):  # more in total than any window, which unread data must not exhaust
                call = channel.stream_stream("/test.T/Enough")(itertools.repeat(bytes(MIB // 8)))
                with pytest.raises(grpc.RpcError) as caught:
                    next(call)
                assert (caught.value.code(), caught.value.details()) == (grpc.StatusCode.FAILED_PRECONDITION, "enough")

    await soon(asyncio.to_thread(pour))


@pytest.mark.parametrize(
    ("fabric", "doing"),
    [("grpc", "reads"), ("grpc", "waits"), ("http2", "reads"), ("http2", "waits"), ("http2", "writes")],
    indirect=["fabric"],
)  # grpcio's server may never notify a client that is writing
async def test_a_cancelled_call_ends_its_handler_at_once(fabric: Fabric, doing: str) -> None:
    ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def handler(requests: Any, context: Any) -> None:
        try:
            await context.write(b"begun")
            while doing == "writes":
                await context.write(bytes(MIB))
            if doing == "reads":
                await context.read()
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)  # a cancelled handler may still await its cleanup
            ended.set_result(None)

    fabric.methods["Long"] = grpc.stream_stream_rpc_method_handler(handler)
    call = fabric.channel.stream_stream("/test.T/Long")()
    assert await call.read() == b"begun"
    await fabric.round_trip()
    call.cancel()
    await soon(ended)


async def test_calls_cancelled_before_they_start_leak_nothing(fabric: Fabric) -> None:
    running = 0

    async def handler(request: bytes, context: Any) -> bytes:
        nonlocal running
        running += 1
        try:
            await asyncio.Event().wait()
        finally:
            running -= 1
        return b""

    fabric.methods["Long"] = grpc.unary_unary_rpc_method_handler(handler)
    for _ in range(repetitions(30)):
        calls = [fabric.channel.unary_unary("/test.T/Long")(b"") for _ in range(100)]
        await fabric.round_trip()
        for call in calls:
            call.cancel()
    while running:
        await fabric.round_trip()
    await fabric.round_trip()


async def test_a_deadline_is_known_to_the_handler_and_ends_it(fabric: Fabric) -> None:
    remaining: list[float | None] = []
    cancelled = asyncio.Event()

    async def handler(request: bytes, context: Any) -> bytes:
        remaining.append(context.time_remaining())
        if request == b"wait":
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.set()
        return b""

    fabric.methods["Slow"] = grpc.unary_unary_rpc_method_handler(handler)
    call = fabric.channel.unary_unary("/test.T/Slow")
    await call(b"")
    await call(b"", timeout=1000)
    error = await failure(call(b"wait", timeout=0.2))
    assert error.code() is grpc.StatusCode.DEADLINE_EXCEEDED
    await soon(cancelled.wait())
    none, long, short = remaining
    assert none is None
    assert long is not None
    assert 900 < long < 1100  # clients round the timeout up
    assert short is not None
    assert 0 <= short < 0.3


async def test_metadata_both_ways(fabric: Fabric) -> None:
    seen: list[tuple[str, str | bytes]] = []
    peers: list[str] = []

    async def handler(request: bytes, context: Any) -> bytes:
        seen.extend(tuple(pair) for pair in context.invocation_metadata())
        peers.append(context.peer())
        context.set_trailing_metadata((("said", "so ~!"), ("data-bin", bytes(range(256))), ("empty-bin", b"")))
        return b""

    fabric.methods["Meta"] = grpc.unary_unary_rpc_method_handler(handler)
    sent = (
        ("plain", "a, b=c"),
        ("some-bin", bytes(range(256))),
        ("some-bin", b"again"),
        ("none-bin", b""),
        ("none", ""),
    )
    call = fabric.channel.unary_unary("/test.T/Meta")(b"", metadata=sent)
    await call
    assert peers[0].startswith("ipv4:127.0.0.1:")
    assert [pair for pair in seen if pair[0] != "user-agent"] == list(sent)
    assert [tuple(pair) for pair in await call.trailing_metadata()] == [
        ("said", "so ~!"),
        ("data-bin", bytes(range(256))),
        ("empty-bin", b""),
    ]


@pytest.mark.parametrize("details", ["", "100 % größer\r\n\t\0 \U0001f600", " spaces ", "%41", "x" * 6000])
async def test_status_details_can_contain_any_text(fabric: Fabric, details: str) -> None:
    async def by_code(request: bytes, context: Any) -> bytes:
        context.set_code(grpc.StatusCode.ABORTED)
        context.set_details(details)
        return b""

    async def by_abort(request: bytes, context: Any) -> None:
        await context.write(b"first")
        await context.abort(grpc.StatusCode.ABORTED, details, (("why", "so"),))

    fabric.methods["Code"] = grpc.unary_unary_rpc_method_handler(by_code)
    fabric.methods["Abort"] = grpc.unary_stream_rpc_method_handler(by_abort)
    error = await failure(fabric.channel.unary_unary("/test.T/Code")(b""))
    assert (error.code(), error.details()) == (grpc.StatusCode.ABORTED, details)
    call = fabric.channel.unary_stream("/test.T/Abort")(b"")
    assert await call.read() == b"first"
    error = await failure(call.read())
    assert (error.code(), error.details()) == (grpc.StatusCode.ABORTED, details)
    assert dict(error.trailing_metadata())["why"] == "so"


@pytest.mark.parametrize("compression", [grpc.Compression.Gzip, grpc.Compression.Deflate])
async def test_compressed_requests(fabric: Fabric, compression: grpc.Compression) -> None:
    async with fabric.dial(compression=compression) as channel:
        call = channel.unary_unary("/test.T/Echo")
        assert await call(b"small") == b"small"
        assert await call(bytes(4 * MIB)) == bytes(4 * MIB)
        error = await failure(call(bytes(64 * MIB)))  # compressed to 64 KB on the wire
        assert error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
        assert await call(b"small") == b"small"


async def test_messages_that_are_too_large_either_way(fabric: Fabric) -> None:
    async def large(request: bytes, context: Any) -> bytes:
        return bytes(int(request))

    async def larges(request: bytes, context: Any) -> None:
        await context.write(b"first")
        with contextlib.suppress(Exception):
            await context.write(bytes(int(request)))
        context.set_code(grpc.StatusCode.UNAVAILABLE)  # the client gets the real reason, whatever code the handler sets

    fabric.methods["Large"] = grpc.unary_unary_rpc_method_handler(large)
    fabric.methods["Larges"] = grpc.unary_stream_rpc_method_handler(larges)
    error = await failure(fabric.channel.unary_unary("/test.T/Echo")(bytes(4 * MIB + 1)))
    assert error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
    assert f"Received message larger than max ({4 * MIB + 1} vs. {4 * MIB})" in error.details()
    call = fabric.channel.unary_unary("/test.T/Large")
    assert len(await call(b"%d" % (32 * MIB))) == 32 * MIB
    assert (await failure(call(b"%d" % (32 * MIB + 1)))).code() is grpc.StatusCode.RESOURCE_EXHAUSTED
    stream = fabric.channel.unary_stream("/test.T/Larges")(b"%d" % (32 * MIB + 1))
    assert await stream.read() == b"first"
    assert (await failure(stream.read())).code() is grpc.StatusCode.RESOURCE_EXHAUSTED
    await fabric.round_trip()


async def test_calls_to_unknown_methods(fabric: Fabric) -> None:
    for call in (
        fabric.channel.unary_unary("/test.T/None")(b""),
        fabric.channel.unary_unary("/")(b""),
        fabric.channel.stream_unary("/test.T/None")(iter([])),
    ):
        error = await failure(call)
        assert (error.code(), error.details()) == (grpc.StatusCode.UNIMPLEMENTED, "Method not found!")
    assert (await failure(fabric.channel.stream_unary("/test.T/Echo")(iter([])))).code() is grpc.StatusCode.INTERNAL
    await fabric.round_trip()


async def test_concurrent_calls_above_the_stream_limit(fabric: Fabric) -> None:
    begun, go = 0, asyncio.Event()

    async def handler(request: bytes, context: Any) -> bytes:
        nonlocal begun
        begun += 1
        await go.wait()
        return request

    fabric.methods["Wait"] = grpc.unary_unary_rpc_method_handler(handler)
    call = fabric.channel.unary_unary("/test.T/Wait")
    await fabric.round_trip()  # the client has now received the stream limit
    total = 2500 if fabric.kind == "http2" else 1000  # grpcio's server refuses some calls beyond this
    calls = [asyncio.ensure_future(call(b"%d" % number)) for number in range(total)]
    while begun < min(total, 1024):
        await asyncio.sleep(0)
    go.set()
    assert await soon(asyncio.gather(*calls)) == [b"%d" % number for number in range(total)]


@pytest.mark.soak
async def test_thousands_of_calls_leave_no_objects(fabric: Fabric) -> None:
    async def fail(request: bytes, context: Any) -> None:
        await context.write(b"")
        await context.abort(grpc.StatusCode.ABORTED, "no")

    fabric.methods["Fail"] = grpc.unary_stream_rpc_method_handler(fail)

    async def calls(count: int) -> int:
        for _ in range(count):
            await fabric.round_trip()
            call = fabric.channel.unary_stream("/test.T/Fail")(b"")
            await call.read()
            await failure(call.read())
        gc.collect()
        return len(gc.get_objects())

    before = await calls(50)
    assert await calls(1500) < before + 500


async def test_stop_lets_calls_finish_within_the_grace_period(fabric: Fabric) -> None:
    begun, go = asyncio.Event(), asyncio.Event()

    async def handler(request: bytes, context: Any) -> bytes:
        begun.set()
        await go.wait()
        return bytes(20 * MIB)  # takes a while to send

    fabric.methods["Wait"] = grpc.unary_unary_rpc_method_handler(handler)
    call = asyncio.ensure_future(fabric.channel.unary_unary("/test.T/Wait")(b""))
    await soon(begun.wait())
    stopping = asyncio.create_task(fabric.server.stop(PATIENCE_S))
    late = fabric.channel.unary_unary("/test.T/Echo")
    while await (asked := late(b"")).code() is grpc.StatusCode.OK:
        pass
    assert await asked.code() is grpc.StatusCode.UNAVAILABLE
    go.set()
    assert len(await soon(call)) == 20 * MIB
    await soon(stopping)


async def test_stop_waits_until_a_slow_client_has_read_its_response(fabric: Fabric) -> None:
    """A socket that is closed with the response still in its buffer answers the client's next frame with a reset."""
    begun, go = asyncio.Event(), asyncio.Event()

    async def handler(request: bytes, context: Any) -> bytes:
        begun.set()
        await go.wait()
        return bytes(MIB)

    fabric.methods["Wait"] = grpc.unary_unary_rpc_method_handler(handler)
    async with await RawClient.connect(fabric.port) as peer:
        peer.send(client.frame(client.SETTINGS, payload=struct.pack("!HI", 4, 2 * MIB)))  # INITIAL_WINDOW_SIZE
        peer.send(client.frame(client.WINDOW_UPDATE, payload=struct.pack("!I", 2 * MIB)))
        peer.send(client.request(1, path="/test.T/Wait"))
        peer.send(client.frame(client.DATA, client.END_STREAM, 1, client.message(b"")))
        await soon(begun.wait())
        stopping = asyncio.create_task(fabric.server.stop(PATIENCE_S))
        await asyncio.sleep(0)
        for _ in range(3):  # an early GOAWAY and its PING are acknowledged by then
            await soon(peer.round_trip())
        peer.pause()
        go.set()
        await asyncio.wait([stopping], timeout=0.3)
        peer.send(client.frame(client.WINDOW_UPDATE, payload=struct.pack("!I", 1)))
        peer.resume()
        await soon(peer.ended(1))
        assert peer.received_bytes[1] == len(client.message(bytes(MIB)))
    await soon(stopping)


async def test_stop_cancels_calls_that_outlast_the_grace_period(fabric: Fabric) -> None:
    cancelled = asyncio.Event()

    async def handler(requests: Any, context: Any) -> None:
        await context.write(b"begun")
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.set()

    fabric.methods["Long"] = grpc.stream_stream_rpc_method_handler(handler)
    call = fabric.channel.stream_stream("/test.T/Long")()
    assert await call.read() == b"begun"
    await asyncio.gather(fabric.server.stop(0.05), fabric.server.stop(0.05))
    assert (await failure(call.read())).code() is grpc.StatusCode.UNAVAILABLE
    await soon(cancelled.wait())
    await soon(fabric.server.stop(None))


@pytest.mark.parametrize("kind", KINDS)
async def test_stop_before_start(kind: str) -> None:
    fabric = Fabric(kind, Limits(received=MIB, sent=MIB))
    await soon(fabric.server.stop(1))
    await soon(fabric.server.stop(None))


async def test_a_lost_connection_ends_its_calls(fabric: Fabric) -> None:
    ended: asyncio.Queue[str] = asyncio.Queue()

    def handler(name: str) -> Any:
        async def handle(requests: Any, context: Any) -> None:
            await context.write(b"begun")
            try:
                while name == "writes":
                    await context.write(bytes(MIB))
                if name == "reads":
                    await context.read()
                await asyncio.Event().wait()
            finally:
                ended.put_nowait(name)

        return grpc.stream_stream_rpc_method_handler(handle)

    names = ("reads", "waits", "writes") if fabric.kind == "http2" else ("reads", "waits")
    fabric.methods.update({name: handler(name) for name in names})
    async with fabric.dial() as channel:
        for name in names:
            assert await channel.stream_stream(f"/test.T/{name}")().read() == b"begun"
    assert sorted([await soon(ended.get()) for _ in names]) == list(names)
    await fabric.round_trip()
