"""Status and cancellation of a replica that waits for its image, on virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path

import pytest

from cloudless.agent.supervisor.supervisor import Supervisor
from cloudless.core.model import ReplicaPhase
from cloudless.core.spec import Container
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.testing.fakes.supervised import Node, assignment, tell

Tell = Callable[[str, str], None]


class Registry:
    """Finishes pulls on demand, and counts the requests."""

    def __init__(self, node: Node) -> None:
        self.asked = 0
        self.given_up = 0
        self.here = asyncio.Event()
        self.error: Exception | None = None
        self.note = ""
        node.device.prepare = self.prepare

    async def prepare(self, container: Container, tell: Tell) -> str:
        self.asked += 1
        if self.error is not None:
            raise self.error
        tell("Pulling", "Pulling layer 1 of 2, 10 %")
        try:
            await self.here.wait()
        except asyncio.CancelledError:
            self.given_up += 1
            raise
        return self.note


@pytest.fixture
def on_node(tmp_path: Path) -> Callable[[Callable[[Node], Awaitable[None]]], None]:
    def go(story: Callable[[Node], Awaitable[None]]) -> None:
        tell(tmp_path, story)

    return go


def reason_of(supervisor: Supervisor, replica_id: str) -> str:
    told = supervisor.reports.get(replica_id)
    return told.status.reason if told is not None else ""


def test_slow_pull_is_reported_and_blocks_no_other_replica(on_node) -> None:
    async def story(node: Node) -> None:
        registry = Registry(node)
        async with node.agent() as supervisor:
            slow = [assignment(f"slow-{n}") for n in range(6)]  # more than the limit on concurrent operations
            await supervisor.assign(1, slow)
            await node.until(lambda: reason_of(supervisor, "slow-1") == "Pulling")
            status = supervisor.reports.get("slow-1").status
            assert status.phase is ReplicaPhase.STARTING
            assert status.message == "main: Pulling layer 1 of 2, 10 %"
            assert (status.containers[0].state, status.containers[0].reason) == ("waiting", "Pulling")

            async def at_once(container: Container, tell: Tell) -> str:
                return ""

            node.device.prepare = at_once
            await supervisor.assign(2, [*slow, assignment("quick")])
            await node.until_phase("quick", ReplicaPhase.READY)
            await asyncio.sleep(1_000)  # far beyond an operation's timeout
            assert supervisor.phase("slow-1") is ReplicaPhase.STARTING
            registry.here.set()
            await node.until_phase("slow-1", ReplicaPhase.READY)
            status = supervisor.reports.get("slow-1").status
            assert (status.reason, status.message, status.restart_count) == ("", "", 0)
            assert registry.asked == 6

    on_node(story)


def test_replica_stopped_during_a_pull_is_removed_at_once(on_node) -> None:
    async def story(node: Node) -> None:
        registry = Registry(node)
        async with node.agent() as supervisor:
            await supervisor.assign(1, [assignment()])
            await node.until(lambda: node.reason() == "Pulling")
            before_ms = node.clock.monotonic_ms()
            await supervisor.assign(2, [replace(assignment(), stopping=True)])
            await node.until(lambda: supervisor.reports.get("web-1").gone)
            assert node.clock.monotonic_ms() - before_ms < 2_000
            assert registry.given_up == 1
            assert not node.starts()

    on_node(story)


def test_hold_cancels_a_pull_and_release_restarts_it(on_node) -> None:
    async def story(node: Node) -> None:
        registry = Registry(node)
        async with node.agent() as supervisor:
            await supervisor.assign(1, [assignment()])
            await node.until(lambda: node.reason() == "Pulling")
            supervisor.hold("OwnerTerms", "not now")
            await node.until(lambda: registry.given_up == 1)
            assert node.reason() == "OwnerTerms"
            registry.here.set()
            supervisor.release()
            await node.until_phase("web-1", ReplicaPhase.READY)
            assert registry.asked == 2

    on_node(story)


@pytest.mark.parametrize("error", [FailedPrecondition, InvalidArgument])
def test_unavailable_image_does_not_count_as_a_crash_or_failure(on_node, error) -> None:
    async def story(node: Node) -> None:
        registry = Registry(node)
        registry.error = error("registry.lan has no image 1 of app", reason="ImageNotFound")
        async with node.agent() as supervisor:
            await supervisor.assign(1, [assignment(retries=3)])
            await node.until(lambda: node.reason() == "ImageNotFound")
            await asyncio.sleep(600)
            status = supervisor.reports.get("web-1").status
            assert (status.phase, status.reason, status.restart_count) == (ReplicaPhase.STARTING, "ImageNotFound", 0)
            assert status.message == "main: registry.lan has no image 1 of app"
            assert 10 <= registry.asked <= 20  # the retry interval grows to a minute, regardless of the restart backoff
            registry.error = None
            registry.here.set()
            await node.until_phase("web-1", ReplicaPhase.READY)

    on_node(story)


def test_cached_start_is_reported_while_the_container_runs(on_node) -> None:
    async def story(node: Node) -> None:
        registry = Registry(node)
        registry.note = "started from this node's cache: the registry is away"
        registry.here.set()
        async with node.agent() as supervisor:
            await supervisor.assign(1, [assignment()])
            await node.until_phase("web-1", ReplicaPhase.READY)
            status = supervisor.reports.get("web-1").status
            assert status.reason == ""
            assert status.containers[0].message == registry.note
            registry.note = ""
            node.device.exit("web-1", "main", code=1)
            await node.until(lambda: node.restarts() == 1 and supervisor.phase("web-1") is ReplicaPhase.READY)
            assert supervisor.reports.get("web-1").status.containers[0].message == ""

    on_node(story)


def test_agent_restart_during_a_pull_clears_the_wait_status(on_node) -> None:
    async def story(node: Node) -> None:
        registry = Registry(node)
        async with node.agent() as supervisor:
            await supervisor.assign(1, [assignment()])
            await node.until(lambda: node.reason() == "Pulling")
        assert registry.given_up == 1
        registry.here.set()
        async with node.agent() as supervisor:
            await node.until_phase("web-1", ReplicaPhase.READY)
            assert node.restarts() == 0

    on_node(story)


def test_assigned_images_count_as_in_use_before_the_runtime_is_listed(on_node) -> None:
    """After a boot with a slow runtime, disk pressure must not remove the images of assigned replicas."""

    async def story(node: Node) -> None:
        async with node.agent() as supervisor:
            await supervisor.assign(1, [assignment("web-1")])
            await node.until_phase("web-1", ReplicaPhase.READY)
            images = supervisor.images()
        node.device.reachable = False
        async with node.agent(ready=False) as supervisor:
            await asyncio.sleep(10)
            assert not supervisor.ready.is_set()
            assert supervisor.images() == images != frozenset()

    on_node(story)
