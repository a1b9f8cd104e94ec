"""Encodes and decodes the messages between members (`cloudless/api/v1/raft.proto`).

Each write costs one AppendEntries per follower, usually identical, and one AppendResponse from each. The newest
AppendEntries are therefore cached with their encoding, and both types are encoded and decoded in C (`codec_append.c`).
Protobuf handles all other types, any message that the C codec declines, and everything if the codec was not built.
"""

from collections.abc import Callable
from itertools import pairwise, repeat
from typing import Any, Final

from google.protobuf.message import DecodeError

from cloudless.api.v1 import raft_pb2 as pb
from cloudless.coordinator.raft.core import messages as m
from cloudless.coordinator.raft.link import (
    AnyMessage,
    ChangeRequest,
    ChangeResponse,
    Forward,
    ForwardResponse,
    ForwardResult,
)
from cloudless.coordinator.wal.record import LogEntry


def no_codec(*_: object) -> object:
    """Stands in for the C functions, which return None to fall back to protobuf."""
    return None


try:
    from cloudless.api.v1._codec import read_append, write_append, write_response
except ImportError:  # the installation had no compiler or no Python headers
    read_append = write_append = write_response = no_codec

MESSAGE_BYTES_MAX: Final = 32 * 2**20
ENTRIES_MAX: Final = 65_536  # maximum entries per message
TEXT_CHARACTERS_MAX: Final = 4_096  # for human-readable reasons; ids and addresses are far shorter
_INDEX_MAX: Final = 2**64 - 1
_RECENT_KEPT: Final = 2  # one message for the current followers, and one for a lagging follower

_recent: tuple[tuple[m.AppendEntries, bytes], ...] = ()


def encode(message: AnyMessage) -> bytes:
    """Encodes a message. Raises ValueError for one that `decode` would reject as too large or invalid."""
    try:
        encoder = _ENCODERS[type(message)]
    except KeyError:
        raise ValueError(f"{type(message).__name__} is not a Raft message") from None
    data = encoder(message)
    if len(data) > MESSAGE_BYTES_MAX:
        raise ValueError(f"a {type(message).__name__} of {len(data)} bytes is more than {MESSAGE_BYTES_MAX}")
    return data


def decode(data: bytes | memoryview) -> AnyMessage:
    """Decodes a message. Raises a descriptive ValueError for invalid input. The result is self-consistent: entries are
    contiguous, their terms ascend to at most the sender's, and a chunk lies within its snapshot."""
    if len(data) > MESSAGE_BYTES_MAX:
        raise ValueError(f"{len(data)} bytes are more than {MESSAGE_BYTES_MAX}")
    message: AnyMessage | None = read_append(data, m.AppendEntries, LogEntry, m.AppendResponse)
    return message if message is not None else decode_any(data)


def decode_any(data: bytes | memoryview) -> AnyMessage:
    """Decodes a message like `decode`, but always with protobuf."""
    try:
        outer = pb.RaftMessage.FromString(data)  # type: ignore[arg-type]  # it takes any buffer
    except DecodeError:
        raise ValueError("not a Raft message") from None
    kind = outer.WhichOneof("message")
    if kind is None:
        raise ValueError("unknown message type")
    return _DECODERS[kind](getattr(outer, kind))


def _encode_append(message: m.AppendEntries) -> bytes:
    """Encodes an AppendEntries message, reusing the bytes of an equal recent one."""
    global _recent
    for known, data in _recent:
        if known == message:
            return data
    made: bytes | None = write_append(
        message.term,
        message.previous_index,
        message.previous_term,
        message.commit_index,
        message.round,
        message.entries,
    )
    if made is None:
        made = _encode_any_append(message)
    _recent = ((message, made), *_recent[: _RECENT_KEPT - 1])
    return made


