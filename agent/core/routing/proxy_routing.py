"""Resolves a name and port that a replica requests from the node's proxy to service endpoints.

A replica may reach the services of its own namespace and those that allow its namespace. Endpoints, weights and
locality are the same as in the kernel's tables.
"""

import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from cloudless.agent.core.routing.backends import targets_of
from cloudless.agent.core.routing.locality import Distance
from cloudless.agent.core.routing.service_names import Directory, NameMatch, zone_of
from cloudless.core.service import EVERYBODY, CatalogueService, ServiceEndpoint, SessionAffinity
from cloudless.core.spec import Protocol
from cloudless.errors import FailedPrecondition, NotFound, PermissionDenied
from cloudless.resources.networkpolicy.matching import denied_by_policy


@dataclass(frozen=True, slots=True)
class Target:
    """Describes an endpoint: a serving replica, or an address outside the fabric, which has no ids."""

    address: str
    port: int
    replica_id: str = ""
    node_id: str = ""
    relayed: bool = False


@dataclass(frozen=True, slots=True)
class Targets:
    """Holds a service's endpoints in round-robin order, as in `Backends.targets`; never empty. `sticky`: each client
    always starts with the same endpoint."""

    service: tuple[str, str]
    turns: tuple[Target, ...]
    sticky: bool = False

    def beginning_with(self, turn: int) -> tuple[Target, ...]:
        """Returns every endpoint once: this turn's endpoint, then the fallbacks."""
        start = turn % len(self.turns)
        return tuple(dict.fromkeys(self.turns[start:] + self.turns[:start]))

    def for_client(self, client: str) -> tuple[Target, ...]:
        return self.beginning_with(zlib.crc32(client.encode()))


@dataclass(eq=False)
class ServiceRouter:
    """Resolves names against `services`, which is keyed by namespace and name and read at each lookup. `admits` returns
    whether network policies leave a TCP port of an endpoint open to processes."""

    services: Mapping[tuple[str, str], CatalogueService]
    distance: Distance
    admits: Callable[[ServiceEndpoint, int], bool] = lambda *_: True
    relayed: Mapping[tuple[str, str], Sequence[ServiceEndpoint]] = field(default_factory=dict)  # by service

    def find(self, namespace: str, host: str, port: int) -> Targets | None:
        """Returns the endpoints of `host` for a replica of `namespace`; None if the name is outside the fabric. Raises
        NotFound (`ServiceMissing`, `PortMissing`), PermissionDenied (`NamespaceKeptOut`, `NetworkPolicyDenied`) and
        FailedPrecondition (`NobodyReady`)."""
        found, _ = self._named(namespace, host.lower().rstrip("."))
        if found is None:
            return None
        services = [self._with_relayed(match) for match in found.services]
        service = next((candidate for candidate in services if candidate.endpoints), services[0])
        own = service.namespace == namespace
        if not own and EVERYBODY not in service.allow_from and namespace not in service.allow_from:
            raise PermissionDenied(
                f"service {service.namespace}/{service.name} does not allow access from namespace {namespace}",
                reason="NamespaceKeptOut",
                remedy=f"add `allowFrom: [{namespace}]` to the service",
            )
        if service.virtual_ip and not found.replicas:
            targets = self._balanced(service, port, own=own)
        else:
            # Direct access to replicas: any port within the client's namespace, else only the service's ports.
            targets = tuple(
                (endpoint.address, port)
                for endpoint in found.replicas or service.endpoints
                if own or service.shows(endpoint, port)
            )
        if not targets:
            raise FailedPrecondition(
                f"port {port} of {service.namespace}/{service.name} has no ready endpoints",
                reason="NobodyReady",
                remedy=f"cloudlessctl -n {service.namespace} describe service {service.name}",
            )
        by_address = {endpoint.address: endpoint for endpoint in service.endpoints}
        ends = ((by_address[address], target) for address, target in targets)
        turns = tuple(
            Target(end.address, target, end.replica_id, end.node_id, end.relayed)
            for end, target in ends
            if self.admits(end, target)
        )
        if not turns:
            raise denied_by_policy(service.namespace, f"service {service.namespace}/{service.name}", port)
        return Targets(service.key, turns, service.session_affinity is SessionAffinity.CLIENT_IP)

    def _with_relayed(self, service: CatalogueService) -> CatalogueService:
        """Returns the service with its relayed endpoints added. Targets are told apart by address, so their ids stand
        for one."""
        more = tuple(replace(endpoint, address=endpoint.replica_id) for endpoint in self.relayed.get(service.key, ()))
        return replace(service, endpoints=(*service.endpoints, *more)) if more else service

    def sleeping(self, namespace: str, host: str) -> tuple[str, str] | None:
        """Returns the key of the service at `host` if its connections must wait and `namespace` may use it, else
        None."""
        found, _ = self._named(namespace, host.lower().rstrip("."))
        for service in found.services if found else ():
            if service.holds_connections and {EVERYBODY, namespace} & {service.namespace, *service.allow_from}:
                return service.key
        return None

    def outside(self, namespace: str, host: str) -> str:
        """Returns the name to look up for a host that `find` does not know: the host itself, or its external name."""
        plain = host.lower().rstrip(".")
        name = self._named(namespace, plain)[1]
        return host if name == plain else name

    def _balanced(self, service: CatalogueService, port: int, *, own: bool) -> tuple[tuple[str, int], ...]:
        """Returns the round-robin targets of a TCP port of the service. Raises NotFound (PortMissing)."""
        for at, listed in enumerate(service.ports):
            if listed.port == port and not listed.node_only and (listed.protocol or Protocol.TCP) is Protocol.TCP:
                return targets_of(service, at, self.distance)
        if service.all_ports and own:
            return tuple((address, port) for address, _ in targets_of(service, None, self.distance))
        known = ", ".join(
            str(listed.port) for listed in service.ports if (listed.protocol or Protocol.TCP) is Protocol.TCP
        )
        raise NotFound(
            f"service {service.namespace}/{service.name} has no TCP port {port}",
            reason="PortMissing",
            remedy=f"it has {known}" if known else "",
        )

    def _named(self, namespace: str, host: str) -> tuple[NameMatch | None, str]:
        """Resolves a name or virtual IP, following external names. Returns the match (None for a host outside the
        fabric) and the final name."""
        labels, directory = tuple(host.split(".")), Directory(self.services)
        found = directory.find(labels, namespace)
        if found is None and len(labels) == 2:
            found = directory.qualified(labels, namespace)
        if found is None and (
            owner := next((service for service in self.services.values() if service.virtual_ip == host), None)
        ):
            found = NameMatch((owner,))
        if found is not None:
            try:
                chain, found = directory.follow(found)
            except ValueError as error:
                raise NotFound(f"cannot resolve {host}: {error}", reason="ServiceMissing") from None
            labels = chain[-1] if chain else labels
        if (zone := zone_of(labels)) and (found is None or found.port is not None):
            home = (namespace, *labels[: -len(zone)])[-1]
            raise NotFound(
                f"no service matches {host}", reason="ServiceMissing", remedy=f"cloudlessctl -n {home} get services"
            )
        return found, ".".join(labels)
