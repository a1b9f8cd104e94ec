"""Finds problems of the object store."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.core.storage.bucket_access import LOG_ARCHIVE
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.api.v1 import repair_pb2

FULL_SHARE: Final = 0.9
_STATUS: Final = "`cloudlessctl storage status`"


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields problems of suspended cleanup, the log archive, buckets' health and the holder nodes."""
    status = facts.storage
    if status is None:
        return
    if status.collection_suspended:
        cause = "garbage collection is suspended after a restore"
        step = "once all nodes have connected, if no newer backup will be restored: `cloudlessctl storage resume`"
        yield Problem(Severity.WARNING, "storage", "", "CollectionSuspended", cause, step)
    if status.sealed_repositories:
        repositories = counted(status.sealed_repositories, "snapshot repository", "snapshot repositories")
        cause = f"since a restore, nothing is deleted from {repositories}, which may hold newer snapshots"
        step = "if no newer backup will be restored: `cloudlessctl storage resume --delete-newer-snapshots`"
        yield Problem(Severity.WARNING, "storage", "", "PruningSuspended", cause, step)
    if status.log_archive_failure:
        cause = f"the log archive cannot store new lines: {status.log_archive_failure}"
        step = "nodes buffer their lines meanwhile; see `cloudlessctl log-archive status`"
        yield Problem(Severity.WARNING, "storage", "", "LogArchiveFailing", cause, step)
    if not status.buckets:
        return
    yield from filter(None, map(_of_bucket, status.buckets))
    if not status.holders:
        step = "run `cloudless-agent doctor` on a node that should lend some"
        yield Problem(Severity.CRITICAL, "storage", "", "NoHolders", "no node lends disk space", step)
    for holder in status.holders:
        for reason, cause, step in _of_holder(holder):
            yield Problem(Severity.WARNING, "storage", holder.node_id, reason, cause, step)


def survival(health: repair_pb2.BucketHealth) -> str:
    """Describes how many node losses the chunks of a `BucketHealth` survive, or that some are lost or unavailable."""
    if not health.chunks:
        return "no chunks are stored"
    if health.lost:
        return f"no node has {health.lost:,} of its {counted(health.chunks, 'chunk')}"
    if health.unavailable:
        return f"{counted(health.unavailable, 'chunk')} cannot be read until a node returns"
    text = f"survives {counted(health.survives, 'node loss', 'node losses')}"
    more = health.survives_with_absent > health.survives
    return f"{text}, and {health.survives_with_absent} once the absent nodes return" if more else text


def _of_bucket(health: repair_pb2.BucketHealth) -> Problem | None:
    """Returns the bucket's worst problem (lost, unavailable or degraded data), or None."""
    severity, cause = Severity.CRITICAL, survival(health)
    if health.lost:
        reason, step = "DataLost", "bring back a removed node or a replaced disk, or upload the affected objects again"
    elif health.unavailable:
        reason, step = "Unavailable", f"bring back the absent nodes that {_STATUS} lists"
    elif health.degraded and (health.namespace, health.name) != LOG_ARCHIVE:  # logs do not call for a third node
        severity, reason, step = Severity.WARNING, "Degraded", f"repair is working on it: {_STATUS}"
        cause += f"; {counted(health.degraded, 'chunk')} degraded"
        if not health.pending:
            step = "bring back absent nodes, add one that lends disk space, or lower the replication factor"
    else:
        return None
    return Problem(severity, "bucket", health.name, reason, cause, step, health.namespace)


def _of_holder(holder: repair_pb2.HolderStatus) -> Iterator[tuple[str, str, str]]:
    """Yields the reason, cause and next step of each warning about a holder of chunks."""
    name = holder.node_id
    if holder.refusing == "Unreachable":
        step = "check the firewall between the nodes, and `cloudlessctl network ping`"
        yield "HolderUnreachable", f"other nodes cannot connect to the chunk server of {name}", step
    elif holder.state == "Gone":
        step = f"if it will not return: `cloudlessctl node remove {name}`"
        yield "HolderGone", f"{name} has been absent for so long that its copies are replaced", step
    elif holder.refusing == "DiskFull" or 0 < FULL_SHARE * holder.capacity_bytes <= holder.used_bytes:
        yield "HolderFull", f"{name} is full or nearly so", "delete objects, or lend more disk space"
    if holder.scrub.damaged:
        cause = f"the last scrub of {name} found {counted(holder.scrub.damaged, 'damaged chunk')}"
        yield "ChunksDamaged", cause, "check its disk; repair replaces damaged copies"
