"""Decides where a volume's standby is kept, and when its next round begins."""

from collections.abc import Generator, Iterator, Sequence
from typing import Final

from cloudless.aio.backoff import exponential_delay
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.volumes.core import standbys
from cloudless.coordinator.volumes.core.demand import lacking_bytes
from cloudless.coordinator.volumes.core.inventory import is_available
from cloudless.coordinator.volumes.core.protection import has_default_standby, wants_standby
from cloudless.coordinator.volumes.core.standbys import has_good_versions, round_of, standbys_of, sync_of, takes_sync
from cloudless.coordinator.volumes.core.table import TABLE, VOLUMES_MAX, DeleteVolume
from cloudless.coordinator.volumes.core.transfers import is_target, undecided
from cloudless.coordinator.volumes.snapshots import default_standbys, key_holders
from cloudless.coordinator.volumes.snapshots.commands import AdvanceVolumeStandby, StandbyStep
from cloudless.coordinator.volumes.snapshots.copies import starts
from cloudless.coordinator.volumes.snapshots.copies.targets import Target, TargetRequirements, choose_standby
from cloudless.coordinator.volumes.snapshots.plan_snapshots import stalled
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.model import NodeState
from cloudless.resources.volume.model import NO_STANDBY, PersistentVolume, VolumePhase
from cloudless.resources.volume.standby import INTERVAL_MS, StandbyPolicy
from cloudless.resources.volume.transfer import PAUSED

REPLACE_MS: Final = 1_800_000  # for which a standby's node may sleep or fail; a new standby costs a full copy
_RECHECK_MS: Final = 15_000  # of other nodes and of workloads, whose changes do not mark this volume
_DEFAULT_RECHECK_MS: Final = 60_000
REMOUNT_MS: Final = 90_000  # for which a node may try to mount a failed standby again
IDLE_MS: Final = 3_600_000  # between the rounds of a default standby whose volume is reported as unchanged
_RETRY_MS: Final = 5_000
_RETRY_MS_MAX: Final = 600_000  # a round that fails may have frozen the replicas

Copies = Sequence[PersistentVolume]


def plan_standbys(state: State, key: Key, deadlines: Deadlines) -> Iterator[Command]:
    """Yields the next commands for a volume's standbys. The volume may not exist any more."""
    for copy in filter(standbys.is_standby, standbys.synced_copies(state, key)):
        if standbys.owner_of(state, copy) is None:
            yield DeleteVolume(*TABLE.key(copy))
    volume = state.table(PersistentVolume).get(key)
    if volume is None or volume.deleting:
        return
    copies, transfer = standbys_of(state, volume), undecided(volume)
    others = [copy for copy in copies if not is_target(volume, copy)]
    if not is_available(state, volume) or (transfer is not None and transfer.phase in PAUSED):
        # Nothing is deleted now: a standby may be all that is left.
        yield from (_step(copy, StandbyStep.END) for copy in others if standbys.is_in_round(copy))
        return
    message = ""
    if not wants_standby(state, volume):
        yield from (DeleteVolume(*TABLE.key(copy)) for copy in others if not has_good_versions(volume, copy))
    elif transfer is not None:  # the volume is about to change its node, so any choice would be premature
        yield from (command for copy in others for command in _rounds(state, volume, copy, deadlines))
    else:
        message = yield from _maintain(state, volume, copies, deadlines)
    if message != (volume.status.standby.message if volume.status.standby else ""):
        yield AdvanceVolumeStandby(*key, StandbyStep.NOTE, message=message)


