"""An agent's channels: logs, exec, image import and list, and cleanup when the peer disconnects."""

from __future__ import annotations

import asyncio
import gc
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs

from cloudless.agent.channels import exec_relay
from cloudless.agent.channels.dispatcher import CHANNELS_AT_ONCE, ChannelDispatcher
from cloudless.agent.channels.image_blobs import BlobServer, why_not_serving
from cloudless.agent.channels.server import ChannelServer
from cloudless.agent.core.owner import Verdict
from cloudless.agent.images import archive_import
from cloudless.agent.logs.recorder import LogRecorder
from cloudless.agent.logs.retention import RetainedLogs
from cloudless.agent.logs.watcher import LogWatcher
from cloudless.agent.paths import empty_spool
from cloudless.agent.runtime_api import ExecRequest, Image, Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.aio.flow import WINDOW_BYTES
from cloudless.api.v1 import session_pb2 as pb
from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.core.spec import Container, WorkloadSpec
from cloudless.errors import FailedPrecondition, InvalidArgument, PermissionDenied, Unavailable
from cloudless.testing.fakes.runtime import FakeDevice, FakeExec, FakeExecSession, FakeRuntime
from cloudless.testing.waiting import eventually


class Pipe:
    """The agent's end of a channel. The test acts as the coordinator. A limit of `room` frames applies backpressure."""

    def __init__(self, room: int = 1000) -> None:
        self.sent: asyncio.Queue[pb.ChannelRequest] = asyncio.Queue(room)
        self.incoming: asyncio.Queue[pb.ChannelResponse | Exception | None] = asyncio.Queue()
        self.closed = asyncio.Event()
        self.broken = False

    async def send(self, message: pb.ChannelRequest) -> None:
        if self.broken or self.closed.is_set():
            raise Unavailable("broken")
        await self.sent.put(message)

    async def receive(self) -> pb.ChannelResponse | None:
        message = await self.incoming.get()
        if isinstance(message, Exception):
            raise message
        return message

    async def close(self) -> None:
        self.closed.set()

    # the coordinator's side

    def say(self, **frame: Any) -> None:
        self.incoming.put_nowait(pb.ChannelResponse(**frame))

    async def next(self) -> pb.ChannelRequest:
        async with asyncio.timeout(60):
            return await self.sent.get()

    async def all(self) -> list[pb.ChannelRequest]:
        """Returns all frames until the channel ends."""
        frames = [await self.next()]
        while frames[-1].WhichOneof("frame") != "end":
            frames.append(await self.next())
        async with asyncio.timeout(60):
            await self.closed.wait()
        return frames


class Replicas:
    def __init__(self) -> None:
        spec = WorkloadSpec(containers=(Container("main", "i"), Container("side", "i")))
        self.known = {"r1": Assignment("r1", "web", "default", 1, spec)}
        self.phases = {"r1": ReplicaPhase.READY}
        self.addresses = {"r1": "127.0.0.1"}
        self.ready = asyncio.Event()
        self.ready.set()

    def assignment(self, replica_id: str) -> Assignment | None:
        return self.known.get(replica_id)

    def phase(self, replica_id: str) -> ReplicaPhase | None:
        return self.phases.get(replica_id)

    def images(self) -> frozenset[str]:
        return frozenset({"i"})

    def address(self, replica_id: str) -> str:
        return self.addresses.get(replica_id, "")


class Node:
    def __init__(self, directory: Path) -> None:
        self.replicas = Replicas()
        self.device = FakeDevice(SystemClock(), directory / "logs", images={"i": Image("i", "sha256:1", 3)})
        self.runtime = FakeRuntime(self.device)
        self.pipe = Pipe()
        self.watcher = LogWatcher(max_bytes=0)
        self.spool = directory / "spool"
        self.server = ChannelServer(self.runtime, self.replicas, self.watcher, spool=self.spool)
        self.channels = ChannelDispatcher(
            lambda session: self._dial(session), lambda *asked: self.server.operate(*asked)
        )

    async def _dial(self, session: object) -> Pipe:
        return self.pipe

    def open(self, **order: Any) -> Pipe:
        self.pipe = Pipe()
        self.channels.open(pb.OpenChannel(channel_id="c1", **order), None)  # type: ignore[arg-type]
        return self.pipe

    def log(self, data: bytes) -> None:
        self.device.append_log("r1", "main", data)


