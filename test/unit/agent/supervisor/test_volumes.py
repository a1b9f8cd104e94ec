"""A node's volumes and the fence between their writers, with signed assignments on virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

from cloudless.agent.core.volumes import StoredVolume
from cloudless.core.model import AssignedVolume, Assignment, VolumeAttachment, VolumePresence
from cloudless.core.replacing import replace
from cloudless.testing.fakes.leased import LeasedNode
from cloudless.testing.fakes.runtime import Behaviour
from cloudless.testing.fakes.supervised import assignment
from cloudless.testing.simloop import run

VOLUME = AssignedVolume("v1", "default", "data", 2**30, epoch=1)


def writer(replica_id: str, epoch: int) -> Assignment:
    return replace(assignment(replica_id), volumes=(VolumeAttachment("data", "data", "v1", epoch),))


class Node(LeasedNode):
    revision = 0

    async def give(self, volume: AssignedVolume | None, *assignments: Assignment, wait_s: float = 30) -> None:
        self.revision += 1
        await self.told(self.revision, *assignments, volumes=[volume] if volume else [])
        await asyncio.sleep(wait_s)

    def why(self, replica_id: str) -> str:
        return self.supervisor.reports.get(replica_id).status.reason

    def presence(self) -> list[VolumePresence | None]:
        return [report.presence for report in self.supervisor.volumes.reports()]


def story(test: Callable[[Node], Awaitable[None]]) -> Callable[[Path], None]:
    def told(tmp_path: Path) -> None:
        async def main(loop: asyncio.AbstractEventLoop) -> None:
            node = Node(loop, tmp_path)
            node.device.behave = lambda *_: Behaviour(ignores_sigterm=True)  # so a stop takes the grace period of 5 s
            node.device.volume_disk.volumes["v1"] = StoredVolume("v1", "default", "data", 2**30)
            await test(node)

        run(main)

    return told


@story
async def test_a_volume_is_used_only_after_its_creation_was_recorded(node: Node) -> None:
    node.device.volume_disk.volumes.clear()
    async with node.agent():
        node.device.volume_disk.failure = "the disk is full"
        await node.give(replace(VOLUME, create=True), writer("a", 1))
        assert node.presence() == [VolumePresence.FAILED]
        assert "the disk is full" in node.supervisor.reports.get("a").status.message
        node.device.volume_disk.failure = ""
        await asyncio.sleep(30)
        assert (node.presence(), node.runs(), node.why("a")) == ([VolumePresence.PRESENT], [], "VolumeCreating")
        await node.give(VOLUME, writer("a", 1))
        assert node.runs() == ["a"]


@story
async def test_a_missing_volume_is_not_created_again(node: Node) -> None:
    node.device.volume_disk.volumes.clear()
    async with node.agent():
        await node.give(VOLUME, writer("a", 1))
        assert (node.presence(), node.runs(), node.why("a")) == ([VolumePresence.MISSING], [], "VolumeMissing")
        assert node.device.volume_disk.history == []


@story
async def test_a_new_writer_waits_for_the_stale_one(node: Node) -> None:
    async with node.agent():
        await node.give(VOLUME, writer("a", 1))
        await node.give(replace(VOLUME, epoch=2), writer("a", 1), writer("b", 2), wait_s=4)
        assert (node.runs(), node.why("b")) == (["a"], "VolumeInUse")
        await asyncio.sleep(30)
        assert (node.runs(), node.why("a")) == (["b"], "StaleAttachment")


@story
async def test_a_writer_that_a_restarted_agent_does_not_know_stops_first(node: Node) -> None:
    async with node.agent():
        await node.give(VOLUME, writer("old", 1))
        node.device.reachable = False
        await node.give(replace(VOLUME, epoch=2), writer("new", 2), wait_s=0)
    node.device.reachable = True
    async with node.agent():
        await asyncio.sleep(2)
        assert node.runs() == ["old"]
        await asyncio.sleep(120)
        assert node.runs() == ["new"]


@story
async def test_replicas_of_one_epoch_share_the_volume_without_a_restart(node: Node) -> None:
    async with node.agent():
        await node.give(VOLUME, writer("a", 1))
        await node.give(replace(VOLUME, epoch=2), writer("a", 2), writer("b", 2))
        assert (node.runs(), node.starts()) == (["a", "b"], {"a": 1, "b": 1})


@story
async def test_after_a_reboot_the_journal_suffices_unless_the_disk_has_a_newer_epoch(node: Node) -> None:
    async with node.agent():
        await node.give(VOLUME, writer("a", 1))
    for epoch, running in ((1, ["a"]), (2, [])):
        node.reboot()
        await node.device.volume_disk.record_epoch("v1", epoch)
        async with node.agent():
            await asyncio.sleep(60)
            assert node.runs() == running


@story
async def test_only_a_tombstone_deletes_and_only_after_the_last_writer(node: Node) -> None:
    async with node.agent():
        await node.give(None)
        assert node.presence() == [VolumePresence.PRESENT]
        await node.give(VOLUME, writer("a", 1))
        await node.give(replace(VOLUME, deleted=True), wait_s=4)
        assert (node.runs(), node.presence()) == (["a"], [VolumePresence.PRESENT])
        await asyncio.sleep(30)
        assert (node.presence(), node.device.volume_disk.volumes) == ([VolumePresence.DELETED], {})


@story
async def test_no_replica_starts_from_the_beginning_of_an_import_to_its_end(node: Node) -> None:
    disk = node.device.volume_disk.volumes
    async with node.agent():
        await node.give(VOLUME)
        async with node.supervisor.volumes.exclusively("v1", holds=True) as in_use:
            await node.give(VOLUME, writer("a", 1))
            disk["v1"] = replace(disk["v1"], importing=True)
        node.supervisor.volumes.replicas_changed()  # before the next scan
        await asyncio.sleep(3600)
        assert (in_use, node.runs(), node.why("a")) == (False, [], "VolumeImporting")
    async with node.agent():
        await node.give(VOLUME, writer("a", 1))
        assert node.runs() == []
        disk["v1"] = replace(disk["v1"], importing=False)
        await asyncio.sleep(30)
        assert node.runs() == ["a"]


@story
async def test_a_replica_stops_while_its_disk_is_away_and_starts_when_it_is_back(node: Node) -> None:
    async with node.agent():
        await node.give(replace(VOLUME, disk="/mnt/hdd"), writer("a", 1))
        node.device.volume_disk.unmounted.add("/mnt/hdd")
        await asyncio.sleep(30)
        status = node.supervisor.reports.get("a").status
        assert (status.reason, node.presence()) == ("VolumeUnavailable", [VolumePresence.FAILED])
        assert "running" not in [each.state for each in status.containers]
        node.device.volume_disk.unmounted.clear()
        await asyncio.sleep(30)
        assert [each.state for each in node.supervisor.reports.get("a").status.containers] == ["running"]
