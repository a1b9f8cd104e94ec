"""Fuzzes the coordinator's HTTP/2 parser in C with any bytes in any chunks, interleaved with responses."""

import asyncio
import contextlib

import grpc
import grpc.aio
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cloudless.coordinator.rpc.http2 import session as http2
from cloudless.coordinator.rpc.http2.connection import Connection, Limits
from cloudless.coordinator.rpc.http2.session import Broken
from cloudless.testing.missing import missing
from cloudless.testing.network import http2_client as client
from cloudless.testing.network.http2_client import PREFACE, Socket, frame, message, request

FUZZ = settings(max_examples=300, deadline=None)
MESSAGE_MAX = 1000
KINDS = {http2.REQUEST, http2.MESSAGE, http2.END, http2.GONE, http2.TOO_LARGE, http2.MALFORMED}
STREAMS = (1, 3, 5, 7, 9, 11)

streams = st.sampled_from(STREAMS)
messages = st.builds(message, st.binary(max_size=40) | st.integers(0, MESSAGE_MAX + 5).map(bytes), packed=st.booleans())
padded = st.builds(lambda data, pad: bytes([len(pad)]) + data + pad, messages, st.binary(max_size=60))
ends = st.sampled_from([0, 0, 0, client.END_STREAM])
whole = st.one_of(
    st.builds(lambda stream, end: request(stream, flags=end), streams, ends),
    st.builds(lambda stream, end, data: frame(client.DATA, end, stream, data), streams, ends, messages),
    st.builds(lambda stream, end, data: frame(client.DATA, end | client.PADDED, stream, data), streams, ends, padded),
    st.builds(lambda stream: frame(client.RST_STREAM, 0, stream, bytes(4)), streams),
    st.builds(
        lambda stream, more: frame(client.WINDOW_UPDATE, 0, stream, bytes([0, 0, more, 1])),
        streams,
        st.integers(0, 255),
    ),
    st.builds(
        lambda stream, name: frame(
            client.HEADERS, client.END_HEADERS | client.END_STREAM, stream, client.fields((name, "x"))
        ),
        streams,
        st.sampled_from(["some", ":path", "Bad", ""]),
    ),
    st.sampled_from([frame(client.PING, 0, 0, bytes(8)), frame(client.SETTINGS), frame(client.SETTINGS, client.ACK)]),
    st.integers(0, 255).map(lambda window: frame(client.SETTINGS, 0, 0, bytes([0, 4, 0, 0, 0, window]))),
    st.just(frame(client.GOAWAY, 0, 0, bytes(8))),
)
odd = st.one_of(
    st.binary(max_size=40),
    st.builds(
        frame, st.integers(0, 12), st.integers(0, 255), st.sampled_from((0, 2, *STREAMS)), st.binary(max_size=50)
    ),
)
tails = st.sampled_from([None, None, b"", b"grpc-status\x000\x00", b"a\0b\0" * 100, b"no end", b"\0\0\0"])
steps = st.one_of(
    st.tuples(st.just("receive"), whole),
    st.tuples(st.just("receive"), whole),
    st.tuples(st.just("receive"), odd),
    st.tuples(
        st.just("answer"), streams, st.none() | st.binary(max_size=20) | st.integers(0, 70_000).map(bytes), tails
    ),
    st.tuples(st.just("hold"), streams, st.booleans()),
    st.tuples(st.just("waiting"), streams),
    st.tuples(st.sampled_from(["send", "send", "ping", "leave"])),
)


@pytest.fixture(scope="module", autouse=True)
def library():
    if why_not := http2.why_not():
        missing(why_not)


def check(records, begun):
    """`begun`: the open streams that have a request."""
    for what, stream, payload in records:
        if what == http2.UNARY:
            head, data = payload
            check([(http2.REQUEST, stream, head), (http2.MESSAGE, stream, data)], begun)
            continue
        kind = what & http2.KIND
        assert kind in KINDS
        if kind == http2.REQUEST:
            assert stream not in begun
            assert payload.endswith(b"\0")
            begun.add(stream)
        elif kind == http2.GONE:
            begun.discard(stream)
        else:
            assert stream in begun
            assert len(payload) <= MESSAGE_MAX


@FUZZ
@given(
    st.lists(steps, max_size=40), st.integers(1, 200), st.sampled_from([PREFACE + frame(client.SETTINGS), PREFACE, b""])
)
def test_any_bytes_in_any_chunks_interleaved_with_responses(made, size, hello):
    session, begun = http2.begin(message_bytes_max=MESSAGE_MAX), set()
    with contextlib.suppress(Broken):
        check(session.receive(hello), begun)
        for name, *arguments in made:
            if name != "receive":
                getattr(session, name)(*arguments)
                continue
            (data,) = arguments
            for at in range(0, len(data), size):
                check(session.receive(data[at : at + size]), begun)


@FUZZ
@given(st.lists(whole, min_size=1, max_size=12), st.data())
def test_calls_with_some_bytes_changed(made, draw):
    data = bytearray(b"".join([request(1), *made]))
    for _ in range(draw.draw(st.integers(1, 4))):
        data[draw.draw(st.integers(0, len(data) - 1))] = draw.draw(st.integers(0, 255))
    session, begun = http2.begin(message_bytes_max=MESSAGE_MAX), set()
    with contextlib.suppress(Broken):
        check(session.receive(PREFACE + frame(client.SETTINGS) + data), begun)
        for stream in begun:
            session.answer(stream, b"answer", b"grpc-status\x000\x00")
        while session.send():
            pass


async def one(request, context):
    return request


async def many(requests, context):
    while (message := await context.read()) is not grpc.aio.EOF:
        await context.write(message * 3)


class Methods:
    known = (grpc.unary_unary_rpc_method_handler(one), grpc.stream_stream_rpc_method_handler(many), None)

    def service(self, details):
        return self.known[len(details.method) % 3]


names = st.sampled_from(["grpc-timeout", "grpc-encoding", "some-bin", "some", "content-type", "te"])
values = st.sampled_from(["1m", "1n", "gzip", "deflate", "x", "AAA", "\xff\xff", ""]) | st.text(
    "AZaz09+/=,\xff ", max_size=9
)
calls = st.builds(
    lambda stream, end, pairs, path: request(stream, *pairs, path=path, flags=end),
    streams,
    ends,
    st.lists(st.tuples(names, values), max_size=3),
    st.sampled_from(["/a", "/ab", "/abc"]),
)


@FUZZ
@given(st.lists(calls | whole | odd, max_size=30), st.integers(0, 3))
def test_no_client_breaks_more_than_its_own_connection(made, turns):
    async def serve():
        asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context))
        socket = Socket()
        connection = Connection(Methods(), Limits(received=MESSAGE_MAX, sent=2 * MESSAGE_MAX), lambda _: None)
        connection.connection_made(socket)
        connection.data_received(PREFACE + frame(client.SETTINGS))
        for data in made:
            connection.data_received(data)
            for _ in range(turns):
                await asyncio.sleep(0)
        connection.check()
        connection.connection_lost(None)
        while len(asyncio.all_tasks()) > 1:
            await asyncio.sleep(0)
        assert connection.calls == {}
        assert connection._draining == {}

    failures = []
    asyncio.run(serve())
    assert failures == []
