"""Simulated users who take snapshots of the volumes of `volume_users`, and move, restore, clone and fail them over."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.coordinator.volumes.core.standbys import is_standby
from cloudless.coordinator.volumes.core.transfers import undecided
from cloudless.coordinator.volumes.persistent.state import DeleteVolume, PutVolume
from cloudless.coordinator.volumes.protection.state import SetDefaultProtection
from cloudless.coordinator.volumes.schedules.state import DeleteSnapshotSchedule, PutSnapshotSchedule
from cloudless.coordinator.volumes.snapshots import commands as c
from cloudless.coordinator.volumes.snapshots.copies.transfer_api import TransferVolumeRequest, start_for
from cloudless.core.model import NodeState
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import CloudlessError
from cloudless.resources.snapshotschedule.model import SnapshotSchedule, SnapshotScheduleSpec
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, VolumeSpec
from cloudless.resources.volume.policy import FailoverPolicy, SnapshotDestination, SnapshotPolicy, VolumeSource
from cloudless.resources.volume.standby import StandbyPolicy
from cloudless.resources.volume.transfer import TransferKind
from cloudless.resources.volumesnapshot.model import VolumeSnapshot, VolumeSnapshotSpec
from cloudless.testing.sim.persistent.volume_users import NAMESPACE, VolumeUsers

FAILOVER_MS: Final = 20_000  # less than a manifest may ask for, so that runs stay short
_SCHEDULE: Final = SnapshotPolicy("* * * * *", keep=1)
_BUSY, _RESTING = StandbyPolicy(interval_ms=3_000), StandbyPolicy(interval_ms=86_400_000)
_EXTERNAL: Final = SnapshotDestination("https://s3.example", bucket="backups", secret="s3")  # noqa: S106 (its name)


class TransferUsers(VolumeUsers):
    """The volume `a` fails over automatically."""

    def _volume(self, name: str) -> PutVolume:
        put = super()._volume(name)
        failover = FailoverPolicy(FAILOVER_MS) if name == "a" else None
        if self._world.profile.defaults and not self._world.profile.uploads and self._rng.random() < 0.9:
            protection = "none" if name == "c" and self._rng.random() < 0.5 else ""
            return replace(put, spec=replace(put.spec, failover=failover, protection=protection))
        snapshots = _SCHEDULE if name != "c" else None
        if self._world.profile.restores or self._world.profile.uploads:
            snapshots = replace(snapshots or SnapshotPolicy(), destination=_EXTERNAL)
        standby = _BUSY if self._world.profile.standbys and (name == "a" or self._rng.random() < 0.6) else None
        return replace(put, spec=replace(put.spec, snapshots=snapshots, failover=failover, standby=standby))

    def _wish(self) -> commands.Command:
        state = self._state
        volumes = [each for _, each in sorted(state.table(PersistentVolume).items()) if each.status.node_id]
        volumes = [each for each in volumes if not is_standby(each)]
        if self._world.profile.defaults and (not protection_of(state).copies or self._rng.random() < 0.02):
            return SetDefaultProtection(not protection_of(state).copies)
        if (NAMESPACE, "db") not in state.workloads:
            return self._workload("db", "lingers")
        if self._world.profile.checks and self._rng.random() < 0.15:
            if state.table(SnapshotSchedule):
                return DeleteSnapshotSchedule(NAMESPACE, "all")
            return PutSnapshotSchedule(Metadata("all", NAMESPACE), SnapshotScheduleSpec("", _SCHEDULE))
        if volumes and self._rng.random() < 0.7:
            with contextlib.suppress(CloudlessError):
                return self._about(state, volumes)
            name = self._rng.choice(volumes).metadata.name
            return c.PutVolumeSnapshot(Metadata(f"s{self._count}", NAMESPACE), VolumeSnapshotSpec(name))
        return super()._wish()

    def _about(self, state: State, volumes: list[PersistentVolume]) -> commands.Command:
        """Raises what the API would refuse the wish with."""
        rng, choice = self._rng, self._rng.random()
        volume = rng.choice(volumes)
        name, snapshots = volume.metadata.name, sorted(key[1] for key in state.table(VolumeSnapshot))
        snapshot = rng.choice(snapshots or ["none"])
        node = state.nodes.get(volume.status.node_id)
        if choice < 0.1 and (transfer := undecided(volume)) is not None:
            return c.AdvanceVolumeTransfer(NAMESPACE, name, transfer.id, transfer.phase, c.TransferStep.FAIL)
        if choice < 0.25:
            return c.DeleteVolumeSnapshot(NAMESPACE, snapshot)
        if choice < 0.32:
            spec = VolumeSpec(node=rng.choice(self._world.agents).identity, source=VolumeSource(snapshot))
            return PutVolume(Metadata("clone", NAMESPACE), spec)
        if (node is None or node.state is not NodeState.READY) and name != "a":
            asked = TransferVolumeRequest(NAMESPACE, name, TransferKind.FAILOVER)
        elif choice < 0.5:
            asked = TransferVolumeRequest(NAMESPACE, name, TransferKind.RESTORE, snapshot=snapshot)
        else:
            asked = TransferVolumeRequest(NAMESPACE, name, TransferKind.MOVE if choice < 0.7 else None)
        return start_for(state, asked, now_ms=max(each.updated_at_ms for each in volumes))

    def _remedies(self, state: State) -> Iterator[commands.Command]:
        for key, volume in sorted(state.table(PersistentVolume).items()):
            if key[1] == "clone" and volume.status.phase is not VolumePhase.READY:
                yield DeleteVolume(*key)
            elif volume.spec.standby == _BUSY:  # the run ends when the log is quiet
                yield PutVolume(volume.metadata, replace(volume.spec, node="", standby=_RESTING))
        one, other = (state.table(PersistentVolume).get((NAMESPACE, name)) for name in ("b", "c"))
        if one and other and one.status.node_id != other.status.node_id:  # one moved while `backup` did not exist
            with contextlib.suppress(CloudlessError):
                asked = TransferVolumeRequest(NAMESPACE, "c", TransferKind.MOVE, one.status.node_id)
                yield start_for(state, asked, now_ms=0)
        yield from super()._remedies(state)
