"""Important changes bring the next scheduled backup forward."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

from cloudless.aio.clock import SystemClock
from cloudless.backups.control_plane import file_format as backup
from cloudless.config import CoordinatorConfig, StoreConfig
from cloudless.coordinator.backup.coverage import GAP_MS_MAX, GAP_MS_MIN, BackupThrottle, fabric_changed_at_ms
from cloudless.coordinator.backup.directory import BackupDirectory
from cloudless.coordinator.backup.schedule import ScheduledBackups
from cloudless.coordinator.cluster.join import read_identity
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.snapshot import state_hash
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.coordinator.workloads.config_maps.state import PutConfigMap
from cloudless.core.spec import Metadata
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.tokens import TokenSigner
from cloudless.resources.configmap.model import ConfigMapSpec
from cloudless.testing import simloop
from cloudless.testing.fakes.fabric_model import Fabric, service
from cloudless.testing.simloop import SimClock, SimLoop

DOMAIN = "fabric.example"


def simulate(data_dir: Path, test: Callable[[Store[State], ScheduledBackups], Awaitable[None]]) -> None:
    CertificateAuthority.create(data_dir / "ca", DOMAIN, SystemClock())
    TokenSigner.create(data_dir)

    async def main(loop: SimLoop) -> None:
        clock, machine, engine = SimClock(loop), FabricMachine(DOMAIN), StoreConfig(engine="single")
        store: Store[State] = await Store.open(
            data_dir / "log", machine=machine, clock=clock, config=engine, member="c1"
        )
        backups = ScheduledBackups(CoordinatorConfig(data_dir=data_dir), store, lambda: read_identity(data_dir), clock)
        running = asyncio.create_task(backups.run())
        try:
            await test(store, backups)
        finally:
            running.cancel()
            await asyncio.wait([running])
            await store.close()

    simloop.run(main, limit_s=24 * 3600)


def test_a_backup_follows_a_change_within_seconds(tmp_path: Path) -> None:
    async def test(store: Store[State], backups: ScheduledBackups) -> None:
        await asyncio.sleep(60)
        await store.propose(PutConfigMap(Metadata("site", "default"), ConfigMapSpec()), actor="user/a")
        changed_at_ms = fabric_changed_at_ms(store.snapshot.state)
        assert backups.status.copies[0].fabric_changed_at_ms < changed_at_ms
        await asyncio.sleep(10)
        assert [(each.place, each.fabric_changed_at_ms) for each in backups.status.copies] == [("disk", changed_at_ms)]
        await asyncio.sleep(600)
        _, newest = sorted((tmp_path / "backups").iterdir())
        assert backup.verify(newest).state_hash == state_hash(store.snapshot.state)

    simulate(tmp_path, test)


def test_nodes_and_specs_are_important_and_status_reports_are_not() -> None:
    fabric = Fabric()
    seen = [fabric_changed_at_ms(fabric.state)]
    for step in (lambda: fabric.join("a"), lambda: fabric.put("web", service(replicas=1)), fabric.settle):
        fabric.now_ms += 1000
        step()
        seen.append(fabric_changed_at_ms(fabric.state))
    assert seen[0] < seen[1] < seen[2] == seen[3]


def test_constant_changes_space_them_out_and_a_quiet_time_starts_afresh() -> None:
    pace = BackupThrottle()
    for _ in range(10):
        pace = pace.after_backup(now_ms=pace.not_before_ms, took_ms=0)
    assert pace.gap_ms == GAP_MS_MAX
    later_ms = pace.not_before_ms + 2 * GAP_MS_MAX
    assert pace.after_backup(now_ms=later_ms, took_ms=0).not_before_ms == later_ms + GAP_MS_MIN
    assert pace.after_backup(now_ms=later_ms, took_ms=60_000).not_before_ms == later_ms + 20 * 60_000


def test_a_busy_hour_does_not_displace_the_backups_of_earlier_days(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("cloudless.coordinator.backup.directory._founded_at_ms", lambda path: 0)  # only names exist
    folder = BackupDirectory(tmp_path, "c1", keep=4, ahead_ms=12 * 3_600_000)
    names = [f"fabric-202701{day}T080000Z-c1.backup" for day in (12, 13, 14)]
    for minute in range(10, 20):
        names.append(newest := f"fabric-20270114T09{minute}00Z-c1.backup")
        for old in folder.surplus(names, newest=newest, keep=4, now_ms=SimClock.EPOCH_MS):
            names.remove(old)
    assert [name[13:20] for name in names] == ["12T0800", "13T0800", "14T0800", "14T0919"]
