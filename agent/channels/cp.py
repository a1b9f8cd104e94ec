"""Copies files into and out of a container or a persistent volume over a channel.

A separate process (`copier`) does the copying with only the container's privileges. This module connects its streams to
the channel. Each side waits until the other has consumed the previous data, so memory use does not depend on the size
of the copy.
"""

import asyncio
import contextlib
import json
import sys
from collections.abc import AsyncIterator, Callable, Collection
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, Final

import structlog

from cloudless.agent.channels.frames import Stream, Window, receive, send, until_disconnected
from cloudless.agent.copier import Plan
from cloudless.agent.runtime.process.processes import Process
from cloudless.agent.runtime.process.records import start_time
from cloudless.agent.runtime_api import FileAccess, Runtime
from cloudless.agent.volumes import copy_from
from cloudless.aio.flow import Receipts
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import session_pb2 as pb
from cloudless.archive.tarstream import BadArchive
from cloudless.archive.unpacking import Owners
from cloudless.errors import FailedPrecondition, Internal, InvalidArgument, from_code
from cloudless.resources.volume.differences import REPORTED_MAX

log = structlog.get_logger(__name__)

_FRAME_BYTES: Final = 256 * 1024
_REPORT_BYTES_MAX: Final = 64 * 1024
_END_TIMEOUT_S: Final = 10.0
_STOP_TIMEOUT_S: Final = 5.0
_WITH_CONTAINER_S: Final = 1.0
KILLED: Final = "CopyKilled"
_PATH_MAX: Final = 4096
_COMPARED_MAX: Final = 4096
_FILE_CAPABILITIES: Final = (0, 1, 3, 4)  # CHOWN, DAC_OVERRIDE, FOWNER, FSETID
_XATTR_CAPABILITIES: Final = (21, 31)  # SYS_ADMIN for trusted.overlay.*, SETFCAP for security.capability

OpenVolume = Callable[[pb.CopyOpen], contextlib.AbstractAsyncContextManager[Path]]
"""The directory of the volume, available during this copy. Raises FailedPrecondition."""


async def copy(runtime: Runtime, asked: pb.CopyOpen, container: str, stream: Stream) -> None:
    """Sends `ready`, transfers the archive, and sends the report. Raises the copier's error, FailedPrecondition
    (`ContainerNotRunning`) if the container is not running or exits meanwhile, and the channel's errors."""
    check_path(asked.path)
    access = await runtime.files(asked.replica_id, container)
    async with contextlib.AsyncExitStack() as stack:
        ended = asyncio.Event()
        if access.pid:
            await stack.enter_async_context(_watched(access.pid, ended))
            if await runtime.files(asked.replica_id, container) != access:
                raise _not_running_error(asked.replica_id, container)
        process = await _start(_plan(access, asked))
        stack.push_async_callback(_stop_copier, process)
        await _until_opened(process)
        if ended.is_set():  # an exited container's pid may have been reused
            raise _not_running_error(asked.replica_id, container)
        log.info("copy.started", replica=asked.replica_id, container=container, upload=asked.upload)
        work = _upload(process, stream) if asked.upload else _download(process, stream)
        moving, over = asyncio.ensure_future(work), asyncio.ensure_future(ended.wait())
        try:
            await asyncio.wait((moving, over), return_when=asyncio.FIRST_COMPLETED)
            if not moving.done():
                raise _not_running_error(asked.replica_id, container)
            try:
                await send_report(stream, moving.result())
            except FailedPrecondition as error:
                if error.reason != KILLED:
                    raise
                await asyncio.wait((over,), timeout=_WITH_CONTAINER_S)  # the container's exit also kills the copier
                if ended.is_set():
                    raise _not_running_error(asked.replica_id, container) from None
                raise
        finally:
            await cancel_all([moving, over])
    log.info("copy.ended", replica=asked.replica_id, container=container)


async def copy_volume(open_volume: OpenVolume, asked: pb.CopyOpen, stream: Stream) -> None:
    """Copies like `copy`, but to or from a volume, whether or not a replica uses it. The copier is root with the
    file-related capabilities, and resolves every path within the volume. An upload is on the disk when its report is
    sent."""
    check_path(asked.path)
    async with open_volume(asked) as root:
        if asked.HasField("compare"):
            await _send_comparison(root, asked.compare, stream)
            return
        log.info("copy.started", volume=asked.volume, uid=asked.volume_uid, upload=asked.upload)
        await send_report(stream, await run_as_root(root, asked, stream))
        log.info("copy.ended", volume=asked.volume)


