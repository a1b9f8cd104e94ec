"""Collects overlay diagnostics on a node: tests paths, queries servers and reads kernel state."""

import asyncio
import contextlib
import socket
from collections.abc import Collection
from ipaddress import IPv4Network
from pathlib import Path
from typing import TYPE_CHECKING, Final

import structlog

from cloudless.agent.device.network import routes
from cloudless.agent.device.system import System
from cloudless.agent.network.addresses import access_link, mesh_link
from cloudless.agent.network.firewall import diagnosis as firewalls
from cloudless.agent.network.firewall import host_firewall, rulesets
from cloudless.agent.network.kernel import nft
from cloudless.agent.network.kernel.netlink import Netlink
from cloudless.agent.overlay.membership import Membership
from cloudless.config import MeshConfig
from cloudless.core.overlay.diagnosis import Facts, FirewallBlock, PathProbe, Server
from cloudless.core.overlay.paths import Endpoint
from cloudless.core.overlay.subnets import endpoint as format_endpoint
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.agent.overlay.mesh import Mesh
    from cloudless.agent.overlay.peer_state import PeerState

log = structlog.get_logger(__name__)
_SMALL: Final = 16  # the node count of a small fabric
_PATHS_MAX: Final = 64  # the most paths tested, failed ones first
_AT_ONCE: Final = 16
_TRIES: Final = 3  # attempts for a full-size packet, as any link may lose one packet
_IPV4: Final = (socket.AF_INET, socket.IPPROTO_IP, 14)  # IP_MTU
_IPV6: Final = (socket.AF_INET6, socket.IPPROTO_IPV6, 24)  # IPV6_MTU
_FORWARD: Final = Path("/proc/sys/net/ipv4/ip_forward")


async def of_node(
    config: MeshConfig,
    membership: Membership,
    *,
    links: Collection[str],
    why_not: str,
    away: Collection[str],
    access_port: int = 0,
) -> Facts:
    """Collects the facts that need no mesh. `links` are this agent's links; `why_not` and `away` are as in `Facts`."""
    port = config.listen.rpartition(":")[2]
    forwards, nftables, foreign, (blocked, closed) = await asyncio.to_thread(
        lambda: (
            _ip_forwarding_enabled(),
            _why_no_nftables(),
            foreign_routes(System.of_replicas(), own=links),
            other_firewalls(links, access_port),
        )
    )
    return Facts(
        why_not=why_not,
        is_partial=membership.lookups.enabled,
        others=len(membership.peers),
        port=membership.port,
        port_wanted=int(port) if port else 0,
        mtu=config.mtu,
        away=frozenset(away),
        forwards=forwards,
        nftables=nftables,
        fabric=membership.subnets.fabric,
        foreign=foreign,
        blocked=blocked,
        closed=closed,
        links=tuple(links),
    )


async def of_mesh(facts: Facts, mesh: Mesh) -> Facts:
    """Adds the mesh's observations to `facts`. Takes several seconds if a peer is unreachable."""
    _, found = await asyncio.gather(mesh.outside.ask(), ways(mesh, mtu=facts.mtu, away=facts.away))
    return replace(
        facts,
        nat=mesh.outside.nat,
        outside=tuple(format_endpoint(*endpoint) for endpoint in mesh.outside.addresses or ()),
        servers=tuple(Server(*server) for server in mesh.outside.servers()),
        ways=found,
    )


async def ways(mesh: Mesh, *, mtu: int, away: Collection[str]) -> tuple[PathProbe, ...]:
    """Tests the paths to peers with a session, and retries unreachable ones. In a small fabric, tests all peers that
    are not `away`."""
    small = len(mesh.neighbours) <= _SMALL
    known = [
        (not peer.unreachable, name)
        for name, peer in mesh.neighbours.items()
        if peer.unreachable or peer.current is not None or (small and name not in away)
    ]
    slots = asyncio.Semaphore(_AT_ONCE)

    async def tried(node_id: str) -> PathProbe:
        """Probes the path to one peer once a slot is free."""
        async with slots:
            return await _probe_path(mesh, node_id, mtu=mtu)

    return tuple(await asyncio.gather(*(tried(name) for _, name in sorted(known)[:_PATHS_MAX])))


