"""Checks Raft's invariants at every step, across all members and restarts (Ongaro, §3.2, figure 3.2, and §4.1).

The oracle observes each step of each core and everything that a member sends, applies, installs and answers. It records
the facts that must never change: each term's leader, each member's votes, the entry at each log position, and the
committed entries. The cost of a check is proportional to the work of the step.

One further invariant reveals the risk of a lost write long before a write is lost: at every commit, no member that
lacks the entry could be elected, given the contents of the members' disks.
"""

from __future__ import annotations

import zlib
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from cloudless.coordinator.raft.core import effects as fx
from cloudless.coordinator.raft.core import events as ev
from cloudless.coordinator.raft.core import messages as msg
from cloudless.coordinator.raft.core.model import Configuration, LogShape, Role, State
from cloudless.coordinator.wal.record import LogEntry, is_internal
from cloudless.testing.sim_raft.processes import Process


class Violation(AssertionError):
    """A violated property, which `name` identifies."""

    def __init__(self, name: str, what: str) -> None:
        super().__init__(f"{name}: {what}")
        self.name = name


@dataclass(slots=True)
class Disk:
    """The state that a member's core has been told is durable."""

    log: LogShape
    configuration: Configuration


@dataclass(slots=True)
class Seen:
    """The facts about one member, across its restarts."""

    life: int = -1
    term: int = 0
    vote: str = ""
    commit_index: int = 0
    applied_index: int = 0
    promised: LogShape | None = None  # the log at its newest acknowledgement, which must survive up to `promised_to`
    promised_to: int = 0
    promised_term: int = 0
    promised_in: int = 0  # the leader's term in which it was acknowledged
    persists: dict[int, Disk] = field(default_factory=dict)  # writes in flight, by number
    disk: Disk | None = None
    state: State | None = None
    told: tuple[int, bool] | None = None  # its last notification to its listeners, and the process that sent it


NOBODY: Final = ""


