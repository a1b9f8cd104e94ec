"""Defines the Raft data model: members, the shape of the log, each peer's progress, and one member's state."""

import enum
import json
from bisect import bisect_right
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from cloudless.core.quick import quick_frozen

CONFIGURATION: Final = b"\x00c"  # the prefix of a membership change entry (see `wal.record.INTERNAL`)
NO_OP: Final = b"\x00n"  # the first entry of a term (§6.4)


class Role(enum.StrEnum):
    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


@dataclass(frozen=True, slots=True)
class Member:
    """Describes a member. `address` is the host:port of its member listener."""

    id: str
    address: str
    voter: bool = True


@dataclass(frozen=True, slots=True)
class Configuration:
    """Describes the cluster's membership (§4). `cluster_id` distinguishes clusters that share a CA, such as a cluster
    and its restored backup. `index`: the entry that holds this configuration; 0 if it was supplied instead of
    replicated. `removed`: the ids of former members, which cannot be reused. `successor`: the learner that is to
    replace the only voter, or that has replaced it in the last change of members."""

    cluster_id: str = ""
    members: tuple[Member, ...] = ()  # sorted by id
    removed: tuple[str, ...] = ()
    index: int = 0
    successor: str = ""

    @property
    def voters(self) -> tuple[str, ...]:
        return tuple(member.id for member in self.members if member.voter)

    def get(self, member_id: str) -> Member | None:
        return next((member for member in self.members if member.id == member_id), None)


def encode_configuration(configuration: Configuration) -> bytes:
    """Encodes the configuration as an entry's data. `index` is the entry's position, and is not encoded."""
    document = {
        "cluster": configuration.cluster_id,
        "members": [[member.id, member.address, member.voter] for member in configuration.members],
        "removed": list(configuration.removed),
    }
    if configuration.successor:
        document["successor"] = configuration.successor
    return CONFIGURATION + json.dumps(document, separators=(",", ":"), sort_keys=True).encode()


def decode_configuration(data: bytes, *, index: int) -> Configuration:
    """Decodes a configuration entry's data. Raises ValueError if it did not come from `encode_configuration`."""
    if not data.startswith(CONFIGURATION):
        raise ValueError("no member configuration")
    try:
        document = json.loads(data[len(CONFIGURATION) :])
        members = tuple(Member(str(i), str(address), bool(voter)) for i, address, voter in document["members"])
        removed = tuple(str(i) for i in document["removed"])
        ordered = tuple(sorted(members, key=lambda m: m.id))
        return Configuration(str(document["cluster"]), ordered, removed, index, str(document.get("successor", "")))
    except (KeyError, TypeError, ValueError, RecursionError) as error:
        raise ValueError(f"an unreadable member configuration: {error}") from None


@quick_frozen
class LogShape:
    """Holds the log's indexes and their terms, as runs of equal terms: one per election since the last compaction.
    `base_*` describe the entry that precedes the log."""

    base_index: int = 0
    base_term: int = 0
    last_index: int = 0
    runs: tuple[tuple[int, int], ...] = ()  # (first index, term), ascending in both

    @property
    def last_term(self) -> int:
        return self.runs[-1][1] if self.runs else self.base_term

    def term_at(self, index: int) -> int | None:
        """Returns the entry's term, or None if the entry is compacted or does not exist."""
        runs = self.runs
        if runs and index >= runs[-1][0]:
            return runs[-1][1] if index <= self.last_index else None
        if index == self.base_index:
            return self.base_term
        if not self.base_index < index <= self.last_index:
            return None
        return runs[bisect_right(runs, index, key=lambda run: run[0]) - 1][1]

    def appended(self, first_index: int, term: int, count: int = 1) -> LogShape:
        """Returns a copy with `count` more entries of `term` at the end."""
        assert first_index == self.last_index + 1, (self, first_index, term)
        assert term >= self.last_term, (self, first_index, term)
        runs = self.runs if self.runs and self.runs[-1][1] == term else (*self.runs, (first_index, term))
        return LogShape(self.base_index, self.base_term, self.last_index + count, runs)

    def truncated(self, from_index: int) -> LogShape:
        """Returns a copy without the entry at this index and all later entries."""
        assert self.base_index < from_index <= self.last_index + 1, (self, from_index)
        runs = tuple(run for run in self.runs if run[0] < from_index)
        return LogShape(self.base_index, self.base_term, from_index - 1, runs)

    def compacted(self, to_index: int) -> LogShape:
        """Returns a copy without the entries up to and including `to_index`, which must exist."""
        if to_index <= self.base_index:
            return self
        term = self.term_at(to_index)
        assert term is not None, (self, to_index)
        later = [run for run in self.runs if run[0] > to_index + 1]
        if to_index < self.last_index:
            next_term = self.term_at(to_index + 1)
            assert next_term is not None
            later.insert(0, (to_index + 1, next_term))
        return LogShape(to_index, term, self.last_index, tuple(later))

    def newest_at_most(self, index: int, term: int) -> int:
        """Returns the newest index up to `index` whose entry has a term of at most `term`; never below the base
        (§3.5)."""
        at = min(index, self.last_index)
        for first, run_term in reversed(self.runs):
            if at >= first and run_term <= term:
                return at
            at = min(at, first - 1)
        return max(at, self.base_index)

    @classmethod
    def of(cls, base_index: int, base_term: int, terms: Iterable[int]) -> LogShape:
        """Builds a shape from the terms of all entries after the base."""
        shape = cls(base_index, base_term, base_index)
        for term in terms:
            shape = shape.appended(shape.last_index + 1, term)
        return shape


