"""Runs the snapshot tasks that a coordinator assigns to this node, and reports on them.

The list is level-triggered: a task that is no longer listed is cancelled, and every task can run again from the start.
"""

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final, Protocol

import structlog

from cloudless.agent import metrics, parts
from cloudless.agent.core.model import ReplicaState
from cloudless.agent.runtime_api import Runtime
from cloudless.agent.snapshots import damage, freezer, hook, launcher, scratch_space
from cloudless.agent.snapshots.sync.rounds import Rounds
from cloudless.agent.snapshots.sync.state import is_unapplied
from cloudless.agent.volumes.disk import images
from cloudless.agent.volumes.store import VolumeStore
from cloudless.aio.waiting import run_to_completion
from cloudless.api.v1 import volume_task_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.backups.repository.progress import Progress
from cloudless.core.storage.volume_tasks import ScrubTask, VolumeTask, VolumeTaskState, VolumeTaskStatus
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.observe.replica_text import ReplicaMask
from cloudless.release.parts import AWS
from cloudless.s3.endpoint import S3Location

log = structlog.get_logger(__name__)


WORKERS_MAX: Final = 3  # excludes tasks that a replica waits for
UPLOADERS_MAX: Final = 2  # and prunes; apart from the others, so that an unreachable bucket delays no snapshot
SENDERS_MAX: Final = 6  # of rounds; a drain takes up to four of them
REPORT_INTERVAL_S: Final = 2.0
_RETRY_S: Final = 0.5
_SCRUB_REST: Final = 4  # times as long as its last slice

Call = Callable[[str, Any], Awaitable[Any]]
"""Calls a method of VolumeTaskService. Raises CloudlessError."""


class NodeVolumes(Protocol):
    """Gives snapshot tasks access to the supervisor's volumes."""

    tasks: dict[str, VolumeTask]  # by id

    async def changed(self) -> None:
        """Returns at the next change of the tasks, volumes or replicas."""
        ...

    def task_obstacle(self, task: VolumeTask) -> str:
        """Returns why the task must wait; empty if it can start. Raises FailedPrecondition if it must not run."""
        ...

    def replicas(self) -> Iterable[ReplicaState]: ...


