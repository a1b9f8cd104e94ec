"""Rounds between real volumes. Both sides run in this process, so that a test can stop either at any point."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import socket
import struct
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from cloudless.agent.snapshots.sync import state, wire, worker
from cloudless.agent.snapshots.sync.journal import Journal
from cloudless.agent.snapshots.sync.link import Link
from cloudless.agent.snapshots.sync.receiver import Receiver
from cloudless.agent.snapshots.sync.rounds import _clones_of
from cloudless.agent.volumes.disk import filesystems
from cloudless.agent.volumes.disk.images import IMAGE
from cloudless.agent.volumes.store import VolumeStore
from cloudless.backups.repository.progress import Progress
from cloudless.core.storage.volume_tasks import SendTask
from cloudless.errors import Unavailable
from cloudless.host.files import opened
from cloudless.testing.storage.snapshot_volumes import MIB, described, new_volume

SHUT_DOWN, WITHOUT_FLUSH = 0x8004_587D, struct.pack("I", 2)


class BreakingLink(Link):
    bytes_max = 2**63

    def send(self, frame: wire.Frame) -> None:
        if self.sent_bytes + len(frame.body) > self.bytes_max:
            self.close()
        super().send(frame)


class Pair:
    """`progress` is the source's, in the last round."""

    def __init__(self, store: VolumeStore, source_bytes: int = 96 * MIB, target_bytes: int = 96 * MIB) -> None:
        self.store, self.rounds, self.spare_bytes = store, 0, 2**40
        self.source, self.target = new_volume(store, "source", source_bytes), new_volume(store, "target", target_bytes)

    def round(self, *, break_after: int = 2**63, watch: Callable[..., None] | None = None, **task: Any) -> int:
        """Returns the bytes sent. `watch` is the target's profile function."""
        self.rounds, self.progress = self.rounds + 1, Progress()
        near, far = socket.socketpair()
        sending = BreakingLink(near)
        sending.bytes_max = break_after
        with ThreadPoolExecutor(1) as pool, opened(self.source.parent, os.O_DIRECTORY) as top:
            receiving = pool.submit(self._receive, far, watch)
            try:
                with near:
                    asked = SendTask(self.rounds, "node", "target", max_pause_ms=120_000, **task)
                    with _clones_of(self.source.parent) as clones:
                        worker.send(sending, top, self.source.parent.parent, asked, self.progress, clones=clones)
            except Unavailable:
                receiving.result()
                raise
            receiving.result()
        return sending.sent_bytes

    def _receive(self, far: socket.socket, watch: Callable[..., None] | None) -> None:
        with far, self._journal() as (journal, top):
            sys.setprofile(watch)
            try:
                Receiver(Link(far), journal, top, self.target.parent.parent, round=self.rounds, growth_bytes=0).run()
            finally:
                sys.setprofile(None)

    @contextlib.contextmanager
    def _journal(self) -> Iterator[tuple[Journal, int]]:
        with opened(self.target.parent, os.O_DIRECTORY) as top:
            yield Journal(top, self.target.parent.parent, spare_bytes=self.spare_bytes), top

    def promote(self) -> state.CopyState:
        with self._journal() as (journal, _):
            journal.settle()
            return state.read(self.target.parent.parent)

    def examine(self, *, move_id: int = 0) -> None:
        """Reads the copy back for a move, or prepares its promotion."""
        with opened(self.target.parent, os.O_DIRECTORY) as top:
            worker.examine(top, self.target.parent.parent, Progress(), move_id=move_id)

    def cut_power(self) -> None:
        """The copy's file system loses what it has not synced."""
        with opened(self.target.parent, os.O_DIRECTORY) as top:
            fcntl.ioctl(top, SHUT_DOWN, WITHOUT_FLUSH)
        filesystems.unmount(self.target.parent)
        # A mount namespace that another test has just made can keep the dead file system alive on its loop device.
        image = self.target.parent.parent / IMAGE
        if subprocess.check_output(["losetup", "--associated", image]):
            subprocess.run(["cp", "--sparse=never", image, f"{image}.new"], check=True)
            os.replace(f"{image}.new", image)
        asyncio.run(self.store.scan())

    def assert_equal(self) -> None:
        assert described(self.target) == described(self.source)
