"""Logs, exec and images, from a client through the coordinator to an agent that the test simulates over gRPC."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import aiohttp
import grpc
import grpc.aio
import pytest

from cloudless.agent.images.peers import Neighbours, Transfer
from cloudless.agent.images.progress import Progress
from cloudless.agent.images.reference import parse
from cloudless.agent.session.transport import Connection
from cloudless.api.v1 import control_pb2, control_pb2_grpc, session_pb2, session_pb2_grpc
from cloudless.coordinator.core.state import State
from cloudless.core.model import NodeState, Replica
from cloudless.errors import FailedPrecondition
from cloudless.identity.credentials import Credentials
from cloudless.testing.coordinator import RunningCoordinator, failure_of, running_coordinator
from cloudless.testing.waiting import eventually

Request, Response = session_pb2.ChannelRequest, session_pb2.ChannelResponse
Play = Callable[["AgentChannel", session_pb2.OpenChannel], Awaitable[None]]


class AgentChannel:
    """The agent's end of a channel. `receive` returns None once the coordinator has closed the channel."""

    def __init__(self, call: Any) -> None:
        self._call = call
        self.ended = asyncio.Event()

    async def send(self, **frame: Any) -> None:
        await self._call.write(Request(**frame))

    def hang_up(self) -> None:
        self._call.cancel()

    async def receive(self) -> Response | None:
        try:
            message = await self._call.read()
        except (grpc.RpcError, asyncio.CancelledError):
            message = grpc.aio.EOF
        if message is grpc.aio.EOF:
            self.ended.set()
            return None
        return message  # type: ignore[no-any-return]


class Agent:
    """Connects as a node, and runs `play` on each channel that the coordinator asks it to open."""

    def __init__(self, c: RunningCoordinator, credentials: Credentials, play: Play) -> None:
        self._channel = c.channel(credentials)
        self._stub = session_pb2_grpc.SessionServiceStub(self._channel)
        self._play = play
        self._tasks: list[asyncio.Task[None]] = []
        self.welcomed = asyncio.Event()
        self.channels: list[AgentChannel] = []

    async def __aenter__(self) -> Agent:
        self._tasks.append(asyncio.create_task(self._session()))
        await asyncio.wait_for(self.welcomed.wait(), 60)
        return self

    async def __aexit__(self, *_: object) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._channel.close()

    async def _session(self) -> None:
        call = self._stub.Connect()
        hello = session_pb2.Hello(boot_id="b", instance_id="i")
        hello.device.capacity.cpu_millis = 4000
        hello.device.capacity.memory_bytes = 8 * 2**30
        hello.device.capacity.storage_bytes = 2**40
        hello.device.capacity.pids = 10_000
        hello.device.runtimes.add(name="containerd", available=True)
        await call.write(session_pb2.ConnectRequest(hello=hello))
        heartbeat = session_pb2.Heartbeat(sequence=1)
        heartbeat.usage.power_source = "mains"
        await call.write(session_pb2.ConnectRequest(heartbeat=heartbeat))
        async for message in call:
            kind = message.WhichOneof("message")
            if kind == "welcome":
                self.welcomed.set()
            elif kind == "open_channel":
                self._tasks.append(asyncio.create_task(self._open(message.open_channel)))

    async def _open(self, opening: session_pb2.OpenChannel) -> None:
        call = self._stub.Channel()
        channel = AgentChannel(call)
        self.channels.append(channel)
        await channel.send(channel_id=opening.channel_id)
        await self._play(channel, opening)


@pytest.fixture
async def c(tmp_path: Path) -> AsyncIterator[RunningCoordinator]:
    async with running_coordinator(tmp_path, listen__http="127.0.0.1:0") as running:
        yield running


async def _until(c: RunningCoordinator, condition: Callable[[State], Any]) -> Any:
    """Waits until `condition` is true for the replicated state, and returns its result."""
    snapshot = c.store.snapshot
    found = condition(snapshot.state)
    watch = c.store.watch(snapshot.index)
    try:
        while not found:
            async with asyncio.timeout(60):
                found = condition((await anext(watch)).state)
    finally:
        watch.close()
    return found


async def _replica(c: RunningCoordinator) -> Replica:
    """A replica that the real reconcile loop and scheduler have placed on n1."""
    await _until(c, lambda state: state.nodes["n1"].state is NodeState.READY)
    await c.put_workload("web")
    return await _until(c, lambda state: next((r for r in state.replicas.values() if r.node_id == "n1"), None))


