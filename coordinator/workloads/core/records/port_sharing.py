"""Decides which host ports the replicas of one workload may share on a node.

An agent with this feature balances connections to a shared port across the ready replicas, so a rolling update can
start a replica next to the one that it replaces. Only the container image runtime supports this: a process, or a
container on the host network, binds the port itself. Replicas of different workloads never share a port.
"""

from typing import Final

from cloudless.coordinator.workloads.core.records import resources
from cloudless.core.model import Node
from cloudless.core.spec import WorkloadSpec

FEATURE: Final = "containerd.shared-host-ports"


def can_share(node: Node) -> bool:
    """Returns whether the node's agent reports the feature for sharing host ports."""
    return node.device.has_feature(FEATURE)


def may_share(spec: WorkloadSpec) -> bool:
    """Returns whether replicas of this spec take host ports that they may share."""
    if spec.security_context is not None and spec.security_context.host_network:
        return False
    return bool(resources.host_ports_of(spec)) and all(container.image for container in spec.containers)
