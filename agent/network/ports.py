"""Implements host ports: nftables forwards them to replicas, and a bound socket reserves them.

Each agent has one table, named after its bridge and rewritten in one transaction. A host port is reachable from other
machines, from replicas including the target itself (hairpin), and from this host at any of its addresses. That includes
127.0.0.1, so the bridge and the overlay's link have route_localnet set, and their packets to 127.0.0.0/8 are dropped.

Replicas of one workload may share a host port; new connections go round-robin to those that serve. A replica that stops
serving keeps its existing connections, which the kernel tracks, and gets no new ones.

The socket is bound and never listens. It marks the port as in use, also for another agent on this machine, and makes
the kernel refuse connections while no replica serves.
"""

import errno
import socket
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from itertools import groupby

from cloudless.agent.network import reservations
from cloudless.agent.network.addresses import LINK_GROUP, mesh_link
from cloudless.agent.network.kernel import nft
from cloudless.agent.network.kernel.families import IPV4, Family, remove_tables
from cloudless.core.model import PortBinding
from cloudless.core.spec import Protocol
from cloudless.errors import FailedPrecondition


@dataclass(frozen=True, slots=True, order=True)
class Forward:
    """Describes one host port and its target."""

    protocol: str  # tcp, udp
    host_port: int
    address: IPv4Address
    port: int


def forwards(address: IPv4Address, ports: Sequence[PortBinding]) -> tuple[Forward, ...]:
    """Returns the forwards for one replica's bindings. Bindings without a host port are skipped."""
    return tuple(
        Forward((binding.protocol or Protocol.TCP).value.lower(), binding.host_port, address, binding.container_port)
        for binding in ports
        if binding.host_port
    )


def table_name(bridge: str) -> str:
    return "cloudless_" + "".join(char if char.isalnum() else "_" for char in bridge)


def ruleset(
    bridge: str,
    networks: Sequence[IPv4Network],
    wanted: Sequence[Forward],
    *,
    fabric: Sequence[IPv4Network] = (),
    family: Family = IPV4,
    chunk_port: int = 0,
    name_servers: Collection[str] = (),
) -> str:
    """Returns the agent's whole table as an nft script that replaces its rules. Pure. `networks`: the local replica
    networks. `fabric`: all nodes' replica networks; traffic to them is not masqueraded. `chunk_port` is the one TCP
    port of this host that the overlay may reach; 0: none. `name_servers`: as in `reservations.sparing`."""
    ip, table = family.name, f"{family.name} {table_name(bridge)}"
    own = f"{{ {', '.join(map(family.address, networks))} }}"
    beyond = f" {ip} daddr != {{ {', '.join(map(family.address, fabric))} }}" if fabric else ""
    leaving = [
        f"    {ip} saddr {own} {ip} daddr {own} ct status dnat masquerade",
        f'    {ip} saddr {own}{beyond} oifname != "{bridge}" masquerade',
    ]
    # The kernel cannot forward ::1 to another link. A client that tries it first is refused, and falls back.
    here = f" {ip} daddr != {family.loopback}" if family.embedding else ""
    # Traffic between nodes may use only the overlay, even while the agent and its overlay device are down. Over the
    # node's other routes the traffic would be unencrypted, and a spoofed replica address would be accepted.
    spoofing, leaks = [], []
    if fabric and networks:
        fabric_set = f"{{ {', '.join(map(family.address, fabric))} }}"
        elsewhere = f'iifname != "lo" iifgroup != {LINK_GROUP}'
        spoofing = [f"    {elsewhere} {ip} saddr {fabric_set} {ip} daddr {own} drop"]
        leaks = [
            "  chain line {",
            "    type filter hook postrouting priority filter;",
            f"    {elsewhere.replace('iif', 'oif')} {ip} saddr {own} {ip} daddr {fabric_set} drop",
            "  }",
        ]
    # Drop ICMP redirects: a replica that sent to its neighbour directly would be blocked (`isolation`).
    redirects = [
        "  chain advice {",
        "    type filter hook output priority filter;",
        f'    oifname "{bridge}" icmpv6 type nd-redirect drop',
        "  }",
    ]
    return "\n".join(
        [
            f"add table {table}",
            # During a commit that replaces a base chain, a packet can miss both the old and the new one. So chains
            # stay, and one whose hook or priority changes in a release needs a new name.
            f"flush table {table}",
            f"table {table} {{",
            "  chain host_ports {",
            *reservations.sparing(family, name_servers),
            *_forwarding(family, wanted),
            "  }",
            "  chain guard {",
            "    type filter hook prerouting priority raw;",
            f'    iifname "{bridge}" {ip} daddr {family.loopback} drop',
            f'    iifname "{mesh_link(bridge)}" {ip} daddr {family.loopback} drop',
            *spoofing,
            "  }",
            *leaks,
            "  chain from_nodes {",  # remote replicas may reach local replicas, but not this host
            "    type filter hook input priority filter;",
            *([f"    tcp dport {chunk_port} accept"] if chunk_port else []),
            f'    iifname "{mesh_link(bridge)}" ct state new meta l4proto != {family.icmp_number} drop',
            "  }",
            "  chain incoming {",
            "    type nat hook prerouting priority dstnat;",
            f"    fib daddr type local{here} jump host_ports",
            "  }",
            "  chain local {",
            "    type nat hook output priority -100;",
            f"    fib daddr type local{here} jump host_ports",
            "  }",
            "  chain outgoing {",
            "    type nat hook postrouting priority srcnat;",
            f'    oifname "{bridge}" {ip} saddr {family.loopback} masquerade',
            *(leaving if networks else ()),
            "  }",
            *(redirects if family.embedding else ()),
            "}",
            "",
        ]
    )


