"""Decides when a transfer starts, and its next step. The first volume of a transfer plans for all of them."""

from collections.abc import Iterator
from typing import Final

from cloudless.aio.backoff import exponential_delay
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.storage.core.object_store import restored_since
from cloudless.coordinator.volumes.core.inventory import free_bytes, is_available, users, volumes_on
from cloudless.coordinator.volumes.core.snapshots import snapshots_of
from cloudless.coordinator.volumes.core.standbys import is_standby, latest_standby
from cloudless.coordinator.volumes.core.table import TABLE, DeleteVolume
from cloudless.coordinator.volumes.core.transfers import failures_of, has_transfer, leaves_on_drain, undecided
from cloudless.coordinator.volumes.snapshots import key_holders
from cloudless.coordinator.volumes.snapshots.commands import AdvanceVolumeTransfer, KeepVolumeCopy, TransferStep
from cloudless.coordinator.volumes.snapshots.copies import mending, rules, starts
from cloudless.coordinator.volumes.snapshots.copies.rules import FAILOVER, MOVE, Members, transfer_of
from cloudless.coordinator.volumes.snapshots.copies.targets import TargetRequirements
from cloudless.coordinator.volumes.snapshots.plan_snapshots import stalled
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.model import NodeState, ReplicaPhase
from cloudless.core.syntax.quantity import format_duration
from cloudless.resources.volume.model import PersistentVolume, VolumePhase, is_external
from cloudless.resources.volume.transfer import FAILURES_MAX, PAUSED, TransferKind, TransferPhase
from cloudless.resources.volumesnapshot.model import SnapshotPhase, VolumeSnapshot

ABSENCE_MS: Final = 15_000  # of a node, while replicas or a failover wait for the transfer
ROUND_MS: Final = 30_000  # after a longer round of copying ahead, too much may have changed for a short pause
ROUNDS_MAX: Final = 4
START_MS: Final = 300_000  # for which the replicas are awaited on the new copy
COPYING_MAX: Final = 4  # volumes that a drain copies from one node at a time
SETTLE_MS: Final = 120_000  # after a common power cut, the standby's node may merely have booted first
_POLL_MS: Final = 1_000  # for budgets, jobs and other transfers, whose changes do not mark this volume
_RECHECK_MS: Final = 10_000  # of what is impossible
_RETRY_MS: Final = 2_000
_RETRY_MS_MAX: Final = 1_800_000

Step = tuple[TransferStep, str]  # with its message


def plan_transfers(state: State, key: Key, deadlines: Deadlines, *, index: int) -> Iterator[Command]:
    """Yields the next commands for a volume's move, restore or failover. `index` is the log index of the state."""
    volume = state.table(PersistentVolume).get(key)
    if volume is None or is_standby(volume):
        return
    if volume.status.copy_of:
        yield from _leftover(state, volume, index)
    elif not has_transfer(volume):
        yield from _idle(state, volume, deadlines)
    elif undecided(volume) and restored_since(transfer_of(volume).id, index):
        # It may have succeeded or failed since the backup, so either copy may have the newer writes.
        yield _command(volume, TransferStep.FAIL, "the coordinators were restored from a backup")
    elif (members := rules.members_of(state, volume))[0].metadata.name != key[1]:
        deadlines.passed(deadlines.now_ms + _RECHECK_MS)  # the first may be deleted
    else:
        yield from _advance(state, members, deadlines)


def _leftover(state: State, copy: PersistentVolume, index: int) -> Iterator[Command]:
    """Deletes a new copy that no transfer fills, and an old one once the node of the new one has confirmed that."""
    namespace, name = copy.metadata.namespace, copy.metadata.name
    owner = state.table(PersistentVolume).get((namespace, copy.status.copy_of))
    running = undecided(owner) if owner else None
    if copy.deleting or (running is not None and running.copy == name):
        return
    if owner is None or owner.deleting or copy.status.phase is not VolumePhase.READY:
        yield DeleteVolume(namespace, name)
    elif (
        owner.status.phase is not VolumePhase.READY
        or owner.status.failed_at_ms
        or _has_failed_over(owner)
        or restored_since(copy.status.epoch, index)
    ):
        yield KeepVolumeCopy(namespace, name)
    elif owner.status.node_size_bytes:
        yield DeleteVolume(namespace, name)


def _has_failed_over(volume: PersistentVolume) -> bool:
    """Returns whether the last transfer was a failover that switched; an old copy may then be newer than the volume."""
    transfer = volume.status.transfer
    switched = (TransferPhase.STARTING, TransferPhase.DONE)
    return transfer is not None and transfer.kind is FAILOVER and transfer.phase in switched


