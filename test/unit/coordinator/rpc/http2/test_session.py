"""HTTP/2 as the coordinator's server speaks it (http2.c), frame by frame."""

from __future__ import annotations

import itertools
import os
import struct
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from cloudless.coordinator.rpc.http2 import session as http2
from cloudless.coordinator.rpc.http2.session import Broken, Session
from cloudless.testing.missing import missing
from cloudless.testing.network import http2_client as client
from cloudless.testing.network.http2_client import Windows, frame, frames, message, request

MESSAGE_MAX = 2**20
CANCEL = struct.pack("!I", 8)
HELLO = client.PREFACE + frame(client.SETTINGS)
ENDED = b"grpc-status\x000\x00"


@pytest.fixture
def session() -> Session:
    if why_not := http2.why_not():
        missing(f"the HTTP/2 server in C: {why_not}")
    session = http2.begin(message_bytes_max=MESSAGE_MAX)
    assert session.receive(HELLO) == []
    return session


def sent(session: Session) -> bytes:
    """The session's pending output."""
    return b"".join(iter(session.send, b""))


def greeted(session: Session) -> Windows:
    windows = Windows()
    windows.read(sent(session))
    session.receive(frame(client.SETTINGS, client.ACK))
    return windows


def kinds(session: Session) -> list[tuple[int, int]]:
    return [(each.kind, each.stream) for each in frames(sent(session))]


def breaks(session: Session, pieces: Iterable[bytes], *, read: bool = False) -> bool:
    """Whether these frames end the connection, for a peer that does or does not read the responses."""
    try:
        for data in pieces:
            session.receive(data)
            if read:
                sent(session)
    except Broken:
        return True
    return False


def test_a_call_is_parsed_whole_or_byte_by_byte(session: Session) -> None:
    data = request(1) + frame(client.DATA, client.END_STREAM, 1, message(b"a") + message(b"") + message(b"b" * 300))
    whole = session.receive(data)
    assert [what for what, _, _ in whole] == [http2.REQUEST, http2.MESSAGE, http2.MESSAGE, http2.MESSAGE | http2.LAST]
    assert [payload for _, _, payload in whole[1:]] == [b"a", b"", b"b" * 300]
    other = http2.begin(message_bytes_max=MESSAGE_MAX)
    pieces = [record for byte in HELLO + data for record in other.receive(bytes([byte]))]
    assert pieces == whole


def test_header_fields_in_pieces_are_one_request(session: Session) -> None:
    block = request(1, ("some", "thing" * 100))[9:]
    cut = [block[:10], block[10:11], b"", block[11:]]
    data = frame(client.HEADERS, client.END_STREAM, 1, cut[0])
    data += b"".join(frame(client.CONTINUATION, 0, 1, part) for part in cut[1:-1])
    assert session.receive(data) == []
    ((what, stream, payload),) = session.receive(frame(client.CONTINUATION, client.END_HEADERS, 1, cut[-1]))
    assert (what, stream) == (http2.REQUEST | http2.LAST, 1)
    assert b"some\0" + b"thing" * 100 + b"\0" in payload


def test_client_trailers_end_the_stream(session: Session) -> None:
    trailers = frame(client.HEADERS, client.END_HEADERS | client.END_STREAM, 1, client.fields(("some", "thing")))
    records = session.receive(request(1) + frame(client.DATA, 0, 1, message(b"a") * 2) + trailers)
    assert [what for what, _, _ in records] == [http2.REQUEST, http2.MESSAGE, http2.MESSAGE | http2.LAST]


def test_a_unary_call_that_arrives_whole_is_one_record(session: Session) -> None:
    def call(stream: int, data: bytes, *more: tuple[str, str]) -> bytes:
        return request(stream, *more) + frame(client.DATA, client.END_STREAM, stream, data)

    calls = call(1, message(b"a")), call(3, message(b"")), call(5, message(b"b"), ("x", "y"))
    (one, other, third), ((what, _, _),) = session.receive(b"".join(calls)), session.receive(request(7))
    assert [one[:2], other[:2], third[:2]] == [(http2.UNARY, 1), (http2.UNARY, 3), (http2.UNARY, 5)]
    assert [one[2][1], other[2][1], third[2][1]] == [b"a", b"", b"b"]
    assert one[2][0] is other[2][0]  # identical fields are cached, not parsed again
    assert third[2][0] == one[2][0] + b"x\0y\0"
    assert what == http2.REQUEST
    packed = session.receive(call(9, message(b"a", packed=True)))
    assert [what for what, _, _ in packed] == [http2.REQUEST, http2.MESSAGE | http2.LAST | http2.COMPRESSED]
    between = session.receive(request(11) + request(13) + frame(client.DATA, client.END_STREAM, 11, message(b"a")))
    assert [what for what, _, _ in between] == [http2.REQUEST, http2.REQUEST, http2.MESSAGE | http2.LAST]


