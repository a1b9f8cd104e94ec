"""Finds the rules of other firewalls that block the traffic of replicas, and the commands that allow it. Pure."""

import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv6Interface
from pathlib import PurePath
from typing import Final

from cloudless.agent.network.addresses import access_link, mesh_link
from cloudless.agent.network.firewall import rule_evaluation
from cloudless.agent.network.firewall.rule_evaluation import BaseChain, Drop, Packet, Ruleset
from cloudless.core.overlay.diagnosis import FirewallBlock

_RULE_CHARS_MAX: Final = 200
_FAMILIES: Final = {"ip": "ipv4", "ip6": "ipv6"}  # an `inet` table sees both families


@dataclass(frozen=True, slots=True)
class Flow:
    """Describes traffic that replicas need. `side` is the field of `packet`, `iif` or `oif`, that names a link of the
    agent. With `public`, that link is the host's own instead, and must not become trusted."""

    name: str
    hook: str
    packet: Packet
    side: str = "iif"
    public: bool = False


def flows(bridge: str, gateways: Iterable[IPv4Interface | IPv6Interface], *, uplink: str) -> Iterator[Flow]:
    """Yields the flows that replicas need. `gateways` are the bridge's addresses; `uplink` is the outside link, or
    ""."""
    mesh = mesh_link(bridge)
    for gateway in gateways:
        replica = str(gateway.ip + 1)
        first = {"family": f"ipv{gateway.version}", "state": "new", "status": "", "protocol": "tcp"}
        if gateway.version == 4:  # the resolver has no other address
            query = {**first, "iif": bridge, "oif": "", "saddr": replica, "daddr": str(gateway.ip), "dport": "53"}
            for protocol in ("udp", "tcp"):
                yield Flow("DNS queries", "input", {**query, "protocol": protocol, "daddr_type": "local"})
        sent, received = {**first, "iif": bridge, "saddr": replica}, {**first, "oif": bridge, "daddr": replica}
        yield Flow("traffic between replicas", "forward", {**sent, **received, "daddr": str(gateway.ip + 2)})
        yield Flow("traffic between nodes", "forward", {**sent, "oif": mesh})
        yield Flow("traffic between nodes", "forward", {**received, "iif": mesh})
        if uplink:
            published = {**first, "iif": uplink, "status": "dnat"}
            yield Flow("outbound traffic", "forward", {**sent, "oif": uplink})
            yield Flow("published ports", "forward", {**received, **published}, "oif")
            yield Flow("published ports", "forward", {**published, "oif": mesh}, "oif")


def device_flows(bridge: str, *, uplink: str, port: int) -> Iterator[Flow]:
    """Yields the flows of a gateway for private devices, which listens on this UDP port."""
    first = {"family": "ipv4", "state": "new", "status": "", "iif": access_link(bridge)}
    local = {**first, "oif": "", "daddr_type": "local"}
    if uplink:
        yield public_flow(uplink, "udp", port, name="WireGuard gateway")
    for protocol, offered in (("udp", "53"), ("tcp", "53"), ("tcp", "80"), ("tcp", "443")):
        yield Flow("traffic from private devices", "input", {**local, "protocol": protocol, "dport": offered})
    for link in (bridge, mesh_link(bridge)):
        yield Flow("traffic from private devices", "forward", {**first, "protocol": "tcp", "oif": link})


def public_flow(link: str, protocol: str, port: int, *, name: str = "requests") -> Flow:
    """Returns the flow from any client, through a link of the host, to a port of the host."""
    first = {"family": "ipv4", "state": "new", "status": "", "oif": "", "daddr_type": "local"}
    return Flow(name, "input", {**first, "iif": link, "protocol": protocol, "dport": str(port)}, public=True)


