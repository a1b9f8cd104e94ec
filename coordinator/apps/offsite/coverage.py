"""Computes which data the off-site target has, awaits, and does not cover. Pure."""

from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime
from itertools import islice
from typing import Final

from cloudless.api.v1 import offsite_pb2 as pb
from cloudless.coordinator.access.core.policy.images import image_name
from cloudless.coordinator.backup.coverage import fingerprint
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.apply.imports import ImportedImage
from cloudless.coordinator.rpc.services.image.held_images import of_workflow
from cloudless.coordinator.storage.buckets import grants
from cloudless.coordinator.storage.buckets.snapshot_policy import scheduled, with_policy
from cloudless.coordinator.storage.snapshots import rules as bucket_rules
from cloudless.coordinator.volumes.core.protection import OffsiteTarget, SavedApp, SavedCopy, protection_of
from cloudless.coordinator.volumes.core.restore_points import has_data
from cloudless.coordinator.volumes.core.schedules import policy_of
from cloudless.coordinator.volumes.core.snapshots import (
    capture_obstacle,
    flaw_of,
    is_usable,
    own_snapshots,
    repository_of,
)
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.core.model import WorkloadRecord
from cloudless.core.rules.image import BUILT_REGISTRY, references_of
from cloudless.core.storage.bucket_access import LOG_ARCHIVE
from cloudless.core.syntax.labels import APP
from cloudless.resources.app.model import App
from cloudless.resources.bucket.model import Bucket, is_internal
from cloudless.resources.volume.model import PersistentVolume, is_external
from cloudless.resources.volume.policy import SnapshotDestination, location_of
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeRepository

IMAGE, CONTROL_PLANE = "image", "control plane"
_GAPS_MAX: Final = 500
_NOT_ASKED: Final = "the target covers only apps and volumes"
_SYSTEM: Final = LOG_ARCHIVE[0]


def of(state: State, target: OffsiteTarget, is_current: Callable[[App, SavedApp], bool]) -> pb.GetOffsiteStatusResponse:
    """Returns the counts of covered data, and the pending and uncovered items. `is_current` compares an app with its
    latest copy."""
    volumes = [volume for _, volume in sorted(state.table(PersistentVolume).items()) if has_data(volume)]
    covered = [volume for volume in volumes if _is_covered(state, volume, target)]
    apps = [app for _, app in sorted(state.table(App).items()) if app.history]
    buckets = [bucket for bucket in scheduled(state) if _destination(bucket) == target.destination]
    images = used_images(state)
    copies = (control_plane(state), *(image for image in images if image.digest)) if target.covers_all else ()
    pending = (
        *_pending_copies(state, copies),
        *filter(None, (_pending_bucket(state, bucket) for bucket in buckets)),
        *_pending_apps(state, apps, is_current),
        *filter(None, (_pending_volume(state, volume, target) for volume in covered)),
    )
    others = (_uncovered_volume(state, volume) for volume in volumes if not _is_covered(state, volume, target))
    return pb.GetOffsiteStatusResponse(
        covered_apps=len(apps),
        covered_volumes=len(covered),
        covered_buckets=len(buckets),
        images=sorted({image.name for image in images}),
        pending=pending[:_GAPS_MAX],
        uncovered=islice((*others, *_uncovered(state, target, images)), _GAPS_MAX),
    )


def local_images(state: State, workloads: Iterable[WorkloadRecord]) -> list[str]:
    """Returns the workloads' images that were built or imported into the fabric, so that no registry may have them."""
    return _local(state, (reference for record in workloads for reference in references_of(record.spec)))


def used_images(state: State) -> list[SavedCopy]:
    """Returns the built and imported images of workloads and workflows. A tag has one for each architecture, or one
    without a digest if its import was not recorded."""
    versions = (version for version in state.table(WorkflowVersion).values() if not version.retired)
    references = {
        *local_images(state, _workloads(state)),
        *_local(state, (reference for version in versions for reference in of_workflow(version.spec))),
    }
    found: list[SavedCopy] = []
    for reference in sorted(references):
        name = image_name(reference)
        platforms = state.table(ImportedImage).get(("", str(name)), ImportedImage()).platforms
        digests = (
            [name.digest]
            if name.digest
            else sorted({manifest for platform in platforms for manifest in platform.manifests[:1]})
        )
        found += (SavedCopy(IMAGE, reference, digest) for digest in digests or [""])
    return found


