"""Isolates namespaces: filters the connections to and from this node's replicas.

Replicas in one namespace can reach each other. Other namespaces can reach only host ports and the services that allow
them (`allowFrom`). Between Compose apps, their networks decide; see `app_rules`. Two nftables tables enforce this, both
named after the agent's bridge:

- The bridge table sends every frame from a replica to this host, including frames for a replica on the same bridge, so
  that packets are filtered in one place. It drops frames whose source is not the replica's own address.
- The forward table filters the packets that this host forwards to and from replicas.

A node knows the namespace of its own replicas immediately, and learns the others from the service catalog. Packets of
unknown addresses are dropped silently, so a connection that is merely early succeeds on retry. Both nodes check a
connection between nodes, so stale information on one node grants no access.

Established connections survive any change. Traffic from the host to its own replicas is not filtered.
"""

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable, Container, Coroutine, Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network
from typing import Any, Final

import structlog

from cloudless.agent.core.routing import dns, egress_hosts
from cloudless.agent.core.routing.egress_hosts import NamedAddresses
from cloudless.agent.network import egress, policies, ports
from cloudless.agent.network.addresses import access_link, gateway, hardware_address
from cloudless.agent.network.attached import AttachedReplica
from cloudless.agent.network.firewall import app_rules
from cloudless.agent.network.firewall.app_rules import AppAddresses
from cloudless.agent.network.firewall.static_addresses import Redirects, StaticAddresses
from cloudless.agent.network.kernel import nft
from cloudless.agent.network.kernel.families import IPV4, Family, families
from cloudless.agent.network.kernel.families import remove_tables as remove_named
from cloudless.agent.network.kernel.tables import Table, script
from cloudless.agent.network.policies import Policies, Topology
from cloudless.agent.rootless import host as host_network
from cloudless.aio.waiting import run_to_completion
from cloudless.core.overlay.embedded import Embedding
from cloudless.core.overlay.subnets import merged
from cloudless.core.service import EVERYBODY, CatalogueNode, CatalogueReplica, CatalogueService
from cloudless.core.spec import Egress, Protocol
from cloudless.errors import CloudlessError
from cloudless.resources.service.networks import AppReplicas

log = structlog.get_logger(__name__)

_NO_APPS: Final = AppAddresses()  # equal from one write to the next, whatever the catalog


@dataclass(frozen=True, slots=True)
class RemoteFabric:
    """Describes the rest of the fabric, according to the coordinators.

    `replicas`: the namespace of each address on other nodes; None if the coordinators do not send it. `nodes`: the
    source addresses of the other nodes themselves. `opened`: the allowed destinations as set elements, by destination
    and source namespace. `services`: the virtual IP range. `inside`: that range and all subnets; empty if unknown.
    """

    replicas: Mapping[str, str] | None = None
    nodes: frozenset[str] = frozenset()
    opened: Mapping[tuple[str, str], frozenset[str]] = field(default_factory=dict)
    services: str = ""
    inside: tuple[str, ...] = ()


def elsewhere(
    node_id: str,
    nodes: Iterable[CatalogueNode],
    services: Iterable[CatalogueService],
    *,
    network: str,
    told: bool,
    replicas: str = "",
) -> RemoteFabric:
    """Extracts the part of the catalog that node `node_id` needs for isolation. `replicas` is the network of unlisted
    nodes."""
    nodes = tuple(nodes)
    networks = (network, replicas, *(subnet for node in nodes for subnet in node.subnets))
    inside = merged(IPv4Network(cidr) for cidr in networks if cidr)
    others = [node for node in nodes if node.node_id != node_id]
    opened: defaultdict[tuple[str, str], set[str]] = defaultdict(set)
    for service in services:
        for source in service.allow_from:
            opened[service.namespace, source].update(
                f"{endpoint.address} . {(port.protocol or Protocol.TCP).value.lower()} . {target}"
                for endpoint in service.endpoints
                for port, target in zip(service.ports, endpoint.ports, strict=False)
                if target and not port.node_only
            )
    return RemoteFabric(
        replicas={address: name for node in others for address, name in node.replicas.items()} if told else None,
        nodes=frozenset(str(gateway(IPv4Network(subnet)).ip) for node in others for subnet in node.subnets),
        opened={key: frozenset(elements) for key, elements in opened.items() if elements},
        services=network,
        inside=tuple(map(str, inside)),
    )


