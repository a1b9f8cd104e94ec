"""Holds the node's copy of the service catalog, of each address's namespace and of the network policies.

The last version received from the coordinators is stored on disk, for use while none is reachable.
"""

import asyncio
import dataclasses
from collections.abc import Callable, Sequence
from ipaddress import IPv4Network
from pathlib import Path
from typing import Final

from cloudless.agent.network.policies import Policies
from cloudless.agent.state.stored_copy import StoredCopy
from cloudless.api.v1 import service_pb2, session_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.core.service import (
    EVERYBODY,
    CatalogueNode,
    CatalogueReplica,
    CatalogueService,
    ServiceEndpoint,
    is_reachable,
)
from cloudless.core.spec import Metadata
from cloudless.core.syntax.host_names import parse_address
from cloudless.core.syntax.labels import is_dns_label
from cloudless.resources.networkpolicy.matching import admits_anyone
from cloudless.resources.networkpolicy.model import NetworkPolicy, NetworkPolicySpec
from cloudless.resources.service.networks import AppReplicas

_SAVE_INTERVAL_S: Final = 5.0  # batches a rollout's hundreds of changes into one disk write


class CatalogueCache:
    """Caches the service catalog. Event loop only. `changed` is set on every change; its consumer clears it."""

    def __init__(self, path: Path, *, fabric: str, node_id: str = "") -> None:
        self.services: dict[tuple[str, str], CatalogueService] = {}
        self.relayed: dict[tuple[str, str], tuple[ServiceEndpoint, ...]] = {}  # these are not in `services`
        self.nodes: dict[str, CatalogueNode] = {}  # by id; `_listed` and `_peers` together
        self._listed: dict[str, CatalogueNode] = {}
        self._peers: dict[str, CatalogueNode] = {}  # of a partial overlay map
        self.replicas = ""  # the replica network if `nodes` is partial, else empty
        self.policies: dict[tuple[str, str], NetworkPolicy] = {}
        self.isolated = False  # whether the coordinators send `nodes`; older versions do not
        self.network = ""  # the virtual IP range; empty until a coordinator has sent the range
        self.revision = 0
        self.changed = asyncio.Event()
        self.followers: list[Callable[[], None]] = []  # called with each change
        self.told = False  # whether a coordinator has sent the catalog since the agent started
        self._apps: AppReplicas | None = None  # None: not built since the last change
        self._node_id = node_id
        self._stored = StoredCopy(
            path,
            session_pb2.Catalogue,
            self._whole,
            fabric=fabric,
            interval_s=_SAVE_INTERVAL_S,
            not_read="catalogue.not_read",
            not_written="catalogue.not_kept",
        )

    def announce(self) -> None:
        """Signals a change of the catalog, or of the node's view of it."""
        self.changed.set()
        for follower in self.followers:
            follower()

    def load(self) -> None:
        """Loads the saved copy, if any. A corrupt copy is ignored; the next session replaces it."""
        for parts in self._stored.load():
            self._put(parts)

    def take(self, parts: Sequence[session_pb2.Catalogue]) -> None:
        """Applies a full catalog or a delta from a coordinator. A delta older than the current revision comes from a
        closing session, and is ignored."""
        if parts and (parts[0].full or parts[0].revision >= self.revision):
            before = self._vital()
            self.told = True
            self._put(parts)
            self._stored.append(parts, urgent=self._vital() != before)

    def _vital(self) -> object:
        """Returns the state that a power cut must not undo: the policies, the services whose connections wait, and the
        apps and static addresses of this node's replicas."""
        held = {key for key, service in self.services.items() if service.holds_connections}
        return (
            dict(self.policies),
            held,
            {replica.id: replica.app for replica in self._own() if replica.app},
            self.redirects(),
        )

    def _own(self) -> tuple[CatalogueReplica, ...]:
        """Returns this node's replicas in the catalog."""
        return self.nodes[self._node_id].members if self._node_id in self.nodes else ()

    def redirects(self) -> dict[str, dict[str, str]]:
        """Returns, by id of this node's replicas, where each static address routes to; "" if nowhere at present."""
        return {
            replica.id: {
                address: _destination(self.services.get((replica.namespace, name)))
                for address, name in replica.static_addresses.items()
                if is_reachable(address)
            }
            for replica in self._own()
            if replica.static_addresses
        }

    def networks(self) -> set[str]:
        """Returns the fabric's networks: the virtual IP range and the subnets of all nodes. They may overlap."""
        return {self.network, self.replicas, *(subnet for node in self.nodes.values() for subnet in node.subnets)} - {
            ""
        }

    def restrictions(self) -> Policies:
        """Returns the network policies, together with the replicas that they can select."""
        if not self.policies:
            return Policies()
        members = [member for node in self.nodes.values() for member in node.members]
        return Policies(tuple(self.policies.values()), members)

    def apps(self) -> AppReplicas:
        """Returns the index of apps' replicas, which is built on first use and then cached."""
        if self._apps is None:
            members = (member for node in self.nodes.values() for member in node.members)
            self._apps = AppReplicas(self.services.values(), members)
        return self._apps

    def admits_process(self, endpoint: ServiceEndpoint, port: int) -> bool:
        """Returns whether policies leave a TCP port of an endpoint open to clients without an address of their own."""
        if not self.policies or not endpoint.replica_id or endpoint.relayed:  # a coordinator checks each tunnel
            return True
        members = self.nodes[endpoint.node_id].members if endpoint.node_id in self.nodes else ()
        member = next((replica for replica in members if replica.id == endpoint.replica_id), None)
        return member is not None and admits_anyone(self.policies.values(), member, port)

    def _put(self, parts: Sequence[session_pb2.Catalogue]) -> None:
        """Applies the parts of a full catalog or a delta, and announces the change."""
        self._apps = None
        if parts[0].full:
            self.services.clear()
            self.relayed.clear()
            self._listed.clear()
            self.policies.clear()
        if parts[0].full or parts[0].peers_full:
            self._peers.clear()
        for part in parts:
            self.network, self.revision, self.isolated = _network(part.network), part.revision, part.isolated
            for gone in part.removed:
                self.services.pop((gone.namespace, gone.name), None)
                self.relayed.pop((gone.namespace, gone.name), None)
            for gone in part.removed_policies:
                self.policies.pop((gone.namespace, gone.name), None)
            for policy in part.policies:
                metadata, spec = Metadata(policy.name, policy.namespace), from_proto(policy.spec, NetworkPolicySpec)
                self.policies[policy.namespace, policy.name] = NetworkPolicy(metadata, spec)
            for message in part.services:
                service = from_proto(message, CatalogueService)
                self.services[service.key] = _sanitized_service(service)
                self.relayed[service.key] = tuple(endpoint for endpoint in service.endpoints if endpoint.relayed)
                if not self.relayed[service.key]:
                    del self.relayed[service.key]
            _put_nodes(self._listed, part.nodes)
            _put_nodes(self._peers, part.peers)
        self.nodes = self._listed | self._peers
        self.replicas = _network(parts[-1].replicas)
        self.announce()

    async def keep(self) -> None:
        """Saves changes to disk periodically, and once more on exit. Runs until cancelled."""
        await self._stored.keep()

    def _whole(self) -> session_pb2.Catalogue:
        """Returns the cached catalog as one full `Catalogue` message."""
        message = session_pb2.Catalogue(revision=self.revision, full=True, network=self.network, isolated=self.isolated)
        message.replicas = self.replicas
        for key, service in self.services.items():
            whole = dataclasses.replace(service, endpoints=(*service.endpoints, *self.relayed.get(key, ())))
            message.services.append(to_proto(whole, service_pb2.CatalogueService))
        message.nodes.extend(to_proto(node, service_pb2.CatalogueNode) for node in self.nodes.values())
        for (namespace, name), policy in self.policies.items():
            message.policies.add(
                namespace=namespace, name=name, spec=to_proto(policy.spec, service_pb2.NetworkPolicySpec)
            )
        return message


