"""Reports the old copy of a volume that has failed over, which has the writes that the failover lost."""

from collections.abc import Iterator

from cloudless.api.v1 import volume_pb2 as pb
from cloudless.core.syntax.quantity import format_duration
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.problems.rules.nodes import is_ready


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields a CopyKept warning for each unclaimed earlier copy of a volume whose node is not absent."""
    absent = {view.node.id for view in facts.nodes or () if not is_ready(view.node)}
    by_name = {(volume.metadata.namespace, volume.metadata.name): volume.status for volume in facts.volumes}
    for copy in facts.volumes:
        namespace, kept, status = copy.metadata.namespace, copy.metadata.name, copy.status
        used = by_name.get((namespace, status.kept_from))
        if used is None or copy.deleting or status.phase != pb.VOLUME_PHASE_UNCLAIMED or status.node_id in absent:
            continue
        if status.diverged or status.found_epoch > used.found_epoch:  # `volumes` reports those
            continue
        cause = f"its earlier copy {kept} on {status.node_id} is kept, and may have writes that the volume lacks"
        if used.transfer.copy == kept and used.transfer.kind == pb.TRANSFER_KIND_FAILOVER:
            age = format_duration(max(0, facts.now_ms - used.transfer.snapshot_at_ms) // 1000 * 1000)
            cause += f": the failover lost whatever was written there in the last {age}"
        step = (
            f"to read the copy, apply it with spec.node: {status.node_id}; when you no longer need it, run "
            f"`cloudlessctl delete volume {kept} -n {namespace}`"
        )
        yield Problem(Severity.WARNING, "volume", status.kept_from, "CopyKept", cause, step, namespace, part=kept)