def _advance(state: State, members: Members, deadlines: Deadlines) -> Iterator[Command]:
    """Yields the command for the transfer's next step or its failure, if there is one."""
    transfer, to_node = transfer_of(members[0]), ""
    if transfer.phase is TransferPhase.STARTING:
        step = _starting(state, members, deadlines)
    elif why := _failure(state, members, deadlines):
        step = TransferStep.FAIL, why
    elif transfer.phase is TransferPhase.WAITING:
        step, to_node = _waiting(state, members, deadlines)
    else:
        step = _filling(state, members, deadlines)
    if step is not None and step != (TransferStep.NOTE, transfer.message):
        yield _command(members[0], step[0], step[1], to_node)


def _command(volume: PersistentVolume, step: TransferStep, message: str = "", to_node: str = "") -> Command:
    """Builds the command that advances a volume's transfer by one step."""
    transfer, metadata = transfer_of(volume), volume.metadata
    return AdvanceVolumeTransfer(metadata.namespace, metadata.name, transfer.id, transfer.phase, step, to_node, message)


def _idle(state: State, volume: PersistentVolume, deadlines: Deadlines) -> Iterator[Command]:
    """Plans for a volume without a transfer: starts a move or failover that it needs, or resets its failures."""
    kind, last = _wanted(state, volume), volume.status.transfer
    if kind is None:
        if is_available(state, volume) and not volume.deleting and (to_node := starts.failed_over_to(state, volume)):
            members = starts.group_of(state, volume)  # the first plans for all, so that they get one entry
            is_fixed = any(is_external(member.spec) for member in members)  # a directory cannot follow
            if members[0].metadata == volume.metadata and not is_fixed and not any(map(has_transfer, members)):
                yield starts.move(state, volume, to_node=to_node)
        elif last is not None and last.failures and _needs_no_transfer(state, volume):
            yield _command(volume, TransferStep.RESET)
        return
    failures = failures_of(volume, kind)
    if last is not None and failures and last.to_node:
        doublings = failures if failures < FAILURES_MAX else failures + 2
        delay_ms = exponential_delay(doublings, first=_RETRY_MS, limit=_RETRY_MS_MAX)
        if not deadlines.passed(deadlines.since(last.phase_since_ms) + delay_ms):
            return
    members = starts.group_of(state, volume)
    copying = sum(_is_copying(state, other) for other in volumes_on(state, volume.status.node_id))
    if any(map(has_transfer, members)) or (kind is MOVE and copying >= COPYING_MAX):
        deadlines.passed(deadlines.now_ms + _POLL_MS)
        return
    if kind is MOVE:
        command = starts.move(state, volume, automatic=True, avoid=last.to_node if last and failures else "")
    else:
        command = starts.failover(state, volume, automatic=True, now_ms=deadlines.now_ms)
    if command.obstacle and last is not None and failures >= FAILURES_MAX and last.message == command.obstacle:
        deadlines.passed(deadlines.now_ms + _RECHECK_MS)
    else:
        yield command


def _wanted(state: State, volume: PersistentVolume) -> TransferKind | None:
    """Returns the kind of automatic transfer that the volume needs now, or None."""
    if volume.deleting or volume.status.phase not in (VolumePhase.READY, VolumePhase.LOST):
        return None
    if not is_available(state, volume):
        return FAILOVER if volume.spec.failover is not None else None
    return MOVE if state.nodes[volume.status.node_id].draining and leaves_on_drain(volume) else None


def _needs_no_transfer(state: State, volume: PersistentVolume) -> bool:
    """Returns whether the cause of the volume's failed transfer is over, also for the volumes that went with it."""
    members = rules.members_of(state, volume)
    return all(_wanted(state, member) is None for member in members) and is_available(state, volume)


def _is_copying(state: State, volume: PersistentVolume) -> bool:
    """Returns whether the volume's transfer is in the copying phase and its copy is not filled yet."""
    transfer = undecided(volume)
    return transfer is not None and transfer.phase is TransferPhase.COPYING and not rules.is_filled(state, volume)


