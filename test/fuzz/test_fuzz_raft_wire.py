"""Fuzzes the codec between members: any bytes give a well-formed message or a descriptive ValueError."""

from unittest import mock

from hypothesis import example, given, settings
from hypothesis import strategies as st

from cloudless.api.v1 import raft_pb2 as pb
from cloudless.coordinator.raft.core.messages import AppendEntries, AppendResponse, SnapshotChunk
from cloudless.coordinator.raft.network import wire
from cloudless.coordinator.wal.record import LogEntry
from cloudless.testing.raft.messages import any_message


@st.composite
def mutated(draw):
    data = bytearray(wire.encode(draw(any_message)))
    for _ in range(draw(st.integers(1, 4))):
        at = draw(st.integers(0, len(data)))
        match draw(st.integers(0, 3)):
            case 0:
                data[at : at + 1] = bytes([draw(st.integers(0, 255))])
            case 1:
                data[at:at] = draw(st.binary(max_size=6))
            case 2:
                del data[at : at + draw(st.integers(1, 8))]
            case 3:
                data += wire.encode(draw(any_message))
    return bytes(data)


def outcome_of(function, data):
    try:
        return function(data)
    except Exception as error:
        return type(error), str(error)


numbers = st.integers(0, 5) | st.integers(2**32 - 1, 2**32 + 1) | st.integers(2**64 - 3, 2**64 - 1)
runs = st.builds(pb.TermRun, term=numbers, count=st.integers(0, 3))
append_entries = st.builds(
    pb.RaftAppendEntries,
    term=numbers,
    previous_index=numbers,
    previous_term=numbers,
    runs=st.lists(runs, max_size=2),
    entries=st.lists(st.binary(max_size=3), max_size=3),
)
# Split into one or more parts, as protobuf allows.
parts = st.lists(append_entries.map(lambda inner: pb.RaftMessage(append_entries=inner).SerializeToString()), max_size=3)


@given(st.one_of(st.binary(max_size=200), mutated(), parts.map(b"".join)))
@settings(max_examples=1500, deadline=None)
@example(b"\x1a\x02\x3a\x00")
@example(b"\x1a\x7f")
@example(b"\x1a\x06\x08\x01\x08\x02\x10\x01")  # a duplicate field: the last value wins
@example(b"\x1a\x05\x10\x01\x08\x02\x20")
@example(b"\x22\x03\x10\x80\x02")  # true, in two bytes
@example(b"\x22\x0b\x08" + b"\xff" * 9 + b"\x01")
@example(b"\x22\x0b\x08" + b"\xff" * 9 + b"\x02")  # more than 64 bits
@example(b"\x22\x82\x80\x80\x80\x00\x08\x01")  # a length that is longer than it has to be
@example(b"\x22\x82\x80\x80\x80\x80\x00\x08\x01")
@example(b"\x1a\x00\x1a\x00")
@example(b"\x1a\x09\x32\x06\x10\x81\x80\x80\x80\x10\x3a\x00")  # a count of more than 32 bits
def test_what_c_reads_is_what_protobuf_reads(data):
    read, expected = outcome_of(wire.decode, data), outcome_of(wire.decode_any, data)
    assert (read, repr(read)) == (expected, repr(expected))


anything = st.one_of(st.none(), st.floats(), st.binary(max_size=2), st.integers(-2, 2**65), numbers)


@given(
    st.one_of(
        any_message,
        st.builds(AppendResponse, anything, st.booleans(), anything, anything, numbers, numbers, numbers),
        st.builds(AppendEntries, anything, numbers, anything, anything, numbers),
        st.builds(lambda term, data: AppendEntries(9, 7, 1, 0, 0, (LogEntry(8, term, data),)), numbers, anything),
    )
)
@settings(max_examples=1500, deadline=None)
def test_what_c_writes_is_what_protobuf_writes(message):
    written = outcome_of(wire.encode, message)
    names = ("read_append", "write_append", "write_response")
    with mock.patch.multiple(wire, _recent=(), **dict.fromkeys(names, wire.no_codec)):
        expected = outcome_of(wire.encode, message)
    assert written == expected


@given(st.one_of(st.binary(max_size=200), mutated()))
@settings(max_examples=1500, deadline=None)
@example(b"\x1a\x02\x3a\x00")
@example(b"\x1a\x7f")
def test_any_bytes_give_a_message_or_a_descriptive_error(data):
    refusal: Exception | None = None
    try:
        message = wire.decode(data)
    except Exception as error:
        refusal = error
    if refusal is not None:
        assert type(refusal) is ValueError
        assert str(refusal)
        return
    if isinstance(message, AppendEntries):
        index, term = message.previous_index, message.previous_term
        for entry in message.entries:
            assert entry.index == index + 1
            assert term <= entry.term <= message.term
            index, term = entry.index, entry.term
    if isinstance(message, SnapshotChunk):
        assert message.offset + len(message.data) <= message.total
    assert wire.decode(wire.encode(message)) == message
