"""Applies a node's network report: allocates its overlay subnet and stores its endpoints."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import ReportNetwork
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.network.core.subnets import ENDPOINTS_MAX, HOST_NETWORKS_MAX, SUBNETS_MAX, placed
from cloudless.core.model import NodeNetwork, Severity
from cloudless.core.overlay import subnets
from cloudless.core.replacing import replace
from cloudless.errors import InvalidArgument


def report_network(t: Transition, command: ReportNetwork) -> ApplyResult:
    node = t.node(command.node_id)
    _check(command)
    before, network = node.network or NodeNetwork(), placed(t.state, node, command)
    if network == node.network:
        return t.accepted("unchanged", revision=node.revision)
    t.put_node(replace(node, network=network))
    resource = f"node/{node.id}"
    if network.subnets[:1] != before.subnets[:1]:
        t.emit("network.subnet_given", resource, f"its new replicas get addresses of {', '.join(network.subnets[:1])}")
    if network.refused and network.refused != before.refused:
        t.emit("network.subnet_refused", resource, network.refused, severity=Severity.WARNING)
    return t.accepted("updated")


def _check(command: ReportNetwork) -> None:
    """Raises InvalidArgument for malformed or too many endpoints, subnets or host networks."""
    try:
        for endpoint in command.endpoints:
            subnets.parse_endpoint(endpoint)
    except ValueError as error:
        raise InvalidArgument(f"a node's endpoint: {error}", reason="BadEndpoint") from None
    if len(command.endpoints) > ENDPOINTS_MAX or len(command.held) > SUBNETS_MAX:
        raise InvalidArgument("a node has fewer endpoints and subnets than that", reason="BadEndpoint")
    if len(command.host_networks) > HOST_NETWORKS_MAX or not all(map(subnets.is_network, command.host_networks)):
        raise InvalidArgument(f"a host has at most {HOST_NETWORKS_MAX} IPv4 networks", reason="BadEndpoint")


COMMANDS: Final = (CommandType(ReportNetwork, report_network, since=7),)
