"""Finds the services that a DNS name stands for. The resolver and the proxy share these rules.

web                      a service, or an alias of one or more services
db-0.db                  one replica of a service, by its host name or id
_http._tcp.web           a port of a service

Each is relative to the client's namespace, or is followed by .NAMESPACE and one of `ZONES`.

In its own namespace, a replica of a Compose app sees only some services; see `_AppNames`.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from cloudless.core.service import (
    DOMAIN,
    KUBERNETES_DOMAIN,
    AppNetwork,
    CatalogueReplica,
    CatalogueService,
    ServiceEndpoint,
)
from cloudless.core.spec import Protocol
from cloudless.resources.service.networks import AppReplicas, are_joined

type Labels = tuple[str, ...]

ZONE: Final = tuple(DOMAIN.split("."))
KUBERNETES_ZONE: Final = tuple(KUBERNETES_DOMAIN.split("."))
ZONES: Final = (ZONE, KUBERNETES_ZONE, ("svc",))
_CHAIN_MAX: Final = 8  # the longest chain of external names


@dataclass(frozen=True, slots=True)
class NameMatch:
    """Holds what a name stands for. `services` has several entries only for a shared alias. `replicas`: the replicas
    that the name selects; empty for the whole service. `port`: the name and protocol in an SRV name."""

    services: tuple[CatalogueService, ...]
    replicas: tuple[ServiceEndpoint, ...] = ()
    port: tuple[str, Protocol] | None = None

    @property
    def external_name(self) -> Labels:
        """Returns the CNAME target; empty if the name is not a CNAME."""
        name = self.services[0].external_name
        return tuple(name.split(".")) if name and self.port is None else ()


def zone_of(labels: Labels) -> Labels:
    """Returns the fabric's zone that a name is in; empty if there is none."""
    return next((zone for zone in ZONES if labels[-len(zone) :] == zone), ())


class _AppNames:
    """Indexes the names that the replicas of Compose apps resolve."""

    def __init__(self, services: Iterable[CatalogueService]) -> None:
        """Indexes the Compose services by their names and aliases, per app and per network."""
        services = sorted((service for service in services if service.compose_service), key=lambda service: service.key)
        self._replicas = AppReplicas(services)
        self._own: dict[tuple[str, str], dict[str, tuple[CatalogueService, ...]]] = {}  # by namespace and app
        self._on: defaultdict[tuple[str, str], list[tuple[CatalogueService, AppNetwork]]] = defaultdict(list)
        for service in services:
            # A project's service that its app has not adopted yet counts as the app's.
            own = self._own.setdefault((service.namespace, service.app or service.compose_project), {})
            in_app = service.in_app if service.app else None
            for name in {*map(str.lower, in_app.aliases)} if in_app else {service.name, *service.aliases}:
                own[name] = (*own.get(name, ()), service)
            for network in in_app.networks if in_app else ():
                for name in {service.name, *map(str.lower, network.aliases)}:
                    self._on[network.name, name].append((service, network))
        for service in services:
            own = self._own[service.namespace, service.app or service.compose_project]
            for name in service.in_app.reserved if service.in_app else ():
                own.setdefault(name.lower(), ())
            own.setdefault(service.name, (service,))

    def find(
        self, client: CatalogueReplica, name: str, in_namespace: tuple[CatalogueService, ...]
    ) -> tuple[CatalogueService, ...]:
        """Returns the services of this name from the first scope that has it: the client's app, the apps of its
        namespace on its networks, the services of `in_namespace` outside of apps, and the apps of other namespaces on
        its networks."""
        own = self._own.get((client.namespace, client.app))
        if own is None or name in own:  # None: the app's names are unknown, so any name may be one of them
            return (own or {}).get(name, ())
        networks = self._replicas.networks_of(client)
        peers = {
            service.key: service
            for network in networks
            for service, theirs in self._on.get((network.name, name), ())
            if are_joined(client.namespace, network, service.namespace, theirs)
        }
        # The networks of a project that is no app are not recorded, so it counts as a member of each shared one.
        is_open = any(network.external or network.named for network in networks)
        return (
            tuple(service for service in peers.values() if service.namespace == client.namespace)
            or tuple(
                service for service in in_namespace if not service.app and (is_open or not service.compose_service)
            )
            or tuple(peers.values())
        )


