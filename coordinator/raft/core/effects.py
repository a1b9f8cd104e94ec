"""Defines the effects: the actions that the shell must perform, in order."""

from dataclasses import dataclass

from cloudless.coordinator.raft.core.messages import Message, SnapshotChunk
from cloudless.coordinator.wal.record import HardState, LogEntry
from cloudless.core.quick import quick_frozen


@quick_frozen
class Persist:
    """Write and sync this, in the order of `number`, then feed `Persisted`. Several may share one sync.

    First truncate the log from `truncate_from` (0: no truncation), then write `hard_state` (None: unchanged) and append
    the entries. They come from `entries` or, on a leader, from the next `proposals` queued proposals, never from both.
    Proposals are numbered from `first_index` in `term`.
    """

    number: int
    hard_state: HardState | None = None
    truncate_from: int = 0
    entries: tuple[LogEntry, ...] = ()
    first_index: int = 0
    term: int = 0
    proposals: int = 0


@quick_frozen
class Send:
    """Send `message` to the member `to`.

    `after`: hold the message until the Persist with this number is durable (0: send now), so that no vote or
    acknowledgement precedes the write that it promises.

    `fill_to`: for an AppendEntries, the shell adds the entries from `previous_index + 1` to this index inclusive (0:
    none). Entries that do not fit follow in further messages, each with its own `previous_index` and `previous_term`.
    The next heartbeat detects omitted or lost entries, which are then resent.
    """

    to: str
    message: Message
    after: int = 0
    fill_to: int = 0


@quick_frozen
class Commit:
    """Entries up to and including `index` are committed: apply them."""

    index: int


@dataclass(frozen=True, slots=True)
class RoleChanged:
    """The role, term or known leader changed. The state has the new values."""


@dataclass(frozen=True, slots=True)
class ConfigurationChanged:
    """The current configuration changed, by an append (§4.1) or a truncation: update the connections."""


@dataclass(frozen=True, slots=True)
class ReadAnswered:
    """Answers a read. `index` is 0 if no leader could confirm the read; the caller may retry."""

    id: int
    index: int


@dataclass(frozen=True, slots=True)
class ChangeAnswered:
    """Answers a change. The result of a membership change or leadership transfer. `reason` is "" on success, else a
    reason from `engine.interface.Membership`: NotLeader, ChangeUnderWay, UnknownMember, NotCaughtUp, LastVoter,
    MajoritySilent, TransferFailed. Unconfirmed (see `Remove`) means that the event must be repeated."""

    id: int
    reason: str = ""


@dataclass(frozen=True, slots=True)
class SendSnapshot:
    """Send the snapshot chunk at `offset`; the shell knows the file and its configuration. `index` identifies the
    snapshot, and 0 starts a new transfer of the newest durable one. If there is no such snapshot, feed Unreachable."""

    to: str
    index: int
    offset: int
    round: int = 0


@dataclass(frozen=True, slots=True)
class StoreSnapshot:
    """Store this chunk, then feed SnapshotStored. After the last chunk, verify and install the snapshot, and feed
    SnapshotInstalled.

    `keep_log`, on the last chunk: the log contains (`index`, `last_term`), so later entries are kept (§5.1). Otherwise
    nothing is appended until the shell responds, and the log must then be empty after the snapshot. Chunks arrive in
    order and without gaps; `offset` 0 starts a new file.
    """

    leader: str
    chunk: SnapshotChunk
    keep_log: bool = False


type Effect = (
    Persist
    | Send
    | Commit
    | RoleChanged
    | ConfigurationChanged
    | ReadAnswered
    | ChangeAnswered
    | SendSnapshot
    | StoreSnapshot
)
