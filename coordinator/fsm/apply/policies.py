"""Policies become fact, and writes are held to the ones that they were decided on.

Nothing is evaluated here: who proposes has done that (`core.policy`). An entry that rests on policies or on a workload
which changed since is refused as a conflict, and decided again.
"""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.core.commands import DeletePolicy, PutPolicy
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.core.labels import is_dns_label
from cloudless.core.model import Severity, WorkloadRecord
from cloudless.core.policy import Admission, Policy
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import Conflict, InvalidArgument, NotFound, ResourceExhausted

POLICIES_MAX: Final = 5_000  # of the fabric: each write asks them all
NAMESPACE_POLICIES_MAX: Final = 50  # of a namespace, which its own administrators write
DECIDED_BEFORE: Final = "DecidedBefore"  # the reason of a conflict that calls for a new decision
_UNCONDITIONAL: Final = Admission()


def put_policy(t: Transition, command: PutPolicy) -> ApplyResult:
    metadata, spec = command.metadata, command.spec
    if not is_dns_label(metadata.name) or (metadata.namespace and not is_dns_label(metadata.namespace)):
        raise InvalidArgument(f"{metadata.namespace!r}/{metadata.name!r} is no policy name", reason="BadName")
    before = t.state.policies.get((metadata.namespace, metadata.name))
    _expect(before, metadata.namespace, metadata.name, command.expected_revision)
    if before is None:
        most = NAMESPACE_POLICIES_MAX if metadata.namespace else POLICIES_MAX
        have = sum(not metadata.namespace or namespace == metadata.namespace for namespace, _ in t.state.policies)
        if have >= most or len(t.state.policies) >= POLICIES_MAX:
            where = f" in namespace {metadata.namespace}" if metadata.namespace else ""
            raise ResourceExhausted(
                f"there are {have} policies{where}, and no more are kept",
                reason="TooManyPolicies",
                remedy="put several rules into one policy",
            )
        t.put_policy(Policy(metadata, spec, created_at_ms=t.now_ms, updated_at_ms=t.now_ms))
        _tell(t, metadata.namespace, metadata.name, "created", f"created with {len(spec.rules)} rules")
        return t.accepted("created")
    if before.metadata == metadata and before.spec == spec:
        return t.accepted("unchanged", revision=before.revision)
    t.put_policy(replace(before, metadata=metadata, spec=spec, updated_at_ms=t.now_ms))
    _tell(t, metadata.namespace, metadata.name, "updated", f"has {len(spec.rules)} rules now")
    return t.accepted("updated")


def delete_policy(t: Transition, command: DeletePolicy) -> ApplyResult:
    before = t.state.policies.get((command.namespace, command.name))
    if before is None:
        raise NotFound(f"{_name(command.namespace, command.name)} does not exist", reason="PolicyUnknown")
    _expect(before, command.namespace, command.name, command.expected_revision)
    t.remove_policy(command.namespace, command.name)
    _tell(t, command.namespace, command.name, "deleted", "deleted", severity=Severity.WARNING)
    return t.accepted("deleted")


def check_admission(
    t: Transition, admission: Admission | None, record: WorkloadRecord | None, metadata: Metadata
) -> None:
    """Raises Conflict (DecidedBefore) where the policies, or the workload that the decision rests on, are no longer
    those on which the write was let through. Tells of what was to be reported."""
    basis = admission or _UNCONDITIONAL
    if basis.policies_revision != t.state.policies_revision:
        raise Conflict(
            f"policies have changed since this was decided, at revision {t.state.policies_revision}",
            reason=DECIDED_BEFORE,
            remedy="repeat the change",
        )
    if basis.workload_revision and (record is None or record.revision != basis.workload_revision):
        raise Conflict(
            f"workload {metadata.namespace}/{metadata.name} has changed since this was decided",
            reason=DECIDED_BEFORE,
            remedy="repeat the change",
        )
    for finding in basis.audits:
        t.emit(
            "security.policy_audit",
            f"workload/{metadata.namespace}/{metadata.name}",
            f"{_name(finding.policy_namespace, finding.policy)}, rule {finding.rule}: {finding.message}",
            namespace=metadata.namespace,
            severity=Severity.WARNING,
            metadata={"policy": finding.policy, "rule": finding.rule, "field": finding.field},
        )


def _expect(before: Policy | None, namespace: str, name: str, expected: int | None) -> None:
    actual = 0 if before is None else before.revision
    if expected is None or expected == actual:
        return
    story = "does not exist" if before is None else f"exists at revision {actual}"
    raise Conflict(
        f"{_name(namespace, name)} {story}, expected "
        f"{'that it does not exist' if expected == 0 else f'revision {expected}'}",
        reason="RevisionMismatch",
        remedy="read it again and repeat the change",
    )


def _name(namespace: str, name: str) -> str:
    return f"policy {namespace}/{name}" if namespace else f"policy {name}"


def _tell(
    t: Transition, namespace: str, name: str, word: str, description: str, *, severity: Severity = Severity.INFO
) -> None:
    resource = f"policy/{namespace}/{name}" if namespace else f"policy/{name}"
    t.emit(f"security.policy_{word}", resource, description, namespace=namespace, severity=severity)
