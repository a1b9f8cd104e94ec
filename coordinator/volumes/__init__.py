"""Manages persistent volumes, their snapshots, and their moves between nodes.

persistent  the Volume kind: the commands and RPCs of users
core        pure rules that the scheduler, the reconciler and apply share
protection  the fabric's default: a standby and snapshots for every volume
schedules   the SnapshotSchedule kind: a default for the volumes of a namespace or an app
snapshots   the VolumeSnapshot kind, and the leader's loop for snapshots, moves, restores and failovers

In `core`, start at `attachments`, which attaches a volume in the entry that places its replica, and `fencing`, which
prevents a second writer. `at_stake` decides which data a change would destroy, and `tasks` lists the captures and
restores that a node must run. On a node, see `agent.volumes` and `agent.snapshots`.
"""

import random
from typing import TYPE_CHECKING, Final

from cloudless.coordinator.core.subsystems import Loop, Subsystem

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend


def _loops(backend: Backend) -> list[Loop]:
    """Returns the loops that reconcile snapshots and transfers, and watch passwords and keepers."""
    from cloudless.coordinator.volumes.snapshots.controller import volume_loop
    from cloudless.coordinator.volumes.snapshots.external.password_loop import PasswordWatch
    from cloudless.coordinator.volumes.snapshots.keeper_loop import KeeperWatch

    return [volume_loop(backend.store, rng=random.Random()), PasswordWatch(backend), KeeperWatch(backend.store)]  # noqa: S311


SUBSYSTEM: Final = Subsystem(
    state=("generations", "persistent", "protection", "schedules", "snapshots"),
    api=("generations", "persistent", "protection", "schedules", "snapshots"),
    loops=_loops,
)
