"""Agent channels for port forwarding, file copies and usage. The test acts as the coordinator."""

from __future__ import annotations

import asyncio
import contextlib
import io
import os
import tarfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.channels.dispatcher import ChannelDispatcher
from cloudless.agent.channels.server import ChannelServer
from cloudless.agent.logs.watcher import LogWatcher
from cloudless.agent.runtime_api import ContainerStats, FileAccess, Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.aio.flow import WINDOW_BYTES
from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.rpc.access import API, Scope
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.core.model import Assignment, ReplicaPhase, Role
from cloudless.core.spec import Container, WorkloadSpec
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.testing.fakes.runtime import FakeDevice, FakeRuntime


class Pipe:
    """The agent's end of a channel. It buffers at most `room` frames, to apply backpressure."""

    def __init__(self, room: int = 1000) -> None:
        self.sent: asyncio.Queue[pb.ChannelRequest] = asyncio.Queue(room)
        self.incoming: asyncio.Queue[pb.ChannelResponse | Exception | None] = asyncio.Queue()
        self.closed = asyncio.Event()

    async def send(self, message: pb.ChannelRequest) -> None:
        if self.closed.is_set():
            raise Unavailable("broken")
        await self.sent.put(message)

    async def receive(self) -> pb.ChannelResponse | None:
        message = await self.incoming.get()
        if isinstance(message, Exception):
            raise message
        return message

    async def close(self) -> None:
        self.closed.set()

    def say(self, **frame: Any) -> None:
        self.incoming.put_nowait(pb.ChannelResponse(**frame))

    async def next(self) -> pb.ChannelRequest:
        async with asyncio.timeout(60):
            return await self.sent.get()

    async def until(self, kind: str) -> list[pb.ChannelRequest]:
        frames = [await self.next()]
        while frames[-1].WhichOneof("frame") not in (kind, "end"):
            frames.append(await self.next())
        return frames


class Node:
    def __init__(self, directory: Path) -> None:
        self.spec = WorkloadSpec(containers=(Container("main", "i"), Container("side", "i")))
        self.device = FakeDevice(SystemClock(), directory / "device")
        self.runtime = FakeRuntime(self.device)
        self.pipe = Pipe()
        self.where = "127.0.0.1"
        self.ready = asyncio.Event()
        self.ready.set()
        self.server = ChannelServer(self.runtime, self, LogWatcher(max_bytes=0), spool=directory / "spool")
        self.channels = ChannelDispatcher(self._dial, self.server.operate)
        self.files = directory / "device/r1/files"

    async def _dial(self, session: object) -> Pipe:
        return self.pipe

    def assignment(self, replica_id: str) -> Assignment | None:
        return Assignment("r1", "web", "default", 1, self.spec) if replica_id == "r1" else None

    def phase(self, replica_id: str) -> ReplicaPhase | None:
        return ReplicaPhase.READY

    def address(self, replica_id: str) -> str:
        return self.where

    def open(self, *, room: int = 1000, **order: Any) -> Pipe:
        self.pipe = Pipe(room)
        self.channels.open(pb.OpenChannel(channel_id="c1", **order), None)  # type: ignore[arg-type]
        return self.pipe


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    node = Node(tmp_path)
    sandbox = Sandbox("r1", "default", "web", 1, node.spec)
    await node.runtime.ensure_sandbox(sandbox)
    for container in node.spec.containers:
        await node.runtime.start_container(sandbox, container, attempt=0)
    yield node
    await node.channels.close()


