"""Runs one side of a round on one connection, as a process of its own. See `snapshots.worker`."""

import contextlib
import fcntl
import os
import socket
from pathlib import Path
from typing import Any

from cloudless.agent.snapshots import process
from cloudless.agent.snapshots.freezer import PAUSE_MS_MAX, Freezer
from cloudless.agent.snapshots.integrity import checksums
from cloudless.agent.snapshots.integrity.inspection import Inspector
from cloudless.agent.snapshots.integrity.scrub import Received, Scrub
from cloudless.agent.snapshots.listing import Listing
from cloudless.agent.snapshots.sync import index, link, state
from cloudless.agent.snapshots.sync.extents import EarlierClones
from cloudless.agent.snapshots.sync.journal import Journal
from cloudless.agent.snapshots.sync.receiver import Receiver
from cloudless.agent.snapshots.sync.sender import Sender
from cloudless.agent.snapshots.tree import Tree
from cloudless.backups.repository.progress import Progress
from cloudless.core.storage.volume_tasks import SendTask


def run(job: dict[str, Any], progress: Progress) -> None:
    """Sends, receives or verifies a round, as the job specifies. Raises CloudlessError, OSError."""
    mount = Path(job["mount"])
    top = process.open_mount(mount)
    if "send" in job:
        agent = socket.socket(fileno=job["clones"])
        with contextlib.closing(link.dial(socket.socket(fileno=job["relay"]), direct=job["direct"])) as connection:
            send(connection, top, mount.parent, SendTask(**job["send"]), progress, clones=agent)
        return
    fcntl.flock(top, fcntl.LOCK_EX)  # an earlier agent's worker may still be exiting
    journal = Journal(top, mount.parent, spare_bytes=job.get("spare_bytes", 0))
    if "relay" not in job:
        progress.begin("applying", journal.size_bytes)
        journal.settle(lambda size_bytes: setattr(progress, "done_bytes", progress.done_bytes + size_bytes))
        examine(top, mount.parent, progress, move_id=job["verify"])
        return
    relay = socket.socket(fileno=job["relay"])
    with contextlib.closing(link.accept(relay, host=job["host"], names=job["names"])) as connection:
        try:
            Receiver(connection, journal, top, mount.parent, round=job["round"], growth_bytes=job["growth"]).run()
        finally:
            progress.transferred_bytes = connection.received_bytes


def examine(top: int, volume: Path, progress: Progress, *, move_id: int) -> None:
    """Reads a move's copy back, or without a move prepares a standby's promotion."""
    with checksums.opened(volume) as known, contextlib.closing(Tree(top)) as tree:
        scrub = Scrub(known, tree, progress, Received(*state.received(volume)))
        if move_id:
            scrub.verify(move_id)
        elif state.read(volume).whole:
            scrub.promote()


def send(
    connection: link.Link, top: int, volume: Path, task: SendTask, progress: Progress, *, clones: socket.socket
) -> None:
    """Sends one round over the connection. The socket `clones` has the last round's clones, and gets this one's."""
    usage, pause_ms_max = os.fstatvfs(top), 0 if task.stopped else task.max_pause_ms or PAUSE_MS_MAX
    progress.message = "" if connection.direct else "through a coordinator, because the nodes have no direct path"
    with (
        contextlib.closing(EarlierClones(top, clones)) as earlier,
        index.opened(volume, task.to_uid, used_bytes=(usage.f_blocks - usage.f_bfree) * usage.f_frsize) as known,
        checksums.opened(volume) as recorded,
        contextlib.closing(Freezer(top, pause_ms_max=pause_ms_max)) as freezer,
        contextlib.closing(Tree(top)) as tree,
        contextlib.closing(Listing(tree, watch=not task.stopped)) as listing,
    ):
        try:
            Sender(
                connection, known, listing, Inspector(recorded, tree), earlier, freezer, volume, task, progress
            ).run()
        finally:
            progress.pause_ms = freezer.longest_pause_ms


if __name__ == "__main__":
    process.main(run)
