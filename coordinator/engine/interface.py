"""Defines the interface between the store and an engine. The engine commits entries; the store applies them.

Three engines implement `ConsensusEngine`: `engine.single` (one member), `raft` (one, three or five) and `etcd`. One
conformance and fault suite runs against all of them (`test/conformance/test_engine.py`). Code above the store does not
know which one is in use; `engine_factory` selects it.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol, runtime_checkable

from cloudless.aio.clock import Clock
from cloudless.config import StoreConfig
from cloudless.coordinator.tables.tables import Tables
from cloudless.coordinator.wal.files import Filesystem
from cloudless.coordinator.wal.record import LogEntry
from cloudless.coordinator.wal.snapshots import StoredSnapshot
from cloudless.core.quick import quick_frozen
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable

RunBlocking = Callable[[Callable[[], Any]], Awaitable[Any]]
"""Runs a function that may block, outside the event loop, and returns its result."""


@quick_frozen
class Committed:
    """Holds an entry's position in the log, and the result of applying it on this member."""

    index: int
    term: int
    outcome: Any


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """Describes one coordinator, as the local engine sees it. `address`: its member listener (host:port).
    `match_index`: the newest entry known to be on its disk, or -1 if only the leader knows. `contact_age_ms`: the time
    since its last response, or -1 if unknown. `round_trip_us`: its usual response time, including any disk write, or 0
    if not measured."""

    id: str
    address: str = ""
    voter: bool = True
    leader: bool = False
    match_index: int = -1
    contact_age_ms: int = -1
    round_trip_us: int = 0


@dataclass(frozen=True, slots=True)
class EngineStatus:
    """Describes an engine's role and log. `role`: leader, follower, candidate, learner or removed. `leader`: the known
    leader's id, or "". `successor`: the learner that is to replace the only voter, or the voter that has just done
    so."""

    engine: str
    member: str
    role: str
    leader: str
    term: int
    commit_index: int
    applied_index: int
    first_index: int
    last_index: int
    members: tuple[MemberStatus, ...]
    successor: str = ""


class StateHost(Protocol):
    """Holds the state that an engine feeds; `store.Store` implements it. All methods belong to the event loop."""

    @property
    def applied_index(self) -> int: ...

    @property
    def applied_term(self) -> int: ...

    def apply(self, entry: LogEntry) -> object:
        """Applies the entry after `applied_index`, and returns its outcome (None for an internal entry). Never raises
        for bad data. A CloudlessError means that this member must stop, and any other exception is a bug; the engine
        must fail on both."""
        ...

    def load(self, body: bytes) -> tuple[int, int]:
        """Loads a snapshot's body as the state while the store opens, and returns its index and term. Raises Corrupt or
        ValueError, leaving the state unchanged; any other CloudlessError means the same as from `apply`."""
        ...

    async def install(self, body: bytes) -> tuple[int, int]:
        """Loads a snapshot on a running store: decodes in a thread, then replaces the state. Watchers get Compacted.
        Returns and raises as `load`."""
        ...


@dataclass(frozen=True, slots=True)
class EngineDependencies:
    """Holds an engine's dependencies. `directory` is the store's, and is locked. `seconds` is a monotonic timer. The
    engine must call `on_failure` once when it fails permanently. `real_io`: neither `filesystem` nor `run_blocking` is
    simulated, so the engine may bypass them (`wal.syncer`).

    `tables` are the host's. An engine sends a copy with each snapshot, installs the copy before the snapshot, and
    applies no entries of other members while they are congested. None: the host has no tables.
    """

    directory: Path
    member: str
    config: StoreConfig
    filesystem: Filesystem
    run_blocking: RunBlocking
    clock: Clock
    seconds: Callable[[], float]
    random_bits: Callable[[int], int]
    on_failure: Callable[[CloudlessError], None]
    real_io: bool = False
    tables: Tables | None = None


