"""Finds the services that a DNS name stands for. The resolver and the proxy share these rules.

web                      a service, or an alias of one or more services
db-0.db                  one replica of a service, by its host name or id
_http._tcp.web           a port of a service

Each is relative to the client's namespace, or is followed by .NAMESPACE and one of `ZONES`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, TypeAlias

from cloudless.core.service import DOMAIN, KUBERNETES_DOMAIN, CatalogueService, ServiceEndpoint
from cloudless.core.spec import Protocol

Labels: TypeAlias = tuple[str, ...]

ZONE: Final = tuple(DOMAIN.split("."))
KUBERNETES_ZONE: Final = tuple(KUBERNETES_DOMAIN.split("."))
ZONES: Final = (ZONE, KUBERNETES_ZONE, ("svc",))
_CHAIN_MAX: Final = 8  # the longest chain of external names


@dataclass(frozen=True, slots=True)
class NameMatch:
    """`services` has several entries only for a shared alias. `replicas`: the replicas that the name selects; empty for
    the whole service. `port`: the name and protocol in an SRV name."""

    services: tuple[CatalogueService, ...]
    replicas: tuple[ServiceEndpoint, ...] = ()
    port: tuple[str, Protocol] | None = None

    @property
    def external_name(self) -> Labels:
        """The CNAME target; empty if the name is not a CNAME."""
        name = self.services[0].external_name
        return tuple(name.split(".")) if name and self.port is None else ()


def zone_of(labels: Labels) -> Labels:
    """The fabric's zone that a name is in; empty: none."""
    return next((zone for zone in ZONES if labels[-len(zone) :] == zone), ())


class Directory:
    """`services` is read at each lookup, but its aliases only once."""

    def __init__(self, services: Mapping[tuple[str, str], CatalogueService]) -> None:
        self._services = services
        self._aliases: defaultdict[tuple[str, str], list[tuple[str, str]]] = defaultdict(list)
        for key in sorted(key for key, service in services.items() if service.aliases):
            for alias in services[key].aliases:
                self._aliases[key[0], alias].append(key)

    def find(self, labels: Labels, client: str) -> NameMatch | None:
        """Looks up a name in a zone, or relative to the namespace `client`. Other namespaces cannot shadow public
        names."""
        if zone := zone_of(labels):
            found = self.qualified(labels[: -len(zone)], client)
            if found is not None or zone != ("svc",):
                return found
        if not client:
            return None
        found = self._within(client, labels, dotted=True)
        return found or (self.qualified(labels, client) if labels[-1:] == (client,) else None)

    def qualified(self, labels: Labels, client: str) -> NameMatch | None:
        """A name that ends with its namespace."""
        return self._within(labels[-1], labels[:-1], dotted=client in ("", labels[-1])) if len(labels) > 1 else None

    def follow(self, found: NameMatch) -> tuple[list[Labels], NameMatch | None]:
        """The chain of CNAME targets, and the final match (None if it is not a service). Raises ValueError for a
        loop."""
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

    def _within(self, namespace: str, labels: Labels, *, dotted: bool) -> NameMatch | None:
        if (len(labels) == 1 or dotted) and (services := self._named(namespace, ".".join(labels))):
            return NameMatch(services)
        if len(labels) == 3 and labels[0].startswith("_") and labels[1] in ("_tcp", "_udp"):
            services = self._named(namespace, labels[2])[:1]
            return NameMatch(services, port=(labels[0][1:], Protocol(labels[1][1:].upper()))) if services else None
        if len(labels) > 1 and (service := self._services.get((namespace, labels[-1]))) is not None:
            host = ".".join(labels[:-1])
            replicas = tuple(each for each in service.endpoints if host and host in (each.replica_id, each.hostname))
            return NameMatch((service,), replicas) if replicas else None
        return None

    def _named(self, namespace: str, name: str) -> tuple[CatalogueService, ...]:
        keys = dict.fromkeys([(namespace, name), *self._aliases.get((namespace, name), ())])
        return tuple(self._services[key] for key in keys if key in self._services)