def _stub(channel: grpc.aio.Channel) -> Any:
    return control_pb2_grpc.WorkloadServiceStub(channel)


async def test_logs_flow_from_the_node_to_the_client(c: RunningCoordinator) -> None:
    asked: list[session_pb2.LogsOpen] = []

    async def play(channel: AgentChannel, opening: session_pb2.OpenChannel) -> None:
        asked.append(opening.logs)
        for number in range(100):
            await channel.send(log=session_pb2.LogChunk(data=f"line {number}\n".encode()))
        await channel.send(end=session_pb2.ChannelEnd())
        await channel.receive()

    async with Agent(c, await c.node("n1"), play), c.channel() as channel:
        replica = await _replica(c)
        request = control_pb2.LogsRequest(replica_id=replica.id[:8], tail_lines=-1, since_ms=60_000, timestamps=True)
        before_ms = c.coordinator.clock.now_ms()
        data = b"".join([chunk.data async for chunk in _stub(channel).Logs(request)])
        assert data == b"".join(f"line {number}\n".encode() for number in range(100))
        assert asked[0].replica_id == replica.id, "the prefix was completed"
        assert before_ms <= asked[0].since_ms + 60_000 <= c.coordinator.clock.now_ms()
        assert asked[0].timestamps


async def test_client_disconnect_cancels_the_work_on_the_node(c: RunningCoordinator) -> None:
    async def play(channel: AgentChannel, opening: session_pb2.OpenChannel) -> None:
        await channel.send(log=session_pb2.LogChunk(data=b"first\n"))
        await channel.receive()

    async with Agent(c, await c.node("n1"), play) as agent, c.channel() as channel:
        replica = await _replica(c)
        call = _stub(channel).Logs(control_pb2.LogsRequest(replica_id=replica.id, follow=True, tail_lines=-1))
        assert (await call.read()).data == b"first\n"
        call.cancel()
        await asyncio.wait_for(agent.channels[0].ended.wait(), 60)


async def test_http_logs_are_plain_text(c: RunningCoordinator) -> None:
    async def play(channel: AgentChannel, opening: session_pb2.OpenChannel) -> None:
        assert opening.logs.tail_lines == -1
        await channel.send(log=session_pb2.LogChunk(data=b"first\nsecond\n"))
        if opening.logs.follow:
            await channel.receive()
            return
        broke = session_pb2.ChannelEnd(error_code="unavailable", error_message="the disk went away")
        await channel.send(end=broke if opening.logs.previous else session_pb2.ChannelEnd())
        await channel.receive()

    async with Agent(c, await c.node("n1"), play) as agent, c.http() as http:
        logs = f"/v1/replicas/{(await _replica(c)).id}/logs"
        async with http.get(logs) as answer:
            assert (answer.status, answer.content_type) == (200, "text/plain")
            assert await answer.text() == "first\nsecond\n"
        async with http.get(f"{logs}?previous") as answer:
            with pytest.raises(aiohttp.ClientPayloadError):  # a partial response must not look complete
                await answer.read()
        async with http.get(f"{logs}?follow") as answer:
            assert await answer.content.readline() == b"first\n"
            answer.close()
        await asyncio.wait_for(agent.channels[-1].ended.wait(), 60)


async def test_a_slow_client_slows_the_node_down(c: RunningCoordinator) -> None:
    sent = 0

    async def play(channel: AgentChannel, opening: session_pb2.OpenChannel) -> None:
        nonlocal sent
        for _ in range(400):
            await channel.send(log=session_pb2.LogChunk(data=b"x" * 256 * 1024))
            sent += 1
        await channel.send(end=session_pb2.ChannelEnd())
        await channel.receive()

    async with Agent(c, await c.node("n1"), play), c.channel() as channel:
        replica = await _replica(c)
        call = _stub(channel).Logs(control_pb2.LogsRequest(replica_id=replica.id, tail_lines=-1))
        received = len((await call.read()).data)
        last = -1
        while sent != last:  # until back-pressure blocks the node
            last = sent
            await asyncio.sleep(0.2)
        assert sent < 300, "100 MiB must not be buffered for a stalled reader"
        while (chunk := await call.read()) is not grpc.aio.EOF:
            received += len(chunk.data)
        assert received == 400 * 256 * 1024


