"""Names the data that has no copy on another node: volumes, host paths, directories of containers, and buckets."""

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from cloudless.api.v1 import volume_pb2
from cloudless.core.storage.bucket_access import LOG_ARCHIVE
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.problems.unprotected import (
    BUCKET_STEP,
    ProtectionGap,
    gap_of,
    is_disposable,
    machines_by_node,
    unmanaged_step,
)
from cloudless.resources.bucket.model import is_internal
from cloudless.wording import listed

UNPROTECTED_AFTER_MS: Final = 24 * 3_600_000  # without default protection: a short experiment needs no copy
_NAMED_MAX: Final = 5


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields one warning for each namespace and kind of data without a copy."""
    is_on = facts.protection is not None and facts.protection.copies
    before_ms = facts.now_ms - UNPROTECTED_AFTER_MS if not (is_on or facts.thorough) else 2**63
    found: dict[tuple[str, str], dict[ProtectionGap, list[str]]] = defaultdict(lambda: defaultdict(list))
    for namespace, reason, title, since_ms, gap in (*_volumes(facts), *_unmanaged(facts), *_buckets(facts)):
        if 0 < since_ms < before_ms:
            found[namespace, reason][gap].append(title)
    for (namespace, reason), gaps in found.items():
        by_cause: dict[str, list[str]] = defaultdict(list)
        for gap, titles in gaps.items():
            by_cause[gap.cause] += titles
        causes = [f"no copy of {listed(titles, _NAMED_MAX)}: {cause}" for cause, titles in by_cause.items()]
        more = [f"and {len(causes) - _NAMED_MAX} more causes"] if len(causes) > _NAMED_MAX else []
        step = next(iter(gaps)).next_step
        if len(gaps) > 1:
            step += "; `cloudlessctl backup status` has a step for each"
        yield Problem(Severity.WARNING, "backup", "", reason, "; ".join([*causes[:_NAMED_MAX], *more]), step, namespace)


_Found = tuple[str, str, str, int, ProtectionGap]  # namespace, reason, title, and since when it exists


def _volumes(facts: Facts) -> Iterator[_Found]:
    """Yields each ready volume that has no copy on another machine, with its protection gap."""
    machines = machines_by_node(facts.nodes)
    for volume in facts.volumes:
        if volume.deleting or volume.status.copy_of or volume.status.phase != volume_pb2.VOLUME_PHASE_READY:
            continue
        lacks_standby = volume.spec.HasField("standby") and not volume.status.standby.node_id  # a problem of its own
        if not (is_disposable(volume) or lacks_standby) and (gap := gap_of(volume, machines)):
            yield (
                volume.metadata.namespace,
                "VolumesUnprotected",
                f"volume {volume.metadata.name}",
                volume.created_at_ms,
                gap,
            )


def _unmanaged(facts: Facts) -> Iterator[_Found]:
    """Yields each host path and container directory that no volume covers, with its protection gap."""
    for data in facts.unmanaged.data if facts.unmanaged is not None else ():
        reason = "HostPathsUnprotected" if data.kind == "host path" else "DirectoriesUnprotected"
        cause = "no volume covers it" if data.kind == "host path" else "it is erased with its replica"
        title = f"{data.kind} {data.path} of workload {data.workload}"
        yield data.namespace, reason, title, data.since_ms, ProtectionGap(cause, unmanaged_step(data))


def _buckets(facts: Facts) -> Iterator[_Found]:
    """Yields each bucket whose objects are on only one node, with its protection gap."""
    health = {(entry.namespace, entry.name): entry for entry in (facts.storage.buckets if facts.storage else ())}
    for bucket in facts.buckets:
        key = bucket.metadata.namespace, bucket.metadata.name
        if key == LOG_ARCHIVE or is_internal(key[1]) or bucket.spec.HasField("snapshots") or key not in health:
            continue
        # A degraded bucket has its own problem, and a factor of 1 was asked for.
        is_single = health[key].chunks and health[key].survives_with_absent == 0 and not health[key].degraded
        if is_single and bucket.spec.replication_factor != 1:
            gap = ProtectionGap("its objects are on one node", BUCKET_STEP)
            yield key[0], "BucketsUnprotected", f"bucket {key[1]}", bucket.created_at_ms, gap
