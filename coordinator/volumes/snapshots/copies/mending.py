"""Repairs a standby with known damage from its volume's snapshots, before a failover puts it into service."""

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core.scrubs import is_scrubbable
from cloudless.coordinator.volumes.core.snapshots import is_restorable, is_usable, own_snapshots
from cloudless.coordinator.volumes.core.standbys import latest_standby, round_of
from cloudless.coordinator.volumes.core.table import TABLE
from cloudless.coordinator.volumes.snapshots import key_holders
from cloudless.coordinator.volumes.snapshots.commands import StartVolumeTransfer, TransferStep
from cloudless.coordinator.volumes.snapshots.copies.rules import FAILOVER, MOVE, Members, copy_of, transfer_of
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_damage import MEND_FEATURE, ScrubAction
from cloudless.resources.volume.damage import described, may_carry
from cloudless.resources.volume.integrity import VolumeScrub
from cloudless.resources.volume.model import PersistentVolume

WAIT_MS: Final = 120_000  # the snapshots may be as unreachable as the volume; a repair goes on after the switch
SOURCES_MAX: Final = 3


def next_step(state: State, members: Members, deadlines: Deadlines) -> TransferStep | None:
    """Returns the step of a transfer whose copies are filled, or None while one is being mended."""
    waits = False
    for volume, copy in _damaged(state, members):
        if not deadlines.passed(deadlines.since(round_of(copy).finished_at_ms) + WAIT_MS):
            if _next_source(state, volume, copy):
                return TransferStep.MEND
            waits |= (scrub := _own_repair(volume, copy)) is not None and not scrub.finished_at_ms
    return None if waits else TransferStep.SWITCH


def begin(t: Transition, members: Members) -> None:
    """Starts an urgent repair of each damaged failover copy that has a source left to try."""
    for volume, copy in list(_damaged(t.state, members)):
        if source := _next_source(t.state, volume, copy):
            scrub = replace(copy.status.scrub or VolumeScrub(), id=t.index, action=ScrubAction.REPAIR, source=source)
            scrub = replace(scrub, urgent=True, started_at_ms=t.now_ms, finished_at_ms=0, failure="", progress=None)
            t.put(TABLE, replace(copy, status=replace(copy.status, scrub=scrub)))


def _damaged(state: State, members: Members) -> Iterator[tuple[PersistentVolume, PersistentVolume]]:
    """Yields each volume in failover with its damaged copy, if that copy's node can repair it."""
    for volume in members:
        copy = copy_of(state, volume) if transfer_of(volume).kind is FAILOVER else None
        if copy is not None and copy.status.damage is not None and is_scrubbable(copy):
            node = state.nodes[copy.status.node_id]
            if node.device.has_feature(MEND_FEATURE) and not key_holders.obstacle(state, node, *TABLE.key(volume)):
                yield volume, copy


def _own_repair(volume: PersistentVolume, copy: PersistentVolume) -> VolumeScrub | None:
    """Returns the copy's repair if it began after the volume's current transfer, or None."""
    scrub = copy.status.scrub
    return scrub if scrub and scrub.action is ScrubAction.REPAIR and scrub.id > transfer_of(volume).id else None


def _next_source(state: State, volume: PersistentVolume, copy: PersistentVolume) -> str:
    """Returns the name of the newest untried snapshot, or "". A damaged one may still have the files that are
    needed."""
    names = [snapshot.metadata.name for snapshot in reversed(own_snapshots(state, volume)) if is_usable(snapshot)][
        :SOURCES_MAX
    ]
    if (last := _own_repair(volume, copy)) is not None:
        names = names[names.index(last.source) + 1 :] if last.finished_at_ms and last.source in names else []
    return names[0] if names else ""


def warnings(state: State, command: StartVolumeTransfer) -> Iterator[str]:
    """Describes the known damage of the copies that a failover or restore would use."""
    for name, snapshot in zip(command.volumes, command.snapshots, strict=True) if command.kind is not MOVE else ():
        volume = state.table(PersistentVolume)[command.namespace, name]
        own, standby = own_snapshots(state, volume), None if snapshot else latest_standby(state, volume)
        if standby is not None and standby.status.damage is not None:
            yield (
                f"in the standby of volume {name}, {described(standby.status.damage.report)}; "
                "only a version that a recent snapshot has can be recovered"
            )
        source = next((candidate for candidate in own if candidate.metadata.name == snapshot), None)
        if source is not None and is_usable(source) and not is_restorable(state, source):
            whole = [candidate.metadata.name for candidate in own if is_restorable(state, candidate)]
            yield f"snapshot {snapshot} is known to be damaged" + (f"; {whole[-1]} is not" if whole else "")
        used, damage = standby or source, volume.status.damage
        if used and damage and may_carry(damage, used.metadata.name, source.status.finished_at_ms if source else None):
            yield f"in volume {name}, {described(damage.report)}, and its copy may have the same damage"