def _failure(state: State, members: Members, deadlines: Deadlines) -> str:
    """Returns why the transfer cannot go on; empty if it can."""
    transfer = transfer_of(members[0])
    if len(members) < len(transfer.volumes) or any(member.deleting for member in members):
        return "a volume was deleted"
    if transfer.kind is FAILOVER:
        if all(is_available(state, member) for member in members):
            return f"node {transfer.from_node} has returned with the data"
        if transfer.automatic and any(member.spec.failover is None for member in members):
            return "spec.failover was removed"
    elif why := _source_failure(state, members, deadlines):
        return why
    if transfer.phase is TransferPhase.WAITING:
        return ""
    causes = (_copy_failure(state, member, deadlines) for member in members)
    return _absence(state, transfer.to_node, members, deadlines) or next(filter(None, causes), "")


def _source_failure(state: State, members: Members, deadlines: Deadlines) -> str:
    """Returns why the transfer must fail because of its source node or volumes, or an empty string."""
    transfer = transfer_of(members[0])
    if transfer.kind is MOVE:
        if lost := [member.metadata.name for member in members if member.status.phase is not VolumePhase.READY]:
            return f"volume {lost[0]} was lost"
        if failed := [member.metadata.name for member in members if member.status.failed_at_ms]:
            return f"the file system of volume {failed[0]} has failed"
        if transfer.automatic and not state.nodes[transfer.from_node].draining:
            return f"the drain of {transfer.from_node} was ended"
        if transfer.automatic and not all(map(leaves_on_drain, members)):
            return "spec.onDrain was set to stay"
        snapshots = [_snapshot(state, member) for member in members]
        sent = all(snapshot and snapshot.status.root for snapshot in snapshots) or rules.may_switch(state, members)
        if transfer.phase is TransferPhase.SENDING and sent:
            return ""  # everything has left the node
    elif not rules.attached(state, members):
        return ""
    return _absence(state, transfer.from_node, members, deadlines)


def _absence(state: State, node_id: str, members: Members, deadlines: Deadlines) -> str:
    """Returns why the node's absence fails the transfer, or "". A background copy waits until the node is lost."""
    node = state.nodes.get(node_id)
    if node is None:
        return f"node {node_id} was removed"
    urgent = transfer_of(members[0]).phase in PAUSED or any(member.spec.failover for member in members)
    overdue = node.state is not NodeState.READY and urgent
    if node.state is NodeState.LOST or (
        overdue and deadlines.passed(deadlines.since(node.state_since_ms) + ABSENCE_MS)
    ):
        return f"node {node_id} is {node.state}"
    return ""


def _copy_failure(state: State, volume: PersistentVolume, deadlines: Deadlines) -> str:
    """Returns why a volume's new copy has failed or stalled, or an empty string."""
    transfer, copy, snapshot = transfer_of(volume), rules.copy_of(state, volume), _snapshot(state, volume)
    if copy is None or copy.status.fill is None or copy.status.phase is VolumePhase.LOST:
        return f"the new copy on {transfer.to_node} is gone"
    fill = copy.status.fill
    if transfer.direct:
        why = key_holders.obstacle(state, state.nodes[transfer.to_node], *TABLE.key(volume))
        if why := fill.failure or (copy.status.message or why if transfer.kind is MOVE else ""):
            return f"cannot {'copy it to' if transfer.kind is MOVE else 'use its standby on'} {transfer.to_node}: {why}"
        return "" if fill.finished_at_ms else stalled(fill.progress, fill.started_at_ms, transfer.to_node, deadlines)
    if snapshot is None or snapshot.status.phase is SnapshotPhase.FAILED:
        return f"cannot read it on {transfer.from_node}: {snapshot.status.message if snapshot else 'it was deleted'}"
    if why := fill.failure or copy.status.message:
        return f"cannot write it on {transfer.to_node}: {why}"
    if snapshot.status.phase is not SnapshotPhase.READY or fill.finished_at_ms:
        return ""
    return stalled(fill.progress, max(fill.started_at_ms, snapshot.status.finished_at_ms), transfer.to_node, deadlines)


def _snapshot(state: State, volume: PersistentVolume) -> VolumeSnapshot | None:
    return state.table(VolumeSnapshot).get((volume.metadata.namespace, transfer_of(volume).snapshot))


