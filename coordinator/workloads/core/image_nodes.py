"""Selects the nodes that resolve a tag for an app, and those that pull its image ahead of a rollout."""

from collections.abc import Collection
from typing import Final

from cloudless.coordinator.access.core.policy.grants import grants_used
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.assignments import may_have_secrets
from cloudless.coordinator.workloads.core.scheduler.eligibility import eligible_nodes
from cloudless.core.rules.image import pinnable_tags
from cloudless.core.spec import Metadata, WorkloadSpec, WorkloadType
from cloudless.resources.hostgrant.model import HostGrant

_RESOLVERS_MAX: Final = 8


def resolvers(state: State, namespace: str, spec: WorkloadSpec, tag: str, *, among: Collection[str]) -> list[str]:
    """Returns the nodes to ask for a tag's digest, best first: those with the pull secrets, then those that run the tag
    in this namespace, then others that could run the spec. `among` has the connected nodes."""
    users = (
        name
        for (space, name), record in state.workloads.items()
        if space == namespace and tag in pinnable_tags(record.spec)
    )
    running = {node_id for name in users for node_id in _nodes_with_replicas(state, namespace, name)}
    found = {*running, *_eligible(state, namespace, spec)}
    secrets = [secret.name for secret in spec.image_pull_secrets]

    def rank(node_id: str) -> tuple[bool, bool, str]:
        """Returns a sort key that prefers nodes with the pull secrets, and then those with replicas."""
        lacks_secrets = bool(secrets) and not may_have_secrets(state, node_id, namespace=namespace, names=secrets)
        return lacks_secrets, node_id not in running, node_id

    able = (node_id for node_id in found if node_id in among)
    return sorted(able, key=rank)[:_RESOLVERS_MAX]


def nodes_needing(state: State, namespace: str, name: str, spec: WorkloadSpec, *, among: Collection[str]) -> list[str]:
    """Returns the connected nodes that have a replica of the workload. Without any, it returns the node that is asked
    first for its tags, from which others can get the image, or for a system workload all eligible nodes."""
    if hosts := sorted(node_id for node_id in _nodes_with_replicas(state, namespace, name) if node_id in among):
        return hosts
    eligible = [node_id for node_id in _eligible(state, namespace, spec) if node_id in among]
    return eligible if spec.type is WorkloadType.SYSTEM else eligible[:1]


def _eligible(state: State, namespace: str, spec: WorkloadSpec) -> list[str]:
    """Returns the nodes that could run the spec. Its app is unknown here, so any covering grant of the namespace
    counts."""
    apps = (Metadata(name, namespace) for space, name in state.table(HostGrant) if space == namespace)
    granted = [app for app in apps if grants_used(state, app, spec)] or [Metadata("", namespace)]
    return sorted({node_id for app in granted for node_id in eligible_nodes(state, app, spec)})


def _nodes_with_replicas(state: State, namespace: str, name: str) -> set[str]:
    return {replica.node_id for replica in state.replicas_of(namespace, name) if replica.node_id in state.nodes}
