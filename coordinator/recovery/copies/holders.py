"""Keeps a mirror on each chosen node. Tells every node the holders, and deletes the copies of former holders."""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

import structlog

from cloudless.aio.clock import Clock
from cloudless.api.v1 import recovery_copy_pb2 as pb
from cloudless.backups.control_plane import parts
from cloudless.coordinator.recovery.copies import plan
from cloudless.coordinator.recovery.copies.mirror import PATIENCE_MS, Mirror
from cloudless.coordinator.recovery.copies.places import NodePlace
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.workloads.core.scheduler.volumes import instability
from cloudless.core.model import Node
from cloudless.errors import CloudlessError
from cloudless.machine import machine_id, machine_id_of

_FAILED_MS: Final = 3_600_000  # other nodes are preferred for this time after a failure
_VISITS_AT_ONCE: Final = 8
_VISIT_S: Final = 30.0
_DELETED_AT_ONCE: Final = 512

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class Holder:
    mirror: Mirror
    task: asyncio.Task[None]
    machine: str
    instance_id: str = ""  # of its agent; empty: it is not connected
    seen_at_ms: int = 0  # monotonic


def may_hold(node: Node) -> bool:
    """Returns whether the node's owner, link, drain state and agent allow it to hold a recovery copy."""
    owner = node.device.owner
    allowed = owner is not None and not owner.evicting and (owner.allow_metered or not node.device.metered)
    return allowed and not node.draining and node.device.has_feature(parts.FEATURE)


class Holders:
    """Chooses the holders and runs their mirrors. Event loop only. `start` returns a running mirror for a node."""

    def __init__(
        self, hub: SessionHub, clock: Clock, *, count: int, start: Callable[[str], tuple[Mirror, asyncio.Task[None]]]
    ) -> None:
        self.chosen: dict[str, Holder] = {}
        self._hub, self._clock, self._count, self._start = hub, clock, count, start
        self._own_machine = machine_id()
        self._failed_at_ms: dict[str, int] = {}
        self._told: dict[str, object] = {}  # what each node's last visit was for

    def leader_node(self) -> str:
        """Returns the holder that would be lost with this machine, or "" if there are none or several, as in a demo: a
        recovery must not overlook the silence of all of them."""
        here = [node_id for node_id, holder in self.chosen.items() if holder.machine == self._own_machine]
        return here[0] if len(here) == 1 else ""

    def follow_sessions(self) -> None:
        """Updates each holder from its node's session, and lists its files again after its agent has restarted."""
        for node_id, holder in self.chosen.items():
            if (live := self._hub.live(node_id)) is None:
                holder.instance_id = ""
                continue
            if live.instance_id != holder.instance_id:
                holder.mirror.list_again()
            holder.machine, holder.instance_id = machine_id_of(live.boot_id), live.instance_id
            holder.seen_at_ms = self._clock.monotonic_ms()

    def choose(self, nodes: Mapping[str, Node]) -> None:
        """Selects the best holder nodes, starts mirrors on new ones and cancels those of former ones."""
        now_ms = self._clock.monotonic_ms()
        self._failed_at_ms = {name: at_ms for name, at_ms in self._failed_at_ms.items() if now_ms - at_ms < _FAILED_MS}
        self._failed_at_ms |= {name: now_ms for name, holder in self.chosen.items() if holder.mirror.failure}
        best = plan.choose(self._candidates(nodes, now_ms), count=self._count, own_machine=self._own_machine)
        wanted = {node.node_id: node.machine for node in best}
        if wanted.keys() != self.chosen.keys():
            log.info("recovery_copy.holders", nodes=sorted(wanted))
        for node_id in self.chosen.keys() - wanted.keys():
            self.chosen.pop(node_id).task.cancel()
        for node_id in wanted.keys() - self.chosen.keys():
            self.chosen[node_id] = Holder(*self._start(node_id), wanted[node_id], seen_at_ms=now_ms)

    def _candidates(self, nodes: Mapping[str, Node], now_ms: int) -> Iterator[plan.Candidate]:
        """Yields the nodes that may hold a copy and are connected, or are holders that were seen recently."""
        for node in filter(may_hold, nodes.values()):
            holder = self.chosen.get(node.id)
            if holder is not None and now_ms - holder.seen_at_ms < PATIENCE_MS:
                machine = holder.machine
            elif (live := self._hub.live(node.id)) is not None:
                machine = machine_id_of(live.boot_id)
            else:
                continue
            yield plan.Candidate(
                node_id=node.id,
                machine=machine,
                zone=node.zone,
                instability=instability(node),
                failed=node.id in self._failed_at_ms,
                holding=holder is not None,
                enrolled_at_ms=node.enrolled_at_ms,
            )

    async def visit(self, nodes: Mapping[str, Node], card: pb.RecoveryCard, writer: plan.Writer) -> None:
        """Visits each connected node that has not been told the present holders. A failed visit is repeated in the next
        call."""
        complete = [holder for holder in self.chosen.values() if holder.mirror.copy is not None and holder.instance_id]
        elsewhere = any(holder.machine != self._own_machine for holder in complete)
        self._told = {node_id: told for node_id, told in self._told.items() if node_id in nodes}
        encoded, slots = card.SerializeToString(deterministic=True), asyncio.Semaphore(_VISITS_AT_ONCE)

        async def visit_one(node_id: str, released: bool, purpose: object) -> None:
            """Gives one node the card, and deletes its surplus files unless it is a holder."""
            place = NodePlace(self._hub, node_id)
            try:
                async with slots, asyncio.timeout(_VISIT_S):
                    # Without holders, as after a restart, the previous card is the best hint.
                    held = await place.sizes(card if card.holders else None)
                    names = plan.surplus(held, writer, now_ms=self._clock.now_ms(), shared=False, released=released)
                    for start in range(0, len(names), _DELETED_AT_ONCE):
                        if node_id not in self.chosen:  # a holder's mirror deletes for it
                            await place.delete(names[start : start + _DELETED_AT_ONCE])
                if names and node_id in self.chosen:  # perhaps only since the deletion began
                    self.chosen[node_id].mirror.list_again()
                self._told[node_id] = purpose
            except (CloudlessError, TimeoutError) as error:
                log.debug("recovery_copy.node_not_told", node=node_id, cause=str(error))

        async with asyncio.TaskGroup() as group:
            for node in nodes.values():
                feature = next((offered for offered in node.device.features if offered.name == parts.FEATURE), None)
                if feature is None or (live := self._hub.live(node.id)) is None:
                    continue
                # A stale copy stays until it is replaced, unless the owner wants the space back.
                here = machine_id_of(live.boot_id) == self._own_machine
                replaced = len(complete) >= self._count and (elsewhere or here or not self._count)
                released = node.id not in self.chosen and (replaced or not feature.available)
                day = self._clock.monotonic_ms() // 86_400_000  # retention depends on time
                if self._told.get(node.id) != (purpose := (encoded, released, live.instance_id, day)):
                    group.create_task(visit_one(node.id, released, purpose))
