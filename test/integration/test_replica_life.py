"""The replica lifecycle under a supervisor on a real containerd: health checks, hooks, restarts, OOM kills, and an
update behind one host port."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio

from cloudless.agent.core.model import RunProbe
from cloudless.agent.core.probes import ProbeKind
from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime
from cloudless.agent.state.journal import Journal
from cloudless.agent.supervisor.probes import NetworkProber, Prober
from cloudless.agent.supervisor.supervisor import Supervisor
from cloudless.aio.clock import SystemClock
from cloudless.core.model import Assignment, ReplicaPhase, ReplicaStatus
from cloudless.core.spec import (
    Backoff,
    Container,
    ContainerPort,
    ExecProbe,
    GrpcProbe,
    HttpProbe,
    PreStop,
    Probe,
    ResourceAmounts,
    Resources,
    RestartPolicy,
    RestartPolicyKind,
    TcpProbe,
    Termination,
    WorkloadSpec,
)
from cloudless.errors import Unavailable
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures.containerd import BOX, ContainerdMachine
from cloudless.testing.waiting import eventually

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("replica-life")]

P = ReplicaPhase
POLITE = "trap 'cat /tmp/hook; echo term; exit 0' TERM; echo ready; while :; do sleep 100 & wait $!; done"
GRPC_SERVER = """
import asyncio, sys, grpc
from grpc_health.v1 import health, health_pb2, health_pb2_grpc

async def main():
    servicer = health.aio.HealthServicer()
    await servicer.set("db", health_pb2.HealthCheckResponse.SERVING)
    server = grpc.aio.server()
    health_pb2_grpc.add_HealthServicer_to_server(servicer, server)
    server.add_insecure_port("0.0.0.0:50051")
    await server.start()
    print("up", flush=True)
    await server.wait_for_termination()

