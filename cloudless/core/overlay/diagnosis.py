"""Diagnoses a node's overlay network: turns observed facts into findings with remedies. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from ipaddress import IPv4Network
from typing import Final

from cloudless.core.overlay.paths import Kind, Nat
from cloudless.findings import OK, PROBLEM, WARNING, Diagnosis

# The overlay's overhead per packet over IPv4: QUIC, UDP and IP. A relay adds nine bytes.
ENVELOPE_BYTES: Final = 70
# Certificates are valid from five minutes before issue, and are renewed eight hours before they expire.
_BEHIND_MS_MAX: Final = 5 * 60_000
_AHEAD_MS_MAX: Final = 8 * 3_600_000
_SKEW_MS_MAX: Final = 5_000  # the threshold of the event node.clock_skewed

OPEN_PORT: Final = (
    "allow inbound UDP on a coordinator's API port (8443) for relaying, or on one of the two nodes (mesh.listen)"
)


@dataclass(frozen=True, slots=True)
class Server:
    """A STUN server, which tells a node its external address. `relays`: it is a coordinator."""

    where: str
    relays: bool
    answers: bool


@dataclass(frozen=True, slots=True)
class PathProbe:
    """Describes the tested path to another node. `kind` is None if there is no path, and `why` gives the reason.
    `whole`: full-size packets arrive. `line_bytes`: the link's MTU; 0 if unknown."""

    node_id: str
    kind: Kind | None
    why: str = ""
    whole: bool = True
    line_bytes: int = 0


@dataclass(frozen=True, slots=True)
class FirewallBlock:
    """Describes the `rules` of another firewall that block `traffic` of replicas, and the shell `command` that allows
    it. `certain`: no unevaluated rule could accept that traffic first."""

    firewall: str
    traffic: tuple[str, ...]
    rules: tuple[str, ...]
    command: str
    certain: bool = True


@dataclass(frozen=True, slots=True)
class Facts:
    """Holds the observations that `examine` judges.

    `why_not`: why the node is not in the overlay; the fields up to `ways` are then unknown. `port_wanted`: the
    configured port; 0: none. `away`: nodes that the coordinators cannot reach either. `nftables`: why nftables is
    unavailable. `foreign`: the node's routes that are not the agent's, as (network, link). `blocked`: traffic that
    other firewalls block. If their rules cannot be read, `closed` lists their forward chains with a drop policy, and
    `links` the agent's links, which a rule in those chains must allow.
    """

    why_not: str = ""
    is_partial: bool = False  # `others` counts only the peers that the node has looked up
    others: int = 0  # the number of other nodes in the overlay
    port: int = 0
    port_wanted: int = 0
    nat: Nat = Nat.UNSEEN
    outside: tuple[str, ...] = ()
    servers: tuple[Server, ...] = ()
    mtu: int = 1280
    ways: tuple[PathProbe, ...] = ()
    away: frozenset[str] = frozenset()
    forwards: bool = True
    nftables: str = ""
    fabric: tuple[IPv4Network, ...] = ()
    foreign: tuple[tuple[IPv4Network, str], ...] = field(default=())
    closed: tuple[str, ...] = ()
    links: tuple[str, ...] = ()
    blocked: tuple[FirewallBlock, ...] = ()


def examine(facts: Facts) -> list[Diagnosis]:
    """Runs every check, in a fixed order, and returns the findings."""
    return [*_check_overlay(facts), *_check_forwarding_and_firewall(facts), *_check_route_overlaps(facts)]


def of_clock(skew_ms: int) -> Diagnosis:
    """Returns the finding for a node whose clock is `skew_ms` ahead of the coordinators'."""
    text = f"{abs(skew_ms) / 1000:.0f} s {'ahead of' if skew_ms > 0 else 'behind'} the coordinators'"
    remedy = "synchronize the node's clock (NTP)"
    if -skew_ms > _BEHIND_MS_MAX or skew_ms > _AHEAD_MS_MAX:
        return Diagnosis(PROBLEM, "clock", f"{text}: by this clock, other nodes' certificates are not valid", remedy)
    if abs(skew_ms) > _SKEW_MS_MAX:
        return Diagnosis(WARNING, "clock", text, remedy)
    return Diagnosis(OK, "clock", "in sync with the coordinators")


