"""The interface between the store and an engine. The engine commits entries; the store applies them.

Three engines implement `Engine`: `engine.single` (one member), `raft` (one, three or five) and `etcd`. One conformance
and fault suite runs against all of them (`test/conformance/test_engine.py`). Code above the store does not know which
one is in use; `engine_factory` selects it.
"""

from __future__ import annotations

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
    """Where an entry stands in the log, and what applying it on this member returned."""

    index: int
    term: int
    outcome: Any


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """One coordinator, as the engine of the asked one sees it. `address` is that of its member listener (host:port),
    `match_index` the newest entry known to be on its disk; -1 where only the leader knows. `contact_age_ms` is the
    time since its last answer, -1 where unknown, `round_trip_us` how long it usually takes to answer, its disk included
    where it writes; 0 where that was not measured."""

    id: str
    address: str = ""
    voter: bool = True
    leader: bool = False
    match_index: int = -1
    contact_age_ms: int = -1
    round_trip_us: int = 0


@dataclass(frozen=True, slots=True)
class EngineStatus:
    """`role`: leader, follower, candidate, learner or removed. `leader`: the id of the one it knows, or ""."""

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


class StateHost(Protocol):
    """The state that an engine feeds; `store.Store` is one. All methods belong to the event loop."""

    @property
    def applied_index(self) -> int: ...

    @property
    def applied_term(self) -> int: ...

    def apply(self, entry: LogEntry) -> Any:
        """Applies the entry behind `applied_index`; returns its outcome (None for an internal entry). Never raises for
        bad data; a CloudlessError says that this member must not go on, any other exception is a bug: the engine has
        to fail."""
        ...

    def load(self, body: bytes) -> tuple[int, int]:
        """While opening: makes a snapshot's body the state; returns its index and term. Raises Corrupt, ValueError,
        and then nothing changed; any other CloudlessError as `apply` does."""
        ...

    async def install(self, body: bytes) -> tuple[int, int]:
        """As `load`, on a running store: decodes in a thread, then replaces the state. Watchers get Compacted."""
        ...


@dataclass(frozen=True, slots=True)
class EngineParts:
    """What an engine is made of. `directory` is the store's own and locked; `seconds` is a monotonic timer;
    `on_failure` has to be called once when the engine can never commit again. `real_io`: neither `filesystem` nor
    `run_blocking` stands in for the system's, so that an engine may go past them (`wal.syncer`).

    `tables` are the host's. An engine sends a copy with each snapshot, installs the copy before the snapshot, and
    applies no entries of other members while they are congested. None: the host has no tables."""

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


class Engine(Protocol):
    """Puts entries into the replicated log, and feeds committed ones to the StateHost in the order of the log, each
    exactly once per process, on the event loop."""

    def propose(self, data: bytes, *, term: int | None = None) -> Awaitable[Committed]:
        """To be awaited at once. Ends when the entry is committed and applied on this member. On a follower it is
        forwarded to the leader.

        `term`: the leader's own work, planned while it led in this term; it is committed only if this member still
        leads in it, else FailedPrecondition (LeadershipLost) and it will never be committed.

        Raises ResourceExhausted and DiskFull (not accepted; a repeat may succeed), InvalidArgument (too large),
        Unavailable (NoLeader: not accepted; otherwise the outcome is unknown: repeat with the same request id). A
        cancelled call has an unknown outcome too.
        """
        ...

    async def read_index(self) -> int:
        """An index that is at least as new as everything acknowledged before the call, anywhere. Once this member has
        applied it (which it has on return), a read of its state is linearizable. Raises Unavailable (NoLeader)."""
        ...

    @property
    def term(self) -> int: ...

    @property
    def leading(self) -> bool: ...

    @property
    def leader(self) -> str:
        """Id of the member that leads, as far as this one knows, or ""."""
        ...

    @property
    def failure(self) -> CloudlessError | None:
        """Why this engine can never commit again (a failed disk, removed from the cluster), or None."""
        ...

    def on_leadership(self, listener: Callable[[bool], None]) -> None:
        """Calls the listener at once and at every change, on the event loop, before anything else happens in the new
        role. A term in which it leads begins with True and ends with False, also where two follow each other."""
        ...

    def status(self) -> EngineStatus: ...

    async def save_snapshot(self, snapshot: StoredSnapshot) -> tuple[int, int]:
        """Stores a snapshot durably and lets go of the log that it makes superfluous. Returns its size in bytes and the
        number of segments (or keys) removed. Raises DiskFull, OSError, Unavailable: what was there is unchanged."""
        ...

    async def close(self) -> None:
        """Takes no more proposals, finishes those it can, hands leadership over if it has it, releases everything."""
        ...


@runtime_checkable
class Purging(Protocol):
    """An engine that can remove old entries and snapshots ahead of time. `Store.purge` drives it."""

    def begin_purge(self) -> None:
        """Keeps the entries from now on apart from the earlier ones."""
        ...

    async def finish_purge(self, index: int) -> tuple[str, ...]:
        """Removes all that the stored snapshots make superfluous. Returns the copies that it cannot remove, in words.
        Raises Unavailable (PurgeIncomplete) if entries up to `index`, or earlier snapshots, remain."""
        ...


def purge_incomplete(index: int) -> Unavailable:
    return Unavailable(f"entries or snapshots up to index {index} are still stored", reason="PurgeIncomplete")


@runtime_checkable
class Membership(Protocol):
    """Changes of who is a member. Any member takes them and forwards them to the leader. An engine without members of
    its own (single, etcd) raises FailedPrecondition (NotReplicated). Each may be repeated: what is already so is fine.

    Raises FailedPrecondition: ChangeUnderWay, UnknownMember, NotCaughtUp, LastVoter, MajoritySilent, MemberIdUsed;
    Unavailable.
    """

    async def add_learner(self, member: str, address: str) -> None: ...
    async def promote(self, member: str) -> None: ...
    async def remove(self, member: str) -> None: ...
    async def check_removal(self, member: str) -> None:
        """Raises what `remove` would raise now; changes nothing."""
        ...

    async def transfer(self, member: str = "") -> str:
        """Hands leadership to this member, or to the most up to date one; returns who leads then."""
        ...


class NotReplicated:
    """The `Membership` of an engine that has no members of its own."""

    def __init__(self, engine: str) -> None:
        self._engine = engine

    async def add_learner(self, member: str, address: str) -> None:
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


OpenEngine = Callable[[EngineParts, StateHost], Awaitable[Engine]]
"""Recovers the host to what is stored and returns an engine that takes proposals. Raises Corrupt, DiskFull,
FailedPrecondition, Unavailable; everything is undone then."""
