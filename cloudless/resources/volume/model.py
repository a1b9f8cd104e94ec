"""Defines and validates volumes. Each class has the fields of its message in volume.proto."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Final

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.rules.stateful import NO_PROTECTION as NO_PROTECTION
from cloudless.core.rules.stateful import protection_violations, volume_size_violations
from cloudless.core.rules.validation import validate_metadata, validate_name
from cloudless.core.since import Since
from cloudless.core.spec import Metadata
from cloudless.core.storage.volume_locations import VolumeDirectory, VolumeShare
from cloudless.core.storage.volume_tasks import RepositoryKeeper, SnapshotCheck
from cloudless.core.violations import Violation
from cloudless.resources.volume.integrity import VolumeDamage, VolumeScrub
from cloudless.resources.volume.location import location_violations
from cloudless.resources.volume.policy import FailoverPolicy, SnapshotPolicy, VolumeSource, policy_violations
from cloudless.resources.volume.standby import StandbyPolicy, StandbyStatus, VolumeSync, standby_violations
from cloudless.resources.volume.transfer import VolumeFill, VolumeTransfer

if TYPE_CHECKING:
    from cloudless.api.v1 import volume_pb2

# A stored standby status has no field for a reason, so `cloudless.problems` recognises these texts in its message.
NO_STANDBY: Final = "cannot get a standby: "
NO_OTHER_NODE: Final = "there is no other node"
INITIAL_BYTES: Final = 2**30  # of a volume without a size that cannot be thin
FULL_SHARE: Final = 0.9
MOVE: Final = "move"  # values of `onDrain`
STAY: Final = "stay"


@quick_frozen
class VolumeSpec:
    size_bytes: int = quantity("bytes", key="size")
    node: str = ""
    snapshots: SnapshotPolicy | None = None
    source: VolumeSource | None = None
    failover: FailoverPolicy | None = None
    on_drain: str = ""
    standby: Annotated[StandbyPolicy | None, Since(17)] = None
    protection: Annotated[str, Since(18)] = ""
    directory: Annotated[VolumeDirectory | None, Since(18)] = None
    share: Annotated[VolumeShare | None, Since(18)] = None
    disk: Annotated[str, Since(18)] = ""


class VolumePhase(StrEnum):
    PENDING = "Pending"  # bound to no node yet
    CREATING = "Creating"  # bound; its node has not reported it yet, and it holds no data
    READY = "Ready"
    LOST = "Lost"  # its node no longer has it, or was removed; it is never created again
    UNCLAIMED = "Unclaimed"  # found on a node without a record, as after a restore; claimed by setting `spec.node`
    RESTORING = "Restoring"  # its node is filling it from a snapshot, or from another node


@quick_frozen
class VolumeWriter:
    """Lists the images of a workload that could write a volume, itself or through its app."""

    workload: str = ""
    references: tuple[str, ...] = ()
    image_digests: Mapping[str, str] = dataclasses.field(default_factory=dict)  # by tag
    failed: bool = False  # it did not work


@quick_frozen
class VolumeStatus:
    phase: VolumePhase | None = None
    node_id: str = ""  # empty while it is pending
    uid: str = ""  # identifies its data on the node; empty while it is pending
    epoch: int = 0  # rises with each attachment
    size_bytes: int = 0  # reserved on the node; never falls, unless it is thin
    node_size_bytes: int = 0  # as last reported; below `size_bytes` while it grows
    used_bytes: int = 0  # as last reported
    message: str = ""  # what is wrong; empty: nothing
    attachments: tuple[str, ...] = ()  # ids of the replicas that hold it; computed when read
    transfer: VolumeTransfer | None = None  # the latest
    fill: VolumeFill | None = None
    history: str = ""  # the uid of the copy that began its contents, which a move keeps; empty: `uid`
    copy_of: str = ""  # not empty: a standby of that volume, or a copy that its transfer fills or discards
    kept_from: str = ""  # not empty: a copy of that volume that was kept aside, as by a failover
    scheduled_until_ms: int = 0  # scheduled snapshots are requested up to this time
    found_epoch: Annotated[int, Since(17)] = 0  # its copy's epoch when a node reported it without a record
    thin: Annotated[bool, Since(17)] = False  # it shares its node's pool; its sizes follow its use
    sync: Annotated[VolumeSync | None, Since(17)] = None  # of a copy that is filled from node to node
    standby: Annotated[StandbyStatus | None, Since(17)] = None
    left_by: Annotated[tuple[VolumeWriter, ...], Since(18)] = ()  # from a deletion, until another image attaches it
    disk: Annotated[str, Since(18)] = ""  # the directory below which this copy lies; empty: the node's data directory
    failed_at_ms: Annotated[int, Since(18)] = 0  # not 0: since then its node cannot use it, and `message` says why
    fingerprint: Annotated[int, Since(18)] = 0  # as last reported
    unchanged_since: Annotated[int, Since(18)] = 0  # with `fingerprint`: a log index after which no file has changed
    scrub: Annotated[VolumeScrub | None, Since(18)] = None
    damage: Annotated[VolumeDamage | None, Since(18)] = None
    accepted_index: Annotated[int, Since(18)] = 0  # the entry in which a user last accepted older files
    diverged: Annotated[bool, Since(18)] = False  # of a kept copy: replaced coordinators may have let replicas write it
    vacated_node: Annotated[str, Since(18)] = ""  # it left that node for its standby while unused; until it is attached
    origin_volume: Annotated[str, Since(18)] = ""  # the other volume that it was last cloned, restored or kept from
    unapplied_files: Annotated[tuple[str, ...], Since(19)] = ()  # the source and the app have both changed them
    left_files: Annotated[tuple[str, ...], Since(19)] = ()  # they have left the source, and stay in the volume
    # Computed when read.
    snapshot_obstacle: Annotated[str, Since(18)] = ""  # why the fabric's default snapshots are not taken now
    snapshot_days: Annotated[int, Since(18)] = 0  # of which the fabric's default schedule keeps the first snapshot
    keepers: Annotated[tuple[RepositoryKeeper, ...], Since(19)] = ()  # the other nodes that get its local snapshots
    schedule: Annotated[str, Since(17)] = ""  # the SnapshotSchedule that it follows
    snapshots: Annotated[SnapshotPolicy | None, Since(17)] = None  # the policy that applies, unless it is the spec's
    check: Annotated[SnapshotCheck | None, Since(17)] = None  # of the repository with its latest snapshot


@quick_frozen
class PersistentVolume:
    metadata: Metadata = Metadata()
    spec: VolumeSpec = VolumeSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0  # by a user or a template; 0: only a node's report has created the record
    status: VolumeStatus = VolumeStatus()
    deleting: bool = False  # until its node confirms that the data is gone


def external_location(spec: volume_pb2.VolumeSpec | VolumeSpec) -> str:
    """Returns the directory or share whose files the volume shows, such as /srv/media or nfs://nas/media, or "" if its
    data is Cloudless's own. An external volume has no size, standby or failover. Takes a VolumeSpec or its message."""
    if (share := spec.share) is not None and share.server:
        return str(VolumeShare(share.type, share.server, share.path))
    return str(spec.directory.path) if spec.directory is not None else ""