def _encode_any_append(message: m.AppendEntries) -> bytes:
    """Encodes an AppendEntries with protobuf instead of the C codec."""
    entries = message.entries
    head = pb.RaftAppendEntries(
        term=message.term,
        previous_index=message.previous_index,
        previous_term=message.previous_term,
        commit_index=message.commit_index,
        round=message.round,
    )
    if not entries:
        return _wrapped(append_entries=head)
    first, last = entries[0], entries[-1]
    if first.index != message.previous_index + 1:
        raise ValueError(f"entry {first.index} does not follow {message.previous_index}")
    if first.term < message.previous_term or last.term > message.term:
        raise ValueError("entry terms must not decrease or exceed the sender's term")
    _check_count(len(entries))
    if last.index != first.index + len(entries) - 1:
        raise ValueError(f"entries {first.index} to {last.index} are not contiguous")
    inner = pb.RaftAppendEntries(entries=[entry.data for entry in entries])
    if first.term == last.term:
        inner.runs.add(term=first.term, count=len(entries))
    else:
        _add_runs(inner, entries)
    # Protobuf decodes two concatenated encodings as the two messages merged.
    return _wrapped(append_entries=head) + _wrapped(append_entries=inner)


def _add_runs(inner: pb.RaftAppendEntries, entries: tuple[LogEntry, ...]) -> None:
    """Adds the entries' terms to the message, run-length encoded."""
    run = inner.runs.add(term=entries[0].term)
    for entry in entries:
        if entry.term < run.term:
            raise ValueError("entry terms must not decrease")
        if entry.term > run.term:
            run = inner.runs.add(term=entry.term)
        run.count += 1


def _decode_append(inner: pb.RaftAppendEntries) -> m.AppendEntries:
    data = inner.entries
    entries: tuple[LogEntry, ...] = ()
    if data:
        count, index = len(data), inner.previous_index + 1
        _check_count(count)
        if index + count - 1 > _INDEX_MAX:
            raise ValueError("entries exceed the maximum index")
        runs = inner.runs
        if len(runs) == 1 and runs[0].count == count:
            _check_terms((inner.previous_term, runs[0].term, inner.term))
            entries = tuple(map(LogEntry, range(index, index + count), repeat(runs[0].term), data))
        else:
            entries = tuple(map(LogEntry, range(index, index + count), _terms(inner, count), data))
    elif inner.runs:
        raise ValueError("terms were given without entries")
    return m.AppendEntries(
        inner.term, inner.previous_index, inner.previous_term, inner.commit_index, inner.round, entries
    )


def _terms(inner: pb.RaftAppendEntries, count: int) -> list[int]:
    """Expands a message's term runs into one term per entry. Raises ValueError if they are inconsistent."""
    if len(inner.runs) > count:
        raise ValueError("more runs of terms than entries")
    _check_terms((inner.previous_term, *[run.term for run in inner.runs], inner.term))
    if sum(run.count for run in inner.runs) != count or any(run.count == 0 for run in inner.runs):
        raise ValueError(f"the term runs do not add up to {count} entries")
    terms: list[int] = []
    for run in inner.runs:
        terms += [run.term] * run.count
    return terms


def _check_terms(terms: tuple[int, ...]) -> None:
    """Raises ValueError if the terms ever decrease."""
    if any(after < before for before, after in pairwise(terms)):
        raise ValueError("entry terms must not decrease or exceed the sender's term")


def _check_count(count: int) -> None:
    if count > ENTRIES_MAX:
        raise ValueError(f"{count} in one message are more than {ENTRIES_MAX}")


def _wrapped(**inner: Any) -> bytes:
    """Serializes a RaftMessage with the given field."""
    data: bytes = pb.RaftMessage(**inner).SerializeToString()
    return data


def _text(text: str) -> str:
    """Returns the text. Raises ValueError if it is too long for a message."""
    if len(text) > TEXT_CHARACTERS_MAX:
        raise ValueError(f"a text of {len(text)} characters is longer than {TEXT_CHARACTERS_MAX}")
    return text


def _encode_chunk(message: m.SnapshotChunk) -> bytes:
    _check_chunk(message.offset, len(message.data), message.total)
    inner = pb.RaftSnapshotChunk(
        term=message.term,
        index=message.index,
        last_term=message.last_term,
        offset=message.offset,
        total=message.total,
        configuration=message.configuration,
        data=message.data,
        round=message.round,
    )
    return _wrapped(snapshot_chunk=inner)


def _decode_chunk(inner: pb.RaftSnapshotChunk) -> m.SnapshotChunk:
    data = inner.data
    _check_chunk(inner.offset, len(data), inner.total)
    return m.SnapshotChunk(
        inner.term,
        inner.index,
        inner.last_term,
        inner.offset,
        inner.total,
        inner.configuration,
        data,
        inner.round,
    )