def of_silence(why: str, remedy: str, *, expected: bool) -> Diagnosis:
    """Returns the finding for a node that could not be queried. `expected`: it should have been reachable."""
    return Diagnosis(PROBLEM if expected else WARNING, "session", why, remedy)


def _check_overlay(facts: Facts) -> Iterator[Diagnosis]:
    """Yields whether the node is in the overlay, and if it has peers, checks of its port, NAT, paths and MTU."""
    if facts.why_not:
        text = f"the node is not in the overlay network: {facts.why_not}"
        if facts.port_wanted:
            remedy = "load the tun kernel module, and give the agent CAP_NET_ADMIN"
            yield Diagnosis(PROBLEM, "overlay", text, remedy)
        else:
            yield Diagnosis(WARNING, "overlay", text, "set mesh.listen if its replicas need to reach other nodes")
        return
    if not facts.others and not facts.is_partial:
        yield Diagnosis(OK, "overlay", "no other node has joined yet")
        return
    text = f"there {'is' if facts.others == 1 else 'are'} {facts.others} more in the overlay network"
    if facts.is_partial:
        text = (
            f"the node knows {facts.others} of the other nodes, and asks a coordinator for the rest when it needs them"
        )
    yield Diagnosis(OK, "overlay", text)
    yield _check_listen_port(facts)
    yield _check_nat(facts)
    yield _coordinators(facts)
    yield from _check_peer_paths(facts)
    yield from _check_mtu(facts)


def _check_listen_port(facts: Facts) -> Diagnosis:
    """Returns OK if the overlay has the UDP port that it wanted, and otherwise a warning."""
    if facts.port_wanted in (0, facts.port):
        return Diagnosis(OK, "port", f"{facts.port}/udp")
    text = f"{facts.port}/udp: port {facts.port_wanted} is in use by another program or agent"
    return Diagnosis(WARNING, "port", text, "if a firewall allows only that port, free it or set mesh.listen")


def _check_nat(facts: Facts) -> Diagnosis:
    """Returns a diagnosis of the NAT type, which warns if it is symmetric or unknown."""
    outside = ", ".join(facts.outside)
    match facts.nat:
        case Nat.NONE:
            return Diagnosis(OK, "nat", "none")
        case Nat.CONE:
            return Diagnosis(OK, "nat", f"cone NAT; the public address is {outside}")
        case Nat.UNCLEAR:
            text = (
                f"behind a NAT; the public address is {outside}. Detecting its type needs a second server: set "
                "mesh.stun"
            )
            return Diagnosis(OK, "nat", text)
        case Nat.SYMMETRIC:
            text = "symmetric NAT (a different port for each peer): nodes behind NATs are reached through a relay"
            return Diagnosis(WARNING, "nat", text, f"for direct paths, forward {facts.port}/udp to this node")
        case Nat.UNSEEN:
            return Diagnosis(
                WARNING,
                "nat",
                "unknown: no STUN server reported the node's public address",
                "see the coordinators check",
            )


def _coordinators(facts: Facts) -> Diagnosis:
    """Returns the finding on whether the coordinators answer over UDP."""
    asked = [server for server in facts.servers if server.relays]
    silent = ", ".join(server.where for server in asked if not server.answers)
    if not silent:
        return Diagnosis(
            OK, "coordinators", f"{', '.join(server.where for server in asked) or 'none'}: reachable over UDP"
        )
    remedy = "allow outbound UDP here and inbound UDP on the coordinators' API port; NAT traversal needs it"
    level = WARNING if any(server.answers for server in asked) else PROBLEM
    return Diagnosis(level, "coordinators", f"no answer over UDP from {silent}", remedy)


