"""Defines the subsystem that keeps the device from falling asleep in the middle of batch work."""

from typing import TYPE_CHECKING

from cloudless.agent.owner.wakefulness import Wakefulness
from cloudless.agent.subsystems.subsystem import Job

if TYPE_CHECKING:
    from cloudless.agent.subsystems.node import Node


class KeepAwake:
    def __init__(self, node: Node) -> None:
        steps = node.subsystems.steps
        self._wakefulness = Wakefulness(
            node.owner,
            conditions=node.conditions,
            replicas=node.supervisor,
            has_items=lambda replica_id: steps.loaded is not None and steps.loaded.warm.has_items(replica_id),
            clock=node.clock,
        )

    def jobs(self) -> list[Job]:
        return [self._wakefulness.run]
