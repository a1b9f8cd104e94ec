"""Which replicas get new connections: those that are ready, withdrawn before they are asked to stop."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path

import pytest

from cloudless.core.model import ReplicaPhase
from cloudless.core.spec import Dependency, ExecProbe, PreStop
from cloudless.errors import Internal
from cloudless.testing.fakes.supervised import PROBE, Node, assignment, tell
from cloudless.testing.waiting import eventually

Story = Callable[[Node], Awaitable[None]]


@pytest.fixture
def on_node(tmp_path: Path) -> Callable[[Story], None]:
    return lambda story: tell(tmp_path, story)


def web(name: str = "web-1", **changes):
    return assignment(name, host_port=8080, **changes)


async def served(node: Node, *names: str) -> None:
    await eventually(
        lambda: node.device.serving, lambda serving: serving == frozenset(names), timeout_s=100, poll_s=0.01
    )


def test_only_ready_replicas_with_host_ports_serve(on_node) -> None:
    async def story(node: Node) -> None:
        ready = False
        node.healthy = lambda check: ready
        async with node.agent() as supervisor:
            await supervisor.assign(1, [web(readiness=PROBE), assignment("inner")])
            await node.until_phase("web-1", ReplicaPhase.RUNNING)
            await served(node)
            ready = True
            await node.until_phase("web-1", ReplicaPhase.READY)
            await served(node, "web-1")
            ready = False
            await node.until_phase("web-1", ReplicaPhase.RUNNING)
            await served(node)

    on_node(story)


def test_a_replica_is_withdrawn_before_it_is_asked_to_stop(on_node) -> None:
    async def story(node: Node) -> None:
        async with node.agent() as supervisor:
            await supervisor.assign(1, [web(), web("web-2")])
            await served(node, "web-1", "web-2")
            node.device.calls.clear()
            await supervisor.assign(2, [replace(web(), stopping=True), web("web-2")])
            await node.until(lambda: supervisor.reports.get("web-1").gone)
            calls = [call for call, _ in node.device.calls if call in ("set_serving", "stop_container")]
            assert calls == ["set_serving", "stop_container"]
            assert node.device.serving == frozenset({"web-2"})

    on_node(story)


def test_a_dependent_starts_only_once_the_node_routes_to_its_dependencies(on_node) -> None:
    async def story(node: Node) -> None:
        routed, migrate = asyncio.Event(), assignment("migrate-1")
        node.routed = routed.wait
        async with node.agent() as supervisor:
            dependent = replace(migrate, spec=replace(migrate.spec, depends_on=(Dependency("db"),)))
            await supervisor.assign(1, [dependent, assignment()])
            await asyncio.sleep(5)
            assert set(node.starts()) == {"web-1"}
            routed.set()
            await node.until_phase("migrate-1", ReplicaPhase.READY)

    on_node(story)


@pytest.mark.parametrize("another", [True, False])
def test_stopping_replica_gets_connections_only_if_no_other_serves(on_node, another: bool) -> None:
    async def story(node: Node) -> None:
        async with node.agent() as supervisor:
            first, second = web(pre_stop=PreStop(sleep_ms=1500)), [web("web-2")] * another
            await supervisor.assign(1, [first, *second])
            await served(node, "web-1", *(a.replica_id for a in second))
            node.device.calls.clear()
            await supervisor.assign(2, [replace(first, stopping=True), *second])
            await asyncio.sleep(1)
            assert supervisor.phase("web-1") is ReplicaPhase.STOPPING
            await served(node, "web-2" if another else "web-1")
            await node.until(lambda: supervisor.reports.get("web-1").gone)
            calls = [call for call, _ in node.device.calls if call in ("set_serving", "stop_container")]
            assert (calls[0], calls[-1]) == ("set_serving", "stop_container")
            await served(node, *(a.replica_id for a in second))

    on_node(story)


def test_evicted_replica_gets_no_connections_during_its_hook(on_node) -> None:
    async def story(node: Node) -> None:
        async with node.agent() as supervisor:
            hook = PreStop(exec=ExecProbe(("drain",)))
            await supervisor.assign(1, [web(pre_stop=hook), web("web-2")])
            await served(node, "web-1", "web-2")
            asked = asyncio.Event()

            def check(_check: object) -> bool:
                asked.set()
                return True

            node.healthy = check
            supervisor.evict("web-1", "Evicted", "")
            await asked.wait()
            await served(node, "web-2")

    on_node(story)


def test_agent_restart_keeps_host_ports_forwarding(on_node) -> None:
    async def story(node: Node) -> None:
        async with node.agent() as supervisor:
            await supervisor.assign(1, [web(readiness=PROBE)])
            await served(node, "web-1")
            await asyncio.sleep(1)
        said = []
        enter = node.device.enter

        def watch(call: str, replica_id: str = "") -> None:
            enter(call, replica_id)
            if call == "set_serving":
                said.append(node.supervisor.phase("web-1"))

        node.device.enter = watch  # type: ignore[method-assign]
        async with node.agent():
            await eventually(lambda: said, timeout_s=10, poll_s=0.01)
            assert said == [ReplicaPhase.READY]
            assert node.device.serving == frozenset({"web-1"})

    on_node(story)


def test_failed_set_serving_is_retried_and_does_not_block_a_stop(on_node) -> None:
    async def story(node: Node) -> None:
        async with node.agent() as supervisor:
            await supervisor.assign(1, [web(), web("web-2")])
            await served(node, "web-1", "web-2")
            for _ in range(5):
                node.device.fail("set_serving", Internal("nft refused"))
            began = asyncio.get_running_loop().time()
            await supervisor.assign(2, [replace(web(), stopping=True), web("web-2")])
            await node.until(lambda: supervisor.reports.get("web-1").gone)
            assert asyncio.get_running_loop().time() - began < 3
            await served(node, "web-2")

    on_node(story)


def test_replica_is_reported_ready_only_after_it_is_serving(on_node) -> None:
    async def story(node: Node) -> None:
        said: list[tuple[ReplicaPhase, frozenset[str]]] = []
        async with node.agent() as supervisor:
            put = supervisor.reports.put

            def watch(replica_id: str, status) -> None:
                said.append((status.phase, node.device.serving))
                put(replica_id, status)

            supervisor.reports.put = watch  # type: ignore[method-assign]
            await supervisor.assign(1, [web()])
            await node.until_phase("web-1", ReplicaPhase.READY)
            await node.until(lambda: supervisor.reports.get("web-1").status.phase is ReplicaPhase.READY)
        assert [served for phase, served in said if phase is ReplicaPhase.READY] == [frozenset({"web-1"})]

    on_node(story)


@pytest.mark.parametrize(("failures", "forwarded"), [(10, True), (1000, False)])
def test_readiness_waits_a_limited_time_for_the_host_port(on_node, failures: int, forwarded: bool) -> None:
    """A rollout stops the previous replica as soon as this one is reported ready."""

    async def story(node: Node) -> None:
        async with node.agent() as supervisor:
            await served(node)
            await asyncio.sleep(2)
            for _ in range(failures):
                node.device.fail("set_serving", Internal("nft did not finish"))
            await supervisor.assign(1, [web()])
            await node.until(lambda: node.phases()[0] == ReplicaPhase.READY, limit_s=60)
            assert node.device.serving == frozenset({"web-1"} if forwarded else ())

    on_node(story)
