"""When a node deletes the files of a replica that it has removed."""

import asyncio
from dataclasses import replace
from pathlib import Path

from cloudless.agent.runtime.written_files import has_own_files
from cloudless.agent.supervisor.kept_files import FileSweeper
from cloudless.core.model import ReplicaPhase
from cloudless.testing.fakes.runtime import FakeRuntime
from cloudless.testing.fakes.supervised import Node, assignment, tell


def test_files_stay_until_a_coordinator_no_longer_lists_them(tmp_path: Path) -> None:
    async def story(node: Node) -> None:
        node.device.files = {"listed": [], "in-use": [], "other": []}
        sweeper, ready = FileSweeper(FakeRuntime(node.device), in_use=lambda: ["in-use"]), asyncio.Event()
        ready.set()
        sweeping = asyncio.ensure_future(sweeper.run(ready))
        await asyncio.sleep(3600)
        assert len(node.device.files) == 3, "no coordinator has answered"
        sweeper.keep(["listed"])
        await asyncio.sleep(1)
        assert set(node.device.files) == {"listed", "in-use"}
        sweeping.cancel()

    tell(tmp_path, story)


def test_the_files_of_a_removed_replica_are_set_aside_and_go_unless_listed(tmp_path: Path) -> None:
    async def story(node: Node) -> None:
        async with node.agent() as supervisor:
            await supervisor.assign(5, [replace(assignment(), files_id="web-1")])
            await node.until_phase("web-1", ReplicaPhase.READY)
            assert node.device.files == {"web-1": ["web-1"]}
            await supervisor.assign(6, [])
            await node.until(lambda: not node.device.sandboxes and not node.device.files)
        assert ("set_files_aside", "web-1") in node.device.calls

    tell(tmp_path, story)


def test_temporary_files_and_mount_points_tie_no_service_to_its_node(tmp_path: Path) -> None:
    for name in ("tmp/socket", "var/cache/page", "etc/hosts"):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).touch()
    assert not has_own_files(tmp_path, mount_points={"/etc/hosts"})
    (tmp_path / "etc/settings").touch()
    assert has_own_files(tmp_path, mount_points={"/etc/hosts"})
