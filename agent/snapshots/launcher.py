"""Starts a worker process for one task, and follows its progress."""

import asyncio
import contextlib
import dataclasses
import json
import socket
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from cloudless.agent.snapshots import freezer
from cloudless.backups.repository.progress import Progress
from cloudless.core.storage.volume_tasks import VolumeTask
from cloudless.errors import FailedPrecondition
from cloudless.s3.endpoint import S3Location

INTERRUPTED: Final = "SnapshotInterrupted"


async def run_worker(
    task: VolumeTask,
    location: S3Location | None,
    key: bytes,
    mount: Path | None,
    progress: Progress,
    *,
    about: str = "",
    source: tuple[S3Location, bytes] | None = None,
) -> None:
    """Runs the task in a worker process until it ends, and updates `progress` from its reports. `source`: the location
    and key of the repository that an upload reads."""
    job = {"task": dataclasses.asdict(task), "location": location and dataclasses.asdict(location), "key": key.hex()}
    if source is not None:
        job["source"] = {"location": dataclasses.asdict(source[0]), "key": source[1].hex()}
    await run_process("cloudless.agent.snapshots.worker", job | {"about": about}, mount, progress)


async def capture_directory(
    task: VolumeTask, location: S3Location, key: bytes, data: Path, work: Path, progress: Progress, *, about: str
) -> None:
    """Runs the worker for a directory or share. It passes no `mount`: such a file system must never be frozen or
    thawed."""
    job = {"task": dataclasses.asdict(task), "location": dataclasses.asdict(location), "key": key.hex(), "about": about}
    await run_process(
        "cloudless.agent.snapshots.directories", job | {"data": str(data), "work": str(work)}, None, progress
    )


async def run_process(
    module: str,
    job: Mapping[str, object],
    mount: Path | None,
    progress: Progress,
    *,
    passed: Sequence[socket.socket] = (),
) -> None:
    """Runs a worker process with the job, and copies its reports into `progress`. `mount`: the mount point of the
    task's volume. On any exit, the worker has ended and the volume is thawed. Raises FailedPrecondition with the
    worker's reason, and OSError."""
    pipe, descriptors = asyncio.subprocess.PIPE, [link.fileno() for link in passed]
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-I", "-m", module, stdin=pipe, stdout=pipe, pass_fds=descriptors, start_new_session=True
    )
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        process.stdin.write(json.dumps({**job, "mount": str(mount or "")}).encode() + b"\n")
        while (line := await process.stdout.readline()).endswith(b"\n"):
            for name, value in json.loads(line).items():
                setattr(progress, name, value)
        status = await process.wait()
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
        process.stdin.close()
        await process.wait()
        if mount is not None and process.returncode != 0:
            with contextlib.suppress(OSError):
                await asyncio.to_thread(freezer.thaw, mount)
    if progress.reason:
        raise FailedPrecondition(progress.message, reason=progress.reason)
    if status != 0:
        cause = f"was killed by signal {-status}" if status < 0 else f"exited with status {status}"
        raise FailedPrecondition(f"the snapshot process {cause}", reason=INTERRUPTED, remedy="see the agent's log")
