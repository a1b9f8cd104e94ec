"""File systems and disks that fail under the volume store, on real loop devices, and volumes that are idle."""

from __future__ import annotations

import asyncio
import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from cloudless.agent.core.volumes import StoredVolume
from cloudless.agent.volumes import idleness, watched_store
from cloudless.agent.volumes.disk import filesystems, health
from cloudless.agent.volumes.watched_store import WatchedStore
from cloudless.core.model import AssignedVolume
from cloudless.testing.storage.node_disk import Disk, in_own_mount_namespace, shut_down, write_durably
from cloudless.testing.waiting import eventually

MIB = 2**20
EXT4, XFS, THIN = 32 * MIB, filesystems.XFS_BYTES_MIN, 0


@pytest.fixture
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Disk]:
    monkeypatch.setattr(health, "INTERVAL_S", 0.0)
    monkeypatch.setattr(health, "HUNG_S", 1.0)
    monkeypatch.setattr(idleness, "INTERVAL_S", 0.1)
    monkeypatch.setattr(idleness, "QUIET_S", 0.2)
    made = Disk(tmp_path, 900 * MIB)
    yield made
    made.close()


async def with_rows(disk: Disk, size_bytes: int) -> tuple[WatchedStore, Path]:
    store, volume = disk.store(), AssignedVolume("v1", "shop", "data", size_bytes, thin=not size_bytes, watched=True)
    watched = WatchedStore(store)
    watched.assign([volume])
    await watched.create(volume)
    write_durably((data := store.open("v1", name="data")) / "rows", b"kept")
    assert not (await watched.scan())[0].error
    return watched, data


async def scan_until(store: WatchedStore, holds: Callable[[StoredVolume], object]) -> StoredVolume:
    return (await eventually(store.scan, lambda found: holds(found[0]), what="a scan", timeout_s=60))[0]


def ext4_error(data: Path) -> None:
    Path("/sys/fs/ext4", health.device_name(data), "trigger_fs_error").write_text("a test")


async def fail_and_recover(store: WatchedStore, data: Path, fail: Callable[[Path], None]) -> StoredVolume:
    with (data / "rows").open("rb"):  # as a container holds it
        fail(data)
        found = await scan_until(store, lambda each: each.error == health.FAILED)
        assert found.absent, "its replicas must stop"
    return await scan_until(store, lambda each: each.error != health.FAILED)


@pytest.mark.parametrize(
    ("size_bytes", "fail"), [(XFS, shut_down), (THIN, shut_down), (EXT4, shut_down), (EXT4, ext4_error)]
)
def test_a_failed_file_system_is_reported_and_mounted_again_once_it_is_released(
    disk: Disk, size_bytes: int, fail: Callable[[Path], None]
) -> None:
    async def story(disk: Disk) -> None:
        store, data = await with_rows(disk, size_bytes)
        found = await fail_and_recover(store, data, fail)
        assert (found.error, "was mounted again" in found.warning, (data / "rows").read_bytes()) == ("", True, b"kept")
        write_durably(data / "more", b"rows")

    in_own_mount_namespace(story)(disk)


@pytest.mark.soak
@in_own_mount_namespace
async def test_a_file_system_that_keeps_failing_stays_failed(disk: Disk) -> None:
    store, data = await with_rows(disk, EXT4)
    found = [await fail_and_recover(store, data, shut_down) for _ in range(watched_store.FAILURES_MAX - 1)]
    assert [each.error for each in found] == ["", ""]
    assert "3 times in an hour" in (await fail_and_recover(store, data, shut_down)).error


@in_own_mount_namespace
async def test_the_loss_of_the_nodes_disk_fails_its_volumes_and_loses_none(disk: Disk) -> None:
    store, data = await with_rows(disk, EXT4)
    shut_down(disk.root)
    os.close(os.open(data / "written", os.O_CREAT))
    assert (await scan_until(store, lambda each: each.error)).absent


@in_own_mount_namespace
async def test_a_disk_that_hangs_fails_its_volumes_until_it_answers(disk: Disk) -> None:
    store, data = await with_rows(disk, EXT4)
    subprocess.run(["fsfreeze", "--freeze", disk.root], check=True)  # the loop device's writes now wait
    try:
        writing = asyncio.ensure_future(asyncio.to_thread(write_durably, data / "more", b"rows"))
        assert "has not answered" in (found := await scan_until(store, lambda each: each.error)).error
        assert found.broken
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", disk.root], check=True)
    await writing
    await scan_until(store, lambda each: not each.error)


async def test_an_idle_volume_has_a_fingerprint_that_a_write_in_place_changes(disk: Disk) -> None:
    store, data = await with_rows(disk, EXT4)
    before = (await scan_until(store, lambda each: each.fingerprint)).fingerprint
    times = (data / "rows").stat()
    (data / "rows").write_bytes(b"kelp")
    os.utime(data / "rows", ns=(times.st_atime_ns, times.st_mtime_ns))
    await scan_until(store, lambda each: each.fingerprint not in (0, before))
