"""The C codec on untrusted bytes: it decodes them as the protobuf library does, or falls back to that library."""

import pytest
from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.api.v1 import by_field, convert, log_pb2
from cloudless.coordinator.fsm import log_entry
from cloudless.coordinator.fsm.registry import COMMANDS
from cloudless.testing.golden import logs as golden_log
from cloudless.testing.missing import missing
from cloudless.testing.strategies import instances

FUZZ = settings(
    max_examples=300,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large, HealthCheck.large_base_example],
)
MESSAGES = {each.message_type.name: each.message_type for each in log_pb2.RaftEntry.DESCRIPTOR.oneofs[0].fields}
TYPES = [
    (log_entry.Entry, log_pb2.RaftEntry),
    *((cls, GetMessageClass(MESSAGES[cls.__name__])) for cls in COMMANDS),
]
LOG = golden_log.entries()


@pytest.fixture(scope="module", autouse=True)
def extension():
    if convert.Codec is None:
        missing("the C codec is not built: install a C compiler and Python's headers, then run scripts/setup")


def varint(value):
    data = bytearray()
    while value > 127:
        data.append(value & 127 | 128)
        value >>= 7
    return bytes([*data, value])


def longer(data, more):
    """The same varint, encoded with extra bytes."""
    return data if more == 0 else data[:-1] + bytes([data[-1] | 128]) + b"\x80" * (more - 1) + b"\0"


def a_field(tag, more, data):
    return longer(varint(tag << 3 | 2), more[0]) + longer(varint(len(data)), more[1]) + data


numbers = st.integers(0, 2**64 - 1) | st.integers(0, 20)
varints = numbers.map(varint) | st.builds(
    lambda data, end: bytes([128 | b for b in data]) + end, st.binary(max_size=11), st.binary(min_size=1, max_size=1)
)
texts = st.text(max_size=6).map(str.encode) | st.binary(max_size=9)
tags = st.integers(0, 22) | st.sampled_from([31, 39, 300, 2**29 - 1])
lengths = st.just((0, 0)) | st.tuples(st.integers(0, 6), st.integers(0, 6))


def messages(parts):
    """Generates messages with fields of any number and wire type, which may contain nested messages."""
    field = st.one_of(
        st.builds(a_field, tags, lengths, texts | parts),
        st.builds(a_field, tags, lengths, parts),
        st.builds(lambda tag, data: varint(tag << 3) + data, tags, varints),
        st.builds(lambda tag, data: varint(tag << 3 | 1) + data, tags, st.binary(min_size=8, max_size=8)),
        st.builds(lambda tag, kind, data: varint(tag << 3 | kind) + data, tags, st.integers(0, 7), texts),
    )
    return st.lists(field, max_size=6).map(b"".join)


damage = st.lists(st.tuples(st.integers(0, 10**6), st.integers(0, 255), st.integers(0, 3)), max_size=5)


def damaged(data, changes):
    data = bytearray(data)
    for where, byte, how in changes:
        at = where % (len(data) + 1)
        if how == 0:
            data[at:at] = bytes([byte])
        elif how == 1:
            del data[at : at + byte % 8]
        elif how == 2:
            data[at:at] = data[at // 2 : at // 2 + byte]
        elif at < len(data):
            data[at] = byte
    return bytes(data)


def check(data, cls, message_type):
    found = convert.codec_of(cls, message_type).decode(data)
    try:
        wanted = by_field.from_proto(message_type.FromString(data), cls)
    except DecodeError:
        assert found is None, "protobuf refuses it"
        return
    if found is None:
        return
    # NaN differs from itself, but its bytes do not.
    assert found == wanted or by_field_bytes(found, message_type) == by_field_bytes(wanted, message_type)
    assert convert.encode(wanted, message_type) == by_field_bytes(found, message_type)


def by_field_bytes(value, message_type):
    message = message_type()
    by_field.fill(value, message)
    return message.SerializeToString(deterministic=True)


@FUZZ
@given(st.sampled_from(TYPES), st.recursive(texts, messages, max_leaves=30))
def test_any_fields(types, data):
    check(data, *types)


@FUZZ
@given(st.sampled_from(LOG), damage)
def test_entries_with_some_bytes_changed(data, changes):
    check(damaged(data, changes), log_entry.Entry, log_pb2.RaftEntry)


@FUZZ
@given(st.sampled_from(TYPES[1:]).flatmap(lambda types: st.tuples(st.just(types), instances(types[0]))), damage)
def test_commands_with_some_bytes_changed(made, changes):
    (cls, message_type), value = made
    check(damaged(by_field_bytes(value, message_type), changes), cls, message_type)
