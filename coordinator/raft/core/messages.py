"""Defines the messages between members. Each carries the sender's term; the transport identifies the sender (§3).

Log indexes start at 1; 0 means "before the first entry". All messages are immutable and contain only plain values.
"""

from dataclasses import dataclass

from cloudless.coordinator.wal.record import LogEntry
from cloudless.core.quick import quick_frozen


@dataclass(frozen=True, slots=True)
class RequestVote:
    """Asks for a vote (§3.4, §9.6). `pre`: a pre-vote, for the `term` in which the sender would campaign. `transfer`:
    the leader asked the sender to campaign (§3.10), so contact with a leader is no reason to refuse (§4.2.3)."""

    term: int
    last_index: int
    last_term: int
    pre: bool = False
    transfer: bool = False


@dataclass(frozen=True, slots=True)
class VoteResponse:
    """Answers a RequestVote. `term` is the requested term for a granted pre-vote, and otherwise the sender's term."""

    term: int
    granted: bool
    pre: bool = False


@quick_frozen
class AppendEntries:
    """Replicates entries (§3.5). Without entries, it is a heartbeat or a probe. `round` numbers the leader's broadcasts
    within a term. The response echoes it. For ReadIndex (§6.4) and CheckQuorum (§6.2), the echo proves that the sender
    was still leader after the round began."""

    term: int
    previous_index: int
    previous_term: int
    commit_index: int
    round: int = 0
    entries: tuple[LogEntry, ...] = ()


@quick_frozen
class AppendResponse:
    """On success, `match_index` is the newest entry that is known to match the leader's and is durable on the sender.
    On a mismatch, `refused_index` is the request's `previous_index`. `hint_index` and `hint_term` give the sender's
    newest entry with a term of at most `previous_term`, where the logs may match (§3.5, last paragraph)."""

    term: int
    success: bool
    match_index: int = 0
    round: int = 0
    refused_index: int = 0
    hint_index: int = 0
    hint_term: int = 0


@dataclass(frozen=True, slots=True)
class TimeoutNow:
    """§3.10: start an election at once."""

    term: int


@dataclass(frozen=True, slots=True)
class SnapshotChunk:
    """Carries the chunk at `offset` of the snapshot at (`index`, `last_term`), which has `total` bytes (§5).
    `configuration` is the encoded configuration (`model.encode_configuration`) as of `index`. The last chunk ends at
    `total`."""

    term: int
    index: int
    last_term: int
    offset: int
    total: int
    configuration: bytes = b""
    data: bytes = b""
    round: int = 0


@dataclass(frozen=True, slots=True)
class SnapshotResponse:
    """Answers a SnapshotChunk. `offset`: how many bytes of the snapshot at `index` are stored; the leader continues
    from there, or restarts if it is 0. `installed`: the sender has installed the snapshot, and also sends an
    AppendResponse."""

    term: int
    index: int
    offset: int
    installed: bool = False
    round: int = 0


@dataclass(frozen=True, slots=True)
class ReadRequest:
    """§6.4: a follower asks for the index that it must apply before it serves a read. The sender chooses `id`."""

    term: int
    id: int


@dataclass(frozen=True, slots=True)
class ReadResponse:
    """Answers a ReadRequest. An `index` of 0 refuses it, because the sender is not the leader."""

    term: int
    id: int
    index: int


Message = (
    RequestVote
    | VoteResponse
    | AppendEntries
    | AppendResponse
    | TimeoutNow
    | SnapshotChunk
    | SnapshotResponse
    | ReadRequest
    | ReadResponse
)