class Oracle:
    """`encode(state, index, term)` is the state machine's encoder. If `trace` is set, it receives a line for each
    notable event."""

    def __init__(
        self,
        now: Callable[[], float],
        encode: Callable[[Any, int, int], bytes],
        trace: Callable[[str], None] | None = None,
    ) -> None:
        self.closed = False
        self.result: tuple[int, Counter[str]] = (0, Counter())  # digest and counts when the run ended
        self.counts: Counter[str] = Counter()
        self.digest = 0
        self.violation: Violation | None = None
        self.members: dict[str, Seen] = {}
        self.states: dict[int, Any] = {}  # the state at each index, from the first member that applied it
        self._now = now
        self._encode = encode
        self._trace = trace
        self._leaders: dict[int, tuple[str, int]] = {}  # by term: the leader, and which of its processes
        self._announced: dict[int, tuple[str, int]] = {}  # by term: the member that announced its leadership
        self._votes: dict[tuple[str, int], str] = {}
        self._chain: dict[tuple[int, int], int] = {}  # for each entry (index, term), the term of its predecessor
        self._data: dict[tuple[int, int], int] = {}  # for each entry, a checksum of its data
        self._committed: list[tuple[int, int]] = [(0, 0)]  # by index: its term, and the term that it was committed in
        self._applied: list[tuple[int, int] | None] = [None]  # by index: term and checksum

    # Called from outside the processes

    def fail(self, name: str, what: str) -> None:
        if self.closed:
            raise Violation(name, what)
        if self.violation is None:
            self.violation = Violation(name, what)
            self.note(f"VIOLATION {self.violation}")
        raise self.violation

    def close(self) -> None:
        """Ends the checks. The remaining processes only clean up."""
        self.closed = True
        self.result = (self.digest, self.counts.copy())

    def note(self, line: str) -> None:
        if self._trace is not None:
            self._trace(f"{self._now():9.4f} {line}")

    @property
    def tracing(self) -> bool:
        return self._trace is not None

    def mix(self, *numbers: int) -> None:
        """Adds to the run's digest."""
        self.digest = zlib.crc32(repr(numbers).encode(), self.digest)

    def forget(self, member: str) -> None:
        """The member's disk is lost permanently, and its id is never reused."""
        self.members.pop(member, None)

    @property
    def commit_index(self) -> int:
        return len(self._committed) - 1

    # Steps of the core

    def stepped(
        self, process: Process, before: State, event: ev.Event, after: State, effects: Sequence[fx.Effect]
    ) -> None:
        self.counts["steps"] += 1
        name = process.name
        seen = self.members.get(name)
        if seen is None:
            seen = self.members[name] = Seen()
        if seen.life != process.life:
            self._woke(process, seen, before)
        if after is not before:
            if after.term != before.term or after.vote != before.vote:
                self._hard_state(name, before, after)
            if after.role is Role.LEADER and (before.role is not Role.LEADER or before.term != after.term):
                self._elected(process, after)
            if after.configuration is not before.configuration:
                self._configured(name, before, after)
            if after.commit_index < before.commit_index:
                self.fail("commit regresses", f"{process}: {before.commit_index} to {after.commit_index}")
            if after.log.last_index > before.log.last_index + 1 and before.log.base_index != after.log.base_index:
                self._check_base(name, after)
        seen.state = after
        kind = type(event)
        if kind is ev.Persisted:
            assert isinstance(event, ev.Persisted)
            for number in [number for number in seen.persists if number <= event.number]:
                seen.disk = seen.persists.pop(number)
        elif kind is ev.SnapshotInstalled:
            seen.disk = Disk(after.log, after.configuration)
            seen.persists.clear()
            self._check_base(name, after)
            self.counts["installs"] += 1
            self.note(f"{process} installed the snapshot of {after.log.base_index}")
        elif kind is ev.Compacted and seen.disk is not None:
            to_index = min(after.log.base_index, seen.disk.log.last_index)
            seen.disk = Disk(seen.disk.log.compacted(to_index), seen.disk.configuration)
        for effect in effects:
            what = type(effect)
            if what is fx.Persist:
                assert isinstance(effect, fx.Persist)
                self._persists(process, seen, after, effect)
            elif what is fx.Commit:
                assert isinstance(effect, fx.Commit)
                self._commits(process, seen, after, effect.index)
            elif what is fx.RoleChanged:
                self.mix(process.life, after.term, after.role is Role.LEADER)
                if self.tracing:
                    self.note(f"{process} is {after.role} in term {after.term}, leader {after.leader or '?'}")

    def _woke(self, process: Process, seen: Seen, state: State) -> None:
        """Checks at the first step after a restart that all acknowledged state has survived."""
        if state.term < seen.term:
            self.fail("term regresses", f"{process} woke in term {state.term} after it sent a message in {seen.term}")
        if state.term == seen.term and seen.vote != NOBODY and state.vote != seen.vote:
            self.fail(
                "a vote is forgotten", f"{process} voted for {seen.vote} in {seen.term}, woke with {state.vote!r}"
            )
        if seen.promised_to:
            have = state.log.term_at(seen.promised_to)
            if have != seen.promised_term and state.log.base_index < seen.promised_to:
                self.fail(
                    "acknowledged entries are lost",
                    f"{process} had acknowledged entry {seen.promised_to} of term {seen.promised_term}, woke with "
                    f"{state.log}",
                )
        if seen.life >= 0:
            self.counts["restarts"] += 1
        seen.life = process.life
        seen.persists = {}
        seen.disk = Disk(state.log, state.configuration)
        seen.commit_index = state.commit_index
        self._check_base(process.name, state)
        # a sole voter commits without other members
        self._record(process, state, state.log.base_index, state.commit_index)
        self.note(f"{process} woke: term {state.term} vote {state.vote!r} log {state.log} commit {state.commit_index}")

    def _hard_state(self, name: str, before: State, after: State) -> None:
        if after.term < before.term:
            self.fail("term regresses", f"{name}: {before.term} to {after.term}")
        if after.term == before.term and before.vote != NOBODY:
            self.fail("two votes in a term", f"{name} in {after.term}: {before.vote}, then {after.vote!r}")

    def _elected(self, process: Process, state: State) -> None:
        self.counts["elections"] += 1
        now = (process.name, process.life)
        was = self._leaders.setdefault(state.term, now)
        if was != now:
            self.fail("election safety", f"term {state.term} is led by {was} and {now}")
        # Leader completeness: everything that was committed in an earlier term is in its log (§3.6.3).
        for index in range(len(self._committed) - 1, 0, -1):
            term, committed_in = self._committed[index]
            if committed_in < state.term:
                have = state.log.term_at(index)
                if have != term and index > state.log.base_index:
                    self.fail(
                        "leader completeness",
                        f"{process} leads term {state.term} without entry {index} of term {term}, committed in term "
                        f"{committed_in}; it has {state.log}",
                    )
                break

    def _configured(self, name: str, before: State, after: State) -> None:
        """Checks that membership changes happen one at a time, and that each changes one voter (§4.1)."""
        old, new = before.configuration, after.configuration
        if new.index <= old.index or after.role is not Role.LEADER or new.index <= before.log.last_index:
            return
        self.counts["configurations"] += 1
        self.note(f"{name} appends configuration {new.index}: {[(m.id, m.voter) for m in new.members]}")
        if old.index > before.commit_index:
            self.fail("one change at a time", f"{name} appends {new.index} while {old.index} is not committed")
        if before.log.term_at(before.commit_index) != after.term:
            self.fail("one change at a time", f"{name} appends {new.index} before an entry of its term is committed")
        if new.successor and len(new.voters) != 1:
            self.fail("a move has one voter", f"{name} changes the voters {old.voters} to {new.voters}")
        is_succession = (old.voters, new.voters) == ((name,), (old.successor,))
        if is_succession:
            self.counts["successions"] += 1
        if len(set(old.voters) ^ set(new.voters)) > 1 and not is_succession:
            self.fail("one change at a time", f"{name} changes the voters {old.voters} to {new.voters}")

    def _check_base(self, name: str, state: State) -> None:
        base, term = state.log.base_index, state.log.base_term
        if 0 < base < len(self._committed) and self._committed[base][0] != term:
            self.fail("log matching", f"{name}'s log starts behind {base} of {term}, committed {self._committed[base]}")

    def _persists(self, process: Process, seen: Seen, state: State, effect: fx.Persist) -> None:
        if effect.truncate_from:
            self.counts["truncations"] += 1
            if effect.truncate_from <= max(seen.commit_index, state.commit_index):
                self.fail("a committed entry is cut", f"{process} cuts from {effect.truncate_from}: {state}")
            if seen.promised_to >= effect.truncate_from:
                if seen.promised_in == state.term:
                    self.fail(
                        "acknowledged entries are lost",
                        f"{process} cuts from {effect.truncate_from} in term {state.term}, in which it had "
                        f"acknowledged {seen.promised_to}",
                    )
                seen.promised_to = effect.truncate_from - 1
                seen.promised_term = state.log.term_at(seen.promised_to) or 0
                if not seen.promised_term:
                    seen.promised_to = 0
        log = state.log
        if effect.number == state.written:  # of several writes in one step, only the last matches the current log
            seen.persists[effect.number] = Disk(log, state.configuration)
        for entry in effect.entries:
            self._chains(process, log, entry.index, entry.term)
            self._holds(process, entry)
        for index in range(effect.first_index, effect.first_index + effect.proposals):
            self._chains(process, log, index, effect.term)

    def _chains(self, process: Process, log: LogShape, index: int, term: int) -> None:
        """Checks log matching: entries with the same index and term have predecessors with the same term (§3.5)."""
        before = log.term_at(index - 1)
        if before is None:
            return
        known = self._chain.setdefault((index, term), before)
        if known != before:
            self.fail("log matching", f"{process}: ({index}, {term}) follows term {before}, elsewhere {known}")

    def _holds(self, process: Process, entry: LogEntry) -> int:
        checksum = zlib.crc32(entry.data)
        if self._data.setdefault((entry.index, entry.term), checksum) != checksum:
            self.fail("log matching", f"{process}: entry ({entry.index}, {entry.term}) has other data elsewhere")
        return checksum

    def _commits(self, process: Process, seen: Seen, state: State, index: int) -> None:
        if index < seen.commit_index:
            self.fail("commit regresses", f"{process}: {seen.commit_index} to {index}")
        if index > state.log.last_index:
            self.fail("commit behind the end", f"{process}: {index}, the log ends at {state.log.last_index}")
        self._record(process, state, max(seen.commit_index, state.log.base_index - 1), index)
        if index > seen.commit_index:
            seen.commit_index = index
            self.mix(process.life, index, state.term)
            if state.role is Role.LEADER:
                if state.log.term_at(index) != state.term:
                    self.fail("commits by counting only its own term's entries", f"{process} commits {index}: {state}")
                self._stays(process, state, index)

    def _record(self, process: Process, state: State, behind: int, index: int) -> None:
        """Checks that a committed entry never changes."""
        committed = self._committed
        for at in range(behind + 1, index + 1):
            term = state.log.term_at(at)
            if at < len(committed):
                if term is not None and committed[at][0] != term:
                    self.fail("state machine safety", f"{process} commits ({at}, {term}), committed: {committed[at]}")
            elif at == len(committed) and term is not None:
                committed.append((term, state.term))
            else:
                self.fail("commit out of nowhere", f"{process} commits {at} of {state.log}, known {len(committed) - 1}")

    def _stays(self, process: Process, state: State, index: int) -> None:
        """Checks that no member without the entry could win an election, given the disks' contents."""
        term = state.log.term_at(index)
        for name, seen in self.members.items():
            disk = seen.disk
            if disk is None or name not in disk.configuration.voters:
                continue
            log = disk.log
            if log.base_index >= index or log.term_at(index) == term:
                continue
            own = (log.last_term, log.last_index)
            votes = 0
            for voter in disk.configuration.voters:
                other = self.members.get(voter)
                if voter == name or (
                    other and other.disk and (other.disk.log.last_term, other.disk.log.last_index) <= own
                ):
                    votes += 1
            if votes > len(disk.configuration.voters) // 2:
                self.fail(
                    "a committed entry could be lost",
                    f"{process} commits ({index}, {term}) in term {state.term}; {name} with {log} lacks it and could "
                    f"be elected by {votes} of {disk.configuration.voters}",
                )

    # Outgoing messages

    def sends(self, process: Process, to: str, message: Any) -> None:
        """Records the promise that a message makes, which must hold across the sender's restarts."""
        kind = type(message)
        if kind is msg.AppendEntries:
            return
        self.counts["messages"] += 1
        if kind is msg.AppendResponse:
            if message.success and message.match_index:  # otherwise the message promises nothing, not even its term
                self._speaks(process, message.term)
                self._acknowledges(process, message)
        elif kind is msg.RequestVote and not message.pre:
            self._speaks(process, message.term)
            self._votes_for(process, message.term, process.name)
        elif kind is msg.VoteResponse and message.granted and not message.pre:
            self._speaks(process, message.term)
            self._votes_for(process, message.term, to)

    def _acknowledges(self, process: Process, message: msg.AppendResponse) -> None:
        seen = self.members[process.name]
        state = seen.state
        # In a later term the log may have changed, but the receiver then ignores this message anyway.
        if state is not None and state.term == message.term and message.match_index > seen.promised_to:
            term = state.log.term_at(message.match_index)
            if term is not None:
                seen.promised_to, seen.promised_term = message.match_index, term
                seen.promised_in = message.term

    def _speaks(self, process: Process, term: int) -> None:
        seen = self.members[process.name]
        if term > seen.term:
            seen.term, seen.vote = term, NOBODY

    def _votes_for(self, process: Process, term: int, candidate: str) -> None:
        was = self._votes.setdefault((process.name, term), candidate)
        if was != candidate:
            self.fail("two votes in a term", f"{process} votes for {candidate} in {term}, voted for {was}")
        seen = self.members[process.name]
        if term == seen.term:
            seen.vote = candidate

    # The state machine

    def applies(self, process: Process, entry: LogEntry, before: int) -> None:
        """`before`: the host's applied index before this entry."""
        if entry.index != before + 1:
            self.fail("applied in order", f"{process} applies {entry.index} after {before}")
        seen = self.members.get(process.name)
        if seen is not None and seen.life == process.life and entry.index > seen.commit_index:
            self.fail("applied before it is committed", f"{process} applies {entry.index} of {seen.commit_index}")
        now = (entry.term, zlib.crc32(entry.data))
        applied = self._applied
        while len(applied) <= entry.index:
            applied.append(None)
        was = applied[entry.index]
        if was is None:
            applied[entry.index] = now
        elif was != now:
            self.fail("state machine safety", f"{process} applies {entry.index} as {now}, elsewhere {was}")
        if entry.index < len(self._committed) and self._committed[entry.index][0] != entry.term:
            self.fail(
                "state machine safety",
                f"{process} applies ({entry.index}, {entry.term}), committed {self._committed[entry.index]}",
            )
        self.counts["applied"] += 1
        if is_internal(entry.data):
            self.counts["internal"] += 1

    def applied(self, index: int, host: Any) -> None:
        if index not in self.states:
            self.states[index] = host.snapshot.state

    def took(self, process: Process, index: int, term: int, body: bytes) -> None:
        """Checks that an installed snapshot is byte-identical to the state that applying the entries produced."""
        known = self._committed[index][0] if index < len(self._committed) else term
        if known != term:
            self.fail("state machine safety", f"{process} took the snapshot ({index}, {term}), committed term {known}")
        state = self.states.get(index)
        if state is None:
            self.fail("snapshot out of nowhere", f"{process} took one of {index}, which nobody has applied")
        elif self._encode(state, index, term) != body:
            self.fail("state machine safety", f"{process} took a snapshot of {index} with another state")

    # Leadership, as the store's users see it

    def announced(self, process: Process, term: int, leading: bool) -> None:
        seen = self.members.setdefault(process.name, Seen())
        if seen.told == (process.life, leading):
            self.fail("leadership alternates", f"{process} is told twice: leading={leading}")
        seen.told = (process.life, leading)
        if leading:
            now = (process.name, process.life)
            was = self._announced.setdefault(term, now)
            if was != now:
                self.fail("election safety", f"{was} and {now} lead term {term}")
            if self._leaders.get(term) != now:
                self.fail("leads without an election", f"{now} in term {term}, elected: {self._leaders.get(term)}")
        self.mix(process.life, term, leading)
        self.note(f"{process} {'leads' if leading else 'no longer leads'} (term {term})")

    # Clients

    def acknowledged(self, index: int, fence: int | None = None) -> None:
        """`fence`: the only term in which the write may be committed."""
        if index >= len(self._committed):
            self.fail("acknowledged before it is committed", f"{index}, committed {len(self._committed) - 1}")
        if fence is not None and self._committed[index][0] != fence:
            self.fail("fenced", f"{index} of term {self._committed[index][0]} was only to be committed in {fence}")