async def _send_comparison(root: Path, asked: pb.FileComparison, stream: Stream) -> None:
    """Compares the volume's files with the requested digests, and sends the report."""
    check_paths(asked.digests)
    check_paths(asked.deleted)
    try:
        report = await asyncio.to_thread(_compared, root, asked)
    except BadArchive as error:
        raise InvalidArgument(str(error), reason="BadPath") from None
    except OSError as error:
        raise FailedPrecondition(f"cannot read the volume: {error.strerror}", reason="CannotRead") from None
    await send_report(stream, pb.CopyReport(compared=report))


def _compared(root: Path, asked: pb.FileComparison) -> pb.ComparedFiles:
    """Compares the volume's files with the client's digests, and returns which would be replaced or kept."""
    digests, known = dict(asked.digests), copy_from.Source(frozenset(asked.deleted), asked.whole, dict(asked.texts))
    verdicts = copy_from.compare(root, digests, workload=asked.workload, known=known)
    replaced, kept = (
        sorted(name for name, verdict in verdicts.items() if verdict in wanted)
        for wanted in ((copy_from.Verdict.REPLACE, copy_from.Verdict.MERGE), (copy_from.Verdict.KEEP,))
    )
    new, left = copy_from.news(root, kept, digests, workload=asked.workload, known=known)
    return pb.ComparedFiles(
        replaced=replaced, kept=kept, newly_kept=new, newly_left=left[:REPORTED_MAX], knows_news=True
    )


async def run_as_root(root: Path, asked: pb.CopyOpen, stream: Stream, **options: Any) -> pb.CopyReport:
    """Transfers an archive from or to a directory. `options` are fields of `Plan`. The caller sends the report."""
    capabilities = _FILE_CAPABILITIES + (_XATTR_CAPABILITIES if asked.keep_owners else ())
    access = FileAccess(root=str(root), uid=0, capabilities=capabilities)
    owners = Owners.ARCHIVE if asked.keep_owners else Owners.DIRECTORY
    plan = replace(_plan(access, asked), owners=owners.value, durable=True, exact=asked.keep_owners, **options)
    process = await _start(plan)
    try:
        await _until_opened(process)
        return await (_upload(process, stream) if asked.upload else _download(process, stream))
    finally:
        await _stop_copier(process)


async def send_output(module: str, job: bytes, stream: Stream) -> None:
    """Runs a program that reads `job`, and then writes data and a report like the copier in a download."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-I", "-m", module, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True
    )
    assert process.stdin
    try:
        process.stdin.write(job)
        process.stdin.close()
        await _download(process, stream)
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.communicate()  # `wait` would not return while the pipe has unread data


def check_paths(paths: Collection[str]) -> None:
    """Raises InvalidArgument if there are too many paths, or one is empty, too long or contains NUL."""
    if len(paths) > _COMPARED_MAX:
        raise InvalidArgument(f"at most {_COMPARED_MAX} files can be compared", reason="TooManyFiles")
    for path in paths:
        check_path(path)


def check_path(path: str) -> None:
    """Raises InvalidArgument if the path is empty, too long or contains NUL."""
    if not path or len(path) > _PATH_MAX or "\0" in path:
        raise InvalidArgument("a path is required", reason="BadPath")


def _plan(access: FileAccess, asked: pb.CopyOpen) -> Plan:
    return Plan(**asdict(access), path=asked.path, upload=asked.upload, contents=asked.contents)


@contextlib.asynccontextmanager
async def _watched(pid: int, ended: asyncio.Event) -> AsyncIterator[None]:
    """Sets `ended` when the process exits."""
    process = Process(pid, start_time(pid))

    async def watch() -> None:
        """Waits for the process to end, and then sets the `ended` event."""
        await process.ended()
        ended.set()

    watching = asyncio.create_task(watch())
    try:
        yield
    finally:
        await cancel_all([watching])


async def _start(plan: Plan) -> asyncio.subprocess.Process:
    """Starts the copier subprocess for the plan, with its standard streams piped."""
    return await asyncio.create_subprocess_exec(
        sys.executable,
        "-I",
        "-m",
        "cloudless.agent.copier",
        json.dumps(asdict(plan)),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env={"PYTHONDONTWRITEBYTECODE": "1"},
        cwd="/",
        start_new_session=True,
        limit=_FRAME_BYTES,
    )


async def _stop_copier(process: asyncio.subprocess.Process) -> None:
    """Stops the copier, allowing it a moment to remove partial files."""
    assert process.stdin
    process.stdin.close()
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            process.terminate()
        try:
            async with asyncio.timeout(_STOP_TIMEOUT_S):
                await process.wait()
        except TimeoutError:
            process.kill()
    await process.wait()


async def _until_opened(process: asyncio.subprocess.Process) -> None:
    """Waits until the copier reports `opened`, and then tells it to go on. Raises the copier's error."""
    assert process.stderr
    assert process.stdin
    first = await process.stderr.readline()
    if first != b"opened\n":
        _parse_report(first)  # raises the copier's error
        raise _failure(first)
    process.stdin.write(b"g")
    await process.stdin.drain()


