"""A node's snapshot tasks, with real volumes and worker processes, and a stand-in for the coordinator."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import functools
import os
import threading
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.channels import volume_rounds
from cloudless.agent.core import volumes as rules
from cloudless.agent.core.volumes import StoredVolume
from cloudless.agent.snapshots import freeze_guard, freezer
from cloudless.agent.snapshots.sync.rounds import Rounds
from cloudless.agent.snapshots.tasks import VolumeTasks
from cloudless.agent.supervisor.volumes import Volumes
from cloudless.agent.volumes.store import VolumeStore
from cloudless.aio.tasks import TaskSet
from cloudless.api.v1 import volume_task_pb2 as pb
from cloudless.api.v1.session_pb2 import ChannelResponse, ReachVolumeCopyResponse, VolumeRoundOpen
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.retries import RetryingObjects
from cloudless.core.model import AssignedVolume
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_tasks import CaptureTask, ReceiveTask, RestoreTask, SendTask, SnapshotRef, VolumeTask
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.s3.endpoint import S3Location
from cloudless.testing import waiting
from cloudless.testing.fakes import s3, streams
from cloudless.testing.storage.snapshot_volumes import KEY, MIB, new_volume, volume_store

pytestmark = pytest.mark.timeout(300)

SOURCE = AssignedVolume("source", "default", "data", 16 * MIB)
TARGET = replace(SOURCE, uid="target", restoring=True)
LAST_CAPTURE = VolumeTask("last", "r", "source", capture=CaptureTask(7, epoch=3, stopped=True))
RESTORE = VolumeTask("restore", "r", "target", restore=RestoreTask())


class Node:
    def __init__(self, store: VolumeStore, location: S3Location) -> None:
        self.volumes = Volumes(store, replicas=list, epochs_changed=lambda: None)
        self.reports: dict[str, pb.VolumeTaskStatus] = {}
        self.rounds = Rounds(store, dial=functools.partial(volume_rounds.dial, self._relay), host=None, names=list)
        self.relayed_bytes, self.break_at_bytes = 0, 0
        self._store, self._location, self._relays = store, location, TaskSet()

    def _relay(self) -> streams.MemoryStream:
        near, far = streams.pair()
        self._relays.spawn(self._coordinate(far))
        return near

    async def _coordinate(self, source: streams.MemoryStream) -> None:
        """Forwards one round, as ReachVolumeCopy does."""

        async def forward(one: streams.MemoryStream, other: streams.MemoryStream, kind: Any) -> None:
            while (frame := await one.receive()) is not None:
                ((field, value),) = frame.ListFields()
                self.relayed_bytes += len(frame.data)
                if 0 < self.break_at_bytes < self.relayed_bytes:
                    self.break_at_bytes = 0
                    break
                await other.send(kind(connected=True) if field.name == "ready" else kind(**{field.name: value}))
            one.break_off(), other.break_off()

        send, (near, target) = self.volumes.tasks[(await source.receive()).start.task_id].send, streams.pair()
        await asyncio.gather(
            volume_rounds.serve(self.rounds.admit, VolumeRoundOpen(volume_uid=send.to_uid, round=send.round), target),
            forward(source, near, ChannelResponse),
            forward(near, source, ReachVolumeCopyResponse),
            return_exceptions=True,
        )

    async def call(self, method: str, request: Any) -> Any:
        if method == "OpenVolumeTask":
            keys = {"access_key_id": s3.KEY_ID, "secret_access_key": s3.SECRET_KEY}
            return pb.OpenVolumeTaskResponse(repository_key=KEY, bucket=s3.BUCKET, **keys)
        self.reports[request.status.task_id] = request.status
        return pb.ReportVolumeTaskResponse(recorded=True)

    async def gateway(self) -> str:
        return self._location.endpoint

    @contextlib.asynccontextmanager
    async def agent(self) -> AsyncIterator[None]:
        (ready := asyncio.Event()).set()
        tasks = VolumeTasks(self.volumes, self._store, None, call=self.call, gateway=self.gateway, rounds=self.rounds)
        async with asyncio.TaskGroup() as group:
            running = [group.create_task(self.volumes.run(ready)), group.create_task(tasks.run())]
            yield
            for each in running:
                each.cancel()

    async def result(self, task: VolumeTask, *others: VolumeTask) -> pb.VolumeTaskStatus:
        self.volumes.assign_tasks([task, *others])
        await eventually(
            lambda: task.id in self.reports and self.reports[task.id].state != pb.VOLUME_TASK_STATE_RUNNING
        )
        return self.reports[task.id]


eventually = partial(waiting.eventually, timeout_s=120)


@pytest.mark.slow
def test_a_move_includes_the_last_upload_and_never_opens_a_partial_copy(tmp_path: Path) -> None:
    objects, reading, released = s3.MemoryObjects(), threading.Event(), threading.Event()

    async def move(node: Node, data: Path) -> None:
        node.volumes.assign([SOURCE, replace(TARGET, create=True)])
        async with node.volumes.copying("source", "data", upload=True):
            node.volumes.assign_tasks([LAST_CAPTURE])
            await eventually(lambda: "last" in node.reports and "users to stop" in node.reports["last"].step)
            with pytest.raises(FailedPrecondition, match="is moving"):
                await node.volumes.copying("source", "data", upload=True).__aenter__()
            (data / "late").write_text("written last")
        taken = await node.result(LAST_CAPTURE)
        assert (taken.state, taken.files, taken.size_bytes, taken.epoch) == (pb.VOLUME_TASK_STATE_DONE, 1, 12, 3)
        assert taken.transferred_bytes == objects.written_bytes

        await eventually(store.uids, lambda seen: "target" in seen)
        node.volumes.assign([SOURCE, TARGET])
        restore = replace(RESTORE, restore=RestoreTask(SnapshotRef(7, taken.root)))
        objects.before = lambda verb, name: (reading.set(), released.wait(120))
        node.volumes.assign_tasks([restore])
        await eventually(reading.is_set)
        node.volumes.assign_tasks([])
        with pytest.raises(FailedPrecondition, match="only partly restored"):
            VolumeStore(tmp_path).open("target", name="data")  # also after a restart, whatever the coordinator says
        released.set()
        assert (await node.result(replace(restore, id="again"))).state == pb.VOLUME_TASK_STATE_DONE
        assert (store.open("target", name="data") / "late").read_text() == "written last"
        # A client hears that the move is complete before this node does.
        asyncio.get_running_loop().call_soon(node.volumes.assign, [replace(TARGET, restoring=False)])
        await node.volumes.require("target", "data")

    async def run(data: Path) -> None:
        async with (node := Node(store, location)).agent():
            await move(node, data)

    with volume_store(tmp_path) as store, s3.served(objects) as location:
        asyncio.run(run(new_volume(store, "source", 16 * MIB)))


@pytest.mark.slow
def test_a_round_resumes_on_a_new_stream_and_only_a_whole_copy_is_promoted(tmp_path: Path) -> None:
    def promotion(name: str) -> VolumeTask:
        return VolumeTask(name, "", "target", receive=ReceiveTask(9))

    async def run(data: Path) -> None:
        async with (node := Node(store, None)).agent():
            node.volumes.assign([SOURCE, replace(TARGET, create=True)])
            await eventually(lambda: len(node.volumes.reports()), lambda count: count == 2)
            node.volumes.assign([SOURCE, TARGET])
            assert (await node.result(promotion("early"))).reason == "NoCompleteRound"
            (data / "table").write_bytes(contents := os.urandom(8 * MIB))
            node.break_at_bytes = 6 * MIB
            send = VolumeTask("send", "", "source", send=SendTask(7, "node", "target", epoch=3, max_pause_ms=60_000))
            done = await node.result(VolumeTask("receive", "", "target", receive=ReceiveTask(7, "node")), send)
            assert (done.state, done.epoch, done.size_bytes) == (pb.VOLUME_TASK_STATE_DONE, 3, 8 * MIB)
            assert 8 * MIB < node.relayed_bytes < 12 * MIB
            assert node.reports.get("send", done).state != pb.VOLUME_TASK_STATE_FAILED
            assert (await node.result(promotion("late"))).root == "7"
            assert (store.open("target", name="data") / "table").read_bytes() == contents

    with volume_store(tmp_path) as store:
        asyncio.run(run(new_volume(store, "source", 16 * MIB)))


def test_an_agent_thaws_what_an_earlier_one_left_frozen(tmp_path: Path) -> None:
    async def run() -> None:
        async with (node := Node(store, location)).agent():
            assert (await node.result(RESTORE)).reason == "VolumeMissing"

    with volume_store(tmp_path) as store, s3.served(s3.MemoryObjects()) as location:
        top = os.open(mount := new_volume(store, "source", 16 * MIB).parent, os.O_RDONLY)
        fcntl.ioctl(top, freeze_guard._FIFREEZE, 0)
        os.close(top)
        try:
            asyncio.run(run())
        finally:
            assert not freezer.thaw(mount)


@pytest.mark.parametrize(
    ("task", "assigned", "expected"),
    [
        (RESTORE, TARGET, ""),
        (RESTORE, replace(TARGET, create=True), "waiting for the volume to be created"),
        (RESTORE, replace(TARGET, size_bytes=32 * MIB), "waiting for the volume to grow"),
        (RESTORE, SOURCE, "VolumeInUse"),
        (RESTORE, replace(TARGET, deleted=True), "VolumeMissing"),
        (LAST_CAPTURE, TARGET, "VolumeRestoring"),
        (LAST_CAPTURE, SOURCE, "waiting for the volume's users to stop"),
        (replace(LAST_CAPTURE, capture=CaptureTask(7)), SOURCE, ""),
    ],
)
def test_task_obstacle_gives_the_reason_for_waiting(task: VolumeTask, assigned: AssignedVolume, expected: str) -> None:
    try:
        found = rules.task_obstacle(task, assigned, StoredVolume("", size_bytes=16 * MIB), written=True, error="")
    except FailedPrecondition as error:
        found = error.reason
    assert found == expected


def test_a_request_is_retried_for_a_limited_time() -> None:
    objects, progress, failures = s3.MemoryObjects(), Progress(), [Unavailable("down"), Unavailable("down")]

    def fail(verb: str, name: str) -> None:
        if failures:
            raise failures.pop()

    objects.before = fail
    with pytest.raises(Unavailable):
        RetryingObjects(objects, progress, patience_s=0).put("name", b"data")
    RetryingObjects(objects, progress).put("name", b"data")
    assert (objects.stored, progress.transferred_bytes, progress.message) == ({"name": b"data"}, 4, "")
