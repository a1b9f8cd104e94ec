"""A node's session with a real hub, whose reports a test chooses."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Coroutine
from typing import Any, Final

from cloudless import build
from cloudless.aio.clock import Clock
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1 import types_pb2 as t
from cloudless.coordinator.core.state import State
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.core.model import NodeState
from cloudless.core.spec_schema import SPEC_SCHEMA
from cloudless.errors import CloudlessError
from cloudless.testing.control.assignments import opened
from cloudless.testing.control.channels import Script
from cloudless.testing.fakes.streams import pair

_RUNNING_FOR_MS: Final = 20_000  # longer than `--wait` watches a new container


class ScriptedAgent:
    """A server of 4 CPUs and 8 GiB. It reports a new replica in the phase `starts_as`, and a stopping one as gone if
    `stops` is set. A test changes the public attributes inside `Control.node`."""

    def __init__(self, name: str, clock: Clock, script: Script) -> None:
        self.name = name
        self.device = t.DeviceInfo(
            device_class=t.DEVICE_CLASS_SERVER,
            arch="amd64",
            os="linux",
            kernel="6.18",
            agent_version=build.version(),
            spec_schema=SPEC_SCHEMA,
            capacity={"cpu_millis": 4000, "memory_bytes": 8 * 2**30},
            runtimes=[{"name": "containerd", "version": "1.6.20", "available": True}],
            features=[{"name": "seccomp", "available": True}, {"name": "apparmor", "detail": "not in this kernel"}],
        )
        self.usage = t.NodeUsage(cpu_millis=500, memory_bytes=2**30, battery_percent=-1)
        self.starts_as = t.REPLICA_PHASE_READY
        self.stops = True
        self.statuses: dict[str, Any] = {}  # of every replica that it was ever assigned
        self.connected = False
        self._clock, self._script = clock, script
        self._skew_ms = 0
        self._tasks: list[asyncio.Task[None]] = []
        self._assigned: list[Any] = []
        self._sent = self._heard = self._recorded = 0

    async def connect(self, hub: SessionHub, *, skew_ms: int, revision: int) -> None:
        self._hub, self._skew_ms, self.connected = hub, skew_ms, True
        self._stream, far = pair(capacity=0)
        hello = pb.Hello(boot_id=self.name, instance_id="1", device=self.device, assignments_revision=revision)
        hello.wall_clock_ms = self._clock.now_ms() + skew_ms
        await self._send(hello=hello)
        await self.report()
        self._spawn(hub.serve(self.name, far))
        self._spawn(self._follow())

    async def leave(self) -> None:
        await self._send(goodbye=pb.Goodbye())
        self.connected = False

    async def report(self) -> None:
        self._sent += 1
        report = pb.ReplicaReport(sequence=self._sent)
        for each in self._assigned:
            if each.replica_id not in self.statuses:
                self.statuses[each.replica_id] = self._started(each.spec)
            status = self.statuses[each.replica_id]
            report.replicas.add(replica_id=each.replica_id, status=status, gone=each.stopping and self.stops)
        beat = pb.Heartbeat(sequence=self._sent, usage=self.usage, wall_clock_ms=self._clock.now_ms() + self._skew_ms)
        await self._send(heartbeat=beat)
        await self._send(device=self.device)
        await self._send(report=report)

    def is_settled(self, state: State) -> bool:
        """Whether it has its assignments, and the coordinator has recorded its reports."""
        if self.name not in state.nodes:
            return True
        if not self.connected:
            return state.nodes[self.name].state is not NodeState.READY
        wanted = [(each.replica_id, each.stopping) for each in assignments_for(state, self.name)]
        known = [(each.replica_id, each.stopping) for each in self._assigned]
        return known == wanted and self._sent == self._heard == self._recorded

    async def _follow(self) -> None:
        while (message := await self._stream.receive()) is not None:
            match message.WhichOneof("message"):
                case "signed_assignments":
                    self._assigned = list(opened(message).assignments.assignments)
                    await self.report()
                case "heartbeat_ack":
                    self._heard = max(self._heard, message.heartbeat_ack.sequence)
                case "report_ack":
                    self._recorded = message.report_ack.sequence
                case "open_channel":
                    near, far = pair()
                    self._spawn(self._hub.accept_channel(self.name, far))
                    self._spawn(self._script.serve(self.name, message.open_channel, near))
        self.connected = False

    def _started(self, spec: Any) -> Any:
        address = f"10.88.{len(self.statuses) // 250}.{len(self.statuses) % 250 + 2}"
        status = t.ReplicaStatus(phase=self.starts_as, runtime="containerd", address=address)
        ready, at_ms = self.starts_as == t.REPLICA_PHASE_READY, self._clock.now_ms() - _RUNNING_FOR_MS
        for container in spec.containers:
            status.containers.add(name=container.name, state="running", ready=ready, started_at_ms=at_ms)
            for port in container.ports:
                status.ports.add(name=port.name, container_port=port.container_port, protocol=port.protocol)
        return status

    async def _send(self, **message: Any) -> None:
        if self.connected:
            await self._stream.send(pb.ConnectRequest(**message))

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        async def run() -> None:
            with contextlib.suppress(CloudlessError):  # the node was removed, or the coordinator is stopping
                await work

        self._tasks.append(asyncio.create_task(run()))

    async def close(self) -> None:
        """Raises the exception of a script that has failed."""
        for task in self._tasks:
            task.cancel()
        for result in await asyncio.gather(*self._tasks, return_exceptions=True):
            if isinstance(result, Exception):
                raise result
