"""Defines the subsystems that keep all replicas together within what the owner lends."""

from typing import TYPE_CHECKING

from cloudless.agent.runtime.parent_cgroup import ParentCgroup
from cloudless.agent.subsystems.subsystem import Job
from cloudless.agent.supervisor.node_limits import NodeLimits
from cloudless.agent.supervisor.owner_priority import OwnerPriority

if TYPE_CHECKING:
    from cloudless.agent.subsystems.node import Node


class Limits:
    """Limits the memory and the number of processes."""

    def __init__(self, node: Node) -> None:
        self.limits = NodeLimits(
            ParentCgroup(node.config.runtime.cgroup_prefix),
            lent=lambda: node.device.known.capacity,
            evict=node.pressure.relieve_memory,
            report=node.subsystems.limits.report,
        )

    def jobs(self) -> list[Job]:
        return [self.limits.run]


class CpuPriority:
    """Makes replicas give way to the owner's programs. It needs no cgroup, because signals can take its place."""

    def __init__(self, node: Node) -> None:
        def lent_millis() -> int | None:
            """Returns the lent CPU in millicores, or None if the owner's programs have no priority."""
            device = node.device.known
            return device.capacity.cpu_millis if node.owner.comes_first(device) else None

        self.priority = OwnerPriority(
            ParentCgroup(node.config.runtime.cgroup_prefix),
            runtime=node.router,
            supervisor=node.supervisor,
            lent_millis=lent_millis,
            device_millis=node.system.affinity_cpus * 1000,
        )

    def jobs(self) -> list[Job]:
        return [self.priority.run]
