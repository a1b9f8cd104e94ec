"""Each running coordinator makes and reports its own scheduled backups."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from cloudless.api.v1 import control_pb2, control_pb2_grpc, problem_pb2, problem_pb2_grpc
from cloudless.backups.control_plane import file_format as backup
from cloudless.backups.control_plane import recovery_key
from cloudless.coordinator import assembly
from cloudless.coordinator.fsm.snapshot import state_hash
from cloudless.core.model import Role
from cloudless.machine import machine_id
from cloudless.testing.coordinator import RunningCoordinator, failure_of, running_coordinator, running_coordinators
from cloudless.testing.waiting import eventually


def files(member: RunningCoordinator) -> list[Path]:
    return sorted((member.config.data_dir / "backups").glob("*.backup"))


async def status_of(member: RunningCoordinator) -> Any:
    async with member.channel() as channel:
        return await control_pb2_grpc.ClusterServiceStub(channel).GetStatus(control_pb2.GetStatusRequest())


async def test_each_coordinator_makes_and_reports_its_own_backup(tmp_path: Path) -> None:
    async with running_coordinators(tmp_path, 3) as cluster:
        for name, member in cluster.members.items():
            (made,) = await eventually(lambda member=member: files(member), what=f"a backup of {name}")
            assert made.name.endswith(f"Z-{name}.backup")
            info = backup.verify(made)
            assert info.trust_domain == member.trust_domain
            assert info.index > 0, "it has the writes from before it joined"
            # a thread writes the file, and the status follows
            status = await eventually(lambda member=member: status_of(member), lambda status: status.last_backup_at_ms)
            assert 0 < status.data_free_bytes < status.data_total_bytes
            assert (status.backup_interval_ms, status.backup_failure) == (12 * 3_600_000, "")
            assert 0 <= status.wall_clock_ms - status.last_backup_at_ms < 60_000
            assert status.authority_expires_at_ms > status.wall_clock_ms
        backend = cluster.members["c2"].coordinator.rpc._backend
        assert sorted(status.coordinator_id for status in await backend.peer_statuses()) == ["c1", "c3"]
        assert "backup///NoRemoteCopy" in await problems_of(cluster.members["c2"]), "all three are on one machine"


async def test_a_survivor_makes_a_backup_without_a_leader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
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


async def test_disabled_schedule_makes_no_backup(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path, backup__interval_ms=0) as c:
        await asyncio.sleep(0)
        assert (await status_of(c)).backup_interval_ms == 0
        assert not files(c)


async def problems_of(member: RunningCoordinator, credentials: Any = None, **request: Any) -> list[str]:
    async with member.channel(credentials) as channel:
        stub = problem_pb2_grpc.ProblemServiceStub(channel)
        return [each.id for each in (await stub.ListProblems(problem_pb2.ListProblemsRequest(**request))).problems]


async def test_a_download_counts_as_an_off_machine_backup_until_the_fabric_changes(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path, backup__interval_ms=0) as c, c.channel() as channel:
        (c.config.data_dir / recovery_key.FILE).unlink()

        async def download(machine: str) -> list[str]:
            request = control_pb2.BackupRequest(format_max=2, machine_id=machine)
            assert [piece async for piece in control_pb2_grpc.ClusterServiceStub(channel).Backup(request)]
            return [each for each in await problems_of(c) if each.startswith("backup/")]

        assert await download(machine_id()) == await download("") == ["backup///NoRemoteCopy"]
        assert await download("laptop") == []
        await c.put_workload("web", replicas=0)
        assert "backup///Outdated" in await problems_of(c)


async def test_problems_are_shown_only_to_viewers_of_their_namespace(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path, backup__interval_ms=0) as c:
        for namespace in ("shop", "bank"):
            await c.put_workload("web", namespace=namespace)
        await eventually(lambda: len(c.state.pending), lambda count: count == 2, what="replicas that have no node")
        fabric = ["backup//c1/RecoveryKeyNotSaved", "backup///NoRemoteCopy", "nodes///NoNodes"]
        shop, bank = "workload/shop/web/Pending", "workload/bank/web/Pending"
        assert await problems_of(c, all_namespaces=True) == [*fabric, bank, shop]
        assert await problems_of(c, namespace="shop") == [*fabric, shop]
        clerk = await c.user("clerk", (Role.VIEWER, "shop"))
        assert await problems_of(c, clerk, all_namespaces=True) == [shop]
        assert (await failure_of(problems_of(c, clerk, namespace="bank"))).reason == "RoleRequired"
