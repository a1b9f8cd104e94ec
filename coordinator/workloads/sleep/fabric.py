"""Answers the sleep loop's questions in a real coordinator."""

import asyncio
from dataclasses import dataclass
from typing import Final

from cloudless.api.v1.session_pb2 import OpenChannel
from cloudless.api.v1.sleep_pb2 import IdleOpen
from cloudless.coordinator.core.commands import StopWorkloads
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.rpc.services.stakes import refuse_erasure
from cloudless.coordinator.workloads.autoscalers.demand import steps_of
from cloudless.coordinator.workloads.sleep.groups import Group
from cloudless.core.sleep import SLEEP
from cloudless.errors import DeadlineExceeded

_TIMEOUT_S: Final = 10.0


@dataclass(frozen=True, slots=True)
class ConnectedFabric:
    """Implements `controller.Fabric`."""

    backend: Backend

    async def idle_ms(self, node_id: str, question: IdleOpen) -> int:
        """Asks the node over a channel how long the replicas have been idle, or raises DeadlineExceeded."""
        idle_ms, opening = 0, OpenChannel(idle=question)
        try:
            async with asyncio.timeout(_TIMEOUT_S), await self.backend.hub.open_channel(node_id, opening) as channel:
                async for frame in frames(channel):
                    idle_ms = max(idle_ms, frame.idle_ms)
        except TimeoutError:
            raise DeadlineExceeded(f"node {node_id} did not answer within {_TIMEOUT_S:g} s") from None
        return idle_ms

    async def refuse_erasure(self, group: Group) -> None:
        await refuse_erasure(self.backend, StopWorkloads(group.namespace, group.names, SLEEP))

    def steps(self, group: Group) -> int | None:
        """Returns the number of workflow steps for the group's autoscalers, or `None` if none counts any."""
        counts = [
            count for autoscaler in group.autoscalers if (count := steps_of(self.backend, autoscaler)) is not None
        ]
        return sum(counts) if counts else None
