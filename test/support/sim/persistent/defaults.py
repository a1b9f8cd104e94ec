"""Checks default protection.

*The last copy stays*: no default standby or snapshot is deleted while its volume is unavailable, unless a user asks.
*Nothing is imposed*: a default standby is never created for a pinned or exempt volume.
*No failover counts on an absent keeper*: it uses no local snapshot that only the lost node has.
"""

from __future__ import annotations

from collections import Counter

from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.snapshots import held_by, local_copy, repository_of
from cloudless.coordinator.volumes.core.standbys import is_standby, latest_standby
from cloudless.coordinator.volumes.core.table import DeleteVolume
from cloudless.coordinator.volumes.snapshots.commands import (
    BeginVolumeSnapshot,
    DeleteVolumeSnapshot,
    StartVolumeTransfer,
)
from cloudless.resources.snapshotschedule.model import is_default
from cloudless.resources.volume.model import PersistentVolume, VolumePhase
from cloudless.resources.volumesnapshot.model import VolumeSnapshot


def check_entry(command: commands.Command, before: State, state: State, counts: Counter[str]) -> None:
    earlier, volumes = before.table(PersistentVolume), state.table(PersistentVolume)
    for key in sorted(volumes) if volumes is not earlier else ():
        copy, old = volumes[key], earlier.get(key)
        counts["file systems failed"] += bool(copy.status.failed_at_ms and old and not old.status.failed_at_ms)
        owner = earlier.get((key[0], copy.status.copy_of))
        if not is_standby(copy) or owner is None or owner.deleting or owner.spec.standby is not None:
            continue
        if old is None:
            counts["default standbys"] += 1
            assert owner.spec.protection != "none", f"exempt volume {owner.metadata.name} gets a standby"
            assert not owner.spec.node, f"pinned volume {owner.metadata.name} gets a standby"
        elif copy.deleting and not old.deleting:
            counts["default standbys that gave way"] += not isinstance(command, DeleteVolume)
            is_last = _is_away(before, owner) and latest_standby(before, owner) == old
            assert not is_last, f"the last copy of volume {owner.metadata.name} is deleted"
    was, snapshots = before.table(VolumeSnapshot), state.table(VolumeSnapshot)
    if snapshots is not was:
        counts["default snapshots"] += sum(is_default(snapshots[key]) for key in snapshots if key not in was)
        for key in sorted(
            key for key in snapshots if key in was and was[key].status.upload and snapshots[key].status.local
        ):
            assert repository_of(state, snapshots[key]).destination, f"{key[1]} is not at its destination"
            assert repository_of(state, local_copy(snapshots[key])).revision, f"{key[1]} has lost its local repository"
    if isinstance(command, StartVolumeTransfer) and command.automatic and not before.is_ready(command.from_node):
        for used in filter(None, (was.get((command.namespace, name)) for name in command.snapshots)):
            assert held_by(before, used) != (command.from_node,), f"only the lost node has {used.metadata.name}"
    if isinstance(command, BeginVolumeSnapshot) and snapshots is not was:
        counts["local default snapshots"] += bool(held_by(state, snapshots[command.namespace, command.name]))
    if isinstance(command, DeleteVolumeSnapshot) and command.notice and snapshots is not was:
        owner = earlier.get((command.namespace, was[command.namespace, command.name].spec.volume))
        assert owner is None or not _is_away(before, owner), f"snapshot {command.name} of an absent volume gives way"


def _is_away(state: State, volume: PersistentVolume) -> bool:
    status = volume.status
    return status.phase is VolumePhase.LOST or bool(status.failed_at_ms) or not state.is_ready(status.node_id)
