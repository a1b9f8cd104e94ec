"""Handles membership changes on any member: the leader performs them, and the others forward them to it."""

import asyncio
from collections.abc import Callable
from typing import Final

from cloudless.aio.waiting import wait_for_event
from cloudless.coordinator.raft.core.events import AddLearner, Event, Promote, Remove, Succeed, Transfer
from cloudless.coordinator.raft.core.membership import UNCONFIRMED
from cloudless.coordinator.raft.core.model import Member
from cloudless.coordinator.raft.link import AnyMessage, ChangeRequest, ChangeResponse
from cloudless.coordinator.raft.proposals import copy_of, no_leader, outcome_unknown
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, Unavailable

PATIENCE_S: Final = 10.0
# how long to retry `_PASSING` refusals: enough for another change to commit, or a paused member to respond
BUSY_S: Final = 3.0
ANSWER_S: Final = 5.0  # a request without a response after this long is considered lost
PAUSE_S: Final = 0.05
NEW_LEADER_S: Final = 2.0  # how long to wait to hear from the new leader after a transfer
CHECK_REMOVAL: Final = "check-removal"  # an older leader answers UnknownMember, which counts as approval
ADD_SUCCESSOR: Final = "add-successor"

_REFUSALS: Final = {
    "ChangeUnderWay": (
        "another membership change is in progress",
        "retry shortly; a change completes once a majority has it",
    ),
    "UnknownMember": (
        "there is no coordinator {member!r}",
        "see `cloudlessctl cluster status`",
    ),
    "NotCaughtUp": (
        "coordinator {member!r} has not caught up with the leader yet",
        "it becomes a voter automatically once it has caught up",
    ),
    "LastVoter": (
        "{member!r} is the last voting coordinator",
        "add another coordinator first",
    ),
    "MajoritySilent": (
        "without {member!r}, most of the remaining coordinators would be unreachable, and the fabric would lose quorum",
        "first remove or restart the unreachable coordinators; `cloudlessctl cluster status` lists them",
    ),
    "MoveUnderWay": (
        "the coordinator is moving to another machine",
        "finish that with `cloudlessctl machine move`, or give it up with `cloudlessctl cluster remove LEARNER`",
    ),
    "SeveralMembers": (
        "{member!r} cannot replace the coordinator, because the fabric has several",
        "use `cloudlessctl machine add --role coordinator`, then `cloudlessctl cluster remove`",
    ),
    "MemberIdUsed": (
        "the id {member!r} is in use, or belonged to a coordinator that was removed",
        "join under a new id: ids of removed coordinators cannot be reused",
    ),
}

_PASSING: Final = ("ChangeUnderWay", "MajoritySilent")  # transient refusals


