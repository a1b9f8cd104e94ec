"""Decides which parts of a node's volume report go into the log, and when a volume without a size grows."""

import re
from collections.abc import Collection, Iterable
from typing import Final

from cloudless.coordinator.access.core.quotas.limits import storage_left
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.commands import ReportVolumes, VolumeGrowth
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core import found_copies, protection
from cloudless.coordinator.volumes.core.inventory import follows_use, free_bytes, volumes_on
from cloudless.coordinator.volumes.core.table import UNCLAIMED_MAX, VOLUMES_MAX
from cloudless.core.model import VolumeObservation, VolumePresence
from cloudless.core.replacing import replace
from cloudless.core.rules.stateful import VOLUME_BYTES_MAX
from cloudless.core.syntax.labels import is_dns_label, is_dns_name
from cloudless.resources.volume.differences import REPORTED_MAX
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, is_external

OBSERVATIONS_MAX: Final = 500  # in one entry
CANNOT_GROW: Final = "is filling up and cannot grow; ask the node's owner to lend more disk space, or free some"
QUOTA_USED_UP: Final = "is filling up and cannot grow: the storage quota of its namespace is used up"
BEYOND_QUOTA: Final = "is older than its namespace's storage quota, which is used up; give it a size to limit it"
_MIB: Final = 2**20
_MESSAGE_MAX: Final = 512
_EPOCH_MAX: Final = 2**62
_UID: Final = re.compile(r"[0-9a-f]{32}")


def is_well_formed(seen: VolumeObservation) -> bool:
    """Returns whether the observation has a valid uid, a presence, and sizes and an epoch in range."""
    return (
        _UID.fullmatch(seen.uid) is not None
        and seen.presence is not None
        and 0 <= seen.size_bytes <= VOLUME_BYTES_MAX
        and 0 <= seen.used_bytes <= VOLUME_BYTES_MAX
        and 0 <= seen.epoch <= _EPOCH_MAX
    )


def may_record(state: State, node_id: str, seen: VolumeObservation) -> bool:
    """Returns whether a volume that no record knows can be recorded as Unclaimed."""
    volumes = state.table(PersistentVolume)
    named = volumes.get((seen.namespace, seen.name))
    unclaimed = sum(volume.status.phase is VolumePhase.UNCLAIMED for volume in volumes_on(state, node_id))
    return (
        (len(volumes) < VOLUMES_MAX if named is None else named.status.phase is VolumePhase.PENDING)
        and unclaimed < UNCLAIMED_MAX
        and all(volume.status.uid != seen.uid for volume in volumes.values())
    )


def report_of(
    state: State, node_id: str, observations: Iterable[VolumeObservation], *, with_use: bool, told: Collection[str] = ()
) -> ReportVolumes | None:
    """Returns the entry that brings the records up to a node's report; None if they are. Changes of use count only
    `with_use`. `told` are the uids of unknown volumes that an event has named already."""
    node = state.nodes.get(node_id)
    if node is None:
        return None
    known = {volume.status.uid: volume for volume in volumes_on(state, node_id)}
    free = free_bytes(state, node)
    recordable = found_copies.may_list if found_copies.are_listed(state) else may_record
    news, growth = [], []
    for observation in filter(is_well_formed, observations):
        seen = replace(observation, message=observation.message[:_MESSAGE_MAX])
        volume = known.get(seen.uid)
        if seen.unapplied_files or seen.left_files:
            seen = replace(seen, unapplied_files=_paths(seen.unapplied_files), left_files=_paths(seen.left_files))
        other = state.table(PersistentVolume).get((seen.namespace, seen.name)) if volume is None else None
        if other is not None and other.spec.share is not None and other.status.uid == seen.uid:
            continue  # another node reports on it
        if volume is None:
            named = is_dns_label(seen.namespace) and is_dns_name(seen.name)
            untold = seen.uid not in told and len(told) < UNCLAIMED_MAX
            if named and seen.presence is VolumePresence.PRESENT and (untold or recordable(state, node_id, seen)):
                news.append(seen)
            continue
        wanted = _more_bytes(volume, seen)
        left = storage_left(state, volume.metadata.namespace) if wanted else None
        more = min(wanted, wanted if volume.status.disk else free, wanted if left is None else left) // _MIB * _MIB
        if more:
            free -= 0 if volume.status.disk else more
            growth.append(
                VolumeGrowth(volume.metadata.namespace, volume.metadata.name, volume.status.size_bytes + more)
            )
        elif wanted and not seen.message:
            seen = replace(seen, message=QUOTA_USED_UP if left is not None and left < _MIB else CANNOT_GROW)
        elif is_thin(volume, seen) and not seen.message and storage_left(state, volume.metadata.namespace) == 0:
            seen = replace(seen, message=BEYOND_QUOTA)
        has_failed = is_failed(state, volume, seen) and not volume.status.failed_at_ms
        is_news = has_failed or _changes_status(volume, seen)
        if more or is_news or (with_use and _use_changed(volume, seen)):
            news.append(replace(seen, namespace="", name=""))
    return ReportVolumes(node_id, tuple(news[:OBSERVATIONS_MAX]), tuple(growth[:OBSERVATIONS_MAX])) if news else None


