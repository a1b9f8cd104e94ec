"""Plans and records the scrubs and repairs of volumes and standbys, and the damage that any task reports."""

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.core.versions import level
from cloudless.coordinator.volumes.core import standbys, table
from cloudless.coordinator.volumes.core.inventory import is_available, volumes_on
from cloudless.coordinator.volumes.core.scrubs import is_scrubbable, running_scrub, scrub_task, takes_scrubs
from cloudless.coordinator.volumes.core.snapshots import SNAPSHOTS, is_usable, latest_snapshot, own_snapshots
from cloudless.coordinator.volumes.core.table import TABLE
from cloudless.coordinator.volumes.core.transfers import undecided
from cloudless.coordinator.volumes.snapshots import captures, checks, rounds
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.model import NodeState, Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_damage import (
    FILES_MAX,
    INTACT,
    MEND_SCHEMA,
    PATH_LENGTH_MAX,
    DamageReport,
    ScrubAction,
)
from cloudless.core.storage.volume_tasks import VolumeTaskState, VolumeTaskStatus
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.resources.snapshotschedule.model import TAKEN_BY
from cloudless.resources.volume.damage import described, doubt
from cloudless.resources.volume.integrity import VolumeDamage, VolumeScrub
from cloudless.resources.volume.model import PersistentVolume, is_external
from cloudless.resources.volume.standby import SyncRound
from cloudless.resources.volume.transfer import TaskProgress
from cloudless.resources.volumesnapshot.model import SnapshotTrigger

INTERVAL_MS: Final = 7 * 24 * 3_600_000
RETRY_MS: Final = 6 * 3_600_000
# Snapshots that damage keeps: of those that exist when it is first found, and in all. New ones must still fit.
KEPT_AT_FIRST, KEPT_MAX = 32, 48
_POLL_MS: Final = 5_000  # of a repair's source, whose changes do not mark the volume


@quick_frozen
class BeginVolumeScrub(Command):
    namespace: str = ""
    name: str = ""
    action: ScrubAction | None = None
    urgent: bool = False
    source: str = ""
    confirmed: bool = False


@quick_frozen
class FailVolumeScrub(Command):
    namespace: str = ""
    name: str = ""
    id: int = 0
    message: str = ""


def plan_scrub(state: State, copy: PersistentVolume, deadlines: Deadlines) -> Iterator[Command]:
    """Yields a command that fails an obstructed scrub, or one that begins a scrub that is due."""
    if (running := running_scrub(copy)) is not None:
        if why := _obstacle(state, copy, running, deadlines):
            yield FailVolumeScrub(*TABLE.key(copy), running.id, why)
        return
    node, last = state.nodes.get(copy.status.node_id), copy.status.scrub or VolumeScrub()
    if node is None or not takes_scrubs(state, node) or node.state is not NodeState.READY or not is_scrubbable(copy):
        return
    due_ms = deadlines.since(last.scrubbed_at_ms or copy.created_at_ms) + INTERVAL_MS
    if deadlines.passed(max(due_ms, deadlines.since(last.finished_at_ms) + RETRY_MS if last.failure else 0)):
        yield BeginVolumeScrub(*TABLE.key(copy), ScrubAction.SCRUB)


def _obstacle(state: State, copy: PersistentVolume, scrub: VolumeScrub, deadlines: Deadlines) -> str:
    """Returns why a running scrub or repair cannot go on, or ""."""
    node = state.nodes.get(copy.status.node_id)
    if node is None or not is_scrubbable(copy) or not takes_scrubs(state, node):
        return copy.status.message or "it cannot be read now"
    if scrub.urgent and node.state is not NodeState.READY:  # a scheduled one continues when the node returns
        return f"node {node.id} is {node.state}"
    if scrub.action is not ScrubAction.REPAIR or scrub_task(state, copy) is not None:
        return ""
    deadlines.passed(deadlines.now_ms + _POLL_MS)
    source = state.table(PersistentVolume).get((copy.metadata.namespace, scrub.source))
    return "" if source is not None and standbys.has_tasks(copy, source) else f"{scrub.source} is not available"