async def _probe_path(mesh: Mesh, node_id: str, *, mtu: int) -> PathProbe:
    """Tests the path to a node with a small and an MTU-sized echo, and returns the result."""
    try:
        neighbour = await mesh.reach(node_id)
    except CloudlessError as error:  # the peer was removed meanwhile
        return PathProbe(node_id, None, error.message)
    if neighbour.current is None or not await _echo_returns(mesh, neighbour, tries=_TRIES):
        return PathProbe(node_id, None, neighbour.unreachable or "it no longer responds")
    return PathProbe(
        node_id,
        neighbour.kind,
        whole=await _echo_returns(mesh, neighbour, tries=_TRIES, size_bytes=mtu),
        line_bytes=line_bytes(neighbour.current.path.endpoint) if neighbour.current is not None else 0,
    )


async def _echo_returns(mesh: Mesh, neighbour: PeerState, *, tries: int, size_bytes: int = 0) -> bool:
    for _ in range(tries):
        if await mesh.round_trip_s(neighbour, size_bytes=size_bytes) is not None:
            return True
    return False


def line_bytes(endpoint: Endpoint) -> int:
    """Returns the kernel's path MTU to an endpoint, or 0 if it is unknown. Nothing is sent."""
    host, port = endpoint
    family, level, option = _IPV6 if ":" in host else _IPV4
    with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((host, port))
        return probe.getsockopt(level, option)
    return 0


def _ip_forwarding_enabled() -> bool:
    """Returns whether the kernel forwards IP packets, or True if the setting cannot be read."""
    try:
        return _FORWARD.read_text().strip() != "0"
    except OSError:
        return True


def other_firewalls(links: Collection[str], access_port: int = 0) -> tuple[tuple[FirewallBlock, ...], tuple[str, ...]]:
    """Returns `Facts.blocked` and `Facts.closed` for the host's other firewalls; both are empty without a bridge.
    Blocks."""
    try:
        with Netlink() as kernel:
            bridge = next((link for link in kernel.links() if link.name in links and link.kind == "bridge"), None)
            if bridge is None:
                return (), ()
            gateways = [address for version in (4, 6) for address in kernel.addresses(bridge.index, version=version)]
            has_devices = kernel.link(access_link(bridge.name)) is not None
        # The default route's link, or else that of the widest network.
        others = sorted(
            (network.prefixlen, link) for link, network, _ in routes(System.of_replicas()) if link not in links
        )
        uplink = others[0][1] if others else ""
        needed = list(
            firewalls.flows(bridge.name, (address for address in gateways if not address.is_link_local), uplink=uplink)
        )
        if has_devices:
            needed += firewalls.device_flows(bridge.name, uplink=uplink, port=access_port)
        try:
            return firewalls.blockages(rulesets.read(), needed), ()
        except CloudlessError as error:
            log.warning("network.firewall_not_read", cause=error.message)
            return (), host_firewall.closed_chains(links)
    except OSError:
        return (), ()


def _why_no_nftables() -> str:
    """Returns why nftables is unusable; empty if it works."""
    name = f"cloudless_{nft.probe_name()}"
    return nft.probe(f"add table ip {name}\ndelete table ip {name}\n")


def foreign_routes(system: System, *, own: Collection[str]) -> tuple[tuple[IPv4Network, str], ...]:
    """Returns the routes that no agent created, as (network, link). `own` are this agent's links. A bridge with a
    matching overlay device belongs to another agent."""
    found = routes(system)
    links = {link for link, _, _ in found}
    agents = {name for link in links if mesh_link(link) in links for name in (link, mesh_link(link))}
    return tuple((network, link) for link, network, _ in found if network.prefixlen and link not in agents | set(own))
