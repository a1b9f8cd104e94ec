"""Computes the leader's metrics about volume snapshots, standbys and transfers."""

import heapq
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.checks import check_of
from cloudless.coordinator.volumes.core.inventory import is_available
from cloudless.coordinator.volumes.core.schedules import is_default_local, policy_of
from cloudless.coordinator.volumes.core.snapshots import latest_snapshot, own_snapshots
from cloudless.coordinator.volumes.core.standbys import is_current, latest_standby, sync_of
from cloudless.core.spec import Schedule
from cloudless.core.syntax import cron
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volume.standby import INTERVAL_MS, StandbyPolicy
from cloudless.resources.volume.transfer import TransferKind, TransferPhase
from cloudless.resources.volumesnapshot.model import SnapshotPhase, SnapshotTrigger, VolumeSnapshot

_VOLUME: Final = ("namespace", "volume")
GAUGES: Final[Mapping[str, tuple[str, tuple[str, ...]]]] = {
    "cloudless_volume_snapshots": ("Volume snapshots by phase.", ("phase",)),
    "cloudless_volume_snapshot_age_seconds": ("Age of the latest snapshot of a volume with a schedule.", _VOLUME),
    "cloudless_volume_snapshot_overdue_seconds": ("Time since a scheduled snapshot was due and not taken.", _VOLUME),
    "cloudless_volume_snapshot_failed": ("1 if the latest snapshot of a volume with a schedule has failed.", _VOLUME),
    "cloudless_volume_standby_lag_seconds": ("Age of the contents of a volume's standby.", _VOLUME),
    "cloudless_volume_standby_interval_seconds": ("Interval at which a volume's standby should be updated.", _VOLUME),
    "cloudless_volume_checks_failed": ("Volumes with a schedule whose latest restore check has failed.", ()),
    "cloudless_volume_transfers": ("Volumes by the kind and phase of their latest transfer.", ("kind", "phase")),
    "cloudless_volume_transfer_pause_seconds": ("Pause of the replicas in the volume's latest transfer.", _VOLUME),
    "cloudless_volume_kept_copies": ("Copies that were kept aside, as by a failover, and that nobody has claimed.", ()),
}

Sample = tuple[str, float, tuple[str, ...]]  # name, value and labels


def samples(state: State, *, now_ms: int, named_max: int) -> Iterator[Sample]:
    """Yields the metrics. Per-volume series are limited to `named_max` volumes: the most overdue, lagging or paused."""
    phases = Counter(snapshot.status.phase for snapshot in state.table(VolumeSnapshot).values())
    yield from (("cloudless_volume_snapshots", phases[phase], (phase,)) for phase in SnapshotPhase)
    volumes = state.table(PersistentVolume)
    transfers = {key: volume.status.transfer for key, volume in volumes.items() if volume.status.transfer}
    counts = Counter((transfer.kind, transfer.phase) for transfer in transfers.values())
    for kind in TransferKind:
        yield from (("cloudless_volume_transfers", counts[kind, phase], (kind, phase)) for phase in TransferPhase)
    pauses = ((transfer.pause_ms, key) for key, transfer in transfers.items() if transfer.pause_ms)
    for pause_ms, key in heapq.nlargest(named_max, pauses):
        yield "cloudless_volume_transfer_pause_seconds", pause_ms / 1000, key
    yield "cloudless_volume_kept_copies", sum(bool(volume.status.kept_from) for volume in volumes.values()), ()
    wanting = {key: volume for key, volume in volumes.items() if volume.status.uid and _has_standby(state, volume)}
    lags = ((_lag_ms(state, volume, now_ms), key) for key, volume in wanting.items())
    for lag_ms, key in heapq.nlargest(named_max, lags):
        policy = volumes[key].spec.standby or StandbyPolicy()
        yield "cloudless_volume_standby_lag_seconds", lag_ms / 1000, key
        yield "cloudless_volume_standby_interval_seconds", (policy.interval_ms or INTERVAL_MS) / 1000, key
    checks = (check_of(state, volume) for volume in volumes.values() if policy_of(state, volume).schedule)
    yield "cloudless_volume_checks_failed", sum(bool(check and check.failure) for check in checks), ()
    scheduled = ((ms, key) for key, volume in volumes.items() if (ms := _overdue_ms(state, volume, now_ms)) is not None)
    for overdue_ms, key in heapq.nlargest(named_max, scheduled):
        yield "cloudless_volume_snapshot_overdue_seconds", overdue_ms / 1000, key
        yield "cloudless_volume_snapshot_failed", _has_failed(state, volumes[key]), key
        if (latest := latest_snapshot(state, volumes[key])) is not None:
            yield "cloudless_volume_snapshot_age_seconds", max(0, now_ms - latest.status.started_at_ms) / 1000, key


def _has_standby(state: State, volume: PersistentVolume) -> bool:
    """Returns whether the volume asks for a standby or has one. A default standby that no node can keep does not
    count."""
    return volume.spec.standby is not None or latest_standby(state, volume) is not None


def _lag_ms(state: State, volume: PersistentVolume, now_ms: int) -> int:
    """Returns the standby's lag or, without a usable one, the time since a user or a transfer last changed the
    volume."""
    standby, transfer = latest_standby(state, volume), volume.status.transfer
    if standby is not None and is_current(volume, standby) and is_available(state, volume):
        return 0
    changed_at_ms = max(
        volume.updated_at_ms, transfer.phase_since_ms if transfer and transfer.phase is TransferPhase.DONE else 0
    )
    return max(0, now_ms - (sync_of(standby).synced_at_ms if standby else changed_at_ms))


def _overdue_ms(state: State, volume: PersistentVolume, now_ms: int) -> int | None:
    """Returns how long the volume's scheduled snapshot is overdue; None if none has been due or there is no
    schedule."""
    policy, latest = policy_of(state, volume), latest_snapshot(state, volume)
    if (
        not policy.schedule
        or not volume.status.scheduled_until_ms
        or volume.deleting
        or is_default_local(state, volume)
    ):
        return None
    schedule = Schedule(cron=policy.schedule, time_zone=policy.time_zone)
    due_ms = cron.next_due(schedule, volume.updated_at_ms if latest is None else latest.status.started_at_ms)
    return max(0, now_ms - (due_ms or now_ms))


def _has_failed(state: State, volume: PersistentVolume) -> bool:
    """Returns whether the volume's last finished snapshot, other than one for a move, or its upload has failed."""
    statuses = (snapshot.status for snapshot in reversed(own_snapshots(state, volume)))
    last = next(
        (status for status in statuses if status.finished_at_ms and status.trigger is not SnapshotTrigger.MOVE), None
    )
    return last is not None and (last.phase is SnapshotPhase.FAILED or bool(last.upload and last.upload.failure))
