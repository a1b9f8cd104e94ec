"""Enforces network policies: compiles those that select this node's replicas into an nftables table. Pure.

The table filters forwarded packets after `isolation`, so it can only restrict further, and after virtual IPs and node
ports are translated. Each node checks the egress of its own clients and the ingress of its own servers. Traffic between
a replica and its own node is not forwarded, so probes and DNS always pass.

The node's replicas are matched by id, which the catalog has before they start. An unlisted replica is
blocked in each direction that a policy of its namespace restricts.
"""

import hashlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from ipaddress import collapse_addresses
from typing import Final

from cloudless.agent.network import ports
from cloudless.agent.network.kernel import nft
from cloudless.agent.network.kernel.families import IPV4, Family
from cloudless.agent.network.kernel.tables import Table, script
from cloudless.core.service import CatalogueReplica
from cloudless.core.spec import Metadata, Protocol
from cloudless.core.syntax.host_names import parse_network
from cloudless.resources.networkpolicy.matching import applies_to, is_peer, named, numbered
from cloudless.resources.networkpolicy.model import (
    NetworkPolicy,
    NetworkPolicyPeer,
    NetworkPolicyPort,
    NetworkPolicyRule,
    NetworkPolicyRules,
    NetworkPolicySpec,
)

_HOOK: Final = "type filter hook forward priority filter + 1"


@dataclass(frozen=True, slots=True)
class Policies:
    """Holds the fabric's policies, and all of its replicas as the catalog lists them."""

    policies: Sequence[NetworkPolicy] = ()
    replicas: Sequence[CatalogueReplica] = ()


@dataclass(frozen=True, slots=True)
class Topology:
    """Describes the addresses around this node. `local`: the namespace and address of this node's replicas, by id.
    `inside`: the fabric's networks. `services`: the network of virtual IPs. `nodes`: the addresses that other nodes
    send from."""

    local: Mapping[str, tuple[str, str]]
    inside: Sequence[str] = ()
    services: str = ""
    nodes: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class _Direction:
    """Describes ingress or egress. `own` and `peer` are the header fields of the selected replica and of the other
    end."""

    name: str
    own: str
    peer: str
    allowed: str  # the verdict

    def rules_of(self, policy: NetworkPolicy) -> NetworkPolicyRules | None:
        return policy.spec.ingress if self.name == "ingress" else policy.spec.egress


_EGRESS: Final = _Direction("egress", "saddr", "daddr", "goto entering")
_INGRESS: Final = _Direction("ingress", "daddr", "saddr", "accept")


def table_name(bridge: str) -> str:
    return f"{ports.table_name(bridge)}_policies"


def table(bridge: str, known: Policies, topology: Topology, family: Family = IPV4) -> Table:
    """Builds the policy table, which has no rules while no replica of this node is selected."""
    compiler = _Compiler(known, topology, family)
    for direction in (_EGRESS, _INGRESS):
        compiler.restrict(direction)
    name = f"{family.name} {table_name(bridge)}"
    if not compiler.chains:
        return Table(name, "begun", _HOOK, {"begun": ()}, {})
    here, ip, kind = f'"{bridge}"', family.name, family.address_type
    own = [family.address(address) for _, address in topology.local.values()]
    senders = {*(replica.address for replica in compiler.replicas), *topology.nodes}
    sets = {
        "itself": (f"{kind} . {kind}", frozenset(f"{address} . {address}" for address in own)),
        "nodes": (kind, frozenset(map(family.address, topology.nodes))),
        "known": (kind, frozenset({*map(family.address, senders), *own})),
    }
    chains = {
        "begun": (
            f"iifname != {here} oifname != {here} accept",
            "ct state established,related accept",
            f"{ip} saddr . {ip} daddr @itself accept",
            f"iifname {here} {ip} saddr vmap @egress",
            "goto entering",
        ),
        "entering": (f"oifname {here} {ip} daddr vmap @ingress", "accept"),
        "refuse": (
            # Drop, not reject: a replica that this node does not know yet may be allowed on a retry.
            f"{ip} saddr != @known drop",
            # As in `egress`: under br_netfilter, only ICMP is translated back to the virtual IP.
            f"meta l4proto tcp ct status dnat reject with {family.icmp} port-unreachable",
            "meta l4proto tcp reject with tcp reset",
            f"reject with {family.icmp} admin-prohibited",
        ),
    }
    return Table(name, "begun", _HOOK, chains | compiler.chains, sets | compiler.sets)


