"""Snapshots of real ext4 and XFS volumes."""

from __future__ import annotations

import json
import mmap
import os
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.agent.snapshots import capture, reflinks, staging
from cloudless.agent.snapshots.damage import recall_damage
from cloudless.agent.volumes.disk import filesystems
from cloudless.agent.volumes.store import VolumeStore
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.prune import prune
from cloudless.backups.repository.repository import Reference
from cloudless.backups.repository.tar_export import Damaged, tar_stream
from cloudless.ctl.commands.backup.extract import unpack
from cloudless.errors import Corrupt, FailedPrecondition, Unavailable
from cloudless.testing.missing import missing
from cloudless.testing.soak import repetitions
from cloudless.testing.storage.snapshot_volumes import MIB, Snapshots, described, new_volume, volume_store
from cloudless.testing.storage.volume_contents import WRITER, change_something, fill_with_every_kind, noise, overwrite
from cloudless.testing.waiting import until

pytestmark = pytest.mark.timeout(300)

GOLDEN = Path(__file__).parents[3] / "golden/snapshots"


@pytest.fixture
def store(tmp_path: Path) -> Iterator[VolumeStore]:
    with volume_store(tmp_path) as made:
        yield made


@pytest.fixture
def source(store: VolumeStore) -> Path:
    return new_volume(store, "source")


@pytest.fixture
def target(store: VolumeStore) -> Path:
    return new_volume(store, "target")


@pytest.fixture
def xfs(store: VolumeStore) -> Path:
    if filesystems.XFS not in filesystems.available():
        missing("XFS is not available")
    return new_volume(store, "xfs", 512 * MIB)


def test_every_kind_of_file_is_kept_and_nothing_is_readable_in_the_bucket(
    xfs: Path, target: Path, tmp_path: Path
) -> None:
    (outside := tmp_path / "outside").write_text("not in the volume")
    before = outside.stat()
    fill_with_every_kind(xfs, str(outside))
    (xfs.parent / "seeded").touch()
    (xfs.parent / "copied.json").write_text('{"web": {"index.html": "00"}}')
    snapshots = Snapshots()
    snapshots.restore(snapshots.take(xfs), target)

    assert (target / "empty").stat().st_atime_ns == 1
    assert described(target) == described(xfs)
    assert (target / "sparse").stat().st_blocks * 512 < MIB
    assert outside.stat().st_ctime_ns == before.st_ctime_ns
    assert sorted(os.listdir(target.parent)) == ["copied.json", "data", "lost+found", "seeded"]
    assert len(snapshots.objects.stored) == 2  # small files share a pack
    assert not any(word in data for data in snapshots.objects.stored.values() for word in (b"secret", b"sparse"))


def test_every_kind_of_file_is_extracted_without_a_node_also_by_gnu_tar(source: Path, tmp_path: Path) -> None:
    fill_with_every_kind(source, "/nonexistent")
    snapshots = Snapshots()
    root = snapshots.repository.root(snapshots.take(source))
    archive = b"".join(tar_stream(snapshots.repository, snapshots.repository.entries(root), root.locations, Damaged()))
    assert not unpack([archive], tmp_path / "ours").left_out
    expected = described(source)
    assert described(tmp_path / "ours") == expected
    assert (tmp_path / "ours/sparse").stat().st_blocks * 512 < MIB

    (tmp_path / "gnu").mkdir()
    flags = ("--xattrs", "--xattrs-include=*", "--numeric-owner")
    subprocess.run(["tar", "-xp", *flags, "-C", tmp_path / "gnu"], input=archive, check=True, capture_output=True)
    expected["socket"][0] = "p" + expected["socket"][0][1:]  # tar has no sockets
    assert described(tmp_path / "gnu") == expected


def test_a_record_of_a_newer_format_is_left_alone_and_one_without_a_format_is_read(store: VolumeStore) -> None:
    path = new_volume(store, "data").parent.parent / "volume.json"
    fields = json.loads(path.read_text())
    assert fields.pop("format") == 1
    path.write_text(json.dumps(fields))
    assert VolumeStore(store.root.parent).open("data", name="data").is_dir()
    path.write_text(json.dumps({"format": 3}))
    with pytest.raises(FailedPrecondition, match="has format 3, which needs a newer agent"):
        VolumeStore(store.root.parent).open("data", name="data")


def test_a_snapshot_of_format_1_is_restored(target: Path) -> None:
    snapshots = Snapshots()
    snapshots.objects.stored = {
        str(path.relative_to(GOLDEN / "v1")): path.read_bytes() for path in GOLDEN.glob("v1/*/*")
    }
    expected = json.loads((GOLDEN / "v1.json").read_text())
    snapshots.restore(Reference(1, expected["root"]), target)
    assert described(target) == expected["files"]