def _check_peer_paths(facts: Facts) -> Iterator[Diagnosis]:
    """Yields a summary of how peers are reached, and findings for the peers without a path."""
    kinds = Counter(way.kind for way in facts.ways)
    words = {Kind.DIRECT: "directly", Kind.PUNCHED: "by hole punching", Kind.RELAYED: "through a relay"}
    reached = ", ".join(f"{kinds[kind]} {text}" for kind, text in words.items() if kinds[kind])
    yield Diagnosis(OK, "peers", f"reached: {reached}" if reached else "no session with any peer")
    lost = [way for way in facts.ways if way.kind is None]
    for way in lost:
        if way.node_id not in facts.away:
            yield Diagnosis(PROBLEM, "peers", f"no path to {way.node_id}: {way.why}", OPEN_PORT)
    if off := [way.node_id for way in lost if way.node_id in facts.away]:
        text = f"no path to {', '.join(off)}, which the coordinators cannot reach either"
        yield Diagnosis(WARNING, "peers", text, f"see `cloudlessctl describe node {off[0]}`")


def _check_mtu(facts: Facts) -> Iterator[Diagnosis]:
    """Yields a problem if full-size packets are lost, a warning if they are fragmented, or else OK."""
    there = [way for way in facts.ways if way.kind is not None]
    if cut := ", ".join(way.node_id for way in there if not way.whole):
        text = f"packets of {facts.mtu} bytes do not arrive at {cut}, but small ones do"
        yield Diagnosis(PROBLEM, "mtu", text, "set a lower mesh.mtu on both nodes; 1200 works on almost any network")
        return
    narrow = [way for way in there if 0 < way.line_bytes < facts.mtu + ENVELOPE_BYTES]
    if narrow:
        least = min(way.line_bytes for way in narrow)
        text = f"the path MTU to {', '.join(way.node_id for way in narrow)} is {least} bytes: packets are fragmented"
        yield Diagnosis(WARNING, "mtu", text, f"set mesh.mtu to {least - ENVELOPE_BYTES} on both nodes")
    elif there:
        yield Diagnosis(OK, "mtu", f"packets of {facts.mtu} bytes arrive")


def _check_forwarding_and_firewall(facts: Facts) -> Iterator[Diagnosis]:
    """Yields diagnoses of nftables, IP forwarding, and firewalls that may block the replicas."""
    if facts.nftables:
        remedy = "install the package nftables; the agent needs CAP_NET_ADMIN"
        yield Diagnosis(PROBLEM, "nftables", facts.nftables, remedy)
    if not facts.forwards:
        remedy = "run sysctl -w net.ipv4.ip_forward=1, and find out what disables it"
        yield Diagnosis(
            PROBLEM, "forwarding", "IP forwarding is disabled, so replicas cannot reach other nodes", remedy
        )
    yield from map(_firewall_finding, facts.blocked)
    if facts.closed:
        text = f"{', '.join(facts.closed)} drops packets by default: traffic to and from replicas may be blocked"
        remedy = f"make sure that it allows forwarding from and to {' and '.join(facts.links)}"
        yield Diagnosis(WARNING, "firewall", text, remedy)
    if facts.forwards and not facts.nftables:
        yield Diagnosis(OK, "kernel", "IP forwarding and nftables are available")


def _firewall_finding(found: FirewallBlock) -> Diagnosis:
    verb = "blocks" if found.certain else "may block"
    text = f"{found.firewall} {verb} the replicas' {', '.join(found.traffic)}: {'; '.join(found.rules)}"
    kept = "" if found.firewall in ("ufw", "firewalld") else ", and add it to the firewall's saved rules"
    return Diagnosis(PROBLEM if found.certain else WARNING, "firewall", text, f"run as root{kept}: {found.command}")


def _check_route_overlaps(facts: Facts) -> Iterator[Diagnosis]:
    """Yields a problem for each local route that lies within a replica network, or else OK."""
    taken = [
        (network, link, ours)
        for network, link in facts.foreign
        for ours in facts.fabric
        if network.prefixlen >= ours.prefixlen and network.subnet_of(ours)
    ]
    for network, link, ours in taken:
        text = f"the local route {network} on {link} overlaps the replica network {ours}"
        yield Diagnosis(PROBLEM, "routes", text, "renumber that network, or change network.replicas")
    if facts.fabric and not taken:
        yield Diagnosis(OK, "routes", "no local network overlaps the replica network")
