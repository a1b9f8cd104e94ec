"""The router chooses a runtime for each replica, and merges the results of several."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from cloudless.agent.core.model import Observed
from cloudless.agent.runtime.router import RouterRuntime
from cloudless.agent.runtime_api import PartialListing, RuntimeEvent, Sandbox, SandboxView
from cloudless.agent.state.journal import Journal
from cloudless.agent.supervisor.resync import Resyncer
from cloudless.agent.supervisor.supervisor import Supervisor
from cloudless.aio.clock import SystemClock
from cloudless.core.model import Assignment, ReplicaPhase
from cloudless.core.spec import Container, WorkloadSpec
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, Unavailable
from cloudless.testing.fakes.runtime import FakeDevice, FakeRuntime
from cloudless.testing.simloop import SimClock, run

IMAGE = Container("main", "image")
PROCESS = Container("main", process=("sleep", "9"))


def sandbox(replica_id: str, *containers: Container) -> Sandbox:
    return Sandbox(replica_id, "default", "web", 1, WorkloadSpec(containers=containers))


@pytest.fixture
def two(tmp_path: Path) -> tuple[RouterRuntime, FakeDevice, FakeDevice]:
    one, other = (FakeDevice(SystemClock(), tmp_path / name, images={}) for name in ("c", "p"))
    one.images = None
    runtimes = [FakeRuntime(one, name="containerd"), FakeRuntime(other, name="process")]
    return RouterRuntime(runtimes), one, other


async def test_images_and_processes_are_routed_to_their_runtimes(two) -> None:
    router, one, other = two
    for name, container in (("r1", IMAGE), ("r2", PROCESS)):
        await router.ensure_sandbox(sandbox(name, container))
        await router.start_container(sandbox(name, container), container, attempt=0)
    assert (set(one.sandboxes), set(other.sandboxes)) == ({"r1"}, {"r2"})
    assert [view.replica_id for view in await router.list()] == ["r1", "r2"]
    assert router.log_path("r2", "main").is_relative_to(other.directory)
    assert router.runtime_name(sandbox("x", PROCESS).spec) == "process"
    await router.stop_container("r2", "main", grace_ms=100)
    await router.remove_sandbox("r2")
    await router.remove_sandbox("r2")
    assert not other.sandboxes
    with pytest.raises(NotFound):
        await router.stop_container("r2", "main", grace_ms=100)


async def test_a_restarted_agent_finds_each_replicas_runtime_by_listing(two) -> None:
    router, one, other = two
    await router.ensure_sandbox(sandbox("r2", PROCESS))
    again = RouterRuntime([FakeRuntime(one, name="containerd"), FakeRuntime(other, name="process")])
    await again.list()
    assert again.log_path("r2", "main").is_relative_to(other.directory)
    unlisted = RouterRuntime([FakeRuntime(one, name="containerd"), FakeRuntime(other, name="process")])
    await unlisted.remove_sandbox("r2")
    assert not other.sandboxes


async def test_refusals(two) -> None:
    router, one, _ = two
    with pytest.raises(InvalidArgument, match="cannot mix"):
        await router.ensure_sandbox(sandbox("r", IMAGE, Container("b", process=("x",))))
    lonely = RouterRuntime([FakeRuntime(one, name="containerd")])
    with pytest.raises(FailedPrecondition, match="no runtime for its process"):
        await lonely.ensure_sandbox(sandbox("r", PROCESS))
    assert lonely.runtime_name(sandbox("r", PROCESS).spec) == ""


async def test_a_listing_that_times_out_names_that_cause(two, monkeypatch) -> None:
    async def times_out(_):
        raise TimeoutError

    monkeypatch.setattr(FakeRuntime, "list", times_out)
    with pytest.raises(Unavailable, match="runtime containerd: timed out"):
        await two[0].list()


async def test_list_fails_when_one_runtime_is_unreachable(two) -> None:
    router, _, other = two
    other.reachable = False
    with pytest.raises(Unavailable):
        await router.list()
    infos, features = await router.describe_all()
    assert [(i.name, i.available) for i in infos] == [("containerd", True), ("process", False)]
    assert [f.available for f in features] == [True]


async def test_event_stream_merges_runtimes_and_ends_when_one_is_added(two) -> None:
    router, one, other = two
    events = router.events()
    first = asyncio.ensure_future(anext(events))
    await asyncio.sleep(0.01)
    other.events.publish(RuntimeEvent("r2"))
    assert (await first).replica_id == "r2"
    second = asyncio.ensure_future(anext(events))
    await asyncio.sleep(0.01)
    one.events.publish(RuntimeEvent("r1"))
    assert (await second).replica_id == "r1"
    third = asyncio.ensure_future(anext(events, None))
    await asyncio.sleep(0.01)
    router.add(FakeRuntime(one, name="more"))
    assert await third is None


async def test_a_runtime_that_does_not_answer_hides_no_other(two) -> None:
    router, one, other = two
    for name, container in (("r1", IMAGE), ("r2", PROCESS), ("gone", IMAGE)):
        await router.ensure_sandbox(sandbox(name, container))
    await FakeRuntime(one).remove_sandbox("gone")
    other.fail("list", Unavailable("the disk is full", reason="DiskFull"))
    with pytest.raises(PartialListing, match="the disk is full") as partly:
        await router.list()
    assert [view.replica_id for view in partly.value.views] == ["r1"]
    assert partly.value.answered == {"r1", "gone"}
    one.reachable = other.reachable = False
    with pytest.raises(Unavailable) as refused:
        await router.list()
    assert not isinstance(refused.value, PartialListing)


def test_replicas_of_a_healthy_runtime_are_resynced_while_another_fails(tmp_path: Path) -> None:
    async def story(loop: asyncio.AbstractEventLoop) -> None:
        clock = SimClock(loop)
        one, other = (FakeDevice(clock, tmp_path / name) for name in ("c", "p"))
        router = RouterRuntime([FakeRuntime(one, name="containerd"), FakeRuntime(other, name="process")])
        seen: list[tuple[str, SandboxView | None]] = []
        surveys: list[int] = []
        resyncer = Resyncer(
            router,
            resync_interval_s=1000,
            post=lambda replica_id, event: seen.append((replica_id, event.view)) if type(event) is Observed else None,
            operations_ended=lambda _: 0,
            listed_all=lambda views, _: surveys.append(len(views)),
            resyncing=lambda: None,
        )
        for name, container in (("r1", IMAGE), ("r2", PROCESS)):
            await router.ensure_sandbox(sandbox(name, container))
        task = asyncio.ensure_future(resyncer.run())
        await asyncio.sleep(5)
        before, seen[:] = len(surveys), []
        for _ in range(50):
            other.fail("list", Unavailable("the disk is full"))
        resyncer.mark("r1")
        resyncer.mark("r2")
        await asyncio.sleep(5)
        assert [replica_id for replica_id, _ in seen] == ["r1"]
        resyncer.mark("r1")
        await asyncio.sleep(0.001)
        assert [replica_id for replica_id, view in seen if view is not None] == ["r1", "r1"]
        resyncer.resync()
        await asyncio.sleep(1000)
        assert ("r2", True) in [(replica_id, view is not None) for replica_id, view in seen]
        assert len(surveys) > before
        task.cancel()
        await asyncio.wait([task])

    run(story)


def test_replica_without_a_sandbox_does_not_wait_for_another_runtime(tmp_path: Path) -> None:
    """This holds for creation and for removal, also if its own runtime failed to create it at first."""

    async def story(loop: asyncio.AbstractEventLoop) -> None:
        clock = SimClock(loop)
        one, other = (FakeDevice(clock, tmp_path / name) for name in ("c", "p"))
        router = RouterRuntime([FakeRuntime(one, name="containerd"), FakeRuntime(other, name="process")])

        async def probe(*_: object) -> tuple[bool, str]:
            return True, ""

        supervisor = Supervisor(router, Journal(tmp_path / "journal"), clock, probe, jitter=lambda: 0.5)
        supervisor.load()
        task = asyncio.ensure_future(supervisor.run())
        await supervisor.ready.wait()
        one.reachable = False
        other.fail("ensure_sandbox", Unavailable("the disk is full"))
        await supervisor.assign(1, [Assignment("r1", "web", "default", 1, sandbox("r1", PROCESS).spec)])
        await asyncio.sleep(60)
        assert supervisor.phase("r1") is ReplicaPhase.READY
        supervisor.evict("r1", "Evicted", "")
        await asyncio.sleep(60)
        assert supervisor.clear_evicted()
        await asyncio.sleep(60)
        assert not other.sandboxes
        assert supervisor.phase("r1") is ReplicaPhase.FAILED
        await supervisor.assign(2, [])
        await asyncio.sleep(60)
        assert supervisor.phase("r1") is None
        task.cancel()
        await asyncio.wait([task])

    run(story)


async def test_sandbox_state_is_unknown_while_its_runtime_is_unreachable(two) -> None:
    router, one, _ = two
    await router.list()
    one.reachable = False
    with pytest.raises(Unavailable):
        await router.ensure_sandbox(sandbox("r1", IMAGE))
    with pytest.raises(PartialListing) as partly:
        await router.list()
    assert [partly.value.covers(replica_id) for replica_id in ("r1", "r2")] == [False, True]
