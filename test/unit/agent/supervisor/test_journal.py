"""The replicas that a node runs after an offline restart, if a full disk or a broken link interrupted the saving of its
assignments."""

from __future__ import annotations

import asyncio
import contextlib
import errno
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from cloudless.agent.state import journal
from cloudless.testing.fakes.leased import LeasedNode
from cloudless.testing.fakes.supervised import assignment
from cloudless.testing.simloop import run

HOUR_S = 3_600
OLD, NEW = assignment("old-1"), assignment("new-1")


class Disk:
    """The journal's disk. While it is `full`, writes fail."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.full = False
        self._write = journal.write_private
        monkeypatch.setattr(journal, "write_private", self)

    def __call__(self, path: Path, data: bytes) -> None:
        if self.full:
            raise OSError(errno.ENOSPC, "No space left on device")
        self._write(path, data)


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> Disk:
    return Disk(monkeypatch)


@pytest.fixture
def on_node(tmp_path: Path) -> Callable[[Callable[[LeasedNode], Awaitable[None]]], None]:
    return lambda story: run(lambda loop: story(LeasedNode(loop, tmp_path)), limit_s=1e6)  # type: ignore[arg-type]


async def runs_offline(node: LeasedNode) -> list[str]:
    """The replicas that the device runs after a restart with no reachable coordinator."""
    node.reboot()
    async with node.agent():
        await asyncio.sleep(60)
        return list(node.runs())


@pytest.mark.parametrize("settled", [True, False])
def test_set_is_written_once_a_full_disk_has_space(on_node, disk: Disk, settled: bool) -> None:
    async def story(node: LeasedNode) -> None:
        async with node.agent(settled=settled):
            await node.told(1, OLD)
            disk.full = True
            await node.told(2, NEW)
            await asyncio.sleep(HOUR_S)
            assert node.runs() == ["new-1"]
            disk.full = False
            await asyncio.sleep(10)
        assert await runs_offline(node) == ["new-1"]

    on_node(story)


def test_a_renewal_is_not_kept_without_its_set(on_node, disk: Disk) -> None:
    async def story(node: LeasedNode) -> None:
        async with node.agent(settled=False):
            await node.told(1, OLD)
            await asyncio.sleep(HOUR_S)
            disk.full = True
            await node.told(2, NEW)
            disk.full = False
            await node.renewed()
        assert await runs_offline(node) == ["new-1"]

    on_node(story)


def test_interrupted_set_is_replaced_by_the_next_assignment(on_node) -> None:
    """The next coordinator resends the node's current set, but the journal may hold the interrupted one by then."""

    async def story(node: LeasedNode) -> None:
        async with node.agent(settled=False) as supervisor:
            await node.told(1, OLD)
            granted = node.grants.granted(node.coordinator.grant(2, NEW))
            taking = asyncio.ensure_future(supervisor.assign(2, granted.assignments, granted))
            await asyncio.sleep(0)
            taking.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await taking
            assert supervisor.revision == 1
            await node.told(3, OLD)
        assert await runs_offline(node) == ["old-1"]

    on_node(story)
