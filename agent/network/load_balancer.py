"""Implements virtual IPs: nftables forwards each new connection to one of a service's ready replicas.

The table is separate from the host port table and is named after the agent's bridge. A verdict map selects one chain
per service port by address, protocol and port, so the cost per packet does not depend on the number of services. The
agent writes the whole table at start, and afterwards only changed chains. Each write is one transaction, so no
connection sees a partial update. The kernel state survives the agent.

Connections come from replicas on the bridge, from the node itself, and through node ports. A connection that no service
serves is rejected immediately. Between replicas on one bridge, the host port table masquerades connections so that
replies are translated back.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from ipaddress import IPv4Address, IPv4Network
from types import MappingProxyType
from typing import Final

from cloudless.agent.core.routing.backends import ANY, NODE, Backends, Key
from cloudless.agent.network import ports, reservations
from cloudless.agent.network.addresses import access_link, mesh_link
from cloudless.agent.network.kernel import nft
from cloudless.agent.network.kernel.conntrack import Address, End, Flow
from cloudless.agent.network.kernel.families import IPV4, Family, remove_tables
from cloudless.agent.network.quiet_ports import QUIET_PORTS
from cloudless.core.service import WILDCARDS

# All tables use this seed, so that a client keeps its replica when the table is rewritten.
_HASH_SEED: Final = "0xc10d1e55"


def of_datagrams(backends: Mapping[Key, Backends]) -> dict[Key, Backends]:
    """Returns the backends that can receive UDP."""
    return {key: backend for key, backend in backends.items() if key[1] in ("udp", ANY)}


def stale_flows(
    network: IPv4Network,
    backends: Mapping[Key, Backends],
    before: Mapping[Key, Backends] = MappingProxyType({}),
    *,
    is_own: Callable[[Address], bool],
) -> Callable[[Flow], bool]:
    """Returns a predicate for UDP flows to a virtual IP or node port whose destination is no longer a backend. `before`
    has the previous backends, and `is_own` tells whether this host has an address."""
    leads: dict[End, frozenset[IPv4Address]] = {
        (IPv4Address(address), port): frozenset(IPv4Address(target) for target, _ in backend.targets)
        for (address, _, port), backend in of_datagrams(backends).items()
        if not address.startswith(NODE)
    }
    entered = {old.node_port: set[IPv4Address]() for old in of_datagrams(before).values() if old.node_port}
    for backend in of_datagrams(backends).values():
        if backend.node_port:
            entered.setdefault(backend.node_port, set()).update(IPv4Address(target) for target, _ in backend.targets)

    def is_stale(flow: Flow) -> bool:
        """Returns whether a tracked flow to a virtual IP or node port does not go to a current endpoint."""
        address, port = flow.sent_to
        if address in network:
            return flow.answered_from not in leads.get(flow.sent_to, leads.get((address, 0), ()))
        if port not in entered or flow.answered_from in entered[port]:
            return False
        if flow.answered_from == address:  # not translated: it goes to this host itself, or to an unrelated server
            return bool(entered[port]) and is_own(address)
        return True

    return is_stale


def table_name(bridge: str) -> str:
    return f"{ports.table_name(bridge)}_services"


def hold_table_name(bridge: str) -> str:
    """Returns the name of the table of `sleep.holder`."""
    return f"{ports.table_name(bridge)}_sleep"


def ruleset(
    bridge: str,
    network: IPv4Network,
    backends: Mapping[Key, Backends],
    *,
    sender: IPv4Address | None = None,
    family: Family = IPV4,
    name_servers: Collection[str] = (),
    spared: Collection[IPv4Network] = (),
) -> str:
    """Returns the whole table as an nft script that replaces it atomically. Pure. `sender`: the address from which this
    host sends to replicas of other nodes, where it has one. `name_servers`: as in `reservations.sparing`. `spared`: the
    host's own networks among the virtual IPs, which only replicas use as such."""
    ip, table, virtual = family.name, f"{family.name} {table_name(bridge)}", family.address(network)
    chains = [
        f"  chain {_chain(key)} {{ {'; '.join(_rules(family, key, pool))}; }}" for key, pool in sorted(backends.items())
    ]
    maps: defaultdict[str, list[str]] = defaultdict(list)
    for key, pool in sorted(backends.items()):
        for name, match in _elements(family, key, pool).items():
            maps[name].append(f"{match} : goto {_chain(key)}")
    service = "inet_proto . inet_service"
    end = f"{family.address_type} . {service}"
    types = {"services": end, "all_ports": family.address_type, "entrances": service, "bound": end}
    # Only this host may use its loopback addresses, and the kernel cannot forward ::1 at all.
    enter = f"fib daddr type local {ip} daddr != {family.loopback} jump node_ports"
    enter_locally = enter if family.embedding else "fib daddr type local jump node_ports"
    # Source NAT for node ports, so that replies from replicas on other nodes return through this node.
    leave = f'oifname "{mesh_link(bridge)}" ct status dnat ct original {ip} daddr != {virtual} snat to '
    # A client that happens to use one of these ports would not count as traffic of a workload that may sleep.
    quiet = f"meta l4proto {{ tcp, udp }} th sport {QUIET_PORTS[0]}-{QUIET_PORTS[-1]}"
    own = family.address(sender) if sender else ""
    hosts = f"{ip} daddr != {{ {', '.join(map(family.address, spared))} }} " if spared else ""
    remapped = f"{f'[{own}]' if ':' in own else own}:32768-{QUIET_PORTS[0] - 1}"
    return "\n".join(
        [
            f"add table {table}",
            f"delete table {table}",
            f"table {table} {{",
            *chains,
            *(f"  map {name} {{ type {kind} : verdict{_content(maps[name])}; }}" for name, kind in types.items()),
            "  chain balance {",
            f"    {ip} daddr . meta l4proto . th dport vmap @services",
            f"    {ip} daddr vmap @all_ports",
            "  }",
            "  chain node_ports {",
            f"    {ip} daddr . meta l4proto . th dport vmap @bound",
            *reservations.sparing(family, name_servers),
            "    meta l4proto . th dport vmap @entrances",
            "  }",
            "  chain incoming {",
            "    type nat hook prerouting priority dstnat;",
            f'    iifname "{bridge}" jump balance',
            f'    iifname "{access_link(bridge)}" jump balance',
            f"    {enter}",
            "  }",
            "  chain local {",
            "    type nat hook output priority -100;",
            f"    {hosts}jump balance",
            f"    {enter_locally}",
            "  }",
            "  chain leaving {",
            "    type nat hook postrouting priority srcnat;",
            *([f"    {quiet} {leave}{remapped}", f"    {leave}{own}"] if sender else ()),
            "  }",
            "  chain refuse {",
            "    meta l4proto tcp reject with tcp reset",
            f"    reject with {family.icmp} port-unreachable",
            "  }",
            "  chain refuse_incoming {",
            "    type filter hook forward priority filter - 1;",  # before the isolation table, which might drop it
            f'    iifname "{bridge}" {ip} daddr {virtual} jump refuse',
            "  }",
            "  chain refuse_local {",
            "    type filter hook output priority filter;",
            f"    {hosts}{ip} daddr {virtual} jump refuse",
            "  }",
            "}",
            "",
        ]
    )