def test_only_changes_are_read_uploaded_and_downloaded(source: Path, target: Path) -> None:
    (source / "large").write_bytes(noise(12 * MIB))
    (source / "old").mkdir()
    (source / "old/kept").write_bytes(noise(6 * MIB, 1))
    time.sleep(0.02)  # a tick of the file clock
    snapshots = Snapshots()
    first = snapshots.take(source)
    snapshots.restore(first, target)

    second = snapshots.take(source, first)
    assert (snapshots.progress.total_bytes, snapshots.progress.size_bytes) == (0, 18 * MIB)
    assert snapshots.objects.written_bytes < 4096

    overwrite(source / "large", 7 * MIB, b"changed")
    (source / "old").rename(source / "new")
    third = snapshots.take(source, second)
    assert snapshots.objects.written_bytes < 2 * MIB + 8192
    snapshots.restore(third, target)
    assert snapshots.objects.read_bytes < 2 * MIB + 8192
    assert described(target) == described(source)

    (source / "large").write_bytes(b"inserted" + (source / "large").read_bytes())
    snapshots.take(source, third)
    assert snapshots.objects.written_bytes < 2 * MIB + 8192


def test_a_second_write_through_a_mapping_is_noticed(source: Path, target: Path) -> None:
    (source / "mapped").write_bytes(bytes(10 * MIB))
    snapshots = Snapshots()
    with (source / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        mapped[0] = 1
        time.sleep(0.02)
        first = snapshots.take(source)
        mapped[0] = 2  # to a page that was dirty, which changes no time unless the page was protected again
        snapshots.restore(snapshots.take(source, first), target)
    assert (target / "mapped").read_bytes()[0] == 2


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(repetitions(10)))
def test_a_restore_on_top_of_any_other_gives_the_snapshot(
    source: Path, target: Path, seed: int, tmp_path: Path
) -> None:
    rng, snapshots, taken = random.Random(seed), Snapshots(), []
    (outside := tmp_path / "outside").mkdir()
    for _ in range(6):
        for _ in range(10):
            change_something(source, rng, outside)
        taken.append((snapshots.take(source, taken[-1][0] if taken else None), described(source)))
    for snapshot, expected in [*taken, *rng.sample(taken, len(taken))]:
        snapshots.restore(snapshot, target)
        assert described(target) == expected
    assert os.listdir(outside) == []


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["source", "xfs"])
def test_snapshot_of_a_busy_volume_is_consistent(kind: str, target: Path, request: pytest.FixtureRequest) -> None:
    data, snapshots, snapshot = request.getfixturevalue(kind), Snapshots(), None
    (data / "a").write_bytes(noise(10 * MIB))
    (data / "b").write_bytes(noise(10 * MIB, 1))
    with subprocess.Popen([sys.executable, "-c", WRITER], cwd=data, stdout=subprocess.PIPE) as writer:
        try:
            writer.stdout.readline()
            for _ in range(3):
                snapshot = snapshots.take(data, snapshot)
                assert snapshots.progress.pause_ms > 0
                snapshots.restore(snapshot, target)
                a, b, c = ((target / name).read_bytes() for name in "abc")
                assert int(a[:9]) >= int(b[-9:]) >= int(c) >= int(a[:9]) - 1
                assert (a[9:], b[:-9]) == (noise(10 * MIB)[9:], noise(10 * MIB, 1)[:-9])
        finally:
            writer.kill()


def test_the_last_step_of_a_move_sends_only_what_the_copy_ahead_missed(
    store: VolumeStore, source: Path, target: Path
) -> None:
    fill_with_every_kind(source, "/nonexistent")
    (source / "a").write_bytes(noise(30 * MIB))
    (source / "z").write_bytes(noise(4 * MIB, 1))
    time.sleep(0.02)
    snapshots = Snapshots()
    snapshots.objects.before = lambda verb, name: overwrite(source / "a", 0, name.encode())  # after it was read
    ahead = snapshots.take(source, ahead=True)
    snapshots.objects.before = lambda verb, name: None
    snapshots.restore(ahead, target)
    with pytest.raises(FailedPrecondition, match="only partly restored"):
        store.open("target", name="target")
    last = snapshots.take(source, ahead)
    assert snapshots.objects.written_bytes < MIB + 65536
    snapshots.restore(last, target)
    assert snapshots.objects.read_bytes < MIB + 65536
    assert described(store.open("target", name="target")) == described(source)