def _forwarding(family: Family, wanted: Sequence[Forward]) -> Iterator[str]:
    """Yields the DNAT rules of the host ports. Each port ends in a rule without a map: during a commit, a packet can
    find the maps of the old rules empty."""
    for (protocol, port), group in groupby(sorted(wanted), lambda forward: (forward.protocol, forward.host_port)):
        match, found = f"    {protocol} dport {port}", list(group)
        if len(found) > 1:
            targets = ", ".join(f"{at} : {family.address(to.address)} . {to.port}" for at, to in enumerate(found))
            yield f"{match} dnat {family.name} addr . port to numgen inc mod {len(found)} map {{ {targets} }}"
        yield f"{match} dnat to {family.end(str(found[0].address), found[0].port)}"


class HostPorts:
    """Holds the host ports of one agent. It is not thread-safe."""

    def __init__(self, bridge: str, *networks: IPv4Network) -> None:
        self.shares = True  # whether the kernel can share a port between replicas
        self._bridge = bridge
        self.networks: Sequence[IPv4Network] = networks  # as in `ruleset`
        self.fabric: Sequence[IPv4Network] = ()
        self.chunk_port = 0
        self.families: Sequence[Family] = (IPV4,)
        self._forwards: dict[str, tuple[Forward, ...]] = {}  # by replica
        self._owners: dict[str, str] = {}  # by replica
        self._sockets: dict[tuple[str, int], socket.socket] = {}
        self._serving: frozenset[str] | None = None  # None: not set yet, so all replicas serve

    def claim(self, replica_id: str, wanted: Sequence[Forward], *, owner: str = "", adopted: bool = False) -> None:
        """Reserves all the ports or none. Idempotent. Replicas with the same non-empty `owner` share ports. `adopted`:
        the replica already runs with them, so a port that another program bound meanwhile is ignored, as forwarding
        takes precedence. Raises FailedPrecondition(reason="HostPortInUse")."""
        if replica_id in self._forwards:
            return
        bound: list[tuple[str, int]] = []
        try:
            for forward in wanted:
                key = (forward.protocol, forward.host_port)
                holders = self._holders(key)
                shared = bool(owner) and self.shares and all(self._owners[holder] == owner for holder in holders)
                if key in bound or (holders and not shared and not adopted):
                    raise _in_use(forward, f"by {self._name(holders)} on this node")
                if key in self._sockets:
                    continue
                try:
                    self._sockets[key] = reservations.reserve(*key)
                    bound.append(key)
                except OSError as error:
                    if not adopted and not holders:
                        raise _in_use(forward, "on this machine", error) from None
        except FailedPrecondition:
            for key in bound:
                reservations.release(self._sockets.pop(key))
            raise
        self._forwards[replica_id] = tuple(wanted)
        self._owners[replica_id] = owner

    def release(self, replica_id: str) -> bool:
        """Releases a replica's ports. Returns whether the table must be rewritten."""
        forwards = self._forwards.pop(replica_id, ())
        self._owners.pop(replica_id, None)
        for forward in forwards:
            key = (forward.protocol, forward.host_port)
            if not self._holders(key) and (held := self._sockets.pop(key, None)) is not None:
                reservations.release(held)
        return bool(forwards)

    def datagram_ports(self) -> frozenset[int]:
        """Returns the UDP host ports that currently have a target."""
        return frozenset(forward.host_port for forward in self._wanted() if forward.protocol == "udp")

    def set_serving(self, replica_ids: frozenset[str]) -> bool:
        """Sets the replicas that get new connections. Returns whether the table must be rewritten."""
        before = self._wanted()
        self._serving = replica_ids
        return self._wanted() != before

    def table(self) -> str:
        """Returns the table as a script for `nft.run`."""
        wanted = self._wanted()
        shares = any(forward.host_port == reservations.DNS_PORT for forward in wanted)
        servers = reservations.name_servers() if shares else ()
        return "".join(
            ruleset(
                self._bridge,
                self.networks,
                wanted,
                fabric=self.fabric,
                family=family,
                chunk_port=self.chunk_port,
                name_servers=servers,
            )
            for family in self.families
        )

    def _wanted(self) -> list[Forward]:
        """Returns the forwards of the serving replicas; only one for each port if the kernel cannot share ports."""
        serving = self._serving
        wanted = [
            forward
            for replica, mine in sorted(self._forwards.items())
            if serving is None or replica in serving
            for forward in mine
        ]
        if self.shares:
            return wanted
        # These replicas were adopted from a kernel that could share ports. Forward to one rather than to none.
        return list({(forward.protocol, forward.host_port): forward for forward in wanted}.values())

    def close(self) -> None:
        """Closes the sockets. Forwarding stays in place."""
        for held in self._sockets.values():
            held.close()
        self._sockets.clear()
        self._forwards.clear()
        self._owners.clear()
        self._serving = None

    def snapshot(self) -> Mapping[str, tuple[Forward, ...]]:
        return dict(self._forwards)

    def _holders(self, key: tuple[str, int]) -> list[str]:
        """Returns the ids of the replicas that forward this protocol and host port."""
        return [
            replica
            for replica, mine in self._forwards.items()
            if any((forward.protocol, forward.host_port) == key for forward in mine)
        ]

    def _name(self, holders: Sequence[str]) -> str:
        """Returns the phrase that names a port's holder in an error message."""
        return f"replica {holders[0]}" if holders else "another container of this replica"


def can_share() -> bool:
    """Returns whether this kernel can balance connections over several replicas. Probes the kernel with a transaction
    that leaves no state. Blocks for about 10 ms."""
    table = f"cloudless_{nft.probe_name()}"
    rule = "meta l4proto tcp dnat ip addr . port to numgen inc mod 2 map { 0 : 127.0.0.1 . 1, 1 : 127.0.0.1 . 2 }"
    script = f"add table ip {table}\nadd chain ip {table} c {{ type nat hook prerouting priority dstnat; }}\n"
    return not nft.probe(f"{script}add rule ip {table} c {rule}\ndelete table ip {table}\n")


def remove_table(bridge: str) -> None:
    """Deletes the agent's table. Idempotent."""
    remove_tables(table_name(bridge))


def _in_use(forward: Forward, where: str, error: OSError | None = None) -> FailedPrecondition:
    cause = f": {error.strerror}" if error is not None and error.errno != errno.EADDRINUSE else ""
    return FailedPrecondition(
        f"host port {forward.host_port}/{forward.protocol} is in use {where}{cause}",
        reason="HostPortInUse",
        remedy="choose another hostPort, or leave it out",
    )
