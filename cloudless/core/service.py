"""Defines services as immutable domain objects: a stable name and virtual IP for a changing set of replicas.

The classes mirror `proto/cloudless/api/v1/service.proto` field for field. docs/services.md describes their behaviour.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping
from enum import StrEnum
from ipaddress import IPv4Address
from typing import Annotated, Final

from cloudless.core.fields import quantity
from cloudless.core.model import ReplicaPhase
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since
from cloudless.core.sleep import ServiceSleep, SleepPhase
from cloudless.core.spec import ContainerPort, Metadata, Protocol

DOMAIN: Final = "svc.cloudless"  # a service is NAME.NAMESPACE.svc.cloudless
KUBERNETES_DOMAIN: Final = "svc.cluster.local"  # serves the same names as DOMAIN
EVERYBODY: Final = "*"  # the wildcard in `allow_from`
IPV4, IPV6 = IP_FAMILIES = "IPv4", "IPv6"
# A replica in one of these phases is an endpoint of a service with `publish_not_ready`, once it has an address.
UNREADY_PHASES: Final = frozenset({ReplicaPhase.PREPARING, ReplicaPhase.STARTING, ReplicaPhase.RUNNING})
WILDCARDS: Final = ("0.0.0.0", "::")  # noqa: S104 (values of `node_address`)


def is_reachable(address: str) -> bool:
    """Returns whether this is an IPv4 address that a node may send to. The addresses that a node reports end up in the
    firewall rules of all other nodes, so no other text may pass."""
    try:
        ip = IPv4Address(address)
    except ValueError:
        return False
    return not (ip.is_loopback or ip.is_multicast or ip.is_unspecified or ip.is_link_local or ip.is_reserved)


def addresses_overlap(one: str, other: str) -> bool:
    """Returns whether two node addresses of one port conflict. Empty is every address; 0.0.0.0 and :: are a whole
    family."""
    if not one or not other or one == other:
        return True
    return (":" in one) == (":" in other) and (one in WILDCARDS or other in WILDCARDS)


class SessionAffinity(StrEnum):
    """Lists the kinds of session affinity. Values are as spelled in the manifest; names match the proto enum."""

    NONE = "None"
    CLIENT_IP = "ClientIP"


@quick_frozen
class ServicePort:
    """`port` is the service's, `target_port` the replica's: a number, or the name of a container's port. `node_port`: a
    port on the nodes that also forwards here; 0: none."""

    name: str = ""
    port: int = 0
    target_port: str = quantity("port", key="targetPort", default="")
    protocol: Protocol | None = None
    node_port: int = 0
    auto_node_port: bool = False
    node_address: str = ""
    node_only: bool = False

    @property
    def is_published(self) -> bool:
        return bool(self.node_port or self.auto_node_port)


@quick_frozen
class ServiceBackend:
    """Exactly one of `workload` and `selector` selects replicas, or `addresses` lists endpoints outside the fabric.
    `weight`: this backend's share of the connections, relative to the other backends; 0: it gets none."""

    workload: str = ""
    selector: Mapping[str, str] = dataclasses.field(default_factory=dict)
    weight: int | None = None
    addresses: tuple[str, ...] = ()


@quick_frozen
class AppNetwork:
    """Describes a network of a Compose app. `aliases`: the service's names for the other apps on it."""

    name: str = ""
    aliases: tuple[str, ...] = ()
    namespaces: tuple[str, ...] = ()
    external: bool = False
    named: bool = False


@quick_frozen
class ServiceInApp:
    """Holds a service's names and networks within a Compose app. `aliases` resolve only in the service's app. There,
    `reserved` names never resolve to a service outside it."""

    aliases: tuple[str, ...] = ()
    reserved: tuple[str, ...] = ()
    networks: tuple[AppNetwork, ...] = ()


@quick_frozen
class ServiceSpec:
    """Exactly one of `selector`, `workload` and `backends` selects the replicas, always in the service's namespace.

    `headless`: no virtual IP; the name resolves to the replicas' addresses. `allow_from`: other namespaces whose
    replicas may connect to the ports; `EVERYBODY` for all. `prefer_close`: prefer ready replicas on the client's node,
    then in its zone, then in its region. `node_selector`: the labels of the nodes that open the `node_port`s; empty:
    all nodes. `ip_families`: the address families that its names resolve to; empty: only `IPV4`.
    """

    selector: Mapping[str, str] = dataclasses.field(default_factory=dict)
    workload: str = ""
    ports: tuple[ServicePort, ...] = ()
    session_affinity: SessionAffinity | None = None
    headless: bool = False
    allow_from: tuple[str, ...] = ()
    backends: tuple[ServiceBackend, ...] = ()
    prefer_close: bool = False
    node_selector: Mapping[str, str] = dataclasses.field(default_factory=dict)
    ip_families: tuple[str, ...] = ()
    aliases: tuple[str, ...] = ()
    all_ports: bool = False
    publish_not_ready: bool = False
    external_name: str = ""
    in_app: Annotated[ServiceInApp | None, Since(17)] = None

    @property
    def parts(self) -> tuple[ServiceBackend, ...]:
        """Returns the backends. A service with `selector` or `workload` has one implicit backend."""
        return self.backends or (ServiceBackend(self.workload, self.selector),)

    @property
    def has_virtual_ip(self) -> bool:
        return not self.headless and not self.external_name


