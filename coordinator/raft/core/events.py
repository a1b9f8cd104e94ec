"""Defines the events: the inputs to a member. The time is passed separately (`step(..., now_ms=, jitter=)`)."""

from dataclasses import dataclass

from cloudless.coordinator.raft.core.messages import Message
from cloudless.coordinator.raft.core.model import Member
from cloudless.core.quick import quick_frozen


@dataclass(frozen=True, slots=True)
class Tick:
    """Signals that `model.State.due_ms` is reached. An early Tick is harmless."""


@quick_frozen
class Received:
    """Delivers a message from an authenticated member, which may not be in the local configuration yet."""

    sender: str
    message: Message


@quick_frozen
class Propose:
    """The shell has `count` entries to append. A leader with no transfer in progress responds with one Persist that
    gives their first index; otherwise the event is ignored. `forwarded`: some entries came from another member, which
    answers its callers once it has received them."""

    count: int
    forwarded: bool = False


@quick_frozen
class Persisted:
    """All writes up to and including Persist `number` are durable. `last_index` and `last_term` are the end of the log
    at that time; a different term at that index reveals a later truncation."""

    number: int
    last_index: int
    last_term: int


@dataclass(frozen=True, slots=True)
class AddLearner:
    """§4.2.1: adds a non-voting member. `id` identifies the ChangeAnswered. A successor never votes beside the others:
    it stays a learner until `Succeed`."""

    id: int
    member: Member
    is_successor: bool = False


@dataclass(frozen=True, slots=True)
class Succeed:
    """The successor becomes the only voter, and the leader is removed, in one entry. `after_round`: as in `Remove`."""

    id: int
    member: str
    after_round: int = 0


@dataclass(frozen=True, slots=True)
class Promote:
    """§4.2.1: a learner that has caught up becomes a voter. `after_round`: as in `Remove`."""

    id: int
    member: str
    after_round: int = 0


@dataclass(frozen=True, slots=True)
class Remove:
    """§4.2.2: removes a member. A leader that removes itself leads until the entry is committed, then steps down.
    `check`: a dry run. `after_round`: the heartbeat round at the time of the request. The new quorum must respond to a
    later one, because a peer that has just died still looks responsive; until then, the answer is Unconfirmed."""

    id: int
    member: str
    check: bool = False
    after_round: int = 0


@dataclass(frozen=True, slots=True)
class Transfer:
    """Transfers leadership (§3.10). An empty `member` selects the voter with the longest log."""

    id: int
    member: str = ""


@dataclass(frozen=True, slots=True)
class Read:
    """Asks for a read on a member in any role (§6.4). It is answered by a ReadAnswered with the same id."""

    id: int


@dataclass(frozen=True, slots=True)
class Compacted:
    """A durable snapshot of (`index`, `term`) exists and the log before `first_index` is gone (or may go)."""

    first_index: int
    snapshot_index: int
    snapshot_term: int


@dataclass(frozen=True, slots=True)
class Unreachable:
    """The connection to a member broke. Messages in flight may be lost, so the leader returns to probing."""

    member: str


@dataclass(frozen=True, slots=True)
class SnapshotStored:
    """The receiver's shell has stored `offset` bytes of the leader's snapshot at `index`. 0 means failure (a full disk,
    or a different snapshot), and the leader restarts the transfer later."""

    leader: str
    term: int
    index: int
    offset: int


@dataclass(frozen=True, slots=True)
class SnapshotInstalled:
    """The receiver's shell verified, persisted and installed the snapshot. The log was kept if it contains (`index`,
    `last_term`), and is otherwise empty after the snapshot (§5.1)."""

    leader: str
    index: int
    last_term: int
    configuration: bytes


@dataclass(frozen=True, slots=True)
class Measured:
    """Reports recent latencies in milliseconds, as high percentiles: the round trip to the slowest member, and a sync
    of the local disk. The election timeout adapts to them in both directions (§9.3)."""

    round_trip_ms: float
    sync_ms: float


Event = (
    Tick
    | Received
    | Propose
    | Persisted
    | AddLearner
    | Promote
    | Succeed
    | Remove
    | Transfer
    | Read
    | Compacted
    | Unreachable
    | SnapshotStored
    | SnapshotInstalled
    | Measured
)
