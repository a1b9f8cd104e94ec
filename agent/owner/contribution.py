"""Records what runs on the device and what it has contributed, for `cloudless-agent owner status`.

CPU time is sampled, so a container's last seconds are not counted. The file is written more rarely the longer the same
replicas run, to limit flash wear.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import Final, Protocol

import msgspec
import structlog

from cloudless.agent.runtime_api import Runtime
from cloudless.agent.state.status import StatusReports
from cloudless.aio.clock import Clock
from cloudless.core.model import Assignment, ReplicaPhase, ReplicaStatus
from cloudless.core.spec import WorkloadSpec, WorkloadType
from cloudless.errors import CloudlessError
from cloudless.host.files import write_private

log = structlog.get_logger(__name__)

FILE: Final = "owner.status.json"
VERSION: Final = 1
NAMESPACES_MAX: Final = 256  # further ones are counted together
OTHERS: Final = "(others)"
_INTERVAL_S: Final = 1.0
_IDLE_INTERVAL_S: Final = 15.0  # while nothing runs, only the priority can change
_DELAY_MS_MIN: Final = 3_000
_SAMPLE_DELAY_MS_MAX: Final = 30_000
_SAMPLE_DELAY_MS_PER_REPLICA: Final = 1_000  # a reading costs the agent, containerd and the shim milliseconds
_SAVE_DELAY_MS_MAX: Final = 300_000
_TIMEOUT_S: Final = 5.0
_ENDED: Final = (ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED)


class Share(msgspec.Struct, rename="camel"):
    cpu_ms: int = 0
    jobs_completed: int = 0
    items_completed: int = 0  # of batches


class Running(msgspec.Struct, rename="camel"):
    id: str
    namespace: str
    workload: str
    type: str
    state: str  # the phase, or Frozen
    since_ms: int


class Ledger(msgspec.Struct, rename="camel"):
    version: int = VERSION
    since_ms: int = 0
    fabric: str = ""
    priority: str = ""
    replicas: list[Running] = []
    namespaces: dict[str, Share] = {}
    # What is counted already of the replicas that are still here, so that a restarted agent counts nothing twice.
    counted_ms: dict[str, int] = {}  # by REPLICA/CONTAINER/RESTARTS
    counted_jobs: list[str] = []

    def share_of(self, namespace: str) -> Share:
        """Returns a namespace's share, creating it; beyond a limit, new namespaces share one entry."""
        known = namespace in self.namespaces or len(self.namespaces) < NAMESPACES_MAX
        return self.namespaces.setdefault(namespace if known else OTHERS, Share())


def read(data_dir: Path) -> Ledger:
    """Reads the ledger, or returns an empty one. Raises OSError, and ValueError if it is damaged or of a later
    release."""
    try:
        ledger = msgspec.json.decode((data_dir / FILE).read_bytes(), type=Ledger)
    except FileNotFoundError:
        return Ledger()
    except msgspec.DecodeError as error:
        raise ValueError(f"{data_dir / FILE} is damaged: {error}") from None
    if ledger.version != VERSION:
        raise ValueError(f"{data_dir / FILE} has version {ledger.version}, and this release reads {VERSION}")
    return ledger


def note_all_stopped(data_dir: Path) -> None:
    """Records that no replica runs any more. The agent must not be running."""
    with contextlib.suppress(OSError, ValueError):  # `owner status` reports such a ledger
        write_private(data_dir / FILE, msgspec.json.encode(msgspec.structs.replace(read(data_dir), replicas=[])))


class Replicas(Protocol):
    """Declares the part of the supervisor that the recorder uses."""

    reports: StatusReports
    ready: asyncio.Event

    def running(self) -> Mapping[str, Assignment]: ...
    def is_frozen(self, replica_id: str) -> bool: ...


