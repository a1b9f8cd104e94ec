"""Reconciles the node's persistent volumes with its assignments, reports them, and fences their writers.

`core.volumes` makes the decisions.
"""

import asyncio
import contextlib
import math
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Final, Protocol

import structlog

from cloudless.agent.core import model as m
from cloudless.agent.core import volumes as rules
from cloudless.agent.core.volumes import Action, StoredVolume
from cloudless.agent.supervisor.rollbacks import RollbackGuard
from cloudless.aio.waiting import wait_for_event
from cloudless.core.model import AssignedVolume, Assignment, VolumeObservation
from cloudless.core.storage.volume_tasks import VolumeTask
from cloudless.errors import FailedPrecondition

log = structlog.get_logger(__name__)

_RETRY_S: Final = 5.0
_ASSIGNMENTS_S: Final = 8.0  # shorter than a coordinator's wait for a channel
_IDLE_SAMPLE_S: Final = 5.0


class VolumeDisk(Protocol):
    """Stores the volumes. Every call is idempotent and may raise OSError."""

    @property
    def sample_interval_s(self) -> float:
        """Returns the interval between scans while a replica uses a volume."""
        ...

    def assign(self, volumes: Sequence[AssignedVolume]) -> None:
        """Tells which directories and shares to keep mounted. Does not block."""
        ...

    async def scan(self) -> Sequence[StoredVolume]:
        """Returns every volume, with its current use."""
        ...

    async def create(self, volume: AssignedVolume) -> None:
        """Creates the volume atomically."""
        ...

    async def record_epoch(self, uid: str, epoch: int) -> None: ...

    async def mark(self, uid: str, generation: int) -> None:
        """Stores a generation mark durably, with the volume's files."""
        ...

    async def grow(self, uid: str, size_bytes: int, *, in_use: bool) -> None: ...

    async def delete(self, uid: str) -> None: ...


