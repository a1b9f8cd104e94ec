"""Thin volumes on real mounts, with no coordinator. The node's disk is a small file system of the test's own."""

from __future__ import annotations

import asyncio
import errno
import json
import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from cloudless.agent.core.volumes import StoredVolume
from cloudless.agent.snapshots import freezer
from cloudless.agent.volumes import pool
from cloudless.agent.volumes.store import VolumeStore
from cloudless.core.model import AssignedVolume
from cloudless.dev import mounts
from cloudless.errors import FailedPrecondition
from cloudless.host.files import opened
from cloudless.testing.storage.node_disk import MIB, Disk, fill, in_own_mount_namespace, shut_down, write_durably
from cloudless.testing.waiting import eventually

GIB = 1024 * MIB
GOLDEN = Path(__file__).parents[1] / "golden" / "volume-pool-1.tar.xz"
ROWS = bytes(range(256)) * 4096


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Disk]:
    made = Disk(tmp_path, 14 * GIB)
    yield made
    made.close()


@pytest.fixture
def small_headroom(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pool, "HEADROOM_BYTES", 256 * MIB)


async def create(store: VolumeStore, uid: str = "v1") -> Path:
    await store.create(AssignedVolume(uid, "shop", uid, 8 * MIB, create=True, thin=True))
    return store.open(uid, name=uid)


def free(path: Path) -> int:
    return (usage := os.statvfs(path)).f_bavail * usage.f_frsize


async def until_stored(store: VolumeStore, holds: Callable[[StoredVolume], object]) -> None:
    await eventually(store.scan, lambda volumes: holds(volumes[0]), poll_s=0.05)


def check_filesystem(store: VolumeStore) -> None:
    store.unmount_all()
    image = store.root / pool.DIRECTORY / "disk.img"
    # The lock is free once the loop device has detached.
    subprocess.run(["flock", image, "xfs_repair", "-n", "-f", image], check=True, capture_output=True)


def write_until_full(path: Path) -> int:
    with path.open("wb", buffering=0) as file:
        try:
            while True:
                file.write(ROWS)
        except OSError as error:
            assert error.errno == errno.ENOSPC  # noqa: PT017
        os.fsync(file.fileno())
        return file.tell()


@pytest.mark.soak
async def test_100_empty_volumes_take_under_3_gib_and_their_deletion_returns_all(disk: Disk) -> None:
    store, before = disk.store(), free(disk.root)
    for index in range(100):
        assert os.listdir(await create(store, f"v{index}")) == []
    assert before - free(disk.root) < 2.5 * GIB
    assert {(each.thin, each.used_bytes, each.error) for each in await store.scan()} == {(True, 0, "")}
    for index in range(100):
        await store.delete(f"v{index}")
    assert os.listdir(store.root) == []
    assert mounts.mounted_below(store.root) == []


async def test_a_volume_with_little_data_does_not_look_empty(disk: Disk) -> None:
    store = disk.store()
    write_durably(await create(store) / "note", b"x")
    await until_stored(store, lambda found: found.used_bytes == MIB)


async def test_the_pool_grows_up_to_the_lent_space_and_returns_what_is_freed(
    disk: Disk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pool, "RETURN_AFTER_S", 0.5)
    store, before = disk.store(), free(disk.root)
    store.lent_bytes = lambda: 10 * GIB
    data = await create(store)
    write_durably(data / "rows", ROWS)
    with (data / "large").open("wb") as file:
        for offset in range(0, 9 * GIB + 512 * MIB, 512 * MIB):  # beyond the size that the pool is formatted with
            await until_stored(store, lambda _: free(data) > 600 * MIB)
            os.posix_fallocate(file.fileno(), offset, 512 * MIB)
    await until_stored(store, lambda found: found.used_bytes > 9 * GIB and "running out of space" in found.warning)
    assert before - free(disk.root) < 10 * GIB + pool.OVERHEAD_BYTES
    (data / "large").unlink()
    await until_stored(store, lambda found: found.used_bytes == MIB and before - free(disk.root) < 2.5 * GIB)
    check_filesystem(store)
    assert (disk.store().open("v1", name="v1") / "rows").read_bytes() == ROWS