def changes(
    bridge: str, before: Mapping[Key, Backends], after: Mapping[Key, Backends], *, family: Family = IPV4
) -> str:
    """Returns the script that changes the table from `before` to `after`; empty if they are equal. Pure."""
    return "".join(f"{line}\n" for line in _changes(table_name(bridge), family, before, after))


def _changes(name: str, family: Family, before: Mapping[Key, Backends], after: Mapping[Key, Backends]) -> Iterator[str]:
    """Yields the nftables commands that change the services' chains and maps from before to after."""
    table = f"{family.name} {name}"
    changed = sorted(key for key in before.keys() | after.keys() if before.get(key) != after.get(key))
    old = {key: _elements(family, key, before[key]) if key in before else {} for key in changed}
    new = {key: _elements(family, key, after[key]) if key in after else {} for key in changed}
    for key in changed:
        for map_name, match in old[key].items():
            if new[key].get(map_name) != match:
                verdict = "" if map_name == "services" else f" : goto {_chain(key)}"
                yield f"delete element {table} {map_name} {{ {match}{verdict} }}"
        if key not in after:
            yield f"delete chain {table} {_chain(key)}"
    for key in (key for key in changed if key in after):
        chain = _chain(key)
        yield f"{'flush' if key in before else 'add'} chain {table} {chain}"
        yield from (f"add rule {table} {chain} {rule}" for rule in _rules(family, key, after[key]))
        for map_name, match in new[key].items():
            if old[key].get(map_name) != match:
                yield f"add element {table} {map_name} {{ {match} : goto {chain} }}"