@quick_frozen
class Service:
    """Describes a service. `virtual_ip` is allocated at creation and never changes; empty for a headless service."""

    metadata: Metadata = Metadata()
    spec: ServiceSpec = ServiceSpec()
    virtual_ip: str = ""
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    node_ports: tuple[int, ...] = ()  # the effective node port of each spec port; empty if none is allocated

    @property
    def ports(self) -> tuple[ServicePort, ...]:
        """Returns the ports of the spec, with the node ports that are in effect."""
        if not self.node_ports:
            return self.spec.ports
        pairs = zip(self.spec.ports, self.node_ports, strict=True)
        return tuple(dataclasses.replace(port, node_port=number) for port, number in pairs)


@quick_frozen
class ServiceEndpoint:
    """A ready replica, or an address outside of the fabric, which has no ids. `ports`: the replica's port for each
    service port, in order; 0: it has no port of that name. `backend`: its index in the service's `parts`."""

    replica_id: str = ""
    node_id: str = ""
    zone: str = ""
    address: str = ""
    ports: tuple[int, ...] = ()
    backend: int = 0
    hostname: str = ""  # its DNS label under the service's name, in addition to the replica's id
    not_ready: bool = False  # listed only because of `publish_not_ready`
    relayed: bool = False  # see `cloudless.core.containers.relayed`; it has no address, so older agents ignore it


@quick_frozen
class CatalogueService:
    """Describes a service as nodes see it. `weights`: its backends' weights; empty for a single backend. `entrances`:
    the ids of the nodes that open its node ports; empty: all nodes."""

    namespace: str = ""
    name: str = ""
    virtual_ip: str = ""
    ports: tuple[ServicePort, ...] = ()
    session_affinity: SessionAffinity | None = None
    endpoints: tuple[ServiceEndpoint, ...] = ()
    allow_from: tuple[str, ...] = ()
    weights: tuple[int, ...] = ()
    prefer_close: bool = False
    entrances: tuple[str, ...] = ()
    ip_families: tuple[str, ...] = ()
    aliases: tuple[str, ...] = ()  # in lower case
    all_ports: bool = False
    publish_not_ready: bool = False
    external_name: str = ""
    # The node port of each port with a `node_address`. Older agents would open a `node_port` on every address.
    bound_node_ports: tuple[int, ...] = ()
    app: str = ""  # only of a Compose app
    compose_project: str = ""  # as the name of an app
    compose_service: str = ""
    in_app: ServiceInApp | None = None
    sleep: ServiceSleep | None = None  # None: its workloads never sleep

    @property
    def holds_connections(self) -> bool:
        """Returns whether new connections must wait, because the service's workloads are not awake."""
        return self.sleep is not None and self.sleep.phase is not SleepPhase.AWAKE

    @property
    def key(self) -> tuple[str, str]:
        return self.namespace, self.name

    def node_ports(self) -> Iterator[int]:
        """Yields the node port of each port; 0 if it has none."""
        bound = self.bound_node_ports
        return (port.node_port or (bound[at] if at < len(bound) else 0) for at, port in enumerate(self.ports))

    def shows(self, endpoint: ServiceEndpoint, port: int) -> bool:
        """Returns whether the service forwards to this TCP port of the endpoint."""
        return port > 0 and any(
            target == port and not listed.node_only and (listed.protocol or Protocol.TCP) is Protocol.TCP
            for listed, target in zip(self.ports, endpoint.ports, strict=False)
        )


@quick_frozen
class CatalogueReplica:
    """Describes a replica as policies and apps see it. It has only the labels and named ports that a policy refers
    to."""

    id: str = ""
    namespace: str = ""
    address: str = ""  # empty: the replica has no address yet
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    ports: tuple[ContainerPort, ...] = ()
    app: str = ""  # only of a Compose app
    compose_service: str = ""  # only with `app`
    static_addresses: Mapping[str, str] = dataclasses.field(default_factory=dict)  # the service that it reaches at each


@quick_frozen
class CatalogueNode:
    """Describes a node's location and addresses. `replicas` maps each address to its namespace. Empty `subnets` means
    that the node was removed."""

    node_id: str = ""
    subnets: tuple[str, ...] = ()
    replicas: Mapping[str, str] = dataclasses.field(default_factory=dict)
    region: str = ""
    zone: str = ""
    members: tuple[CatalogueReplica, ...] = ()  # without network policies, only those in apps or with static addresses
