"""The process that runs one snapshot task, so that hashing and a stalled disk never delay the agent."""

from __future__ import annotations

import fcntl
import random
from pathlib import Path
from typing import Any

import msgspec

from cloudless.agent.snapshots import process
from cloudless.agent.snapshots.capture import capture
from cloudless.agent.snapshots.check import check
from cloudless.agent.snapshots.freezer import PAUSE_MS_MAX
from cloudless.agent.snapshots.restore import restore
from cloudless.backups.repository.about import About
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.prune import prune
from cloudless.backups.repository.repository import Reference, Repository
from cloudless.backups.repository.retries import RetryingObjects
from cloudless.s3.endpoint import S3Location
from cloudless.s3.versions import open_directory


def run(job: dict[str, Any], progress: Progress) -> None:
    """Raises CloudlessError, OSError."""
    reading = bool(job["task"]["restore"] or job["task"]["check"])
    objects = RetryingObjects(open_directory(S3Location(**job["location"])), progress, reading=reading)
    repository, task = Repository(objects, bytes.fromhex(job["key"])), job["task"]
    if (pruning := task["prune"]) is not None:
        progress.begin("pruning")
        keep = [Reference(**snapshot) for snapshot in pruning["keep"]]
        progress.size_bytes = prune(repository, horizon=pruning["horizon"], keep=keep)
        return
    mount = Path(job["mount"])
    top = process.open_mount(mount)
    if (sampled := task["check"]) is not None:
        snapshot, rng = Reference(**sampled["snapshot"]), random.SystemRandom()
        check(repository, top, mount.parent, snapshot=snapshot, rng=rng, progress=progress)
        return
    fcntl.flock(top, fcntl.LOCK_EX)  # the guard shares it; an earlier agent's worker may still be exiting
    if (taking := task["capture"]) is None:
        snapshot, partial = Reference(**task["restore"]["snapshot"]), task["restore"]["partial"]
        restore(repository, top, mount.parent, snapshot=snapshot, progress=progress, partial=partial)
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
        about=msgspec.json.decode(job["about"], type=About) if job["about"] else None,
        progress=progress,
    ).root


if __name__ == "__main__":
    process.main(run)
