"""Decides which nodes may be given the key of a volume's snapshots, and the credentials of their bucket."""

from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.inventory import takes_snapshots
from cloudless.coordinator.volumes.core.snapshots import origin_of, stored_in
from cloudless.coordinator.volumes.core.tasks import BoundTask, is_withheld
from cloudless.coordinator.volumes.snapshots import mounts
from cloudless.coordinator.workloads.core.scheduler.volumes import broken_rule
from cloudless.core.model import Node
from cloudless.errors import FailedPrecondition
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import VolumeRepository


def obstacle(state: State, node: Node, namespace: str, name: str) -> str:
    """Returns why the node may not read the data of this volume; empty if it may, or has the volume already."""
    volume = state.table(PersistentVolume).get((namespace, name))
    if volume is not None and volume.status.node_id == node.id:
        return ""
    return broken_rule(node, namespace, mounts.governing(state, namespace, name))


def pruners(state: State, repository: VolumeRepository) -> list[str]:
    """Returns the nodes that may prune the repository, Ready or not, the best first.

    A node that has had the data is awaited. Without one, any node will do that could run the volume's users. Without
    users, no node is known to be trusted, and the data stays.
    """
    namespace, snapshots = repository.metadata.namespace, stored_in(state, repository.metadata.name)
    name = snapshots[-1].spec.volume if snapshots else ""
    volume, known = state.table(PersistentVolume).get((namespace, name)), [repository.writer]
    if volume is not None and volume.created_at_ms == snapshots[-1].status.volume_created_at_ms:
        known.append(volume.status.node_id)

    def permitted(node_id: str) -> bool:
        node = state.nodes.get(node_id)
        return node is not None and takes_snapshots(node) and not obstacle(state, node, namespace, name)

    found = list(filter(permitted, known))
    return found or (list(filter(permitted, sorted(state.nodes))) if mounts.users(state, namespace, name) else [])


def readers(state: State, repository: VolumeRepository, name: str) -> list[str]:
    """Returns the nodes that may read a snapshot of this volume for a user, Ready or not, the best first. Without users
    of the volume, only those that have had its data are known to be trusted."""
    namespace = repository.metadata.namespace
    volume = state.table(PersistentVolume).get((namespace, name))
    known = (repository.reader, volume.status.node_id if volume else "", repository.writer)
    others = sorted(state.nodes) if mounts.users(state, namespace, name) else []
    nodes = (state.nodes[node_id] for node_id in (*known, *others) if node_id in state.nodes)
    return [node.id for node in nodes if not obstacle(state, node, namespace, name)]


def require_trusted(state: State, node_id: str, assigned: BoundTask) -> None:
    """Raises FailedPrecondition (NodeNotPermitted) if the node may not read the snapshots of its prune or restore task.
    Rules may have changed since the task was assigned, and a user may name any node for a clone."""
    namespace, why = assigned.key[0], ""
    if assigned.task.prune is not None:
        if is_withheld(state, assigned) or node_id not in pruners(state, state.table(VolumeRepository)[assigned.key]):
            why = "it may no longer prune them"
    elif assigned.task.restore is not None:
        status = state.table(PersistentVolume)[assigned.key].status
        assert status.fill is not None, "a restore task has a fill"
        node, origin = state.nodes[node_id], origin_of(state, namespace, status.fill.snapshot)
        if status.copy_of:
            why = obstacle(state, node, namespace, status.copy_of)
        else:
            why = broken_rule(node, namespace, mounts.users(state, namespace, assigned.key[1]))
        why = why or obstacle(state, node, namespace, origin)
    if why:
        raise FailedPrecondition(
            f"node {node_id} may not read the snapshots: {why}",
            reason="NodeNotPermitted",
            remedy="use a node that the placement rules of the volume's workloads permit",
        )