def is_external(spec: VolumeSpec) -> bool:
    """Returns whether the volume shows an existing directory or a share. Takes a VolumeSpec or its message."""
    return bool(external_location(spec))


def full_percent(status: volume_pb2.VolumeStatus | VolumeStatus) -> int:
    """Returns the percentage used of a nearly full volume, else 0, as for a thin one, which grows instead. Takes a
    VolumeStatus or its message."""
    if status.thin or not 0 < FULL_SHARE * status.node_size_bytes <= status.used_bytes:
        return 0
    return min(100, int(100 * status.used_bytes // status.node_size_bytes))


def validate_volume(metadata: Metadata, spec: VolumeSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata, dotted=True)
    yield from volume_size_violations(spec.size_bytes, "spec.size")
    if spec.node:
        yield from validate_name(spec.node, "spec.node")
    if spec.on_drain not in ("", MOVE, STAY):
        yield Violation("spec.onDrain", f"{spec.on_drain[:40]!r} is not known", f"use {MOVE} or {STAY}")
    yield from protection_violations(spec.protection, "spec.protection")
    yield from location_violations(spec)
    yield from policy_violations(spec.snapshots, spec.source, spec.failover)
    if spec.standby is not None:
        yield from standby_violations(spec.standby)
    elif spec.failover is not None and (spec.snapshots is None or not spec.snapshots.schedule):
        what = "a failover starts from a standby or the latest snapshot, and none is scheduled"
        yield Violation("spec.failover", what, "add standby: {}, or snapshots: {schedule: '@hourly'}")