async def _upload(process: asyncio.subprocess.Process, stream: Stream) -> pb.CopyReport:
    """Signals readiness, feeds the channel's archive to the copier, and returns its report."""
    assert process.stdin
    await send(stream, pb.ChannelRequest(ready=pb.ChannelReady()))
    report = asyncio.ensure_future(_report(process))
    taking = asyncio.ensure_future(_to_copier(process.stdin, stream))
    try:
        await asyncio.wait((report, taking), return_when=asyncio.FIRST_COMPLETED)
        if not report.done():
            taking.result()
        return await report
    finally:
        await cancel_all([report, taking])


async def _to_copier(stdin: asyncio.StreamWriter, stream: Stream) -> None:
    """Writes the archive from the stream to the copier's stdin, and acknowledges the received bytes."""
    receipts = Receipts()
    while True:
        message = await receive(stream)
        match message.WhichOneof("frame"):
            case "data":
                stdin.write(message.data)
                with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # the copier's report gives the cause
                    await stdin.drain()
                if total := receipts.add(len(message.data)):
                    await send(stream, pb.ChannelRequest(received_bytes=total))
            case "data_end":
                stdin.close()
                return
            case _:
                raise InvalidArgument("unexpected frame: expected archive data", reason="UnexpectedFrame")


async def _download(process: asyncio.subprocess.Process, stream: Stream) -> pb.CopyReport:
    """Streams the copier's archive to the channel, and returns its report."""
    window = Window()
    await until_disconnected(_from_copier(process, stream, window), stream, window)
    report = await _report(process)  # raises first, so that an incomplete archive gets no `data_end`
    await send(stream, pb.ChannelRequest(data_end=True))
    return report


async def _from_copier(process: asyncio.subprocess.Process, stream: Stream, window: Window) -> None:
    """Sends `ready`, and then the copier's output as the window allows."""
    assert process.stdout
    await send(stream, pb.ChannelRequest(ready=pb.ChannelReady()))
    while data := await process.stdout.read(_FRAME_BYTES):
        await window.take(len(data))
        await send(stream, pb.ChannelRequest(data=data))


async def _report(process: asyncio.subprocess.Process) -> pb.CopyReport:
    """Waits for the copier's final report. Raises the reported error, or Internal if there is no report."""
    assert process.stderr
    stderr = b""
    while data := await process.stderr.read(_REPORT_BYTES_MAX):
        stderr = (stderr + data)[-_REPORT_BYTES_MAX:]
    async with asyncio.timeout(_END_TIMEOUT_S):
        await process.wait()
    return _parse_report(stderr, code=process.returncode)


def _parse_report(stderr: bytes, *, code: int | None = None) -> pb.CopyReport:
    """Returns the copy report in the last line of stderr, or raises the failure that stderr shows."""
    try:
        values: dict[str, Any] = json.loads(stderr.splitlines()[-1])
        if values.get("error"):
            raise from_code(
                values["error"], values["message"], reason=values["reason"], remedy=values.get("remedy", "")
            )
        return pb.CopyReport(
            files=values["files"],
            bytes=values["bytes"],
            left_out=values["left_out"],
            left_out_count=values["left_out_count"],
        )
    except ValueError, LookupError, TypeError:
        raise _failure(stderr, code=code) from None


async def send_report(stream: Stream, report: pb.CopyReport) -> None:
    await send(stream, pb.ChannelRequest(copied=report))


def _failure(stderr: bytes, *, code: int | None = None) -> Internal | FailedPrecondition:
    """Returns the error for a copier that was killed or exited without a valid report."""
    if code == -9:
        return FailedPrecondition(
            "the copy was killed",
            reason=KILLED,
            remedy="its memory counts against the container's limit: check whether the container is at that limit",
        )
    text = stderr.decode(errors="replace").strip()[-500:]
    return Internal(f"the copy failed{f': {text}' if text else ''}")


def _not_running_error(replica_id: str, container: str) -> FailedPrecondition:
    return FailedPrecondition(f"container {container} of {replica_id} is not running", reason="ContainerNotRunning")
