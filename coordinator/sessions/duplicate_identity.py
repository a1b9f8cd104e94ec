"""Rejects the second of two agents with the same identity, and reports it to the agent and the operator.

`core.health.duplicate_identity` makes the decision. An agent that reconnects keeps its instance id and is not affected.
"""

import asyncio
from collections.abc import Callable
from typing import Any, Final

import structlog
from prometheus_client import Counter

from cloudless.aio.clock import Clock
from cloudless.aio.tasks import TaskSet
from cloudless.config import SessionConfig
from cloudless.coordinator.core.commands import RecordEvent
from cloudless.coordinator.core.health.duplicate_identity import (
    Resolution,
    SessionClaim,
    came_first,
    is_alive,
    resolve,
    spoke_at_ms,
)
from cloudless.coordinator.sessions.peer_sessions import RemoteSession
from cloudless.coordinator.sessions.session import AgentSession
from cloudless.core.model import Severity
from cloudless.errors import CloudlessError, FailedPrecondition

log = structlog.get_logger(__name__)

EVENT: Final = "security.identity_conflict"
EVENT_INTERVAL_MS: Final = 60_000  # minimum time between a node's events; the second agent keeps retrying
_NODES_MAX: Final = 1_000  # nodes whose last event is remembered

CONFLICTS: Final = Counter("cloudless_identity_conflicts_total", "Agents refused because their identity is in use.")


type Contender = AgentSession | RemoteSession


