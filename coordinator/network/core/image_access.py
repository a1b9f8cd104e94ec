"""Decides which nodes may fetch an image from peers, and which peers probably have it.

Access is granted per repository, as in a registry.
"""

import heapq
import zlib
from collections.abc import Collection, Iterable, Mapping

from cloudless.coordinator.access.core.policy.images import image_name
from cloudless.coordinator.core.state import State
from cloudless.core.model import Node, NodeState, NodeUsage, ReplicaPhase
from cloudless.core.spec import WorkloadSpec, all_containers

_HAS_IT = frozenset({ReplicaPhase.RUNNING, ReplicaPhase.READY})


def repository(image: str) -> tuple[str, str]:
    """Returns the normalised registry and repository of an image."""
    name = image_name(image)
    return name.registry, name.repository


def is_assigned(state: State, node_id: str, image: str) -> bool:
    """Returns whether a replica assigned to the node uses the image's repository."""
    wanted = repository(image)
    return any(_names(state.spec_of(replica), wanted) for replica in state.replicas_on(node_id))


def running(state: State, image: str) -> frozenset[str]:
    """Returns the nodes that run any tag of the image's repository; tags often share layers."""
    wanted = repository(image)
    return frozenset(
        replica.node_id
        for (namespace, name), record in state.workloads.items()
        if _names(record.spec, wanted)
        for replica in state.replicas_of(namespace, name)
        if replica.status.phase in _HAS_IT
    )


def candidates(
    state: State,
    usages: Mapping[str, NodeUsage],
    *,
    asker: str,
    likely: Collection[str],
    without: Collection[str],
    most: int,
) -> list[str]:
    """Returns the nodes to ask for an image, best first: `likely` ones, then by proximity. Nodes on battery or a
    metered link are excluded. Ties are ordered differently for each asker, to spread the load."""
    own = state.nodes.get(asker) or Node()

    def rank(node_id: str) -> tuple[bool, int, int]:
        """Returns a sort key: likely holders first, then by zone and region, then by a stable hash."""
        node = state.nodes[node_id]
        near = 0 if own.zone and node.zone == own.zone else 1 if own.region and node.region == own.region else 2
        return node_id not in likely, near, zlib.crc32(f"{asker}/{node_id}".encode())

    return heapq.nsmallest(most, _willing(state, usages, {asker, *without}), key=rank)


def _willing(state: State, usages: Mapping[str, NodeUsage], without: Collection[str]) -> Iterable[str]:
    """Yields the ready nodes, other than `without`, that are not on battery or a metered link."""
    for node_id, usage in usages.items():
        node = state.nodes.get(node_id)
        if node is None or node.state is not NodeState.READY or node_id in without:
            continue
        if not usage.metered and usage.power_source in ("", "mains"):
            yield node_id


def _names(spec: WorkloadSpec | None, wanted: tuple[str, str]) -> bool:
    """Returns whether one of the spec's containers uses the wanted registry and repository."""
    return spec is not None and any(
        container.image and repository(container.image) == wanted for container in all_containers(spec)
    )
