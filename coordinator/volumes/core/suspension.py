"""Suspends the off-site target of a fabric that is restored from it. The restore applies this before any loop runs."""

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.protection import PROTECTION, protection_of
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.resources.bucket.model import Bucket, is_internal
from cloudless.resources.bucket.snapshots import RESTORING, WHOLE_FABRIC


@quick_frozen
class SuspendOffsiteTarget(Command):
    backup_at_ms: int = 0


def suspend(t: Transition, command: SuspendOffsiteTarget) -> ApplyResult:
    """Suspends the off-site target until an administrator decides, because the original fabric may still run. The
    buckets' objects are on the lost nodes, so each bucket is marked as awaiting its restore."""
    state = t.state
    before = protection_of(state)
    t.put(
        PROTECTION,
        replace(
            before,
            offsite=None,
            suspended=before.offsite,
            restored_from_ms=command.backup_at_ms,
            saved_apps=(),
            saved_copies=(),
        ),
    )
    for _, bucket in sorted(state.table(Bucket).items()):
        if not is_internal(bucket.metadata.name):
            labels = {**bucket.metadata.labels, RESTORING: WHOLE_FABRIC}
            t.put(state.tables[Bucket].table, replace(bucket, metadata=replace(bucket.metadata, labels=labels)))
    return t.accepted("updated")