def for_link(name: str, link: str, known: Policies, topology: Topology) -> Table:
    """Builds a table that applies the ingress rules of the replicas in `topology.local`, on whichever node they run, to
    the connections that enter on `link`. Only this node sees the real address of such a client."""
    compiler = _Compiler(known, topology, IPV4)
    compiler.restrict(_INGRESS)
    chains = {"begun": (f'iifname "{link}" ct state new ip daddr vmap @ingress',), "refuse": ("reject",)}
    return Table(name, "begun", _HOOK, compiler.chains | chains, {"nodes": ("ipv4_addr", frozenset()), **compiler.sets})


class _Compiler:
    """Builds a chain for each policy and direction, and one for each combination of policies that a replica has."""

    def __init__(self, known: Policies, topology: Topology, family: Family) -> None:
        """Indexes the policies and replicas by namespace; a local replica wins a reused address."""
        self.chains: dict[str, tuple[str, ...]] = {}
        self.sets: dict[str, tuple[str, frozenset[str]]] = {}
        self._topology, self._family = topology, family
        self._policies: defaultdict[str, list[NetworkPolicy]] = defaultdict(list)
        for policy in sorted(known.policies, key=lambda policy: policy.metadata.name):
            self._policies[policy.metadata.namespace].append(policy)
        self._own = {
            replica.id: replace(replica, address=topology.local[replica.id][1])
            for replica in known.replicas
            if replica.id in topology.local
        }
        # An address may have been reused. Local replicas take precedence; otherwise the later entry wins.
        by_address = {replica.address: replica for replica in known.replicas if replica.address}
        for _, address in topology.local.values():
            by_address.pop(address, None)
        self.replicas = [*(other for other in by_address.values() if other.id not in self._own), *self._own.values()]
        self._by_namespace: defaultdict[str, list[CatalogueReplica]] = defaultdict(list)
        for replica in self.replicas:
            self._by_namespace[replica.namespace].append(replica)

    def restrict(self, direction: _Direction) -> None:
        """Builds the chains and the verdict map of one direction, for each local replica that a policy selects."""
        verdicts = set()
        for replica_id, (namespace, address) in self._topology.local.items():
            found = [policy for policy in self._policies.get(namespace, ()) if direction.rules_of(policy) is not None]
            replica = self._own.get(replica_id)
            selecting = [policy for policy in found if replica is not None and applies_to(policy, replica)]
            if selecting or (found and replica is None):
                jumps = tuple(f"jump {self._chain(policy, direction)}" for policy in selecting)
                chain = _name(f"{direction.name}_all", *jumps)
                self.chains[chain] = (*jumps, "goto refuse")
                verdicts.add(f"{self._family.address(address)} : goto {chain}")
        self.sets[direction.name] = (f"{self._family.address_type} : verdict", frozenset(verdicts))

    def _chain(self, policy: NetworkPolicy, direction: _Direction) -> str:
        """Compiles the policy's rules for one direction into a chain, once, and returns its name."""
        namespace, rules = policy.metadata.namespace, direction.rules_of(policy)
        chain = _name(direction.name, namespace, policy.metadata.name)
        if chain not in self.chains and rules is not None:
            lines = []
            for at, rule in enumerate(rules.allow):
                matches = list(self._ports(rule, direction, f"{chain}_{at}_ports"))
                for peer in self._peers(rule, direction, namespace, f"{chain}_{at}_peers"):
                    lines += [" ".join(filter(None, (peer, match, direction.allowed))) for match in matches]
            self.chains[chain] = tuple(lines)
        return chain

    def _peers(self, rule: NetworkPolicyRule, direction: _Direction, namespace: str, name: str) -> Iterator[str]:
        """Yields the nftables matches for the rule's peers, and defines the set of selected replicas."""
        if not rule.peers:
            yield ""
        if selectors := [peer for peer in rule.peers if not peer.cidr]:
            addresses = frozenset(
                self._family.address(replica.address)
                for peer in selectors
                for replica in (self._by_namespace[namespace] if peer.namespaces is None else self.replicas)
                if is_peer(peer, replica, namespace=namespace)
            )
            self.sets[name] = (self._family.address_type, addresses)
            yield f"{self._family.name} {direction.peer} @{name}"
        for peer in rule.peers:
            yield from self._network(peer, direction)

    def _network(self, peer: NetworkPolicyPeer, direction: _Direction) -> Iterator[str]:
        """Yields the nftables matches for a CIDR peer, without its exceptions."""
        network, family, topology = parse_network(peer.cidr), self._family, self._topology
        if network is None or not family.own([str(network)]):
            return
        field = f"{family.name} {direction.peer}"
        parts = (parse_network(cidr) for cidr in peer.except_cidrs)
        excepted = collapse_addresses(part for part in parts if part and part.version == network.version)  # type: ignore[type-var]
        outside = f" {field} != {{ {listed} }}" if (listed := ", ".join(map(str, excepted))) else ""
        if network.prefixlen:
            yield f"{field} {network}{outside}"
        elif (
            topology.inside
        ):  # "anywhere" means outside the fabric, including all traffic that enters through a node's port
            yield f"{field} != {{ {', '.join(map(family.address, topology.inside))} }}{outside}"
            yield f"{field} @nodes{outside}"
            if direction is _INGRESS and topology.services:
                yield f"ct status dnat ct original {family.name} daddr != {family.address(topology.services)}{outside}"

    def _ports(self, rule: NetworkPolicyRule, direction: _Direction, name: str) -> Iterator[str]:
        """Yields the nftables matches for the rule's ports, and defines the set for named ports."""
        if not rule.ports:
            yield ""
        for protocol in Protocol:
            ranges = (numbered(port) for port in rule.ports if (port.protocol or Protocol.TCP) is protocol)
            if listed := ", ".join(_merged(span for span in ranges if span is not None)):
                yield f"{protocol.value.lower()} dport {{ {listed} }}"
        if names := [port for port in rule.ports if numbered(port) is None]:
            ends = frozenset(
                f"{self._family.address(replica.address)} . {(port.protocol or Protocol.TCP).value.lower()} . {number}"
                for replica in (self._own.values() if direction is _INGRESS else self.replicas)
                for port in (names if replica.ports else ())
                for number in named(port, replica)
            )
            self.sets[name] = (f"{self._family.address_type} . inet_proto . inet_service", ends)
            yield f"{self._family.name} daddr . meta l4proto . th dport @{name}"


