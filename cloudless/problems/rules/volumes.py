"""Finds problems of persistent volumes."""

from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.api.v1 import volume_pb2 as pb
from cloudless.core.storage.generations import VOLUME_OLDER
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.problems.rules.nodes import is_ready, state_of
from cloudless.problems.unprotected import volumes_with_snapshots
from cloudless.resources.volume import differences
from cloudless.resources.volume.damage import described
from cloudless.resources.volume.model import FULL_SHARE as FULL_SHARE
from cloudless.resources.volume.model import external_location, full_percent
from cloudless.resources.volume.transfer import second_writer
from cloudless.wording import counted

# A transfer that a user asked for has reported its failure; an automatic one is retried. Neither is shown forever.
FAILURE_SHOWN_MS: Final = 24 * 3_600_000
REMOUNT_MS: Final = 300_000


def problems(facts: Facts) -> Iterator[Problem]:
    absent = {view.node.id: state_of(view.node) for view in facts.nodes or () if not is_ready(view.node)}
    by_name = {(volume.metadata.namespace, volume.metadata.name): volume.status for volume in facts.volumes}
    with_snapshots = volumes_with_snapshots(facts)
    for volume in facts.volumes:
        if not volume.deleting:
            yield from _of_integrity(volume)
        if volume.deleting or volume.status.copy_of:
            continue
        namespace, name = volume.metadata.namespace, volume.metadata.name
        describe = f"`cloudlessctl describe volume {name} -n {namespace}`"
        unapplied, left = differences.differing(volume)
        if cause := differences.described(unapplied, left):
            step = differences.how_to_settle(namespace, name, [*unapplied, *left])
            yield Problem(Severity.WARNING, "volume", name, differences.FILES_DIFFER, cause, step, namespace)
        used = by_name.get((namespace, volume.status.kept_from))
        if used is not None and volume.status.diverged:
            yield _of_diverged(volume, is_absent=volume.status.node_id in absent)
        elif used is not None and volume.status.found_epoch > used.found_epoch:
            cause = (
                f"node {volume.status.node_id} has this copy of {volume.status.kept_from}, which may have newer data"
            )
            step = f"to read it, apply it with spec.node: {volume.status.node_id}; see {describe}"
            yield Problem(Severity.WARNING, "volume", name, "CopyFound", cause, step, namespace)
        if place := external_location(volume.spec):
            for reason, cause, step in _of_external(volume, place, absent, describe):
                yield Problem(Severity.WARNING, "volume", name, reason, cause, step, namespace)
            continue
        has_copy = volume.status.standby.synced_at_ms or (namespace, name) in with_snapshots
        failover = f"`cloudlessctl volume failover {name} -n {namespace}`" if has_copy else ""
        if volume.status.message == VOLUME_OLDER and not volume.status.kept_from:
            accept = f"to continue with them, run `cloudlessctl volume accept {name} -n {namespace}`"
            step = f"to continue from its copy, run {failover}; {accept}" if failover else accept
            cause = f"is held back on {volume.status.node_id}: {VOLUME_OLDER}"
            yield Problem(Severity.CRITICAL, "volume", name, "OlderFiles", cause, step, namespace)
            continue
        for severity, reason, cause, step in _of_volume(volume.status, absent, describe, failover, facts.now_ms):
            yield Problem(severity, "volume", name, reason, cause, step, namespace)


def _of_diverged(copy: pb.PersistentVolume, *, is_absent: bool) -> Problem:
    """Returns the TwoWriters problem for a kept copy that has diverged from its volume."""
    namespace, kept, name, node = (
        copy.metadata.namespace,
        copy.metadata.name,
        copy.status.kept_from,
        copy.status.node_id,
    )
    if is_absent:
        cause = f"may have a second writer, of its old copy {kept}, because {second_writer(node)}"
        step = (
            f"switch the former coordinator off, or let {node} reach this one; if {node} is gone, run "
            f"`cloudlessctl node remove {node} --force --abandon-volumes`"
        )
    else:
        cause = f"its copy {kept} on {node} may have writes that it lacks, made under the former coordinators"
        step = (
            f"to read the copy, apply it with spec.node: {node}; when you no longer need it, run "
            f"`cloudlessctl delete volume {kept} -n {namespace}`"
        )
    return Problem(Severity.ERROR, "volume", name, "TwoWriters", cause, step, namespace, part=kept)


