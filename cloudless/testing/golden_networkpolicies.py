"""The golden log of networkpolicies."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.resources.networkpolicy.state import DeleteNetworkPolicy, PutNetworkPolicy
from cloudless.core.spec import Metadata
from cloudless.resources.networkpolicy.model import NetworkPolicySpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, todo = "user/alice", Metadata("todo", "team")
    yield alice, PutNetworkPolicy(todo, NetworkPolicySpec(), 0)
    yield alice, PutNetworkPolicy(todo, NetworkPolicySpec(), 0)  # rejected: it exists
    yield alice, DeleteNetworkPolicy("team", "todo")
