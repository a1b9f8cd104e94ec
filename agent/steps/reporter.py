"""Reports the results and logs of the replicas that run workflow steps.

Nothing is journaled: the output stays in the replica's directory until the coordinators delete the job, so a restarted
agent finds the ended replica and reports again.
"""

import asyncio
import contextlib
import dataclasses
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol

import structlog

from cloudless.agent.runtime.step_variables import INPUT
from cloudless.agent.runtime_api import Runtime, Sandbox
from cloudless.agent.state.status import StatusReports
from cloudless.agent.steps import outputs
from cloudless.agent.steps.job_checkpoints import JobCheckpoints
from cloudless.agent.steps.transfers import Transfers
from cloudless.aio.backoff import Backoff
from cloudless.api.v1 import step_job_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.core.model import Assignment, ReplicaPhase, ReplicaStatus
from cloudless.core.spec import StepAttempt
from cloudless.core.storage.bucket_access import REGION, REPLICA_KEY_PREFIX, STEP_KEY_PREFIX
from cloudless.errors import CloudlessError, DeadlineExceeded, InvalidArgument, NotFound
from cloudless.host.files import write_atomic
from cloudless.observe import redaction
from cloudless.observe.replica_text import ReplicaMask
from cloudless.s3.endpoint import S3Location
from cloudless.workflow import step_jobs

if TYPE_CHECKING:
    from cloudless.batch.core.batches import Item

log = structlog.get_logger(__name__)

RETRY_S_MAX: Final = 10.0
UPLOAD_TRIES: Final = 12  # the retries take about a minute and a half
UPLOADS_MAX: Final = 2
LOGS_S: Final = 60.0  # how long the removal of a replica waits for its logs
_POLL_PAUSE_S: Final = 0.02
_RUNNING: Final = (ReplicaPhase.RUNNING, ReplicaPhase.READY)
_ENDED: Final = (ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED)


class Replicas(Protocol):
    """Declares the part of the supervisor that the reporter uses."""

    reports: StatusReports

    def assignment(self, replica_id: str) -> Assignment | None: ...

    def is_frozen(self, replica_id: str) -> bool: ...