def control_plane(state: State) -> SavedCopy:
    """Returns the copy that the target should have of the control plane, identified by the state's fingerprint."""
    return SavedCopy(CONTROL_PLANE, digest=fingerprint(state))


def _workloads(state: State) -> list[WorkloadRecord]:
    """Returns the users' workloads, without those being deleted, workflow steps and batch workloads."""
    records = (record for key, record in sorted(state.workloads.items()) if key[0] != _SYSTEM and not record.deleting)
    return [record for record in records if record.spec.step is None and record.spec.batch is None]


def _destination(bucket: Bucket) -> SnapshotDestination | None:
    return bucket.spec.snapshots.destination if bucket.spec.snapshots else None


def _pending_copies(state: State, wanted: Iterable[SavedCopy]) -> Iterator[pb.OffsiteGap]:
    """Yields a gap for each wanted copy that has not been saved yet."""
    saved = {copy.wanted: copy for copy in protection_of(state).saved_copies}
    for copy in (saved.get(key, key) for key in wanted):
        if not copy.saved_at_ms:
            cause = copy.failure or ("it is being copied" if copy.name else "its latest state is being copied")
            yield pb.OffsiteGap(kind=copy.kind, name=copy.name, cause=cause, failed=bool(copy.failure))


def _pending_bucket(state: State, bucket: Bucket) -> pb.OffsiteGap | None:
    """Returns the gap of a bucket without an adequate off-site snapshot, or None."""
    last, metadata = bucket.current_snapshots(), bucket.metadata
    if last.latest and not bucket_rules.has_outgrown(state, bucket):
        return None
    failure = grants.snapshot_obstacle(state, bucket) or (last.message if last.failures and not last.node_id else "")
    cause = failure or "its first snapshot is being taken"
    return pb.OffsiteGap(
        kind="bucket", namespace=metadata.namespace, name=metadata.name, cause=cause, failed=bool(failure)
    )


def _local(state: State, references: Iterable[str]) -> list[str]:
    """Returns those references that name a built or imported image, sorted."""
    names = {reference: image_name(reference) for reference in references}
    imported = state.table(ImportedImage)
    by_digest = {
        f"{image_name(image.name).repository}@{digest}"
        for image in (imported.values() if any(name.digest for name in names.values()) else ())
        for digest in (
            *image.superseded,
            *(manifest for platform in image.platforms for manifest in platform.manifests),
        )
    }
    return sorted(
        reference
        for reference, name in names.items()
        if name.registry == BUILT_REGISTRY
        or ("", str(name)) in imported
        or f"{name.repository}@{name.digest}" in by_digest
    )


def _is_covered(state: State, volume: PersistentVolume, target: OffsiteTarget) -> bool:
    """Returns whether the volume has a snapshot schedule whose destination is the off-site target."""
    policy = policy_of(state, volume)
    return bool(policy.schedule) and policy.destination == target.destination


def _pending_apps(
    state: State, apps: Iterable[App], is_current: Callable[[App, SavedApp], bool]
) -> Iterator[pb.OffsiteGap]:
    """Yields a gap for each app whose off-site copy is missing, failed or out of date."""
    saved = {app.key: app for app in protection_of(state).saved_apps}
    for app in apps:
        namespace, name = app.metadata.namespace, app.metadata.name
        last = saved.get((namespace, name, app.created_at_ms))
        if last is None or last.failure or not is_current(app, last):
            failure = last.failure if last else ""
            cause = failure or "its latest state is being copied"
            yield pb.OffsiteGap(kind="app", namespace=namespace, name=name, cause=cause, failed=bool(failure))


