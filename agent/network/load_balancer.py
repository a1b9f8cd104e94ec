"""Implements virtual IPs: nftables forwards each new connection to one of a service's ready replicas.

The table is separate from the host port table and is named after the agent's bridge. A verdict map selects one chain
per service port by address, protocol and port, so the cost per packet does not depend on the number of services. The
agent writes the whole table at start, and afterwards only changed chains. Each write is one transaction, so no
connection sees a partial update. The kernel state survives the agent.

Connections come from replicas on the bridge, from the node itself, and through node ports. A connection that no service
serves is rejected immediately. Between replicas on one bridge, the host port table masquerades connections so that
replies are translated back.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from ipaddress import IPv4Address, IPv4Network
from types import MappingProxyType
from typing import Final

from cloudless.agent.core.backends import Backends, Key
from cloudless.agent.network import nft, ports
from cloudless.agent.network.addresses import mesh_link
from cloudless.agent.network.conntrack import Address, End, Flow
from cloudless.agent.network.families import IPV4, Family, remove_tables
from cloudless.errors import CloudlessError

# Of all tables alike, so that a client keeps its replica when the table is written again.
_HASH_SEED: Final = "0xc10d1e55"


def of_datagrams(backends: Mapping[Key, Backends]) -> dict[Key, Backends]:
    return {key: each for key, each in backends.items() if key[1] == "udp"}


def misled(
    network: IPv4Network,
    backends: Mapping[Key, Backends],
    before: Mapping[Key, Backends] = MappingProxyType({}),
    *,
    is_own: Callable[[Address], bool],
) -> Callable[[Flow], bool]:
    """Whether a flow of datagrams to a virtual IP, or through a port of this host, goes where the service does not lead
    any more, or not yet did. `before`: the backends until now; `is_own`: whether this host has an address."""
    leads: dict[End, frozenset[IPv4Address]] = {
        (IPv4Address(address), port): frozenset(IPv4Address(target) for target, _ in each.targets)
        for (address, _, port), each in of_datagrams(backends).items()
    }
    entered = {
        each.node_port: frozenset(IPv4Address(target) for target, _ in each.targets)
        for each in (*of_datagrams(before).values(), *of_datagrams(backends).values())
        if each.node_port
    }
    closed = entered.keys() - {each.node_port for each in of_datagrams(backends).values()}
    entered |= dict.fromkeys(closed, frozenset())

    def is_misled(flow: Flow) -> bool:
        address, port = flow.sent_to
        if address in network:
            return flow.answered_from not in leads.get(flow.sent_to, ())
        if port not in entered or flow.answered_from in entered[port]:
            return False
        if flow.answered_from == address:  # it was led nowhere: this host itself got it, or somebody else's server does
            return bool(entered[port]) and is_own(address)
        return True

    return is_misled


def table_name(bridge: str) -> str:
    return f"{ports.table_name(bridge)}_services"


def ruleset(
    bridge: str,
    network: IPv4Network,
    backends: Mapping[Key, Backends],
    *,
    sender: IPv4Address | None = None,
    family: Family = IPV4,
) -> str:
    """The whole table as an nft script that replaces it atomically. Pure. `sender`: the address from which this host
    sends to replicas of other nodes, where it has one."""
    ip, table, virtual = family.name, f"{family.name} {table_name(bridge)}", family.address(network)
    chains = [
        f"  chain {_chain(key)} {{\n    {_rule(family, key, each)}\n  }}" for key, each in sorted(backends.items())
    ]
    elements = _content(f"{_element(family, key)} : goto {_chain(key)}" for key in sorted(backends))
    entrances = _content(_entrance(key, each) for key, each in sorted(backends.items()) if each.node_port)
    # Not on the loopback, whose addresses lead to no other host.
    enter = f"fib daddr type local {ip} daddr != {family.loopback} meta l4proto . th dport vmap @entrances"
    # Whoever entered here is answered from here, also by replicas of other nodes.
    leave = f'oifname "{mesh_link(bridge)}" ct status dnat ct original {ip} daddr != {virtual} snat to '
    return "\n".join(
        [
            f"add table {table}",
            f"delete table {table}",
            f"table {table} {{",
            *chains,
            f"  map services {{ type {family.address_type} . inet_proto . inet_service : verdict{elements}; }}",
            f"  map entrances {{ type inet_proto . inet_service : verdict{entrances}; }}",
            "  chain balance {",
            f"    {ip} daddr . meta l4proto . th dport vmap @services",
            "  }",
            "  chain incoming {",
            "    type nat hook prerouting priority dstnat;",
            f'    iifname "{bridge}" jump balance',
            f"    {enter}",
            "  }",
            "  chain local {",
            "    type nat hook output priority -100;",
            "    jump balance",
            f"    {enter}",
            "  }",
            "  chain leaving {",
            "    type nat hook postrouting priority srcnat;",
            *([f"    {leave}{family.address(sender)}"] if sender else ()),
            "  }",
            "  chain refuse {",
            "    meta l4proto tcp reject with tcp reset",
            f"    reject with {family.icmp} port-unreachable",
            "  }",
            "  chain refuse_incoming {",
            "    type filter hook forward priority filter - 1;",  # else what isolates replicas may drop it
            f'    iifname "{bridge}" {ip} daddr {virtual} jump refuse',
            "  }",
            "  chain refuse_local {",
            "    type filter hook output priority filter;",
            f"    {ip} daddr {virtual} jump refuse",
            "  }",
            "}",
            "",
        ]
    )


def changes(
    bridge: str, before: Mapping[Key, Backends], after: Mapping[Key, Backends], *, family: Family = IPV4
) -> str:
    """The script that brings the table of `before` to `after`; empty: nothing differs. Pure."""
    return "".join(f"{line}\n" for line in _changes(table_name(bridge), family, before, after))


def _changes(name: str, family: Family, before: Mapping[Key, Backends], after: Mapping[Key, Backends]) -> Iterator[str]:
    table = f"{family.name} {name}"
    for key, backends in sorted(before.items()):
        if backends.node_port and (key not in after or after[key].node_port != backends.node_port):
            yield f"delete element {table} entrances {{ {_entrance(key, backends)} }}"
    for key in sorted(before.keys() - after.keys()):
        yield f"delete element {table} services {{ {_element(family, key)} }}"
        yield f"delete chain {table} {_chain(key)}"
    for key, backends in sorted(after.items()):
        known = before.get(key)
        if known == backends:
            continue
        chain = _chain(key)
        yield f"{'add' if known is None else 'flush'} chain {table} {chain}"
        yield f"add rule {table} {chain} {_rule(family, key, backends)}"
        if known is None:
            yield f"add element {table} services {{ {_element(family, key)} : goto {chain} }}"
        if backends.node_port and (known is None or known.node_port != backends.node_port):
            yield f"add element {table} entrances {{ {_entrance(key, backends)} }}"


def _chain(key: Key) -> str:
    address, protocol, port = key
    return f"{protocol}_{address.replace('.', '_')}_{port}"


def _element(family: Family, key: Key) -> str:
    address, protocol, port = key
    return f"{family.address(address)} . {protocol} . {port}"


def _entrance(key: Key, backends: Backends) -> str:
    return f"{key[1]} . {backends.node_port} : goto {_chain(key)}"


def _content(elements: Iterable[str]) -> str:
    listed = ", ".join(elements)
    return f"; elements = {{ {listed} }}" if listed else ""


def _rule(family: Family, key: Key, backends: Backends) -> str:
    protocol, targets = key[1], backends.targets
    if len(targets) == 1:
        return f"meta l4proto {protocol} dnat to {family.end(*targets[0])}"
    pick = (
        f"jhash {family.name} saddr mod {len(targets)} seed {_HASH_SEED}"
        if backends.sticky
        else f"numgen inc mod {len(targets)}"
    )
    listed = ", ".join(f"{index} : {family.address(address)} . {port}" for index, (address, port) in enumerate(targets))
    return f"meta l4proto {protocol} dnat {family.name} addr . port to {pick} map {{ {listed} }}"


def remove_table(bridge: str) -> None:
    """Repeatable."""
    remove_tables(table_name(bridge))


def why_not() -> str:
    """Why this node cannot lead connections to services; empty: it can. Asked of the kernel itself, in a transaction
    that leaves nothing. Blocks for about 10 ms."""
    bridge = nft.probe_name()
    two = Backends((("127.0.0.1", 1), ("127.0.0.1", 2)))
    tried = {("127.0.0.1", "tcp", 1): two, ("127.0.0.1", "udp", 1): Backends(two.targets, sticky=True)}
    script = ruleset(bridge, IPv4Network("127.0.0.0/30"), tried)
    try:
        nft.run(f"{script}delete table ip {table_name(bridge)}\n")
    except CloudlessError as error:
        return error.message
    return ""