@pytest.fixture
async def node(tmp_path: Path):
    node = Node(tmp_path)
    assignment = node.replicas.known["r1"]
    sandbox = Sandbox("r1", "default", "web", 1, assignment.spec)
    await node.runtime.ensure_sandbox(sandbox)
    for container in assignment.spec.containers:
        await node.runtime.start_container(sandbox, container, attempt=0)
    yield node
    await node.channels.close()
    await node.server.close()


def logged(frames: list[pb.ChannelRequest]) -> bytes:
    return b"".join(f.log.data for f in frames if f.WhichOneof("frame") == "log")


async def test_log_channel_starts_with_its_id_and_closes_with_an_end_frame(node: Node) -> None:
    node.log(b"a\nb\nc\n")
    frames = await node.open(logs=pb.LogsOpen(replica_id="r1", tail_lines=2)).all()
    kinds = [f.WhichOneof("frame") for f in frames]
    assert (kinds[0], frames[0].channel_id, kinds[1], kinds[-1]) == ("channel_id", "c1", "ready", "end")
    assert logged(frames) == b"b\nc\n"
    assert not frames[-1].end.error_code


async def test_a_channel_waits_until_a_restarted_agent_has_adopted_its_replicas(node: Node) -> None:
    node.log(b"a\n")
    known, node.replicas.known = node.replicas.known, {}
    node.replicas.ready.clear()
    pipe = node.open(logs=pb.LogsOpen(replica_id="r1", tail_lines=1))
    assert (await pipe.next()).channel_id
    await asyncio.sleep(0.01)
    node.replicas.known = known
    node.replicas.ready.set()
    assert logged(await pipe.all()) == b"a\n"


@pytest.mark.parametrize("kind", ["logs", "exec", "port", "copy"])
async def test_replica_is_not_reported_missing_before_the_first_listing(node: Node, monkeypatch, kind) -> None:
    monkeypatch.setattr("cloudless.agent.channels.server._ADOPTION_S", 0)
    node.replicas.known = {}
    node.replicas.ready.clear()
    end = (await node.open(**{kind: {"replica_id": "r1"}}).all())[-1].end
    assert (end.error_code, end.error_reason) == (Unavailable.code, "AgentStarting")


async def test_retained_log_is_served_while_a_replica_is_being_removed(node: Node, tmp_path: Path) -> None:
    kept = RetainedLogs(tmp_path / "kept", bytes_max=2**20, hours=1)
    node.server = ChannelServer(
        node.runtime,
        node.replicas,
        node.watcher,
        spool=node.spool,
        log_recorder=LogRecorder(node.runtime, kept),
    )
    node.log(b"last words\n")
    await LogRecorder(node.runtime, kept).removing("r1", node.replicas.known["r1"])
    node.runtime.log_path("r1", "main").unlink()  # as a removal does, before the agent forgets the replica
    frames = await node.open(logs=pb.LogsOpen(replica_id="r1", tail_lines=-1)).all()
    assert logged(frames) == b"last words\n"


async def test_following_ends_when_the_replica_is_gone(node: Node) -> None:
    node.log(b"a\n")
    pipe = node.open(logs=pb.LogsOpen(replica_id="r1", tail_lines=-1, follow=True))
    frames = [await pipe.next() for _ in range(3)]
    node.log(b"b\n")
    frames.append(await pipe.next())
    node.replicas.phases.clear()
    frames += await pipe.all()
    assert logged(frames) == b"a\nb\n"


@pytest.mark.parametrize("end", [None, Unavailable("the connection broke")])
async def test_following_ends_when_the_peer_disconnects(node: Node, end: Exception | None) -> None:
    pipe = node.open(logs=pb.LogsOpen(replica_id="r1", tail_lines=-1, follow=True))
    await pipe.next()
    await pipe.next()
    pipe.incoming.put_nowait(end)
    async with asyncio.timeout(60):
        await pipe.closed.wait()
    assert pipe.sent.empty()