def _maintain(
    state: State, volume: PersistentVolume, copies: Copies, deadlines: Deadlines
) -> Generator[Command, None, str]:
    """Keeps the best standby, and the latest usable one until the best is usable. Returns what is wrong."""
    if not takes_sync(state.nodes[volume.status.node_id]):
        return f"the agent of node {volume.status.node_id} cannot keep a standby; upgrade it"
    by_default = has_default_standby(state, volume)
    if by_default and (yielding := [copy for copy in copies if default_standbys.must_give_way(state, copy)]):
        yield from (_step(copy, StandbyStep.GIVE_WAY) for copy in yielding)
        return volume.status.standby.message if volume.status.standby else ""
    if by_default and not copies and (why := default_standbys.volume_obstacle(state, volume)):
        deadlines.passed(deadlines.now_ms + _DEFAULT_RECHECK_MS)
        return NO_STANDBY + why
    # Another standby would get the damaged files, and a failover could then take it.
    good = (copy for copy in copies if has_good_versions(volume, copy) and _may_keep(state, volume, copy))
    if held := next((copy for copy in good if state.nodes[copy.status.node_id].state is NodeState.READY), None):
        yield from (DeleteVolume(*TABLE.key(copy)) for copy in copies if not has_good_versions(volume, copy))
        yield from _rounds(state, volume, held, deadlines)
        why = _flaw(state, volume, held, _named_node(volume), deadlines)
        return why and f"its standby stays on {held.status.node_id} until the volume is repaired, although {why}"
    group = [member for member in starts.group_of(state, volume) if wants_standby(state, member)]
    wanted = _wanted_node(state, volume, group)
    flaws = {copy.metadata.name: _flaw(state, volume, copy, wanted, deadlines) for copy in copies}
    kept = [copy for copy in copies if _may_keep(state, volume, copy)]
    ranked = sorted(kept, key=lambda copy: (not flaws[copy.metadata.name], standbys.is_usable(volume, copy)))
    best, latest = ranked[-1] if ranked else None, standbys.latest_standby(state, volume)
    for copy in copies:
        if copy is best or (copy is latest and copy in kept and best and not standbys.is_usable(volume, best)):
            yield from _rounds(state, volume, copy, deadlines)
        elif not has_good_versions(volume, copy):
            yield DeleteVolume(*TABLE.key(copy))
    if best is not None and not flaws[best.metadata.name]:
        node = state.nodes[best.status.node_id]
        why = TargetRequirements(state, group).replica_obstacle(node) if node.state is NodeState.READY else ""
        if by_default and state.nodes[volume.status.node_id].device.metered:
            return f"its standby is not updated while node {volume.status.node_id} is on a metered link"
        return why and f"its replicas could not start on {node.id} now: {why}"
    deadlines.passed(deadlines.now_ms + (_DEFAULT_RECHECK_MS if by_default else _RECHECK_MS))
    if (
        best
        and best.status.failed_at_ms
        and not deadlines.passed(deadlines.since(best.status.failed_at_ms) + REMOUNT_MS)
    ):
        return f"its standby on {best.status.node_id} has failed"
    target = _target(state, volume, group, wanted, best)
    if target.node_id:
        yield AdvanceVolumeStandby(*TABLE.key(volume), StandbyStep.CREATE, target.node_id)
        return ""
    if best is None:
        return NO_STANDBY + target.obstacle
    return f"its standby should leave {best.status.node_id}, because {flaws[best.metadata.name]}, but {target.obstacle}"


def default_obstacle(state: State, volume: PersistentVolume) -> str:
    """Returns the message that the planner will store for a volume without its default standby; empty if one will be
    made."""
    why = default_standbys.volume_obstacle(state, volume)
    if not why and volume.status.node_id in state.nodes:
        why = _target(state, volume, [volume], "", None).obstacle
    return why and NO_STANDBY + why


def _policy(volume: PersistentVolume) -> StandbyPolicy:
    return volume.spec.standby or StandbyPolicy()


def _named_node(volume: PersistentVolume) -> str:
    """Returns the node that the volume's standby policy names, or "" if it names none or the volume is on it now."""
    return "" if _policy(volume).node == volume.status.node_id else _policy(volume).node


def _wanted_node(state: State, volume: PersistentVolume, group: Copies) -> str:
    """Returns the node for the standby, or "" for any. Volumes that are used together fail over to one node, so each
    follows the first."""
    named = [node_id for member in (volume, *group) if (node_id := _named_node(member))]
    earlier = (standbys_of(state, member) for member in group if member.metadata.name < volume.metadata.name)
    return named[0] if named else next((copies[-1].status.node_id for copies in earlier if copies), "")


def _may_keep(state: State, volume: PersistentVolume, copy: PersistentVolume) -> bool:
    """Returns whether a standby may stay on its current node."""
    node = state.nodes.get(copy.status.node_id)
    if node is None or copy.status.phase is VolumePhase.LOST or node.id == volume.status.node_id:
        return False
    if has_default_standby(state, volume) and volume.spec.node not in ("", node.id):
        return False
    return not key_holders.obstacle(state, node, *TABLE.key(volume))