def blockages(rulesets: Iterable[Ruleset], needed: Sequence[Flow]) -> tuple[FirewallBlock, ...]:
    """Returns one result for each firewall that blocks a flow in `needed`."""
    found: dict[str, list[tuple[Ruleset, BaseChain, Flow, Drop]]] = {}
    for ruleset in rulesets:
        family = _FAMILIES.get(ruleset.table.partition(" ")[0])
        for base in ruleset.bases:
            for flow in needed:
                applies = flow.hook == base.hook and family in (None, flow.packet["family"])
                if applies and (drop := rule_evaluation.dropped(ruleset, base, flow.packet)) is not None:
                    found.setdefault(_manager(ruleset, drop), []).append((ruleset, base, flow, drop))
    return tuple(
        FirewallBlock(
            firewall=manager,
            traffic=_unique(flow.name for _, _, flow, _ in drops),
            rules=_unique(_describe_rule(ruleset, base, drop) for ruleset, base, _, drop in drops),
            command=_command(manager, drops),
            certain=any(drop.certain for *_, drop in drops),
        )
        for manager, drops in found.items()
    )


def _manager(ruleset: Ruleset, drop: Drop) -> str:
    """Returns the tool whose command overrides this drop. Rules added directly, bypassing ufw or firewalld, are not
    attributed to those tools."""
    if ruleset.table == "inet firewalld" or "FORWARD_ZONES" in ruleset.chains:  # firewalld's two backends
        return "firewalld"
    if ruleset.program == "nft":
        return "nftables"
    has_ufw = "ufw-user-input" in ruleset.chains or "ufw6-user-input" in ruleset.chains
    return "ufw" if has_ufw and (drop.chain.startswith("ufw") or not drop.rule) else "iptables"


def _describe_rule(ruleset: Ruleset, base: BaseChain, drop: Drop) -> str:
    """Returns the text of the dropping rule or policy, with its table and chain."""
    where = f"{ruleset.table if ruleset.program == 'nft' else PurePath(ruleset.program).name} {base.name}"
    if not drop.rule:
        return f"policy drop of {where}"
    text = "".join(char if char.isprintable() else "?" for char in drop.rule[:_RULE_CHARS_MAX])
    return f"`{text}` in {where}" + (f" > {drop.chain}" if drop.chain != base.name else "")


def _command(manager: str, drops: Sequence[tuple[Ruleset, BaseChain, Flow, Drop]]) -> str:
    """Returns the shell command that allows the dropped flows in this firewall."""
    if manager == "firewalld":
        return _firewalld([flow for _, _, flow, _ in drops])
    return " && ".join(_unique(shlex.join(_allow(manager, ruleset, base, flow)) for ruleset, base, flow, _ in drops))


def _firewalld(blocked: Sequence[Flow]) -> str:
    """Returns the `firewall-cmd` command line that allows the blocked flows."""
    links = _unique(f"--change-interface={flow.packet[flow.side]}" for flow in blocked if not flow.public)
    ports = _unique(f"--add-port={flow.packet['dport']}/{flow.packet['protocol']}" for flow in blocked if flow.public)
    changes = (("--zone=trusted", *links) if links else (), ports)
    commands = (shlex.join(["firewall-cmd", "--permanent", *flags]) for flags in changes if flags)
    return " && ".join((*commands, "firewall-cmd --reload"))


def _allow(manager: str, ruleset: Ruleset, base: BaseChain, flow: Flow) -> list[str]:
    """Returns the command that accepts the flow before any other rule."""
    link, inward, protocol = flow.packet[flow.side], flow.side == "iif", flow.packet["protocol"]
    port = flow.packet.get("dport")
    if manager == "ufw":
        rule = ["prepend", "allow", "in" if inward else "out", "on", link]
        return ["ufw", *rule, "to", "any", "port", port] if port else ["ufw", "route", *rule]
    if manager == "iptables":
        ports = ["-p", protocol, "--dport", port] if port else []
        return [PurePath(ruleset.program).name, "-I", base.name, "-i" if inward else "-o", link, *ports, "-j", "ACCEPT"]
    only = f" {protocol} dport {port}" if port else ""
    return ["nft", f'insert rule {ruleset.table} {base.name} {flow.side}name "{link}"{only} accept']


def _unique(texts: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(texts))