class ConsensusEngine(Protocol):
    """Puts entries into the replicated log, and feeds committed ones to the StateHost in the order of the log, each
    exactly once per process, on the event loop."""

    def propose(self, data: bytes, *, term: int | None = None) -> Awaitable[Committed]:
        """Proposes an entry; the caller must await the result at once. It completes when the entry is committed and
        applied on this member. A follower forwards the entry to the leader.

        `term` fences the leader's own work: the entry is committed only if this member is still leader of that term.
        Otherwise the call raises FailedPrecondition (LeadershipLost), and the entry is never committed.

        Raises ResourceExhausted and DiskFull (not accepted; a retry may succeed), InvalidArgument (too large),
        Unavailable (NoLeader: not accepted; otherwise the outcome is unknown, so retry with the same request id). A
        cancelled call also has an unknown outcome.
        """
        ...

    async def read_index(self) -> int:
        """Returns an index that covers every write acknowledged by any member before the call. This member has applied
        it on return, so a read of its state is linearizable. Raises Unavailable (NoLeader)."""
        ...

    @property
    def term(self) -> int: ...

    @property
    def leading(self) -> bool: ...

    @property
    def leader(self) -> str:
        """Returns the known leader's id, or ""."""
        ...

    @property
    def failure(self) -> CloudlessError | None:
        """Returns why this engine can never commit again (a failed disk, removed from the cluster), or None."""
        ...

    def on_leadership(self, listener: Callable[[bool], None]) -> None:
        """Calls the listener at once and at every change, on the event loop, before anything else happens in the new
        role. Each term as leader starts with True and ends with False, even if two such terms are consecutive."""
        ...

    def status(self) -> EngineStatus: ...

    async def save_snapshot(self, snapshot: StoredSnapshot) -> tuple[int, int]:
        """Stores a snapshot durably and compacts the log that it covers. Returns its size in bytes and the number of
        segments (or keys) removed. Raises DiskFull, OSError or Unavailable, leaving the existing data unchanged."""
        ...

    async def close(self) -> None:
        """Stops accepting proposals, finishes pending proposals where possible, transfers any leadership, and releases
        its resources."""
        ...


@runtime_checkable
class Purgeable(Protocol):
    """Removes an engine's old entries and snapshots ahead of time. `Store.purge` drives it."""

    def begin_purge(self) -> None:
        """Stores later entries separately, so that the earlier entries can be removed."""
        ...

    async def finish_purge(self, index: int) -> tuple[str, ...]:
        """Removes everything that the stored snapshots cover. Returns descriptions of the copies that it cannot remove.
        Raises Unavailable (PurgeIncomplete) if entries up to `index`, or earlier snapshots, remain."""
        ...


def purge_incomplete(index: int) -> Unavailable:
    return Unavailable(f"entries or snapshots up to index {index} are still stored", reason="PurgeIncomplete")


@runtime_checkable
class Membership(Protocol):
    """Changes the membership. Any member accepts changes and forwards them to the leader. An engine without members of
    its own (single, etcd) raises FailedPrecondition (NotReplicated). All methods are idempotent.

    Raises FailedPrecondition: ChangeUnderWay, UnknownMember, NotCaughtUp, LastVoter, MajoritySilent, MemberIdUsed,
    MoveUnderWay, SeveralMembers; Unavailable.
    """

    async def add_learner(self, member: str, address: str) -> None: ...
    async def add_successor(self, member: str, address: str) -> None:
        """Adds a learner to a cluster of one member. It is not promoted, but waits for `succeed`."""
        ...

    async def succeed(self, member: str) -> None:
        """Makes the successor the only voter, and removes its predecessor, in one step."""
        ...

    async def promote(self, member: str) -> None: ...
    async def remove(self, member: str) -> None: ...
    async def check_removal(self, member: str) -> None:
        """Raises the error that `remove` would raise now, without changing anything."""
        ...

    async def transfer(self, member: str = "") -> str:
        """Transfers leadership to `member`, or by default to the most up-to-date member. Returns the new leader."""
        ...


class NotReplicated:
    """Refuses every membership change, for an engine that has no members of its own."""

    def __init__(self, engine: str) -> None:
        self._engine = engine

    async def add_learner(self, member: str, address: str) -> None:
        raise self._refusal()

    async def add_successor(self, member: str, address: str) -> None:
        raise self._refusal()

    async def succeed(self, member: str) -> None:
        raise self._refusal()

    async def promote(self, member: str) -> None:
        raise self._refusal()

    async def remove(self, member: str) -> None:
        raise self._refusal()

    async def check_removal(self, member: str) -> None:
        raise self._refusal()

    async def transfer(self, member: str = "") -> str:
        raise self._refusal()

    def _refusal(self) -> FailedPrecondition:
        remedy = "multiple coordinators require store.engine raft"
        if self._engine == "etcd":
            remedy = "set store.engine to etcd on each coordinator; to change the leader, restart it"
        return FailedPrecondition(
            f"the store's engine is {self._engine}, which has no members to change",
            reason="NotReplicated",
            remedy=remedy,
        )


OpenEngine = Callable[[EngineDependencies, StateHost], Awaitable[ConsensusEngine]]
"""Recovers the host from storage, and returns an engine that accepts proposals. Raises Corrupt, DiskFull,
FailedPrecondition or Unavailable, after undoing everything."""
