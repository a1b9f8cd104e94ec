"""The work of a pause and of a round follows the change, and not the size of the volume."""

from __future__ import annotations

import contextlib
import ctypes
import mmap
import os
import random
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from unittest import mock

import pytest

from cloudless.agent.snapshots import listing, moment, reflinks, staging
from cloudless.agent.snapshots.freezer import Freezer
from cloudless.agent.snapshots.integrity import checksums, repair
from cloudless.agent.snapshots.integrity.inspection import Inspector
from cloudless.agent.snapshots.listing import Listing
from cloudless.agent.snapshots.sync import extents, pacing
from cloudless.agent.snapshots.tree import Tree, punch_hole
from cloudless.agent.volumes import held_clones
from cloudless.agent.volumes.disk import filesystems
from cloudless.agent.volumes.store import VolumeStore
from cloudless.agent.volumes.write_load import WriteLoad
from cloudless.errors import FailedPrecondition
from cloudless.host import linux
from cloudless.host.files import opened
from cloudless.testing.soak import repetitions
from cloudless.testing.storage.disk_faults import rot
from cloudless.testing.storage.snapshot_volumes import MIB, Snapshots, described, new_volume, volume_store
from cloudless.testing.storage.volume_contents import change_something, noise, overwrite
from cloudless.testing.storage.volume_rounds import Pair
from cloudless.testing.waiting import until


@pytest.fixture
def store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[VolumeStore]:
    monkeypatch.setattr(listing, "UNWATCHED_MAX", -1)
    with volume_store(tmp_path) as made:
        yield made


def stamps(found: Listing) -> dict:
    return {
        path: (each.st_ino, each.st_mode, each.st_nlink, each.st_size, each.st_ctime_ns, found.targets.get(path))
        for path, each in found.ordered()
    }


@pytest.mark.parametrize("seed", range(max(2, repetitions(40))))
def test_a_listing_that_follows_the_events_equals_a_new_one(store: VolumeStore, seed: int, tmp_path: Path) -> None:
    rng, data = random.Random(seed), new_volume(store, "source", (32, 512)[seed % 2] * MIB)
    (outside := tmp_path / "outside").mkdir()
    with opened(data.parent, os.O_DIRECTORY) as top, contextlib.closing(Tree(top)) as tree:
        followed, walked = Listing(tree), Listing(tree, watch=False)
        with contextlib.closing(followed):
            followed.refresh()
            for _ in range(40):
                for _ in range(rng.randrange(8)):
                    change_something(data, rng, outside)
                assert followed.refresh() is not followed.statuses
                walked.refresh()
                assert stamps(followed) == stamps(walked)


