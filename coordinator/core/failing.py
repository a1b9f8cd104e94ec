"""Distinguishes a replica that keeps failing from one that is still starting."""

from collections.abc import Iterable
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.core.model import Replica, ReplicaPhase
from cloudless.core.translated import image_volumes

CRASH_LOOP: Final = "CrashLoopBackOff"
RESTARTING: Final = "Restarting"  # after an exit that is not yet part of a crash loop
# The replica waits for its image, for a part of its node's release, or for the files of its step.
DOWNLOADING: Final = ("Pulling", "FetchingPart", "FetchingFiles")
_ON_A_NODE: Final = (ReplicaPhase.PREPARING, ReplicaPhase.STARTING, ReplicaPhase.RUNNING, ReplicaPhase.READY)
# An agent reports progress or a wait with these reasons. Any other reason is an error that the agent retries.
_TRANSIENT: Final = frozenset(
    {
        "",
        image_volumes.REQUESTED,
        "Completed",
        "DeviceRebooted",
        "Initializing",
        "LeaseExpired",
        "NotReady",
        *DOWNLOADING,
        RESTARTING,
        "StaleAttachment",
        "VolumeCreating",
        "VolumeImporting",
        "VolumeInUse",
        "DeviceInUse",
        "VolumeMoving",
        "VolumeRestoring",
    }
)


def failing_reason(replica: Replica) -> str:
    """Returns why the replica keeps failing, such as CrashLoopBackOff or ImagePullBackOff; empty if it does not."""
    status = replica.status
    if status.phase not in _ON_A_NODE:
        return ""
    if any(container.reason == CRASH_LOOP for container in status.containers):
        return CRASH_LOOP
    return "" if status.reason in _TRANSIENT or status.reason.startswith("Init:") else status.reason


def failing(state: State, replicas: Iterable[Replica]) -> list[Replica]:
    """Returns the replicas that keep failing, crash loops first. Ignores the stale reports of unreachable nodes."""
    found = [replica for replica in replicas if failing_reason(replica) and state.is_ready(replica.node_id)]
    return sorted(found, key=lambda replica: failing_reason(replica) != CRASH_LOOP)


def describe_failure(replica: Replica) -> str:
    """Returns the replica's id with its crash-looping container's message, or else its own."""
    looping = next((container for container in replica.status.containers if container.reason == CRASH_LOOP), None)
    if looping is not None and looping.message:
        return f"{replica.id}: {looping.name}: {looping.message}"
    return f"{replica.id}: {replica.status.message or failing_reason(replica)}"