def begin_scrub(t: Transition, command: BeginVolumeScrub) -> ApplyResult:
    """Begins a scrub, repair or acceptance of a copy. An urgent scrub also covers the volume's standbys and its latest
    snapshot. Raises NotFound, FailedPrecondition (ScrubImpossible)."""
    copy, action = t.state.table(PersistentVolume).get((command.namespace, command.name)), command.action
    if copy is None or copy.deleting:
        raise NotFound(
            f"volume {command.name!r} was not found in namespace {command.namespace}", reason="VolumeNotFound"
        )
    latest = latest_snapshot(t.state, copy) if command.urgent and action is ScrubAction.SCRUB else None
    if is_external(copy.spec) and latest is not None and checks.begin(t, latest, urgent=True):
        return t.accepted("updated")
    if why := _refusal(t.state, copy, action):
        raise _impossible(copy, why)
    if (
        action is ScrubAction.REPAIR
        and copy.status.damage
        and copy.status.damage.report.uncertain
        and not command.confirmed
    ):
        raise FailedPrecondition(
            f"volume {command.name}: {doubt(copy.status.damage.report)}",
            reason="RepairUnconfirmed",
            remedy="add --yes to put the earlier bytes back, or --accept --yes to keep the present ones",
        )
    source = _source(t, copy, command.source) if action is ScrubAction.REPAIR else ""
    _begin(t, copy, action or ScrubAction.SCRUB, urgent=command.urgent, source=source)
    if command.urgent and action is ScrubAction.SCRUB and copy.status.sync is None:
        for standby in standbys.standbys_of(t.state, copy):
            if not _refusal(t.state, standby, action):
                _begin(t, standby, action, urgent=True)
        if latest is not None:
            checks.begin(t, latest, urgent=True)
    return t.accepted("updated")


def _refusal(state: State, copy: PersistentVolume, action: ScrubAction | None) -> str:
    """Returns why a copy cannot be scrubbed or repaired now, or an empty string."""
    node = state.nodes.get(copy.status.node_id)
    if is_external(copy.spec):
        return "a directory or share has no checksums; only its snapshots can be scrubbed, while its node is ready"
    if node is None or not is_scrubbable(copy):
        return copy.status.message or f"it is {copy.status.phase}"
    if node.state is not NodeState.READY:
        return f"node {node.id} is {node.state}"
    if not takes_scrubs(state, node):
        return f"the agent of node {node.id} keeps no checksums; upgrade it"
    if action is not ScrubAction.SCRUB and copy.status.sync is not None:
        return "a standby is mended by its next update"
    return "" if action is ScrubAction.SCRUB or copy.status.damage else "no damage is known"


def _impossible(copy: PersistentVolume, why: str) -> FailedPrecondition:
    """Returns the ScrubImpossible error for the volume, with the reason."""
    name = copy.metadata.name
    remedy = f"see `cloudlessctl describe volume {name}`"
    return FailedPrecondition(f"volume {name}: {why}", reason="ScrubImpossible", remedy=remedy)


def _source(t: Transition, volume: PersistentVolume, asked: str) -> str:
    """Returns the name of the standby or snapshot to repair the volume from, and begins a round if it is a standby."""
    nodes, kept = t.state.nodes, volume.status.damage.snapshots if volume.status.damage else ()
    for standby in standbys.standbys_of(t.state, volume):
        node = nodes.get(standby.status.node_id)
        if (
            asked in ("", "standby", standby.metadata.name)
            and not _refusal(t.state, standby, ScrubAction.SCRUB)
            and node
        ):
            if undecided(volume):
                raise _impossible(volume, "it is being moved; wait, or cancel that")
            rounds.begin(t, volume, standby, SyncRound.CONSISTENT)
            return standby.metadata.name
    own = [snapshot.metadata.name for snapshot in own_snapshots(t.state, volume) if is_usable(snapshot)]
    if (latest := latest_snapshot(t.state, volume)) is not None:  # that of another volume, if it was restored from it
        own.append(latest.metadata.name)
    found = [name for name in own if name == asked] if asked else [name for name in kept if name in own] or own
    if not found:
        what = f"{asked[:254]} is not an available standby or snapshot of it"
        raise _impossible(volume, what if asked else "no standby or snapshot is available")
    return found[-1]