def _flaw(state: State, volume: PersistentVolume, copy: PersistentVolume, wanted: str, deadlines: Deadlines) -> str:
    """Returns why another standby should replace this one; empty if none should."""
    node, sync = state.nodes.get(copy.status.node_id), sync_of(copy)
    if node is None or (why := standbys.mismatch(volume, copy)):
        return why if node else "that node was removed"
    if wanted not in ("", node.id):
        return f"it belongs on {wanted}"
    if node.draining or not takes_sync(node):
        return "that node is draining" if node.draining else "its agent cannot keep a standby"
    if has_default_standby(state, volume) and (why := default_standbys.node_flaw(node)):
        return why
    if lacking_bytes(volume, copy) > max(0, standbys.room_bytes(state, volume, node)):
        return "the volume has outgrown the space there"
    if node.state is not NodeState.READY:
        away = deadlines.passed(deadlines.since(node.state_since_ms) + REPLACE_MS)
        return "that node stays offline" if away else ""
    is_failing = copy.status.message or sync.failed_on == node.id
    due_ms = deadlines.since(sync.synced_at_ms or copy.created_at_ms) + _interval_ms(volume)
    return "it keeps failing there" if is_failing and deadlines.passed(due_ms + REPLACE_MS) else ""


def _target(
    state: State, volume: PersistentVolume, group: Copies, wanted: str, present: PersistentVolume | None
) -> Target:
    """Chooses the node for a volume's standby, or returns why there is none."""
    if len(state.table(PersistentVolume)) >= VOLUMES_MAX:
        return Target("", f"the limit of {VOLUMES_MAX} volumes is reached")
    if has_default_standby(state, volume) and (why := default_standbys.volume_obstacle(state, volume)):
        return Target("", why)
    if _named_node(volume) and wanted not in state.nodes:
        return Target("", f"node {wanted} does not exist")
    taken = {volume.status.node_id}
    if present is not None and not standbys.mismatch(volume, present):
        taken.add(present.status.node_id)
    # A standby away from those of its group still protects the data, so it is better than none.
    only = wanted if _named_node(volume) or (present is not None and present.status.node_id != wanted) else ""
    among = [node_id for node_id in state.nodes if node_id not in taken and only in ("", node_id)]
    return choose_standby(state, volume, group, among=among, prefer=wanted)


def _interval_ms(volume: PersistentVolume) -> int:
    return _policy(volume).interval_ms or INTERVAL_MS


def _rounds(state: State, volume: PersistentVolume, copy: PersistentVolume, deadlines: Deadlines) -> Iterator[Command]:
    """Yields the command that begins or ends a sync round of the standby, if one is due."""
    node, source = state.nodes.get(copy.status.node_id), state.nodes[volume.status.node_id]
    sync, last = sync_of(copy), round_of(copy)
    can_run = node is not None and node.state is NodeState.READY and copy.status.phase is VolumePhase.RESTORING
    if node is not None and has_default_standby(state, volume) and (node.device.metered or source.device.metered):
        can_run = False
    if (
        node is None
        or copy.status.failed_at_ms
        or not (can_run and takes_sync(node) and takes_sync(source) and _may_keep(state, volume, copy))
    ):
        if standbys.is_in_round(copy):  # so that the source holds nothing back for a sleeping node
            yield _step(copy, StandbyStep.END)
    elif standbys.has_tasks(volume, copy):
        if why := stalled(last.progress, last.started_at_ms, node.id, deadlines):
            yield _step(copy, StandbyStep.END, why)
    elif sync.source_uid != volume.status.uid or deadlines.passed(_due_ms(state, volume, copy, deadlines)):
        yield _step(copy, StandbyStep.SYNC)


def _due_ms(state: State, volume: PersistentVolume, copy: PersistentVolume, deadlines: Deadlines) -> int:
    """Returns the time at which a standby's next round is due, with backoff after a failure."""
    sync, last = sync_of(copy), round_of(copy)
    if (
        last.snapshot_id
        and has_default_standby(state, volume)
        and standbys.is_current(volume, copy)
        and not copy.status.damage
    ):
        deadlines.passed(deadlines.now_ms + _DEFAULT_RECHECK_MS)  # of the placement rules
        return deadlines.since(sync.synced_at_ms) + IDLE_MS
    if last.snapshot_id:
        return deadlines.since(sync.synced_at_ms) + _interval_ms(volume)
    has_returned = any(state.nodes[side.status.node_id].state_since_ms > last.finished_at_ms for side in (volume, copy))
    if has_returned or not last.failure:
        return 0
    return deadlines.since(last.finished_at_ms) + exponential_delay(sync.failures, first=_RETRY_MS, limit=_RETRY_MS_MAX)


def _step(copy: PersistentVolume, step: StandbyStep, message: str = "") -> Command:
    """Builds the command that advances a standby's current round by one step."""
    return AdvanceVolumeStandby(*TABLE.key(copy), step, round=round_of(copy).id, message=message)
