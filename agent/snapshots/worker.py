"""The process that runs one snapshot task, so that hashing and a stalled disk never delay the agent.

The job holds keys, so it arrives as JSON on the first line of the input. It writes a line of `Progress` every second,
and at the end. It ends at once when its input closes, so it never outlives the agent.
"""

from __future__ import annotations

import contextlib
import dataclasses
import errno
import fcntl
import json
import os
import resource
import sys
import threading
import time
from pathlib import Path
from typing import Any, Final

from cloudless.agent.snapshots import freeze_guard
from cloudless.agent.snapshots.capture import capture
from cloudless.agent.snapshots.restore import restore
from cloudless.errors import CloudlessError
from cloudless.repository.progress import Progress
from cloudless.repository.prune import prune
from cloudless.repository.repository import Reference, Repository
from cloudless.repository.retries import RetryingObjects
from cloudless.s3.endpoint import S3Directory, S3Location

PAUSE_MS_MAX: Final = 10_000  # the default, if the task sets no limit
_REPORT_INTERVAL_S: Final = 1.0
_DESCRIPTORS: Final = 16384


def run(job: dict[str, Any], progress: Progress) -> None:
    """Raises CloudlessError, OSError."""
    objects = RetryingObjects(
        S3Directory(S3Location(**job["location"])), progress, reading=job["task"]["restore"] is not None
    )
    repository, task = Repository(objects, bytes.fromhex(job["key"])), job["task"]
    if (pruning := task["prune"]) is not None:
        progress.begin("pruning")
        keep = [Reference(**snapshot) for snapshot in pruning["keep"]]
        progress.size_bytes = prune(repository, horizon=pruning["horizon"], keep=keep)
        return
    mount = Path(job["mount"])
    top = os.open(mount, os.O_RDONLY | os.O_DIRECTORY)
    if not freeze_guard.is_mount_root(top):
        raise OSError(errno.ENODEV, "its file system is not mounted")
    fcntl.flock(top, fcntl.LOCK_EX)  # the guard shares it; an earlier agent's worker may still be exiting
    if (taking := task["capture"]) is None:
        restore(repository, top, mount.parent, snapshot=Reference(**task["restore"]["snapshot"]), progress=progress)
        return
    progress.root = capture(
        repository,
        top,
        mount.parent,
        snapshot_id=taking["snapshot_id"],
        parent=Reference(**taking["parent"]) if taking["parent"] else None,
        pause_ms_max=taking["max_pause_ms"] or PAUSE_MS_MAX,
        stopped=taking["stopped"],
        ahead=taking["ahead"],
        progress=progress,
    ).root


def explain(error: CloudlessError | OSError) -> tuple[str, str]:
    """A reason and a message."""
    if isinstance(error, CloudlessError):
        return error.reason, str(error)
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return "VolumeFull", "the volume, or the node's disk, has no space for the snapshot's files"
    return "VolumeUnavailable", f"cannot use the volume: {error.strerror or error}"


def main() -> None:
    job, progress, writing = json.loads(sys.stdin.buffer.readline()), Progress(), threading.Lock()

    def report() -> None:
        sys.stdout.write(json.dumps(dataclasses.asdict(progress)) + "\n")
        sys.stdout.flush()

    def follow_agent() -> None:
        os.read(0, 1)
        os._exit(1)

    def keep_reporting() -> None:
        with contextlib.suppress(BrokenPipeError):
            while True:
                time.sleep(_REPORT_INTERVAL_S)
                with writing:
                    report()

    for target in (follow_agent, keep_reporting):
        threading.Thread(target=target, daemon=True).start()
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, _DESCRIPTORS)), hard))
    try:
        run(job, progress)
    except (CloudlessError, OSError) as error:
        progress.reason, progress.message = explain(error)
    with writing:
        report()
        os._exit(1 if progress.reason else 0)  # without waiting for transfers that are still being retried


if __name__ == "__main__":
    main()