@pytest.mark.parametrize("through", ["round", "snapshot"])
def test_a_pause_looks_only_at_what_changed_just_before_it(
    store: VolumeStore, through: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    pair, snapshots, looked = Pair(store, 32 * MIB, 32 * MIB), Snapshots(), []
    for number in range(200):
        (pair.source / f"file-{number}").write_text("old")
    time.sleep(0.02)
    pair.round()
    first = snapshots.take(pair.source)
    (pair.source / "file-0").write_text("changed")
    freeze, status = Freezer.frozen, Tree.status

    @contextlib.contextmanager
    def write_then_freeze(self: Freezer) -> Iterator[object]:
        mapped[0] = ord("m")  # the kernel reports no event for this
        (pair.source / "file-2").rename(pair.source / "renamed")
        os.setxattr(pair.source / "file-3", "user.tag", b"1")
        with freeze(self) as check, monkeypatch.context() as patch:
            patch.setattr(Tree, "status", lambda self, *path: (looked.append(path[-1]), status(self, *path))[1])
            yield check
        expected.update(described(pair.source))
        os.setxattr(pair.source / "file-3", "user.tag", b"too late")

    expected: dict = {}
    with (pair.source / "file-1").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        monkeypatch.setattr(Freezer, "frozen", write_then_freeze)
        pair.round() if through == "round" else snapshots.restore(snapshots.take(pair.source, first), pair.target)
    assert described(pair.target) == expected
    assert 3 < len(looked) < 20


def test_the_snapshot_of_an_unchanged_volume_needs_no_pause_and_no_new_list(store: VolumeStore) -> None:
    data, snapshots = new_volume(store, "source", 32 * MIB), Snapshots()
    (data / "file").write_text("contents")
    time.sleep(0.02)
    taken = [snapshots.take(data)]
    for _ in range(2):
        taken.append(snapshots.take(data, taken[-1]))
        assert (snapshots.progress.pause_ms, snapshots.progress.files, snapshots.progress.size_bytes) == (0, 1, 8)
    (pack,) = snapshots.objects.sizes("packs/")

    del snapshots.objects.stored[pack]
    snapshots.restore(snapshots.take(data, taken[-1]), target := new_volume(store, "target", 32 * MIB))
    assert described(target) == described(data)


def test_a_snapshot_describes_only_the_entries_that_changed(
    store: VolumeStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    data, snapshots, looked, xattrs = new_volume(store, "source", 32 * MIB), Snapshots(), set(), Tree.xattrs
    for number in range(100):
        (data / f"file-{number}").write_bytes(os.urandom(100))
    time.sleep(0.02)
    taken = snapshots.take(data)
    monkeypatch.setattr(Tree, "xattrs", lambda self, *path: (looked.add(path[-1]), xattrs(self, *path))[1])
    for name in ("file-7", "file-50"):
        (data / name).write_text("changed")
        time.sleep(0.02)
        looked.clear()
        taken = snapshots.take(data, taken)
        assert name.encode() in looked
        assert len(looked) < 10
    snapshots.restore(taken, target := new_volume(store, "target", 32 * MIB))
    assert described(target) == described(data)


@pytest.mark.parametrize("seed", range(max(2, repetitions(40))))
def test_a_list_with_lines_of_its_parent_restores_every_change(store: VolumeStore, seed: int, tmp_path: Path) -> None:
    rng, snapshots, taken = random.Random(seed), Snapshots(), None
    data, target = (new_volume(store, name, 96 * MIB) for name in ("source", "target"))
    (outside := tmp_path / "outside").mkdir()
    for step in range(10):
        for _ in range(rng.randrange(6) if step else 60):
            change_something(data, rng, outside)
        time.sleep(0.02)
        if step == 6:
            del snapshots.objects.stored[min(snapshots.objects.sizes("packs/"))]
        snapshots.restore(taken := snapshots.take(data, taken), target)
        assert described(target) == described(data)


@pytest.fixture
def table(store: VolumeStore, monkeypatch: pytest.MonkeyPatch) -> Pair:
    """A volume whose large file has had one small change."""
    monkeypatch.setattr(extents, "FILE_BYTES_MIN", 4 * MIB)
    pair = Pair(store, 512 * MIB)
    (pair.source / "table").write_bytes(noise(8 * MIB + 100))
    pair.round()
    overwrite(pair.source / "table", 0, b"first")
    pair.round()
    return pair


def test_a_round_reads_only_the_changed_extents_of_a_large_file(table: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    rng, path, read, pread = random.Random(0), table.source / "table", [], os.pread
    monkeypatch.setattr(os, "pread", lambda file, length, at: (read.append(length), pread(file, length, at))[1])
    for step in range(6):
        overwrite(path, rng.randrange(8 * MIB), b"a row")
        os.truncate(path, path.stat().st_size + rng.randrange(-9000, 9000))
        read.clear()
        time.sleep(0.02)
        table.round()
        assert 0 < sum(read) < MIB
        table.assert_equal()
        if step == 3:
            table.round()  # an unchanged volume keeps its clones


def test_damage_in_a_file_that_is_being_written_stays_out_of_the_standby(table: Pair) -> None:
    good = (table.source / "table").read_bytes()
    rot(table.source / "table", 5 * MIB)
    overwrite(table.source / "table", 0, b"first")
    table.round()
    assert (table.target / "table").read_bytes() == good


def test_held_clones_go_before_the_volume_is_full_and_with_its_mount(table: Pair) -> None:
    mount = table.source.parent
    assert mount in held_clones._held
    fill_until(table.source / "filler", 16 * MIB)
    until(lambda: mount not in held_clones._held)

    (table.source / "filler").unlink()
    with opened(mount, os.O_DIRECTORY) as top:
        until(lambda: held_clones.has_space(top, factor=held_clones.SPACE_TO_HOLD))
    overwrite(table.source / "table", 0, b"again")
    table.round()
    table.assert_equal()
    assert mount in held_clones._held
    table.store.remove("source")
    assert mount not in held_clones._held


def test_a_volume_can_be_unmounted_while_the_watcher_closes_its_clones(
    table: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    close, closing = held_clones._close, threading.Event()

    def close_slowly(held: held_clones.Held) -> None:
        if held.clones:
            closing.set()
            time.sleep(0.3)
        close(held)

    monkeypatch.setattr(held_clones, "_close", close_slowly)
    monkeypatch.setattr(WriteLoad, "is_heavy", lambda *_, **__: True)
    until(closing.is_set)
    filesystems.unmount(table.source.parent)
    assert not filesystems.is_mounted(table.source.parent)


def test_a_node_with_a_full_disk_stages_in_memory(store: VolumeStore, monkeypatch: pytest.MonkeyPatch) -> None:
    pair, statvfs = Pair(store, 32 * MIB, 32 * MIB), os.statvfs
    pair.round()
    (pair.source / "rows").write_text("unsent")
    monkeypatch.setattr(
        staging.os, "statvfs", lambda path: os.statvfs_result((*statvfs(path)[:3], 0, 0, 0, 0, 0, 0, 0))
    )
    pair.round()
    pair.assert_equal()


def fill_until(path: Path, free_bytes: int) -> None:
    with path.open("wb") as file:
        usage = os.statvfs(path)
        os.posix_fallocate(file.fileno(), 0, usage.f_bavail * usage.f_frsize - free_bytes)


def test_a_page_that_is_rewritten_beside_a_clone_takes_only_its_own_space(table: Pair) -> None:
    assert table.source.parent in held_clones._held
    before = os.statvfs(table.source)
    for offset in range(0, 8 * MIB, MIB // 8):
        overwrite(table.source / "table", offset, b"a row")
    linux.sync_filesystem(str(table.source))
    assert (before.f_bavail - os.statvfs(table.source).f_bavail) * before.f_frsize < MIB


def test_held_clones_leave_room_for_those_of_the_next_pause(table: Pair) -> None:
    fill_until(table.source / "filler", 140 * MIB)
    until(lambda: table.source.parent not in held_clones._held)
    with opened(table.source.parent, os.O_DIRECTORY) as top:
        assert reflinks.are_supported(top)


@pytest.mark.parametrize(("free_mib", "remedy"), [(100, "volume resize"), (300, "writes less")])
def test_a_pause_that_is_too_long_names_missing_space(
    table: Pair, monkeypatch: pytest.MonkeyPatch, free_mib: int, remedy: str
) -> None:
    fill_until(table.source / "filler", free_mib * MIB)
    overwrite(table.source / "table", 0, b"a row")
    with (
        opened(table.source.parent, os.O_DIRECTORY) as top,
        contextlib.closing(Tree(top)) as tree,
        contextlib.closing(Listing(tree)) as found,
        contextlib.closing(Freezer(top, pause_ms_max=1)) as freezer,
        checksums.opened(volume := table.source.parent.parent) as recorded,
    ):
        found.refresh()
        monkeypatch.setattr(staging.Stage, "add", lambda *_, **__: time.sleep(0.2))
        with (
            pytest.raises(FailedPrecondition) as raised,
            moment.taken(found, freezer, Inspector(recorded, tree), volume, lambda _: True),
        ):
            pass
    assert raised.value.reason == "PauseExceeded"
    assert remedy in raised.value.remedy


class Rewrite(NamedTuple):
    changed_bytes: int
    read_bytes: int  # by the round
    was_in_place: bool


def rewrite_pages(table: Pair, *, every: int, step: int) -> Rewrite:
    """Changes some pages of the table as a database does, and has a round."""
    pages, read, pread = range(step * 8192, 8 * MIB, every * 8192), [], os.pread
    with opened(table.source / "table", os.O_WRONLY) as file:
        if table.source.parent not in held_clones._held:  # XFS frees a closed clone's blocks in the background
            until(lambda: not any(flags & linux.EXTENT_SHARED for *_, flags in linux.extents(file)))
        before = [each[:3] for each in linux.extents(file)]
        for offset in pages:
            os.pwrite(file, bytes([step + 1]) * 8192, offset)
        os.fsync(file)
        was_in_place = [each[:3] for each in linux.extents(file)] == before
    with mock.patch.object(os, "pread", lambda file, length, at: (read.append(length), pread(file, length, at))[1]):
        table.round()
    table.assert_equal()
    return Rewrite(len(pages) * 8192, sum(read), was_in_place)


@pytest.mark.parametrize("every", [2, 8])
def test_a_round_reads_what_changed_however_much_that_is(table: Pair, every: int) -> None:
    for step in range(3):
        changed_bytes, read_bytes, _ = rewrite_pages(table, every=every, step=step)
        assert changed_bytes <= read_bytes <= changed_bytes + 4096


@pytest.mark.parametrize(
    ("held_mib", "mib_per_s", "seconds", "is_heavy"),
    [(5000, 20, 6, True), (5000, 20, 3, False), (5000, 8, 60, False), (5000, 600, 1, False), (50, 1, 60, False)],
)
def test_only_fast_and_lasting_writes_are_a_heavy_load(
    held_mib: int, mib_per_s: int, seconds: int, is_heavy: bool
) -> None:
    load = WriteLoad(held_mib * MIB)
    free_bytes = (2**40 - min(tick, 10 * seconds) * mib_per_s * MIB // 10 for tick in range(700))
    assert any(load.is_heavy(each, now_s=tick / 10) for tick, each in enumerate(free_bytes)) == is_heavy


def test_a_heavy_load_is_spared_the_copies_on_write_until_it_calms_down(
    table: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(WriteLoad, "is_heavy", lambda *_, **__: True)
        until(lambda: table.source.parent not in held_clones._held)
    assert [rewrite_pages(table, every=8, step=step).was_in_place for step in range(3)] == [True] * 3
    assert rewrite_pages(table, every=100, step=3).was_in_place
    changed_bytes, read_bytes, _ = rewrite_pages(table, every=2, step=4)
    assert read_bytes <= changed_bytes + 4096
    assert not rewrite_pages(table, every=8, step=5).was_in_place


def test_rounds_stop_fragmenting_a_volume_before_its_pause_gets_too_long(
    table: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(extents, "PAUSE_MS_PER_EXTENT", 400)  # which allows 300 extents
    in_place = [rewrite_pages(table, every=16, step=2 * step).was_in_place for step in range(5)]
    assert in_place == [False, False, False, True, True]


@pytest.mark.parametrize("seed", range(max(2, repetitions(40))))
def test_a_held_clone_follows_every_kind_of_change(table: Pair, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    rng, path, add = random.Random(seed), table.source / "table", reflinks.Clones.add
    subprocess.run(["cp", "--reflink=always", path, saved := table.source / "saved"], check=True)

    def change() -> None:
        start, length = rng.randrange(2048) * 4096, rng.randrange(1, 200) * 4096
        with opened(path, os.O_RDWR) as file, opened(saved, os.O_RDONLY) as earlier:
            match rng.randrange(5):
                case 0:
                    os.ftruncate(file, 6 * MIB + rng.randrange(3 * MIB))
                case 1:
                    punch_hole(file, start, start + length // 4)
                case 2:
                    # It brings the earlier blocks back. The Python of conda-forge lacks `os.copy_file_range`.
                    linux.checked(linux.libc.copy_file_range(earlier, None, file, None, ctypes.c_size_t(6 * MIB), 0))
                case _:
                    os.pwrite(file, rng.randbytes(length), start + rng.randrange(4096))

    monkeypatch.setattr(reflinks.Clones, "add", lambda *given: (add(*given), change())[0])
    for _ in range(8):
        change()
        table.round()
        table.assert_equal()


def test_a_file_that_a_round_read_in_parts_has_checksums(table: Pair) -> None:
    overwrite(path := table.source / "table", 3 * MIB, b"a row")
    time.sleep(0.02)
    table.round()
    rot(path, 5 * MIB)
    with (
        opened(table.source.parent, os.O_DIRECTORY) as top,
        contextlib.closing(Tree(top)) as tree,
        checksums.opened(table.source.parent.parent) as known,
    ):
        finding = Inspector(known, tree).examine((b"data", b"table"), path.stat())
        assert [each.offset for each in finding.blocks] == [5 * MIB]
        repair.accept(known, tree)
    table.round()
    table.assert_equal()


@pytest.mark.parametrize(
    ("busy", "work_s", "rest_s"), [(False, 30, 0), (True, 0.5, 0), (True, 5, 4), (True, 300, pacing.REST_S_MAX)]
)
def test_a_round_rests_only_on_a_busy_node_and_not_for_ever(busy: bool, work_s: float, rest_s: float) -> None:
    worked, rests = [0.0], []
    pace = pacing.Pace(clock=lambda: worked[0] + sum(rests), sleep=rests.append, is_busy=lambda: busy)
    while worked[0] < work_s:
        worked[0] += 0.001
        pace.give_way()
    assert sum(rests) == pytest.approx(rest_s, rel=0.05)


@pytest.mark.parametrize("task", [{}, {"moving": True}, {"stopped": True}, {"repair": True}])
def test_both_sides_give_way_unless_somebody_waits(table: Pair, monkeypatch: pytest.MonkeyPatch, task: dict) -> None:
    resting = set()
    monkeypatch.setattr(pacing.Pace, "give_way", lambda self: self.left_s and resting.add(threading.get_ident()))
    overwrite(table.source / "table", 0, b"a row")
    table.round(**task)
    assert len(resting) == (0 if task else 2)


def test_a_growing_file_leaves_the_free_space_to_clones(store: VolumeStore) -> None:
    data = new_volume(store, "source", 512 * MIB)
    with (data / "table").open("ab", buffering=0) as file:
        for _ in range(40):
            file.write(bytes(MIB))
        assert os.fstat(file.fileno()).st_blocks * 512 < 41 * MIB


def test_under_a_heavy_load_only_the_standby_rests(table: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    resting = set()
    monkeypatch.setattr(pacing.Pace, "give_way", lambda self: self.left_s and resting.add(threading.get_ident()))
    held_clones.hold(table.source.parent, held_clones.Held("", {}, is_busy=True))
    overwrite(table.source / "table", 0, b"a row")
    table.round()
    assert (len(resting), threading.get_ident() in resting) == (1, False)
