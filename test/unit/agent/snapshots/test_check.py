"""The restore check, on a real volume."""

from __future__ import annotations

import json
import random
import time
from collections.abc import Container, Iterator
from pathlib import Path

import pytest

from cloudless.agent.snapshots import check, restore, scratch, scratch_space
from cloudless.agent.snapshots.file_cache import CACHE_FILE
from cloudless.agent.snapshots.integrity import checksums, repair
from cloudless.backups.repository import repository
from cloudless.backups.repository.repository import Repository
from cloudless.errors import Corrupt, FailedPrecondition
from cloudless.testing.storage.disk_faults import damaged, examined, rot, scrub
from cloudless.testing.storage.snapshot_volumes import MIB, Snapshots, new_volume, volume_store


@pytest.fixture
def data(tmp_path: Path) -> Iterator[Path]:
    with volume_store(tmp_path) as store:
        made = new_volume(store, "source")
        (made / "dir").mkdir()
        for seed, name in enumerate(("same", "rewritten", "deleted", "dir/replaced")):
            (made / name).write_bytes(random.Random(seed).randbytes(MIB))
        time.sleep(0.05)  # a file of the freeze's own clock tick counts as changed
        yield made


def test_it_compares_only_files_that_have_not_changed(data: Path) -> None:
    snapshots = Snapshots()
    taken = snapshots.take(data)
    snapshots.check(taken, data)
    assert (snapshots.progress.size_bytes, snapshots.progress.files) == (4 * MIB, 4)

    (data / "rewritten").write_bytes(bytes(MIB))
    (data / "deleted").unlink()
    (data / "dir").rename(data / "moved")
    (data / "dir").symlink_to("moved")
    snapshots.take(data, taken)
    snapshots.check(taken, data)
    assert (snapshots.progress.files, snapshots.objects.written_bytes) == (1, 0)


