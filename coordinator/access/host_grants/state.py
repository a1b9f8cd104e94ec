"""Stores host grants, and stops the replicas that lose access. `access.core.policy.grants` evaluates them."""

from typing import Final

from cloudless.coordinator.access.policies.state import TABLE as POLICIES
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.plain_kind import PlainKind
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workloads.core.records.runs import is_result
from cloudless.core.model import NodeGrant, Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.resources.hostgrant.model import HostGrant, HostGrantSpec, grantee
from cloudless.resources.hostgrant.rights import allows, flags_of, requested

REVOKED: Final = "HostGrantRevoked"  # the stop reason of a replica


@quick_frozen
class PutHostGrant(Command):
    metadata: Metadata = Metadata()
    spec: HostGrantSpec = HostGrantSpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteHostGrant(Command):
    namespace: str = ""
    name: str = ""


TABLE: Final = Table(kind="hostgrant", record=HostGrant, field="hostgrants", since=11)
_KIND: Final = PlainKind(TABLE, "host grant", "host grants")


def put_host_grant(t: Transition, command: PutHostGrant) -> ApplyResult:
    """Stores the grant, and stops the replicas that lose access by the change."""
    key = (command.metadata.namespace, command.metadata.name)
    before = t.state.table(HostGrant).get(key)
    result = _KIND.put(t, command)
    if result.changed == "unchanged":
        return result
    _changed(t, key, before=before.spec.nodes if before else (), after=command.spec.nodes)
    return t.accepted(result.changed)


def delete_host_grant(t: Transition, command: DeleteHostGrant) -> ApplyResult:
    """Deletes the grant, and stops the replicas that lose access by that."""
    key = (command.namespace, command.name)
    before = t.state.table(HostGrant).get(key)
    _KIND.delete(t, command)
    _changed(t, key, before=before.spec.nodes if before else (), after=())
    return t.accepted("deleted")


def _changed(t: Transition, key: Key, *, before: tuple[NodeGrant, ...], after: tuple[NodeGrant, ...]) -> None:
    """Advances the policy epoch, stops the replicas that lose access, and emits a security event."""
    t.set_epoch(POLICIES, t.index)  # writes and plans in flight are decided again, as after a change of a policy
    now = {grant.node: grant for grant in after}
    for grant in before:
        _stop_revoked_replicas(t, key, had=grant, has=now.get(grant.node, NodeGrant()))
    described = "; ".join(f"on {grant.node}: {' '.join(flags_of(grant))}" for grant in after)
    t.emit(
        "security.host_granted" if after else "security.host_grant_revoked",
        f"hostgrant/{key[0]}/{key[1]}",
        described[:900] or "revoked",
        namespace=key[0],
        severity=Severity.WARNING,
    )


def _stop_revoked_replicas(t: Transition, key: Key, *, had: NodeGrant, has: NodeGrant) -> None:
    """Stops the grantee's replicas on the node that use a right which `had` allows and `has` does not."""
    for replica in tuple(t.state.replicas_on(had.node)):
        record = t.state.workloads.get((replica.namespace, replica.workload))
        if record is None or (replica.namespace, grantee(record.metadata)) != key:
            continue
        used = requested(t.state.spec_of(replica) or WorkloadSpec())
        lost = next((right for right in used if allows(had, right) and not allows(has, right)), None)
        if lost is not None and not replica.stopping and not is_result(replica):
            t.put_replica(replace(replica, stopping=True, stop_reason=REVOKED))
            why = f"stops on {had.node}: {lost} is no longer granted"
            t.emit_replica("scheduling.reschedule", replica, why, node=had.node)


COMMANDS: Final = (
    CommandType(PutHostGrant, put_host_grant, since=17),
    CommandType(DeleteHostGrant, delete_host_grant, since=17),
)