class IdentityConflicts:
    """Resolves conflicts between agents with the same identity, on the event loop only. `incumbent(node, instance)`
    returns another instance's session for the node, on any coordinator, and its reporting delay in ms. `propose` writes
    an event to the log."""

    def __init__(
        self,
        clock: Clock,
        config: SessionConfig,
        *,
        incumbent: Callable[[str, str], tuple[Contender, int] | None],
        propose: Callable[[RecordEvent], Any],
    ) -> None:
        self._clock = clock
        self._interval_ms = config.heartbeat_interval_ms
        self._misses = config.heartbeat_misses
        self._incumbent = incumbent
        self._propose = propose
        self._waiting: dict[str, asyncio.Event] = {}
        self._told_at_ms: dict[str, int] = {}
        # A remote agent's first message since the local agent connected; see `is_alive`.
        self._first_messages: dict[str, tuple[str, int]] = {}
        self._tasks = TaskSet()

    async def settle(self, node_id: str, *, instance_id: str, boot_id: str, address: str) -> None:
        """Returns when this instance may take the node's session: at once if there is no incumbent, and at the latest
        when the incumbent's last report expires. Raises FailedPrecondition (`IdentityInUse`)."""
        arrived_at_ms = self._clock.monotonic_ms()
        first: tuple[str, int] | None = None
        while (found := self._incumbent(node_id, instance_id)) is not None:
            incumbent, late_ms = found
            now_ms = self._clock.monotonic_ms()
            timeout_ms = self._timeout_ms(incumbent) + late_ms
            claim = _claim(incumbent)
            first = _first_message(first, claim, since_ms=arrived_at_ms)
            answer = resolve(
                claim,
                arrived_at_ms=arrived_at_ms,
                interval_ms=self._interval_ms,
                timeout_ms=timeout_ms,
                now_ms=now_ms,
                first_at_ms=first[1],
            )
            if answer is Resolution.ADMITTED:
                return
            if answer is Resolution.REFUSED:
                raise self.refusal(incumbent, instance_id=instance_id, boot_id=boot_id, address=address)
            event = self._waiting.setdefault(node_id, asyncio.Event())
            due_ms = min(incumbent.heard_at_ms + timeout_ms - now_ms, self._interval_ms // 4)
            try:
                async with asyncio.timeout(max(due_ms, 1) / 1000):
                    await event.wait()
            except TimeoutError:
                continue
            if self._waiting.get(node_id) is event:
                del self._waiting[node_id]

    def _timeout_ms(self, contender: Contender) -> int:
        return self._misses * max(contender.interval_ms, self._interval_ms)

    def ended(self, node_id: str) -> None:
        """Wakes the agents that wait for the node's session, which has ended here or elsewhere."""
        self._first_messages.pop(node_id, None)
        event = self._waiting.pop(node_id, None)
        if event is not None:
            event.set()

    def yields(self, session: Contender, remote: Contender) -> FailedPrecondition | None:
        """Resolves a conflict between the local session and another instance's on another coordinator. Returns the
        error that ends the local session, or None if it stays."""
        mine, theirs = _claim(session), _claim(remote)
        if came_first(mine, theirs):
            silent = self._clock.monotonic_ms() - mine.heard_at_ms >= self._timeout_ms(session)
            return replaced(session.node_id) if silent else None
        first = _first_message(self._first_messages.get(session.node_id), theirs, since_ms=mine.began_at_ms)
        self._first_messages[session.node_id] = first
        if not is_alive(theirs, came_at_ms=mine.began_at_ms, first_at_ms=first[1], interval_ms=self._interval_ms):
            return None  # it may be the local agent's previous process
        return self.refusal(remote, instance_id=session.instance_id, boot_id=session.boot_id, address=session.address)

    def refusal(self, incumbent: Contender, *, instance_id: str, boot_id: str, address: str) -> FailedPrecondition:
        """Reports the conflict to the operator, and returns the error for the agent."""
        CONFLICTS.inc()
        node_id = incumbent.node_id
        log.warning(
            "session.identity_in_use",
            node=node_id,
            instance=instance_id,
            boot=boot_id,
            address=address,
            incumbent_instance=incumbent.instance_id,
            incumbent_boot=incumbent.boot_id,
            incumbent_address=incumbent.address,
        )
        self._record(
            RecordEvent(
                EVENT,
                Severity.WARNING,
                f"node/{node_id}",
                description=f"a second agent with the identity of {node_id} was refused: it came from "
                f"{address or 'an unknown address'} (boot {boot_id or 'unknown'}), the first is connected from "
                f"{incumbent.address or 'an unknown address'} (boot {incumbent.boot_id or 'unknown'})",
                metadata={
                    "address": incumbent.address,
                    "boot_id": incumbent.boot_id,
                    "instance_id": incumbent.instance_id,
                    "refused_address": address,
                    "refused_boot_id": boot_id,
                    "refused_instance_id": instance_id,
                },
            )
        )
        return FailedPrecondition(
            f"another agent with the identity of node {node_id} is connected, "
            f"from {incumbent.address or 'an unknown address'}",
            reason="IdentityInUse",
            remedy="if two devices have the same data directory, "
            "empty it on one of them and enrol that device again under its own name",
        )

    def _record(self, event: RecordEvent) -> None:
        """Writes the event in the background, at most once per `EVENT_INTERVAL_MS` for each node."""
        now_ms = self._clock.monotonic_ms()
        told_at_ms = self._told_at_ms.get(event.resource)
        if told_at_ms is not None and now_ms - told_at_ms < EVENT_INTERVAL_MS:
            return
        self._told_at_ms.pop(event.resource, None)
        self._told_at_ms[event.resource] = now_ms
        while len(self._told_at_ms) > _NODES_MAX:
            del self._told_at_ms[next(iter(self._told_at_ms))]
        self._tasks.spawn(self._write(event))

    async def _write(self, event: RecordEvent) -> None:
        """Proposes the conflict event; after a failure, it logs and allows a later retry."""
        try:
            await self._propose(event)
        except CloudlessError as error:
            self._told_at_ms.pop(event.resource, None)  # the agent's next attempt records the event
            log.warning("session.conflict_not_recorded", resource=event.resource, cause=error.message)

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()


def replaced(node_id: str) -> FailedPrecondition:
    """Returns the error that ends a silent session when another agent connects."""
    return FailedPrecondition(
        f"another agent with the identity of node {node_id} connected",
        reason="SessionReplaced",
        remedy="if two devices have the same data directory, enrol one of them again under its own name",
    )


def _claim(contender: Contender) -> SessionClaim:
    return SessionClaim(contender.instance_id, contender.began_at_ms, contender.heard_at_ms, contender.spoke_at_ms)


def _first_message(known: tuple[str, int] | None, claim: SessionClaim, *, since_ms: int) -> tuple[str, int]:
    """Returns the instance id, and the time of its first observed message since `since_ms`."""
    if known is None or known[0] != claim.instance_id or known[1] < since_ms:
        return claim.instance_id, spoke_at_ms(claim)
    return known
