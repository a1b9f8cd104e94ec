"""Enforces a workload's egress rules (`spec.egress`) on connections that leave the fabric.

An nftables table filters the connections that a replica opens to other machines and to this host, after virtual IPs and
host ports are translated. `isolation` filters traffic to replicas and prevents source address spoofing. DNS always
works, because this host's resolver is open to its replicas. So is its S3 gateway, which needs an access key. For a
rule that allows a name, a set holds the addresses that the workload's replicas resolved for it.

The kernel records denied connections in a set that `denied` reads.
"""

import hashlib
import json
import subprocess
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from ipaddress import IPv4Address, ip_address, ip_network
from types import MappingProxyType
from typing import Any, Final

from cloudless.agent.network import ports
from cloudless.agent.network.kernel import nft
from cloudless.agent.network.kernel.families import IPV4, Family
from cloudless.agent.network.kernel.tables import Table, script
from cloudless.core.spec import Egress, EgressRule, Protocol

type Denial = tuple[str, str, str, int]  # replica's IPv4 address, destination, tcp or udp, port

# the timeout counts from each entry's last attempt
_NOTED: Final = "flags dynamic,timeout; size 4096; timeout 1h; counter"
# The host needs neighbour discovery to reach its replicas.
_NEIGHBOURS: Final = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"
_TIMEOUT_S: Final = 20
_HOST: Final = "host_"


def leaving(
    bridge: str,
    held: Mapping[IPv4Address, Egress],
    inside: Collection[str],
    named: Mapping[str, frozenset[str]] = MappingProxyType({}),
    family: Family = IPV4,
    s3: Collection[tuple[str, int]] = (),
) -> Table:
    """Builds the egress table. `held`: the rules of each restricted replica, by address; others are unrestricted.
    `inside`: the fabric's networks; empty if unknown. Packets that may be for the fabric are then dropped, so that a
    retry can succeed. `named`: the addresses of each rule's `host`. `s3`: address and port of this node's S3
    gateway."""
    here, ip, kind = f'"{bridge}"', family.name, family.address_type
    fabric = ", ".join(map(family.address, inside))
    chains = {
        "begun": (
            f"iifname != {here} accept",
            "ct state established,related accept",
            *((_NEIGHBOURS,) if family.embedding else ()),
            "fib daddr type local meta l4proto { tcp, udp } th dport 53 accept",
            *(f"ip daddr {host} tcp dport {port} accept" for host, port in sorted(s3) if not family.embedding),
            *((f"fib daddr type != local {ip} daddr {{ {fabric} }} accept",) if inside else ()),
            f"fib daddr type != local fib daddr oifname {here} accept",
            f"{ip} saddr vmap @held",
        ),
        "refuse": (
            *(() if inside else ("fib daddr type != local drop",)),
            f"meta l4proto {{ tcp, udp }} update @denied {{ {ip} saddr . {ip} daddr . meta l4proto . th dport }}",
            # With `br_netfilter` loaded, as with Docker, a reset is not translated back to the virtual IP, so the
            # client would hang. ICMP errors are translated.
            f"meta l4proto tcp ct status dnat reject with {family.icmp} port-unreachable",
            "meta l4proto tcp reject with tcp reset",
            f"reject with {family.icmp} admin-prohibited",
        ),
        **{
            _from(address): (*(f"{match} accept" for match in _matches(egress, family)), "goto refuse")
            for address, egress in held.items()
        },
    }
    sets = {
        "denied": (f"{kind} . {kind} . inet_proto . inet_service; {_NOTED}", frozenset[str]()),
        "held": (f"{kind} : verdict", frozenset(f"{family.address(source)} : goto {_from(source)}" for source in held)),
        **{_set_of(host): (kind, family.own(named.get(host, ()))) for host in hosts(held.values())},
    }
    return Table(f"{ip} {table_name(bridge)}", "begun", "type filter hook prerouting priority -99", chains, sets)


def hosts(held: Iterable[Egress]) -> frozenset[str]:
    """Returns the host names that these rules allow."""
    return frozenset(rule.host for egress in held for rule in egress.allow if rule.host)