asyncio.run(main())
"""


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    require_containerd()
    machine = ContainerdMachine(tmp_path_factory.mktemp("life"))
    machine.start()
    try:
        yield machine
    finally:
        machine.stop()


class ClockAhead(SystemClock):
    def __init__(self, ahead_ms: int) -> None:
        self._ahead_ms = ahead_ms

    def now_ms(self) -> int:
        return super().now_ms() + self._ahead_ms


class Node:
    def __init__(self, runtime: ContainerdRuntime, directory: Path) -> None:
        self.runtime = runtime
        self.directory = directory
        self.supervisor: Supervisor
        self._revision = 0

    @asynccontextmanager
    async def agent(self, prober: Prober | None = None, *, ahead_ms: int = 0) -> AsyncIterator[None]:
        """Runs the agent, and kills it when the block exits."""
        journal = Journal(self.directory / "journal", fabric="f")
        prober = prober or NetworkProber(self.runtime)
        self.supervisor = Supervisor(self.runtime, journal, ClockAhead(ahead_ms), prober, jitter=lambda: 0.5)
        self.supervisor.load()
        task = asyncio.ensure_future(self.supervisor.run())
        try:
            await self.supervisor.ready.wait()
            yield
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task

    async def assign(self, *assignments: Assignment) -> None:
        self._revision = max(self._revision, self.supervisor.revision) + 1
        await self.supervisor.assign(self._revision, assignments)

    def status(self, replica_id: str) -> ReplicaStatus:
        observation = self.supervisor.reports.get(replica_id)
        return observation.status if observation else ReplicaStatus()

    def log(self, replica_id: str) -> str:
        return self.runtime.log_path(replica_id, "main").read_text()

    async def until(self, check: Callable[[], bool], *, within_s: float = 60) -> None:
        async with asyncio.timeout(within_s):
            while not check():
                version = self.supervisor.reports.version
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(0.05):
                        await self.supervisor.reports.wait_beyond(version)

    async def until_phase(self, replica_id: str, phase: ReplicaPhase) -> None:
        await self.until(lambda: self.supervisor.phase(replica_id) is phase)

    async def until_served(self, port: int) -> None:
        _, writer = await eventually(lambda: asyncio.open_connection("127.0.0.1", port), retry=(OSError,))
        writer.close()

    async def stop(self, wanted: Assignment, *others: Assignment) -> None:
        """Stops the replica, and waits until its container has exited."""
        await self.assign(replace(wanted, stopping=True, stop_reason="ScaledDown"), *others)
        await self.until(lambda: self.gone(wanted) or self.status(wanted.replica_id).containers[0].state == "exited")

    def gone(self, wanted: Assignment) -> bool:
        observation = self.supervisor.reports.get(wanted.replica_id)
        return observation is not None and observation.gone


@pytest_asyncio.fixture
async def node(machine, tmp_path):
    place = machine.agent(tmp_path / "agent")
    runtime = ContainerdRuntime(place.config, data_dir=place.data_dir, clock=SystemClock())
    await runtime.start()
    await runtime.import_image(machine.box_archive)
    try:
        yield Node(runtime, tmp_path)
    finally:
        await runtime.close()
        await place.purge()
    assert place.leftovers() == []


def assignment(
    script: str,
    *,
    name: str = "web-1",
    generation: int = 1,
    grace_ms: int = 5_000,
    pre_stop: PreStop | None = None,
    policy: RestartPolicyKind = RestartPolicyKind.ALWAYS,
    **fields,
) -> Assignment:
    container = Container("main", BOX, command=("/bin/sh", "-c", script), **fields)
    spec = WorkloadSpec(
        containers=(container,),
        restart_policy=RestartPolicy(policy, 0, Backoff(initial_ms=100, max_ms=2_000)),
        termination=Termination(grace_ms, pre_stop),
    )
    return Assignment(name, "web", "default", generation, spec)


def shell(script: str, *, timeout_ms: int = 5_000, period_ms: int = 100, failures: int = 1) -> Probe:
    command = ExecProbe(("/bin/sh", "-c", script))
    return Probe(exec=command, timeout_ms=timeout_ms, period_ms=period_ms, failure_threshold=failures)


async def test_startup_gates_readiness_and_a_failed_liveness_check_restarts_the_container(node):
    wanted = assignment(
        "rm -f /tmp/sick; sleep 0.3; touch /tmp/up; " + POLITE,
        startup_probe=shell("test -e /tmp/up", failures=100),
        liveness_probe=shell("test ! -e /tmp/sick || { echo it is sick; exit 7; }", failures=2),
        readiness_probe=shell("test ! -e /tmp/sick"),
    )
    async with node.agent():
        await node.assign(wanted)
        await node.until_phase("web-1", P.READY)
        made_sick = shell("touch /tmp/sick")
        check = RunProbe("main", 0, ProbeKind.LIVENESS, made_sick, "")
        assert (await NetworkProber(node.runtime)("web-1", wanted, check))[0]
        await node.until(lambda: node.status("web-1").restart_count == 1)
        await node.until_phase("web-1", P.READY)
        last = node.status("web-1").containers[0]
        assert last.last_reason == "LivenessProbeFailed"
        await node.stop(wanted)
        await node.until(lambda: node.gone(wanted))


async def test_a_grpc_check_reaches_the_replicas_address(node):
    probe = Probe(grpc=GrpcProbe("50051", "db"), period_ms=100, timeout_ms=2_000)
    wanted = assignment(POLITE, readiness_probe=probe)
    async with node.agent():
        await node.assign(wanted)
        await node.until(lambda: "connection refused" in node.status("web-1").message)
        # runs in the replica's network, because no image with a gRPC server is available
        namespace = node.runtime._sandboxes.network_namespace("web-1")
        command = ["nsenter", f"--net={namespace}", sys.executable, "-c", GRPC_SERVER]
        server = subprocess.Popen(command, stdout=subprocess.PIPE)
        try:
            await asyncio.to_thread(server.stdout.readline)
            await node.until_phase("web-1", P.READY)
        finally:
            server.kill()
            server.wait()
            server.stdout.close()
        await node.until_phase("web-1", P.RUNNING)
        await node.stop(wanted)
        await node.until(lambda: node.gone(wanted))


async def test_killing_containerd_during_health_checks_stops_no_replica(machine, node):
    """Checks are in progress when containerd dies, become due while it is down, and resume when it returns. A failed
    check would restart its replica."""
    check = shell("busybox usleep 50000", timeout_ms=30_000, period_ms=300)
    wanted = [assignment(POLITE, name=f"web-{n}", liveness_probe=check) for n in range(4)]
    results: list[tuple[str, bool | None]] = []
    prober = NetworkProber(node.runtime)

    # All four checks may be in progress, and would just wait for containerd's return. So one is held back until
    # containerd is gone.
    hold, held, killed = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def probe(replica_id, assigned, asked):
        if replica_id == "web-0" and hold.is_set():
            held.set()
            await killed.wait()
        ok, detail = await prober(replica_id, assigned, asked)
        results.append((replica_id, ok))
        return ok, detail

    def checked() -> bool:
        return {name for name, ok in results if ok} == {each.replica_id for each in wanted}

    async with node.agent(probe):
        await node.assign(*wanted)
        await node.until(checked)
        running = {view.replica_id: view.containers for view in await node.runtime.list()}
        since = {each.replica_id: node.status(each.replica_id).since_ms for each in wanted}
        hold.set()
        await node.until(held.is_set)
        results.clear()
        machine.daemon.kill()
        killed.set()
        await node.until(lambda: any(ok is None for _, ok in results))
        results.clear()
        await asyncio.to_thread(machine.daemon.start)
        await node.until(checked)
        assert False not in [ok for _, ok in results]
        assert {view.replica_id: view.containers for view in await node.runtime.list()} == running
        for each in wanted:
            status = node.status(each.replica_id)
            assert (status.phase, status.restart_count, status.since_ms) == (P.READY, 0, since[each.replica_id])


@pytest.mark.parametrize("is_answered", [True, False])
async def test_check_unanswered_by_containerd_gives_no_verdict_and_ends_on_recovery(machine, node, is_answered):
    """containerd is killed just before or after it confirms the check's start. The check's streams stay open until it
    can be killed, because a shim waits for a reader."""
    script = "echo begun > /proc/1/fd/1; exec sleep 100000"
    wanted = assignment("exec sleep 100000")
    async with node.agent():
        await node.assign(wanted)
        await node.until_phase("web-1", P.READY)
        check = RunProbe("main", 0, ProbeKind.LIVENESS, shell(script, timeout_ms=3_000), "")
        stub, begun = node.runtime._client.tasks, asyncio.Event()
        start = stub.Start

        async def started(request, **more):
            answer = await start(request, **more)
            await node.until(lambda: node.log("web-1") != "")
            begun.set()
            if not is_answered:
                machine.daemon.kill()
                await start(request, **more)
            return answer

        stub.Start = started
        checking = asyncio.ensure_future(NetworkProber(node.runtime)("web-1", wanted, check))
        await begun.wait()
        if is_answered:
            machine.daemon.kill()
        try:
            assert (await checking)[0] is None
        finally:
            stub.Start = start
            await asyncio.to_thread(machine.daemon.start)
        fifos = node.directory / "agent" / "fifo"
        if is_answered:
            assert not fifos.exists() or not list(fifos.iterdir())
        await eventually(lambda: alone(node))
        await eventually(lambda: list(fifos.glob("*")), lambda left: not left)


async def alone(node) -> bool:
    """Whether the main process is the only one in the container."""
    with contextlib.suppress(Unavailable):
        return (await node.runtime.stats("web-1", "main")).pids == 1
    return False


async def test_pre_stop_hook_finishes_before_the_stop_signal(node):
    hook = PreStop(exec=ExecProbe(("/bin/sh", "-c", "sleep 0.3; echo hook > /tmp/hook")))
    wanted = assignment(POLITE, pre_stop=hook, policy=RestartPolicyKind.NEVER)
    async with node.agent():
        await node.assign(wanted)
        await node.until(lambda: node.supervisor.phase("web-1") is P.READY and "ready" in node.log("web-1"))
        assert node.supervisor.evict("web-1", "Evicted", "no memory")  # it keeps its sandbox, and so its log
        await node.until(lambda: node.status("web-1").containers[0].state == "exited")
        assert node.log("web-1").split() == ["ready", "hook", "term"]
        assert (node.status("web-1").phase, node.status("web-1").reason) == (P.FAILED, "Evicted")
        await node.stop(wanted)
        await node.until(lambda: node.gone(wanted))


@pytest.fixture
def graces_ms(node, monkeypatch) -> list[int]:
    """What was left of the grace period at each stop signal."""
    given, stop = [], node.runtime.stop_container

    async def recorded(*args, grace_ms, **more):
        given.append(grace_ms)
        await stop(*args, grace_ms=grace_ms, **more)

    monkeypatch.setattr(node.runtime, "stop_container", recorded)
    return given


async def test_hanging_hook_is_killed_after_the_grace_period_plus_two_seconds(node, graces_ms):
    wanted = assignment(
        "trap '' TERM; echo ready; while :; do sleep 100; done",
        grace_ms=1_000,
        pre_stop=PreStop(exec=ExecProbe(("/bin/sh", "-c", "sleep 100000"))),
    )
    async with node.agent():
        await node.assign(wanted)
        await node.until_phase("web-1", P.READY)
        await node.stop(wanted)
        assert graces_ms[0] == 2_000
        await node.until(lambda: node.gone(wanted))


async def test_agent_restarted_during_the_pre_stop_sleep_waits_the_remainder(node, graces_ms):
    pause = PreStop(sleep_ms=3_600_000)
    wanted = assignment("echo ready; touch /tmp/hook; " + POLITE, pre_stop=pause, grace_ms=pause.sleep_ms + 45_000)
    stopping = replace(wanted, stopping=True, stop_reason="ScaledDown")
    facts = node.directory / "journal" / "facts"
    async with node.agent():
        await node.assign(wanted)
        await node.until_phase("web-1", P.READY)
        await node.assign(stopping)
        await node.until_phase("web-1", P.STOPPING)
        await eventually(
            facts.read_bytes, lambda data: b'"stop_cause": "ScaledDown"' in data, retry=(FileNotFoundError,)
        )
    async with node.agent(ahead_ms=pause.sleep_ms - 3_000):
        await node.until(lambda: node.gone(wanted))  # a pause that began again would last an hour
    assert graces_ms[0] <= 45_000, "the pause was cut short"


async def test_oom_reports_the_limit_and_becomes_a_crash_loop(node):
    limits = Resources(limits=ResourceAmounts(memory_bytes=32 * 2**20))
    wanted = assignment("exec busybox dd if=/dev/zero of=/dev/null bs=200000000 count=1", resources=limits)
    async with node.agent():
        await node.assign(wanted)
        await node.until(lambda: node.status("web-1").reason == "CrashLoopBackOff")
        container = node.status("web-1").containers[0]
        assert (container.last_reason, container.last_exit_code) == ("OOMKilled", 128 + signal.SIGKILL)
        assert "its memory limit of 32Mi; restarting after" in container.message
        assert container.retry_at_ms > container.finished_at_ms
        await node.stop(wanted)
        await node.until(lambda: node.gone(wanted))


async def test_an_update_behind_one_host_port_fails_no_request(node, unused_tcp_port):
    def version(number: int) -> Assignment:
        page = f"mkdir /tmp/www; echo v{number} > /tmp/www/index.html; exec busybox httpd -f -p 8080 -h /tmp/www"
        return assignment(
            page,
            name=f"web-{number}",
            generation=number,
            ports=(ContainerPort("http", 8080, host_port=unused_tcp_port),),
            readiness_probe=Probe(http=HttpProbe("/", "http"), period_ms=100, timeout_ms=1_000),
            liveness_probe=Probe(tcp=TcpProbe("http"), period_ms=500, timeout_ms=1_000),
            pre_stop=PreStop(sleep_ms=300),
            grace_ms=500,
        )

    async def fetch() -> str:
        reader, writer = await asyncio.open_connection("127.0.0.1", unused_tcp_port)
        try:
            writer.write(b"GET / HTTP/1.0\r\n\r\n")
            answer = await reader.read()
            assert answer.startswith((b"HTTP/1.1 200", b"HTTP/1.0 200")), answer
            return answer.split()[-1].decode()
        finally:
            writer.close()

    answers: list[str] = []

    async def load() -> None:
        while True:
            async with asyncio.timeout(60):  # wait_for may lose a cancellation
                answers.append(await fetch())

    old, new = version(1), version(2)
    async with node.agent():
        await node.assign(old)
        await node.until_phase("web-1", P.READY)
        await node.until_served(unused_tcp_port)
        callers = [asyncio.ensure_future(load()) for _ in range(4)]
        try:
            await node.assign(old, new)
            await node.until_phase("web-2", P.READY)
            await node.stop(old, new)
            await node.until(lambda: node.gone(old))
            done = len(answers)
            await node.until(lambda: len(answers) > done + 50 or any(c.done() for c in callers))
            assert [c.exception() for c in callers if c.done()] == []
            assert answers[0] == "v1"
            assert set(answers[-20:]) == {"v2"}
        finally:
            for caller in callers:
                caller.cancel()
            await asyncio.gather(*callers, return_exceptions=True)