@pytest.mark.parametrize(
    ("code", "said", "reason", "remedy"),
    [
        ("not_found", "ContainerNotFound", "ContainerNotFound", "it has größer"),
        ("failed_precondition", "", "FailedPrecondition", ""),
        ("invalid_argument", "CommandNotFound", "CommandNotFound", "see the image"),
    ],
)
async def test_the_nodes_error_reaches_the_client(
    c: RunningCoordinator, code: str, said: str, reason: str, remedy: str
) -> None:
    async def play(channel: AgentChannel, opening: session_pb2.OpenChannel) -> None:
        end = session_pb2.ChannelEnd(
            error_code=code, error_message="no container named x", error_reason=said, error_remedy=remedy
        )
        await channel.send(end=end)
        await channel.receive()

    async with Agent(c, await c.node("n1"), play), c.channel() as channel:
        replica = await _replica(c)
        error = await failure_of(_stub(channel).Logs(control_pb2.LogsRequest(replica_id=replica.id)).read())
        assert (error.code, error.message, error.reason) == (code, "no container named x", reason)
        assert error.remedy == remedy


async def _shell(channel: AgentChannel, opening: session_pb2.OpenChannel) -> None:
    """Echoes its input in capitals, prints its terminal size, and exits with status 42 at EOF."""
    await channel.send(ready=session_pb2.ChannelReady())
    await channel.send(stderr=" ".join(opening.exec.command).encode())
    while (frame := await channel.receive()) is not None:
        kind = frame.WhichOneof("frame")
        if kind == "stdin":
            await channel.send(stdout=frame.stdin.upper())
        elif kind == "resize":
            await channel.send(stdout=f"{frame.resize.columns}x{frame.resize.rows}".encode())
        elif kind == "signal":
            await channel.send(stdout=f"signal {frame.signal}".encode())
        elif kind == "stdin_closed":
            await channel.send(end=session_pb2.ChannelEnd(exit_code=42))


def _start(replica: Replica) -> control_pb2.ExecRequest:
    return control_pb2.ExecRequest(
        start=control_pb2.ExecStart(replica_id=replica.id, command=["sh", "-c"], stdin=True, tty=True)
    )


@pytest.mark.parametrize("says_so", [True, False])
async def test_exec_both_ways_to_the_exit_code(c: RunningCoordinator, says_so: bool) -> None:
    async with Agent(c, await c.node("n1"), _shell), c.channel() as channel:
        call = _stub(channel).Exec()
        await call.write(_start(await _replica(c)))
        answers = [await call.read(), await call.read()]
        assert answers[0].started
        assert answers[1].stderr == b"sh -c"
        await call.write(control_pb2.ExecRequest(stdin=b"hello"))
        assert (await call.read()).stdout == b"HELLO"
        await call.write(control_pb2.ExecRequest(resize=session_pb2.TerminalSize(columns=80, rows=24)))
        assert (await call.read()).stdout == b"80x24"
        await call.write(control_pb2.ExecRequest(signal=2))
        assert (await call.read()).stdout == b"signal 2"
        if says_so:
            await call.write(control_pb2.ExecRequest(stdin_closed=True))
        else:
            await call.done_writing()
        assert (await call.read()).exit_code == 42
        assert await call.read() is grpc.aio.EOF
        assert await call.code() is grpc.StatusCode.OK


async def test_invalid_exec_requests_are_refused(c: RunningCoordinator) -> None:
    async with Agent(c, await c.node("n1"), _shell), c.channel() as channel:
        replica = await _replica(c)
        for message, reason in [
            (control_pb2.ExecRequest(stdin=b"x"), "FirstMessageMissing"),
            (control_pb2.ExecRequest(start=control_pb2.ExecStart(replica_id=replica.id)), "FieldRequired"),
            (control_pb2.ExecRequest(start=control_pb2.ExecStart(replica_id="x", command=["sh"])), "ReplicaNotFound"),
            (  # an id prefix may match another replica later
                control_pb2.ExecRequest(start=control_pb2.ExecStart(replica_id=replica.id[:-1], command=["sh"])),
                "ReplicaNotFound",
            ),
        ]:
            call = _stub(channel).Exec()
            await call.write(message)
            assert (await failure_of(call.read())).reason == reason
        call = _stub(channel).Exec()
        await call.write(_start(replica))
        assert (await call.read()).started
        await call.write(_start(replica))  # a second start
        assert (await call.read()).stderr
        assert (await failure_of(call.read())).reason == "BadExecMessage"


