"""Decides which snapshot policy a volume follows: its own, that of its app or namespace, or the fabric's default."""

import zlib
from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.core.versions import level
from cloudless.coordinator.volumes.core.inventory import grouped, mounting
from cloudless.coordinator.volumes.core.protection import COVER_SCHEMA, OFFSITE_RECENT, is_covered, offsite_for
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT
from cloudless.resources.snapshotschedule.model import (
    DEFAULT,
    DEFAULT_RECENT,
    EXEMPT,
    SnapshotSchedule,
    SnapshotScheduleSpec,
)
from cloudless.resources.volume.model import PersistentVolume, is_external
from cloudless.resources.volume.policy import SnapshotPolicy

SCHEDULES: Final = Table(kind="snapshotschedule", record=SnapshotSchedule, field="snapshotschedules", since=11)


@remembered
def _by_namespace(schedules: Map[Key, SnapshotSchedule]) -> Mapping[str, tuple[SnapshotSchedule, ...]]:
    """Groups the schedules by namespace, with those for an app first and then by name."""
    ordered = sorted(schedules.values(), key=lambda schedule: (not schedule.spec.app, schedule.metadata.name))
    return grouped((schedule.metadata.namespace, schedule) for schedule in ordered)


def schedules_in(state: State, namespace: str) -> tuple[SnapshotSchedule, ...]:
    """Returns the namespace's snapshot schedules in the order of precedence: those of apps first, then by name."""
    return _by_namespace(state.table(SnapshotSchedule)).get(namespace, ())


def followed_by(state: State, volume: PersistentVolume) -> SnapshotSchedule | None:
    """Returns the schedule that the volume follows, or None if it has one of its own, or none at all."""
    own, schedules = volume.spec.snapshots, schedules_in(state, volume.metadata.namespace)
    if (own and own.schedule) or volume.metadata.labels.get(EXEMPT) == "true":
        return None
    if volume.status.copy_of or volume.status.kept_from:
        return None
    apps = _apps_of(state, volume) if schedules and schedules[0].spec.app else set()
    found = next((schedule for schedule in schedules if not schedule.spec.app or schedule.spec.app in apps), None)
    return found or _fabric_default(state, volume)


def _fabric_default(state: State, volume: PersistentVolume) -> SnapshotSchedule | None:
    """Returns the fabric's default schedule for the volume, or None. It is hourly unless the off-site target has
    another. Each app has a minute of its own, so that a node's snapshots do not all begin at once, and yet those of a
    restore point are of nearly one moment."""
    target = None if is_external(volume.spec) else offsite_for(state, volume)
    if target is None and not is_covered(state, volume):
        return None
    owner = volume.metadata.labels.get(APP) or min(filter(None, _apps_of(state, volume)), default=volume.metadata.name)
    minute = zlib.crc32(f"{volume.metadata.namespace}/{owner}".encode()) % 60
    policy = SnapshotPolicy(schedule=f"{minute} * * * *", keep=DEFAULT_RECENT)
    if target is not None:
        policy = SnapshotPolicy(schedule=target.schedule or policy.schedule, keep=OFFSITE_RECENT)
    return SnapshotSchedule(Metadata(DEFAULT, volume.metadata.namespace), SnapshotScheduleSpec(snapshots=policy))


def is_default_local(state: State, volume: PersistentVolume) -> bool:
    """Returns whether the volume's scheduled snapshots are the fabric's default ones, and go into its own object
    store."""
    followed = followed_by(state, volume)
    return followed is not None and followed.metadata.name == DEFAULT and policy_of(state, volume).destination is None


def policy_of(state: State, volume: PersistentVolume) -> SnapshotPolicy:
    """Returns the volume's effective snapshot policy. Without a destination, it gets the off-site target, if there is
    one."""
    policy, target = _stated_policy(state, volume), offsite_for(state, volume)
    if target is None or policy.destination is not None or not (policy.schedule or level(state) >= COVER_SCHEMA):
        return policy
    return replace(policy, destination=target.destination)


def _stated_policy(state: State, volume: PersistentVolume) -> SnapshotPolicy:
    """Returns the volume's own policy, or else its schedule's with the hook, pause limit and destination that it
    sets."""
    own, followed = volume.spec.snapshots or SnapshotPolicy(), followed_by(state, volume)
    if followed is None or (default := followed.spec.snapshots) is None:
        return own
    return replace(
        default,
        hook=own.hook,
        max_pause_ms=own.max_pause_ms or default.max_pause_ms,
        destination=own.destination or default.destination,
    )


def followers(state: State, schedule: SnapshotSchedule) -> tuple[str, ...]:
    """Returns the sorted names of the volumes that follow the schedule."""
    held = (volume for key, volume in state.table(PersistentVolume).items() if key[0] == schedule.metadata.namespace)
    following = ((volume, followed_by(state, volume)) for volume in held if not volume.deleting)
    return tuple(sorted(volume.metadata.name for volume, by in following if by and by.metadata == schedule.metadata))


def _apps_of(state: State, volume: PersistentVolume) -> set[str | None]:
    """Returns the apps that own or mount the volume. One from a template, or an external one of Compose, has no
    label."""
    users = mounting(state, volume.metadata.namespace, volume.metadata.name)
    labels = (volume.metadata.labels, *(user.metadata.labels for user in users))
    return {label_set.get(APP) or label_set.get(COMPOSE_PROJECT) for label_set in labels}
