"""Authorizes tunnels through a coordinator: a node may reach the replicas that its own replicas may reach.

For a replica on the host network, only its declared ports are allowed. Otherwise the tunnel would expose every listener
on the device, including those on loopback.
"""

from __future__ import annotations

from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.address_owners import has_address
from cloudless.coordinator.network.core.endpoints import entry_of
from cloudless.coordinator.network.core.ping_targets import tcp_ports
from cloudless.coordinator.network.core.policies import admits_process
from cloudless.core.model import Replica
from cloudless.core.service import EVERYBODY, Service
from cloudless.core.spec import all_containers
from cloudless.errors import NotFound, PermissionDenied
from cloudless.resources.networkpolicy.matching import denied_by_policy


def admit(state: State, node_id: str, *, namespace: str, replica_id: str, port: int) -> Replica:
    """Returns the target replica if a replica of `namespace` on the node may reach it. Raises NotFound
    (`ReplicaNotFound`) and PermissionDenied (`NamespaceNotHere`, `NamespaceKeptOut`, `PortNotDeclared`,
    `NetworkPolicyDenied`)."""
    if not any(each.namespace == namespace and not each.stopping for each in state.replicas_on(node_id)):
        raise PermissionDenied(f"no replica of namespace {namespace} runs on node {node_id}", reason="NamespaceNotHere")
    replica = state.replicas.get(replica_id)
    if replica is None or not replica.node_id:
        raise NotFound(f"replica {replica_id} is not running", reason="ReplicaNotFound")
    if replica.namespace != namespace and not _opened(state, replica, namespace, port):
        raise PermissionDenied(
            f"no service of namespace {replica.namespace} allows {namespace} to reach port {port} of replica "
            f"{replica_id}",
            reason="NamespaceKeptOut",
        )
    if not _has_own_network(state, replica) and port not in tcp_ports(state.spec_of(replica)):
        raise PermissionDenied(
            f"replica {replica_id} uses the host network and does not declare TCP port {port}",
            reason="PortNotDeclared",
            remedy=f"add containerPort: {port} to the workload {replica.workload}, if it listens there",
        )
    if _has_own_network(state, replica) and not admits_process(state, replica, port):
        raise denied_by_policy(replica.namespace, f"replica {replica_id}", port)
    return replica


def _has_own_network(state: State, replica: Replica) -> bool:
    spec, node = state.spec_of(replica), state.nodes.get(replica.node_id)
    if spec is None or node is None or (spec.security_context is not None and spec.security_context.host_network):
        return False
    return has_address(node, replica) and all(container.image for container in all_containers(spec))


def _opened(state: State, replica: Replica, namespace: str, port: int) -> bool:
    opening = (
        entry_of(state, service)
        for (home, _), service in state.table(Service).items()
        if home == replica.namespace and not {namespace, EVERYBODY}.isdisjoint(service.spec.allow_from)
    )
    return any(
        endpoint.replica_id == replica.id and service.shows(endpoint, port)
        for service in opening
        for endpoint in service.endpoints
    )