def frames(bridge: str, residents: Iterable[AttachedReplica], ipv6: Embedding | None = None) -> Table:
    """Builds the bridge table, which filters frames between the bridge's links. `ipv6` is None without IPv6."""
    residents = tuple(residents)
    unicast = "ether daddr & 1:0:0:0:0:0 == 0:0:0:0:0:0"
    to_host = f"{unicast} ether daddr set {hardware_address(bridge).hex(':')} meta pkttype set host accept"
    if host_network.is_rootless():  # Linux refuses to rewrite packets there, so replicas route through the gateway
        to_host = f"ether daddr {hardware_address(bridge).hex(':')} accept"
    senders = dict(zip(("senders", "senders6"), families(ipv6), strict=False))
    return Table(
        name=f"bridge {_name(bridge)}",
        entry="incoming",
        hook="type filter hook prerouting priority -300",
        chains={
            "incoming": (
                "iifname != @links accept",
                "ether type arp iifname . arp saddr ip @senders accept",
                *(f"ether type {ip.name} iifname . {ip.name} saddr @{name} {to_host}" for name, ip in senders.items()),
                "drop",
            )
        },
        sets={
            "links": ("ifname", frozenset(f'"{replica.link}"' for replica in residents)),
            **{
                name: (
                    f"ifname . {family.address_type}",
                    frozenset(f'"{replica.link}" . {family.address(replica.address)}' for replica in residents),
                )
                for name, family in senders.items()
            },
        },
    )


def packets(
    bridge: str,
    residents: Iterable[AttachedReplica],
    remote: RemoteFabric,
    family: Family = IPV4,
    apps: AppAddresses | None = None,
) -> Table:
    """Builds the forward table, which filters the packets from and to this host's replicas."""
    homes = {**(remote.replicas or {}), **{str(replica.address): replica.namespace for replica in residents}}
    members: defaultdict[str, set[str]] = defaultdict(set)
    for address, home in homes.items():
        members[home].add(address)
    here, ip, kind, written = f'"{bridge}"', family.name, family.address_type, family.address
    of_apps = app_rules.compiled(apps or AppAddresses(), family, _to)
    entries = {address: of_apps.entries.get(address) or _to(home) for address, home in homes.items()}
    sets = {
        "nodes": (kind, frozenset(map(written, remote.nodes))),
        "replicas": (f"{kind} : verdict", frozenset(f"{written(at)} : goto {chain}" for at, chain in entries.items())),
        **of_apps.sets,
        **{_from(home): (kind, frozenset(map(written, addresses))) for home, addresses in members.items()},
    }
    accepts = {home: [f"{ip} saddr @{_from(home)} accept"] for home in members}
    for (home, source), endpoints in sorted(remote.opened.items()):
        if home in members and (source in members or source == EVERYBODY):
            # Namespace names contain no `_`, so each pair gets a distinct set name.
            name = f"opened_to_{home}_from_{'' if source == EVERYBODY else source}"
            elements = frozenset(family.element(endpoint) for endpoint in endpoints)
            sets[name] = (f"{kind} . inet_proto . inet_service", elements)
            sender = "" if source == EVERYBODY else f"{ip} saddr @{_from(source)} "
            accepts[home].append(f"{sender}{ip} daddr . meta l4proto . th dport @{name} accept")
    chains = {
        "across": (
            f"iifname != {here} oifname != {here} accept",
            "ct state established,related accept",
            f'iifname "{access_link(bridge)}" accept',  # `access.rules` confines private devices
            # Host ports are open to all namespaces.
            f"ct status dnat ct original {ip} daddr != {written(remote.services or '0.0.0.0/32')} accept",
            *((f"iifname != {here} accept",) if remote.replicas is None else ()),
            f"iifname != {here} {ip} saddr @nodes accept",
            f"{ip} daddr vmap @replicas",
            f"oifname {here} drop",
        ),
        "refuse": (
            f"iifname != {here} drop",
            "meta l4proto tcp reject with tcp reset",
            f"reject with {family.icmp} admin-prohibited",
        ),
        **{_to(home): (*rules, "goto refuse") for home, rules in accepts.items()},
        **of_apps.chains,
    }
    return Table(f"{ip} {_name(bridge)}", "across", "type filter hook forward priority filter", chains, sets)


def _name(bridge: str) -> str:
    return f"{ports.table_name(bridge)}_isolation"


def _to(namespace: str) -> str:
    """Returns the name of the chain for packets to this namespace."""
    return f"to_{namespace.replace('-', '_')}"


def _from(namespace: str) -> str:
    """Returns the name of the set of this namespace's addresses."""
    return f"from_{'' if namespace == EVERYBODY else namespace.replace('-', '_')}"