@dataclass(eq=False, repr=False)
class VolumeTasks:
    """Runs the snapshot tasks of one agent. Event loop only. `gateway` returns the URL of this node's own S3
    gateway."""

    volumes: NodeVolumes
    store: VolumeStore
    runtime: Runtime
    _: KW_ONLY
    call: Call
    gateway: Callable[[], Awaitable[str]]
    rounds: Rounds

    def __post_init__(self) -> None:
        self._workers = asyncio.Semaphore(WORKERS_MAX)
        self._senders = asyncio.Semaphore(SENDERS_MAX)
        self._uploaders = asyncio.Semaphore(UPLOADERS_MAX)
        self._scrubbing = asyncio.Lock()
        self._busy: dict[str, asyncio.Event] = {}  # by volume uid: set when its task has ended

    async def run(self) -> None:
        """Starts the assigned tasks, and cancels those that are withdrawn. Runs until cancelled."""
        await asyncio.to_thread(self._thaw_all)
        await asyncio.to_thread(self._remove_scratch)
        running: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                for task_id in sorted(running.keys() - self.volumes.tasks.keys()):
                    running.pop(task_id).cancel()
                for task in self.volumes.tasks.values():
                    if task.id not in running:
                        running[task.id] = group.create_task(self._serve(task))
                await self.volumes.changed()

    def _thaw_all(self) -> None:
        """Thaws every volume, because an earlier agent may have been killed together with its worker and the guard."""
        for mount in self.store.mounts():
            with contextlib.suppress(OSError):
                if freezer.thaw(mount):
                    log.warning("volume.thawed", uid=mount.parent.name)

    def _remove_scratch(self) -> None:
        """Deletes the leftover scratch directories of test restores, for all volumes."""
        for parent in (self.store.root, self.store.external.directory("")):
            for left in parent.glob(f"*/{scratch_space.DIRECTORY}"):
                scratch_space.remove(left.parent)

    async def _serve(self, task: VolumeTask) -> None:
        """Runs one task, and reports its progress, and then its result for as long as it is assigned."""
        progress, kind = Progress(), task.kind
        log.info("volume_task.started", task=task.id, kind=kind, uid=task.volume_uid)
        reporting = asyncio.ensure_future(self._keep_reporting(task, progress))
        try:
            if task.scrub is not None and not task.repository:
                await self._scrub(task, task.scrub, progress)
            elif task.check is not None:
                owner = self.store.external if self.store.external.has(task.volume_uid) else self.store
                async with self._turn(task, progress), scratch_space.reserved(owner.directory(task.volume_uid)):
                    await self._work(task, progress)
            else:
                async with self._turn(task, progress):
                    await self._work(task, progress)
        except CloudlessError as error:
            progress.reason, progress.message = error.reason, str(error)
        except OSError as error:
            progress.reason, progress.message = "VolumeUnavailable", f"cannot use the volume: {error.strerror or error}"
        finally:
            reporting.cancel()
            # Here, because the end of a round can cancel its source's task before that has ended.
            metrics.VOLUME_TRANSFERRED_BYTES.labels(kind).inc(progress.transferred_bytes)
            if progress.pause_ms and task.receive is None:
                metrics.VOLUME_FREEZE_SECONDS.observe(progress.pause_ms / 1000)
        state = VolumeTaskState.FAILED if progress.reason else VolumeTaskState.DONE
        metrics.VOLUME_TASKS.labels(kind, state.lower()).inc()
        log_result = log.warning if progress.reason else log.info
        log_result("volume_task.ended", task=task.id, kind=kind, uid=task.volume_uid, **dataclasses.asdict(progress))
        if task.send is not None and not progress.reason:
            return  # only the target knows that the round is on its disk
        while True:  # repeats while the task is listed: restoring the coordinators loses even a recorded result
            recorded = await self._report(task, state, progress)
            await asyncio.sleep(10 * REPORT_INTERVAL_S if recorded else _RETRY_S)

    @contextlib.asynccontextmanager
    async def _turn(self, task: VolumeTask, progress: Progress) -> AsyncIterator[None]:
        """Lets one task at a time use a volume. A cancelled task counts until it has ended."""
        progress.begin("waiting for other snapshot tasks")
        owner = task.volume_uid or task.repository
        if task.send is not None:  # a long snapshot must not delay a standby
            owner = f"{task.volume_uid} {task.send.to_uid}"
        elif task.check is not None:  # they wait for each other, so that they delay no snapshot
            owner = task.id if task.scope and task.scope.urgent else "checks"
        elif task.scrub is not None and not task.scrub.standby:
            owner = task.id
        while owner in self._busy:
            await self._busy[owner].wait()
        self._busy[owner] = asyncio.Event()
        try:
            slots = self._senders if task.send is not None else self._workers
            if task.upload is not None or task.prune is not None:
                slots = self._uploaders
            async with contextlib.nullcontext() if task.fills or task.ends_move or task.scrub else slots:
                yield
        finally:
            self._busy.pop(owner).set()

    async def _work(self, task: VolumeTask, progress: Progress) -> None:
        """Runs one task by its kind: a sync round, a prune, an upload, a restore, a check, a scrub or a capture."""
        if task.send is not None or task.receive is not None:
            await self._run_round(task, progress)
            return
        progress.begin("opening the repository")
        location, key, about = await self._open(task, progress)
        await self._until_ready(task, progress)
        uid, store = task.volume_uid, self.store
        if task.prune is not None:
            await launcher.run_worker(self.volumes.tasks.get(task.id, task), location, key, None, progress)
        elif task.upload is not None:
            source = (await self._open(task, progress, source=True))[:2]
            await launcher.run_worker(task, location, key, None, progress, about=about, source=source)
        elif store.external.has(uid):
            await self._capture_directory(task, location, key, about, progress)
        elif task.restore is not None:
            root = task.restore.snapshot.root
            if (mount := await run_to_completion(asyncio.to_thread(store.begin_restore, uid, root))) is not None:
                await launcher.run_worker(task, location, key, mount, progress)
                await run_to_completion(asyncio.to_thread(store.finish_restore, uid, root))
            else:
                await asyncio.to_thread(damage.recall_damage, store.directory(uid), progress)
        elif task.scrub is not None and task.scrub.standby:  # `open` would end its time as a copy
            await launcher.run_worker(task, location, key, store.directory(uid) / images.MOUNT, progress)
        elif task.check is not None or task.scrub is not None:
            async with store.pinned(uid, name=store.describe(uid)) as data:
                await launcher.run_worker(task, location, key, data.parent, progress)
        elif task.capture is not None:
            async with store.pinned(uid, name=store.describe(uid)) as data:
                await self._run_hook(task, progress)
                await launcher.run_worker(task, location, key, data.parent, progress, about=about)
        else:
            raise FailedPrecondition("this agent does not know the task", reason="FeatureMissing", remedy="upgrade it")

    async def _run_hook(self, task: VolumeTask, progress: Progress) -> None:
        """Runs the capture's hook in a replica that uses the volume; does nothing if either is missing."""
        command = task.capture.hook if task.capture else None
        if command is not None and (found := hook.place(command, task.volume_uid, self.volumes.replicas())) is not None:
            progress.begin("running the hook")
            assignment = next(
                replica.assignment for replica in self.volumes.replicas() if replica.replica_id == found[0]
            )
            mask = ReplicaMask(found[0], assignment)
            await hook.run(command, self.runtime, mask, replica_id=found[0], container=found[1])

    async def _capture_directory(
        self, task: VolumeTask, location: S3Location, key: bytes, about: str, progress: Progress
    ) -> None:
        """Runs the hook, then a capture or check of a directory or share; refuses any other task."""
        if task.capture is None and task.check is None:
            raise FailedPrecondition("a directory or share takes only snapshots", reason="VolumeExternal")
        uid = task.volume_uid
        async with self.store.pinned(uid, name=self.store.describe(uid)) as data:
            await self._run_hook(task, progress)
            work = self.store.external.directory(uid)
            await launcher.capture_directory(task, location, key, data, work, progress, about=about)

    async def _scrub(self, task: VolumeTask, scrub: ScrubTask, progress: Progress) -> None:
        """Runs a scrub in slices. Scheduled ones take turns, and together take a fifth of the time. Rounds run between
        a standby's slices."""
        uid, store, loop = task.volume_uid, self.store, asyncio.get_running_loop()
        while not progress.root:
            async with contextlib.nullcontext() if scrub.urgent else self._scrubbing:
                async with self._turn(task, Progress()):
                    await self._until_ready(task, Progress())
                    started_s = loop.time()
                    if not scrub.standby:
                        async with store.pinned(uid, name=store.describe(uid)) as data:
                            await launcher.run_worker(task, None, b"", data.parent, progress)
                    elif await asyncio.to_thread(is_unapplied, store.directory(uid)):
                        raise FailedPrecondition("its last round is not applied yet", reason="RoundUnapplied")
                    else:  # `open` would end its time as a copy
                        await launcher.run_worker(task, None, b"", store.directory(uid) / images.MOUNT, progress)
                if not scrub.urgent and not progress.root:
                    await asyncio.sleep(_SCRUB_REST * (loop.time() - started_s))

    async def _run_round(self, task: VolumeTask, progress: Progress) -> None:
        """Waits until the task can start, and then receives or sends one round."""
        await self._until_ready(task, progress)
        if task.receive is not None:
            await self.rounds.receive(task.volume_uid, task.receive, progress)
        elif (send := self.volumes.tasks.get(task.id, task).send) is not None:
            async with self.store.pinned(task.volume_uid, name=self.store.describe(task.volume_uid)) as data:
                await self.rounds.send(task.id, send, data.parent, progress)

    async def _until_ready(self, task: VolumeTask, progress: Progress) -> None:
        """Waits until the task has no obstacle, showing each as its progress step."""
        while obstacle := self.volumes.task_obstacle(task):
            progress.begin(obstacle)
            await self.volumes.changed()
        progress.begin("starting")

    async def _open(
        self, task: VolumeTask, progress: Progress, *, source: bool = False
    ) -> tuple[S3Location, bytes, str]:
        """Asks a coordinator for the task's repository, with retries. Returns its location and key, and the snapshot's
        description. `source`: the repository that an upload reads."""
        request = pb.OpenVolumeTaskRequest(task_id=task.id, source=source)
        while True:
            try:
                await parts.OWN.ensure(AWS, tell=lambda _, message: setattr(progress, "message", message))
                response = await self.call("OpenVolumeTask", request)
                break
            except CloudlessError as error:
                if not error.retryable and error.reason != "TaskNotAssigned":
                    raise
                progress.message = error.message
                await asyncio.sleep(_RETRY_S)
        progress.message = ""
        endpoint = response.endpoint or await self.gateway()
        named = ("bucket", "access_key_id", "secret_access_key", "prefix", "region", "ca_pem", "first_versions")
        location = S3Location(endpoint=endpoint, **{name: getattr(response, name) for name in named})
        return location, response.repository_key, response.about

    async def _keep_reporting(self, task: VolumeTask, progress: Progress) -> None:
        """Reports the task's progress at intervals, except while the source of its round reports."""
        receive = task.receive
        while True:
            await asyncio.sleep(REPORT_INTERVAL_S)
            # Until the round has arrived, its source reports.
            if receive is None or not receive.from_node or self.rounds.examining.get(task.volume_uid) == receive.round:
                await self._report(task, VolumeTaskState.RUNNING, progress)

    async def _report(self, task: VolumeTask, state: VolumeTaskState, progress: Progress) -> bool:
        """Reports a task's state and progress to the coordinator, and returns whether it was recorded."""
        current = self.volumes.tasks.get(task.id, task)
        if reading := current.capture or current.send:
            progress.epoch = reading.epoch
        found = None
        if task.volume_uid and state is not VolumeTaskState.RUNNING:  # read now: a result may be repeated much later
            found = await asyncio.to_thread(damage.read, self.store.directory(task.volume_uid))
        status = VolumeTaskStatus(task.id, state, **dataclasses.asdict(progress), damage=found)
        request = pb.ReportVolumeTaskRequest(status=to_proto(status, pb.VolumeTaskStatus))
        try:
            return bool((await self.call("ReportVolumeTask", request)).recorded)
        except CloudlessError as error:
            log.debug("volume_task.not_reported", task=task.id, cause=error.message)
            return False
