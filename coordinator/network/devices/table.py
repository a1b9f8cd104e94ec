"""Builds the table that gateways serve. Pure. It includes expired devices: gateways apply the expiry themselves."""

from __future__ import annotations

from cloudless.api.v1 import access_pb2 as pb
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.devices.state import reaches
from cloudless.resources.access.model import AccessDevice
from cloudless.resources.ingress.model import Ingress


def build(state: State, network: str) -> pb.AccessTable:
    table = pb.AccessTable(network=network, hosts=_hosts(state))
    for _, device in sorted(state.table(AccessDevice).items()):
        if namespaces := reaches(state, device):
            table.peers.add(
                public_key=device.public_key,
                address=device.address,
                namespaces=namespaces,
                expires_at_ms=device.expires_at_ms,
            )
    return table


def _hosts(state: State) -> dict[str, str]:
    rules = [(rule.host, each) for each in state.table(Ingress).values() for rule in each.spec.rules if rule.host]
    private = {host: ingress.metadata.namespace for host, ingress in rules if ingress.spec.private}
    return {host: "" for host, _ in rules if f"*.{host.partition('.')[2]}" in private} | private