class Directory:
    """Looks up services by DNS name. `services` is read at each lookup, but its aliases only once."""

    def __init__(self, services: Mapping[tuple[str, str], CatalogueService]) -> None:
        self._services = services
        self._aliases: defaultdict[tuple[str, str], list[tuple[str, str]]] = defaultdict(list)
        for key in sorted(key for key, service in services.items() if service.aliases):
            for alias in services[key].aliases:
                self._aliases[key[0], alias].append(key)

    @cached_property
    def _apps(self) -> _AppNames:
        return _AppNames(self._services.values())

    def find(self, labels: Labels, client: str, in_app: CatalogueReplica | None = None) -> NameMatch | None:
        """Looks up a name in a zone, or relative to the namespace `client`. Other namespaces cannot shadow public
        names, except over a shared network. `in_app` is the client, if it is a replica of a Compose app."""
        if zone := zone_of(labels):
            found = self.qualified(labels[: -len(zone)], client, in_app)
            if found is not None or zone != ("svc",):
                return found
        if not client:
            return None
        found = self._within(client, labels, in_app, dotted=True)
        return found or (self.qualified(labels, client, in_app) if labels[-1:] == (client,) else None)

    def qualified(self, labels: Labels, client: str, in_app: CatalogueReplica | None = None) -> NameMatch | None:
        """Looks up a name that ends with its namespace."""
        if len(labels) < 2:
            return None
        in_app = in_app if labels[-1] == client else None
        return self._within(labels[-1], labels[:-1], in_app, dotted=client in ("", labels[-1]))

    def follow(self, found: NameMatch) -> tuple[list[Labels], NameMatch | None]:
        """Returns the chain of CNAME targets, and the final match (None if it is not a service). Raises ValueError for
        a loop."""
        chain: list[Labels] = []
        last: NameMatch | None = found
        while last is not None and (target := last.external_name):
            if len(chain) == _CHAIN_MAX:
                raise ValueError("the external names form a loop")
            chain.append(target)
            following = self.find(target, last.services[0].namespace)
            # A service `db` with the external name `db` refers to the machine of that name, not to itself.
            last = None if following == last and not zone_of(target) else following
        return chain, last

    def _within(
        self, namespace: str, labels: Labels, in_app: CatalogueReplica | None, *, dotted: bool
    ) -> NameMatch | None:
        """Looks up a service, port or replica name in one namespace. `dotted`: a service's name may have several
        labels."""
        if (len(labels) == 1 or dotted) and (services := self._named(namespace, ".".join(labels), in_app)):
            return NameMatch(services)
        if len(labels) == 3 and labels[0].startswith("_") and labels[1] in ("_tcp", "_udp"):
            services = self._named(namespace, labels[2], in_app)[:1]
            return NameMatch(services, port=(labels[0][1:], Protocol(labels[1][1:].upper()))) if services else None
        host = ".".join(labels[:-1])
        for service in self._named(namespace, labels[-1], in_app) if host else ():
            replicas = tuple(
                endpoint for endpoint in service.endpoints if host in (endpoint.replica_id, endpoint.hostname)
            )
            if replicas and (in_app is not None or service.name == labels[-1]):
                return NameMatch((service,), replicas)
        return None

    def _named(self, namespace: str, name: str, in_app: CatalogueReplica | None) -> tuple[CatalogueService, ...]:
        """Returns the services with this name or alias in the namespace, or those that the replica `in_app` sees."""
        keys = dict.fromkeys([(namespace, name), *self._aliases.get((namespace, name), ())])
        found = tuple(self._services[key] for key in keys if key in self._services)
        return found if in_app is None else self._apps.find(in_app, name, found)
