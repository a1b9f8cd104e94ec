"""Builds the entry that starts a transfer, for a user or for the controller. One that is impossible has an
`obstacle`."""

from collections.abc import Mapping, Sequence
from typing import Final

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.volumes.core.inventory import grouped, is_available, takes_snapshots
from cloudless.coordinator.volumes.core.protection import wants_standby
from cloudless.coordinator.volumes.core.snapshots import is_restorable, latest_snapshot, own_snapshots
from cloudless.coordinator.volumes.core.standbys import is_current, latest_standby, standbys_of, sync_of, takes_sync
from cloudless.coordinator.volumes.core.table import TABLE
from cloudless.coordinator.volumes.core.transfers import lease_ms
from cloudless.coordinator.volumes.snapshots.commands import StartVolumeTransfer
from cloudless.coordinator.volumes.snapshots.copies import rules
from cloudless.coordinator.volumes.snapshots.copies.rules import FAILOVER, MOVE, RESTORE, Members, transfer_of
from cloudless.coordinator.volumes.snapshots.copies.targets import Target, TargetRequirements, choose
from cloudless.coordinator.volumes.snapshots.mounts import companions
from cloudless.core.model import NodeState
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.resources.volume.model import (
    NO_PROTECTION,
    STAY,
    PersistentVolume,
    VolumePhase,
    external_location,
    is_external,
)
from cloudless.resources.volume.transfer import TransferKind, TransferPhase

_STOP_MARGIN_MS: Final = 5_000  # beyond the lease and the grace period
_NEWER_MS: Final = 120_000  # a snapshot must be downloaded, so it wins only if it is this much newer than the standby


def group_of(state: State, volume: PersistentVolume) -> list[PersistentVolume]:
    """Returns the volume and those on its node that must stay together with it, by name."""
    here = (other for other in companions(state, volume) if other.status.node_id == volume.status.node_id)
    return [other for other in here if not other.status.copy_of] or [volume]


def move(
    state: State, volume: PersistentVolume, *, automatic: bool = False, to_node: str = "", avoid: str = ""
) -> StartVolumeTransfer:
    """Returns the command that starts a move of the volume and its group, or records why none is possible."""
    members, source = group_of(state, volume), state.nodes[volume.status.node_id]
    direct = takes_sync(source)
    if source.state is not NodeState.READY:
        why = f"node {source.id} is {source.state}"
    elif not takes_snapshots(source):
        why = f"the agent of node {source.id} cannot take snapshots; upgrade it, or see `cloudless-agent doctor` there"
    elif fixed := [member for member in members if is_external(member.spec)]:
        why = f"it must stay with volume {fixed[0].metadata.name}, which is {external_location(fixed[0].spec)}"
    elif unready := [member for member in members if member.status.phase is not VolumePhase.READY]:
        why = f"it must stay with volume {unready[0].metadata.name}, which is {unready[0].status.phase}"
    elif failed := [member for member in members if member.status.failed_at_ms]:
        why = f"the file system of volume {failed[0].metadata.name} has failed; use a failover instead"
    elif automatic and (staying := [member for member in members if member.spec.on_drain == STAY]):
        why = f"it must stay with volume {staying[0].metadata.name}, whose spec.onDrain is stay"
    else:
        others = [node_id for node_id in ([to_node] if to_node else state.nodes) if node_id != source.id]
        elsewhere = [other.status.node_id for other in companions(state, volume)]
        standbys = (copy.status.node_id for member in members for copy in standbys_of(state, member))
        prefer = [node_id for node_id in elsewhere if node_id != source.id] or [
            node_id for node_id in standbys if node_id != avoid
        ]
        to_node, why = choose(state, members, among=others, prefer=prefer, avoid=avoid, reusing=direct)
    command = _start([volume] if why else members, MOVE, automatic=automatic, to_node=to_node, obstacle=why)
    return replace(command, direct=direct and not why and takes_sync(state.nodes[to_node]))


