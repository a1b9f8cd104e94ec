"""Tells whether a replica of a run is suspended: frozen by a pause of its device, or on a device that may be asleep.

A suspended replica is kept, because it goes on when its device does. Meanwhile another copy may start elsewhere.
"""

from collections.abc import Iterable
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.records.runs import ENDED
from cloudless.core import batch
from cloudless.core.model import DeviceClass, NodeState, Replica, ReplicaPhase

KEPT_MS: Final = 7 * 24 * 3_600_000  # on a lost node; longer than a weekend with a closed lid
# The reasons of a step's unfinished run whose replica has been suspended for its `offlineGrace`.
REPLACEABLE: Final = "Replaceable"  # another node has room for a copy
WAITS_FOR_NODE: Final = "WaitsForNode"  # none has

_SLEEPERS: Final = (DeviceClass.PHONE, DeviceClass.LAPTOP, DeviceClass.DESKTOP)
_STARTED: Final = (ReplicaPhase.RUNNING, ReplicaPhase.READY, *ENDED)


def has_progress(replica: Replica) -> bool:
    """Returns whether stopping the replica would discard work or a result."""
    status = replica.status
    return status.phase in _STARTED or any(container.state == "running" for container in status.containers)


def is_suspended(state: State, replica: Replica) -> bool:
    """Returns whether the replica's node is not ready, or its device freezes its work."""
    node = state.nodes.get(replica.node_id)
    return node is not None and (node.state is not NodeState.READY or batch.freezes(node.device))


def stops_clock(state: State, replica: Replica) -> bool:
    """Returns whether time does not count against the replica's timeout now. A lost server is not asleep."""
    if not is_suspended(state, replica) or not has_progress(replica):
        return False
    node = state.nodes[replica.node_id]
    return node.state is not NodeState.LOST or node.device.device_class in _SLEEPERS


def describe_frozen(state: State, replicas: Iterable[Replica]) -> str:
    """Describes the frozen replicas for a workload's status, or returns "" if there are none."""
    frozen = [
        replica for replica in replicas if replica.status.reason == batch.FROZEN and state.is_ready(replica.node_id)
    ]
    nodes = ", ".join(sorted({replica.node_id for replica in frozen})[:5])
    return f"{len(frozen)} on {nodes} {frozen[0].status.message}" if frozen else ""
