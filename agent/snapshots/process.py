"""Runs the task of a worker process, and reports its progress.

The job holds keys, so it arrives as JSON on the first line of the input. It writes a line of `Progress` every second,
and at the end. It ends at once when its input closes, so it never outlives the agent.
"""

import contextlib
import dataclasses
import errno
import gc
import json
import os
import resource
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from cloudless.agent.snapshots import freeze_guard
from cloudless.agent.volumes import plain
from cloudless.backups.repository.progress import Progress
from cloudless.errors import CloudlessError
from cloudless.host import linux

_REPORT_INTERVAL_S: Final = 1.0
_LOWEST_BEST_EFFORT: Final = 2 << 13 | 7  # the idle class would never end on a busy disk
_DESCRIPTORS: Final = 16384


def open_mount(mount: Path) -> int:
    """Opens the root of a volume's file system, and returns the descriptor. Raises OSError, also if it is not
    mounted."""
    top = os.open(mount, os.O_RDONLY | os.O_DIRECTORY)
    if not (plain.is_plain(mount) or freeze_guard.is_mount_root(top)):
        raise OSError(errno.ENODEV, "its file system is not mounted")
    return top


def yield_to_others() -> None:
    """Gives this thread, and those that it starts, the lowest priority for the CPU and the disk."""
    with contextlib.suppress(OSError):
        os.nice(19)
        linux.set_io_priority(0, _LOWEST_BEST_EFFORT)


def explain(error: CloudlessError | OSError) -> tuple[str, str]:
    """Returns the reason and the message to report for an error."""
    if isinstance(error, CloudlessError):
        return error.reason, str(error)
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return "VolumeFull", "the volume, or the node's disk, has no space for the files"
    return "VolumeUnavailable", f"cannot use the volume: {error.strerror or error}"


def main(run: Callable[[dict[str, object], Progress], None]) -> None:
    """Runs the job from stdin, reports progress on stdout, and exits the process with 0 or 1."""
    gc.set_threshold(100_000, 100, 100)  # a listing has millions of objects, and collecting often doubles its time
    job, progress, writing = json.loads(sys.stdin.buffer.readline()), Progress(), threading.Lock()

    def report() -> None:
        sys.stdout.write(json.dumps(dataclasses.asdict(progress)) + "\n")
        sys.stdout.flush()

    def follow_agent() -> None:
        """Exits the process once the agent closes its input."""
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
