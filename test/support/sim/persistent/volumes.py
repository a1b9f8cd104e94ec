"""Checks persistent volumes and ordinals against the devices' disks and containers, and against the log.

*Never two writers*: a volume is on one disk, and a replica does not run on it beside one that was told to stop before
it was placed, or beside another version of its own workload (with ordinals: of its own number). *Never lost or
forgotten*: a volume that has been written keeps its record and its data until a user deletes it, and is never created
again. Only the loss of a device's disk is excused, and must end in the phase Lost.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import combinations
from typing import TYPE_CHECKING

from cloudless.agent.core.volumes import StoredVolume
from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.inventory import can_give_way
from cloudless.coordinator.volumes.core.standbys import is_standby
from cloudless.coordinator.volumes.persistent.state import DeleteVolume
from cloudless.core.model import AssignedVolume, Replica, ReplicaPhase
from cloudless.core.replacing import replace
from cloudless.resources.volume.model import PersistentVolume, VolumePhase
from cloudless.testing.fakes.volume_disk import FakeVolumeDisk

if TYPE_CHECKING:
    from cloudless.testing.sim.agents import SimAgent
    from cloudless.testing.sim.world import World

_WRITTEN_BYTES = 96 * 2**20  # by a running writer between two looks
_USED_BYTES_MAX = 3 * 2**30
_THIN_BYTES_MAX = 2**30
_ENDED = (ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED)


class Disk(FakeVolumeDisk):
    """Shows what an agent does to its volumes."""

    def __init__(self, agent: SimAgent) -> None:
        super().__init__()
        self._agent = agent

    async def scan(self) -> Sequence[StoredVolume]:
        return [self._agent.world.volumes.scanned(volume) for volume in await super().scan()]

    async def create(self, volume: AssignedVolume) -> None:
        if volume.uid not in self.volumes:
            self._agent.world.volumes.created(self._agent, volume)
        await super().create(volume)

    async def delete(self, uid: str) -> None:
        self._agent.world.volumes.erased(self._agent, uid)
        await super().delete(uid)


@dataclass(slots=True)
class _Tenure:
    """A placed replica, and the log indexes at which it was placed and told to stop or forgotten."""

    replica: Replica
    placed_at: int
    revoked_at: float = float("inf")
    forgotten: bool = False


class VolumeChecks:
    def __init__(self, world: World) -> None:
        self._world = world
        self._counts = world.ledger.counts
        self._tenures: dict[str, _Tenure] = {}  # of replicas with a volume or an ordinal
        self._written: dict[str, str] = {}  # by uid, the name of each volume that a container has had mounted
        self._ready: set[str] = set()  # uids that the log has known to exist
        self._deleted: set[str] = set()  # uids whose deletion a user asked for
        self._unrecorded: set[str] = set()  # uids whose record a user has given up, but not their data
        self.wiped: set[str] = set()  # uids that were on a disk that is gone

    def scanned(self, volume: StoredVolume) -> StoredVolume:
        """Adds what an agent finds in the volume's files, if it has any."""
        return volume

    # The log

    def entry(self, index: int, command: commands.Command, before: State, state: State) -> None:
        """After an entry that changed the state."""
        was, now = (_by_uid(each) for each in (before, state))
        if isinstance(command, DeleteVolume):
            deleted = before.table(PersistentVolume).get((command.namespace, command.name))
            if deleted is not None and deleted.status.copy_of:
                deleted = None  # the controller's own deletions prove nothing
            if deleted is not None and state.table(PersistentVolume).get((command.namespace, command.name)) != deleted:
                self._deleted.add(deleted.status.uid)
                self._counts["volumes deleted"] += 1
        for uid, volume in was.items():
            name, after = volume.metadata.name, now.get(uid)
            if after is None:
                excused = (
                    self._may_erase(uid) or uid in self._unrecorded or (volume.status.kept_from and uid in self.wiped)
                )
                assert uid not in self._written or excused, f"volume {name} was forgotten"
                self._unrecorded.add(uid)
                continue
            old, new = volume.status, after.status
            assert new.node_id == old.node_id, f"volume {name} moved from {old.node_id} to {new.node_id}"
            assert new.thin or new.size_bytes >= old.size_bytes, f"volume {name} shrank"
            self._counts["volumes grown"] += new.size_bytes > old.size_bytes
            self._counts["volumes lost"] += new.phase is VolumePhase.LOST and old.phase is not new.phase
            if old.phase is VolumePhase.READY and not volume.deleting and old.node_id not in state.nodes:
                told = isinstance(command, commands.RemoveNode) and command.abandon_volumes
                assert told, f"volume {name} was given up without being told to"
        self._ready.update(uid for uid, volume in now.items() if volume.status.phase is VolumePhase.READY)
        self._follow_replicas(index, state)
        self._reservations(before, state)

    def _follow_replicas(self, index: int, state: State) -> None:
        for replica_id, tenure in self._tenures.items():
            replica = state.replicas.get(replica_id)
            tenure.replica, tenure.forgotten = replica or tenure.replica, replica is None
            if replica is None or replica.stopping:
                tenure.revoked_at = min(tenure.revoked_at, index)
        for replica in sorted(state.replicas.values(), key=lambda each: each.id):
            is_fenced = replica.volumes or (replica.ordinal is not None and not replica.run)
            if replica.node_id and is_fenced and replica.id not in self._tenures:
                self._tenures[replica.id] = placed = _Tenure(replica, index)
                self._counts["attachments"] += len(replica.volumes)
                for other in state.replicas_of(replica.namespace, replica.workload):
                    known = self._tenures.get(other.id)
                    if known is not None and known is not placed and other.status.phase not in _ENDED:
                        assert not _succeeds(placed, known), f"{replica.id} is placed while {other.id} may still run"

    @staticmethod
    def _reservations(before: State, state: State) -> None:
        """Only a report can make a node's volumes exceed what is lent: of a volume that was lost or unknown."""
        was = _by_uid(before)
        held = [each for each in _by_uid(state).values() if each.status.phase is not VolumePhase.LOST]
        for volume in held:
            status, earlier = volume.status, was.get(volume.status.uid)
            more = status.size_bytes > earlier.status.size_bytes if earlier else status.phase is VolumePhase.CREATING
            more = more and not (status.thin and earlier)  # its node bounds it, and the log only follows
            if more and earlier and earlier.spec.size_bytes and status.node_size_bytes > earlier.status.node_size_bytes:
                # It has a size, but its use passed that before it left the pool. Its node refuses what is not lent.
                # The log may follow by what the file system needs: a quarter and 256 MiB, rounded up to the next GiB.
                needed_bytes = status.node_size_bytes * 5 // 4
                is_outgrown = earlier.status.size_bytes < needed_bytes
                more = not (is_outgrown and 0 < status.size_bytes - needed_bytes - 2**28 <= 2**30)
            if more and (owner := state.nodes[status.node_id].device.owner) is not None:
                here = (each for each in held if each.status.node_id == status.node_id)
                # The node deletes a default standby that has given way before it creates or grows anything.
                reserved = sum(
                    each.status.size_bytes for each in here if not (each.deleting and can_give_way(state, each))
                )
                assert reserved <= owner.volume_bytes, f"volumes reserve more than {status.node_id} lends"

    # The devices

    def created(self, agent: SimAgent, volume: AssignedVolume) -> None:
        self._counts["volumes created"] += 1
        with self._world.checking():
            assert volume.uid not in self._written, f"{agent.name} creates volume {volume.name} again, empty"

    def erased(self, agent: SimAgent, uid: str) -> None:
        with self._world.checking():
            assert self._may_erase(uid), f"{agent.name} erases volume {uid}, which nobody deleted"
            assert uid not in {held for _, held in self._mounts(agent)}, f"{agent.name} erases a volume in use"

    def _may_erase(self, uid: str) -> bool:
        return uid in self._deleted

    def wipe(self, agent: SimAgent) -> None:
        self.wiped.update(agent.device.volume_disk.volumes)
        agent.device.volume_disk.volumes.clear()

    def started(self, agent: SimAgent, replica_id: str) -> None:
        """A container of the replica runs from now on."""
        tenure = self._tenures.get(replica_id)
        if tenure is None:
            return
        self._counts["writers started"] += bool(tenure.replica.volumes)
        with self._world.checking():
            for held in tenure.replica.volumes:
                assert held.uid in self._ready, f"{replica_id} writes volume {held.volume} before the log knows of it"
                self._written[held.uid] = held.volume
            running = [(device, self._tenures.get(i)) for device in self._world.devices() for i in device.running()]
            for device, other in running:
                if other is not None and other is not tenure:
                    self._check_pair(tenure, other, together=device is agent)

    def _check_pair(self, one: _Tenure, other: _Tenure, *, together: bool) -> None:
        older, newer = sorted((one, other), key=lambda each: each.placed_at)
        names = f"{older.replica.id} and {newer.replica.id}"
        if _share(older.replica, newer.replica):
            self._counts["writers that share"] += 1
            allowed = together and older.revoked_at > newer.placed_at and not _succeeds(newer, older)
            assert allowed, f"two writers of one volume: {names}"
        elif not older.forgotten:  # as after the removal of its node, which nobody could tell
            assert not _succeeds(newer, older), f"two replicas of one ordinal: {names}"

    def _mounts(self, agent: SimAgent) -> Iterator[tuple[str, str]]:
        for replica_id in agent.running():
            if (tenure := self._tenures.get(replica_id)) is not None:
                yield from ((replica_id, held.uid) for held in tenure.replica.volumes)

    def look(self) -> None:
        """Now and then: running writers fill their volumes."""
        disks = [agent.device.volume_disk.volumes for agent in self._world.devices()]
        for one, other in combinations(disks, 2):
            assert not self._written.keys() & one.keys() & other.keys(), "a volume is on two disks"
        for agent in self._world.devices():
            stored = agent.device.volume_disk.volumes
            for _, uid in self._mounts(agent):
                room_bytes = _THIN_BYTES_MAX if stored[uid].thin else min(stored[uid].size_bytes, _USED_BYTES_MAX)
                used = min(stored[uid].used_bytes + _WRITTEN_BYTES, room_bytes)
                stored[uid] = replace(stored[uid], used_bytes=used)

    # The end

    def is_gone(self, uid: str) -> bool:
        """Whether the volume's disk is no longer in the fabric."""
        return all(uid not in agent.device.volume_disk.volumes for agent in self._world.agents)

    def missing(self, state: State) -> str:
        """Empty when records and disks agree, and hold everything that was written and not deleted."""
        records = _by_uid(state)
        stored = {uid: (a, v) for a in self._world.agents for uid, v in a.device.volume_disk.volumes.items()}
        for uid, name in self._written.items():
            if not self._may_erase(uid) and uid not in self._unrecorded and (uid not in records or uid not in stored):
                return f"volume {name} has no {'data' if uid in records else 'record'}"
        for uid, volume in sorted(records.items()):
            name, status = volume.metadata.name, volume.status
            phase = VolumePhase.RESTORING if is_standby(volume) else VolumePhase.READY
            if volume.deleting or status.phase is not phase or uid not in stored:
                return f"volume {name} is {'being deleted' if volume.deleting else status.phase}"
            agent, on_disk = stored[uid]
            if on_disk.thin and status.thin and agent.identity == status.node_id:
                continue
            if (agent.identity, on_disk.size_bytes) != (status.node_id, status.size_bytes):
                return f"volume {name} differs from its record on {agent.name}"
            if not volume.spec.size_bytes and on_disk.used_bytes > 0.8 * on_disk.size_bytes:
                return f"volume {name} does not grow"
        for uid, (agent, on_disk) in sorted(stored.items()):
            if uid not in records and (on_disk.namespace, on_disk.name) not in state.table(PersistentVolume):
                return f"volume {on_disk.name} on {agent.name} is not listed"
        return ""


def _by_uid(state: State) -> dict[str, PersistentVolume]:
    volumes = state.table(PersistentVolume)
    return {volumes[key].status.uid: volumes[key] for key in sorted(volumes) if volumes[key].status.uid}


def _share(one: Replica, other: Replica) -> bool:
    return bool({held.uid for held in one.volumes} & {held.uid for held in other.volumes})


def _succeeds(newer: _Tenure, older: _Tenure) -> bool:
    one, other = newer.replica, older.replica
    if (one.namespace, one.workload) != (other.namespace, other.workload):
        return False
    if one.ordinal is not None and other.ordinal is not None:
        return one.ordinal == other.ordinal
    replaced = older.revoked_at <= newer.placed_at or (one.generation != other.generation and not older.forgotten)
    return _share(one, other) and replaced and newer.revoked_at > max(newer.placed_at, older.placed_at)