@pytest.mark.parametrize(
    "order",
    [
        {"logs": pb.LogsOpen(replica_id="r1", tail_lines=-1, follow=True)},
        {"exec": pb.ExecOpen(replica_id="r1", command=["x"], stdin=True)},
    ],
)
async def test_closed_channel_is_freed_without_the_garbage_collector(node: Node, order: dict[str, Any]) -> None:
    """A leaked stream would keep the connection to the coordinator open."""

    async def program(request: ExecRequest, streams: FakeExec) -> int:
        await asyncio.sleep(60)
        return 0

    def streams() -> int:
        return sum(isinstance(each, Pipe) for each in gc.get_objects())

    node.device.program = program
    gc.collect()
    before = streams()
    gc.disable()
    try:
        for _ in range(50):
            pipe = node.open(**order)
            await pipe.next()
            await pipe.next()
            pipe.incoming.put_nowait(None)
            async with asyncio.timeout(60):
                await pipe.closed.wait()
        # wait until the closed streams are freed
        await eventually(streams, lambda seen: seen <= before)
    finally:
        gc.enable()


@pytest.mark.parametrize(
    ("order", "code", "reason", "remedy"),
    [
        ({"logs": pb.LogsOpen(replica_id="other")}, "not_found", "ReplicaNotFound", ""),
        (
            {"logs": pb.LogsOpen(replica_id="r1", container="other")},
            "not_found",
            "ContainerNotFound",
            "it has main, side",
        ),
        ({"exec": pb.ExecOpen(replica_id="other", command=["x"])}, "not_found", "ReplicaNotFound", ""),
        ({"exec": pb.ExecOpen(replica_id="r1")}, "invalid_argument", "NoCommand", ""),
        ({}, "invalid_argument", "UnknownChannel", ""),
    ],
)
async def test_refusal_is_sent_in_the_end_frame(
    node: Node, order: dict[str, Any], code: str, reason: str, remedy: str
) -> None:
    end = (await node.open(**order).all())[-1].end
    assert (end.error_code, end.error_reason, end.error_remedy) == (code, reason, remedy)
    assert end.error_message
    assert not remedy or remedy not in end.error_message


async def test_exec_returns_output_and_exit_code(node: Node) -> None:
    async def program(request: ExecRequest, streams: FakeExec) -> int:
        streams.write(b"out")
        streams.write(b"x" * 200_000, stderr=True)
        return 7

    node.device.program = program
    frames = await node.open(exec=pb.ExecOpen(replica_id="r1", command=["x"])).all()
    assert b"".join(f.stdout for f in frames if f.WhichOneof("frame") == "stdout") == b"out"
    errors = [f.stderr for f in frames if f.WhichOneof("frame") == "stderr"]
    assert b"".join(errors) == b"x" * 200_000
    assert max(map(len, errors)) <= 64 * 1024
    assert frames[-1].end.exit_code == 7


async def test_exec_takes_input_sizes_and_signals(node: Node) -> None:
    sizes: list[tuple[int, int]] = []

    async def program(request: ExecRequest, streams: FakeExec) -> int:
        sizes.append((streams.columns, streams.rows))
        while data := await streams.read():
            sizes.append((streams.columns, streams.rows))
            streams.write(data.upper())
        await asyncio.sleep(60)
        return 0

    node.device.program = program
    size = pb.TerminalSize(columns=100, rows=50)
    pipe = node.open(exec=pb.ExecOpen(replica_id="r1", command=["x"], tty=True, stdin=True, size=size))
    assert [(await pipe.next()).WhichOneof("frame") for _ in range(2)] == ["channel_id", "ready"]
    pipe.say(resize=pb.TerminalSize(columns=-5, rows=10**9))  # nonsense is ignored
    pipe.say(resize=pb.TerminalSize(columns=10, rows=5))
    pipe.say(stdin=b"abc")
    assert (await pipe.next()).stdout == b"ABC"
    pipe.say(signal=999)
    pipe.say(stdin_closed=True)
    pipe.say(signal=15)
    frames = await pipe.all()
    assert frames[-1].end.exit_code == 143
    assert sizes == [(100, 50), (10, 5)]


