"""Checks standbys against the writes of the simulated containers.

*No more is lost than was reported*: after a failover to a standby, the volume has every write from before the time that
the transfer states. *No restore is undone*: it has no write that the old copy lacks. *The newest copy wins*: an
automatic failover uses no copy that lacks a write which a standby is known to have.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.protection import wants_standby
from cloudless.coordinator.volumes.core.standbys import is_standby, round_of, sync_of
from cloudless.resources.volume.model import PersistentVolume, VolumePhase

Writes = tuple[int, ...]


def begins_with(files: Writes, earlier: Writes) -> bool:
    return files[: len(earlier)] == earlier


class StandbyChecks:
    """`files`: of each copy, by uid."""

    def __init__(self, files: Mapping[str, Writes], counts: Counter[str]) -> None:
        self._files, self._counts = files, counts
        self._at: dict[tuple[str, int], Writes] = {}  # by a copy's uid and a time in its record: its volume's files

    def changed(self, state: State, copy: PersistentVolume) -> None:
        volume = state.table(PersistentVolume).get((copy.metadata.namespace, copy.status.copy_of))
        if volume is not None and is_standby(copy):
            for at_ms in (round_of(copy).started_at_ms, round_of(copy).finished_at_ms):
                self._at.setdefault((copy.status.uid, at_ms), self._files[volume.status.uid])

    def failed_over(self, old: PersistentVolume, new: PersistentVolume) -> None:
        assert new.status.transfer is not None
        name, files = new.metadata.name, self._files[new.status.uid]
        self._counts["failovers to a standby"] += 1
        assert begins_with(self._files[old.status.uid], files), f"volume {name} gets writes that a restore has undone"
        reported = self._at[new.status.uid, new.status.transfer.snapshot_at_ms]
        assert begins_with(files, reported), f"volume {name} has lost more than was reported"

    def chosen(self, state: State, volume: PersistentVolume, files: Writes, *, uid: str) -> None:
        """An automatic failover will continue from these files: those of a snapshot, or of the standby `uid`."""
        for _, copy in sorted(state.table(PersistentVolume).items()):
            own = (copy.status.copy_of, sync_of(copy).standby_for) == (volume.metadata.name, volume.created_at_ms)
            own = own and copy.status.uid != uid and not copy.status.failed_at_ms
            if own and copy.status.phase is VolumePhase.RESTORING and not copy.deleting and sync_of(copy).synced_round:
                held = self._at[copy.status.uid, sync_of(copy).synced_at_ms]
                is_newer = len(held) > len(files) and begins_with(self._files[volume.status.uid], held)
                assert not is_newer, (
                    f"volume {volume.metadata.name} fails over to a copy that is older than its standby"
                )


def missing(state: State, volume: PersistentVolume, files: Mapping[str, Writes]) -> str:
    """Empty when the volume has one usable standby if it wants one, or states why it has none."""
    volumes, name = state.table(PersistentVolume), volume.metadata.name
    copies = [each for _, each in sorted(volumes.items()) if each.status.copy_of == name and is_standby(each)]
    is_excused = volume.status.standby is not None or volume.status.phase is VolumePhase.PENDING
    if not wants_standby(state, volume) or (is_excused and not copies):
        return f"volume {name} still has a standby" if copies else ""
    if len(copies) != 1 or not sync_of(copies[0]).synced_round or not round_of(copies[0]).snapshot_id:
        return f"volume {name} has the standbys {[each.status for each in copies]}"
    is_current = begins_with(files[volume.status.uid], files[copies[0].status.uid])
    return "" if is_current else f"the standby of volume {name} has writes that the volume lacks"