def _begin(t: Transition, copy: PersistentVolume, action: ScrubAction, *, urgent: bool, source: str = "") -> None:
    """Stores a newly started scrub or repair in the copy's status, clearing the earlier failure."""
    scrub = replace(copy.status.scrub or VolumeScrub(), id=t.index, action=action, urgent=urgent, source=source)
    _store(t, copy, replace(scrub, started_at_ms=t.now_ms, finished_at_ms=0, failure="", progress=None))


def fail_scrub(t: Transition, command: FailVolumeScrub) -> ApplyResult:
    """Ends the running scrub with the command's message as its failure, if the ids match."""
    copy = t.state.table(PersistentVolume).get((command.namespace, command.name))
    if copy is None or (scrub := running_scrub(copy)) is None or scrub.id != command.id:
        return t.accepted("unchanged")
    finish(t, copy, command.message)
    return t.accepted("updated")


def record_scrub(t: Transition, copy: PersistentVolume, status: VolumeTaskStatus, cause: str) -> None:
    """Applies a scrub's report, and starts a round for each standby that then needs repair."""
    scrub = running_scrub(copy)
    assert scrub is not None, "a scrub task has a scrub"
    if status.state is VolumeTaskState.RUNNING:
        progress = TaskProgress(status.step, status.done_bytes, status.total_bytes, status.message, t.now_ms, t.now_ms)
        captures.note_volume(t, replace(copy, status=replace(copy.status, scrub=replace(scrub, progress=progress))))
        return
    if status.state is VolumeTaskState.DONE and scrub.action is ScrubAction.SCRUB:
        found = copy.status.damage.report if copy.status.damage else DamageReport()
        scrub = replace(scrub, scrubbed_at_ms=t.now_ms, size_bytes=status.size_bytes, files=status.files)
        scrub = replace(scrub, damaged_files=found.count + found.missing)
    copy = replace(copy, status=replace(copy.status, scrub=scrub))
    finish(t, copy, cause if status.state is VolumeTaskState.FAILED else "")
    # A damaged standby is mended at once. So is one that may have got the damage which the volume is now rid of.
    volume = standbys.owner_of(t.state, copy) if copy.status.sync else copy
    if volume is not None and is_available(t.state, volume) and not undecided(volume):
        for standby in standbys.standbys_of(t.state, volume):
            is_due = scrub.action is ScrubAction.REPAIR or (
                standby.status.uid == copy.status.uid and standby.status.damage
            )
            if is_due and not _refusal(t.state, standby, ScrubAction.SCRUB):
                rounds.begin(t, volume, standby, SyncRound.CONSISTENT)


def finish(t: Transition, copy: PersistentVolume, failure: str) -> None:
    """Marks a copy's scrub as finished, and emits a warning if a scheduled one has failed."""
    assert copy.status.scrub is not None, "it runs one"
    scrub = replace(copy.status.scrub, finished_at_ms=t.now_ms, failure=failure, progress=None)
    _store(t, copy, scrub)
    if failure and not scrub.urgent:
        table.emit(t, copy, "scrub_failed", f"its scrub failed: {failure}", Severity.WARNING)


def _store(t: Transition, copy: PersistentVolume, scrub: VolumeScrub) -> None:
    t.put(TABLE, replace(copy, status=replace(copy.status, scrub=scrub)))


def bounded(report: DamageReport) -> DamageReport:
    """Returns the damage report with its lists and paths cut to their limits."""
    files = tuple(replace(file, path=file.path[-PATH_LENGTH_MAX:]) for file in report.files[:FILES_MAX])
    lost = tuple(path[-PATH_LENGTH_MAX:] for path in report.missing_paths[:FILES_MAX])
    return DamageReport(
        report.id[:64], files, max(len(files), report.count), max(0, report.missing), max(0, report.uncertain), lost
    )


