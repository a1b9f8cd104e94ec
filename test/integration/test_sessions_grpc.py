"""Sessions and channels over real gRPC and mTLS, where the unit tests use in-memory streams."""

import asyncio
import contextlib
import gc

import grpc
import pytest

from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1 import session_pb2_grpc
from cloudless.api.v1.convert import to_proto
from cloudless.api.v1.types_pb2 import DeviceInfo as DeviceMessage
from cloudless.coordinator.core.commands import PutWorkload, RemoveNode
from cloudless.coordinator.sessions.channels import NodeChannel
from cloudless.coordinator.sessions.session import AgentSession
from cloudless.core.model import DeviceInfo, NodeState, RuntimeInfo
from cloudless.core.policy import Admission, Policy
from cloudless.core.spec import Container, EnvVar, Metadata, ResourceAmounts, Resources, WorkloadSpec
from cloudless.errors import FailedPrecondition, PermissionDenied, Unavailable
from cloudless.identity.channel import error_from_rpc
from cloudless.testing.control.assignments import opened
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.waiting import eventually

DEVICE = to_proto(
    DeviceInfo(
        capacity=ResourceAmounts(cpu_millis=1000, memory_bytes=2**30),
        runtimes=(RuntimeInfo("containerd", available=True),),
    ),
    DeviceMessage,
)
LOGS = pb.OpenChannel(logs=pb.LogsOpen(replica_id="r1"))


@pytest.fixture
async def coordinator(tmp_path):
    async with running_coordinator(tmp_path, session__heartbeat_interval_ms=200) as running:
        yield running


class Node:
    """A minimal gRPC agent that keeps a session, sends heartbeats, and echoes on each channel."""

    def __init__(self, coordinator, credentials):
        self.grpc = coordinator.channel(credentials)
        self.stub = session_pb2_grpc.SessionServiceStub(self.grpc)
        self.messages = []
        self.told = asyncio.Event()
        self.assigned = []
        self.dialled = []
        self.tasks = []

    async def connect(self, instance="i1"):
        self.call = self.stub.Connect()
        await self.call.write(pb.ConnectRequest(hello=pb.Hello(boot_id="b", instance_id=instance, device=DEVICE)))
        self.tasks = [asyncio.ensure_future(self._read()), asyncio.ensure_future(self._beat())]
        return self

    async def _read(self):
        with contextlib.suppress(grpc.RpcError, asyncio.CancelledError):
            async for received in self.call:
                message = opened(received)
                self.messages.append(message.WhichOneof("message"))
                self.told.set()
                if message.HasField("assignments"):
                    self.assigned.append(message.assignments)
                if message.HasField("open_channel"):
                    self.tasks.append(asyncio.ensure_future(self._echo(message.open_channel)))

    async def _beat(self):
        with contextlib.suppress(grpc.RpcError, asyncio.InvalidStateError):
            for sequence in range(1, 10_000):
                await self.call.write(pb.ConnectRequest(heartbeat=pb.Heartbeat(sequence=sequence)))
                await asyncio.sleep(0.2)

    async def _echo(self, opening):
        call = self.stub.Channel()
        self.dialled.append(call)
        await call.write(pb.ChannelRequest(channel_id=opening.channel_id))
        async for frame in call:
            if frame.HasField("stdin_closed"):
                await call.write(pb.ChannelRequest(end=pb.ChannelEnd(exit_code=7)))
                await call.done_writing()
                return
            await call.write(pb.ChannelRequest(stdout=frame.stdin))

    async def until(self, condition):
        async with asyncio.timeout(60):
            while not condition():
                self.told.clear()
                await self.told.wait()

    async def close(self):
        for task in self.tasks:
            task.cancel()
        await asyncio.gather(*self.tasks, return_exceptions=True)
        await self.grpc.close()


@contextlib.asynccontextmanager
async def connected(coordinator, name="n1", instance="i1"):
    node = await Node(coordinator, await coordinator.node(name)).connect(instance)
    try:
        await until(coordinator, lambda state: state.nodes[name].state is NodeState.READY)
        yield node
    finally:
        await node.close()