@dataclass(frozen=True, slots=True)
class Timing:
    """Times are in milliseconds. An election timeout is uniform between `election_ms` and twice that. `election_ms`
    grows with the measured round trips and syncs, by a factor of at most `stretch_max`. `defer_ms`: how long new
    entries are withheld from peers that the last commit did not need (see `sending`); 0 disables that."""

    heartbeat_ms: int = 50
    election_ms: int = 250
    stretch_max: float = 20.0
    defer_ms: float = 0.0


class Mode(enum.Enum):
    """Names how a leader sends to a peer (§10.2.1). PROBE: one batch at a time, because the match point is unknown or
    messages may have been lost. REPLICATE: pipelined batches. SNAPSHOT: the entries that the peer needs were
    compacted."""

    PROBE = enum.auto()
    REPLICATE = enum.auto()
    SNAPSHOT = enum.auto()


@quick_frozen
class Progress:
    """Holds a leader's view of one peer.

    - `match_index`: the peer's log matches and is durable up to here; never decreases.
    - `next_index`: the next entry to send, which runs ahead of the responses.
    - `in_flight`: the last index of each unacknowledged batch.
    - `round`, `contact_ms`: the newest round that the peer responded to, and the time of its last response.
    - `probe_round`: responses to older rounds do not answer the current probe.
    - `sent_commit`: the last commit index sent to the peer.
    - `snapshot_*`: the current transfer's snapshot (0: not known yet), its acknowledged offset, and when the last chunk
      was requested.
    """

    match_index: int = 0
    next_index: int = 1
    mode: Mode = Mode.PROBE
    in_flight: tuple[int, ...] = ()
    round: int = 0
    contact_ms: float = 0.0
    probe_round: int = 0
    sent_commit: int = 0
    snapshot_index: int = 0
    snapshot_offset: int = 0
    snapshot_ms: float = 0.0

    def answered(self, round_: int, now_ms: float) -> Progress:
        """Returns a copy that records a response to `round_`."""
        return replace(self, round=max(round_, self.round), contact_ms=now_ms)

    def told(self, commit_index: int) -> Progress:
        """Returns a copy that records `commit_index` as sent."""
        return Progress(  # written out: `replace` costs three times as much, and this runs for each commit
            self.match_index,
            self.next_index,
            self.mode,
            self.in_flight,
            self.round,
            self.contact_ms,
            self.probe_round,
            commit_index,
            self.snapshot_index,
            self.snapshot_offset,
            self.snapshot_ms,
        )

    def transferring(self, index: int, offset: int, now_ms: float) -> Progress:
        """Returns a copy that records the request for the snapshot chunk at `offset`."""
        return replace(
            self,
            mode=Mode.SNAPSHOT,
            in_flight=(),
            snapshot_index=index,
            snapshot_offset=offset,
            snapshot_ms=now_ms,
        )


@dataclass(frozen=True, slots=True)
class PendingRead:
    """Describes a read on the leader. `origin`: the follower that asked, or "" for a local read. It is answered with
    `index` once a majority has responded to `round` (0: waiting for a round to begin), and refused at `deadline_ms`."""

    origin: str
    id: int
    deadline_ms: float
    round: int = 0
    index: int = 0