def record_damage(t: Transition, node_id: str, uid: str, report: DamageReport) -> None:
    """Records a copy's damage or its repair, with an event. Call it before recording the task's own result, because a
    snapshot that reports damage may have stored it."""
    copy = next((held for held in volumes_on(t.state, node_id) if held.status.uid == uid), None)
    if copy is None or report.id == (copy.status.damage.report.id if copy.status.damage else INTACT):
        return
    volume, before = standbys.owner_of(t.state, copy) if copy.status.copy_of else copy, copy.status.damage
    if volume is None:
        return
    damage = None if report.id == INTACT else _with_good_copies(t, volume, before, report)
    t.put(TABLE, replace(copy, status=replace(copy.status, damage=damage)))
    is_worse = before is None or report.count + report.missing > before.report.count + before.report.missing
    if damage is None and copy is volume:
        table.emit(t, volume, "repaired", "no longer has damaged files")
    elif damage is None:
        table.emit(t, volume, "standby_repaired", f"its copy on {node_id} is whole again")
    elif is_worse and copy is volume:
        text = f"on {node_id}, {described(report)}; run `cloudlessctl volume repair {volume.metadata.name}`"
        table.emit(t, volume, "damaged", text, Severity.ERROR)
    elif is_worse:
        text = f"in its copy on {node_id}, {described(report)}; the volume mends it. Check that node's disk"
        table.emit(t, volume, "standby_damaged", text, Severity.WARNING)


def keep_good_snapshots(t: Transition, volume: PersistentVolume, source: str) -> None:
    """Takes the snapshots with a damaged volume's good versions out of retention when the copy `source` replaces it.
    That copy may have the same damage without knowing, if it is younger or if files are missing."""
    damage = volume.status.damage
    if damage is None or (source in (*damage.standbys, *damage.snapshots) and not damage.report.missing):
        return
    kept = [snapshot for snapshot in own_snapshots(t.state, volume) if snapshot.metadata.name in damage.snapshots]
    first = max(
        (at for at, snapshot in enumerate(kept) if snapshot.status.finished_at_ms <= damage.found_at_ms), default=0
    )
    # The older ones stay too, because the bucket may have lost that one unnoticed.
    for snapshot in kept[0 if level(t.state) >= MEND_SCHEMA else first :]:
        labels = {key: value for key, value in snapshot.metadata.labels.items() if key != TAKEN_BY}
        status = replace(snapshot.status, trigger=SnapshotTrigger.MANUAL)
        t.put(SNAPSHOTS, replace(snapshot, metadata=replace(snapshot.metadata, labels=labels), status=status))
    where = f"snapshot {kept[first].metadata.name} is kept until you delete it" if kept else "no snapshot is older"
    if first and level(t.state) >= MEND_SCHEMA:
        where = f"snapshot {kept[first].metadata.name} and {first} before it are kept until you delete them"
    table.emit(
        t,
        volume,
        "damaged",
        f"on {volume.status.node_id}, which it has left, {described(damage.report)}; {where}",
        Severity.ERROR,
    )


def _with_good_copies(
    t: Transition, volume: PersistentVolume, before: VolumeDamage | None, report: DamageReport
) -> VolumeDamage:
    """Returns the damage record, with the snapshots and standbys that may have the good versions."""
    ready = [snapshot.metadata.name for snapshot in own_snapshots(t.state, volume) if is_usable(snapshot)]
    usable = [
        standby.metadata.name
        for standby in standbys.standbys_of(t.state, volume)
        if standbys.is_usable(volume, standby)
    ]
    if before is None:
        return VolumeDamage(report, t.now_ms, tuple(ready[-KEPT_AT_FIRST:]), tuple(usable))
    snapshots = [name for name in before.snapshots if name in ready]
    snapshots += [name for name in ready[-1:] if name not in snapshots]
    kept = tuple(snapshots[: KEPT_MAX - 1] + snapshots[KEPT_MAX - 1 :][-1:])
    return VolumeDamage(
        report, before.found_at_ms, kept, before.standbys if {*before.standbys} & {*usable} else tuple(usable)
    )