@dataclass(eq=False)
class Volumes:
    """Manages the persistent volumes of one agent. Event loop only. `replicas` gives the states of the node's replicas;
    `epochs_changed` is called when the disk has a newer epoch than the assignments, and when a volume's disk goes or
    returns. Without a `disk` the node has no volumes."""

    disk: VolumeDisk | None
    _: KW_ONLY
    replicas: Callable[[], Iterable[m.ReplicaState]]
    epochs_changed: Callable[[], None]
    guard: RollbackGuard | None = None

    def __post_init__(self) -> None:
        if self.guard is not None:
            self.guard.watch(self._verdict_changed)
        self._scan_ended = asyncio.Event()
        self.version = 0  # the version of `reports`
        self.tasks: dict[str, VolumeTask] = {}  # by id
        self._uploads: list[str] = []  # the uid of each running `cp` into a volume
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)  # by uid; see `exclusively`
        self._scans = 0
        self._held_until: dict[str, float] = {}  # by uid: replicas wait until `_scans` has reached it
        self._assigned: dict[str, AssignedVolume] = {}
        self._stored: dict[str, StoredVolume] = {}
        self._absent: dict[str, str] = {}  # by uid: why its replicas must not go on running
        self._epochs: dict[str, int] = {}  # the newest epoch seen, by uid; never decreases
        self._errors: dict[str, tuple[str, float]] = {}  # by uid: the last action's error, and when to retry
        self._reports: tuple[VolumeObservation, ...] = ()
        self._scanned = False
        self._assigned_changed = asyncio.Event()
        self._reported = asyncio.Event()
        self._changed = asyncio.Event()  # set and cleared immediately, to wake waiting starts

    def assign(self, volumes: Sequence[AssignedVolume]) -> None:
        """Replaces the assigned volumes if they differ, clears changed ones' errors, and wakes the loop."""
        assigned = {volume.uid: volume for volume in volumes}
        if assigned != self._assigned:
            self._errors = {
                uid: error for uid, error in self._errors.items() if assigned.get(uid) == self._assigned[uid]
            }
            self._assigned = assigned
            if self.disk is not None:
                self.disk.assign(volumes)
            self._see(volumes)
            self._assigned_changed.set()
            self.replicas_changed()

    @property
    def assigned(self) -> Collection[AssignedVolume]:
        return self._assigned.values()

    @property
    def has_failed_action(self) -> bool:
        return bool(self._errors)

    def assign_tasks(self, tasks: Sequence[VolumeTask]) -> None:
        """Replaces the assigned volume tasks, and signals the change."""
        self.tasks = {task.id: task for task in tasks}
        self.replicas_changed()

    def replicas_changed(self) -> None:
        """Wakes everything that waits for a change of the volumes or replicas."""
        self._changed.set()
        self._changed.clear()

    def _verdict_changed(self) -> None:
        """Calls the callbacks for changed epochs and changed replicas."""
        self.epochs_changed()
        self.replicas_changed()

    def hold_on(self, assignment: Assignment) -> m.Held | None:
        """Returns why the replica must not run, or None if its attachments are the newest and their disks are there."""
        if assignment.volumes and self.guard is not None and self.guard.held:
            return m.Held(rules.NODE_HELD_BACK, self.guard.held)
        if (stale := rules.stale(assignment, self._epochs)) is not None:
            return m.Held(rules.STALE_ATTACHMENT, f"volume {stale.volume} has been attached to a newer replica")
        for attached in assignment.volumes:
            if cause := self._absent.get(attached.uid):
                return m.Held(rules.VOLUME_UNAVAILABLE, f"cannot open volume {attached.volume}: {cause}")
        return None

    async def admit(self, assignment: Callable[[], Assignment | None], *, tell: Callable[[str, str], None]) -> None:
        """Waits until the volumes allow a container of the replica to start.

        `assignment` returns the current assignment, whose epochs may rise. `tell` gets each new obstacle's reason and
        message, and empty strings at the end.
        """
        told = ("", "")
        while True:
            current = assignment()
            obstacle = self._obstacle(current) if current is not None else ("", "")
            if obstacle != told:
                told = obstacle
                tell(*obstacle)
            elif obstacle[0]:
                await self._changed.wait()
            else:
                return

    async def require(self, uid: str, name: str) -> None:
        """Raises FailedPrecondition unless the volume's files may be used. A client can learn that a volume is ready
        before this node receives those assignments, so this call waits for them."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_ASSIGNMENTS_S):
                while not self._scanned or (it := self._assigned.get(uid)) is None or it.create or it.restoring:
                    await self._changed.wait()
        reason, message = self._unusable(uid, name)
        if reason:
            raise FailedPrecondition(message, reason=reason)

    @contextlib.asynccontextmanager
    async def copying(self, uid: str, name: str, *, upload: bool) -> AsyncIterator[None]:
        """Guards a `cp` as `require` does. The last snapshot of a move waits for uploads, and refuses new ones."""
        await self.require(uid, name)
        if not upload:
            yield
            return
        if any(task.volume_uid == uid and task.ends_move for task in self.tasks.values()):
            raise FailedPrecondition(
                f"volume {name} is moving to another node", reason=rules.VOLUME_MOVING, remedy="copy when it has moved"
            )
        self._uploads.append(uid)
        try:
            yield
        finally:
            self._uploads.remove(uid)
            self.replicas_changed()

    @contextlib.asynccontextmanager
    async def exclusively(self, uid: str, *, holds: bool) -> AsyncIterator[bool]:
        """Locks the volume for one step of an import or a mirror, and yields whether a replica may be using it.

        With `holds`, no replica starts until a scan has shown what the step did.
        """
        async with self._locks[uid]:
            if holds:
                self._held_until[uid] = math.inf
            try:
                yield rules.in_use(self._assigned.get(uid) or AssignedVolume(uid), self.replicas())
            finally:
                if holds:
                    self._held_until[uid] = self._scans + 2  # the next to end may have begun already

    async def changed(self) -> None:
        """Waits for the next change of the volumes or replicas."""
        await self._changed.wait()

    def task_obstacle(self, task: VolumeTask) -> str:
        """Returns why a volume task cannot run yet, or an empty string."""
        if not (uid := task.volume_uid):
            return ""
        if not self._scanned:
            return "waiting for the volume to be opened"
        if self.guard is not None and self.guard.held:
            return self.guard.held
        assigned = self._assigned.get(uid)
        written = uid in self._uploads or (assigned is not None and rules.in_use(assigned, self.replicas()))
        return rules.task_obstacle(task, assigned, self._stored.get(uid), written=written, error=self._error(uid))

    def reports(self) -> Sequence[VolumeObservation]:
        """Returns the volumes' observations, which are empty until the disk has been scanned."""
        return self._reports

    async def wait_beyond(self, version: int) -> None:
        """Waits until the version of the volume reports exceeds the given one."""
        while self.version <= version:
            self._reported.clear()
            await self._reported.wait()

    async def run(self, ready: asyncio.Event) -> None:
        """Scans, reports and reconciles the volumes until cancelled. `ready` is set once `replicas` is complete."""
        disk = self.disk
        if disk is None:
            return
        await ready.wait()
        while True:
            self._assigned_changed.clear()
            expected = self.guard.expected(self._assigned) if self.guard is not None else {}
            try:
                self._stored = {volume.uid: RollbackGuard.examined(volume, expected) for volume in await disk.scan()}
            except OSError as error:  # an unreadable directory is no evidence that a volume is missing
                log.error("volumes.scan_failed", cause=str(error))
                await asyncio.sleep(_RETRY_S)
                continue
            self._scanned = True
            self._scans += 1
            self._scan_ended.set()
            before, self._absent = self._absent, {uid: vol.error for uid, vol in self._stored.items() if vol.absent}
            if self._see(self._stored.values()) or self._absent != before:
                self.epochs_changed()
            self._report()
            # Deletions come first, because a default standby may be giving way to a new volume.
            ordered = sorted(self._assigned, key=lambda uid: (not self._assigned[uid].deleted, uid))
            if any([await self._act(disk, uid) for uid in ordered]):
                continue
            await wait_for_event(self._assigned_changed, self._interval_s(disk))

    async def run_guard(self) -> None:
        """Runs the rollback guard, and keeps the volumes' marks current, until cancelled."""

        async def scanned() -> tuple[Mapping[str, AssignedVolume], Mapping[str, StoredVolume]]:
            """Waits for the next scan to end, and returns the assigned and the stored volumes."""
            self._scan_ended.clear()
            await self._scan_ended.wait()
            return self._assigned, self._stored

        if self.guard is not None:
            async with asyncio.TaskGroup() as group:
                group.create_task(self.guard.run())
                if self.disk is not None:
                    group.create_task(self.guard.keep_marks(self.disk.mark, scanned=scanned))

    def _interval_s(self, disk: VolumeDisk) -> float | None:
        """Returns the time between disk samples, or `None` if there are no volumes."""
        if not self._assigned and not self._stored:
            return None
        return disk.sample_interval_s if self._assigned else _IDLE_SAMPLE_S

    async def _act(self, disk: VolumeDisk, uid: str) -> bool:
        """Performs the volume's next action, and returns whether it attempted one."""
        volume, loop = self._assigned.get(uid), asyncio.get_running_loop()
        if volume is None:
            return False
        in_use = rules.in_use(volume, self.replicas())
        action = rules.next_action(volume, self._stored.get(uid), in_use=in_use)
        if action is None:
            return self._errors.pop(uid, None) is not None
        if loop.time() < self._errors.get(uid, ("", 0.0))[1]:
            return False
        labels = {"volume": f"{volume.namespace}/{volume.name}", "uid": uid, "action": action.value}
        try:
            match action:
                case Action.CREATE:
                    await disk.create(volume)
                case Action.RECORD_EPOCH:
                    await disk.record_epoch(uid, volume.epoch)
                case Action.GROW:
                    # During an import, replicas only wait for the volume.
                    await disk.grow(uid, volume.size_bytes, in_use=in_use and not self._stored[uid].importing)
                case Action.DELETE:
                    await disk.delete(uid)
        except OSError as error:
            cause = error.strerror or str(error)
            if cause != self._error(uid):
                log.error("volume.action_failed", cause=cause, **labels)
            if self._assigned.get(uid) == volume:
                self._errors[uid] = cause, loop.time() + _RETRY_S
        else:
            self._errors.pop(uid, None)
            log.info("volume.changed", size_bytes=volume.size_bytes, epoch=volume.epoch, **labels)
        return True

    def _see(self, volumes: Iterable[AssignedVolume | StoredVolume]) -> bool:
        """Records the volumes' epochs, and returns whether any is newer than those seen before."""
        newer = {volume.uid: volume.epoch for volume in volumes if volume.epoch > self._epochs.get(volume.uid, 0)}
        self._epochs |= newer
        return bool(newer)

    def _report(self) -> None:
        """Rebuilds the volume reports, publishes a new version if they changed, and notifies replicas."""
        found = (
            rules.observation(self._assigned.get(uid), self._stored.get(uid), error=self._error(uid))
            for uid in sorted({*self._assigned, *self._stored})
        )
        reports = tuple(report for report in found if report is not None)
        if reports != self._reports:
            self._reports = reports
            self.version += 1
            self._reported.set()
        self.replicas_changed()

    def _obstacle(self, assignment: Assignment) -> tuple[str, str]:
        """Returns the reason and message for which the volumes keep a replica from starting, or empty strings."""
        if (held := self.hold_on(assignment)) is not None:
            return held.reason, held.message
        if assignment.volumes and self.guard is not None and self.guard.awaits_verdict:
            return rules.VOLUME_UNAVAILABLE, "waiting for a coordinator to confirm that this disk is the node's newest"
        for attachment in assignment.volumes:
            if (unusable := self._unusable(attachment.uid, attachment.volume))[0]:
                return unusable
            if self._stored[attachment.uid].importing or self._scans < self._held_until.get(attachment.uid, 0):
                what = f"waiting for the import into volume {attachment.volume}; to resume it, repeat its command"
                return rules.VOLUME_IMPORTING, what
            if writer := rules.older_writer(attachment, self.replicas()):
                return rules.VOLUME_IN_USE, f"waiting for replica {writer} to release volume {attachment.volume}"
        return "", ""

    def _unusable(self, uid: str, name: str) -> tuple[str, str]:
        """Returns the reason and message for why replicas cannot use the volume."""
        if not self._scanned:
            return rules.VOLUME_UNAVAILABLE, f"volume {name} has not been opened yet"
        return rules.unusable(name, self._assigned.get(uid), self._stored.get(uid), error=self._error(uid))

    def _error(self, uid: str) -> str:
        return self._errors.get(uid, ("", 0.0))[0]
