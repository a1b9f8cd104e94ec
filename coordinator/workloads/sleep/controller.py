"""Puts idle workloads to sleep, on the leader.

The leader asks a group's nodes how long it has been idle. Then it closes the group, waits until every node holds new
connections, and asks again. So a connection is either seen by the second question, or held, which wakes the group.
"""

import asyncio
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, Protocol

import structlog

from cloudless.api.v1.sleep_pb2 import IdleOpen
from cloudless.coordinator.core.commands import ChangeSleep
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.endpoints import Selection
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.workloads.core.waking import wake_up
from cloudless.coordinator.workloads.sleep import groups
from cloudless.coordinator.workloads.sleep.groups import Group
from cloudless.core.sleep import DORMANT, WAKE_TIMEOUT_S, SleepPhase
from cloudless.core.syntax.quantity import format_duration
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

ACTOR: Final = "system/sleep"
_PERIOD_S: Final = 1.0
_ASK_S_MAX: Final = 60.0  # nodes learn of new replicas and addresses with each question
_RETRY_S_MAX: Final = 300.0
_TRANSIT_S: Final = 0.5  # for a connection that left its node just before the hold
_NODES_AT_ONCE: Final = 32
_TEXT_MAX: Final = 300


class Fabric(Protocol):
    """Answers the questions of the sleep loop that the state cannot."""

    async def idle_ms(self, node_id: str, question: IdleOpen) -> int:
        """Returns for how many milliseconds the node has seen no traffic of the group. Raises CloudlessError."""

    async def refuse_erasure(self, group: Group) -> None:
        """Raises CloudlessError if stopping the group would erase data."""

    def steps(self, group: Group) -> int | None:
        """Counts the workflow steps that wait for the group or run in it; None if it does not scale on steps."""


@dataclass(slots=True)
class _Progress:
    """Holds the leader's notes on one group. Times are the event loop's."""

    epoch: int = -1
    epoch_seen_s: float = 0.0
    due_s: float = 0.0  # of the next question
    obstacle: str = ""  # found by the last attempt
    attempt: asyncio.Task[None] | None = None


