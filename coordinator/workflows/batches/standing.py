"""Decides which warm replicas take items, and why the others do not. Pure."""

from typing import Final

import msgspec

from cloudless.coordinator.core.failing import failing_reason
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core.records import EngineRecord, WorkflowVersion, record_name
from cloudless.core.batch import explained
from cloudless.core.model import Node, Replica, ReplicaPhase
from cloudless.core.oldest_release import is_outdated

KIND: Final = "batch-node"
STRIKES_MAX: Final = 3
UNFIT: Final = "Unfit"
BARRED: Final = "FailsWhatOthersComplete"
STARTING: Final = "Starting"
_RUNNING: Final = (ReplicaPhase.RUNNING, ReplicaPhase.READY)
_COMING: Final = (ReplicaPhase.ASSIGNED, ReplicaPhase.PREPARING, ReplicaPhase.STARTING)


class Standing(msgspec.Struct, frozen=True, omit_defaults=True):
    """Records the problems of one node, as an engine record. It holds for one replica only, so the next batch starts
    clean."""

    replica: str = ""
    strikes: int = 0  # items that failed here, and then succeeded elsewhere
    done: int = 0  # since the first strike, so that a command which fails by chance bars no node
    unfit: str = ""

    @property
    def is_barred(self) -> bool:
        return self.strikes >= STRIKES_MAX and self.strikes > self.done

    def text(self) -> str:
        return msgspec.json.encode(self).decode()


def name_of(version: WorkflowVersion, step: str, node_id: str) -> str:
    """Returns the name of the record that holds a node's standing for a step of this version."""
    return record_name(version, KIND, f"{version.uid}/{step}/{node_id}")


def standing_in(text: str, replica: Replica) -> Standing:
    """Parses a stored standing. Returns a clean one if it is empty or belongs to another replica."""
    found = msgspec.json.decode(text or "{}", type=Standing)
    return found if found.replica == replica.id else Standing(replica.id)


def why_closed(node: Node) -> str:
    """Returns why a node takes no new replicas, or "". It then takes no new items either, although its warm replica may
    stay."""
    if node.device.owner is not None and not node.device.owner.accepting:
        return f"its owner's terms pause it ({explained(node.device.owner.not_accepting_reason)})"
    if is_outdated(node.device.agent_version):
        return "its agent is outdated"
    return "it is cordoned" if node.cordoned or node.draining else ""


def node_of(replica: Replica) -> str:
    """Returns a replica's node, or for a pending one the node that it is meant for."""
    return replica.node_id or next(
        (node for rejection in replica.placement.rejections for node in rejection.node_ids), ""
    )


def idleness(state: State, version: WorkflowVersion, step: str, replica: Replica) -> tuple[str, str]:
    """Returns the reason why the replica takes no items, with a message; both are empty if it takes them."""
    node, status = state.nodes.get(replica.node_id), replica.status
    if node is None:
        why = next((rejection.reason for rejection in replica.placement.rejections), replica.placement.summary)
        return ("Pending", why) if why else (STARTING, "")
    if not state.is_ready(node.id):
        return "Away", "the node does not answer"
    if why := why_closed(node):
        return "Paused", why
    record = state.table(EngineRecord).get((version.namespace, name_of(version, step, node.id)))
    standing = standing_in(record.data if record else "", replica)
    if standing.unfit:
        return UNFIT, standing.unfit
    if standing.is_barred:
        return BARRED, f"it failed {standing.strikes} items that other nodes completed"
    if replica.stopping:
        return "Stopping", replica.stop_reason
    message = next((container.message for container in status.containers if container.message), status.message)
    if reason := failing_reason(replica):
        return reason, message
    if status.phase in _RUNNING:
        return "", ""
    return (STARTING, message) if status.phase in _COMING else (status.reason or str(status.phase), message)
