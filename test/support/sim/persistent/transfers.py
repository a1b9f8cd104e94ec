"""Checks snapshots, moves, restores and failovers against the writes of the simulated containers.

*A move loses nothing*: at the switch the new copy has every write of the old one, which nobody writes afterwards.
*A restore, clone or failover gives exactly its snapshot*, which has every write from before it began; a failover takes
the latest. *One writer for a lineage*: an automatic failover switches only when a running agent has stopped the old
replicas, and the old copy is never used or erased unless a user says so. *No needed data is pruned.*
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from typing import TYPE_CHECKING, Final

from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.checks import is_damaged
from cloudless.coordinator.volumes.core.standbys import is_standby, latest_standby
from cloudless.coordinator.volumes.snapshots.commands import RecordVolumeTask, StartVolumeTransfer
from cloudless.coordinator.volumes.snapshots.key_holders import pruners
from cloudless.core.storage.volume_tasks import VolumeTask
from cloudless.errors import FailedPrecondition
from cloudless.resources.volume.model import PersistentVolume, VolumePhase
from cloudless.resources.volume.transfer import TransferKind, TransferPhase
from cloudless.resources.volumesnapshot.model import SnapshotPhase, SnapshotTrigger, VolumeRepository, VolumeSnapshot
from cloudless.testing.sim.persistent import defaults, standbys
from cloudless.testing.sim.persistent.revisions import RevisionChecks
from cloudless.testing.sim.persistent.standbys import Writes
from cloudless.testing.sim.persistent.volumes import VolumeChecks

if TYPE_CHECKING:
    from cloudless.testing.sim.agents import SimAgent
    from cloudless.testing.sim.world import World

_AWAKE_S: Final = 4.0  # an agent needs to notice that a lease has ended, and for the grace period


class TransferChecks(VolumeChecks):
    def __init__(self, world: World) -> None:
        super().__init__(world)
        self._revisions = RevisionChecks(self._counts)
        self._files: defaultdict[str, Writes] = defaultdict(tuple)  # of each copy, by uid
        self._writes = 0
        self._stored: dict[str, tuple[str, int, Writes]] = {}  # by root: repository, snapshot id and files
        self._before: dict[tuple[str, int], Writes] = {}  # by uid and snapshot id: the files when it was begun
        self._moved: set[str] = set()  # uids of the old copies of moves
        self._spare: set[str] = set()  # uids that may be erased: new copies before a switch, and replaced ones
        self._asleep_at_s: dict[str, float] = {}  # by device: when its agent was last seen not to run
        self._sent: dict[tuple[str, int], Writes] = {}  # by the receiving uid and the round
        self._sending = asyncio.Event()
        self._standbys = standbys.StandbyChecks(self._files, self._counts)

    # The log

    def entry(self, index: int, command: commands.Command, before: State, state: State) -> None:
        if self._world.profile.edits:
            self._revisions.entry(index, command, before, state)
        if self._world.profile.defaults:
            defaults.check_entry(command, before, state, self._counts)
        volumes, earlier = state.table(PersistentVolume), before.table(PersistentVolume)
        for key in sorted(volumes) if volumes is not earlier else ():
            volume, old = volumes[key], earlier.get(key)
            status = volume.status
            self._standbys.changed(state, volume)
            if old is not None and old.status.phase is VolumePhase.LOST and volume.spec.protection == "none":
                self._unrecorded.update({old.status.uid} - {status.uid})  # a failover has started it empty
            if old is None and status.copy_of and status.fill is not None:
                self._spare.add(status.uid)
            elif old is not None and status.transfer and old.status.transfer and status.uid != old.status.uid:
                self._switched(state, old, volume)
            elif old is not None and old.status.phase is VolumePhase.RESTORING and status.phase is VolumePhase.READY:
                self._counts["clones filled"] += 1
                self._has_snapshot(before, volume)
            if old is not None and (transfer := status.transfer) and transfer != old.status.transfer:
                self._counts["transfers failed"] += transfer.phase is TransferPhase.FAILED and bool(transfer.copy)
        for key in sorted(earlier):
            status = earlier[key].status
            if key not in volumes and (status.copy_of or status.kept_from) and status.node_id not in state.nodes:
                self._unrecorded.add(status.uid)  # given up with its node
        self._snapshots(command, before, state)
        if isinstance(command, RecordVolumeTask) and command.status.task_id.startswith("check-"):
            self._counts["snapshots checked"] += state.table(VolumeRepository) is not before.table(VolumeRepository)
            damaged = any(map(is_damaged, state.table(VolumeRepository).values()))
            # A restored backup may list snapshots that were pruned since.
            assert self._world.profile.restores or not damaged, "a check has taken a pruned snapshot for damage"
        if isinstance(command, StartVolumeTransfer) and command.kind is TransferKind.FAILOVER and command.automatic:
            self._takes_latest(state, command)
        super().entry(index, command, before, state)

    def _switched(self, state: State, old: PersistentVolume, new: PersistentVolume) -> None:
        transfer, name, was, now = new.status.transfer, new.metadata.name, old.status.uid, new.status.uid
        assert transfer is not None
        self._counts[f"{str(transfer.kind).lower()}s"] += 1
        self._spare.discard(now)
        self._written[now] = name
        if old.status.phase is VolumePhase.LOST:
            self._unrecorded.add(was)
        writers = [
            (agent, replica) for agent in self._world.devices() for replica, uid in self._mounts(agent) if uid == was
        ]
        if transfer.kind is TransferKind.MOVE:
            self._counts["drains that moved"] += transfer.automatic
            assert self._files[now] == self._files[was], f"the move of volume {name} has lost writes"
            self._counts["direct moves"] += transfer.direct
            self._moved.add(was)
        elif transfer.direct:
            self._standbys.failed_over(old, new)
        else:
            self._has_snapshot(state, new)
        if transfer.kind is not TransferKind.FAILOVER:
            self._spare.add(was)
            return
        self._counts["automatic failovers"] += transfer.automatic
        self._counts["writes lost by failovers"] += len(set(self._files[was]) - set(self._files[now]))
        for agent, replica in writers if transfer.automatic else ():
            awake_s = self._world.loop.time() - self._asleep_at_s.get(agent.name, 0.0)
            assert not agent.responsive or awake_s < _AWAKE_S, f"volume {name} fails over while {replica} writes it"

    def _has_snapshot(self, state: State, volume: PersistentVolume) -> None:
        fill, name = volume.status.fill, volume.metadata.name
        assert fill is not None
        root = state.table(VolumeSnapshot)[volume.metadata.namespace, fill.snapshot].status.root
        assert root in self._stored, f"the data of snapshot {fill.snapshot} was pruned"
        assert self._files[volume.status.uid] == self._stored[root][2], f"volume {name} differs from its snapshot"

    def _snapshots(self, command: commands.Command, before: State, state: State) -> None:
        snapshots, earlier = state.table(VolumeSnapshot), before.table(VolumeSnapshot)
        for key in sorted(snapshots) if snapshots is not earlier else ():
            status, was = snapshots[key].status, earlier[key].status.phase if key in earlier else None
            # One that the fabric's store has failed to take begins again, under a new id.
            if status.phase is SnapshotPhase.CAPTURING and (was is None or earlier[key].status.id != status.id):
                self._before[status.volume_uid, status.id] = self._files[status.volume_uid]
            elif status.phase is SnapshotPhase.READY and was is not status.phase:
                self._counts["snapshots taken"] += 1
                volume = state.table(PersistentVolume)[key[0], snapshots[key].spec.volume].status
                assert isinstance(command, RecordVolumeTask)
                present = (volume.uid, volume.epoch) == (status.volume_uid, command.status.epoch)
                assert present, f"snapshot {key[1]} commits under an old epoch"
                assert status.root in self._stored, f"the data of snapshot {key[1]} was pruned"
                begun = self._before[status.volume_uid, status.id]
                assert self._stored[status.root][2][: len(begun)] == begun, f"snapshot {key[1]} lacks earlier writes"

    def _takes_latest(self, state: State, command: StartVolumeTransfer) -> None:
        """Of the snapshots whose writes the volume has, by the files and not by the records' own account."""
        snapshots = state.table(VolumeSnapshot)
        for name, chosen in zip(command.volumes, command.snapshots, strict=False):
            volume = state.table(PersistentVolume)[command.namespace, name]
            files, standby = self._files[volume.status.uid], None if chosen else latest_standby(state, volume)
            if standby is not None:
                taken = self._files[standby.status.uid]
            else:
                taken = self._stored[snapshots[command.namespace, chosen].status.root][2]
            self._standbys.chosen(state, volume, taken, uid=standby.status.uid if standby else "")
            assert files[: len(taken)] == taken, f"volume {name} fails over to writes that a restore has undone"

    # The devices

    def capture(self, task: VolumeTask) -> str:
        assert task.capture is not None
        root = f"{task.id}-{len(self._files[task.volume_uid])}"
        self._stored[root] = (task.repository, task.capture.snapshot_id, self._files[task.volume_uid])
        return root

    def upload(self, task: VolumeTask) -> str:
        assert task.upload is not None
        if task.upload.snapshot.root not in self._stored:  # as in `restore`
            raise FailedPrecondition("the snapshot is gone", reason="SnapshotCorrupt")
        self._stored[task.id] = (task.repository, *self._stored[task.upload.snapshot.root][1:])
        self._counts["snapshots uploaded"] += 1
        return task.id

    def restore(self, task: VolumeTask) -> None:
        assert task.restore is not None
        if task.restore.snapshot.root not in self._stored:  # for a task that the node has not been relieved of yet
            raise FailedPrecondition("the snapshot is gone", reason="SnapshotCorrupt")
        self._files[task.volume_uid] = self._stored[task.restore.snapshot.root][2]

    def check(self, task: VolumeTask) -> None:
        assert task.check is not None
        if task.check.snapshot.root not in self._stored:  # as in `restore`
            raise FailedPrecondition("the snapshot is gone", reason="SnapshotCorrupt")

    def send(self, task: VolumeTask) -> None:
        """A round that need not be consistent lacks some write in the middle."""
        assert task.send is not None
        files = self._files[task.volume_uid]
        self._sent[task.send.to_uid, task.send.round] = files[1:] if task.send.ahead else files
        self._sending.set()

    async def next_send(self) -> None:
        self._sending.clear()
        await self._sending.wait()

    def sent(self, task: VolumeTask) -> Writes | None:
        assert task.receive is not None
        return self._sent.get((task.volume_uid, task.receive.round))

    def receive(self, task: VolumeTask, files: Writes) -> None:
        self._counts["rounds"] += 1
        self._files[task.volume_uid] = files

    def prune(self, task: VolumeTask) -> None:
        assert task.prune is not None
        kept = {each.id for each in task.prune.keep}
        for root, (repository, number, _) in list(self._stored.items()):
            if repository == task.repository and number < task.prune.horizon and number not in kept:
                self._counts["snapshots pruned"] += 1
                del self._stored[root]

    def _may_erase(self, uid: str) -> bool:
        return uid in self._spare or super()._may_erase(uid)

    def started(self, agent: SimAgent, replica_id: str) -> None:
        super().started(agent, replica_id)
        with self._world.checking():
            self._write(agent)

    def look(self) -> None:
        super().look()
        for agent in self._world.devices():
            if not agent.responsive:
                self._asleep_at_s[agent.name] = self._world.loop.time()
            self._write(agent)

    def _write(self, agent: SimAgent) -> None:
        for replica_id, uid in self._mounts(agent):
            assert uid not in self._moved, f"{replica_id} writes a volume that has moved away"
            self._writes += 1
            self._files[uid] += (self._writes,)

    # The end

    def missing(self, state: State) -> str:
        snapshots = state.table(VolumeSnapshot)
        for key in sorted(snapshots):
            snapshot, owner = snapshots[key], (key[0], snapshots[key].spec.volume)
            status = snapshot.status
            if status.phase is SnapshotPhase.READY:
                assert status.root in self._stored, f"the data of snapshot {key[1]} was pruned"
            source = state.table(PersistentVolume).get(owner)  # it gets a node when a workload first uses it
            waits = status.phase is SnapshotPhase.PENDING and source is not None and bool(source.status.node_id)
            if waits or snapshot.deleting or status.trigger is SnapshotTrigger.MOVE or status.progress:
                return f"snapshot {key[1]} is left: {status}"
        for key, volume in sorted(state.table(PersistentVolume).items()):
            transfer = volume.status.transfer
            if why := standbys.missing(state, volume, self._files):
                return why
            is_leftover = volume.status.copy_of and not is_standby(volume)
            if is_leftover or (transfer and transfer.phase not in (TransferPhase.DONE, TransferPhase.FAILED)):
                return f"volume {key[1]} is still in a transfer: {transfer}"
        due = (each for each in state.table(VolumeRepository).values() if each.horizon and not each.failures)
        unpruned = sorted(each.metadata.name for each in due if pruners(state, each))
        return f"repositories {unpruned} are not pruned" if unpruned else super().missing(state)