def test_arguments_of_another_type_are_refused(session: Session) -> None:
    session.receive(request(1))
    wrong: list[tuple[Any, ...]] = [(), (1,), ("1", b""), (1, "a"), (1, bytearray(b"a")), (1, b"", 0), (1, b"", b"", 1)]
    for arguments in wrong:
        with pytest.raises(TypeError):
            session.answer(*arguments)
    for method in (session.receive, session.waiting, session.hold):
        with pytest.raises(TypeError):
            method("1")  # type: ignore[call-arg, arg-type]
    assert session.answer(1, b"a") == 6


@pytest.mark.parametrize(
    ("data", "kind", "payload"),
    [
        (b"\2\0\0\0\0", http2.MALFORMED, b""),
        (b"\0" + struct.pack("!I", MESSAGE_MAX + 1), http2.TOO_LARGE, struct.pack("=I", MESSAGE_MAX + 1)),
        (b"\1\xff\xff\xff\xff", http2.TOO_LARGE, b"\xff" * 4),
        (b"\0\0\0\0\2x", http2.MALFORMED, b""),  # the stream ends in the middle of the message
        (b"\0\0", http2.MALFORMED, b""),
    ],
)
def test_malformed_message_is_reported_once(session: Session, data: bytes, kind: int, payload: bytes) -> None:
    records = session.receive(request(1) + frame(client.DATA, client.END_STREAM, 1, data))
    assert records[1:] == [(kind, 1, payload)]


def test_ending_a_call_resets_a_stream_that_is_still_sending(session: Session) -> None:
    session.receive(request(1) + request(3, flags=client.END_STREAM))
    session.answer(1, b"a", ENDED)
    session.answer(3, None, ENDED)
    said = kinds(session)
    assert said.count((client.RST_STREAM, 1)) == 1
    assert (client.RST_STREAM, 3) not in said
    assert session.answer(1, b"more") < 0
    assert session.receive(frame(client.DATA, 0, 1, message(b"late"))) == []
    assert (session.waiting(1), session.waiting(5)) == (-1, -1)


def test_cancelled_call_is_reported_in_every_state(session: Session) -> None:
    session.receive(b"".join(request(stream) for stream in (1, 3, 5, 7, 9)))
    session.answer(3, b"a" * 100_000)  # larger than the stream's window
    session.answer(5, None)
    sent(session)
    session.answer(7, b"not yet sent")
    session.answer(9, b"a" * 100_000, ENDED)
    resets = b"".join(frame(client.RST_STREAM, 0, stream, CANCEL) for stream in (1, 3, 5, 7, 9))
    assert session.receive(resets) == [(http2.GONE, stream, b"") for stream in (1, 3, 5, 7)]
    assert [session.waiting(stream) for stream in (1, 3, 5, 7, 9)] == [-1] * 5
    sent(session)


def _pour(session: Session, windows: Windows, stream: int, data: bytes) -> bool:
    """Sends as much as flow control allows, and returns whether that was everything."""
    windows.read(sent(session))
    if not windows.spend(stream, len(data)):
        return False
    session.receive(frame(client.DATA, client.PADDED if data[0] else 0, stream, data))
    return True


def test_flow_control_window_never_leaks(session: Session) -> None:
    """A connection that leaked one byte of window per message would stall after days."""
    windows, padded = greeted(session), bytes([200]) + message(b"x" * 3000) + bytes(200)
    many = 20_000  # 64 MB in total, through a connection window of 16 MB
    session.receive(request(1))
    for _ in range(many):
        assert _pour(session, windows, 1, padded)
    # Calls that end while the client is still sending leak no window.
    for stream in range(3, 1203, 2):
        session.receive(request(stream))
        assert _pour(session, windows, stream, padded)
        session.answer(stream, None, ENDED)
        for _ in range(10):
            assert windows.spend(stream, len(padded))  # the client has not seen the end of the call yet
            session.receive(frame(client.DATA, client.PADDED, stream, padded))
    # Cancelled unread calls and oversized messages leak none either.
    for stream in range(1203, 2403, 2):
        session.receive(request(stream))
        session.hold(stream, True)
        for _ in range(10):
            assert _pour(session, windows, stream, padded)
        if stream % 3:
            assert _pour(session, windows, stream, b"\0\xff\xff\xff\xff" + bytes(10_000))
        session.receive(frame(client.RST_STREAM, 0, stream, CANCEL))
    windows.read(sent(session))
    assert windows.connection > 2**23


