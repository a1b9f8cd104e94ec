"""Stores policies. They are evaluated by the proposer of a write (`access.core.policy`), never in an apply function."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.model import Severity
from cloudless.core.policy import Policy, PolicySpec
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import InvalidArgument, NotFound, ResourceExhausted

POLICIES_MAX: Final = 5_000  # per fabric: each write evaluates them all
NAMESPACE_POLICIES_MAX: Final = 50  # per namespace, whose own administrators write them


@quick_frozen
class PutPolicy(Command):
    """Creates or replaces a policy; without a namespace it is fabric-wide. `expected_revision` of 0: it must
    not exist."""

    metadata: Metadata = Metadata()
    spec: PolicySpec = PolicySpec()
    expected_revision: int | None = None


@quick_frozen
class DeletePolicy(Command):
    namespace: str = ""
    name: str = ""
    expected_revision: int | None = None


def _check_invariants(policies: Map[Key, Policy], epoch: int) -> None:
    """Asserts that each policy's revision is positive and no newer than the table's epoch."""
    for key, policy in policies.items():
        assert 0 < policy.revision <= epoch, f"{key} is newer than {epoch}"


# The epoch is the log index of the newest change of any policy; 0: there has never been a policy. Commands that
# policies admitted carry it as `policies_revision`, and are rejected if it has changed (`fsm.apply.admission`).
TABLE: Final = Table(
    kind="policy",
    record=Policy,
    field="policies",
    epoch_field="policies_revision",
    since=4,
    invariants=_check_invariants,
)


def put_policy(t: Transition, command: PutPolicy) -> ApplyResult:
    """Creates or updates a policy within the limits on their number, and emits a security event."""
    metadata, spec = command.metadata, command.spec
    if not is_dns_label(metadata.name) or (metadata.namespace and not is_dns_label(metadata.namespace)):
        raise InvalidArgument(f"{metadata.namespace!r}/{metadata.name!r} is no policy name", reason="BadName")
    policies = t.state.table(Policy)
    before = policies.get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=_name(metadata.namespace, metadata.name))
    if before is None:
        most = NAMESPACE_POLICIES_MAX if metadata.namespace else POLICIES_MAX
        have = sum(not metadata.namespace or namespace == metadata.namespace for namespace, _ in policies)
        if have >= most or len(policies) >= POLICIES_MAX:
            where = f" in namespace {metadata.namespace}" if metadata.namespace else ""
            raise ResourceExhausted(
                f"there are {have} policies{where}, and no more are kept",
                reason="TooManyPolicies",
                remedy="put several rules into one policy",
            )
        _store(t, Policy(metadata, spec, created_at_ms=t.now_ms, updated_at_ms=t.now_ms))
        _emit(t, metadata.namespace, metadata.name, "created", f"created with {len(spec.rules)} rules")
        return t.accepted("created")
    if before.metadata == metadata and before.spec == spec:
        return t.accepted("unchanged", revision=before.revision)
    _store(t, replace(before, metadata=metadata, spec=spec, updated_at_ms=t.now_ms))
    _emit(t, metadata.namespace, metadata.name, "updated", f"has {len(spec.rules)} rules now")
    return t.accepted("updated")


def delete_policy(t: Transition, command: DeletePolicy) -> ApplyResult:
    """Deletes the policy, advances the table's epoch, and emits a security event."""
    before = t.state.table(Policy).get((command.namespace, command.name))
    if before is None:
        raise NotFound(f"{_name(command.namespace, command.name)} does not exist", reason="PolicyUnknown")
    expect_revision(before, command.expected_revision, resource=_name(command.namespace, command.name))
    t.remove(TABLE, (command.namespace, command.name))
    t.set_epoch(TABLE, t.index)
    _emit(t, command.namespace, command.name, "deleted", "deleted", severity=Severity.WARNING)
    return t.accepted("deleted")


def _store(t: Transition, policy: Policy) -> None:
    """Stores the policy, and advances the table's epoch to this entry."""
    t.put(TABLE, policy)
    t.set_epoch(TABLE, t.index)


def _name(namespace: str, name: str) -> str:
    """Formats `policy NAMESPACE/NAME` for messages."""
    return f"policy {namespace}/{name}" if namespace else f"policy {name}"


def _emit(
    t: Transition, namespace: str, name: str, change: str, description: str, *, severity: Severity = Severity.INFO
) -> None:
    resource = f"policy/{namespace}/{name}" if namespace else f"policy/{name}"
    t.emit(f"security.policy_{change}", resource, description, namespace=namespace, severity=severity)


COMMANDS: Final = (
    CommandType(PutPolicy, put_policy, since=4),
    CommandType(DeletePolicy, delete_policy, since=4),
)
