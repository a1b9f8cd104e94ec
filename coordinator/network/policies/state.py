"""Stores network policies."""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound, ResourceExhausted
from cloudless.resources.networkpolicy.model import NetworkPolicy, NetworkPolicySpec

NETWORKPOLICIES_MAX: Final = 1000  # every node receives all of them


@quick_frozen
class PutNetworkPolicy(Command):
    metadata: Metadata = Metadata()
    spec: NetworkPolicySpec = NetworkPolicySpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteNetworkPolicy(Command):
    namespace: str = ""
    name: str = ""


TABLE: Final = Table(kind="networkpolicy", record=NetworkPolicy, field="networkpolicies", since=8)


def put_network_policy(t: Transition, command: PutNetworkPolicy) -> ApplyResult:
    metadata, spec, networkpolicies = command.metadata, command.spec, t.state.table(NetworkPolicy)
    before = networkpolicies.get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=f"network policy {metadata.namespace}/{metadata.name}")
    if before is None and len(networkpolicies) >= NETWORKPOLICIES_MAX:
        raise ResourceExhausted(
            f"the limit of {NETWORKPOLICIES_MAX} network policies is reached",
            reason="TooManyNetworkPolicies",
            remedy="delete or merge policies",
        )
    if before is not None and (before.metadata, before.spec) == (metadata, spec):
        return t.accepted("unchanged", revision=before.revision)
    created_at_ms = t.now_ms if before is None else before.created_at_ms
    t.put(TABLE, NetworkPolicy(metadata, spec, created_at_ms=created_at_ms, updated_at_ms=t.now_ms))
    return _changed(t, metadata.namespace, metadata.name, "created" if before is None else "updated")


def delete_network_policy(t: Transition, command: DeleteNetworkPolicy) -> ApplyResult:
    key = (command.namespace, command.name)
    if key not in t.state.table(NetworkPolicy):
        raise NotFound(
            f"network policy {command.namespace}/{command.name} does not exist", reason="NetworkPolicyNotFound"
        )
    t.remove(TABLE, key)
    return _changed(t, command.namespace, command.name, "deleted")


def _changed(t: Transition, namespace: str, name: str, word: str) -> ApplyResult:
    t.emit(f"network.policy_{word}", f"networkpolicy/{namespace}/{name}", word, namespace=namespace)
    return t.accepted(word)


COMMANDS: Final = (
    CommandType(PutNetworkPolicy, put_network_policy, since=14),
    CommandType(DeleteNetworkPolicy, delete_network_policy, since=14),
)
