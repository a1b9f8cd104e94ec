"""Formats a replica's status, restart count and ports as text."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.resources.replica.calls import unready_nodes

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

ENDED: Final = ("Succeeded", "Failed", "Lost")


def away(app: App, replicas: Sequence[types_pb2.Replica]) -> dict[str, str]:
    """Returns the state of each node of these replicas that is not ready. The status of a replica there is only the
    last one reported. Empty if the nodes cannot be listed."""
    used = {
        replica.node_id for replica in replicas if replica.node_id and field_word(replica.status, "phase") not in ENDED
    }
    return unready_nodes(app, used)


def replica_status(replica: types_pb2.Replica, away: Mapping[str, str] | None = None) -> str:
    """Formats the phase, and in brackets what explains it, as in `Starting (ImageMissing)`. If the replica's node is in
    `away` (see `away()`), it is `Unknown (node unreachable)`."""
    phase = field_word(replica.status, "phase")
    if away and replica.node_id in away and phase not in ENDED:
        return f"Unknown (node {away[replica.node_id].lower()})"
    if replica.stopping and phase not in ENDED:
        phase = "Stopping"
    waiting = [
        container.reason for container in replica.status.containers if container.state != "running" and container.reason
    ]
    reason = replica.status.reason or (waiting[0] if waiting else "")
    if replica.finished and not replica.stopping:
        code = next((container.exit_code for container in replica.status.containers if container.exit_code), 0)
        if phase == "Succeeded":
            return "Completed"
        reason = f"{reason or 'Error'}, exit code {code}" if code else reason
    if (
        (phase in ("Ready", "Running") and reason not in ("Unhealthy", "CrashLoopBackOff", "Frozen"))
        or not reason
        or reason == phase
    ):
        return phase
    return f"{phase} ({reason})"


def restarts(replica: types_pb2.Replica) -> int:
    """Returns the greater of the replica's restart count and the sum of its containers' counts."""
    return int(
        max(replica.status.restart_count, sum(container.restart_count for container in replica.status.containers))
    )


def port(binding: types_pb2.PortBinding) -> str:
    text = f"{binding.container_port}/{field_word(binding, 'protocol')}"
    return f"{binding.host_port}:{text}" if binding.host_port else text