async def until(coordinator, test):
    watch = coordinator.store.watch()
    while not test(coordinator.state):
        await asyncio.wait_for(anext(watch), 60)
    watch.close()


async def test_a_session_and_a_channel_both_ways(coordinator):
    async with connected(coordinator) as node:
        # the node is ready in the state before it gets its assignments
        await node.until(lambda: "assignments" in node.messages)
        assert [kind for kind in node.messages if kind != "heartbeat_ack"][:2] == ["welcome", "assignments"]
        assert node.messages[0] == "welcome"
        assert coordinator.state.nodes["n1"].device.capacity.cpu_millis == 1000
        async with await coordinator.hub.open_channel("n1", LOGS) as channel:
            for number in range(200):
                await channel.send(pb.ChannelResponse(stdin=b"x" * number))
                assert (await channel.receive()).stdout == b"x" * number
            await channel.send(pb.ChannelResponse(stdin_closed=True))
            assert (await channel.receive()).end.exit_code == 7
            assert await channel.receive() is None
        assert await node.dialled[0].code() is grpc.StatusCode.OK
        # The coordinator closes the channel while the node is waiting.
        channel = await coordinator.hub.open_channel("n1", LOGS)
        waiting = asyncio.ensure_future(channel.receive())
        await channel.send(pb.ChannelResponse(stdin=b"hello"))
        assert (await waiting).stdout == b"hello"
        await channel.close()
        assert await asyncio.wait_for(node.dialled[1].code(), 60) is grpc.StatusCode.OK
        await eventually(lambda: coordinator.hub.live("n1").heartbeat_age_ms, lambda age_ms: age_ms < 5000)


async def test_a_killed_agent_is_detected_through_its_streams(tmp_path):
    # A broken stream signals a failure only within two heartbeat intervals of the last heartbeat.
    running = running_coordinator(tmp_path, session__heartbeat_interval_ms=4000)
    async with running as coordinator, connected(coordinator) as node:
        channel = await coordinator.hub.open_channel("n1", LOGS)
        await node.close()
        with pytest.raises(Unavailable):
            await asyncio.wait_for(channel.receive(), 60)
        await until(coordinator, lambda state: state.nodes["n1"].state is NodeState.UNREACHABLE)
        assert coordinator.state.nodes["n1"].state_reason == "its connection broke"
        assert coordinator.hub.live("n1") is None
        with pytest.raises(FailedPrecondition) as caught:
            await coordinator.hub.open_channel("n1", LOGS)
        assert caught.value.reason == "NodeNotConnected"


async def test_assignments_may_exceed_the_request_size_limit(coordinator):
    async with connected(coordinator) as node:
        large = tuple(EnvVar(f"V{number}", "x" * 100_000) for number in range(2))
        limits = Resources(limits=ResourceAmounts(memory_bytes=2**20, pids=8))  # no requests, so that all replicas fit
        main = Container(name="main", image="web:1", env=large, resources=limits)
        spec = WorkloadSpec(containers=(main,), replicas=30)
        admission = Admission(coordinator.state.epoch(Policy))
        put = PutWorkload(Metadata("web", "default"), spec, admission=admission)
        await coordinator.store.propose(put, actor="user/admin")
        await until(coordinator, lambda state: len(state.replicas_by_node.get("n1", ())) == 30)
        await node.until(lambda: node.assigned and len(node.assigned[-1].assignments) == 30)
        assert node.assigned[-1].ByteSize() > 4 * 2**20
        assert coordinator.hub.live("n1") is not None


async def test_another_node_cannot_take_a_channel(coordinator):
    async with connected(coordinator), connected(coordinator, "n2") as thief:
        call = thief.stub.Channel()
        await call.write(pb.ChannelRequest(channel_id="guessed"))
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await call.read()
        error = error_from_rpc(caught.value)
        assert isinstance(error, PermissionDenied)
        assert error.reason == "ChannelUnknown"