class Isolation:
    """Maintains the isolation tables. Event loop only. `put`, `drop`, `restore` and `learn` set the desired state;
    `write` applies it to the kernel."""

    def __init__(
        self,
        bridge: str,
        ipv6: Embedding | None = None,
        *,
        restrictions: Callable[[], Policies] = Policies,
        apps: Callable[[], AppReplicas] = AppReplicas,
        redirects: Callable[[], Mapping[str, Redirects]] = dict,
    ) -> None:
        """Starts without residents. `ipv6` is None without IPv6. `restrictions`, `apps` and `redirects` are read at
        each write, so that a new replica's first table has what arrived before its assignment."""
        self._apps = apps
        self._redirects = redirects
        self._static = StaticAddresses()
        self._in_apps: dict[str, CatalogueReplica] = {}  # the residents of Compose apps, by id
        self._restrictions = restrictions
        self.bridge = bridge
        self.families = families(ipv6)
        self.s3: frozenset[tuple[str, int]] = frozenset()  # the node's S3 gateway; takes effect with the next `write`
        self.relays: frozenset[tuple[str, int]] = frozenset()  # likewise, its listeners for relayed endpoints
        self._ipv6 = ipv6
        self._residents: dict[str, AttachedReplica] = {}  # by replica
        self._by_address: dict[str, str] = {}  # the residents' ids
        self._remote = RemoteFabric()
        self._by_name: dict[str, Egress] = {}  # the rules of replicas that have `host` rules, by address
        self._named = NamedAddresses(time.monotonic)
        self._opening = 0  # DNS responses that wait for a kernel update
        self._written: tuple[Table, ...] | None = None  # None: the kernel's state is unknown
        self._inputs: tuple[object, ...] = ()  # all that `_written` was computed from
        self._writing = asyncio.Lock()
        self._requested = 0  # counts the calls of `write`
        self._fulfilled = 0  # the last call that came before the start of a successful write
        self._standing_in = False

    def restore(self, residents: Mapping[str, AttachedReplica]) -> None:
        """Replaces all residents, and treats the kernel's state as unknown."""
        self._residents, self._by_address, self._by_name = {}, {}, {}
        for replica_id, resident in residents.items():
            self.put(replica_id, resident)
        self._written = None

    def stand_in(self, residents: Mapping[str, AttachedReplica]) -> None:
        """Replaces all residents as `restore` does, in a process that does not own the tables. `tell` then only adds
        addresses to them."""
        self.restore(residents)
        self._standing_in = True

    def doubt(self) -> None:
        """Makes the next `write` rewrite everything. Call it when another process may have changed the tables."""
        self._written = None

    @property
    def residents(self) -> Mapping[str, AttachedReplica]:
        """Returns a copy of this node's attached replicas, by id."""
        return dict(self._residents)

    def put(self, replica_id: str, resident: AttachedReplica) -> None:
        """Registers or replaces a local replica in the in-memory lookups, without writing rules."""
        self.drop(replica_id)
        self._residents[replica_id], self._by_address[str(resident.address)] = resident, replica_id
        if resident.egress is not None and egress.hosts([resident.egress]):
            self._by_name[str(resident.address)] = resident.egress

    def drop(self, replica_id: str) -> None:
        """Removes a local replica from the in-memory lookups, without writing rules."""
        resident = self._residents.pop(replica_id, None)
        self._in_apps.pop(replica_id, None)
        self._static.forget(replica_id)
        if resident is not None:
            self._by_address.pop(str(resident.address), None)
            self._by_name.pop(str(resident.address), None)

    def id_at(self, address: str) -> str:
        """Returns the id of the resident at this address; empty if there is none."""
        return self._by_address.get(address, "")

    def resident_at(self, address: str) -> AttachedReplica | None:
        return self._residents.get(self._by_address.get(address, ""))

    def app_replica_at(self, address: str) -> CatalogueReplica | None:
        """Returns the resident at this address, if it belongs to a Compose app. One that the catalog no longer lists
        stays in its app, so that it does not reach another app's services while it stops."""
        replica_id = self._by_address.get(address, "")
        if (listed := self._apps().by_id.get(replica_id)) is not None:
            self._in_apps[replica_id] = listed
        return self._in_apps.get(replica_id)

    def _app_addresses(self) -> AppAddresses:
        """Returns the addresses of the app replicas on this and other nodes."""
        apps, homes = self._apps(), self._remote.replicas or {}
        listed = (replica for replica in apps.by_id.values() if homes.get(replica.address) == replica.namespace)
        found = {replica.address: replica for replica in listed if replica.address not in self._by_address}
        found |= {address: own for address in self._by_address if (own := self.app_replica_at(address))}
        return AppAddresses(found, apps) if found else _NO_APPS

    def held(self) -> Mapping[str, str]:
        """Returns the ids of the replicas that have egress rules, by address."""
        return {str(replica.address): id_ for id_, replica in self._residents.items() if replica.egress is not None}

    def tell(self, address: str, answer: bytes) -> Coroutine[Any, Any, None] | None:
        """Learns the addresses in a DNS response for the egress rules of the replica at `address`. If a rule allows the
        name and the kernel lacks one of its addresses, returns a coroutine that must finish before the response is
        sent."""
        allowed = self._by_name.get(address)
        if allowed is None:
            return None
        try:
            name, addresses = dns.read_addresses(answer)
        except ValueError:  # a malformed response is of no use to the replica either
            return None
        meant = [host for host in egress.hosts([allowed]) if egress_hosts.host_matches(host, name)]
        new = [self._named.learn(host, addresses) for host in meant]
        # A concurrent query must also wait for the kernel update in progress.
        if not any(new) and not (meant and self._opening):
            return None
        self._opening += 1
        return self._open()

    async def _open(self) -> None:
        """Writes the learnt addresses of allowed host names to the kernel, and logs a failure."""
        try:
            if self._standing_in:
                named = self._named.current(egress.hosts(self._by_name.values()))
                async with self._writing:
                    await asyncio.to_thread(egress.add_named, self.bridge, named, self.families)
            else:
                await self.write()
        except CloudlessError as error:
            log.warning("isolation.names_not_opened", reason=error.reason, cause=error.message)
        finally:
            self._opening -= 1

    def learn(self, remote: RemoteFabric) -> None:
        self._remote = remote

    def is_lost(self, existing: Container[str]) -> bool:
        """Returns whether a written table is missing from `existing`, the result of `netfilter.tables`. If so, the next
        `write` rewrites everything."""
        lost = any(table.name not in existing for table in self._written or ())
        if lost:
            self._written = None
        return lost

    async def write(self) -> None:
        """Applies the desired state, and returns once the kernel has all earlier changes. Concurrent changes are
        batched. Raises Internal or FailedPrecondition, after which the next call rewrites everything."""
        request = self._requested = self._requested + 1
        async with self._writing:
            if request <= self._fulfilled and self._written is not None:
                return
            covered = self._requested
            hosts = egress.hosts(self._by_name.values())
            if self._written is None and hosts:
                for host, addresses in (
                    await asyncio.to_thread(egress.named, self.bridge, hosts, self.families)
                ).items():
                    self._named.learn(host, addresses)
            known = self._named.current(hosts)
            work = asyncio.to_thread(
                self._write, dict(self._residents), self._remote, known, self._restrictions(), self._app_addresses()
            )
            await run_to_completion(work)
            networks = {id_: replica.network for id_, replica in self._residents.items() if replica.network is not None}
            await self._static.write(networks, self._redirects())
            self._fulfilled = covered

    def _write(
        self,
        by_id: Mapping[str, AttachedReplica],
        remote: RemoteFabric,
        known_hosts: Mapping[str, frozenset[str]],
        restrictions: Policies,
        apps: AppAddresses,
    ) -> None:
        """Rebuilds the isolation, egress and policy tables if inputs changed, and applies the difference."""
        residents = tuple(by_id.values())
        local_ports = self.s3 | self.relays
        # Most calls follow a change of a replica's status, which no table depends on.
        inputs = (by_id, remote, known_hosts, restrictions, apps, local_ports, egress.why_not(), why_not())
        if self._written is not None and inputs == self._inputs:
            return
        before, self._written, self._inputs = self._written, None, inputs
        held = {replica.address: replica.egress for replica in residents if replica.egress is not None}
        wanted = [packets(self.bridge, residents, remote, family, apps) for family in self.families]
        if not egress.why_not():  # otherwise no replica with egress rules is placed here
            wanted += [
                egress.leaving(self.bridge, held, remote.inside, known_hosts, family, local_ports)
                for family in self.families
            ]
        local = {id_: (replica.namespace, str(replica.address)) for id_, replica in by_id.items()}
        topology = Topology(local, remote.inside, remote.services, remote.nodes)
        wanted += [policies.table(self.bridge, restrictions, topology, family) for family in self.families]
        if not (cause := why_not()):
            wanted.append(frames(self.bridge, residents, self._ipv6))
        elif before is None:
            log.warning("network.neighbours_not_isolated", cause=cause)
        known = {table.name: table for table in before or ()}
        if text := "".join(script(known.get(table.name), table) for table in wanted):
            nft.run(text)
        self._written = tuple(wanted)


def remove_tables(bridge: str) -> None:
    """Deletes the isolation, egress and policy tables. Idempotent."""
    remove_named(egress.table_name(bridge), policies.table_name(bridge), _name(bridge))


@nft.remembered
def why_not() -> str:
    """Returns why this kernel cannot isolate the replicas of one node, or "". Blocks for about 10 ms the first time."""
    table = frames(nft.probe_name(), [AttachedReplica("none", IPv4Address("127.0.0.1"), "")])
    return nft.probe(f"{script(None, table)}delete table {table.name}\n")