def _merged(ranges: Iterable[range]) -> Iterator[str]:
    """Returns the port ranges in nft syntax, merged because nft refuses intervals that overlap."""
    joined: list[list[int]] = []
    for span in sorted(ranges, key=lambda item: item.start):
        if joined and span.start <= joined[-1][1] + 1:
            joined[-1][1] = max(joined[-1][1], span.stop - 1)
        else:
            joined.append([span.start, span.stop - 1])
    return (str(first) if first == last else f"{first}-{last}" for first, last in joined)


def _name(prefix: str, *parts: str) -> str:
    """Returns a hashed name, so that no user-supplied text becomes part of a rule."""
    return f"{prefix}_{hashlib.sha256('/'.join(parts).encode()).hexdigest()[:24]}"


@nft.remembered
def why_not() -> str:
    """Returns why this kernel cannot enforce policies; empty if it can. Blocks for about 10 ms the first time."""
    rule = NetworkPolicyRule((NetworkPolicyPeer(cidr="0.0.0.0/0"),), (NetworkPolicyPort(port="1", end_port=2),))
    policy = NetworkPolicy(Metadata("p", "n"), NetworkPolicySpec(ingress=NetworkPolicyRules((rule,))))
    network = "192.0.2.0/24"
    topology = Topology({"r": ("n", "192.0.2.1")}, (network,), network)
    tried = table(nft.probe_name(), Policies((policy,), (CatalogueReplica("r", "n"),)), topology)
    return nft.probe(f"{script(None, tried)}delete table {tried.name}\n")
