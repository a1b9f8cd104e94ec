"""Defines a state that is mutable during one step and frozen at its end, so that each step builds it only once."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, fields

from cloudless.coordinator.raft.core.effects import Commit, ConfigurationChanged, Effect, Persist, RoleChanged, Send
from cloudless.coordinator.raft.core.messages import Message
from cloudless.coordinator.raft.core.model import (
    Configuration,
    ForwardedRead,
    IncomingSnapshot,
    LeadershipTransfer,
    LogShape,
    PendingChange,
    Progress,
    ReadQueue,
    Role,
    State,
    Timing,
)
from cloudless.coordinator.wal.record import HardState, LogEntry


@dataclass
class MutableState:
    """Holds a mutable copy of the fields of `State`, which documents them."""

    id: str
    term: int
    vote: str
    log: LogShape
    configuration: Configuration
    timing: Timing
    role: Role
    leader: str
    commit_index: int
    written: int
    durable: int
    due_ms: float
    durable_index: int
    cut_by: int
    hard_by: int
    snapshot_index: int
    snapshot_term: int
    configurations: tuple[Configuration, ...]
    voters: tuple[str, ...]
    election_ms: float
    election_due_ms: float
    contact_ms: float
    verified_index: int
    leader_commit: int
    forwarded: tuple[ForwardedRead, ...]
    read_serial: int
    receiving: IncomingSnapshot | None
    votes: tuple[str, ...]
    progress: Mapping[str, Progress]
    round: int
    heartbeat_due_ms: float
    term_start: int
    deferred: tuple[str, ...]
    resume_ms: float
    reads: ReadQueue
    changes: tuple[PendingChange, ...]
    hand_over: LeadershipTransfer | None


class Step(MutableState):
    """Holds one step's draft state, its time, and the effects for the shell.

    Every message causes a step, so fields are not copied one by one: the draft copies the state's `__dict__` and passes
    the copy to the next state. Attributes that belong only to the step are in slots.
    """

    __slots__ = (
        "_copied",
        "_count",
        "_entries",
        "_first",
        "_hard",
        "_persisting",
        "_truncate",
        "before",
        "effects",
        "installed",
        "jitter",
        "now_ms",
    )

    def __init__(self, state: State, now_ms: float, jitter: float) -> None:
        self.__dict__ = state.__dict__.copy()
        self.before = state
        self.now_ms = now_ms
        self.jitter = jitter
        self.effects: list[Effect] = []
        self.installed = 0  # the index of a snapshot that became the shell's state in this step
        self._copied = False
        self._persisting = False
        self._hard = False
        self._truncate = 0
        self._entries: tuple[LogEntry, ...] = ()
        self._first = 0
        self._count = 0

    def send(self, to: str, message: Message, *, after: int = 0, fill_to: int = 0) -> None:
        self.effects.append(Send(to, message, after, fill_to))

    def put(self, peer: str, progress: Progress) -> None:
        """Stores a peer's progress."""
        if not self._copied:
            self.progress = dict(self.progress)
            self._copied = True
        self.progress[peer] = progress  # type: ignore[index]

    def replace_progress(self, progress: dict[str, Progress]) -> None:
        self.progress = progress
        self._copied = True

    def remember(self, term: int, vote: str) -> None:
        """Sets the term and vote. They become durable with this step's Persist."""
        self.term = term
        self.vote = vote
        self._hard = True
        self.hard_by = self._persist()

    def truncate(self, from_index: int) -> None:
        """Removes the entry at `from_index`, which must exist, and all later ones."""
        self.log = self.log.truncated(from_index)
        self._truncate = from_index
        self.cut_by = self._persist()
        self.durable_index = min(self.durable_index, from_index - 1)
        if self.configuration.index >= from_index:
            self.configure(tuple(known for known in self.configurations if known.index < from_index))

    def reset_log(self, log: LogShape) -> None:
        """Replaces the log after the shell has durably installed a snapshot."""
        self.log = log
        self.durable_index = log.last_index
        self.cut_by = self.written + 1  # writes in flight belong to the old log

    def append(self, entries: tuple[LogEntry, ...], log: LogShape) -> None:
        """Appends `entries`. `log` is the resulting shape."""
        self.log = log
        self._entries = entries
        self._persist()

    def append_proposals(self, count: int) -> None:
        """Extends the log by `count` entries of the current term, and requests their persistence."""
        self._first = self.log.last_index + 1
        self._count = count
        self.log = self.log.appended(self._first, self.term, count)
        self._persist()

    def configure(self, configurations: tuple[Configuration, ...]) -> None:
        """Sets the known configurations. The last one is in effect (§4.1)."""
        self.configurations = configurations
        self.configuration = configurations[-1]
        self.voters = self.configuration.voters

    @property
    def hard_durable(self) -> bool:
        """Returns whether the term and vote are on disk."""
        return self.hard_by <= self.durable

    @property
    def abdicating(self) -> bool:
        """Returns whether this leader has appended its replacement by the successor, but a crash would still undo
        that."""
        configuration = self.configuration
        return configuration.index > self.durable_index and self.voters == (configuration.successor,) != (self.id,)

    def majority(self, count: int) -> bool:
        return count > len(self.voters) // 2

    def majority_of(self, test: Callable[[Progress], bool]) -> bool:
        """Returns whether a majority of the voters passes `test`. The leader always passes, if it is a voter."""
        count = 0
        for voter in self.voters:
            progress = self.progress.get(voter)
            if voter == self.id or (progress is not None and test(progress)):
                count += 1
        return self.majority(count)

    def _persist(self) -> int:
        """Requests this step's Persist effect, and returns its number."""
        if not self._persisting:
            self._persisting = True
            self.written += 1
        return self.written

    def finish(self) -> tuple[State, tuple[Effect, ...]]:
        """Returns the next state and the effects. The step must not be used afterwards."""
        before, todo = self.before, self.effects
        if self.configuration is not before.configuration:
            todo.insert(0, ConfigurationChanged())
        if self.role is not before.role or self.term != before.term or self.leader != before.leader:
            todo.insert(0, RoleChanged())
        if self.commit_index > before.commit_index and self.commit_index > self.installed:
            todo.insert(0, Commit(self.commit_index))
        if self._persisting:
            hard = HardState(self.term, self.vote) if self._hard else None
            term = self.term if self._count else 0
            todo.insert(0, Persist(self.written, hard, self._truncate, self._entries, self._first, term, self._count))
        after = State.__new__(State)
        after.__dict__ = self.__dict__
        self.__dict__ = {}  # further use of this step would otherwise mutate the new state
        return after, tuple(todo)


assert {field.name for field in fields(MutableState)} == {field.name for field in fields(State)}, (
    "they have the same fields"
)