def test_a_large_repository_is_read_in_parts(data: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(check, "WHOLE_BYTES_MAX", 0)
    monkeypatch.setattr(repository, "PACK_BYTES", 1)
    for number in range(30):  # pack names are random; with so many, they never fall into one part
        (data / str(number)).write_text(str(number))
    snapshots, sizes = Snapshots(), []
    taken = snapshots.take(data)
    for part in range(4):
        snapshots.check(taken, data, part=(part, 4))
        sizes.append(snapshots.progress.size_bytes)
    assert (sum(sizes), max(sizes) < sum(sizes)) == (4 * MIB + 50, True)


@pytest.mark.parametrize("fault", ["bit", "missing", "short"])
def test_it_mends_every_snapshot_from_the_volume(data: Path, fault: str) -> None:
    snapshots = Snapshots()
    first, stored = snapshots.take(data), snapshots.objects.stored
    (pack,) = snapshots.objects.sizes("packs/")
    (data / "new").write_text("so that it has a list of its own")
    second, whole = snapshots.take(data, first), stored.pop(pack)
    if fault != "missing":
        stored[pack] = whole[:MIB] + (bytes([whole[MIB] ^ 1]) + whole[MIB + 1 :] if fault == "bit" else b"")
    snapshots.check(second, data, older=[first])
    assert snapshots.progress.repaired
    # The first snapshot's list was at the pack's end, and no file has its bytes.
    assert snapshots.progress.damaged_snapshots == (() if fault == "bit" else (first.id,))
    assert stored[pack][: 4 * MIB] == whole[: 4 * MIB]


def test_damage_that_the_volume_cannot_mend_names_the_snapshots_that_have_it(data: Path) -> None:
    snapshots = Snapshots()
    first, stored = snapshots.take(data), snapshots.objects.stored
    (pack,) = snapshots.objects.sizes("packs/")
    (data / "deleted").unlink()
    second = snapshots.take(data, first)
    stored[pack] = bytes([stored[pack][0] ^ 1]) + stored[pack][1:]
    snapshots.check(second, data, older=[first])
    assert snapshots.progress.damaged_snapshots == (first.id,)
    with pytest.raises(Corrupt, match="was altered") as raised:
        snapshots.check(first, data)
    assert raised.value.reason == "SnapshotCorrupt"


@pytest.mark.parametrize("has_checksums", [True, False])
def test_a_bit_that_flips_in_the_volume_is_not_blamed_on_the_snapshot(data: Path, has_checksums: bool) -> None:
    snapshots = Snapshots()
    taken, good = snapshots.take(data), (data / "same").read_bytes()
    if not has_checksums:  # as after an upgrade
        checksums.discard(data.parent.parent)
    rot(data / "same", 700_000)
    snapshots.check(taken, data)
    assert damaged(data) == ["/same"]
    with examined(data) as (known, tree):
        repair.repair(known, tree, repair.from_snapshot(snapshots.repository, taken))
    assert ((data / "same").read_bytes() == good, damaged(data)) == (True, [])


def test_a_snapshot_that_has_other_bytes_than_an_intact_file_is_damaged(data: Path) -> None:
    snapshots = Snapshots()
    taken = snapshots.take(data)
    (data / "same").write_bytes(bytes(MIB))  # as if the capture had taken it for unchanged
    time.sleep(0.02)
    scrub(data)
    cache, status = data.parent.parent / CACHE_FILE, (data / "same").stat()
    header, files = json.loads(cache.read_text())
    next(each for each in files if each[0] == status.st_ino)[1] = [MIB, status.st_mtime_ns, status.st_ctime_ns]
    cache.write_text(json.dumps([header, files]))
    with pytest.raises(Corrupt, match="intact file /same"):
        snapshots.check(taken, data)


def test_a_changed_password_fails_the_check_and_a_restore_names_it(data: Path) -> None:
    snapshots = Snapshots()
    taken = snapshots.take(data)
    snapshots.repository = Repository(snapshots.objects, b"another password".ljust(32))
    for action, reason in ((snapshots.check, "SnapshotCorrupt"), (snapshots.restore, "WrongPassword")):
        with pytest.raises(Corrupt, match="another password") as raised:
            action(taken, data)
        assert (raised.value.reason, "PASSWORD" in raised.value.remedy) == (reason, True)


def test_it_restores_the_whole_snapshot_once_and_leaves_nothing(data: Path) -> None:
    (data / "link").symlink_to("same")
    (data / "second name").hardlink_to(data / "same")
    snapshots = Snapshots()
    snapshots.check(snapshots.take(data), data)
    assert (snapshots.progress.restored_percent, snapshots.objects.read_bytes // MIB) == (100, 4)
    assert not (data.parent.parent / scratch_space.DIRECTORY).exists()


@pytest.mark.parametrize(("spare_bytes", "percents"), [(4 * MIB, range(25, 51)), (0, [0]), (-MIB, [0])])
def test_it_restores_what_half_of_the_free_space_holds_and_still_reads_the_rest(
    data: Path, monkeypatch: pytest.MonkeyPatch, spare_bytes: int, percents: Container[int]
) -> None:
    monkeypatch.setattr(scratch, "spare_bytes", lambda work: spare_bytes)
    snapshots = Snapshots()
    snapshots.check(snapshots.take(data), data)
    assert snapshots.progress.restored_percent in percents
    assert snapshots.progress.size_bytes == 4 * MIB


def test_it_gives_up_when_others_take_the_space(data: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scratch, "PACK_BYTES", MIB)
    monkeypatch.setattr(scratch, "spare_bytes", lambda work: -1 if (work / scratch.DIRECTORY).exists() else 2**30)
    snapshots = Snapshots()
    with pytest.raises(FailedPrecondition, match="No space left"):
        snapshots.check(snapshots.take(data), data)
    assert not (data.parent.parent / scratch_space.DIRECTORY).exists()


def test_a_restore_that_writes_other_bytes_fails_it(data: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restore, "write_all", lambda file, data, offset: None)
    snapshots = Snapshots()
    with pytest.raises(FailedPrecondition, match="restored /deleted differs"):
        snapshots.check(snapshots.take(data), data)