def _check_chunk(offset: int, length: int, total: int) -> None:
    """Raises ValueError if the chunk ends after the snapshot's total size."""
    if offset + length > total:
        raise ValueError(f"a chunk ends at offset {offset + length} of a snapshot of {total} bytes")


def _encode_forward(message: Forward) -> bytes:
    _check_count(len(message.entries))
    return _wrapped(forward=pb.RaftForward(id=message.id, entries=message.entries))


def _decode_forward(inner: pb.RaftForward) -> Forward:
    _check_count(len(inner.entries))
    return Forward(inner.id, tuple(inner.entries))


def _encode_forwarded(message: ForwardResponse) -> bytes:
    _check_count(len(message.results))
    results = [
        pb.RaftForwardResult(
            index=result.index,
            term=result.term,
            code=_text(result.code),
            reason=_text(result.reason),
            message=_text(result.message),
            remedy=_text(result.remedy),
        )
        for result in message.results
    ]
    return _wrapped(forwarded=pb.RaftForwarded(id=message.id, results=results))


def _decode_forwarded(inner: pb.RaftForwarded) -> ForwardResponse:
    _check_count(len(inner.results))
    return ForwardResponse(
        inner.id,
        tuple(
            ForwardResult(
                result.index,
                result.term,
                _text(result.code),
                _text(result.reason),
                _text(result.message),
                _text(result.remedy),
            )
            for result in inner.results
        ),
    )


def _plain(kind: type[Any], field: str, proto: type[Any]) -> None:
    """Registers a message whose fields are numbers, booleans and strings, with the same names on both sides."""
    names = tuple(kind.__dataclass_fields__)
    assert names == tuple(proto.DESCRIPTOR.fields_by_name), (kind, proto)
    texts = tuple(name for name in names if proto.DESCRIPTOR.fields_by_name[name].type == _STRING)

    def to_bytes(message: Any) -> bytes:
        for name in texts:
            _text(getattr(message, name))
        inner = proto(**{name: getattr(message, name) for name in names})
        return _wrapped(**{field: inner})

    def from_proto(inner: Any) -> Any:
        for name in texts:
            _text(getattr(inner, name))
        return kind(*[getattr(inner, name) for name in names])

    _ENCODERS[kind] = to_bytes
    _DECODERS[field] = from_proto


_STRING: Final = pb.MemberHello.DESCRIPTOR.fields_by_name["member_id"].type

_ENCODERS: Final[dict[type[Any], Callable[[Any], bytes]]] = {
    m.AppendEntries: _encode_append,
    m.SnapshotChunk: _encode_chunk,
    Forward: _encode_forward,
    ForwardResponse: _encode_forwarded,
}
_DECODERS: Final[dict[str, Callable[[Any], AnyMessage]]] = {
    "append_entries": _decode_append,
    "snapshot_chunk": _decode_chunk,
    "forward": _decode_forward,
    "forwarded": _decode_forwarded,
}

_plain(m.RequestVote, "request_vote", pb.RaftRequestVote)
_plain(m.VoteResponse, "vote_response", pb.RaftVoteResponse)
_plain(m.AppendResponse, "append_response", pb.RaftAppendResponse)
_plain(m.TimeoutNow, "timeout_now", pb.RaftTimeoutNow)
_plain(m.SnapshotResponse, "snapshot_response", pb.RaftSnapshotResponse)
_plain(m.ReadRequest, "read_request", pb.RaftReadRequest)
_plain(m.ReadResponse, "read_response", pb.RaftReadResponse)
_plain(ChangeRequest, "change_request", pb.RaftChangeRequest)
_plain(ChangeResponse, "change_response", pb.RaftChangeResponse)


def _encode_response(message: m.AppendResponse) -> bytes:
    data: bytes | None = write_response(
        message.term,
        message.success,
        message.match_index,
        message.round,
        message.refused_index,
        message.hint_index,
        message.hint_term,
    )
    return data if data is not None else _encode_any_response(message)


_encode_any_response: Final = _ENCODERS[m.AppendResponse]
_ENCODERS[m.AppendResponse] = _encode_response