@dataclass(eq=False)
class ContributionRecorder:
    """Keeps the ledger up to date. Event loop only. `priority` describes how replicas give way to the owner."""

    data_dir: Path
    _: KW_ONLY
    replicas: Replicas
    runtime: Runtime
    clock: Clock
    fabric: str
    priority: Callable[[], str]

    def __post_init__(self) -> None:
        self._items: Counter[str] = Counter()  # by namespace: not yet in the ledger

    def count_item(self, namespace: str) -> None:
        self._items[namespace] += 1

    def _take_items(self, ledger: Ledger) -> None:
        """Moves the pending counts of completed items into the ledger."""
        while self._items:
            namespace, count = self._items.popitem()
            ledger.share_of(namespace).items_completed += count

    async def run(self) -> None:
        """Updates and saves the ledger until cancelled, and then saves once more."""
        ledger = await asyncio.to_thread(self._load)
        await self.replicas.ready.wait()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._count_jobs(ledger))
                await self._record(ledger)
        finally:
            self._take_items(ledger)
            self._save(msgspec.json.encode(ledger))

    async def _count_jobs(self, ledger: Ledger) -> None:
        """Counts successful jobs at each status report, because a step's replica is removed right after its success."""
        reports, version = self.replicas.reports, 0
        while True:
            await reports.wait_beyond(version)
            changed, version = reports.since(version), reports.version
            done = [report.replica_id for report in changed if report.status.phase is ReplicaPhase.SUCCEEDED]
            running = self.replicas.running() if done else {}
            for replica_id in done:
                assignment = running.get(replica_id)
                is_job = assignment is not None and assignment.spec.type in (WorkloadType.JOB, WorkloadType.CRON)
                if assignment is not None and is_job and replica_id not in ledger.counted_jobs:
                    ledger.counted_jobs.append(replica_id)
                    ledger.share_of(assignment.namespace).jobs_completed += 1

    async def _record(self, ledger: Ledger) -> None:
        """Updates the ledger with replicas, items and CPU time forever, and saves it when it changes."""
        saved, version, shown = b"", -1, None
        changed_ms = sampled_ms = saved_ms = self.clock.monotonic_ms()
        while True:
            now_ms = self.clock.monotonic_ms()
            if version != (version := self.replicas.reports.version):
                self._list(ledger)
            ledger.priority = self.priority()
            self._take_items(ledger)
            is_news = shown != (shown := (ledger.replicas, ledger.priority, ledger.counted_jobs[:]))
            changed_ms = now_ms if is_news else changed_ms
            delay_ms = max(_DELAY_MS_MIN, (now_ms - changed_ms) // 4)
            paced_ms = len(ledger.replicas) * _SAMPLE_DELAY_MS_PER_REPLICA
            if now_ms - sampled_ms >= max(paced_ms, min(delay_ms, _SAMPLE_DELAY_MS_MAX)):
                sampled_ms = now_ms
                await self._sample(ledger)
            if is_news or now_ms - saved_ms >= min(delay_ms, _SAVE_DELAY_MS_MAX):
                saved_ms = now_ms
                if saved != (saved := msgspec.json.encode(ledger)):
                    await asyncio.to_thread(self._save, saved)
            is_settled = not ledger.replicas and not is_news and saved == msgspec.json.encode(ledger)
            if is_settled and version == self.replicas.reports.version:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_IDLE_INTERVAL_S):
                        await self.replicas.reports.wait_beyond(version)
            else:
                await asyncio.sleep(_INTERVAL_S)

    def _statuses(self) -> list[tuple[Assignment, ReplicaStatus]]:
        """Returns (assignment, status) for each running replica that has a report and is not gone."""
        found = (
            (assignment, self.replicas.reports.get(key)) for key, assignment in sorted(self.replicas.running().items())
        )
        return [(assignment, seen.status) for assignment, seen in found if seen is not None and not seen.gone]

    def _list(self, ledger: Ledger) -> None:
        """Updates the ledger's list of replicas, and forgets the counts of those that are gone."""
        ledger.replicas = [
            Running(
                replica.replica_id,
                replica.namespace,
                replica.workload,
                _type_of(replica.spec),
                "Frozen" if self.replicas.is_frozen(replica.replica_id) else _state_of(status),
                status.since_ms,
            )
            for replica, status in self._statuses()
            if status.phase not in _ENDED
        ]
        here = self.replicas.running()
        ledger.counted_jobs = [job for job in ledger.counted_jobs if job in here]
        ledger.counted_ms = {key: ms for key, ms in ledger.counted_ms.items() if key.partition("/")[0] in here}

    async def _sample(self, ledger: Ledger) -> None:
        """Adds each running container's CPU time since the last sample to its namespace's share."""
        for assignment, status in self._statuses():
            for container in (seen for seen in status.containers if seen.state == "running"):
                prefix = f"{assignment.replica_id}/{container.name}/"
                key = f"{prefix}{container.restart_count}"
                with contextlib.suppress(CloudlessError, OSError):  # it has just exited, or the runtime is slow
                    async with asyncio.timeout(_TIMEOUT_S):
                        used_ms = (await self.runtime.stats(assignment.replica_id, container.name)).cpu_usage_us // 1000
                    if key not in ledger.counted_ms:
                        ledger.counted_ms = {k: ms for k, ms in ledger.counted_ms.items() if not k.startswith(prefix)}
                    ledger.share_of(assignment.namespace).cpu_ms += max(0, used_ms - ledger.counted_ms.get(key, 0))
                    ledger.counted_ms[key] = used_ms

    def _load(self) -> Ledger:
        """Reads the ledger; an unreadable one is set aside as `.unread`, and a new one is started."""
        try:
            ledger = read(self.data_dir)
        except (OSError, ValueError) as error:
            log.warning("owner.contribution_unreadable", cause=str(error), kept_as=f"{FILE}.unread")
            with contextlib.suppress(OSError):
                (self.data_dir / FILE).replace(self.data_dir / f"{FILE}.unread")
            ledger = Ledger()
        ledger.since_ms, ledger.fabric = ledger.since_ms or self.clock.now_ms(), self.fabric
        return ledger

    def _save(self, data: bytes) -> None:
        """Writes the ledger's file, and only logs a warning if that fails."""
        try:
            write_private(self.data_dir / FILE, data)
        except OSError as error:
            log.warning("owner.contribution_not_saved", cause=str(error))


def _type_of(spec: WorkloadSpec) -> str:
    return "step" if spec.step else "batch" if spec.batch else str(spec.type or WorkloadType.SERVICE).lower()


def _state_of(status: ReplicaStatus) -> str:
    """Returns "Stopping", else "Waiting" if none of the replica's containers runs, else "Running"."""
    waits = status.phase is not ReplicaPhase.STOPPING and all(
        container.state != "running" for container in status.containers
    )
    return "Waiting" if waits else "Stopping" if status.phase is ReplicaPhase.STOPPING else "Running"
