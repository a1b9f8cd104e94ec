"""Connects the planners of snapshots and transfers to the generic reconcile loop."""

import random
from collections.abc import Iterable, Iterator

from cloudless.coordinator.controllers.runner import ReconcileLoop
from cloudless.coordinator.core.fabric_time import ClockStability
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.volumes.core.inventory import volumes_on
from cloudless.coordinator.volumes.core.protection import PROTECTION, protection_of
from cloudless.coordinator.volumes.core.schedules import SCHEDULES, schedules_in
from cloudless.coordinator.volumes.core.snapshots import REPOSITORIES, SNAPSHOTS
from cloudless.coordinator.volumes.core.standbys import is_standby
from cloudless.coordinator.volumes.core.table import TABLE
from cloudless.coordinator.volumes.core.transfers import has_transfer
from cloudless.coordinator.volumes.snapshots.copies.plan_standbys import plan_standbys
from cloudless.coordinator.volumes.snapshots.copies.plan_transfers import plan_transfers
from cloudless.coordinator.volumes.snapshots.copies.rules import transfer_of
from cloudless.coordinator.volumes.snapshots.copies.starts import has_failed_over
from cloudless.coordinator.volumes.snapshots.plan_snapshots import plan_repository, plan_snapshots
from cloudless.coordinator.workloads.core.reconcile import Plan
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.remembered import remembered
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import VolumeRepository, VolumeSnapshot

# What is planned, and its key. Snapshots and transfers are apart, so that a refusal of one does not delay the other.
Subject = tuple[str, str, str]
_SNAPSHOTS, _TRANSFERS, _STANDBYS, _REPOSITORY = "snapshots", "transfers", "standbys", "repository"
_PLANNERS = {_SNAPSHOTS: plan_snapshots, _STANDBYS: plan_standbys, _REPOSITORY: plan_repository}


def reconcile(state: State, subject: Subject, *, index: int, now_ms: int, clock_stability: ClockStability) -> Plan:
    """Returns the planned commands and next deadline for a subject."""
    deadlines = Deadlines(now_ms, clock_stability)
    if subject[0] == _TRANSFERS:
        commands = tuple(plan_transfers(state, subject[1:], deadlines, index=index))
    else:
        commands = tuple(_PLANNERS[subject[0]](state, subject[1:], deadlines))
    return Plan(commands, deadlines.earliest_ms)


def all_subjects(state: State) -> list[Subject]:
    """Returns the sorted subjects to reconcile, for all volumes, snapshots and repositories."""
    found = {subject for key in state.table(PersistentVolume) for subject in _of_volume(state, key)}
    found.update((_SNAPSHOTS, key[0], snapshot.spec.volume) for key, snapshot in state.table(VolumeSnapshot).items())
    found.update((_REPOSITORY, *key) for key in state.table(VolumeRepository))
    return sorted(found)


def dirty_subjects(changes: Iterable[Change], state: State) -> list[Subject]:
    """Returns the subjects to reconcile after these changes. Running transfers are few, so any related change marks
    them."""
    if not len(state.table(PersistentVolume)) + len(state.table(VolumeSnapshot)) + len(state.table(VolumeRepository)):
        return []
    found: set[Subject] = set()
    running = _in_transfer(state.table(PersistentVolume))
    rescheduled: set[str] = set()  # namespaces
    reconsidered: set[str] = set()  # namespaces whose volumes may now get a default standby; empty: all
    for change in changes:
        key = (change.namespace, change.key)
        if change.kind in ("coordinator", PROTECTION.kind):  # the last upgrade of a member allows these entries
            return all_subjects(state)
        if change.kind == SCHEDULES.kind or (change.kind == "workload" and _has_app_schedule(state, change.namespace)):
            rescheduled.add(change.namespace)
        if change.kind in ("node", "workload") and protection_of(state).copies:
            reconsidered.add(change.namespace)
        if change.kind == TABLE.kind:
            found.update(_of_volume(state, key))
        elif change.kind == SNAPSHOTS.kind and (snapshot := state.table(VolumeSnapshot).get(key)) is not None:
            found.update(_of_volume(state, (key[0], snapshot.spec.volume)))
        elif change.kind == SNAPSHOTS.kind:  # deleted, and the change does not name its volume
            others = state.table(VolumeSnapshot).values()
            waiting = (other for other in others if not other.status.id or other.status.upload)
            found.update((_SNAPSHOTS, other.metadata.namespace, other.spec.volume) for other in waiting)
        elif change.kind == REPOSITORIES.kind:
            found.add((_REPOSITORY, *key))
        elif change.kind == "node":
            keys = map(TABLE.key, volumes_on(state, change.key))
            found.update(subject for held in keys for subject in _of_volume(state, held))
        if change.kind in (TABLE.kind, SNAPSHOTS.kind, "node", "replica", "workload"):
            found.update((_TRANSFERS, *moving) for moving in running if change.namespace in ("", moving[0]))
    if reconsidered:
        lacking = _with_standby_problem(state.table(PersistentVolume))
        found.update((_STANDBYS, *key) for key in lacking if not reconsidered.isdisjoint(("", key[0])))
    if rescheduled:
        found.update((_SNAPSHOTS, *key) for key in state.table(PersistentVolume) if key[0] in rescheduled)
    return sorted(found)


def _has_app_schedule(state: State, namespace: str) -> bool:
    """Returns whether any snapshot schedule of the namespace is for an app."""
    return any(schedule.spec.app for schedule in schedules_in(state, namespace))


def _of_volume(state: State, key: Key) -> Iterator[Subject]:
    """Yields the subjects that a change of this volume marks."""
    yield _SNAPSHOTS, *key
    yield _TRANSFERS, *key
    volume = state.table(PersistentVolume).get(key)
    yield _STANDBYS, key[0], (volume and volume.status.copy_of) or key[1]
    if (
        volume is not None and has_failed_over(volume) and state.is_ready(transfer_of(volume).from_node)
    ):  # its companions follow it
        yield from ((_TRANSFERS, *TABLE.key(other)) for other in volumes_on(state, transfer_of(volume).from_node))
    if volume is not None and is_standby(volume):  # default snapshots wait for it
        yield _SNAPSHOTS, key[0], volume.status.copy_of


@remembered
def _with_standby_problem(volumes: Map[Key, PersistentVolume]) -> list[Key]:
    """Returns the keys of the volumes that have a stored standby status."""
    return [key for key, volume in volumes.items() if volume.status.standby is not None]


@remembered
def _in_transfer(volumes: Map[Key, PersistentVolume]) -> list[Key]:
    """Returns the keys of the volumes that have a transfer or are copies other than standbys."""
    return [
        key
        for key, volume in volumes.items()
        if (volume.status.copy_of and not is_standby(volume)) or has_transfer(volume)
    ]


def volume_loop(store: Store[State], *, rng: random.Random) -> ReconcileLoop[State, Subject]:
    """Returns the loop that takes and prunes snapshots, keeps standbys, and moves, restores and fails over volumes."""
    return ReconcileLoop(
        store,
        name="volumes",
        dirty=lambda batch: dirty_subjects(batch.changes, batch.state),
        all_keys=all_subjects,
        reconcile=lambda state, subject, now_ms, _: reconcile(
            state, subject, index=store.snapshot.index, now_ms=now_ms, clock_stability=store.clock_stability
        ),
        rng=rng,
        actor="system/volumes",
    )