async def test_refused_replaced_and_removed_sessions_get_a_reason(coordinator):
    async with connected(coordinator) as node:
        first = node.call
        second = node.stub.Connect()
        await second.write(pb.ConnectRequest(hello=pb.Hello(instance_id="i2", device=DEVICE)))
        assert await asyncio.wait_for(second.code(), 60) is grpc.StatusCode.FAILED_PRECONDITION
        assert dict(await second.trailing_metadata())["cloudless-reason"] == "IdentityInUse"
        await until(coordinator, lambda state: any(e.type == "security.identity_conflict" for e in state.events))
        told = next(e for e in coordinator.state.events if e.type == "security.identity_conflict")
        assert all("127.0.0.1" in told.metadata[key] for key in ("address", "refused_address"))
        node.tasks[1].cancel()  # it stops sending heartbeats, but stays connected
        second = node.stub.Connect()
        await second.write(pb.ConnectRequest(hello=pb.Hello(instance_id="i2", device=DEVICE)))
        assert (await second.read()).HasField("welcome")
        assert await asyncio.wait_for(first.code(), 60) is grpc.StatusCode.FAILED_PRECONDITION
        assert dict(await first.trailing_metadata())["cloudless-reason"] == "SessionReplaced"
        assert (await second.read()).HasField("signed_assignments")
        await coordinator.store.propose(RemoveNode("n1"), actor="user/admin")
        assert await asyncio.wait_for(second.code(), 60) is grpc.StatusCode.PERMISSION_DENIED
        assert dict(await second.trailing_metadata())["cloudless-reason"] == "NodeRemoved"


@pytest.mark.soak
async def test_ended_channel_leaves_no_reference_cycles(coordinator):
    """gRPC counts a call as an open stream while anything refers to it, and refuses new ones beyond a limit."""

    def channels():
        return sum(isinstance(each, NodeChannel) for each in gc.get_objects())

    async with connected(coordinator) as node:
        gc.collect()
        gc.disable()
        try:
            before = channels()
            for end in ("closed", "closed in a wait", "ended by the node", "broken"):
                async with await coordinator.hub.open_channel("n1", LOGS) as channel:
                    await channel.send(pb.ChannelResponse(stdin=b"x"))
                    assert (await channel.receive()).stdout == b"x"
                    waiting = asyncio.ensure_future(channel.receive())
                    await asyncio.sleep(0)
                    if end == "closed":
                        waiting.cancel()
                    elif end == "ended by the node":
                        await channel.send(pb.ChannelResponse(stdin_closed=True))
                        assert (await waiting).HasField("end")
                    elif end == "broken":
                        node.dialled[-1].cancel()
                        with pytest.raises(Unavailable):
                            await waiting
                await asyncio.wait([waiting])
                del channel, waiting
                await eventually(channels, lambda seen: seen <= before)
        finally:
            gc.enable()


@pytest.mark.soak
async def test_ended_session_leaves_no_reference_cycles(coordinator):
    """A coordinator rarely runs a full garbage collection, so a session's cycles would stay for weeks."""

    def sessions():
        return sum(isinstance(each, AgentSession) for each in gc.get_objects())

    credentials = await coordinator.node("n1")
    gc.collect()
    gc.disable()
    try:
        for end in ("said goodbye", "ended its stream", "broke", "moved", "was replaced"):
            node = await Node(coordinator, credentials).connect()
            await node.until(lambda node=node: "assignments" in node.messages)
            if end == "said goodbye":
                await node.call.write(pb.ConnectRequest(goodbye=pb.Goodbye(reason="off")))
            elif end == "ended its stream":
                node.tasks[1].cancel()
                await node.call.done_writing()
            elif end == "broke":
                node.call.cancel()
            elif end == "moved":
                moved = await Node(coordinator, credentials).connect()
                await node.call.code()
                await moved.close()
            else:
                coordinator.hub._sessions["n1"].end(FailedPrecondition("no", reason="SessionReplaced"))
            await node.call.code()
            await node.close()
            await eventually(lambda: not sessions())
    finally:
        gc.enable()