@pytest.mark.parametrize("end", [None, Unavailable("the connection broke")])
async def test_a_lost_exec_ends_its_process(node: Node, end: Exception | None) -> None:
    ended = asyncio.Event()

    async def program(request: ExecRequest, streams: FakeExec) -> int:
        try:
            await asyncio.sleep(60)
        finally:
            ended.set()
        return 0

    node.device.program = program
    pipe = node.open(exec=pb.ExecOpen(replica_id="r1", command=["x"], stdin=True))
    await pipe.next()
    await pipe.next()
    pipe.incoming.put_nowait(end)
    async with asyncio.timeout(60):
        await ended.wait()
        await pipe.closed.wait()


async def test_a_slow_reader_slows_the_program(node: Node) -> None:
    written = 0

    async def program(request: ExecRequest, streams: FakeExec) -> int:
        nonlocal written
        for _ in range(1000):
            streams.write(b"x" * 1000)
            written += 1
            await asyncio.sleep(0)
        return 0

    node.device.program = program
    pipe = node.pipe = Pipe(room=3)
    node.channels.open(pb.OpenChannel(channel_id="c", exec=pb.ExecOpen(replica_id="r1", command=["x"])), None)  # type: ignore[arg-type]
    await eventually(lambda: written, lambda seen: seen >= 1000, poll_s=0.001)
    assert pipe.sent.qsize() == 3
    frames = await pipe.all()
    assert sum(len(f.stdout) for f in frames) == 1_000_000


async def test_a_slow_reader_gets_all_output_of_a_program_that_has_exited(node: Node, monkeypatch) -> None:
    async def program(request: ExecRequest, streams: FakeExec) -> int:
        for _ in range(10):
            streams.write(b"x" * 1000)
        return 7

    monkeypatch.setattr(exec_relay, "_OUTPUT_GRACE_S", 0.01)
    node.device.program = program
    pipe = node.pipe = Pipe(room=3)
    node.channels.open(pb.OpenChannel(channel_id="c", exec=pb.ExecOpen(replica_id="r1", command=["x"])), None)
    await eventually(pipe.sent.full, bool, poll_s=0.001)
    await asyncio.sleep(0.2)
    frames = await pipe.all()
    assert (sum(len(f.stdout) for f in frames), frames[-1].end.exit_code) == (10_000, 7)


@pytest.mark.parametrize(("size", "pause_s"), [(1, 3600), (1, 0.002), (2**16, 0)], ids=["silent", "talks", "floods"])
async def test_a_child_that_keeps_the_output_open_does_not_keep_the_exec_open(
    node: Node, monkeypatch, size: int, pause_s: float
) -> None:
    async def output(_):
        while True:
            yield False, b"x" * size
            await asyncio.sleep(pause_s)

    monkeypatch.setattr(exec_relay, "_OUTPUT_GRACE_S", 0.05)
    monkeypatch.setattr(FakeExecSession, "output", output)
    async with asyncio.timeout(60):
        frames = await node.open(exec=pb.ExecOpen(replica_id="r1", command=["x"])).all()
    assert frames[-1].end == pb.ChannelEnd()


async def test_import_streams_to_the_runtime_and_leaves_no_file(node: Node) -> None:
    seen: list[tuple[bytes, str]] = []

    async def import_image(archive: Path, *, reference: str = "") -> list[Image]:
        seen.append((archive.read_bytes(), reference))
        return [Image("web:1", "sha256:2", 5)]

    node.runtime.import_image = import_image  # type: ignore[method-assign,assignment]
    pipe = node.open(import_image=pb.ImportOpen(reference="web:1"))
    pipe.say(data=b"one")
    pipe.say(data=b"two")
    pipe.say(data_end=True)
    frames = await pipe.all()
    assert seen == [(b"onetwo", "web:1")]
    images = [f.image for f in frames if f.WhichOneof("frame") == "image"]
    assert [(i.reference, i.digest, i.size_bytes) for i in images] == [("web:1", "sha256:2", 5)]
    assert list(node.spool.iterdir()) == []