def restore(state: State, volume: PersistentVolume, snapshot: str, *, to_node: str = "") -> StartVolumeTransfer:
    """Returns the command that starts a restore from the snapshot. The new copy is beside the old one. Only a volume
    that needs no other may go elsewhere, for lack of space."""
    node_id = volume.status.node_id
    together = [other.status.node_id for other in companions(state, volume) if other.metadata != volume.metadata]
    among = [candidate for candidate in ([to_node] if to_node else together or state.nodes) if candidate in state.nodes]
    if volume.status.phase is VolumePhase.READY and not state.is_ready(node_id):
        to_node, why = "", f"node {node_id} is {state.nodes[node_id].state}; use a failover with --snapshot instead"
    elif to_node and together and to_node not in together:
        why = f"it must stay with other volumes on {together[0]}"
    else:
        to_node, why = choose(
            state, [volume], among=dict.fromkeys(among or state.nodes), prefer=[node_id], source=snapshot
        )
    return replace(_start([volume], RESTORE, to_node=to_node, obstacle=why), snapshots=() if why else (snapshot,))


def failover(
    state: State,
    volume: PersistentVolume,
    *,
    now_ms: int,
    automatic: bool = False,
    to_node: str = "",
    snapshot: str = "",
    skip_lease: bool = False,
) -> StartVolumeTransfer:
    """Returns the command that starts a failover of the volume and its unavailable companions. `snapshot` is for this
    volume; the others use their latest copy."""
    members = [
        member
        for member in group_of(state, volume)
        if member.metadata == volume.metadata
        or (member.status.phase in (VolumePhase.READY, VolumePhase.LOST) and not is_available(state, member))
    ]
    emptied = [member for member in members if member.metadata != volume.metadata and is_disposable(state, member)]
    members = [member for member in members if member not in emptied]
    names, nodes, why = [], set(), ""
    if automatic and (fixed := [member for member in group_of(state, volume) if is_external(member.spec)]):
        why = f"its replicas could not start elsewhere without volume {fixed[0].metadata.name}"
    members = [member for member in members if not is_external(member.spec)]
    for member in members:
        named = snapshot if member.metadata == volume.metadata else ""
        chosen, node_id = (named, "") if named else failover_source(state, member, to_node)
        if not chosen and not node_id:
            where = f" on {to_node}" if to_node else ""
            standby = f" and no current standby{where}" if wants_standby(state, member) else ""
            why = why or f"volume {member.metadata.name} has no snapshot{standby}"
        elif automatic and member.spec.failover is None:
            why = why or f"volume {member.metadata.name} has no spec.failover"
        names.append(chosen)
        nodes |= {node_id} - {""}
    if len(nodes) > 1:
        why = why or f"the standbys of its volumes are on {' and '.join(sorted(nodes))}; choose one with --to"
    if why:
        return _start([volume], FAILOVER, automatic=automatic, obstacle=why)
    wait_ms = 0 if skip_lease else _fence_ms(state, members)
    if automatic:
        wait_ms = max(wait_ms, *(member.spec.failover.after_ms for member in members if member.spec.failover))
    elif (node := state.nodes.get(volume.status.node_id)) is not None and node.state is not NodeState.READY:
        wait_ms -= max(0, now_ms - node.state_since_ms)
    command = _start(members, FAILOVER, automatic=automatic, to_node=min(nodes, default=to_node))
    command = replace(command, emptied=tuple(member.metadata.name for member in emptied))
    return replace(command, snapshots=tuple(names), wait_ms=max(0, wait_ms), direct=bool(nodes))


def is_disposable(state: State, volume: PersistentVolume) -> bool:
    """Returns whether the volume opted out of copies and has none, so that it must not hold back its companions'
    failover."""
    is_free = volume.spec.protection == NO_PROTECTION and not (volume.spec.node or volume.spec.source)
    return is_free and not is_external(volume.spec) and not any(failover_source(state, volume))


def failover_source(state: State, volume: PersistentVolume, to_node: str = "") -> tuple[str, str]:
    """Returns the name of the snapshot to fail over to, or else the node of a standby; both are empty if there is no
    copy. A standby on a sleeping node is awaited, because an older snapshot would lose more."""
    standby, snapshot = latest_standby(state, volume), latest_snapshot(state, volume)
    if snapshot is not None and not is_restorable(state, snapshot):
        same = (other for other in own_snapshots(state, volume) if other.status.history == snapshot.status.history)
        whole = [other for other in same if is_restorable(state, other)]
        has_standby = standby is not None and to_node in ("", standby.status.node_id)
        snapshot = whole[-1] if whole else None if has_standby else snapshot
    if standby is not None and to_node in ("", standby.status.node_id):
        sync, taken = sync_of(standby), snapshot and snapshot.status
        if not taken or is_current(volume, standby):
            return "", standby.status.node_id
        if taken.id < sync.synced_round or taken.started_at_ms <= sync.synced_at_ms + _NEWER_MS:
            return "", standby.status.node_id
    return snapshot.metadata.name if snapshot else "", ""