async def test_an_exec_whose_node_goes_away_is_unavailable(c: RunningCoordinator) -> None:
    started = asyncio.Event()

    async def play(channel: AgentChannel, opening: session_pb2.OpenChannel) -> None:
        await channel.send(ready=session_pb2.ChannelReady())
        await started.wait()
        channel._call.cancel()

    async with Agent(c, await c.node("n1"), play), c.channel() as channel:
        call = _stub(channel).Exec()
        await call.write(_start(await _replica(c)))
        assert (await call.read()).started
        started.set()
        error = await failure_of(call.read())
        assert (error.code, error.reason) == ("unavailable", "ChannelBroken")


async def test_disconnected_node_is_reported(c: RunningCoordinator) -> None:
    credentials = await c.node("n1")
    async with Agent(c, credentials, _shell), c.channel() as channel:
        replica = await _replica(c)
    async with c.channel() as channel:
        await eventually(c.hub.connected, lambda nodes: not nodes)
        error = await failure_of(_stub(channel).Logs(control_pb2.LogsRequest(replica_id=replica.id)).read())
        assert error.reason == "NodeNotConnected"


async def test_logs_of_an_unplaced_replica(c: RunningCoordinator) -> None:
    await c.put_workload("web")
    replica = await _until(c, lambda state: next(iter(state.replicas.values()), None))
    async with c.channel() as channel:
        error = await failure_of(_stub(channel).Logs(control_pb2.LogsRequest(replica_id=replica.id)).read())
    assert error.reason == "ReplicaNotPlaced"


class Registry:
    """Receives an image archive frame by frame."""

    def __init__(self) -> None:
        self.data = b""
        self.complete = False
        self.reference = ""

    async def play(self, channel: AgentChannel, opening: session_pb2.OpenChannel) -> None:
        if opening.WhichOneof("open") == "list_images":
            for name in ("b:1", "a:1"):
                await channel.send(image=session_pb2.ImageInfo(reference=name))
            await channel.send(end=session_pb2.ChannelEnd())
            await channel.receive()
            return
        self.reference = opening.import_image.reference
        while (frame := await channel.receive()) is not None:
            self.data += frame.data
            if frame.data_end:
                self.complete = True
                await channel.send(image=session_pb2.ImageInfo(reference="web:1", size_bytes=len(self.data)))
                await channel.send(end=session_pb2.ChannelEnd())


async def test_pings_and_a_diagnosis_come_from_the_node_itself(c: RunningCoordinator) -> None:
    asked: list[session_pb2.OpenChannel] = []

    async def play(channel: AgentChannel, opening: session_pb2.OpenChannel) -> None:
        asked.append(opening)
        if opening.HasField("ping"):
            for number in range(opening.ping.count):
                await channel.send(pong=session_pb2.Pong(rtt_us=number + 1))
        else:
            await channel.send(finding=session_pb2.NetworkFinding(level="ok", check="nat", text="none"))
        await channel.send(end=session_pb2.ChannelEnd())
        await channel.receive()

    async with Agent(c, await c.node("n1"), play), c.channel() as channel:
        await c.node("n2")
        await _until(c, lambda state: state.nodes["n1"].state is NodeState.READY)
        nodes = control_pb2_grpc.NodeServiceStub(channel)
        found = [each async for each in nodes.Ping(control_pb2.PingRequest(source="n1", node="n2"))]
        assert [(each.target, each.pong.rtt_us) for each in found] == [("n2", n) for n in (1, 2, 3, 4)]
        assert (asked[0].ping.node_id, asked[0].ping.interval_ms) == ("n2", 1000)
        for target, reason in (({"node": "n1"}, "SameNode"), ({"service": "web"}, "TargetNotFound")):
            call = nodes.Ping(control_pb2.PingRequest(source="n1", **target))
            assert (await failure_of(call.read())).reason == reason
        answers = [each async for each in nodes.DiagnoseNetwork(control_pb2.DiagnoseNetworkRequest())]
        one, two = ({each.check: each.level for each in answer.findings} for answer in answers)
        assert one == {"nat": "ok", "clock": "ok"}
        assert two == {"session": "warning"}, "an offline device is not an error"
        assert list(asked[-1].diagnose.away) == ["n2"]
        (named,) = [each async for each in nodes.DiagnoseNetwork(control_pb2.DiagnoseNetworkRequest(id="n2"))]
        assert [each.level for each in named.findings] == ["problem"], "unless it is asked for"