class Server:
    """A TCP server in the replica. `accepted` holds the connections that it has accepted."""

    def __init__(self) -> None:
        self.accepted: asyncio.Queue[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = asyncio.Queue()
        self.port = 0

    async def __aenter__(self) -> Server:
        async def take(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            self.accepted.put_nowait((reader, writer))

        self._server = await asyncio.start_server(take, "127.0.0.1", 0)
        self.port = self._server.sockets[0].getsockname()[1]
        return self

    async def __aexit__(self, *_: object) -> None:
        self._server.close()


async def test_each_side_can_half_close_the_connection(node: Node) -> None:
    async with Server() as server:
        pipe = node.open(port=pb.PortOpen(replica_id="r1", port=server.port))
        await pipe.until("ready")
        reader, writer = await server.accepted.get()
        pipe.say(data=b"question")
        pipe.say(data_end=True)
        assert await reader.read() == b"question"
        writer.write(b"answer")
        writer.write_eof()
        frames = await pipe.until("end")
        assert b"".join(f.data for f in frames) == b"answer"
        assert [f.WhichOneof("frame") for f in frames][-2:] == ["data_end", "end"]
        assert not frames[-1].end.error_code
        writer.close()


@pytest.mark.parametrize("first", ["client", "replica"])
async def test_half_closed_connection_keeps_the_other_direction_open(node: Node, first: str) -> None:
    async with Server() as server:
        pipe = node.open(port=pb.PortOpen(replica_id="r1", port=server.port))
        await pipe.until("ready")
        reader, writer = await server.accepted.get()
        if first == "client":
            pipe.say(data_end=True)
            assert await reader.read() == b""
            for _ in range(3):
                writer.write(b"x")
                await writer.drain()
                assert (await pipe.next()).data == b"x"
            writer.close()
        else:
            writer.write_eof()
            assert (await pipe.next()).data_end
            for _ in range(3):
                pipe.say(data=b"x")
                assert await reader.readexactly(1) == b"x"
            pipe.say(data_end=True)
        assert not (await pipe.until("end"))[-1].end.error_code
        writer.close()


@pytest.mark.parametrize("ended", [False, True])
@pytest.mark.parametrize("end", [None, Unavailable("the connection broke")])
async def test_a_client_that_goes_away_resets_the_connection(node: Node, end: Exception | None, ended: bool) -> None:
    async with Server() as server:
        pipe = node.open(port=pb.PortOpen(replica_id="r1", port=server.port))
        await pipe.until("ready")
        reader, writer = await server.accepted.get()
        if ended:
            pipe.say(data_end=True)
        pipe.incoming.put_nowait(end)
        async with asyncio.timeout(60):
            await pipe.closed.wait()
            while not reader.at_eof() and reader.exception() is None:
                try:
                    if not await reader.read(10):
                        break
                except ConnectionResetError:
                    break
        writer.close()


async def test_full_channel_applies_backpressure_to_the_replica(node: Node) -> None:
    async with Server() as server:
        pipe = node.open(room=3, port=pb.PortOpen(replica_id="r1", port=server.port))
        await pipe.until("ready")
        _, writer = await server.accepted.get()
        written = 0
        try:
            async with asyncio.timeout(0.5):
                for _ in range(1000):
                    writer.write(bytes(64 * 1024))
                    await writer.drain()
                    written += 64 * 1024
        except TimeoutError:
            pass
        assert written < 40 * 2**20
        writer.transport.abort()


@pytest.mark.parametrize(
    ("order", "address", "reason"),
    [
        (pb.PortOpen(replica_id="r1", port=0), "127.0.0.1", "BadPort"),
        (pb.PortOpen(replica_id="r1", port=70_000), "127.0.0.1", "BadPort"),
        (pb.PortOpen(replica_id="r1", port=80), "", "ReplicaNotRunning"),
        (pb.PortOpen(replica_id="other", port=80), "127.0.0.1", "ReplicaNotFound"),
        (pb.PortOpen(replica_id="r1", port=1), "127.0.0.1", "PortRefused"),
        (pb.PortOpen(replica_id="r1", port=1), "256.0.0.1", "PortUnreachable"),
    ],
)
async def test_unreachable_port_ends_the_channel_with_a_reason(
    node: Node, order: pb.PortOpen, address: str, reason: str
) -> None:
    node.where = address
    end = (await node.open(port=order).until("end"))[-1].end
    assert end.error_reason == reason
    assert end.error_message


async def test_each_direction_has_its_own_flow_control_window(node: Node) -> None:
    """The client acknowledges nothing, so the replica's output stalls while the client's input keeps flowing."""
    async with Server() as server:
        pipe = node.open(port=pb.PortOpen(replica_id="r1", port=server.port))
        await pipe.until("ready")
        reader, writer = await server.accepted.get()
        writer.write(bytes(32 * 2**20))
        came = 0
        with contextlib.suppress(TimeoutError):
            while True:
                async with asyncio.timeout(0.5):
                    came += len((await pipe.sent.get()).data)
        assert WINDOW_BYTES <= came < WINDOW_BYTES + 2**18
        for _ in range(8):
            pipe.say(data=bytes(2**19))
            await reader.readexactly(2**19)
            assert (await pipe.next()).received_bytes
        pipe.say(received_bytes=came)
        assert (await pipe.next()).data, "output resumes after the acknowledgement"
        writer.transport.abort()


async def test_exceeding_the_window_ends_the_channel(node: Node) -> None:
    async with Server() as server:
        pipe = node.open(port=pb.PortOpen(replica_id="r1", port=server.port))
        await pipe.until("ready")
        for _ in range(64):
            pipe.say(data=bytes(2**20))
        assert (await pipe.until("end"))[-1].end.error_reason == "WindowExceeded"


async def test_unexpected_frame_ends_the_connection(node: Node) -> None:
    async with Server() as server:
        pipe = node.open(port=pb.PortOpen(replica_id="r1", port=server.port))
        await pipe.until("ready")
        pipe.say(stdin=b"x")
        assert (await pipe.until("end"))[-1].end.error_reason == "UnexpectedFrame"


# Files -----------------------------------------------------------------------------------------------------


def archive(**files: bytes) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, data in files.items():
            info = tarfile.TarInfo(name)
            info.size = len(data)
            tar.addfile(info, io.BytesIO(data))
    return buffer.getvalue()


async def test_files_are_uploaded_and_downloaded(node: Node) -> None:
    data = os.urandom(700_000)
    pipe = node.open(copy=pb.CopyOpen(replica_id="r1", path="/", upload=True, contents=True))
    await pipe.until("ready")
    whole = archive(file=data)
    for at in range(0, len(whole), 100_000):
        pipe.say(data=whole[at : at + 100_000])
    pipe.say(data_end=True)
    frames = await pipe.until("end")
    assert frames[0].received_bytes >= 512 * 1024
    assert (frames[-2].copied.files, frames[-2].copied.bytes) == (1, len(data))
    assert (node.files / "file").read_bytes() == data
    pipe = node.open(copy=pb.CopyOpen(replica_id="r1", path="/file"))
    frames = await pipe.until("end")
    assert [f.WhichOneof("frame") for f in frames][-3:] == ["data_end", "copied", "end"]
    out = b"".join(f.data for f in frames)
    with tarfile.open(fileobj=io.BytesIO(out)) as tar:
        read = tar.extractfile("file")
        assert read is not None
        assert read.read() == data


async def test_incomplete_upload_leaves_no_files(node: Node) -> None:
    for end in ("hung up", "no end", "no archive", "wrong frame"):
        pipe = node.open(copy=pb.CopyOpen(replica_id="r1", path="/", upload=True, contents=True))
        await pipe.until("ready")
        pipe.say(data=archive(file=b"x" * 9000)[:5000] if end != "no archive" else b"x" * 5000)
        if end == "hung up":
            pipe.incoming.put_nowait(None)
            await asyncio.wait_for(pipe.closed.wait(), 60)
        else:
            pipe.say(**({"stdin": b"x"} if end == "wrong frame" else {"data_end": True}))
            assert (await pipe.until("end"))[-1].end.error_code == "invalid_argument"
        assert os.listdir(node.files) == []


async def test_copy_with_an_invalid_target_is_refused_with_a_reason(node: Node) -> None:
    for order, reason in [
        (pb.CopyOpen(replica_id="other", path="/x"), "ReplicaNotFound"),
        (pb.CopyOpen(replica_id="r1", container="none", path="/x"), "ContainerNotFound"),
        (pb.CopyOpen(replica_id="r1", path=""), "BadPath"),
        (pb.CopyOpen(replica_id="r1", path="/none"), "PathNotFound"),
    ]:
        assert (await node.open(copy=order).until("end"))[-1].end.error_reason == reason
    node.device.exit("r1", "main", code=1)
    order = pb.CopyOpen(replica_id="r1", path="/")
    assert (await node.open(copy=order).until("end"))[-1].end.error_reason == "ContainerNotRunning"


async def test_a_root_that_cannot_be_opened_is_no_internal_error(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    async def files(replica_id: str, container: str) -> FileAccess:
        return FileAccess(root=str(node.files / "gone"))

    monkeypatch.setattr(node.runtime, "files", files)
    end = (await node.open(copy=pb.CopyOpen(replica_id="r1", path="/db")).until("end"))[-1].end
    assert (end.error_code, end.error_reason) == ("failed_precondition", "CannotRead")


# Usage -----------------------------------------------------------------------------------------------------


async def test_usage_is_measured_between_two_samples(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    looks = 0

    async def stats(replica_id: str, container: str) -> ContainerStats:
        nonlocal looks
        if container == "side":
            raise FailedPrecondition("side does not run", reason="ContainerNotRunning")
        looks += 1
        return ContainerStats(cpu_usage_us=looks * 50_000, memory_bytes=7, pids=2)

    monkeypatch.setattr(node.runtime, "stats", stats)
    frames = await node.open(usage=pb.UsageOpen(replica_ids=["r1", "other"], interval_ms=100)).until("end")
    main, side = (f.usage for f in frames if f.WhichOneof("frame") == "usage")
    assert 200 < main.cpu_millis <= 500
    assert (main.container, main.memory_bytes, main.pids, main.error) == ("main", 7, 2, "")
    assert (side.container, side.error) == ("side", "side does not run")


# Rights ----------------------------------------------------------------------------------------------------


def test_port_forward_and_copy_require_exec_permission() -> None:
    exec_ = METHODS[API + "WorkloadService/Exec"].access
    for method in ("PortForward", "Copy"):
        rule = METHODS[API + f"WorkloadService/{method}"].access
        assert (rule.kinds, rule.role, rule.scope) == (exec_.kinds, exec_.role, exec_.scope)
        assert (rule.role, rule.scope) == (Role.OPERATOR, Scope.NAMED)
