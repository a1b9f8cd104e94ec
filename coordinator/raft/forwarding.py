"""Forwards a follower's proposals to the leader in batches. The leader responds with their log positions."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.raft.link import AnyMessage, Forward, ForwardResponse, ForwardResult
from cloudless.coordinator.raft.metrics import FORWARDED
from cloudless.coordinator.raft.proposals import ENTRY_BYTES_MAX, Proposal, Proposals, outcome_unknown, queue_full
from cloudless.errors import CloudlessError, Unavailable, from_code

ENTRIES_MAX: Final = 1024
BYTES_MAX: Final = 2**20
# A response that takes longer is considered lost. Callers wait equally long: on a slow link, retrying a request that is
# merely late would double the load that delays it.
ANSWER_S: Final = 10.0
REMEMBERED: Final = 4096  # request ids kept per member to detect duplicates

# The leader's refusal reasons that guarantee the proposal is never committed, so that a retry is safe.
NOT_ACCEPTED: Final = frozenset({"NotLeader", "NotCommitted"})


@dataclass(slots=True)
class _InFlight:
    leader: str
    proposals: list[Proposal]
    until_s: float


class _Received:
    """Collects the results of one Forward on the leader, and answers it once each of its entries is settled."""

    __slots__ = ("_answer", "_open", "_results")

    def __init__(self, count: int, answer: Callable[[tuple[ForwardResult, ...]], None]) -> None:
        self._results: list[ForwardResult | None] = [None] * count
        self._open = count
        self._answer = answer

    def settle(self, place: int, result: ForwardResult) -> None:
        """Stores one forwarded proposal's result, and answers the batch once all have one."""
        self._results[place] = result
        self._open -= 1
        if not self._open:
            self._answer(tuple(result for result in self._results if result is not None))


class Forwarder:
    """Forwards proposals. `first_id` is random, so that a response to the previous process matches no new request."""

    def __init__(
        self,
        proposals: Proposals,
        *,
        send: Callable[[str, AnyMessage], bool],
        seconds: Callable[[], float],
        first_id: int,
    ) -> None:
        self._proposals = proposals
        self._send = send
        self._seconds = seconds
        self._next_id = first_id
        self._under_way: dict[int, _InFlight] = {}
        self._seen: dict[str, tuple[deque[int], set[int]]] = {}

    # Follower side

    @property
    def under_way(self) -> int:
        return len(self._under_way)

    def forward(self, leader: str) -> bool:
        """Forwards all queued proposals. Returns False if the leader is unreachable."""
        while self._proposals.waiting:
            taken = self._proposals.take(entries_max=ENTRIES_MAX, bytes_max=BYTES_MAX, term=None)
            if not taken:
                continue
            self._next_id += 1
            if not self._send(leader, Forward(self._next_id, tuple([proposal.data for proposal in taken]))):
                self._proposals.again(taken)
                return False
            FORWARDED.inc(len(taken))
            self._under_way[self._next_id] = _InFlight(leader, taken, self._seconds() + ANSWER_S)
        return True

    def answered(self, sender: str, answer: ForwardResponse, *, applied_index: int) -> bool:
        """Settles or requeues the proposals in the leader's response, and returns whether any are requeued."""
        found = self._under_way.get(answer.id)
        if found is None or found.leader != sender or len(answer.results) != len(found.proposals):
            return False
        del self._under_way[answer.id]
        again = []
        for proposal, result in zip(found.proposals, answer.results, strict=True):
            if not result.code:
                self._proposals.committed_at(
                    proposal, index=result.index, term=result.term, applied_index=applied_index
                )
            elif result.reason in NOT_ACCEPTED:
                again.append(proposal)
            else:
                error = from_code(result.code, result.message, reason=result.reason, remedy=result.remedy)
                self._proposals.refuse(proposal, error)
        self._proposals.again(again)
        return bool(again)

    def leader_is(self, leader: str) -> None:
        """Fails the requests in flight to a former leader, which may be lost."""
        if leader:
            self._give_up(lambda sent: sent.leader != leader, "the leader changed")

    def lost(self, member: str) -> None:
        """Fails the requests in flight to a member whose connection broke."""
        self._give_up(lambda sent: sent.leader == member, "the connection to the leader broke")

    def sweep(self) -> None:
        """Fails the requests in flight that have timed out."""
        now_s = self._seconds()
        self._give_up(lambda sent: sent.until_s <= now_s, "the leader did not answer")

    def refuse_all(self, why: str) -> None:
        self._give_up(lambda _: True, why)

    def _give_up(self, which: Callable[[_InFlight], bool], why: str) -> None:
        """Fails the matching forwarded batches with an OutcomeUnknown error."""
        for number in [number for number, sent in self._under_way.items() if which(sent)]:
            for proposal in self._under_way.pop(number).proposals:
                self._proposals.refuse(proposal, outcome_unknown(why))

    # Leader side

    def received(self, sender: str, message: Forward, *, leading: bool) -> None:
        """Queues another member's proposals. Ignores a duplicate message."""
        count = len(message.entries)
        if not count or self._repeated(sender, message.id):
            return
        received = _Received(count, lambda results: self._answer(sender, message.id, results))
        error: CloudlessError | None = None
        if not leading:
            error = Unavailable("this coordinator is not the leader", reason="NotLeader")
        elif any(len(data) > ENTRY_BYTES_MAX for data in message.entries) or not self._proposals.has_room(
            entries=count, size_bytes=sum(len(data) for data in message.entries)
        ):
            error = queue_full(self._proposals.held)
        if error is not None:
            result = ForwardResult(code=error.code, reason=error.reason, message=error.message, remedy=error.remedy)
            for place in range(count):
                received.settle(place, result)
            return
        now_s = self._seconds()
        for place, data in enumerate(message.entries):
            self._proposals.add(Proposal(data, since_s=now_s, batch=received, place=place))

    def _answer(self, sender: str, number: int, results: tuple[ForwardResult, ...]) -> None:
        self._send(sender, ForwardResponse(number, results))  # a lost response appears as a broken connection

    def _repeated(self, sender: str, number: int) -> bool:
        """Records a request id, and returns whether the sender has used it before."""
        order, known = self._seen.setdefault(sender, (deque(), set()))
        if number in known:
            return True
        known.add(number)
        order.append(number)
        if len(order) > REMEMBERED:
            known.discard(order.popleft())
        return False