def _pending_volume(state: State, volume: PersistentVolume, target: OffsiteTarget) -> pb.OffsiteGap | None:
    """Returns the gap of a volume without a whole, readable snapshot at the target, or None."""
    namespace, name, repositories = volume.metadata.namespace, volume.metadata.name, state.table(VolumeRepository)
    there = [
        snapshot
        for snapshot in own_snapshots(state, volume)
        if (repository := repositories.get((namespace, snapshot.status.repository)))
        if repository.destination == target.destination
    ]
    if (gap := _pending_upload(state, volume, target)) is not None:
        return gap
    newest = next(filter(is_usable, reversed(there)), None)
    flaw, unread = (flaw_of(state, newest), repository_of(state, newest).unread) if newest else ("", None)
    if newest and not flaw and not unread:
        return None
    # A failure from before the target was set, as of a node that a restored fabric has lost, says nothing about it.
    is_recent = bool(there) and there[-1].status.finished_at_ms >= target.since_ms
    if failed := is_recent and there[-1].status.phase is SnapshotPhase.FAILED:
        cause = there[-1].status.message
    elif unread:
        since = f"{datetime.fromtimestamp(unread.since_ms // 1000, UTC):%Y-%m-%d %H:%M} UTC"
        cause, failed = f"its snapshots cannot be read back since {since}: {unread.cause}", True
    elif flaw:
        cause = f"a new snapshot is being taken, because the latest is not whole ({flaw})"
    else:
        cause = "its first snapshot is being taken" if there else capture_obstacle(state, namespace, name)
    return pb.OffsiteGap(
        kind="volume", namespace=namespace, name=name, cause=cause or "its first snapshot is due", failed=failed
    )


def _pending_upload(state: State, volume: PersistentVolume, target: OffsiteTarget) -> pb.OffsiteGap | None:
    """Returns the gap of a volume whose newest snapshot is only in the fabric so far, or None."""
    taken = [snapshot for snapshot in own_snapshots(state, volume) if is_usable(snapshot)]
    if not taken or (upload := taken[-1].status.upload) is None:
        return None
    failed = bool(upload.failure) and upload.failed_at_ms >= target.since_ms
    cause = f"snapshot {taken[-1].metadata.name} is only in the fabric so far{f': {upload.failure}' if failed else ''}"
    metadata = volume.metadata
    return pb.OffsiteGap(kind="volume", namespace=metadata.namespace, name=metadata.name, cause=cause, failed=failed)


def _uncovered_volume(state: State, volume: PersistentVolume) -> pb.OffsiteGap:
    """Returns the gap that says why the off-site target does not cover a volume."""
    policy = policy_of(state, volume)
    if policy.destination is not None and policy.schedule:
        cause = f"its snapshots go to {location_of(policy.destination)}"
    elif volume.spec.share is not None:
        cause = "it is a share of another server"
    elif is_external(volume.spec) and not policy.schedule:
        cause = "it is a directory of a node; to cover it, set its spec.snapshots.schedule"
    else:
        cause = "it has opted out"
    return pb.OffsiteGap(kind="volume", namespace=volume.metadata.namespace, name=volume.metadata.name, cause=cause)


def _uncovered(state: State, target: OffsiteTarget, images: Iterable[SavedCopy]) -> Iterator[pb.OffsiteGap]:
    """Yields a gap for each bucket, image and workload that the target does not cover, and for the control plane."""
    for (namespace, name), bucket in sorted(state.table(Bucket).items()):
        to = _destination(with_policy(state, bucket))
        if not is_internal(name) and namespace != _SYSTEM and to != target.destination:
            cause = f"its snapshots go to {location_of(to)}" if to else "it has opted out" if target.covers_all else ""
            yield pb.OffsiteGap(kind="bucket", namespace=namespace, name=name, cause=cause or _NOT_ASKED)
    for name in sorted({image.name for image in images if not (image.digest and target.covers_all)}):
        cause = "its digest is unknown; import it again" if target.covers_all else _NOT_ASKED
        yield pb.OffsiteGap(kind=IMAGE, name=name, cause=cause)
    if target.covers_all:  # the control plane has every workload
        return
    yield pb.OffsiteGap(kind=CONTROL_PLANE, cause=_NOT_ASKED)
    for record in _workloads(state):
        if APP not in record.metadata.labels:
            cause = "it is in no app, so only its volumes are covered; see `cloudlessctl app apply --take-over`"
            yield pb.OffsiteGap(
                kind="workload", namespace=record.metadata.namespace, name=record.metadata.name, cause=cause
            )