def test_held_stream_exhausts_its_window_and_resumes_on_release(session: Session) -> None:
    windows, data = greeted(session), message(bytes(16_000))
    session.receive(request(1) + request(3))
    session.hold(1, True)
    count = 0
    while _pour(session, windows, 1, data):
        count += 1
    assert 2**20 < count * len(data) <= 2**21
    assert _pour(session, windows, 3, data)  # other streams are not blocked
    session.hold(1, False)
    for _ in range(1000):
        assert _pour(session, windows, 1, data)


def test_busy_stream_uses_bounded_memory(session: Session) -> None:
    """An example is a backup of hundreds of MB that a client reads slowly."""

    def memory() -> int:
        return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")

    session.receive(request(1))
    chunk, before = bytes(2**18), memory()
    more = struct.pack("!I", len(chunk) + 5)
    assert session.answer(1, chunk) == len(chunk) + 5
    for _ in range(1200):
        session.receive(frame(client.WINDOW_UPDATE, 0, 1, more) + frame(client.WINDOW_UPDATE, 0, 0, more))
        assert 0 < session.answer(1, chunk) < 4 * len(chunk)
        sent(session)
    assert memory() - before < 100 * 2**20


@pytest.mark.parametrize(
    "flood",
    [
        frame(client.PING, 0, 0, bytes(8)),
        frame(client.SETTINGS),
        frame(client.HEADERS, 0, 1, b"") + frame(client.CONTINUATION, 0, 1, b"") * 100,
        frame(client.WINDOW_UPDATE, 0, 0, struct.pack("!I", 2**31 - 1)),
        b"GET / HTTP/1.1\r\nHost: here\r\n\r\n",
    ],
    ids=["ping", "settings", "headers without end", "window", "http/1"],
)
def test_a_flood_ends_the_connection(session: Session, flood: bytes) -> None:
    """The flood consists of frames that need a reply, from a peer that reads none, or of a sequence that never ends."""
    assert breaks(session, itertools.repeat(flood, 10_000)) or breaks(session, [b""], read=True)
    with pytest.raises(Broken):
        session.receive(b"")


def test_exceeding_an_acknowledged_stream_limit_ends_the_connection(session: Session) -> None:
    streams = range(1, 2 * http2.STREAMS_MAX + 1, 2)
    assert len(session.receive(b"".join(map(request, streams)))) == http2.STREAMS_MAX
    assert session.receive(request(streams.stop)) == []
    assert kinds(session)[-1] == (client.RST_STREAM, streams.stop)
    session.receive(frame(client.SETTINGS, client.ACK))
    assert session.receive(request(streams.stop + 2)) == []
    assert kinds_until_broken(session) == [(client.GOAWAY, 0)]


def test_a_flood_of_refused_streams_ends_the_connection(session: Session) -> None:
    assert breaks(session, map(request, range(1, 2**17, 2)))


def test_rapid_reset_flood_ends_the_connection(session: Session) -> None:
    streams = range(1, 2**20, 2)
    calls = (request(stream) + frame(client.RST_STREAM, 0, stream, CANCEL) for stream in streams)
    assert breaks(session, calls, read=True)


def test_header_fields_have_a_limit(session: Session) -> None:
    block = request(1, ("large", "x" * 17_000))[9:]
    head = frame(client.HEADERS, 0, 1, block[:10_000])
    assert session.receive(head + frame(client.CONTINUATION, client.END_HEADERS, 1, block[10_000:])) == []
    assert kinds(session)[-1] == (client.RST_STREAM, 1)
    assert [what for what, _, _ in session.receive(request(3))] == [http2.GONE, http2.REQUEST]


def test_goaway_from_either_side_ends_the_session(session: Session) -> None:
    session.receive(request(1))
    session.leave()
    assert kinds(session)[-1] == (client.GOAWAY, 0)
    assert session.receive(request(3)) == []
    session.answer(1, b"the last one", ENDED)
    assert kinds_until_broken(session)[-1] == (client.RST_STREAM, 1)
    other = http2.begin(message_bytes_max=MESSAGE_MAX)
    other.receive(HELLO + frame(client.GOAWAY, 0, 0, bytes(8)))
    kinds_until_broken(other)


def kinds_until_broken(session: Session) -> list[tuple[int, int]]:
    said = []
    with pytest.raises(Broken):
        said.extend(iter(session.send, b""))
    return [(each.kind, each.stream) for each in frames(b"".join(said))]
