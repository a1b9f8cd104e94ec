"""Builds the table that gateways serve. Pure. It includes expired devices: gateways apply the expiry themselves."""

import functools

from cloudless.api.v1 import access_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.served import served
from cloudless.coordinator.network.devices.state import reaches
from cloudless.core.service import Service
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP
from cloudless.resources.access.model import AccessDevice
from cloudless.resources.ingress.model import Ingress


def build(state: State, network: str) -> pb.AccessTable:
    """Returns the table of every device that still reaches something, with its namespaces and apps."""
    table = pb.AccessTable(network=network, hosts=_hosts(state))
    parts_of = functools.cache(functools.partial(_parts_of, state))
    for _, device in sorted(state.table(AccessDevice).items()):
        if reach := reaches(state, device):
            peer = table.peers.add(
                public_key=device.public_key,
                address=device.address,
                namespaces=[grant for grant in reach if "/" not in grant],
                expires_at_ms=device.expires_at_ms,
            )
            for app in (grant for grant in reach if "/" in grant):
                peer.MergeFrom(parts_of(app))
    return table


def _parts_of(state: State, app: str) -> pb.AccessPeer:
    """Returns an app's services, its ingresses, and the hosts of those and of other routes to its services."""
    namespace, _, name = app.partition("/")

    def is_own(metadata: Metadata) -> bool:
        return metadata.namespace == namespace and metadata.labels.get(APP) == name

    services = {service.metadata.name for service in state.table(Service).values() if is_own(service.metadata)}
    nearby = [ingress for ingress in state.table(Ingress).values() if ingress.metadata.namespace == namespace]
    rules = (
        rule
        for ingress in nearby
        for rule in ingress.spec.rules
        if is_own(ingress.metadata) or rule.service in services
    )
    return pb.AccessPeer(
        services=sorted(f"{namespace}/{service}" for service in services),
        ingresses=sorted(f"{namespace}/{ingress.metadata.name}" for ingress in nearby if is_own(ingress.metadata)),
        hosts=sorted({rule.host for rule in rules if rule.host}),
    )


def _hosts(state: State) -> dict[str, str]:
    """Maps each private host to its namespace, and each public host under a private wildcard to ""."""
    rules = [(rule.host, ingress) for _, ingress in served(state) for rule in ingress.spec.rules if rule.host]
    private = {host: ingress.metadata.namespace for host, ingress in rules if ingress.spec.private}
    return {host: "" for host, _ in rules if f"*.{host.partition('.')[2]}" in private} | private
