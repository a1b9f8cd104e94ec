"""The golden log of network policies."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.network.policies.state import DeleteNetworkPolicy, PutNetworkPolicy
from cloudless.core.spec import LabelRequirement, LabelSelector, Metadata, Protocol
from cloudless.resources.networkpolicy.model import (
    NetworkPolicyPeer,
    NetworkPolicyPort,
    NetworkPolicyRule,
    NetworkPolicyRules,
    NetworkPolicySpec,
)


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, db = "user/alice", Metadata("db", "team")
    closed = NetworkPolicySpec(LabelSelector({"app": "db"}), ingress=NetworkPolicyRules())
    yield alice, PutNetworkPolicy(db, closed, 0)
    yield alice, PutNetworkPolicy(db, closed, 0)  # rejected: it exists
    yield alice, PutNetworkPolicy(db, closed)  # unchanged
    clients = LabelSelector(match_expressions=(LabelRequirement("tier", "In", ("web", "jobs")),))
    incoming = NetworkPolicyRule((NetworkPolicyPeer(clients, LabelSelector()),), (NetworkPolicyPort(port="sql"),))
    network = NetworkPolicyPeer(cidr="192.0.2.0/24", except_cidrs=("192.0.2.128/25",))
    outgoing = NetworkPolicyRule((network,), (NetworkPolicyPort(Protocol.UDP, "5000", 5100),))
    opened = NetworkPolicySpec(closed.selector, NetworkPolicyRules((incoming,)), NetworkPolicyRules((outgoing,)))
    yield alice, PutNetworkPolicy(db, opened, 1)
    yield alice, DeleteNetworkPolicy("team", "db")
    yield alice, DeleteNetworkPolicy("team", "db")  # rejected: it is gone
