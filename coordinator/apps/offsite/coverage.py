"""Which data the off-site target has, awaits, and does not cover. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime
from itertools import islice
from typing import Final

from cloudless.api.v1 import offsite_pb2 as pb
from cloudless.coordinator.access.core.policy.images import image_name
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.apply.imports import ImportedImage
from cloudless.coordinator.volumes.core.protection import OffsiteTarget, SavedApp, protection_of
from cloudless.coordinator.volumes.core.restore_points import has_data
from cloudless.coordinator.volumes.core.schedules import policy_of
from cloudless.coordinator.volumes.core.snapshots import (
    capture_obstacle,
    flaw_of,
    is_usable,
    own_snapshots,
    repository_of,
)
from cloudless.core.model import WorkloadRecord
from cloudless.core.rules.image import BUILT_REGISTRY, references_of
from cloudless.core.storage.bucket_access import LOG_ARCHIVE
from cloudless.core.syntax.labels import APP
from cloudless.resources.app.model import App
from cloudless.resources.bucket.model import Bucket, is_internal
from cloudless.resources.volume.model import PersistentVolume, is_external
from cloudless.resources.volume.policy import location_of
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeRepository

_GAPS_MAX: Final = 500
_SYSTEM: Final = LOG_ARCHIVE[0]


def of(state: State, target: OffsiteTarget, is_current: Callable[[App, SavedApp], bool]) -> pb.GetOffsiteStatusResponse:
    """`is_current` compares an app with its latest copy."""
    volumes = [each for _, each in sorted(state.table(PersistentVolume).items()) if has_data(each)]
    covered = [each for each in volumes if _is_covered(state, each, target)]
    apps = [each for _, each in sorted(state.table(App).items()) if each.history]
    pending = (
        *_pending_apps(state, apps, is_current),
        *filter(None, (_pending_volume(state, each, target) for each in covered)),
    )
    others = (_uncovered_volume(state, each) for each in volumes if not _is_covered(state, each, target))
    return pb.GetOffsiteStatusResponse(
        covered_apps=len(apps),
        covered_volumes=len(covered),
        pending=pending[:_GAPS_MAX],
        uncovered=islice((*others, *_uncovered(state)), _GAPS_MAX),
    )


def local_images(state: State, workloads: Iterable[WorkloadRecord]) -> list[str]:
    """The references that were built or imported into the fabric, so that no registry may have them."""
    names = {each: image_name(each) for record in workloads for each in references_of(record.spec)}
    imported = state.table(ImportedImage)
    return sorted(
        each for each, name in names.items() if name.registry == BUILT_REGISTRY or ("", str(name)) in imported
    )


def _is_covered(state: State, volume: PersistentVolume, target: OffsiteTarget) -> bool:
    policy = policy_of(state, volume)
    return bool(policy.schedule) and policy.destination == target.destination


def _pending_apps(
    state: State, apps: Iterable[App], is_current: Callable[[App, SavedApp], bool]
) -> Iterator[pb.OffsiteGap]:
    saved = {each.key: each for each in protection_of(state).saved_apps}
    for app in apps:
        namespace, name = app.metadata.namespace, app.metadata.name
        last = saved.get((namespace, name, app.created_at_ms))
        if last is None or last.failure or not is_current(app, last):
            failure = last.failure if last else ""
            cause = failure or "its latest state is being copied"
            yield pb.OffsiteGap(kind="app", namespace=namespace, name=name, cause=cause, failed=bool(failure))


def _pending_volume(state: State, volume: PersistentVolume, target: OffsiteTarget) -> pb.OffsiteGap | None:
    namespace, name, repositories = volume.metadata.namespace, volume.metadata.name, state.table(VolumeRepository)
    there = [
        each
        for each in own_snapshots(state, volume)
        if (repository := repositories.get((namespace, each.status.repository)))
        if repository.destination == target.destination
    ]
    newest = next(filter(is_usable, reversed(there)), None)
    flaw, unread = (flaw_of(state, newest), repository_of(state, newest).unread) if newest else ("", None)
    if newest and not flaw and not unread:
        return None
    if failed := bool(there) and there[-1].status.phase is SnapshotPhase.FAILED:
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


def _uncovered_volume(state: State, volume: PersistentVolume) -> pb.OffsiteGap:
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


def _uncovered(state: State) -> Iterator[pb.OffsiteGap]:
    for (namespace, name), bucket in sorted(state.table(Bucket).items()):
        if not is_internal(name) and namespace != _SYSTEM and bucket.spec.snapshots is None:
            cause = "a bucket needs a spec.snapshots of its own"
            yield pb.OffsiteGap(kind="bucket", namespace=namespace, name=name, cause=cause)
    records = [each for key, each in sorted(state.workloads.items()) if key[0] != _SYSTEM and not each.deleting]
    records = [each for each in records if each.spec.step is None and each.spec.batch is None]
    for reference in local_images(state, records):
        yield pb.OffsiteGap(kind="image", name=reference, cause="it was built or imported; keep its source or archive")
    for record in records:
        if APP not in record.metadata.labels:
            cause = "it is in no app, so only its volumes are covered; see `cloudlessctl app apply --take-over`"
            yield pb.OffsiteGap(
                kind="workload", namespace=record.metadata.namespace, name=record.metadata.name, cause=cause
            )
