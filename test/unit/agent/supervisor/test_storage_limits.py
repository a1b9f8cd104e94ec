"""Disk pressure eviction and cleanup on a node without a coordinator."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import types
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from cloudless.agent.device import Conditions, System, UsageSampler
from cloudless.agent.supervisor.eviction import PressureWatch
from cloudless.config import PressureConfig
from cloudless.core.model import ReplicaPhase
from cloudless.core.spec import BatchWorker, WorkloadType
from cloudless.errors import Unavailable
from cloudless.testing.fakes.runtime import Behaviour, FakeRuntime
from cloudless.testing.fakes.supervised import Node, assignment, tell

GIB = 2**30
SIZE = 100 * GIB


class Disk:
    """A device whose disk is filled by its replicas' data, which is freed when their sandboxes are removed."""

    def __init__(self, node: Node, used: dict[str, int]) -> None:
        self._node, self._used = node, used
        node.device.disk_use = used

    def free_bytes(self) -> int:
        return SIZE - sum(size for replica_id, size in self._used.items() if replica_id in self._node.device.sandboxes)

    def statvfs(self, _: Path) -> object:
        free, size = self.free_bytes() // 4096, SIZE // 4096
        return types.SimpleNamespace(
            f_bavail=free, f_bfree=free, f_frsize=4096, f_blocks=size, f_favail=900, f_files=1000
        )

    @asynccontextmanager
    async def watched(self) -> AsyncIterator[PressureWatch]:
        node = self._node
        system = replace(System.here(), statvfs=self.statvfs)
        conditions = Conditions(system, node.clock)
        watch = PressureWatch(
            PressureConfig(memory_bytes=1, memory_stall_percent=100),
            folders=[node.directory],
            sampler=UsageSampler(node.directory, system, conditions),
            system=system,
            conditions=conditions,
            battery_floor_percent=lambda: 0,
            supervisor=node.supervisor,
            runtime=FakeRuntime(node.device),
            clock=node.clock,
        )
        task = asyncio.ensure_future(watch.run())
        try:
            yield watch
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task


@pytest.fixture
def on_node(tmp_path: Path) -> Callable[[Callable[[Node], Awaitable[None]]], None]:
    return lambda story: tell(tmp_path, story)  # type: ignore[arg-type]


def failed(node: Node) -> list[str]:
    return [r for r in sorted(node.supervisor.running()) if node.supervisor.phase(r) is ReplicaPhase.FAILED]


def test_evicted_replica_frees_its_space_without_a_coordinator(on_node) -> None:
    async def story(node: Node) -> None:
        node.device.behave = lambda s, c, a: Behaviour(term_delay_ms=3_000)
        names = ["db-0", *(f"web-{i}" for i in range(8))]
        disk = Disk(node, {"db-0": SIZE - GIB // 2})
        async with node.agent() as supervisor:
            await supervisor.assign(1, [assignment(name) for name in names])
            await node.until(lambda: all(supervisor.phase(name) is ReplicaPhase.READY for name in names))
            async with disk.watched() as watch:
                await asyncio.sleep(600)
                assert failed(node) == ["db-0"]
                assert disk.free_bytes() == SIZE
                assert watch.active == ()
            status = supervisor.reports.get("db-0").status
            assert (status.phase, status.reason) == (ReplicaPhase.FAILED, "Evicted")
            assert not supervisor.reports.get("db-0").gone, "the replica is reported until a coordinator stops it"
        async with node.agent() as supervisor:  # the agent restarts, still without a coordinator
            await asyncio.sleep(60)
            assert supervisor.reports.get("db-0").status.reason == "Evicted"
            assert node.starts()["db-0"] == 1
            await supervisor.assign(2, [replace(assignment("db-0"), stopping=True)])
            await node.until(lambda: supervisor.reports.get("db-0").gone)

    on_node(story)


def test_a_batch_goes_before_the_service_that_fills_the_disk_however_little_it_holds(on_node) -> None:
    async def story(node: Node) -> None:
        warm = assignment("map-0")
        warm = replace(warm, spec=replace(warm.spec, type=WorkloadType.SYSTEM, batch=BatchWorker("map", 1, "items")))
        async with node.agent() as supervisor:
            await supervisor.assign(1, [assignment("db-0"), warm])
            await node.until(lambda: all(supervisor.phase(name) is ReplicaPhase.READY for name in ("db-0", "map-0")))
            async with Disk(node, {"db-0": SIZE - GIB // 2}).watched():
                await node.until(lambda: failed(node))
                assert failed(node) == ["map-0"]
                await node.until(lambda: failed(node) == ["db-0", "map-0"])

    on_node(story)


def test_no_further_eviction_while_cleanup_is_retried(on_node) -> None:
    async def story(node: Node) -> None:
        disk = Disk(node, {"db-0": SIZE - GIB // 2})
        async with node.agent() as supervisor:
            await supervisor.assign(1, [assignment("db-0"), assignment("web-0")])
            await node.until(lambda: supervisor.phase("web-0") is ReplicaPhase.READY)
            for _ in range(4):
                node.device.fail("remove_sandbox", Unavailable("it is busy", reason="Busy"))
            async with disk.watched():
                await node.until(lambda: "db-0" not in node.device.sandboxes)
                assert [call for call in node.device.calls if call[0] == "remove_sandbox"] == [
                    ("remove_sandbox", "db-0")
                ] * 5
                await asyncio.sleep(60)
            assert failed(node) == ["db-0"]
            assert supervisor.reports.get("db-0").status.reason == "Evicted"

    on_node(story)


def test_stuck_cleanup_stops_blocking_evictions(on_node) -> None:
    async def story(node: Node) -> None:
        async with node.agent() as supervisor:
            await supervisor.assign(1, [assignment()])
            await node.until_phase("web-1", ReplicaPhase.READY)
            supervisor.evict("web-1", "Evicted", "no disk")
            for _ in range(50):
                node.device.fail("remove_sandbox", Unavailable("the file system is busy"))
            assert supervisor.clear_evicted()
            await asyncio.sleep(300)
            assert not supervisor.clear_evicted()
            await asyncio.sleep(3_600)
            assert not node.device.sandboxes, "the cleanup is still retried"

    on_node(story)


def test_read_only_file_system_is_reported(on_node, capsys) -> None:
    """The kernel remounts a worn memory card read-only."""

    async def story(node: Node) -> None:
        async with node.agent() as supervisor:
            node.device.fail("ensure_sandbox", OSError(errno.EROFS, "Read-only file system", "/data/web-1"))
            await supervisor.assign(1, [assignment()])
            await node.until(lambda: node.reason() != "")
            status = supervisor.reports.get("web-1").status
            assert (status.reason, status.message) == (
                "ReadOnlyFileSystem",
                "/data/web-1 is on a read-only file system",
            )
            await node.until_phase("web-1", ReplicaPhase.READY)

    on_node(story)
    assert "Traceback" not in "".join(capsys.readouterr())