async def test_imports_that_fail_leave_no_file(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    async def broken(archive: Path, *, reference: str = "") -> list[Image]:
        raise InvalidArgument("not an archive", reason="BadArchive")

    node.runtime.import_image = broken  # type: ignore[method-assign,assignment]
    pipe = node.open(import_image=pb.ImportOpen())
    pipe.say(data=b"one")
    pipe.say(data_end=True)
    assert (await pipe.all())[-1].end.error_code == "invalid_argument"
    pipe = node.open(import_image=pb.ImportOpen())  # a wrong frame
    pipe.say(stdin=b"x")
    assert (await pipe.all())[-1].end.error_code == "invalid_argument"
    pipe = node.open(import_image=pb.ImportOpen())  # the sender disappears
    pipe.say(data=b"one")
    pipe.incoming.put_nowait(None)
    async with asyncio.timeout(60):
        await pipe.closed.wait()
    real = os.statvfs
    monkeypatch.setattr(archive_import.os, "statvfs", lambda path: _full(real(path)))
    pipe = node.open(import_image=pb.ImportOpen())
    pipe.say(data=b"one")
    end = (await pipe.all())[-1].end
    assert end.error_code == "resource_exhausted"
    assert "space" in end.error_message
    assert list(node.spool.iterdir()) == []


def _full(status: os.statvfs_result) -> os.statvfs_result:
    values = list(status)
    values[4] = 0  # f_bavail
    return os.statvfs_result(values)


async def test_images_are_listed(node: Node) -> None:
    frames = await node.open(list_images=pb.ListImagesOpen()).all()
    assert [f.image.reference for f in frames if f.WhichOneof("frame") == "image"] == ["i"]


async def test_pull_reports_progress_and_is_cancelled_with_the_channel(node: Node) -> None:
    go_on, given_up = asyncio.Event(), asyncio.Event()

    async def pull(reference: str, *, tell: Callable[[str, str], None]) -> Image:
        tell("Pulling", "Pulling layer 1 of 2, 0 %")
        try:
            await go_on.wait()
        except asyncio.CancelledError:
            given_up.set()
            raise
        if reference == "absent:1":
            raise FailedPrecondition("no such image", reason="ImageNotFound", remedy="check the name")
        return Image(reference, "sha256:2", 5)

    node.runtime.pull_image = pull  # type: ignore[method-assign]
    pipe = node.open(pull_image=pb.PullImageOpen(reference="web:1"))
    told = await pipe.next()
    while told.WhichOneof("frame") != "pulling":
        told = await pipe.next()
    assert (told.pulling.reason, told.pulling.message) == ("Pulling", "Pulling layer 1 of 2, 0 %")
    pipe.incoming.put_nowait(None)  # the requester disconnects
    async with asyncio.timeout(60):
        await given_up.wait()
        await pipe.closed.wait()
    go_on.set()
    frames = await node.open(pull_image=pb.PullImageOpen(reference="web:1")).all()
    assert [f.image.digest for f in frames if f.WhichOneof("frame") == "image"] == ["sha256:2"]
    end = (await node.open(pull_image=pb.PullImageOpen(reference="absent:1")).all())[-1].end
    assert (end.error_code, end.error_reason) == ("failed_precondition", "ImageNotFound")
    assert end.error_remedy == "check the name"


async def test_prune_keeps_assigned_images(node: Node) -> None:
    node.device.images = {name: Image(name, "sha256:1", 3) for name in ("i", "old")}
    frames = await node.open(prune_images=pb.PruneImagesOpen()).all()
    assert [f.image.reference for f in frames if f.WhichOneof("frame") == "image"] == ["old"]
    assert set(node.device.images) == {"i"}


async def test_a_flood_of_channels_is_refused(node: Node) -> None:
    pipes = []
    for _ in range(CHANNELS_AT_ONCE):
        pipes.append(node.open(logs=pb.LogsOpen(replica_id="r1", follow=True)))
        await pipes[-1].next()
    frames = await node.open(logs=pb.LogsOpen(replica_id="r1", follow=True)).all()
    assert frames[-1].end.error_code == "resource_exhausted"
    await node.channels.close()
    await node.server.close()
    assert all(pipe.closed.is_set() for pipe in pipes)


def test_leftover_archives_are_swept(tmp_path: Path) -> None:
    (tmp_path / "import-x.tar").write_bytes(b"x")
    empty_spool(tmp_path)
    assert list(tmp_path.iterdir()) == []
    empty_spool(tmp_path / "none")


BLOB = bytes(range(256)) * (6 * 2**20 // 256)


@pytest.fixture
def sharing(node: Node) -> Node:
    """A node that serves an image's blob to one peer at a time."""
    node.device.blobs["r.lan/team/app", "sha256:1"] = BLOB
    node.why = ""  # type: ignore[attr-defined]
    blobs = BlobServer(node.runtime, at_once=1, why_not_serving=lambda: node.why)  # type: ignore[attr-defined]
    node.server = ChannelServer(node.runtime, node.replicas, node.watcher, spool=node.spool, blobs=blobs)
    return node


def serve(offset: int = 0, digest: str = "sha256:1") -> dict[str, Any]:
    return {"serve_blob": pb.ServeBlobOpen(repository="r.lan/team/app", digest=digest, offset=offset)}


async def test_blob_transfer_is_flow_controlled(sharing: Node) -> None:
    pipe = sharing.open(**serve(offset=100))
    assert (await pipe.next()).channel_id
    assert (await pipe.next()).ready.blob_bytes == len(BLOB)
    data = b""
    while len(data) < WINDOW_BYTES:
        data += (await pipe.next()).data
    second = sharing.open(**serve())
    assert (await second.all())[-1].end.error_reason == "NeighbourBusy"
    assert pipe.sent.empty()
    pipe.say(received_bytes=len(data))
    frames = await pipe.all()
    assert data + b"".join(frame.data for frame in frames) == BLOB[100:]
    assert [frame.WhichOneof("frame") for frame in frames[-2:]] == ["data_end", "end"]


async def test_abandoned_blob_transfer_frees_its_slot(sharing: Node) -> None:
    pipe = sharing.open(**serve())
    await pipe.next()
    await pipe.next()
    pipe.incoming.put_nowait(None)
    async with asyncio.timeout(60):
        await pipe.closed.wait()
    assert (await sharing.open(**serve(offset=len(BLOB))).all())[-2].data_end


@pytest.mark.parametrize(
    ("order", "why", "reason"),
    [
        (serve(), "its link is metered", "NotServing"),
        (serve(digest="sha256:2"), "", "BlobNotFound"),
        (serve(offset=-1), "", "BadOffset"),
    ],
)
async def test_refused_blob_request_gives_a_reason(sharing: Node, order: dict[str, Any], why: str, reason: str) -> None:
    sharing.why = why  # type: ignore[attr-defined]
    assert (await sharing.open(**order).all())[-1].end.error_reason == reason


async def test_node_without_image_sharing_refuses_blob_requests(node: Node) -> None:
    assert (await node.open(**serve()).all())[-1].end.error_reason == "NotServing"


@pytest.mark.parametrize(
    ("changed", "why"),
    [
        ({}, ""),
        ({"neighbours": False}, "registries.neighbours is off"),
        ({"metered": True}, "its link is metered"),
        ({"power_source": "battery"}, "it is not on mains power"),
        ({"power_source": "unknown"}, "it is not on mains power"),
        ({"verdict": Verdict(accepting=False, message="paused by its owner")}, "paused by its owner"),
    ],
)
def test_conditions_for_serving_images_to_peers(changed: dict[str, Any], why: str) -> None:
    usual = {"neighbours": True, "metered": False, "power_source": "mains", "verdict": Verdict()}
    assert why_not_serving(**{**usual, **changed}) == why


async def test_a_channel_that_the_coordinator_has_given_up_is_one_line_in_the_log(node):
    async def refuse(message):
        raise PermissionDenied("no such channel was requested from this node")

    with capture_logs() as logs:
        pipe = node.open(logs=pb.LogsOpen(replica_id="r1"))
        pipe.send = refuse
        await eventually(pipe.closed.is_set)
    assert [each["event"] for each in logs] == ["channel.broken"]