def named(bridge: str, wanted: Iterable[str], families: Iterable[Family] = (IPV4,)) -> dict[str, frozenset[str]]:
    """Reads the addresses of these names from the kernel (see `leaving`), so that a restarted agent keeps them. Blocks
    for about 10 ms per family. Empty if there is no table yet."""
    found: defaultdict[str, set[str]] = defaultdict(set)
    for family in families:
        try:
            for item in _nft_list("table", family.name, table_name(bridge)):
                if "set" in item and item["set"]["name"].startswith(_HOST):
                    found[item["set"]["name"]].update(str(ip_address(text)) for text in item["set"].get("elem", ()))
        except subprocess.SubprocessError, ValueError, LookupError, TypeError:
            continue
    return {host: frozenset(found[_set_of(host)]) for host in wanted if found.get(_set_of(host))}


def add_named(bridge: str, found: Mapping[str, frozenset[str]], families: Iterable[Family]) -> None:
    """Adds addresses to the names of an existing table. Idempotent. Raises as `nft.run` does."""
    nft.run(
        "".join(
            f"add element {family.name} {table_name(bridge)} {_set_of(host)} {{ {', '.join(own)} }}\n"
            for family in families
            for host, addresses in found.items()
            if (own := family.own(addresses))
        )
    )


def denied(bridge: str, families: Iterable[Family] = (IPV4,)) -> dict[Denial, int]:
    """Returns the denials of the last hour with their counts. Blocks for about 10 ms per family. Raises OSError."""
    try:
        return {
            denial: times
            for family in families
            for item in _nft_list("set", family.name, table_name(bridge), "denied")
            for denial, times in _read(item, family)
        }
    except (subprocess.SubprocessError, ValueError, LookupError, TypeError) as error:
        raise OSError(f"cannot read denied connections from nft: {error}") from None


def _nft_list(*words: str) -> list[dict[str, Any]]:
    """Runs `nft -j list` with the words, and returns the parsed objects."""
    command = ["nft", "-j", "list", *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=_TIMEOUT_S, check=True)
    found: list[dict[str, Any]] = json.loads(done.stdout)["nftables"]
    return found


def _read(item: Mapping[str, Any], family: Family) -> Iterator[tuple[Denial, int]]:
    """Yields each denial in a listed nft set, with its packet count."""
    for element in item.get("set", {}).get("elem", ()):
        source, target, protocol, port = element["elem"]["val"]["concat"]
        yield (family.known(source), target, protocol, port), element["elem"]["counter"]["packets"]


def _matches(egress: Egress, family: Family) -> Iterator[str]:
    """Yields the nft matches of the rules, except for networks of the other family."""
    return (_match(rule, family) for rule in egress.allow if rule.host or family.own([rule.cidr]))


def _match(rule: EgressRule, family: Family) -> str:
    """Returns the nftables expression that matches the rule's destination and ports."""
    receiver = f"{family.name} daddr {f'@{_set_of(rule.host)}' if rule.host else ip_network(rule.cidr)}"
    if not rule.ports:
        return receiver
    protocols = rule.protocol.value.lower() if rule.protocol else ", ".join(known.value.lower() for known in Protocol)
    return f"{receiver} meta l4proto {{ {protocols} }} th dport {{ {', '.join(map(str, sorted(set(rule.ports))))} }}"


def _set_of(host: str) -> str:
    """Returns the name of the nft set that holds a host name's addresses."""
    return _HOST + hashlib.sha256(host.encode()).hexdigest()[:16]


def _from(address: IPv4Address) -> str:
    """Returns the name of the chain for packets from this replica address."""
    return f"from_{str(address).replace('.', '_')}"


def table_name(bridge: str) -> str:
    return f"{ports.table_name(bridge)}_egress"


@nft.remembered
def why_not() -> str:
    """Returns why this kernel cannot enforce egress rules, or "". Blocks for about 10 ms the first time."""
    rules = Egress((EgressRule("192.0.2.0/24", (443,)),))
    table = leaving(nft.probe_name(), {IPv4Address("192.0.2.1"): rules}, ["192.0.2.0/24"])
    return nft.probe(f"{script(None, table)}delete table {table.name}\n")
