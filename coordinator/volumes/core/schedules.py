"""Decides which snapshot policy a volume follows: its own, that of its app, or that of its namespace."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.coordinator.volumes.core.inventory import grouped, mounting
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT
from cloudless.resources.snapshotschedule.model import EXEMPT, SnapshotSchedule
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volume.policy import SnapshotPolicy

SCHEDULES: Final = Table(kind="snapshotschedule", record=SnapshotSchedule, field="snapshotschedules", since=11)


@remembered
def _by_namespace(schedules: Map[Key, SnapshotSchedule]) -> Mapping[str, tuple[SnapshotSchedule, ...]]:
    ordered = sorted(schedules.values(), key=lambda each: (not each.spec.app, each.metadata.name))
    return grouped((each.metadata.namespace, each) for each in ordered)


def schedules_in(state: State, namespace: str) -> tuple[SnapshotSchedule, ...]:
    """In the order of precedence: those of apps first, then by name."""
    return _by_namespace(state.table(SnapshotSchedule)).get(namespace, ())


def followed_by(state: State, volume: PersistentVolume) -> SnapshotSchedule | None:
    """None if the volume has a schedule of its own, or none at all."""
    own, schedules = volume.spec.snapshots, schedules_in(state, volume.metadata.namespace)
    if not schedules or (own and own.schedule) or volume.metadata.labels.get(EXEMPT) == "true":
        return None
    if volume.status.copy_of or volume.status.kept_from:
        return None
    apps = _apps_of(state, volume) if schedules[0].spec.app else set()
    return next((each for each in schedules if not each.spec.app or each.spec.app in apps), None)


def policy_of(state: State, volume: PersistentVolume) -> SnapshotPolicy:
    """A volume that follows a schedule keeps the hook, the pause limit and the destination that it sets itself."""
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
    held = (each for key, each in state.table(PersistentVolume).items() if key[0] == schedule.metadata.namespace)
    following = ((each, followed_by(state, each)) for each in held if not each.deleting)
    return tuple(sorted(each.metadata.name for each, by in following if by and by.metadata == schedule.metadata))


def _apps_of(state: State, volume: PersistentVolume) -> set[str | None]:
    """Those that own or mount it: a volume from a template, or an external one of Compose, has no label."""
    users = mounting(state, volume.metadata.namespace, volume.metadata.name)
    labels = (volume.metadata.labels, *(each.metadata.labels for each in users))
    return {each.get(APP) or each.get(COMPOSE_PROJECT) for each in labels}
