"""The restore check, on a real volume."""

from __future__ import annotations

import json
import random
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.agent.snapshots import check
from cloudless.agent.snapshots.capture import CACHE_FILE
from cloudless.backups.repository.repository import Repository
from cloudless.errors import Corrupt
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


def test_it_compares_only_files_that_have_not_changed(data: Path, monkeypatch: pytest.MonkeyPatch) -> None:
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

    monkeypatch.setattr(check, "SAMPLE_CHUNKS", 1)
    snapshots.check(taken, data)
    assert 0 < snapshots.objects.read_bytes < 2 * MIB


@pytest.mark.parametrize(("damage", "cause"), [("bit", "was altered"), ("pack", "is missing"), ("file", "'same'")])
def test_it_finds_damage(data: Path, damage: str, cause: str) -> None:
    snapshots = Snapshots()
    taken, stored = snapshots.take(data), snapshots.objects.stored
    (pack,) = snapshots.objects.sizes("packs/")
    if damage == "bit":
        stored[pack] = stored[pack][:MIB] + bytes([stored[pack][MIB] ^ 1]) + stored[pack][MIB + 1 :]
    elif damage == "pack":
        del stored[pack]
    else:  # as if the file had changed without a new ctime
        (data / "same").write_bytes(bytes(MIB))
        cache, status = data.parent.parent / CACHE_FILE, (data / "same").stat()
        header, files = json.loads(cache.read_text())
        next(each for each in files if each[0] == status.st_ino)[1] = [MIB, status.st_mtime_ns, status.st_ctime_ns]
        cache.write_text(json.dumps([header, files]))
    with pytest.raises(Corrupt, match=cause) as raised:
        snapshots.check(taken, data)
    assert raised.value.reason == "SnapshotCorrupt"


def test_a_changed_password_fails_the_check_and_a_restore_names_it(data: Path) -> None:
    snapshots = Snapshots()
    taken = snapshots.take(data)
    snapshots.repository = Repository(snapshots.objects, b"another password".ljust(32))
    for action, reason in ((snapshots.check, "SnapshotCorrupt"), (snapshots.restore, "WrongPassword")):
        with pytest.raises(Corrupt, match="another password") as raised:
            action(taken, data)
        assert (raised.value.reason, "PASSWORD" in raised.value.remedy) == (reason, True)