def test_on_xfs_the_pause_covers_only_rewritten_blocks(
    xfs: Path, target: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (table := xfs / "table").write_bytes(noise(6 * MIB))
    expected, staged = {}, []
    clone, close = reflinks.Clones.add, staging.Stage.close

    def clone_then_write(self: reflinks.Clones, original: int) -> bool:
        cloned = clone(self, original)
        os.truncate(table, 5 * MIB + 1)
        overwrite(table, 2 * MIB, b"after the clone")
        overwrite(table, 7 * MIB, b"beyond a hole")
        expected.update(described(xfs))
        return cloned

    monkeypatch.setattr(reflinks.Clones, "add", clone_then_write)
    monkeypatch.setattr(staging.Stage, "close", lambda self: (staged.append(self.size_bytes), close(self)))
    snapshots = Snapshots()
    snapshots.restore(snapshots.take(xfs), target)
    assert described(target) == expected
    assert 0 < staged[0] <= MIB


def test_clones_are_given_up_before_the_volume_is_full(xfs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (xfs / "table").write_bytes(noise(6 * MIB))
    upload = capture._Capture._upload

    def fill_then_upload(self: capture._Capture, segments: list[staging.Segment], recording: object) -> object:
        with (xfs / "filler").open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(xfs).free - 16 * MIB)
        until(lambda: os.fstat(segments[0].source).st_size, lambda st_size: st_size == 0)
        return upload(self, segments, recording)

    monkeypatch.setattr(capture._Capture, "_upload", fill_then_upload)
    with pytest.raises(FailedPrecondition, match="too little free space"):
        Snapshots().take(xfs)


def test_an_interrupted_restore_resumes(source: Path, target: Path) -> None:
    (source / "large").write_bytes(noise(26 * MIB))
    snapshots = Snapshots()
    snapshot = snapshots.take(source)
    locations = (root := snapshots.repository.root(snapshot)).locations
    pieces = snapshots.repository.entries(root)[1].pieces
    last = max({locations[piece.id].pack for piece in pieces} - {locations[pieces[-1].id].pack})

    def fail(verb: str, name: str) -> None:
        if name.endswith(last):
            raise Unavailable("the link broke")

    snapshots.objects.before = fail
    with pytest.raises(Unavailable):
        snapshots.restore(snapshot, target)
    snapshots.objects.before = lambda verb, name: None
    snapshots.restore(snapshot, target)
    assert 8 * MIB < snapshots.objects.read_bytes < 12 * MIB
    assert described(target) == described(source)


def test_any_altered_or_missing_object_fails_the_restore(source: Path, target: Path) -> None:
    (source / "file").write_bytes(noise(100_000))
    snapshots = Snapshots()
    snapshot = snapshots.take(source)
    whole = dict(snapshots.objects.stored)
    for name, data in whole.items():
        flipped = [data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :] for at in (0, len(data) // 2, len(data) - 1)]
        for damaged in (*flipped, data[:-1], None):
            snapshots.objects.stored = {key: value for key, value in (whole | {name: damaged}).items() if value}
            with pytest.raises(Corrupt, match="the snapshot is damaged"):
                snapshots.restore(snapshot, target)


def test_a_partial_restore_sets_aside_only_the_damaged_file_and_a_later_one_completes_it(
    source: Path, target: Path
) -> None:
    (source / "a").write_bytes(original := noise(3 * MIB))
    (source / "b").write_text("whole")
    (source / "c").hardlink_to(source / "a")
    snapshots = Snapshots()
    snapshot = snapshots.take(source)
    pack = max(stored := snapshots.objects.stored, key=lambda name: len(stored[name]))
    whole, stored[pack] = stored[pack], b"\0" + stored[pack][1:]
    snapshots.restore(snapshot, target, partial=True)

    assert sorted(os.listdir(target)) == ["a.damaged", "b", "c.damaged"]
    rest = (target / "a.damaged").read_bytes()
    assert (rest[:1000], rest[MIB:], (target / "b").read_text()) == (bytes(1000), original[MIB:], "whole")
    recall_damage(target.parent.parent, again := Progress())
    for progress in (snapshots.progress, again):
        assert (progress.damaged_files, list(progress.damaged_paths)) == (2, ["a", "c"])

    stored[pack] = whole
    snapshots.restore(snapshot, target, partial=True)
    recall_damage(target.parent.parent, again)
    assert (described(target), again.damaged_files) == (described(source), 0)


def test_a_snapshot_does_not_depend_on_what_the_bucket_has_lost(source: Path, target: Path) -> None:
    (source / "file").write_bytes(noise(9 * MIB))
    snapshots = Snapshots()
    first = snapshots.take(source)
    del snapshots.objects.stored[max(snapshots.objects.stored, key=lambda name: len(snapshots.objects.stored[name]))]
    second = snapshots.take(source, first)
    snapshots.restore(second, target)
    snapshots.objects.stored.clear()
    (target / "file").unlink()
    snapshots.restore(snapshots.take(source, second), target)
    assert described(target) == described(source)


def test_pruning_frees_deleted_data_even_in_a_pack_that_is_partly_used(source: Path, target: Path) -> None:
    (source / "deleted").write_bytes(noise(5 * MIB))
    (source / "kept").write_bytes(noise(MIB, 1))
    snapshots = Snapshots()
    latest = snapshots.take(source)
    (source / "deleted").unlink()
    for _ in range(2):
        latest = snapshots.take(source, latest)
    assert prune(snapshots.repository, horizon=latest.id + 1, keep=[latest]) > 5 * MIB
    assert sum(snapshots.objects.sizes().values()) < MIB + 8192
    snapshots.restore(latest, target)
    assert described(target) == described(source)