async def test_an_image_is_imported_and_listed(c: RunningCoordinator) -> None:
    registry = Registry()
    chunk = bytes(range(256)) * 4096  # 1 MiB
    async with Agent(c, await c.node("n1"), registry.play), c.channel() as channel:
        stub = control_pb2_grpc.ImageServiceStub(channel)

        async def archive() -> AsyncIterator[control_pb2.ImportImageRequest]:
            yield control_pb2.ImportImageRequest(start=control_pb2.ImportStart(node_id="n1", reference="web:1"))
            for _ in range(9):
                yield control_pb2.ImportImageRequest(data=chunk)
            yield control_pb2.ImportImageRequest(end=True)

        answers = [answer async for answer in stub.ImportImage(archive())]
        assert registry.data == chunk * 9
        assert registry.reference == "web:1"
        assert [answer.received_bytes for answer in answers] == [4 * 2**20, 8 * 2**20, 9 * 2**20]
        assert [image.reference for image in answers[-1].images] == ["web:1"]
        listed = await stub.ListImages(control_pb2.ListImagesRequest(node_id="n1"))
        assert [image.reference for image in listed.images] == ["a:1", "b:1"]


async def test_an_archive_that_breaks_off_is_not_imported(c: RunningCoordinator) -> None:
    registry = Registry()
    async with Agent(c, await c.node("n1"), registry.play) as agent, c.channel() as channel:
        call = control_pb2_grpc.ImageServiceStub(channel).ImportImage()
        await call.write(control_pb2.ImportImageRequest(start=control_pb2.ImportStart(node_id="n1")))
        await call.write(control_pb2.ImportImageRequest(data=b"half"))
        await call.done_writing()
        assert (await failure_of(call.read())).reason == "ArchiveIncomplete"
        await asyncio.wait_for(agent.channels[0].ended.wait(), 60)
        assert not registry.complete


async def test_blob_transfer_fails_over_to_another_node(c: RunningCoordinator) -> None:
    """Over real connections, a call that breaks while both sides write must not block the reader."""
    layer = hashlib.sha256(b"layer").digest() * (9 * 2**20 // 32)
    digest = "sha256:" + hashlib.sha256(layer).hexdigest()
    offsets: list[int] = []

    async def play(channel: AgentChannel, opening: session_pb2.OpenChannel) -> None:
        offset = opening.serve_blob.offset
        await channel.send(ready=session_pb2.ChannelReady(blob_bytes=len(layer)))
        offsets.append(offset)
        for start in range(offset, len(layer) if offset else 6 * 2**20, 2**18):
            await channel.send(data=layer[start : start + 2**18])
        if not offset:  # the first sender disconnects midway
            channel.hang_up()
            return
        await channel.send(data_end=True)
        await channel.send(end=session_pb2.ChannelEnd())
        await channel.receive()

    async def never(channel: AgentChannel, opening: session_pb2.OpenChannel) -> None:
        raise AssertionError("the requester is not asked for the blob")

    credentials = await c.node("n1")
    neighbours = Neighbours()
    neighbours.dial = lambda: Connection(c.api_address, credentials, c.coordinator.clock).fetch_blob()

    async def fetch(image: str) -> bytes:
        transfer = Transfer(neighbours, parse(image), digest=digest, size=len(layer), progress=Progress())
        return b"".join([piece async for piece in transfer.pieces(0)])

    async with Agent(c, credentials, never):
        await _replica(c)
        async with Agent(c, await c.node("n2"), play), Agent(c, await c.node("n3"), play):
            await _until(c, lambda state: all(state.nodes[n].state is NodeState.READY for n in ("n2", "n3")))
            async with asyncio.timeout(25):  # shorter than the timeout for a silent sender
                assert await fetch("web:1") == layer
            with pytest.raises(FailedPrecondition) as refused:
                await fetch("other:1")
            assert "was not assigned to run or pull" in refused.value.message
    assert 0 < offsets[-1] <= 6 * 2**20