@pytest.mark.usefixtures("small_headroom")
@pytest.mark.parametrize("trimmed", [False, True])
async def test_a_disk_that_another_program_fills_gives_enospc_and_harms_nothing(disk: Disk, trimmed: bool) -> None:
    store = disk.store()
    data = await create(store)
    write_durably(data / "rows", ROWS)
    if trimmed:  # the worst order: the disk fills before the agent has seen the holes
        with store._pool.yielding(0):
            subprocess.run(["fstrim", data], check=True)
            fill(disk.root / "other")
        await until_stored(store, lambda _: free(data) < 8 * MIB)
    else:
        fill(disk.root / "other")
    size = write_until_full(data / "more")
    assert trimmed or size > 100 * MIB
    await until_stored(store, lambda found: found.warning and not found.error)
    check_filesystem(store)

    store = disk.store()
    data = store.open("v1", name="v1")  # on the full disk
    assert (data / "rows").read_bytes() == ROWS
    assert (data / "more").read_bytes() == (ROWS * (size // MIB + 1))[:size]
    (disk.root / "other").unlink()
    await until_stored(store, lambda _: free(data) >= 64 * MIB)


async def test_synced_data_survives_a_power_cut_after_space_was_returned(disk: Disk) -> None:
    store = disk.store()
    data = await create(store)
    write_durably(data / "rows", ROWS)
    write_durably(data / "deleted", ROWS * 8)
    (data / "deleted").unlink()
    with store._pool.yielding(100 * GIB):  # all free blocks become holes, and are then allocated again
        assert free(data) < 8 * MIB
    store._pool.adjust()
    write_durably(data / "later", ROWS)
    store = disk.cut_power().store()
    data = store.open("v1", name="v1")
    assert [each.read_bytes() for each in sorted(data.iterdir())] == [ROWS, ROWS]
    check_filesystem(store)


async def test_a_volume_with_a_size_takes_the_headroom(disk: Disk) -> None:
    store = disk.store()
    store.lent_bytes = lambda: GIB
    data = await create(store)
    await store.create(AssignedVolume("v2", "shop", "sized", 600 * MIB, create=True))
    assert 256 * MIB < free(data) < 424 * MIB


async def test_a_stated_size_takes_effect_once_no_container_has_the_volume(disk: Disk) -> None:
    store = disk.store()
    data = await create(store)
    write_durably(data / "rows", ROWS)
    os.chown(data / "rows", 999, 999)
    os.setxattr(data / "rows", "user.note", b"kept")
    os.link(data / "rows", data / "link")
    (container := disk.root / "container").mkdir()
    subprocess.run(["mount", "--bind", data, container], check=True)
    for in_use in (False, True):
        with pytest.raises(OSError, match="rollout restart"):
            await store.grow("v1", 32 * MIB, in_use=in_use)
    subprocess.run(["umount", container], check=True)

    rows = store.open("v1", name="v1") / "rows"
    assert (rows.read_bytes(), rows.stat().st_uid, rows.stat().st_nlink) == (ROWS, 999, 2)
    assert os.getxattr(rows, "user.note") == b"kept"
    assert [(each.thin, each.size_bytes) for each in await disk.store().scan()] == [(False, 32 * MIB)]
    assert os.listdir(store.root) == ["v1"]


async def test_a_size_that_is_too_small_leaves_the_volume_as_it_is(disk: Disk) -> None:
    store = disk.store()
    write_durably(await create(store) / "rows", ROWS * 20)
    for cause in ("No space", "state a larger size"):
        with pytest.raises(OSError, match=cause):
            await store.grow("v1", 16 * MIB, in_use=False)
    assert (store.open("v1", name="v1") / "rows").read_bytes() == ROWS * 20


@in_own_mount_namespace
async def test_a_pool_that_shut_down_is_recovered_and_a_missing_one_is_not_replaced(disk: Disk) -> None:
    store = disk.store()
    await create(store, "v2")
    write_durably((data := await create(store)) / "rows", ROWS)
    shut_down(data)
    assert (store.open("v1", name="v1") / "rows").read_bytes() == ROWS
    store.unmount_all()
    (store.root / pool.DIRECTORY).rename(disk.root / "aside")
    with pytest.raises(FailedPrecondition, match="cannot open volume v1"):
        disk.store().open("v1", name="v1")


async def test_snapshots_of_thin_volumes_take_turns_to_freeze(disk: Disk) -> None:
    store = disk.store()
    one, other = (await create(store, "v1")).parent, (await create(store, "v2")).parent
    with opened(one, os.O_DIRECTORY) as top, freezer.turn(top, one.parent):
        thawing = asyncio.ensure_future(asyncio.to_thread(freezer.thaw, other))
        assert not (await asyncio.wait([thawing], timeout=0.2))[0]
    assert await thawing is False


async def test_the_first_format_of_the_pool_opens(disk: Disk) -> None:
    subprocess.run(["tar", "-xf", GOLDEN, "-C", disk.root], check=True)
    store = disk.store()
    assert (store.open("v1", name="v1") / "rows").read_bytes() == ROWS
    assert [(each.name, each.epoch, each.thin) for each in await store.scan()] == [("v1", 7, True)]
    assert (store.root / pool.DIRECTORY / "disk.img").stat().st_blocks * 512 > pool.HEADROOM_BYTES  # tar left holes


@pytest.mark.usefixtures("small_headroom")
async def test_a_pool_of_a_newer_format_is_neither_mounted_nor_changed(disk: Disk) -> None:
    store = disk.store()
    write_durably(await create(store) / "rows", ROWS)
    check_filesystem(store)
    stated, image = (store.root / pool.DIRECTORY / name for name in ("pool.json", "disk.img"))
    assert json.loads(stated.read_text()) == {"format": 1}
    stated.write_text('{"format": 2}')
    before = image.stat()
    store = disk.store()
    (found,) = await store.scan()
    assert "has format 2, which needs a newer agent" in found.error
    with pytest.raises(OSError, match="has format 2"):
        await create(store, "v2")
    with pytest.raises(OSError, match="has format 2"):
        pool.Pool(image.parent, lambda capacity_bytes: GIB).discard("v1")
    assert (image.stat().st_mtime_ns, image.stat().st_blocks) == (before.st_mtime_ns, before.st_blocks)
    stated.write_text('{"format": 1}')
    assert (disk.store().open("v1", name="v1") / "rows").read_bytes() == ROWS
