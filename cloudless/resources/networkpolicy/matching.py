"""Evaluates the selectors and ports of network policies, for coordinators and agents alike."""

from __future__ import annotations

from collections.abc import Iterable

from cloudless.core.service import CatalogueReplica
from cloudless.core.spec import Protocol
from cloudless.core.syntax.label_matching import selects
from cloudless.errors import PermissionDenied
from cloudless.resources.networkpolicy.model import (
    NAMESPACE_LABEL,
    PORT_MAX,
    NetworkPolicy,
    NetworkPolicyPeer,
    NetworkPolicyPort,
    NetworkPolicyRule,
)


def applies_to(policy: NetworkPolicy, replica: CatalogueReplica) -> bool:
    """Returns whether the policy is in the replica's namespace and selects its labels."""
    return policy.metadata.namespace == replica.namespace and selects(policy.spec.selector, replica.labels)


def is_peer(peer: NetworkPolicyPeer, replica: CatalogueReplica, *, namespace: str) -> bool:
    """Returns whether a peer's selectors match a replica. `namespace` is the policy's."""
    if peer.cidr or (peer.namespaces is None and replica.namespace != namespace):
        return False
    if peer.namespaces is not None and not selects(peer.namespaces, {NAMESPACE_LABEL: replica.namespace}):
        return False
    return peer.replicas is None or selects(peer.replicas, replica.labels)


def numbered(port: NetworkPolicyPort) -> range | None:
    """Returns the port numbers that a policy's port covers (all if it is unset), or None for a named port."""
    if not port.port:
        return range(PORT_MAX + 1)
    return range(int(port.port), max(port.end_port, int(port.port)) + 1) if port.port.isdecimal() else None


def named(port: NetworkPolicyPort, destination: CatalogueReplica) -> list[int]:
    """Returns the numbers that a named port has on a replica."""
    protocol = port.protocol or Protocol.TCP
    return [
        declared.container_port
        for declared in destination.ports
        if declared.name == port.port and (declared.protocol or Protocol.TCP) is protocol
    ]


def admits_anyone(policies: Iterable[NetworkPolicy], replica: CatalogueReplica, port: int) -> bool:
    """Returns whether a replica's TCP port is open to every client: it is unrestricted, or a rule has no peers."""
    ingress = [
        policy.spec.ingress for policy in policies if policy.spec.ingress is not None and applies_to(policy, replica)
    ]
    return not ingress or any(
        _has_port(rule, replica, port) for rules in ingress for rule in rules.allow if not rule.peers
    )


def admits(policies: Iterable[NetworkPolicy], client: CatalogueReplica, server: CatalogueReplica, port: int) -> bool:
    """Returns whether the client's egress rules and the server's ingress rules both allow a TCP connection."""
    known = tuple(policies)
    for own, peer, direction in ((client, server, "egress"), (server, client, "ingress")):
        stated = (getattr(policy.spec, direction) for policy in known if applies_to(policy, own))
        restrictions = [rules for rules in stated if rules is not None]
        if restrictions and not any(
            (not rule.peers or any(is_peer(allowed, peer, namespace=own.namespace) for allowed in rule.peers))
            and _has_port(rule, server, port)
            for rules in restrictions
            for rule in rules.allow
        ):
            return False
    return True


def _has_port(rule: NetworkPolicyRule, server: CatalogueReplica, port: int) -> bool:
    """Returns whether the rule lists no ports, or allows this TCP port of the server."""
    return not rule.ports or any(
        port in (numbered(allowed) or named(allowed, server))
        for allowed in rule.ports
        if (allowed.protocol or Protocol.TCP) is Protocol.TCP
    )


def denied_by_policy(namespace: str, target: str, port: int) -> PermissionDenied:
    """Returns the error for a client that `admits_anyone` does not admit."""
    return PermissionDenied(
        f"a network policy closes port {port} of {target} to clients without an address of their own",
        reason="NetworkPolicyDenied",
        remedy=f"allow the port with a rule that has no peers; see cloudlessctl -n {namespace} get networkpolicies",
    )
