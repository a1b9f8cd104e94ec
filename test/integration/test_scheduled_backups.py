"""Coordinators that run make backups by themselves, each its own, and tell of them."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from cloudless import backup
from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.coordinator import assembly
from cloudless.coordinator.fsm.snapshot import state_hash
from cloudless.testing.coordinator import RunningCoordinator, eventually, running_coordinator, running_coordinators


def files(member: RunningCoordinator) -> list[Path]:
    return sorted((member.config.data_dir / "backups").glob("*.backup"))


async def status_of(member: RunningCoordinator) -> Any:
    async with member.channel() as channel:
        return await control_pb2_grpc.ClusterServiceStub(channel).GetStatus(control_pb2.GetStatusRequest())


async def test_each_of_three_makes_its_own_and_tells_of_it(tmp_path: Path) -> None:
    async with running_coordinators(tmp_path, 3) as cluster:
        for name, member in cluster.members.items():
            (made,) = await eventually(lambda member=member: files(member), what=f"a backup of {name}")
            assert made.name.endswith(f"Z-{name}.backup")
            info = backup.verify(made)
            assert info.trust_domain == member.trust_domain
            assert info.index > 0, "it has what the others had before it came"
            async with asyncio.timeout(60):  # a thread writes the file, and the status follows
                while not (status := await status_of(member)).last_backup_at_ms:
                    await asyncio.sleep(0.02)
            assert 0 < status.data_free_bytes < status.data_total_bytes
            assert (status.backup_interval_ms, status.backup_failure) == (12 * 3_600_000, "")
            assert 0 <= status.wall_clock_ms - status.last_backup_at_ms < 60_000
            assert status.authority_expires_at_ms > status.wall_clock_ms


async def test_a_survivor_makes_one_without_a_leader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(assembly, "LEADER_PATIENCE_S", 0.1)
    async with running_coordinators(tmp_path, 3, backup__interval_ms=0) as cluster:
        leader = await cluster.leader()
        await leader.put_workload("web", replicas=0)
        for name in list(cluster.members):
            await cluster.kill(name)
        survivor = await cluster.start("c2", backup__interval_ms=3_600_000)
        (made,) = await eventually(lambda: files(survivor), what="a backup")
        assert not survivor.store.leader_id
        assert backup.verify(made).state_hash == state_hash(survivor.state)


async def test_where_they_are_off_there_is_none(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path, backup__interval_ms=0) as c:
        await asyncio.sleep(0)
        assert (await status_of(c)).backup_interval_ms == 0
        assert not files(c)
