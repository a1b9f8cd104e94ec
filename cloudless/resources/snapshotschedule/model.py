"""Defines and validates snapshot schedules. The classes mirror snapshotschedule.proto."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import validate_metadata, validate_name
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation
from cloudless.resources.volume.policy import SnapshotPolicy, policy_violations

if TYPE_CHECKING:
    from cloudless.api.v1 import volumesnapshot_pb2
    from cloudless.resources.volumesnapshot.model import VolumeSnapshot

TAKEN_BY: Final = "cloudless.dev/snapshot-schedule"  # label of a snapshot: the schedule that took it
DEFAULT: Final = "fabric.default"  # stands for the fabric's default protection; no schedule can have this name
AWAITS_STANDBY: Final = "they begin when it has a standby"  # a volume's `snapshot_obstacle`
DEFAULT_RECENT: Final = 3  # default snapshots that are kept of the last hours
DEFAULT_DAYS: Final = 4  # of which the first one is kept too
EXEMPT: Final = "cloudless.dev/skip-snapshots"  # label of a volume: with `true`, no SnapshotSchedule applies to it


@quick_frozen
class SnapshotScheduleSpec:
    app: str = ""
    snapshots: SnapshotPolicy | None = None


@quick_frozen
class SnapshotSchedule:
    metadata: Metadata = Metadata()
    spec: SnapshotScheduleSpec = SnapshotScheduleSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    volumes: tuple[str, ...] = ()  # that follow it; computed when read


def is_default(snapshot: volumesnapshot_pb2.VolumeSnapshot | VolumeSnapshot) -> bool:
    """Returns whether the fabric's default protection took the snapshot. Takes a VolumeSnapshot or its message.

    Anyone can set the label, but a user's write also sets `updated_at_ms`.
    """
    return not snapshot.updated_at_ms and snapshot.metadata.labels.get(TAKEN_BY) == DEFAULT


def is_hourly(cron: str) -> bool:
    """Returns whether the cron expression is one fixed minute of every hour."""
    return cron.removesuffix(" * * * *").isdecimal()


def validate_schedule(metadata: Metadata, spec: SnapshotScheduleSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
    if spec.app:
        yield from validate_name(spec.app, "spec.app")
    if spec.snapshots is None or not spec.snapshots.schedule:
        yield Violation("spec.snapshots.schedule", "a schedule is required", "write snapshots: {schedule: '@daily'}")
    elif spec.snapshots.hook is not None:
        yield Violation("spec.snapshots.hook", "a hook belongs to one volume", "set it in the spec of that Volume")
    else:
        yield from policy_violations(spec.snapshots, None, None)
