"""Tracks each proposal until its caller gets the outcome of applying it on this member.

A proposal is queued, then appended (on the leader) or forwarded (see `forwarding`), and settled when the entry at its
position is applied. If its leader is deposed, a committed entry of a later term settles it. No entry of an earlier term
can be committed after that entry, because only logs that contain it win elections, and terms in a log never decrease
(§3.6 of the dissertation). A proposal that is still uncommitted then is definitely lost. It is proposed again, unless
it was fenced to its term.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any, Final, Protocol

from cloudless.coordinator.engine.interface import Committed
from cloudless.coordinator.engine.single import COMMIT_SECONDS
from cloudless.coordinator.raft.link import ForwardResult
from cloudless.coordinator.wal.record import PAYLOAD_BYTES_MAX, LogEntry
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, ResourceExhausted, Unavailable

# Limits on unsettled proposals. Above them, callers are told to retry.
QUEUE_ENTRIES_MAX: Final = 16_384
QUEUE_BYTES_MAX: Final = 128 * 2**20
ENTRY_BYTES_MAX: Final = 16 * 2**20
assert ENTRY_BYTES_MAX <= PAYLOAD_BYTES_MAX

OUTCOMES_KEPT: Final = 16_384  # outcomes cached for responses that arrive after the entry was applied here
PATIENCE_S: Final = 10.0  # how long to wait for a leader, or for the outcome of a former leader's entry


class Batch(Protocol):
    """Holds a batch of proposals that another member forwarded."""

    def settle(self, place: int, result: ForwardResult) -> None: ...


class Proposal:
    """Holds one pending write. Exactly one of `future` and `batch` is set. `fence`: the only term in which it may be
    appended. `index`, `term`: its position once appended. `until_s`: its deadline, which does not apply while this
    member is leader."""

    __slots__ = ("batch", "data", "fence", "future", "index", "place", "since_s", "term", "until_s")

    def __init__(
        self,
        data: bytes,
        *,
        since_s: float,
        future: asyncio.Future[Committed] | None = None,
        fence: int | None = None,
        batch: Batch | None = None,
        place: int = 0,
    ) -> None:
        self.data = data
        self.future = future
        self.fence = fence
        self.batch = batch
        self.place = place
        self.since_s = since_s
        self.until_s = since_s + PATIENCE_S
        self.index = 0
        self.term = 0

    @property
    def abandoned(self) -> bool:
        return self.future is not None and self.future.done()


def no_leader() -> Unavailable:
    return Unavailable(
        "there is no leader: a majority of the coordinators is not reachable",
        reason="NoLeader",
        remedy="see `cloudlessctl cluster doctor`; writes resume as soon as a majority is running and connected; if "
        "quorum is permanently lost, see `cloudlessctl backup restore-quorum --help`",
    )


def outcome_unknown(why: str) -> Unavailable:
    return Unavailable(
        f"{why}; the outcome of this write is unknown",
        reason="OutcomeUnknown",
        remedy="retry with the same request id",
    )


def leadership_lost(fence: int) -> FailedPrecondition:
    return FailedPrecondition(
        f"this coordinator is no longer the leader of term {fence}",
        reason="LeadershipLost",
        remedy="nothing was written; the new leader will plan again",
    )


def queue_full(entries: int) -> ResourceExhausted:
    return ResourceExhausted(
        f"{entries} writes are waiting to be replicated",
        reason="ProposalQueueFull",
        remedy="retry shortly, with fewer concurrent writes",
    )


def copy_of(error: CloudlessError) -> CloudlessError:
    """Copies an error for a caller. MemberRemoved becomes Unavailable: it is fatal for this member, but the caller can
    retry on another member."""
    if error.reason == "MemberRemoved":
        return Unavailable(error.message, reason=error.reason, remedy=error.remedy)
    return error.copy()


class Proposals:
    """Tracks this member's unsettled proposals. `seconds` is a monotonic timer."""

    def __init__(self, *, seconds: Callable[[], float]) -> None:
        self._seconds = seconds
        self._waiting: deque[Proposal] = deque()
        self._appended: deque[Proposal] = deque()  # appended in this leader's current term, in index order
        # proposals from this member's earlier terms as leader, by (index, term)
        self._orphans: dict[tuple[int, int], Proposal] = {}
        self._oldest_orphan_term = 0
        self._awaited: dict[int, Proposal] = {}  # by index: committed according to the leader, but not applied here yet
        self._outcomes: list[tuple[int, int, Any]] = [(0, 0, None)] * OUTCOMES_KEPT
        self._held_entries = 0
        self._held_bytes = 0
        self.term = 0  # the term of `_appended`

    @property
    def held(self) -> int:
        """Returns the number of proposals that are not settled."""
        return self._held_entries

    @property
    def waiting(self) -> int:
        return len(self._waiting)

    @property
    def appended_count(self) -> int:
        """Returns the number of uncommitted proposals that this member appended in its current term."""
        return len(self._appended)

    def has_room(self, *, entries: int, size_bytes: int) -> bool:
        return self._held_entries + entries <= QUEUE_ENTRIES_MAX and self._held_bytes + size_bytes <= QUEUE_BYTES_MAX

    def check(self, data: bytes) -> None:
        """Raises InvalidArgument if the entry is too large, or ResourceExhausted if the queue is full."""
        size = len(data)
        if size > ENTRY_BYTES_MAX:
            raise InvalidArgument(f"an entry has {size} bytes; the limit is {ENTRY_BYTES_MAX}", reason="TooLarge")
        if self._held_entries >= QUEUE_ENTRIES_MAX or self._held_bytes + size > QUEUE_BYTES_MAX:
            raise queue_full(self._held_entries)

    def add(self, proposal: Proposal) -> None:
        """Queues the proposal and counts its bytes, without checking the limits."""
        self._waiting.append(proposal)
        self._held_entries += 1
        self._held_bytes += len(proposal.data)

    def again(self, proposals: list[Proposal]) -> None:
        """Returns proposals that were not accepted to the front of the queue."""
        self._waiting.extendleft(reversed(proposals))

    def take(self, *, entries_max: int, bytes_max: int, term: int | None) -> list[Proposal]:
        """Dequeues the next proposals, at least one if any is queued. `term`: the term in which this member appends
        them; None if they are forwarded, in which case fenced proposals are refused."""
        taken: list[Proposal] = []
        size = 0
        waiting = self._waiting
        while waiting and len(taken) < entries_max:
            proposal = waiting[0]
            size += len(proposal.data)
            if taken and size > bytes_max:
                break
            waiting.popleft()
            if proposal.future is not None and proposal.future.done():  # its caller gave up
                self._release(proposal)
            elif proposal.fence is not None and proposal.fence != term:
                self.refuse(proposal, leadership_lost(proposal.fence))
            else:
                taken.append(proposal)
        return taken

    def appended(self, proposals: list[Proposal], *, first_index: int, term: int) -> list[LogEntry]:
        """Records that `proposals` were appended from `first_index` on, and returns their entries."""
        entries = []
        for index, proposal in enumerate(proposals, first_index):
            proposal.index = index
            proposal.term = term
            entries.append(LogEntry(index, term, proposal.data))
        self.term = term
        self._appended.extend(proposals)
        return entries

    def deposed(self, *, leads: bool) -> None:
        """Makes the appended proposals orphans because their term is over, and returns queued forwarded ones to their
        senders unless this member `leads` a later term."""
        until_s = self._seconds() + PATIENCE_S
        for proposal in self._appended:
            proposal.until_s = until_s
            self._orphans[proposal.index, proposal.term] = proposal
        self._appended.clear()
        self._note_orphans()
        if not leads:
            for proposal in self._drop_waiting(lambda proposal: proposal.batch is not None):
                self._bounce(proposal, "NotLeader")

    def refuse_fenced(self) -> None:
        """Refuses the fenced proposals, which cannot be appended because there is no leader."""
        for proposal in self._drop_waiting(lambda proposal: proposal.fence is not None):
            assert proposal.fence is not None
            self.refuse(proposal, leadership_lost(proposal.fence))

    def applied(self, entry: LogEntry, outcome: Any) -> None:
        """Settles the proposals that an applied entry decides. Call it for every entry, in order."""
        index = entry.index
        self._outcomes[index % OUTCOMES_KEPT] = (index, entry.term, outcome)
        appended = self._appended
        if appended:
            if appended[0].index == index:
                self._commit(appended.popleft(), index, entry.term, outcome)
        elif not (self._orphans or self._awaited):
            return
        if self._orphans:
            proposal = self._orphans.pop((index, entry.term), None)
            if proposal is not None:
                self._commit(proposal, index, entry.term, outcome)
            if entry.term > self._oldest_orphan_term:
                self._lose_before(entry.term)
        if self._awaited:
            proposal = self._awaited.pop(index, None)
            if proposal is not None:
                self._commit(proposal, index, entry.term, outcome)

    def installed(self, index: int, term: int) -> None:
        """Fails the proposals up to `index`, which a snapshot has replaced, and settles those of earlier terms as
        lost."""
        for key in [key for key in self._orphans if key[0] <= index]:
            self.refuse(self._orphans.pop(key), outcome_unknown("this coordinator fell behind and was sent a snapshot"))
        for at in [at for at in self._awaited if at <= index]:
            self.refuse(self._awaited.pop(at), outcome_unknown("this coordinator fell behind and was sent a snapshot"))
        self._lose_before(term)

    def committed_at(self, proposal: Proposal, *, index: int, term: int, applied_index: int) -> None:
        """Settles a proposal that the leader reports as committed at `index`, or lets it wait until that is applied."""
        if index > applied_index:
            self._awaited[index] = proposal
            proposal.until_s = self._seconds() + PATIENCE_S
            return
        at, of_term, outcome = self._outcomes[index % OUTCOMES_KEPT]
        if (at, of_term) == (index, term):
            self._commit(proposal, index, term, outcome)
        else:
            self.refuse(proposal, outcome_unknown("it was committed, but this coordinator no longer has the answer"))

    def refuse(self, proposal: Proposal, error: CloudlessError) -> None:
        """Releases the proposal, and gives the error to its caller or to its forwarded batch."""
        self._release(proposal)
        error = copy_of(error)
        if proposal.future is not None:
            if not proposal.future.done():
                proposal.future.set_exception(error)
        elif proposal.batch is not None:
            result = ForwardResult(code=error.code, reason=error.reason, message=error.message, remedy=error.remedy)
            proposal.batch.settle(proposal.place, result)

    def refuse_waiting(self, error: CloudlessError) -> None:
        """Refuses the queued proposals, which were definitely not accepted."""
        for proposal in self._drop_waiting(lambda _: True):
            self.refuse(proposal, error)

    def refuse_appended(self, error: CloudlessError, *, behind: int) -> None:
        """Fails the local callers of entries after index `behind`, although the entries may still be committed.
        Forwarded proposals are answered once their outcome is known."""
        for proposal in self._appended:
            if proposal.index > behind and proposal.future is not None and not proposal.future.done():
                proposal.future.set_exception(copy_of(error))

    def refuse_all(self, error: CloudlessError) -> None:
        for group in (self._appended, self._waiting, list(self._orphans.values()), list(self._awaited.values())):
            for proposal in list(group):
                self.refuse(proposal, error)
        self._appended.clear()
        self._waiting.clear()
        self._orphans.clear()
        self._awaited.clear()

    def sweep(self, *, leading: bool) -> None:
        """Expires overdue proposals. Called periodically."""
        now_s = self._seconds()
        if not leading:
            for proposal in self._drop_waiting(lambda p: p.until_s <= now_s or p.abandoned):
                self.refuse(proposal, no_leader())
        for key in [key for key, proposal in self._orphans.items() if proposal.until_s <= now_s]:
            self.refuse(self._orphans.pop(key), outcome_unknown("leadership was lost"))
        for index in [index for index, proposal in self._awaited.items() if proposal.until_s <= now_s]:
            self.refuse(self._awaited.pop(index), outcome_unknown("this coordinator is behind"))

    def _commit(self, proposal: Proposal, index: int, term: int, outcome: object) -> None:
        """Releases a committed proposal, and gives its result to its caller or its forwarded batch."""
        self._held_entries -= 1
        self._held_bytes -= len(proposal.data)
        future = proposal.future
        if future is not None:
            COMMIT_SECONDS.observe(self._seconds() - proposal.since_s)
            if not future.done():
                future.set_result(Committed(index, term, outcome))
        elif proposal.batch is not None:
            proposal.batch.settle(proposal.place, ForwardResult(index, term))

    def _release(self, proposal: Proposal) -> None:
        """Subtracts the proposal from the counts of held entries and bytes."""
        self._held_entries -= 1
        self._held_bytes -= len(proposal.data)

    def _lose_before(self, term: int) -> None:
        """Settles the orphans of terms before `term` as lost: retries them, or refuses them if fenced or forwarded."""
        lost = [key for key in self._orphans if key[1] < term]
        again = [self._orphans.pop(key) for key in lost]
        self._note_orphans()
        retry = []
        for proposal in again:
            if proposal.fence is not None:
                self.refuse(proposal, leadership_lost(proposal.fence))
            elif proposal.batch is not None:
                self._bounce(proposal, "NotCommitted")
            elif proposal.abandoned:
                self._release(proposal)
            else:
                retry.append(proposal)
        self.again(retry)

    def _note_orphans(self) -> None:
        """Recomputes the oldest term among the orphaned proposals."""
        self._oldest_orphan_term = min((term for _, term in self._orphans), default=0)

    def _bounce(self, proposal: Proposal, reason: str) -> None:
        """Returns a forwarded proposal to its sender as not accepted."""
        self.refuse(proposal, Unavailable("this coordinator is not the leader", reason=reason))

    def _drop_waiting(self, which: Callable[[Proposal], bool]) -> list[Proposal]:
        """Removes the waiting proposals that match, and returns them without answering them."""
        dropped = [proposal for proposal in self._waiting if which(proposal)]
        if dropped:
            self._waiting = deque(proposal for proposal in self._waiting if not which(proposal))
        return dropped