@dataclass(frozen=True, slots=True)
class ReadQueue:
    """Holds a leader's reads (§6.4). `asked` is ordered by round, and `round` is its oldest round (0 if it is empty).
    The reads in `waiting` join the next round."""

    round: int = 0
    asked: tuple[PendingRead, ...] = ()
    waiting: tuple[PendingRead, ...] = ()


@dataclass(frozen=True, slots=True)
class ForwardedRead:
    """Describes a read that this follower forwarded to its leader, with the request id `serial`."""

    serial: int
    id: int
    deadline_ms: float


@dataclass(frozen=True, slots=True)
class PendingChange:
    """A membership change that is answered when its entry, at `index`, is committed."""

    id: int
    index: int


@dataclass(frozen=True, slots=True)
class LeadershipTransfer:
    """Describes a leadership transfer in progress (§3.10). `any`: the caller named no target, so this member chose
    one."""

    id: int
    target: str
    any: bool
    deadline_ms: float


@dataclass(frozen=True, slots=True)
class IncomingSnapshot:
    """Describes an incoming snapshot. `end`: bytes passed to the shell. `stored`: bytes that the shell has stored.
    `installing`: the shell has every chunk; unless `keep_log` is set, the log must not change until the shell
    responds."""

    leader: str
    term: int
    index: int
    last_term: int
    total: int
    end: int = 0
    stored: int = 0
    round: int = 0
    installing: bool = False
    keep_log: bool = False

    @property
    def name(self) -> tuple[str, int, int, int, int]:
        """Identifies the transfer."""
        return self.leader, self.term, self.index, self.last_term, self.total


NO_READS: Final = ReadQueue()


@dataclass(unsafe_hash=True)
class State:
    """Holds one member's state. It is immutable by convention, like a `quick_frozen` class, but without slots, which
    `draft` requires.

    `leader`: the leader of this term, possibly this member, or "". `due_ms`: when the next Tick is due. `written`
    numbers the newest issued Persist, and `durable` the newest completed Persist. The writes between the two are not on
    disk yet.
    """

    id: str
    term: int
    vote: str
    log: LogShape
    configuration: Configuration
    timing: Timing
    role: Role = Role.FOLLOWER
    leader: str = ""
    commit_index: int = 0
    written: int = 0
    durable: int = 0
    due_ms: float = 0.0
    # The disk. `durable_index`: the last durable entry. `cut_by`: the newest Persist that truncated the log. `hard_by`:
    # the newest Persist that carries the term and vote.
    durable_index: int = 0
    cut_by: int = 0
    hard_by: int = 0
    snapshot_index: int = 0
    snapshot_term: int = 0
    # The configurations that a truncation could restore, ordered by index: the newest at or below the log's base, then
    # all in the log. `configuration` is the last of them, and `voters` lists its voters.
    configurations: tuple[Configuration, ...] = ()
    voters: tuple[str, ...] = ()
    # Time. `election_ms`: the election timeout, adapted to the measured latency (§9.3).
    election_ms: float = 0.0
    election_due_ms: float = 0.0
    contact_ms: float = 0.0  # the time of the last message from the leader
    # A follower. `verified_index`: the log is known to match the leader's up to this index.
    verified_index: int = 0
    leader_commit: int = 0
    forwarded: tuple[ForwardedRead, ...] = ()
    read_serial: int = 0
    receiving: IncomingSnapshot | None = None
    # A candidate.
    votes: tuple[str, ...] = ()
    # A leader. `progress`: by member, sorted by id; includes a removed member until its removal is committed.
    # `term_start`: the index of its term's first entry. `deferred`: peers that get no entries before `resume_ms`.
    progress: Mapping[str, Progress] = field(default_factory=dict)
    round: int = 0
    heartbeat_due_ms: float = 0.0
    term_start: int = 0
    deferred: tuple[str, ...] = ()
    resume_ms: float = 0.0
    reads: ReadQueue = NO_READS
    changes: tuple[PendingChange, ...] = ()
    hand_over: LeadershipTransfer | None = None  # kept after stepping down, until a new leader is known

    def configuration_at(self, index: int) -> Configuration:
        """Returns the newest configuration at or below `index`, for a snapshot. `index` must not be below the base."""
        return next((known for known in reversed(self.configurations) if known.index <= index), self.configurations[0])