def _paths(reported: tuple[str, ...]) -> tuple[str, ...]:
    """Returns the first paths, each cut to the length limit."""
    return tuple(path[:_MESSAGE_MAX] for path in reported[:REPORTED_MAX])


def is_failed(state: State, volume: PersistentVolume, seen: VolumeObservation) -> bool:
    """Returns whether the node has the volume and cannot use it. A directory or a share only waits for its disk or
    server."""
    has_data = volume.status.phase in (VolumePhase.READY, VolumePhase.RESTORING, VolumePhase.UNCLAIMED)
    is_own = has_data and not volume.deleting and not is_external(volume.spec)
    return is_own and seen.presence is VolumePresence.FAILED and versions.level(state) >= protection.SCHEMA


def is_thin(volume: PersistentVolume, seen: VolumeObservation) -> bool:
    """Returns whether the volume is thin and has no size. One that gets a size reserves it at once, while still in the
    pool."""
    return seen.thin and not volume.spec.size_bytes


def _more_bytes(volume: PersistentVolume, seen: VolumeObservation) -> int:
    """Returns by how much a volume without a size should grow. It keeps a quarter free, and at least 512 MiB: seconds
    of writing at a disk's full speed."""
    size = volume.status.size_bytes
    if is_external(volume.spec):
        return 0
    if seen.thin or volume.spec.size_bytes or volume.deleting or volume.status.phase is not VolumePhase.READY:
        return 0
    if volume.status.copy_of:  # a transfer's copy has no size in its spec, but no replica writes to it
        return 0
    if volume.status.disk and seen.size_bytes < size:  # its disk is full, or it is still growing
        return 0
    if seen.presence is not VolumePresence.PRESENT or size - seen.used_bytes >= max(512 * _MIB, size // 4):
        return 0
    return min(max(1024 * _MIB, size // 2), VOLUME_BYTES_MAX - size)


def _changes_status(volume: PersistentVolume, seen: VolumeObservation) -> bool:
    """Returns whether the observation would change the volume's status, apart from its used bytes."""
    status = volume.status
    match seen.presence:
        case VolumePresence.DELETED:
            return volume.deleting
        case VolumePresence.MISSING:
            return status.phase in (VolumePhase.READY, VolumePhase.UNCLAIMED, VolumePhase.RESTORING)
        case VolumePresence.FAILED:
            return seen.message != status.message
    return (
        status.phase in (VolumePhase.CREATING, VolumePhase.LOST)
        or seen.epoch > status.epoch
        or seen.fingerprint != status.fingerprint
        or (seen.unapplied_files, seen.left_files) != (status.unapplied_files, status.left_files)
        or bool(status.failed_at_ms)
        or (is_thin(volume, seen), seen.message) != (status.thin, status.message)
        or (seen.size_bytes != status.node_size_bytes and not (seen.thin and status.node_size_bytes))
    )


def _use_changed(volume: PersistentVolume, seen: VolumeObservation) -> bool:
    """Returns whether a present volume's reported usage has changed enough to be recorded."""
    used = volume.status.used_bytes
    if volume.status.thin and follows_use(volume) and volume.status.size_bytes != volume.status.node_size_bytes:
        return seen.presence is VolumePresence.PRESENT
    return seen.presence is VolumePresence.PRESENT and abs(seen.used_bytes - used) >= max(_MIB, used // 50)
