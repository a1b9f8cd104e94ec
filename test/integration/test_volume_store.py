"""The volume store on real loop devices. The node's disk is a small file system, which can fill or lose power."""

from __future__ import annotations

import errno
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.agent.volumes.disk import filesystems
from cloudless.agent.volumes.store import VolumeStore
from cloudless.core.model import AssignedVolume
from cloudless.dev import mounts
from cloudless.errors import FailedPrecondition
from cloudless.testing.storage.node_disk import Disk, fill, in_own_mount_namespace, shut_down, write_durably

MIB = 2**20
SIZES = {"ext4": 32 * MIB, "xfs": filesystems.XFS_BYTES_MIN}


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Disk]:
    made = Disk(tmp_path, 900 * MIB)
    yield made
    made.close()


async def create(store: VolumeStore, size_bytes: int, uid: str = "v1") -> Path:
    await store.create(AssignedVolume(uid, "shop", "data", size_bytes, create=True))
    return store.open(uid, name="data")


@pytest.mark.parametrize("kind", SIZES)
async def test_synced_data_survives_a_power_cut(disk: Disk, kind: str) -> None:
    store = disk.store()
    data = await create(store, SIZES[kind])
    assert subprocess.check_output(["findmnt", "-no", "FSTYPE", data.parent], text=True).strip() == kind
    assert os.listdir(data) == []
    await store.record_epoch("v1", 7)
    rows = os.urandom(MIB)
    write_durably(data / "rows", rows)
    store = disk.cut_power().store()
    (found,) = await store.scan()
    assert (found.namespace, found.name, found.size_bytes, found.epoch, found.error) == (
        "shop",
        "data",
        SIZES[kind],
        7,
        "",
    )
    assert (store.open("v1", name="data") / "rows").read_bytes() == rows


@pytest.mark.parametrize("kind", SIZES)
async def test_a_volume_and_the_disk_fill_independently(disk: Disk, kind: str) -> None:
    store = disk.store()
    data = await create(store, SIZES[kind])
    fill(disk.root / "images")
    with pytest.raises(OSError, match="No space"):
        write_durably(disk.root / "more", bytes(MIB))
    write_durably(data / "rows", os.urandom(8 * MIB))

    (disk.root / "images").unlink()
    fill(data / "ballast")
    with pytest.raises(OSError, match="No space"):
        write_durably(data / "more", bytes(4 * MIB))
    (found,) = await store.scan()
    assert found.used_bytes > found.size_bytes - 2 * MIB
    write_durably(disk.root / "more", bytes(MIB))


@pytest.mark.parametrize("kind", SIZES)
async def test_growth_keeps_the_data(disk: Disk, kind: str) -> None:
    store = disk.store()
    data = await create(store, SIZES[kind])
    write_durably(data / "rows", b"kept")
    before = os.statvfs(data)
    with (data / "rows").open("rb"):
        try:
            await store.grow("v1", SIZES[kind] + 128 * MIB, in_use=True)
        except OSError as error:  # without CAP_SYS_RESOURCE
            assert (kind, error.errno) == ("ext4", errno.EBUSY)  # noqa: PT017
            assert (await store.scan())[0].size_bytes == SIZES[kind]
    data = store.open("v1", name="data")
    after = os.statvfs(data)
    assert (after.f_blocks - before.f_blocks) * after.f_frsize > 110 * MIB
    assert (await disk.store().scan())[0].size_bytes == SIZES[kind] + 128 * MIB
    assert (data / "rows").read_bytes() == b"kept"


async def test_growth_does_not_unmount_a_volume_before_a_copy_has_opened_it(
    disk: Disk, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError(errno.EPERM, "as without CAP_SYS_RESOURCE")

    monkeypatch.setattr(filesystems, "grow_mounted", refuse)
    store = disk.store()
    await create(store, SIZES["ext4"])
    async with store.pinned("v1", name="data") as data:
        with pytest.raises(OSError, match="cannot grow while in use"):
            await store.grow("v1", 64 * MIB, in_use=False)
        assert data.is_dir()
    await store.grow("v1", 64 * MIB, in_use=False)
    assert (await store.scan())[0].size_bytes == 64 * MIB


async def test_a_mount_that_another_namespace_inherited_does_not_prevent_growth(
    disk: Disk, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError(errno.EPERM, "as without CAP_SYS_RESOURCE")

    monkeypatch.setattr(filesystems, "grow_mounted", refuse)
    store = disk.store()
    await create(store, SIZES["ext4"])
    command = ["unshare", "--mount", "--propagation=private", "sh", "-c", "echo; exec cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as unrelated:
        unrelated.stdout.readline()
        await store.grow("v1", 64 * MIB, in_use=False)
    assert (await store.scan())[0].size_bytes == 64 * MIB


async def test_a_volume_that_a_container_still_has_is_not_attached_twice(disk: Disk, tmp_path: Path) -> None:
    data = await create(disk.store(), SIZES["ext4"])
    elsewhere = disk.root / "container"
    elsewhere.mkdir()
    subprocess.run(["mount", "--bind", data, elsewhere], check=True)
    disk.store().unmount_all()
    assert disk.store().open("v1", name="data").stat().st_dev == elsewhere.stat().st_dev


@in_own_mount_namespace
async def test_a_file_system_that_shut_down_is_recovered(disk: Disk) -> None:
    store = disk.store()
    data = await create(store, SIZES["xfs"])
    write_durably(data / "rows", b"kept")
    shut_down(data)
    assert (store.open("v1", name="data") / "rows").read_bytes() == b"kept"


async def test_a_missing_or_damaged_volume_is_an_error_and_is_left_alone(disk: Disk) -> None:
    store = disk.store()
    with pytest.raises(FailedPrecondition, match="volume data is missing"):
        store.open("v1", name="data")
    image = (await create(store, SIZES["ext4"])).parents[1] / "disk.img"
    store.unmount_all()
    image.rename(image.with_name("aside"))
    (found,) = await disk.store().scan()
    assert "disk.img: No such file" in found.error
    with pytest.raises(FailedPrecondition, match="cannot open volume data"):
        disk.store().open("v1", name="data")
    assert not image.exists()


async def test_space_that_is_not_lent_or_not_free_is_refused(disk: Disk) -> None:
    store = disk.store()
    with pytest.raises(OSError, match="the node's disk can spare"):
        await create(store, 850 * MIB)
    store.lent_bytes = lambda: 48 * MIB
    await create(store, 32 * MIB)
    with pytest.raises(OSError, match="lends 48Mi for volumes, and 32Mi is taken"):
        await store.grow("v1", 64 * MIB, in_use=False)
    assert os.listdir(store.root) == ["v1"]


async def test_deletion_and_an_interrupted_creation_leave_nothing(disk: Disk) -> None:
    store = disk.store()
    await create(store, SIZES["ext4"], "v1")
    await create(store, SIZES["ext4"], "v2")
    (store.root / "v2").rename(store.root / ".unfinished-v2")  # as if the agent was killed before the last step
    await store.delete("v1")
    assert await disk.store().scan() == []
    assert os.listdir(store.root) == []
    assert mounts.mounted_below(store.root) == []
