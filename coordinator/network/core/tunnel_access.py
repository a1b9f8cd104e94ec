"""Authorizes tunnels through a coordinator: a node may reach the replicas that its own replicas may reach.

For a replica on the host network, only its declared ports are allowed. Otherwise the tunnel would expose every listener
on the device, including those on loopback. A node may also reach the relayed endpoints of a service that it publishes.
"""

from collections.abc import Iterator

from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.address_owners import has_address
from cloudless.coordinator.network.core.endpoints import endpoints_of, entrances_of, entry_of, has_loopback
from cloudless.coordinator.network.core.ping_targets import tcp_ports
from cloudless.coordinator.network.core.policies import admits_process, admits_replica
from cloudless.coordinator.network.core.served import is_ingress_node
from cloudless.core.containers import relayed
from cloudless.core.model import Replica
from cloudless.core.service import EVERYBODY, Service
from cloudless.core.spec import all_containers
from cloudless.errors import NotFound, PermissionDenied
from cloudless.resources.ingress.matching import port_index, routes_of
from cloudless.resources.ingress.model import Ingress
from cloudless.resources.networkpolicy.matching import denied_by_policy


def admit(state: State, node_id: str, *, namespace: str, replica_id: str, port: int, client_id: str = "") -> Replica:
    """Returns the target replica if a replica of `namespace` on the node may reach it. `client_id`: that
    replica, if it has an address. Raises NotFound
    (`ReplicaNotFound`) and PermissionDenied (`NamespaceNotHere`, `NamespaceKeptOut`, `PortNotDeclared`,
    `NetworkPolicyDenied`)."""
    if not any(local.namespace == namespace and not local.stopping for local in state.replicas_on(node_id)):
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
    known = _has_own_network(state, replica) or port in tcp_ports(state.spec_of(replica))
    if not known and not (has_loopback(replica) and _opened(state, replica, namespace, port)):
        raise PermissionDenied(
            f"replica {replica_id} uses the host network and does not declare TCP port {port}",
            reason="PortNotDeclared",
            remedy=f"add containerPort: {port} to the workload {replica.workload}, if it listens there",
        )
    if client_id:
        client = state.replicas.get(client_id)
        if client is None or (client.node_id, client.namespace) != (node_id, namespace):
            raise PermissionDenied(f"replica {client_id} does not run on node {node_id}", reason="NamespaceNotHere")
        if not admits_replica(state, client=client, server=replica, port=port):
            what = f"a network policy closes port {port} of replica {replica_id} to replica {client_id}"
            raise PermissionDenied(what, reason="NetworkPolicyDenied")
    elif _is_filtered(state, replica) and not admits_process(state, replica, port):
        raise denied_by_policy(replica.namespace, f"replica {replica_id}", port)
    return replica


def admit_published(state: State, node_id: str, *, namespace: str, service: str, replica_id: str, port: int) -> Replica:
    """Returns the relayed target replica if the node's ingress or node port may reach it. Raises NotFound
    (`ReplicaNotFound`) and PermissionDenied (`NotPublished`, `NetworkPolicyDenied`)."""
    found = state.table(Service).get((namespace, service))
    endpoints = endpoints_of(state, found) if found is not None else ()
    endpoint = next(
        (candidate for candidate in endpoints if candidate.relayed and candidate.replica_id == replica_id), None
    )
    if found is None or endpoint is None:
        raise NotFound(f"replica {replica_id} is no relayed endpoint of service {service}", reason="ReplicaNotFound")
    if not port or port not in (endpoint.ports[at] for at in _published(state, node_id, found)):
        what = f"node {node_id} has no ingress route or node port for port {port} of service {namespace}/{service}"
        raise PermissionDenied(what, reason="NotPublished")
    if not admits_process(state, replica := state.replicas[replica_id], port):
        raise denied_by_policy(namespace, f"replica {replica_id}", port)
    return replica


def _published(state: State, node_id: str, service: Service) -> Iterator[int]:
    """Yields the indexes of the service's ports that the node publishes."""
    if (entrances := entrances_of(state, service)) is None or node_id in entrances:
        yield from (at for at, port in enumerate(service.ports) if port.node_port)
    node = state.nodes.get(node_id)
    for (namespace, _), ingress in state.table(Ingress).items() if node and is_ingress_node(node) else ():
        for route in routes_of(ingress.spec) if namespace == service.metadata.namespace else ():
            if route.service == service.metadata.name and (at := port_index(service.ports, route.port)) is not None:
                yield at


def _is_filtered(state: State, replica: Replica) -> bool:
    """Returns whether network policies can apply to the replica: it has its own network, or is relayed."""
    return _has_own_network(state, replica) or replica.status.runtime in relayed.RUNTIMES


def _has_own_network(state: State, replica: Replica) -> bool:
    """Returns whether the replica has its own address, runs only images and is off the host's network."""
    spec, node = state.spec_of(replica), state.nodes.get(replica.node_id)
    if spec is None or node is None or (spec.security_context is not None and spec.security_context.host_network):
        return False
    return has_address(node, replica) and all(container.image for container in all_containers(spec))


def _opened(state: State, replica: Replica, namespace: str, port: int) -> bool:
    """Returns whether a service that is open to `namespace` exposes this port of the replica."""
    opening = (
        entry_of(state, service)
        for (home, _), service in state.table(Service).items()
        if home == replica.namespace and not {namespace, EVERYBODY}.isdisjoint((home, *service.spec.allow_from))
    )
    return any(
        endpoint.replica_id == replica.id and service.shows(endpoint, port)
        for service in opening
        for endpoint in service.endpoints
    )
