"""Decides which services of Compose apps share a network, for coordinators and agents alike.

A replica is on the networks of the Service that has its workload's app and Compose service. The workload's template
says nothing of them, so a change of networks, or the adoption of a project, restarts nothing.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final

from cloudless.core.service import EVERYBODY, AppNetwork, CatalogueReplica, CatalogueService, is_reachable
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP, COMPOSE_ADDRESSES, COMPOSE_SERVICE, is_dns_label

FEATURE: Final = "containerd.app-networks"  # of a node that keeps apps apart, and redirects static addresses
STATIC_ADDRESSES_MAX: Final = 256


def app_of(metadata: Metadata) -> str:
    """Returns the Compose app of a workload or Service, or "" if it has none."""
    return metadata.labels.get(APP, "") if COMPOSE_SERVICE in metadata.labels else ""


def static_addresses_of(metadata: Metadata) -> dict[str, str]:
    """Returns, by static address, the Service that a workload's replicas reach there. Only the client's own workload
    states this, so no other resource can divert its traffic. Malformed entries are skipped."""
    entries = (entry.partition("=") for entry in metadata.annotations.get(COMPOSE_ADDRESSES, "").split())
    listed = islice(entries, STATIC_ADDRESSES_MAX)
    return {address: name for address, _, name in listed if is_reachable(address) and is_dns_label(name)}


def has_compose_network(metadata: Metadata) -> bool:
    """Returns whether a workload relies on `FEATURE`, in which case its replicas are in the catalog."""
    return bool(app_of(metadata)) or COMPOSE_ADDRESSES in metadata.annotations


def are_joined(namespace: str, network: AppNetwork, other_namespace: str, other: AppNetwork) -> bool:
    """Returns whether two services' networks are the same one. Across namespaces, each must list the other's."""
    return network.name == other.name and (
        namespace == other_namespace or (_admits(network, other_namespace) and _admits(other, namespace))
    )


def _admits(network: AppNetwork, namespace: str) -> bool:
    """Returns whether the network lists the namespace, or is open to all namespaces."""
    return namespace in network.namespaces or EVERYBODY in network.namespaces


class AppReplicas:
    """Indexes the replicas of Compose apps in a catalog, and their networks."""

    def __init__(self, services: Iterable[CatalogueService] = (), replicas: Iterable[CatalogueReplica] = ()) -> None:
        self.by_id = {replica.id: replica for replica in replicas if replica.app}
        self._networks = {
            (service.namespace, service.app, service.compose_service): service.in_app.networks
            for service in services
            if service.in_app is not None
        }

    def networks_of(self, replica: CatalogueReplica) -> tuple[AppNetwork, ...]:
        return self._networks.get((replica.namespace, replica.app, replica.compose_service), ())
