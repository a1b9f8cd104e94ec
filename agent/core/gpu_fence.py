"""Keeps a replica from starting while another one on the node may still use a GPU that they cannot share.

The coordinator frees a GPU early if its holder was deleted while the node was away, or failed and is still terminating.
"""

from collections.abc import Iterable
from typing import Final

from cloudless.agent.core.model import ReplicaState, SandboxStage
from cloudless.agent.core.volumes import may_run
from cloudless.core.model import Assignment
from cloudless.core.nodes.gpus import claim_of, contested

DEVICE_IN_USE: Final = "DeviceInUse"


def gpu_obstacle(assignment: Assignment, replicas: Iterable[ReplicaState]) -> str:
    """Returns why the replica must wait for a GPU; empty if it may start."""
    claim = claim_of(assignment.spec, assignment.gpus)
    for state in replicas:
        if (other := state.assignment) is None:  # found after a restart, so its devices are unknown
            if state.sandbox is not SandboxStage.GONE:
                return "waiting for an unassigned replica, which may use the device, to be removed"
        elif other.replica_id != assignment.replica_id and may_run(state):
            name = contested(claim, [claim_of(other.spec, other.gpus)])
            if name:
                return f"waiting for another replica to release {name}"
    return ""
