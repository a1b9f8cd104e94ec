"""Runs one snapshot task in a process of its own, so that hashing and a stalled disk never delay the agent."""

import contextlib
import dataclasses
import fcntl
import random
import time
from pathlib import Path
from typing import Any, Final

import msgspec

from cloudless.agent.snapshots import process
from cloudless.agent.snapshots.capture import capture
from cloudless.agent.snapshots.check import check
from cloudless.agent.snapshots.freezer import PAUSE_MS_MAX
from cloudless.agent.snapshots.integrity import checksums, lost_files, repair
from cloudless.agent.snapshots.integrity.scrub import Received, Scrub
from cloudless.agent.snapshots.restore import restore
from cloudless.agent.snapshots.sync import state
from cloudless.agent.snapshots.tree import Tree
from cloudless.backups.repository.about import About
from cloudless.backups.repository.copying import copy_snapshot
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.prune import prune
from cloudless.backups.repository.repository import ROOTS, Reference, Repository
from cloudless.backups.repository.retries import PATIENCE_S, RetryingObjects
from cloudless.core.storage.volume_damage import ScrubAction
from cloudless.core.storage.volume_tasks import CheckScope
from cloudless.s3 import probe
from cloudless.s3.endpoint import S3Location
from cloudless.s3.versions import open_directory

SLICE_S: Final = 10.0  # of a scrub, for which a standby takes no round
_FALLBACK_S: Final = 15.0  # for which a capture retries a request if another repository can take the snapshot
_PROBE_S: Final = 3.0  # for which an upload retries its first request, so that an outage is reported early


def run(job: dict[str, Any], progress: Progress) -> None:
    """Runs the job's capture, upload, restore, check, prune or scrub. Raises CloudlessError, OSError."""
    if not job["location"]:
        _scrub(job, None, progress)
        return
    reading = bool(job["task"]["restore"] or job["task"]["check"] or job["task"]["scrub"])
    directory = open_directory(S3Location(**job["location"]))
    task, about = job["task"], msgspec.json.decode(job["about"], type=About) if job["about"] else None
    patience_s = _FALLBACK_S if task["capture"] and task["capture"]["has_fallback"] else PATIENCE_S
    objects = RetryingObjects(directory, progress, reading=reading, patience_s=patience_s)
    repository = Repository(objects, bytes.fromhex(job["key"]))
    if task["upload"] is not None:
        RetryingObjects(directory, progress, patience_s=_PROBE_S).sizes(ROOTS)
        _upload(job["source"], repository, task["upload"], about, progress)
        return
    if (pruning := task["prune"]) is not None:
        progress.begin("pruning")
        keep = [Reference(**snapshot) for snapshot in pruning["keep"]]
        progress.size_bytes = prune(repository, horizon=pruning["horizon"], keep=keep)
        progress.message = probe.missing_rule_above(directory)
        return
    if task["scrub"] is not None:
        _scrub(job, repository, progress)
        return
    mount = Path(job["mount"])
    top = process.open_mount(mount)
    if task["check"] is not None:
        run_check(repository, top, mount.parent, task, progress)
        return
    fcntl.flock(top, fcntl.LOCK_EX)  # the guard shares it; an earlier agent's worker may still be exiting
    if (taking := task["capture"]) is None:
        snapshot, partial = Reference(**task["restore"]["snapshot"]), task["restore"]["partial"]
        restore(repository, top, mount.parent, snapshot=snapshot, progress=progress, partial=partial)
        checksums.discard(mount.parent)  # of what the copy held before
        with checksums.opened(mount.parent) as known, contextlib.closing(Tree(top)) as tree:
            Scrub(known, tree, Progress(), settled_ns=0).run(-1)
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
        about=about,
        progress=progress,
    ).root


def _upload(
    source: dict[str, Any], target: Repository, task: dict[str, Any], about: About | None, progress: Progress
) -> None:
    """Copies a snapshot from the fabric's object store to its destination."""
    progress.begin("uploading")
    objects = RetryingObjects(open_directory(S3Location(**source["location"])), Progress(), reading=True)
    progress.root = copy_snapshot(
        Repository(objects, bytes.fromhex(source["key"])),
        target,
        Reference(**task["snapshot"]),
        parent=Reference(**task["parent"]) if task["parent"] else None,
        source_parent=Reference(**task["source_parent"]) if task["source_parent"] else None,
        about=about,
    ).root


def run_check(repository: Repository, top: int, work: Path, task: dict[str, Any], progress: Progress) -> None:
    """Runs the task's restore check, at low priority and with rests unless it is urgent."""
    scope, since_s = task["scope"] or dataclasses.asdict(CheckScope(urgent=True)), time.monotonic()

    def rest() -> None:
        """Sleeps as long as the work took, unless the check is urgent, to leave the link free for half of the time."""
        nonlocal since_s
        time.sleep(0 if scope["urgent"] else min(SLICE_S, time.monotonic() - since_s))
        since_s = time.monotonic()

    if not scope["urgent"]:
        process.yield_to_others()
    check(
        repository,
        top,
        work,
        snapshot=Reference(**task["check"]["snapshot"]),
        older=[Reference(**snapshot) for snapshot in scope["older"]],
        part=(scope["part"], max(1, scope["parts"])),
        rng=random.SystemRandom(),
        progress=progress,
        rest=rest,
    )


def _scrub(job: dict[str, Any], repository: Repository | None, progress: Progress) -> None:
    """Runs one slice of a scrub, or a repair or acceptance. Sets `progress.root` unless another slice must follow."""
    task, mount = job["task"]["scrub"], Path(job["mount"])
    top, until_s = process.open_mount(mount), time.monotonic() + SLICE_S
    if task["standby"]:
        fcntl.flock(top, fcntl.LOCK_EX)  # an earlier agent's worker may still be exiting
    with checksums.opened(mount.parent) as known, contextlib.closing(Tree(top)) as tree:
        if repository is not None:
            progress.begin("repairing")
            lost_files.bring_back(known, tree, repository, Reference(**task["snapshot"]))
            repair.repair(known, tree, repair.from_snapshot(repository, Reference(**task["snapshot"])))
        elif task["action"] == ScrubAction.ACCEPT:
            repair.accept(known, tree)
        else:
            if not task["urgent"]:
                process.yield_to_others()
            scrub = Scrub(known, tree, progress, Received(*state.received(mount.parent)) if task["standby"] else None)
            if not scrub.run(task["id"], is_over=lambda: time.monotonic() >= until_s):
                return
    progress.root = "finished"


if __name__ == "__main__":
    process.main(run)