def _of_external(
    volume: pb.PersistentVolume, place: str, absent: Mapping[str, str], describe: str
) -> Iterator[tuple[str, str, str]]:
    """Yields the problems of a directory or share. It cannot fail over, and a share without `spec.node` needs no given
    node."""
    status, again = volume.status, "delete the volume, which keeps the files, and create it again"
    if status.phase == pb.VOLUME_PHASE_LOST:
        yield "Lost", f"{status.node_id} no longer mounts {place}", again
    elif status.node_id in absent:
        if volume.spec.node:
            cause = f"its node {status.node_id} is {absent[status.node_id]}"
            yield "NodeAbsent", cause, f"bring the node back; if it is gone, remove it, {again}"
    elif status.message:
        yield "Unhealthy", status.message, f"see {describe}"


def _of_integrity(copy: pb.PersistentVolume) -> Iterator[Problem]:
    """Yields a copy's problems of damaged files, failed scrubs and damaged older snapshots."""
    status, namespace = copy.status, copy.metadata.namespace
    name, found = status.copy_of or copy.metadata.name, described(status.damage.report)
    disk = f"the disk of {status.node_id}"
    if found and status.copy_of:
        step = f"its next update mends that; check {disk}"
        yield Problem(Severity.WARNING, "volume", name, "StandbyDamaged", f"in its standby, {found}", step, namespace)
    elif found:
        step = f"run `cloudlessctl volume repair {name} -n {namespace}`, and check {disk}"
        yield Problem(Severity.ERROR, "volume", name, "FilesDamaged", found, step, namespace)
    if status.scrub.failure and not status.scrub.urgent:
        cause = f"its scrub on {status.node_id} failed: {status.scrub.failure}"
        step = f"fix the cause, and run `cloudlessctl volume scrub {name} -n {namespace}`"
        yield Problem(Severity.WARNING, "volume", name, "ScrubFailed", cause, step, namespace, part=status.node_id)
    if older := list(status.check.damaged_snapshots):
        cause = f"{counted(len(older), 'older snapshot')} cannot be restored in full, such as {older[-1]}"
        step = "the latest one is whole; check the storage, and delete those that you do not need"
        yield Problem(Severity.WARNING, "volume", name, "OlderSnapshotDamaged", cause, step, namespace)


def _of_volume(
    status: pb.VolumeStatus, absent: Mapping[str, str], describe: str, failover: str, now_ms: int
) -> Iterator[tuple[Severity, str, str, str]]:
    """Yields the severity, reason, cause and next step of each problem of a volume. `failover` is empty if it has no
    copy."""
    if status.phase == pb.VOLUME_PHASE_LOST:
        severity = Severity.WARNING if status.kept_from else Severity.CRITICAL
        cause = status.message or "its node no longer has it"
        step = f"look for a copy or a snapshot to recover it from: {describe}"
        yield severity, "Lost", cause, f"to continue from its copy, run {failover}" if failover else step
        return
    if status.failed_at_ms and status.phase == pb.VOLUME_PHASE_READY:
        step = f"to continue from its copy, run {failover}" if failover else f"it has no copy; see {describe}"
        if now_ms - status.failed_at_ms < REMOUNT_MS:
            step = f"its node tries to mount it again, which loses nothing; if it stays failed for 5 minutes: {step}"
        step += f"; check the disk and the kernel log of {status.node_id}"
        yield Severity.CRITICAL, "Failed", f"has failed on {status.node_id}: {status.message}", step
        return
    if status.phase == pb.VOLUME_PHASE_UNCLAIMED and not status.kept_from:
        cause = f"node {status.node_id} has data that no volume claims"
        yield Severity.WARNING, "Unclaimed", cause, f"to use it, apply the volume with spec.node; see {describe}"
    elif status.fill.failure:
        cause = f"restoring snapshot {status.fill.snapshot} failed: {status.fill.failure}"
        yield Severity.ERROR, "RestoreFailed", cause, f"see {describe}"
    elif status.message and status.phase != pb.VOLUME_PHASE_PENDING and not status.kept_from:
        yield Severity.WARNING, "Unhealthy", status.message, f"see {describe}"
    if status.kept_from:
        return  # nothing uses it
    if status.node_id in absent:
        cause = f"its node {status.node_id} is {absent[status.node_id]}"
        step = (
            f"bring the node back; if it is gone, run {failover}" if failover else "bring the node back: it has no copy"
        )
        yield Severity.WARNING, "NodeAbsent", cause, step
    if percent := full_percent(status):
        yield Severity.WARNING, "NearlyFull", f"is {percent}% full", "raise its size, or delete files"
    transfer = status.transfer
    if transfer.phase == pb.TRANSFER_PHASE_FAILED and now_ms - transfer.phase_since_ms < FAILURE_SHOWN_MS:
        cause = f"its last move, restore or failover failed: {transfer.message}"
        yield Severity.WARNING, "TransferFailed", cause, f"the volume is unchanged; see {describe}"