class MembershipChanges:
    """Performs or forwards membership changes. `feed` passes an event to the core. `leads` and `leader` return this
    member's view of the leadership."""

    def __init__(
        self,
        *,
        member: str,
        feed: Callable[[Event], None],
        send: Callable[[str, AnyMessage], bool],
        leads: Callable[[], bool],
        leader: Callable[[], str],
        heartbeat_round: Callable[[], int],
        first_id: int,
    ) -> None:
        self._member = member
        self._feed = feed
        self._send = send
        self._leads = leads
        self._leader = leader
        self._heartbeat_round = heartbeat_round
        self._next_id = first_id
        self._loop = asyncio.get_running_loop()
        self._asked: dict[int, asyncio.Future[str]] = {}  # pending requests to the local core
        self._sent: dict[int, tuple[str, asyncio.Future[ChangeResponse]]] = {}
        self._under_way: set[asyncio.Task[None]] = set()
        self._role_changed: asyncio.Event = asyncio.Event()
        self._failure: CloudlessError | None = None

    @property
    def under_way(self) -> bool:
        """Returns whether a request to the local core is pending."""
        return bool(self._asked)

    async def change(self, kind: str, member: str, address: str = "") -> str:
        """Performs a change, with retries, and returns the leader after it. Raises the errors of `Membership`."""
        give_up_s = self._loop.time() + PATIENCE_S
        busy_until_s = self._loop.time() + BUSY_S
        while True:
            if self._failure is not None:
                raise copy_of(self._failure)
            reason, leader = await self._try(kind, member, address)
            if not reason or (kind in ("remove", CHECK_REMOVAL) and reason == "UnknownMember"):
                return leader
            if reason == "TransferFailed":
                raise Unavailable(
                    f"leadership was not taken over{f' by {member!r}' if member else ''}",
                    reason=reason,
                    remedy="check with `cloudlessctl cluster status` that it is connected and caught up, then retry",
                )
            if reason in _REFUSALS and not (reason in _PASSING and self._loop.time() < busy_until_s):
                message, remedy = _REFUSALS[reason]
                raise FailedPrecondition(message.format(member=member), reason=reason, remedy=remedy)
            if reason == "OutcomeUnknown" and kind == "transfer":  # the other kinds are safe to retry
                raise outcome_unknown("the connection to the leader broke")
            if reason not in _REFUSALS and self._loop.time() >= give_up_s:
                raise no_leader()
            await self._pause()

    async def _try(self, kind: str, member: str, address: str) -> tuple[str, str]:
        """Makes one attempt. Returns (reason, leader)."""
        if self._leads():
            return await self.here(kind, member, address)
        leader = self._leader()
        if not leader or leader == self._member:
            return "NotLeader", ""
        self._next_id += 1
        number = self._next_id
        future: asyncio.Future[ChangeResponse] = self._loop.create_future()
        if not self._send(leader, ChangeRequest(number, kind, member, address)):
            return "NotLeader", ""
        self._sent[number] = (leader, future)
        try:
            async with asyncio.timeout(ANSWER_S):
                response = await future
        except TimeoutError:
            return "OutcomeUnknown", ""
        finally:
            del self._sent[number]
        return response.reason, response.leader

    async def here(self, kind: str, member: str, address: str = "") -> tuple[str, str]:
        """Performs the change on this member, which must be leader. Returns (reason, leader afterwards)."""
        self._next_id += 1
        number = self._next_id
        event: Event
        if kind in ("add", ADD_SUCCESSOR):
            event = AddLearner(number, Member(member, address, voter=False), is_successor=kind == ADD_SUCCESSOR)
        elif kind == "succeed":
            event = Succeed(number, member, after_round=self._heartbeat_round())
        elif kind == "promote":
            event = Promote(number, member, after_round=self._heartbeat_round())
        elif kind in ("remove", CHECK_REMOVAL):
            event = Remove(number, member, check=kind == CHECK_REMOVAL, after_round=self._heartbeat_round())
        elif kind == "transfer":
            event = Transfer(number, member)
        else:
            raise InvalidArgument(f"{kind!r} is not a membership change", reason="BadChange")
        try:
            async with asyncio.timeout(PATIENCE_S):
                while (reason := await self._ask_core(number, event)) == UNCONFIRMED:
                    await self._pause()
        except TimeoutError:
            return "OutcomeUnknown", ""
        finally:
            del self._asked[number]
        if kind == "transfer" and not reason:
            await self._new_leader(not_this=member != self._member)
        return reason, self._leader()

    def _ask_core(self, number: int, event: Event) -> asyncio.Future[str]:
        """Feeds the change event to the core, and returns a future for its refusal reason or ""."""
        future = self._asked[number] = self._loop.create_future()
        if self._failure is None:
            self._feed(event)
        else:
            future.set_result("NotLeader")
        return future

    async def _new_leader(self, *, not_this: bool) -> None:
        """Waits briefly until a leader is known, which with `not_this` must be another member."""
        until_s = self._loop.time() + NEW_LEADER_S
        while self._loop.time() < until_s and (not self._leader() or (not_this and self._leader() == self._member)):
            await self._pause()

    async def _pause(self) -> None:
        """Waits until the role changes, or for a short pause."""
        self._role_changed.clear()
        await wait_for_event(self._role_changed, PAUSE_S)

    def role_changed(self) -> None:
        self._role_changed.set()

    def answered(self, number: int, reason: str) -> None:
        """Resolves the pending request of this number with the reason, if it still waits."""
        future = self._asked.get(number)
        if future is not None and not future.done():
            future.set_result(reason)

    def received(self, sender: str, request: ChangeRequest) -> None:
        """Starts a task that performs another member's change request and sends it the response."""
        task = self._loop.create_task(self._answer(sender, request))
        self._under_way.add(task)
        task.add_done_callback(self._under_way.discard)

    async def _answer(self, sender: str, request: ChangeRequest) -> None:
        """Performs a forwarded change if this member leads, and sends the outcome to the sender."""
        if not self._leads():
            reason, leader = "NotLeader", self._leader()
        elif request.kind not in ("add", "promote", "remove", "transfer", "succeed", ADD_SUCCESSOR, CHECK_REMOVAL):
            reason, leader = "UnknownMember", self._leader()  # a kind from a newer version, unsupported here
        else:
            reason, leader = await self.here(request.kind, request.member, request.address)
        self._send(sender, ChangeResponse(request.id, reason, leader))

    def response(self, sender: str, response: ChangeResponse) -> None:
        """Resolves the forwarded change request that this response from the leader answers."""
        asked = self._sent.get(response.id)
        if asked is not None and asked[0] == sender and not asked[1].done():
            asked[1].set_result(response)

    def lost(self, member: str) -> None:
        """Resolves the requests that were forwarded to this member with OutcomeUnknown."""
        for leader, future in self._sent.values():
            if leader == member and not future.done():
                future.set_result(ChangeResponse(0, "OutcomeUnknown"))

    def fail(self, error: CloudlessError) -> None:
        """Fails all pending requests, because the engine closed or failed."""
        self._failure = error
        for future in self._asked.values():
            if not future.done():
                future.set_result("NotLeader")
        for _, waiting in self._sent.values():
            if not waiting.done():
                waiting.set_result(ChangeResponse(0, "NotLeader"))
        self._role_changed.set()
