"""Checks that the admission decision in a workload command is still current."""

from typing import Final

from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.transition import Transition
from cloudless.core.model import Severity, WorkloadRecord
from cloudless.core.policy import Admission, Policy
from cloudless.core.spec import Metadata
from cloudless.errors import Conflict

_UNCONDITIONAL: Final = Admission()


def check_admission(
    t: Transition, admission: Admission | None, record: WorkloadRecord | None, metadata: Metadata
) -> None:
    """Raises Conflict (DecidedBefore) if the policies or the workload changed after the write was admitted. Emits an
    event for each audit finding."""
    basis = admission or _UNCONDITIONAL
    revision = t.state.epoch(Policy)
    if basis.policies_revision != revision:
        raise Conflict(
            f"policies have changed since this was decided, at revision {revision}",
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
        policy = f"{finding.policy_namespace}/{finding.policy}" if finding.policy_namespace else finding.policy
        t.emit_workload(
            "security.policy_audit",
            metadata,
            f"policy {policy}, rule {finding.rule}: {finding.message}",
            Severity.WARNING,
            policy=finding.policy,
            rule=finding.rule,
            field=finding.field,
        )