def _waiting(state: State, members: Members, deadlines: Deadlines) -> tuple[Step | None, str]:
    """Returns the next step of a failover that waits to begin, and its target node."""
    transfer = transfer_of(members[0])
    for member in members:
        own, standby = transfer_of(member), latest_standby(state, member)
        if own.direct and (standby is None or standby.status.node_id != own.to_node):
            return (TransferStep.FAIL, f"its standby on {own.to_node} is gone"), ""
        if own.automatic and starts.failover_source(state, member)[0] != own.snapshot:
            return (TransferStep.FAIL, "its latest snapshot has changed"), ""
    if not deadlines.passed(deadlines.since(transfer.started_at_ms, unknown_ms=deadlines.now_ms) + transfer.wait_ms):
        return None, ""
    snapshots = [transfer_of(member).snapshot for member in members]
    target = starts.failover_target(state, members, transfer.to_node, snapshots=snapshots, automatic=transfer.automatic)
    if not target.node_id:
        deadlines.passed(deadlines.now_ms + _RECHECK_MS)
        return (TransferStep.NOTE, target.obstacle), ""
    ready_at_ms = deadlines.since(state.nodes[target.node_id].state_since_ms) + min(SETTLE_MS, transfer.wait_ms)
    if transfer.automatic and not all(snapshots) and not deadlines.passed(ready_at_ms):
        return (TransferStep.NOTE, f"node {target.node_id} has just returned, and {transfer.from_node} may follow"), ""
    return (TransferStep.BEGIN, ""), target.node_id


def _filling(state: State, members: Members, deadlines: Deadlines) -> Step | None:
    """Returns the next step of a transfer whose copies are being filled, or None while it waits."""
    transfer = transfer_of(members[0])
    more_bytes = sum(rules.growth_bytes(state, member) for member in members)
    if more_bytes > free_bytes(state, state.nodes[transfer.to_node]):
        return TransferStep.FAIL, f"it has outgrown the space on {transfer.to_node}"
    if more_bytes:
        return TransferStep.RESIZE, ""
    if transfer.phase is TransferPhase.STOPPING:
        return None if rules.attached(state, members) else (TransferStep.SEND, "")
    ready = state.nodes[transfer.to_node].state is NodeState.READY
    if not ready or not rules.may_switch(state, members):
        return None
    if transfer.phase is TransferPhase.SENDING:
        step = mending.next_step(state, members, deadlines)
        return None if step is None else (step, "")
    return _before_stop(state, members, deadlines)


def _before_stop(state: State, members: Members, deadlines: Deadlines) -> Step | None:
    """Returns the step that stops the replicas, once all that can fail or take long is done, or else what comes
    first."""
    transfer = transfer_of(members[0])
    deadlines.passed(deadlines.now_ms + _POLL_MS)
    if state.nodes[transfer.from_node].state is not NodeState.READY:
        return None
    if any(
        other.metadata.name not in transfer.volumes for member in members for other in starts.group_of(state, member)
    ):
        return TransferStep.FAIL, "its workloads now use further volumes"
    if why := TargetRequirements(state, members).replica_obstacle(state.nodes[transfer.to_node]):
        return TransferStep.FAIL, f"node {transfer.to_node} no longer fits: {why}"
    captures = (
        snapshot
        for member in members
        for snapshot in snapshots_of(state, member.metadata.namespace, member.metadata.name)
    )
    running = (
        f"waits for snapshot {capture.metadata.name}"
        for capture in captures
        if capture.status.phase is SnapshotPhase.CAPTURING
    )
    held = rules.stop_obstacle(state, members) or rules.restart_obstacle(state, members, now_ms=deadlines.now_ms)
    if why := held or next(running, ""):
        return TransferStep.NOTE, why
    stale = deadlines.now_ms - deadlines.since(transfer.phase_since_ms) > ROUND_MS
    if stale and transfer.rounds < ROUNDS_MAX and rules.attached(state, members):
        return TransferStep.COPY, ""
    return TransferStep.STOP, ""


def _starting(state: State, members: Members, deadlines: Deadlines) -> Step | None:
    """Returns FINISH once the replicas are ready on the new copy or are no longer awaited, or else None."""
    transfer, namespace = transfer_of(members[0]), members[0].metadata.namespace
    using = {name for member in members for name in users(state, member)} & set(transfer.workloads)
    records = (state.workloads[namespace, name] for name in using)
    wanted = min(transfer.replicas, sum(record.spec.replicas for record in records if not record.stopped_by))
    ready = [
        replica
        for replica in rules.attached(state, members)
        if replica.status.phase is ReplicaPhase.READY and not replica.stopping
    ]
    if len(ready) >= wanted:
        return TransferStep.FINISH, ""
    if state.nodes.get(transfer.to_node) is None or any(_wanted(state, member) for member in members):
        return TransferStep.FINISH, "its replicas were not ready before it had to leave the node again"
    if deadlines.passed(deadlines.since(transfer.phase_since_ms) + START_MS):
        return TransferStep.FINISH, f"its replicas were not ready after {format_duration(START_MS)}"
    deadlines.passed(deadlines.now_ms + _RECHECK_MS)
    return None