def failover_target(
    state: State, members: Members, to_node: str, *, snapshots: Sequence[str], automatic: bool = False
) -> Target:
    """Returns the node to which these volumes fail over, or the obstacle. A volume that was lost alone must stay with
    the others of its replicas, which could not start otherwise. A user may fail over to a standby in any case: the
    volume can be moved from there. `snapshots` has one for each member."""
    restored = [member for member, name in zip(members, snapshots, strict=True) if name]
    if direct := len(restored) < len(members):
        node = state.nodes.get(to_node)
        why = "it was removed" if node is None else "" if node.state is NodeState.READY else f"it is {node.state}"
        if node is not None and not takes_sync(node):
            why = why or "its agent cannot use a standby; upgrade it"
        if node is not None and restored:
            why = why or TargetRequirements(state, restored).space_obstacle(node)
        if node is not None and automatic:
            why = why or TargetRequirements(state, members).replica_obstacle(node)
        if why or not automatic:
            return Target("", f"its standby is on node {to_node}, but {why}") if why else Target(to_node)
    names = {member.metadata.name for member in members}
    others = (other for member in members for other in companions(state, member) if other.metadata.name not in names)
    available = [other for other in others if is_available(state, other)]
    if members[0].status.failed_at_ms and not any(is_external(other.spec) for other in available):
        available = [other for other in available if other.status.node_id != members[0].status.node_id]  # they follow
    together = sorted({other.status.node_id for other in available})
    if to_node and together and to_node not in together:
        return Target("", f"it must stay with other volumes on {together[0]}")
    if direct:
        return Target(to_node)
    among = [node_id for node_id in together or sorted(state.nodes) if to_node in ("", node_id)]
    return choose(
        state, members, among=among, avoid=members[0].status.node_id if members[0].status.failed_at_ms else ""
    )


def failed_over_to(state: State, volume: PersistentVolume) -> str:
    """Returns the node to which a companion has failed over since this volume's last transfer; empty if none has."""
    last_id = volume.status.transfer.id if volume.status.transfer else 0
    left = [other for other in failed_over_from(state, volume.status.node_id) if transfer_of(other).id > last_id]
    together = {TABLE.key(other) for other in companions(state, volume)} if left else set()
    return min((other.status.node_id for other in left if TABLE.key(other) in together), default="")


def failed_over_from(state: State, node_id: str) -> Sequence[PersistentVolume]:
    return _failed_over(state.table(PersistentVolume)).get(node_id, ())


@remembered
def _failed_over(volumes: Map[Key, PersistentVolume]) -> Mapping[str, tuple[PersistentVolume, ...]]:
    """Groups the volumes that have failed over by the node that they left."""
    return grouped((transfer_of(volume).from_node, volume) for volume in volumes.values() if has_failed_over(volume))


def has_failed_over(volume: PersistentVolume) -> bool:
    """Returns whether the volume's latest transfer is a failover to another node that has switched."""
    transfer = volume.status.transfer
    if transfer is None or transfer.kind is not FAILOVER or transfer.from_node == volume.status.node_id:
        return False
    return transfer.phase in (TransferPhase.STARTING, TransferPhase.DONE)


def _fence_ms(state: State, members: Members) -> int:
    """Returns how long a disconnected agent takes to stop the replicas; 0 if they have no volume lease."""
    leased_ms = max(map(lease_ms, members))
    specs = [spec for replica in rules.attached(state, members) if (spec := state.spec_of(replica)) is not None]
    if not leased_ms or not specs:
        return 0
    return leased_ms + max(spec.termination.grace_period_ms for spec in specs) + _STOP_MARGIN_MS


def _start(
    members: Members, kind: TransferKind, *, automatic: bool = False, to_node: str = "", obstacle: str = ""
) -> StartVolumeTransfer:
    """Returns the command that starts a transfer of the members, without a target if it is obstructed."""
    names, first = tuple(member.metadata.name for member in members), members[0]
    return StartVolumeTransfer(
        first.metadata.namespace,
        names,
        kind,
        automatic,
        first.status.node_id,
        "" if obstacle else to_node,
        obstacle=obstacle,
    )
