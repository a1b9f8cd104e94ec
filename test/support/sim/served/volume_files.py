"""Gives each simulated volume a real directory, which snapshots, moves and standbys copy."""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from typing import Any

from cloudless.agent.channels.frames import Stream, receive, send
from cloudless.agent.core.volumes import StoredVolume
from cloudless.agent.volumes import copy_from, differences
from cloudless.api.v1 import session_pb2 as pb
from cloudless.archive.packing import Packer
from cloudless.archive.unpacking import Unpacker
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_tasks import VolumeTask
from cloudless.host.files import opened
from cloudless.resources.volume.model import PersistentVolume
from cloudless.testing.sim.agents import SimAgent
from cloudless.testing.sim.persistent.standbys import Writes
from cloudless.testing.sim.persistent.transfers import TransferChecks
from cloudless.testing.sim.world import World


class VolumeFiles(TransferChecks):
    def __init__(self, world: World, directory: Path) -> None:
        super().__init__(world)
        self._directory = directory

    def data(self, uid: str) -> Path:
        """What containers mount. The agent keeps its own files beside it."""
        path = self._directory / uid / "data"
        path.mkdir(parents=True, exist_ok=True)
        return path

    def entry(self, index: int, command: Command, before: State, state: State) -> None:
        """Only the test knows which deletions its user asked for."""
        self._deleted.update(each.status.uid for each in state.table(PersistentVolume).values() if each.deleting)
        super().entry(index, command, before, state)

    def scanned(self, volume: StoredVolume) -> StoredVolume:
        data = self._directory / volume.uid / "data"
        if not (data.parent / copy_from.LEDGER).exists():
            return volume
        unapplied, left = differences.current(data)
        return replace(volume, unapplied_files=unapplied, left_files=left)

    def look(self) -> None:
        """Its containers write only when the test tells them to."""

    def capture(self, task: VolumeTask) -> str:
        root = super().capture(task)
        self._copy(source=task.volume_uid, target=root)
        return root

    def upload(self, task: VolumeTask) -> str:
        root = super().upload(task)
        assert task.upload is not None
        self._copy(source=task.upload.snapshot.root, target=root)
        return root

    def restore(self, task: VolumeTask) -> None:
        super().restore(task)
        assert task.restore is not None
        self._copy(source=task.restore.snapshot.root, target=task.volume_uid)

    def send(self, task: VolumeTask) -> None:
        super().send(task)
        assert task.send is not None
        self._copy(source=task.volume_uid, target=f"to-{task.send.to_uid}")

    def receive(self, task: VolumeTask, files: Writes) -> None:
        super().receive(task, files)
        self._copy(source=f"to-{task.volume_uid}", target=task.volume_uid)

    def erased(self, agent: SimAgent, uid: str) -> None:
        super().erased(agent, uid)
        shutil.rmtree(self.data(uid).parent)

    def _copy(self, *, source: str, target: str) -> None:
        shutil.rmtree(self.data(target).parent)
        shutil.copytree(self.data(source).parent, self._directory / target)


async def copy_inline(root: Path, asked: pb.CopyOpen, stream: Stream, **options: Any) -> pb.CopyReport:
    """Replaces `cp.run_as_root`, whose subprocess cannot run on virtual time."""
    await send(stream, pb.ChannelRequest(ready=pb.ChannelReady()))
    with opened(root / asked.path.lstrip("/"), os.O_DIRECTORY) as directory:
        if asked.upload:
            unpacker = Unpacker(directory, **options)
            while (message := await receive(stream)).HasField("data"):
                unpacker.feed(message.data)
            report = unpacker.finish()
        else:
            packer = Packer()
            for piece in packer.stream(directory, "root", contents=True):
                await send(stream, pb.ChannelRequest(data=piece))
            await send(stream, pb.ChannelRequest(data_end=True))
            report = packer.report
    return pb.CopyReport(files=report.files, bytes=report.bytes)
