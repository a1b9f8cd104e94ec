"""Stores network policies."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.plain_kind import PlainKind
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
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
_KIND: Final = PlainKind(TABLE, "network policy", "network policies", NETWORKPOLICIES_MAX, "delete or merge policies")


def put_network_policy(t: Transition, command: PutNetworkPolicy) -> ApplyResult:
    return _with_event(t, command.metadata.namespace, command.metadata.name, _KIND.put(t, command))


def delete_network_policy(t: Transition, command: DeleteNetworkPolicy) -> ApplyResult:
    return _with_event(t, command.namespace, command.name, _KIND.delete(t, command))


def _with_event(t: Transition, namespace: str, name: str, result: ApplyResult) -> ApplyResult:
    """Emits an event for a changed network policy, and returns the result."""
    if (change := result.changed) != "unchanged":
        t.emit(f"network.policy_{change}", f"networkpolicy/{namespace}/{name}", change, namespace=namespace)
    return result


COMMANDS: Final = (
    CommandType(PutNetworkPolicy, put_network_policy, since=14),
    CommandType(DeleteNetworkPolicy, delete_network_policy, since=14),
)