@dataclass(eq=False)
class StepReporter:
    """Gives steps their inputs, and reports their results. Event loop only. `call` calls a method of StepJobService and
    `call_artifacts` one of ArtifactService. `secret_of` returns the secret of an access key, and `gateway` the URL of
    this node's S3 gateway."""

    runtime: Runtime
    _: KW_ONLY
    call: Callable[[str, Any], Awaitable[Any]]
    call_artifacts: Callable[[str, Any], Awaitable[Any]]
    secret_of: Callable[[str], Awaitable[str]]
    gateway: Callable[[], Awaitable[str]]

    def __post_init__(self) -> None:
        self._results: dict[str, asyncio.Task[None]] = {}  # by replica, until the replica is stopped
        self._checkpoints = JobCheckpoints(self.runtime, self.call_artifacts)
        self._running: dict[str, tuple[asyncio.Task[None], asyncio.Event]] = {}  # see `keep_saving`
        self._transfers = Transfers()
        self._file_uploads = asyncio.Semaphore(UPLOADS_MAX)
        self._downloads = asyncio.Semaphore(UPLOADS_MAX)
        self._log_uploads = asyncio.Semaphore(UPLOADS_MAX)

    async def input_of(self, replica_id: str) -> str:
        return str((await self.call("GetStepInput", pb.GetStepInputRequest(replica_id=replica_id))).input)

    async def download(self, sandbox: Sandbox, tell: Callable[[str, str], None]) -> None:
        """Fetches the checkpoint, files and large outputs that the step reads, once. Raises CloudlessError."""
        if (step := sandbox.spec.step) is not None:
            await self._checkpoints.restore(sandbox, step, tell)
            if step.downloads:
                await self._download(sandbox, step, tell)

    async def _download(self, sandbox: Sandbox, step: StepAttempt, tell: Callable[[str, str], None]) -> None:
        """Downloads a step's input and earlier steps' files, and reports a failure if they are invalid."""
        from cloudless.agent.steps import downloads  # few nodes need it

        replica_id = sandbox.replica_id
        directory = (await self.runtime.step_directory(sandbox)).path
        if await asyncio.to_thread(os.path.lexists, directory / INPUT):
            return
        tell("FetchingFiles", f"reading the results of earlier steps from bucket {step.bucket}")
        prefix = step_jobs.run_prefix(step)
        try:
            async with self._downloads:
                given = await self.call("GetStepInput", pb.GetStepInputRequest(replica_id=replica_id))
                url = f"s3://{step.bucket}/{prefix}"
                inputs = downloads.StepInputs(str(directory), url, given.input, dict(given.files))
                location = await self._location(STEP_KEY_PREFIX + replica_id, step.bucket, prefix)
                await self._transfers.do("download", location, {"inputs": dataclasses.asdict(inputs)})
        except InvalidArgument as error:  # waiting would not help, so the attempt fails
            status = to_proto(ReplicaStatus(ReplicaPhase.FAILED, error.reason, error.message), types_pb2.ReplicaStatus)
            await self.call("ReportStepResult", pb.ReportStepResultRequest(replica_id=replica_id, status=status))
            raise

    async def read_object(self, assignment: Assignment, item: Item, directory: Path, path: Sequence[str]) -> None:
        """Copies an item's object to a path below its warm replica's directory. Raises InvalidArgument."""
        if (bucket := assignment.spec.bucket) is None:
            raise InvalidArgument("the input is an object, but the job names no bucket", reason="BadInput")

        async def once() -> None:
            """Makes one attempt to download the item's object into its directory."""
            location = await self._location(REPLICA_KEY_PREFIX + assignment.replica_id, bucket.name, "")
            order = {"key": item.object, "etag": item.etag, "directory": str(directory), "path": path}
            await self._transfers.do("object", location, order)

        try:
            await _retried(once, tries=UPLOAD_TRIES)
        except CloudlessError as error:
            if error.reason == "PreconditionFailed":
                what = "its object changed before a node had it; repeat the command"
                raise InvalidArgument(what, reason="InputChanged") from None
            raise InvalidArgument(f"cannot read its object: {error.message}", reason="InputUnreadable") from None

    async def run(self, replicas: Replicas) -> None:
        """Follows the replicas of steps, and reports the result of each that ends, until cancelled."""
        version = 0
        async with contextlib.aclosing(self._transfers), asyncio.TaskGroup() as tasks:
            while True:
                await replicas.reports.wait_beyond(version)
                changed, version = replicas.reports.since(version), replicas.reports.version
                for report in changed:
                    assignment = replicas.assignment(report.replica_id)
                    self._follow(report.replica_id, report.status, replicas, tasks)
                    step = assignment.spec.step if assignment and report.status.phase in _ENDED else None
                    if assignment and step and report.replica_id not in self._results:
                        self._results[report.replica_id] = tasks.create_task(
                            self._report(assignment, step, report.status)
                        )
                for replica_id in list(self._results):
                    if (assignment := replicas.assignment(replica_id)) is None or assignment.stopping:
                        self._results.pop(replica_id).cancel()
                for report in changed:
                    if (assignment := replicas.assignment(report.replica_id)) is None or assignment.stopping:
                        await self._checkpoints.forget(report.replica_id)

    def _follow(self, replica_id: str, status: ReplicaStatus, replicas: Replicas, tasks: asyncio.TaskGroup) -> None:
        """Starts or stops the task that attends to a running step, and has it save the checkpoint of a frozen one."""
        assignment = replicas.assignment(replica_id)
        if assignment is None or assignment.spec.step is None or assignment.stopping or status.phase in _ENDED:
            self._stop_saving(replica_id)
            return
        if replica_id not in self._running and status.phase in _RUNNING:
            paused = asyncio.Event()
            attending = self._attend(_sandbox(assignment), assignment.spec.step, paused)
            self._running[replica_id] = tasks.create_task(attending), paused
        if replica_id in self._running and replicas.is_frozen(replica_id):
            self._running[replica_id][1].set()

    async def _attend(self, sandbox: Sandbox, step: StepAttempt, paused: asyncio.Event) -> None:
        """Gives a program that waits for its input that file, and then saves its checkpoint. Runs until cancelled."""
        backoff = Backoff(first_s=0.5, max_s=RETRY_S_MAX)
        while step_jobs.awaits_input(sandbox.spec):
            try:
                await self._write_input(sandbox)
                break
            except (CloudlessError, OSError) as error:
                if isinstance(error, CloudlessError) and error.reason == step_jobs.NOT_BEGUN:
                    await asyncio.sleep(_POLL_PAUSE_S)  # the coordinator has already waited
                else:
                    log.info("step.input_delayed", replica=sandbox.replica_id, cause=str(error))
                    await asyncio.sleep(backoff.fail())
        await self._checkpoints.keep_saving(sandbox, step, paused)

    async def _write_input(self, sandbox: Sandbox) -> None:
        """Fetches the step's input and writes it to a read-only file, unless that file exists."""
        path = (await self.runtime.step_directory(sandbox)).path / INPUT
        if not await asyncio.to_thread(os.path.lexists, path):
            text = await self.input_of(sandbox.replica_id)
            await asyncio.to_thread(write_atomic, path, text.encode(), mode=0o444)

    def _stop_saving(self, replica_id: str) -> None:
        """Cancels the task that saves a running replica's checkpoints."""
        if replica_id in self._running:
            self._running.pop(replica_id)[0].cancel()

    async def _report(self, assignment: Assignment, step: StepAttempt, status: ReplicaStatus) -> None:
        """Stores an ended step's output and files, or its checkpoint, and reports the result."""
        replica_id = assignment.replica_id
        sandbox = _sandbox(assignment)
        result = pb.ReportStepResultRequest(replica_id=replica_id, status=to_proto(status, types_pb2.ReplicaStatus))
        succeeded, mask = status.phase is ReplicaPhase.SUCCEEDED, ReplicaMask(replica_id, assignment).output
        # Before the result, which starts the next attempt.
        if not succeeded and (cause := await self._checkpoints.save(sandbox, step)):
            result.problem, result.problem_message = step_jobs.CHECKPOINT_NOT_STORED, mask(cause)
        try:
            directory = (await _retried(lambda: self.runtime.step_directory(sandbox))).path
            if succeeded and step_jobs.awaits_input(assignment.spec):
                await asyncio.to_thread(_require_input, directory)
            # A result is data for later steps, so values that only look like passwords stay in it.
            hide = redaction.masker(replica_id) if succeeded else mask
            kept = outputs.unmasked_fields(assignment.spec)
            await self._take_output(result, step, directory, hide, kept, may_store=succeeded and bool(step.bucket))
            if succeeded and step.bucket:
                result.files = await self._store_files(replica_id, step, directory)
        except InvalidArgument as error:
            result.problem, result.problem_message = error.reason, mask(error.message)
        except (CloudlessError, OSError) as error:
            result.problem, result.problem_message = "OutputNotStored", mask(str(error))
        except Exception:  # one step's output must not crash the agent, as the crash would recur at each start
            log.exception("step.output_unreadable", replica=replica_id)
            result.problem, result.problem_message = "OutputNotStored", "the agent failed to read it; see its log"
        try:
            await _retried(lambda: self.call("ReportStepResult", result), final=(NotFound,))
        except NotFound:
            log.info("step.result_unwanted", replica=replica_id)
        else:
            log.info("step.reported", replica=replica_id, run=step.run, attempt=step.attempt, problem=result.problem)

    async def _take_output(
        self,
        result: pb.ReportStepResultRequest,
        step: StepAttempt,
        directory: Path,
        mask: Callable[[str], str],
        unmasked: frozenset[str],
        *,
        may_store: bool,
    ) -> None:
        """Puts the step's output into `result`, or if it is too large and `may_store`, into the bucket."""
        try:
            result.output = await asyncio.to_thread(outputs.read_output, directory, mask, unmasked)
        except InvalidArgument as error:
            if error.reason != step_jobs.OUTPUT_TOO_LARGE or not may_store:
                raise
            async with self._file_uploads:
                data, result.output_items = await asyncio.to_thread(
                    outputs.read_large_output, directory, mask, unmasked
                )
                await self._upload(result.replica_id, step, "", {step_jobs.output_key(step): data}, None)
            result.problem, result.problem_message, result.output_stored = error.reason, error.message, True

    async def _store_files(self, replica_id: str, step: StepAttempt, directory: Path) -> int:
        """Uploads a step's output files to its bucket, and returns their number."""
        count = await asyncio.to_thread(lambda: sum(1 for _ in outputs.output_files(directory)))
        if count:
            async with self._file_uploads:
                await self._upload(replica_id, step, step_jobs.files_prefix(step), {}, directory)
        return count

    async def _location(self, key_id: str, bucket: str, prefix: str) -> S3Location:
        """Returns the S3 location at the node's gateway, after fetching the key's secret with retries."""
        return S3Location(
            endpoint=await self.gateway(),
            bucket=bucket,
            access_key_id=key_id,
            secret_access_key=await _retried(lambda: self.secret_of(key_id)),
            prefix=prefix,
            region=REGION,
        )

    async def _upload(
        self, replica_id: str, step: StepAttempt, prefix: str, objects: Mapping[str, bytes], directory: Path | None
    ) -> None:
        """Uploads the objects and the directory's files below the prefix, with a limited number of tries."""
        location = await self._location(STEP_KEY_PREFIX + replica_id, step.bucket, prefix)
        check = pb.GetStepInputRequest(replica_id=replica_id, check_only=True)

        async def once() -> None:
            """Makes one upload attempt, after checking for files that the step's attempt is not superseded."""
            # All attempts use the same keys for their files. This raises if the attempt has been superseded.
            if directory is not None:
                await _retried(lambda: self.call("GetStepInput", check))
            order = {"keys": list(objects), "directory": str(directory or "")}
            await self._transfers.do("upload", location, order, *objects.values())

        await _retried(once, tries=UPLOAD_TRIES)

    async def removing(self, assignment: Assignment) -> None:
        """Saves a step's logs before its sandbox is removed. The coordinators delete a job when they have its result,
        so this does not delay the next step. Logs that cannot be saved in time stay only on this node."""
        if (step := assignment.spec.step) is None:
            return
        # A removal without `stopping` concerns an evicted replica on a full disk, and must not wait long.
        try:
            async with asyncio.timeout(LOGS_S if assignment.stopping else RETRY_S_MAX):
                await self._save_logs(assignment, step)
        except (CloudlessError, OSError) as error:
            log.info("step.logs_not_saved", replica=assignment.replica_id, cause=str(error) or "it took too long")

    async def _save_logs(self, assignment: Assignment, step: StepAttempt) -> None:
        """Sends the masked tails of a step's logs to the coordinator, and uploads the logs to its bucket."""
        replica_id, names = assignment.replica_id, step_jobs.logged_containers(assignment.spec)
        mask, tail_bytes = ReplicaMask(replica_id, assignment).ending, step_jobs.tail_bytes(len(names))

        def read(path: Path, bytes_max: int) -> tuple[bytes, int]:
            """Returns the end of a log with secrets masked, and the number of bytes omitted."""
            data, omitted = outputs.read_log(path, bytes_max)
            return mask(data.decode(errors="surrogateescape")).encode(errors="surrogateescape"), omitted

        paths = {name: self.runtime.log_path(replica_id, name) for name in names}
        if not await asyncio.to_thread(lambda: any(map(Path.exists, paths.values()))):
            return  # the replica never started, or an earlier removal saved the logs and then failed
        request = pb.SaveStepLogsRequest(replica_id=replica_id)
        for name, path in paths.items():
            data, omitted = await asyncio.to_thread(read, path, 2 * tail_bytes)  # a secret may span the cut
            tail = outputs.tail_of(data, tail_bytes)
            url = step_jobs.log_key(step, name) if step.bucket and data else ""
            request.logs.add(container=name, tail=tail, omitted_bytes=omitted + len(data) - len(tail), url=url)
        await _retried(lambda: self.call("SaveStepLogs", request))
        if not any(saved.url for saved in request.logs):
            return
        try:
            async with self._log_uploads:
                for saved in [entry for entry in request.logs if entry.url]:
                    data, _ = await asyncio.to_thread(read, paths[saved.container], outputs.LOG_BYTES_MAX)
                    await self._upload(replica_id, step, "", {saved.url: data}, None)
        except BaseException:
            for saved in request.logs:
                saved.url = ""
            with contextlib.suppress(CloudlessError):
                await self.call("SaveStepLogs", request)
            raise


def _require_input(directory: Path) -> None:
    """Raises InvalidArgument if the step ended before its input file was written."""
    if not os.path.lexists(directory / INPUT):
        what = f"the program ended before it had its input; with {step_jobs.EARLY_VARIABLE} it must wait for that file"
        raise InvalidArgument(what, reason="InputNotRead")


def _sandbox(of: Assignment) -> Sandbox:
    return Sandbox(of.replica_id, of.namespace, of.workload, of.generation, of.spec)


async def _retried[T](
    work: Callable[[], Awaitable[T]], *, tries: int = 0, final: tuple[type[CloudlessError], ...] | None = None
) -> T:
    """Retries after a retryable error, or, if `final` is given, after any error not in it. `tries` 0: no limit."""
    backoff = Backoff(first_s=0.5, max_s=RETRY_S_MAX)
    while True:
        try:
            return await work()
        except CloudlessError as error:
            tries -= 1
            passing = not isinstance(error, final) if final else error.retryable or isinstance(error, DeadlineExceeded)
            if not passing or tries == 0:
                raise
        await asyncio.sleep(backoff.fail())
