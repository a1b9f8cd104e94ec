"""Defines and validates network policies. Each class has the fields of its message in networkpolicy.proto."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import LabelSelector, Metadata, Protocol
from cloudless.core.syntax.host_names import parse_network
from cloudless.core.syntax.label_matching import validate_selector
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.violations import Violation, bounded

FEATURE: Final = "containerd.network-policy"  # of a node that enforces policies
NAMESPACE_LABEL: Final = "kubernetes.io/metadata.name"  # the only label of a namespace
RULES_MAX: Final = 64  # of one direction
ENTRIES_MAX: Final = 256  # peers or ports of a rule, and exceptions of a network
PORT_MAX: Final = 65_535


@quick_frozen
class NetworkPolicyPeer:
    """Selects the other end of a connection: replicas, or a network."""

    replicas: LabelSelector | None = None
    namespaces: LabelSelector | None = None
    cidr: str = ""
    except_cidrs: tuple[str, ...] = ()


@quick_frozen
class NetworkPolicyPort:
    protocol: Protocol | None = None
    port: str = quantity("port", key="port", default="")
    end_port: int = 0


@quick_frozen
class NetworkPolicyRule:
    """Allows connections that match one of the peers and one of the ports."""

    peers: tuple[NetworkPolicyPeer, ...] = ()
    ports: tuple[NetworkPolicyPort, ...] = ()


@quick_frozen
class NetworkPolicyRules:
    """Restricts one direction. The rules of all policies that select a replica add up."""

    allow: tuple[NetworkPolicyRule, ...] = ()


@quick_frozen
class NetworkPolicySpec:
    """Restricts the connections of replicas in the policy's namespace."""

    selector: LabelSelector = LabelSelector()
    ingress: NetworkPolicyRules | None = None
    egress: NetworkPolicyRules | None = None


@quick_frozen
class NetworkPolicy:
    metadata: Metadata = Metadata()
    spec: NetworkPolicySpec = NetworkPolicySpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0


def validate_network_policy(metadata: Metadata, spec: NetworkPolicySpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
    yield from validate_selector(spec.selector, "spec.selector")
    if spec.ingress is None and spec.egress is None:
        remedy = "add ingress or egress; ingress: {allow: []} blocks all incoming connections"
        yield Violation("spec", "the policy restricts nothing", remedy)
    for path, rules in (("spec.ingress.allow", spec.ingress), ("spec.egress.allow", spec.egress)):
        if rules is not None and len(rules.allow) > RULES_MAX:
            yield Violation(path, f"{len(rules.allow)} rules are too many", f"use at most {RULES_MAX}")
        elif rules is not None:
            for index, rule in enumerate(rules.allow):
                yield from _validate_rule(rule, f"{path}[{index}]")


def _validate_rule(rule: NetworkPolicyRule, path: str) -> Iterator[Violation]:
    for key, count in (("peers", len(rule.peers)), ("ports", len(rule.ports))):
        if count > ENTRIES_MAX:
            yield Violation(f"{path}.{key}", f"{count} {key} are too many", f"use at most {ENTRIES_MAX}")
            return
    for index, peer in enumerate(rule.peers):
        yield from _peer(peer, f"{path}.peers[{index}]")
    for index, port in enumerate(rule.ports):
        yield from _validate_port(port, f"{path}.ports[{index}]")


def _peer(peer: NetworkPolicyPeer, path: str) -> Iterator[Violation]:
    """Validates a peer, which has either a network or selectors."""
    selectors = {key: value for key, value in (("replicas", peer.replicas), ("namespaces", peer.namespaces)) if value}
    for key, selector in selectors.items():
        yield from validate_selector(selector, f"{path}.{key}")
    if bool(selectors) == bool(peer.cidr):
        what = "a peer has a cidr or selectors, not both" if selectors else "the peer is empty"
        yield Violation(path, what, "write either cidr, or replicas and namespaces")
    network = parse_network(peer.cidr)
    if peer.cidr and network is None:
        yield Violation(f"{path}.cidr", f"{peer.cidr[:80]!r} is not a network", "write it like 192.0.2.0/24")
    elif len(peer.except_cidrs) > ENTRIES_MAX:
        yield Violation(f"{path}.exceptCidrs", "there are too many networks", f"use at most {ENTRIES_MAX}")
    else:
        for index, text in enumerate(peer.except_cidrs):
            part = parse_network(text)
            same = part is not None and network is not None and part.version == network.version
            if not same or not part.subnet_of(network):  # type: ignore[union-attr,arg-type]
                what = f"{text[:80]!r} is not a network inside cidr"
                yield Violation(f"{path}.exceptCidrs[{index}]", what, "correct or remove it")


def _validate_port(port: NetworkPolicyPort, path: str) -> Iterator[Violation]:
    number = int(port.port) if port.port.isascii() and port.port.isdigit() and len(port.port) < 8 else None
    if number is not None:
        yield from bounded(number, f"{path}.port", lowest=1, highest=PORT_MAX)
    elif port.port and (port.port.isdigit() or not is_dns_label(port.port)):
        what = f"{port.port[:80]!r} is not a port number or name"
        yield Violation(f"{path}.port", what, "use a number or a port's name")
    if port.end_port and number is None:
        yield Violation(f"{path}.endPort", "a range starts at a port number", "set port to a number")
    elif port.end_port and number is not None:
        yield from bounded(port.end_port, f"{path}.endPort", lowest=min(number, PORT_MAX), highest=PORT_MAX)