def _put_nodes(nodes: dict[str, CatalogueNode], entries: Sequence[service_pb2.CatalogueNode]) -> None:
    """Stores each entry in `nodes`, and removes the nodes whose entry has no subnets."""
    for entry in entries:
        if entry.subnets:
            nodes[entry.node_id] = _sanitized_node(from_proto(entry, CatalogueNode))
        else:
            nodes.pop(entry.node_id, None)


def _destination(service: CatalogueService | None) -> str:
    """Returns the service's virtual IP, or else its first endpoint's address, or ""."""
    if service is None:
        return ""
    return service.virtual_ip or next((endpoint.address for endpoint in service.endpoints), "")


def _sanitized_service(service: CatalogueService) -> CatalogueService:
    """Returns the service without invalid addresses and namespaces. The coordinators validate them too, but here these
    values become firewall rules."""
    if any(port.node_address and parse_address(port.node_address) is None for port in service.ports):
        closed = (dataclasses.replace(port, node_port=0) if port.node_address else port for port in service.ports)
        service = dataclasses.replace(service, ports=tuple(closed), bound_node_ports=())
    return dataclasses.replace(
        service,
        virtual_ip=service.virtual_ip if is_reachable(service.virtual_ip) else "",
        endpoints=tuple(endpoint for endpoint in service.endpoints if is_reachable(endpoint.address)),
        allow_from=tuple(name for name in service.allow_from if name == EVERYBODY or is_dns_label(name)),
    )


def _sanitized_node(node: CatalogueNode) -> CatalogueNode:
    """Returns the node without invalid addresses, subnets and namespaces."""
    replicas = {
        address: namespace
        for address, namespace in node.replicas.items()
        if is_reachable(address) and is_dns_label(namespace)
    }
    members = tuple(member for member in node.members if not member.address or is_reachable(member.address))
    return dataclasses.replace(node, subnets=tuple(filter(_network, node.subnets)), replicas=replicas, members=members)


def _network(text: str) -> str:
    """Returns the normalized network; empty if it cannot be parsed, as may happen with a newer coordinator."""
    try:
        return str(IPv4Network(text))
    except ValueError:
        return ""
