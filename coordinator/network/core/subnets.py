"""Assigns overlay subnets to nodes, and checks the subnets that nodes request."""

import contextlib
from collections.abc import Sequence
from functools import partial
from ipaddress import ip_address
from typing import Final
from urllib.parse import unquote

from cloudless.api.v1 import session_pb2
from cloudless.coordinator.core.commands import ReportNetwork
from cloudless.coordinator.core.state import State
from cloudless.core.model import Node, NodeNetwork
from cloudless.core.overlay import subnets

ENDPOINTS_MAX: Final = 16
HOST_NETWORKS_MAX: Final = 64
_REPORTED_MAX: Final = 256
SUBNETS_MAX: Final = 8
_SUBNET_LENGTH_MAX: Final = 32  # longer than any IPv4 CIDR; bounds node input that goes into the log


def report(
    state: State,
    node_id: str,
    reported: session_pb2.NodeEndpoints,
    *,
    replicas: str,
    seen: str,
    own_subnets: Sequence[str] = (),
) -> ReportNetwork:
    """Builds the command for a node's network report.

    `seen` is the session's peer address in gRPC's format (`ipv4:192.0.2.7:40000`); behind a NAT, it is the only address
    at which peers may reach the node. Invalid addresses are dropped. So is a new subnet outside both `replicas` and
    `own_subnets`, because all other nodes would route its traffic to this node.
    """
    found: dict[str, None] = {}
    inside = (subnets.endpoint(text, reported.port) for text in (*reported.addresses, host_of_peer(seen)))
    for text in (*reported.outside, *inside):
        with contextlib.suppress(ValueError):
            host, port = subnets.parse_endpoint(text)
            address = ip_address(host)
            if not (address.is_loopback or address.is_unspecified or address.is_link_local or address.is_multicast):
                found[subnets.endpoint(host, port)] = None
    endpoints = tuple(found)[:ENDPOINTS_MAX] if 0 < reported.port <= 65535 else ()
    held = tuple(subnet[:_SUBNET_LENGTH_MAX] for subnet in reported.held[:SUBNETS_MAX])
    relays = reported.relays and bool(endpoints)
    subnet = reported.subnet[:_SUBNET_LENGTH_MAX]
    node = state.nodes.get(node_id)
    had = node.network.subnets if node is not None and node.network is not None else ()
    refused = _outside(had, subnet, (replicas, *own_subnets)) or _excess(had, subnet, held)
    if refused:
        subnet = ""
    valid = filter(subnets.is_network, reported.host_networks[:_REPORTED_MAX])
    of_host = tuple(network for network in valid if subnets.overlaps(network, (replicas, *had)))[:HOST_NETWORKS_MAX]
    return ReportNetwork(node_id, replicas, subnet, held, endpoints, relays, refused, of_host)


def _outside(had: Sequence[str], subnet: str, networks: Sequence[str]) -> str:
    """Returns why this subnet is outside the allowed networks, or "" if it is allowed or `placed` rejects it anyway."""
    if not subnets.blocks(subnet) or subnet in had or subnets.lies_in(subnet, networks):
        return ""
    return (
        f"{subnet} is outside of {' and '.join(networks)}: change runtime.subnet of the agent, or list its network in"
        " network.own_subnets of the coordinators"
    )


def _excess(had: Sequence[str], subnet: str, held: Sequence[str]) -> str:
    """Returns why the node cannot have this subnet in addition to those it still uses, or "" if it can. A node's
    subnets together may not exceed the largest single subnet, or a few nodes could take the fabric's whole network."""
    kept = [old for old in had if old != subnet and old in held]
    if not subnet or subnet in had or sum(len(subnets.blocks(cidr)) for cidr in (subnet, *kept)) <= subnets.BLOCKS_MAX:
        return ""
    return (
        f"{subnet} is too much beside {' and '.join(kept)}, which its replicas still use: a node has addresses for no"
        f" more than a /{subnets.WIDEST_PREFIX}; it is given once those replicas are gone"
    )


def host_of_peer(peer: str) -> str:
    """Returns the IP address in a gRPC peer string, or "" if the peer is neither IPv4 nor IPv6."""
    kind, _, rest = unquote(peer).partition(":")
    return rest.rpartition(":")[0].strip("[]") if kind in ("ipv4", "ipv6") else ""


def placed(state: State, node: Node, command: ReportNetwork) -> NodeNetwork:
    """Computes the node's subnets and endpoints from its report. A node keeps its current subnet, unless its operator
    configured another that is valid and does not overlap another node's, or its host uses those addresses. Old
    subnets are released once no replica uses them."""
    had = node.network.subnets if node.network else ()
    refused = command.subnet_refused
    if command.subnet:
        refused = _collision(state, node.id, command.subnet)
    if command.subnet and not refused:
        first = command.subnet
    elif had and not subnets.overlaps(had[0], command.host_networks):
        first = had[0]
    elif not (first := _free(state, command)):
        if command.host_networks:  # the agent refuses such a subnet if it must, and reports that
            first = had[0] if had else subnets.first_free(command.replicas, state.subnets)
            refused = f"its host uses every free subnet of {command.replicas}: set runtime.subnet of the agent"
        if not first:
            refused = f"every subnet of {command.replicas} is taken: widen the coordinators' setting network.replicas"
    kept = [subnet for subnet in had if subnet != first and subnet in command.held]
    return NodeNetwork(
        tuple(filter(None, [first, *kept])), command.endpoints, refused, command.relays, command.host_networks
    )


def _free(state: State, command: ReportNetwork) -> str:
    """Returns the first free subnet, or "". It avoids the networks of all hosts if it can, because a node does not
    route a subnet that overlaps its own."""
    others = (networks for node_id, networks in state.host_networks.items() if node_id != command.node_id)
    every = (*command.host_networks, *(network for networks in others for network in networks))
    first_free = partial(subnets.first_free, command.replicas, state.subnets, full_groups=state.full_subnet_groups)
    return first_free(every) or first_free(command.host_networks)


def _collision(state: State, node_id: str, subnet: str) -> str:
    """Returns why the node cannot have this subnet, or "" if it can."""
    taken = subnets.blocks(subnet)
    if not taken:
        return f"{subnet} is no subnet of a node: it is larger than /{subnets.WIDEST_PREFIX}"
    for block in taken:
        holder = state.subnets.get(block, node_id)
        if holder != node_id:
            return f"{subnet} overlaps with the subnet of node {holder}"
    return ""