class SleepLoop(LeaderLoop):
    def __init__(self, store: Store[State], fabric: Fabric) -> None:
        super().__init__(store, "sleep", period_s=_PERIOD_S)
        self._store, self._fabric = store, fabric
        self._selection = Selection(store.snapshot.state)
        self._index = -1  # of `_groups`
        self._groups: list[Group] = []
        self._progress: dict[tuple[str, ...], _Progress] = {}
        self._turns = asyncio.Semaphore(_NODES_AT_ONCE)

    def begin_term(self) -> None:
        self._progress = {}

    def on_bug(self, error: Exception) -> None:
        log.error("sleep.bug", exc_info=error)

    async def lead(self, term: int) -> None:
        """Decides and proposes the next sleep transition of each group of workloads."""
        state, index = self._store.snapshot.state, self._store.snapshot.index
        if index != self._index:
            self._groups, self._index = groups.groups_of(state, self._selection), index
        if not self._groups:
            return
        self._progress = {group.key: self._progress.get(group.key) or _Progress() for group in self._groups}
        for command in [self._decide(state, index, group, term) for group in self._groups]:
            try:
                await self._propose(command, term)
            except CloudlessError as error:  # the next step decides again
                log.info("sleep.refused", reason=error.reason, cause=error.message)

    def _decide(self, state: State, index: int, group: Group, term: int) -> ChangeSleep | None:
        """Returns the change of sleep phase that the group needs, if any, or else starts an idleness check when due."""
        progress, now_s = self._progress[group.key], asyncio.get_running_loop().time()
        if progress.attempt is not None and not progress.attempt.done():
            return None
        if progress.epoch != group.epoch:
            progress.epoch, progress.epoch_seen_s = group.epoch, now_s
        if steps := self._fabric.steps(group):
            progress.due_s = now_s + group.after_ms / 1000
        if not group.phases.isdisjoint(DORMANT):
            cause = "a workflow step waits" if steps else groups.why_wake(group)
            is_abandoned = SleepPhase.CLOSING in group.phases
            return wake_up(state, group.namespace, group.names, cause) if cause or is_abandoned else None
        if not group.after_ms:
            return ChangeSleep(group.namespace, group.names, None, index)
        unavailable = groups.why_unavailable(state, group)
        lasting = group.obstacle or ("" if unavailable or steps is not None else groups.why_unwakeable(state, group))
        if not (lasting or unavailable):
            lasting = groups.why_unstartable(state, group, now_ms=self._store.now_ms())[:_TEXT_MAX]
        obstacle, failure = lasting or progress.obstacle, ""
        is_due = not groups.is_recorded(group, obstacle)
        if SleepPhase.WAKING in group.phases:
            is_overdue = now_s - progress.epoch_seen_s >= WAKE_TIMEOUT_S
            failure = groups.start_failure(state, group) or (unavailable if is_overdue else "")
            is_due = is_overdue or bool(failure) or (is_due and not unavailable)
        if is_due:
            return ChangeSleep(group.namespace, group.names, SleepPhase.AWAKE, index, failure[:_TEXT_MAX], obstacle)
        if not (unavailable or lasting) and now_s >= progress.due_s and group.replicas(state):
            progress.attempt = self.spawn(self._attempt(group, progress, index, term))
        return None

    async def _attempt(self, group: Group, progress: _Progress, index: int, term: int) -> None:
        """Puts the group to sleep if it has been idle for long enough, and schedules the next check."""
        try:
            left_ms = group.after_ms - await self._idle_ms(group)
            if left_ms <= 0:
                await self._put_to_sleep(group, index, term)
            delay_s, progress.obstacle = min(left_ms / 1000, _ASK_S_MAX), ""
        except CloudlessError as error:
            log.info("sleep.postponed", workloads="/".join(group.key), reason=error.reason, cause=error.message)
            delay_s = min(group.after_ms / 1000, _RETRY_S_MAX)
            if error.reason in ("DataAtStake", "CannotHold"):
                progress.obstacle = " ".join(error.message.split())[:_TEXT_MAX]
        progress.due_s = asyncio.get_running_loop().time() + delay_s

    async def _put_to_sleep(self, group: Group, index: int, term: int) -> None:
        """Closes the group, and puts it to sleep if it is still idle. If it stays closed, the next step opens it."""
        await self._fabric.refuse_erasure(group)
        await self._propose(ChangeSleep(group.namespace, group.names, SleepPhase.CLOSING, index), term)
        record = self._store.snapshot.state.workloads.get((group.namespace, group.names[0]))
        if record is None or record.sleep is None or record.sleep.phase is not SleepPhase.CLOSING:
            return
        if await self._is_still_idle(group, record.sleep.epoch):
            cause = f"no traffic for {format_duration(group.after_ms)}"
            asleep = ChangeSleep(group.namespace, group.names, SleepPhase.ASLEEP, record.sleep.epoch, cause)
            await self._propose(asleep, term)

    async def _is_still_idle(self, group: Group, epoch: int) -> bool:
        """Has every ready node hold new connections, then returns whether the group is still idle."""
        state, services = self._store.snapshot.state, [service.metadata.name for service in group.services]
        if services:
            hold = IdleOpen(namespace=group.namespace, services=services, epoch=epoch)
            await self._ask({node_id: hold for node_id in state.nodes if state.is_ready(node_id)})
            await asyncio.sleep(_TRANSIT_S)
        return await self._idle_ms(group) >= group.after_ms and not self._fabric.steps(group)

    async def _idle_ms(self, group: Group) -> int:
        """Asks the group's nodes, and returns the shortest idle time that they report."""
        replicas = group.replicas(self._store.snapshot.state)
        own = [replica.status.address for replica in replicas]
        questions: defaultdict[str, IdleOpen] = defaultdict(lambda: IdleOpen(own_addresses=own))
        for replica in replicas:
            questions[replica.node_id].replica_ids.append(replica.id)
        return min(await self._ask(questions), default=0)

    async def _ask(self, questions: Mapping[str, IdleOpen]) -> list[int]:
        """Asks the nodes concurrently, and returns their idle times in milliseconds."""

        async def ask(node_id: str) -> int:
            async with self._turns:
                return await self._fabric.idle_ms(node_id, questions[node_id])

        return await asyncio.gather(*map(ask, sorted(questions)))

    async def _propose(self, command: ChangeSleep | None, term: int) -> None:
        if command is not None:
            await self._store.propose(command, actor=ACTOR, term=term)