def _chain(key: Key) -> str:
    """Returns the name of the nftables chain for an address, protocol and port."""
    address, protocol, port = key
    return f"{protocol}_{address.replace('.', '_').replace(':', '-')}_{port}"


def _elements(family: Family, key: Key, backends: Backends) -> dict[str, str]:
    """Returns the map keys that select a chain, by map name."""
    address, protocol, port = key
    if protocol == ANY:
        return {"all_ports": family.address(address)}
    if not address.startswith(NODE):
        entrance = {"entrances": f"{protocol} . {backends.node_port}"} if backends.node_port else {}
        return entrance | {"services": f"{family.address(address)} . {protocol} . {port}"}
    address = address.removeprefix(NODE)
    if address and not family.own([address]):
        return {}
    if not address or address in WILDCARDS:
        return {"entrances": f"{protocol} . {port}"}
    return {"bound": f"{address} . {protocol} . {port}"}


def _content(elements: Iterable[str]) -> str:
    """Returns the `elements` clause of an nftables set, or an empty string if there are none."""
    listed = ", ".join(elements)
    return f"; elements = {{ {listed} }}" if listed else ""


def _rules(family: Family, key: Key, backends: Backends) -> Iterator[str]:
    """Yields the DNAT rules of a service port's chain. The last rule has no map: during a commit, a packet can find the
    map of the old rule empty."""
    protocol, targets = key[1], backends.targets
    if len(targets) > 1:
        yield _balancing(family, protocol, backends)
    if protocol == ANY:
        yield f"dnat to {family.address(targets[0][0])}"
    else:
        yield f"meta l4proto {protocol} dnat to {family.end(*targets[0])}"


def _balancing(family: Family, protocol: str, backends: Backends) -> str:
    """Returns the DNAT rule that picks a backend by source hash if sticky, or else round robin."""
    targets = backends.targets
    pick = (
        f"jhash {family.name} saddr mod {len(targets)} seed {_HASH_SEED}"
        if backends.sticky
        else f"numgen inc mod {len(targets)}"
    )
    if protocol == ANY:
        listed = ", ".join(f"{index} : {family.address(address)}" for index, (address, _) in enumerate(targets))
        return f"dnat to {pick} map {{ {listed} }}"
    listed = ", ".join(f"{index} : {family.address(address)} . {port}" for index, (address, port) in enumerate(targets))
    return f"meta l4proto {protocol} dnat {family.name} addr . port to {pick} map {{ {listed} }}"


def remove_table(bridge: str) -> None:
    """Deletes the services table and the sleep table. Idempotent."""
    remove_tables(table_name(bridge), hold_table_name(bridge))


def why_not() -> str:
    """Returns why this node cannot forward connections to services; empty if it can. Probes the kernel with a
    transaction that leaves no state. Blocks for about 10 ms."""
    bridge = nft.probe_name()
    two = Backends((("127.0.0.1", 1), ("127.0.0.1", 2)))
    tried = {("127.0.0.1", "tcp", 1): two, ("127.0.0.1", "udp", 1): Backends(two.targets, sticky=True)}
    script = ruleset(bridge, IPv4Network("127.0.0.0/30"), tried)
    return nft.probe(f"{script}delete table ip {table_name(bridge)}\n")
