"""Bits that flip below the file system of real volumes and standbys."""

from __future__ import annotations

import contextlib
import errno
import mmap
import os
import sqlite3
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.agent.snapshots import damage, file_cache
from cloudless.agent.snapshots.integrity import blocks, checksums, repair
from cloudless.agent.snapshots.integrity.scrub import Scrub
from cloudless.agent.snapshots.sync import index
from cloudless.backups.repository.progress import Progress
from cloudless.core.storage.volume_damage import COPY_DAMAGED, DAMAGE_CHANGED, INTACT
from cloudless.errors import FailedPrecondition
from cloudless.testing.storage.disk_faults import damaged, examined, rot, scrub
from cloudless.testing.storage.snapshot_volumes import MIB, Snapshots, described, new_volume, volume_store
from cloudless.testing.storage.volume_contents import noise, overwrite
from cloudless.testing.storage.volume_rounds import Pair

PHOTO = noise(2 * MIB + 100)
GARBAGE = noise(512, 9)


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    """A volume with a photo, and its current standby."""
    with volume_store(tmp_path) as store:
        made = Pair(store, 32 * MIB, 32 * MIB)
        (made.source / "album").mkdir()
        (made.source / "album/photo").write_bytes(PHOTO)
        (made.source / "note").write_text("a note")
        tick()
        made.round()
        yield made


def tick() -> None:
    time.sleep(0.02)  # a file of the freeze's own clock tick is not recorded


def reboot(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (file_cache, checksums, index):
        monkeypatch.setattr(module, "boot_id", lambda: "another boot")


def refusal(action, **arguments) -> str:
    with pytest.raises(FailedPrecondition) as raised:
        action(**arguments)
    return raised.value.reason


@pytest.mark.parametrize("fault", ["bit", "missing", "rewritten", "added"])
def test_a_move_reads_a_standby_back_and_the_next_round_mends_it(pair: Pair, fault: str) -> None:
    photo = pair.target / "album/photo"
    {
        "bit": lambda: rot(photo, MIB + 7),
        "missing": photo.unlink,
        "rewritten": lambda: overwrite(photo, 0, b"x"),
        "added": (pair.target / "extra").touch,
    }[fault]()
    pair.round(moving=True)
    assert refusal(pair.examine, move_id=7) == COPY_DAMAGED
    assert pair.round(moving=True) < (3 * MIB if fault == "missing" else 16384)
    pair.examine(move_id=7)
    pair.assert_equal()
    assert damage.read(pair.target.parent.parent).id == INTACT


def test_the_last_round_of_a_move_is_read_back_too(pair: Pair) -> None:
    pair.examine(move_id=7)
    overwrite(pair.source / "album/photo", MIB, b"last")
    pair.round(stopped=True)
    rot(pair.target / "album/photo", MIB)
    assert refusal(pair.examine, move_id=7) == COPY_DAMAGED


def test_a_round_is_not_committed_on_a_file_that_the_standby_has_lost(pair: Pair) -> None:
    (pair.target / "album/photo").unlink()
    overwrite(pair.source / "album/photo", 0, b"changed")
    assert refusal(pair.round) == COPY_DAMAGED
    assert pair.promote().round == 1
    pair.round()
    pair.assert_equal()


def test_a_promoted_standby_knows_what_it_lacks_and_finds_its_own_damage(pair: Pair) -> None:
    (pair.target / "note").unlink()
    rot(pair.target / "album/photo")
    pair.examine()
    assert damage.read(pair.target.parent.parent).missing == 1
    assert scrub(pair.store.open("target", name="target")) == ["/album/photo"]


@pytest.mark.parametrize("reason", ["scrub", "reboot", "chown", "rename", "compared"])
def test_damage_in_the_volume_reaches_no_copy_and_is_repaired_from_either(
    pair: Pair, reason: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each `reason` makes the node read the file again."""
    photo, snapshots = pair.source / "album/photo", Snapshots()
    first = snapshots.take(pair.source)
    rot(photo, MIB + 5, b"\4" if reason in ("chown", "rename") else GARBAGE)
    if reason == "scrub":
        scrub(pair.source)
    elif reason == "reboot":
        reboot(monkeypatch)
    elif reason == "chown":
        os.chown(photo, 5, 5)
    elif reason == "rename":
        photo = photo.rename(pair.source / "album/renamed")
    else:
        (pair.source.parent.parent / "sent-target.db").unlink()
    tick()
    assert refusal(pair.round, damage=INTACT) == DAMAGE_CHANGED
    pair.round(damage=damage.read(pair.source.parent.parent).id)
    second = snapshots.take(pair.source, first)
    snapshots.restore(second, restored := new_volume(pair.store, "restored", 32 * MIB))
    assert damaged(pair.source) == [f"/album/{photo.name}"]
    assert [(each / "album" / photo.name).read_bytes() == PHOTO for each in (pair.target, restored)] == [True, True]

    mtime_ns = photo.stat().st_mtime_ns
    if reason in ("scrub", "chown"):
        pair.round(repair=True)
    else:
        with examined(pair.source) as (known, tree):
            repair.repair(known, tree, repair.from_snapshot(snapshots.repository, first))
    assert (photo.read_bytes() == PHOTO, photo.stat().st_mtime_ns, scrub(pair.source)) == (True, mtime_ns, [])


def test_damage_right_after_a_repair_is_found_too(pair: Pair) -> None:
    snapshots = Snapshots()
    taken = snapshots.take(pair.source)
    for _ in range(2):
        rot(pair.source / "album/photo", 0, GARBAGE)
        assert scrub(pair.source) == ["/album/photo"]
        with examined(pair.source) as (known, tree):
            repair.repair(known, tree, repair.from_snapshot(snapshots.repository, taken))


def test_writes_are_not_taken_for_damage(pair: Pair) -> None:
    photo, before = pair.source / "album/photo", (pair.source / "album/photo").stat()
    overwrite(photo, 5, b"a new tag")
    os.utime(photo, ns=(before.st_atime_ns, before.st_mtime_ns))  # as tag editors and VeraCrypt do
    (pair.source / "allocated").touch()
    with (pair.source / "note").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        for byte in b"bc":  # the second write is to a dirty page
            mapped[0] = byte
            tick()
            assert scrub(pair.source) == []
        pair.round(damage=INTACT)
    pair.assert_equal()
    assert scrub(pair.source) == scrub(pair.target, is_copy=True) == []


def test_a_renamed_damaged_file_keeps_its_good_version_when_the_standby_is_compared(pair: Pair) -> None:
    rot(pair.source / "album/photo")
    (pair.source / "album/photo").rename(pair.source / "renamed")
    rot(pair.target / "note")
    scrub(pair.target, is_copy=True)
    pair.round()
    assert ((pair.target / "renamed").read_bytes() == PHOTO, damaged(pair.source)) == (True, ["/renamed"])


@pytest.mark.parametrize(("padding", "mtime"), [(0, 1_700_000_000), (5000, 0)])
def test_a_new_version_of_a_small_file_or_of_a_reproducible_build_is_no_damage(pair: Pair, padding, mtime) -> None:
    for version in ("1.0.2", "1.0.3"):
        (pair.source / "note").write_text(version + " " * padding)
        os.utime(pair.source / "note", (mtime, mtime))
        tick()
        pair.round(damage=INTACT)
    pair.assert_equal()


def test_the_standby_keeps_a_good_block_while_the_application_writes_the_others(pair: Pair) -> None:
    photo = pair.source / "album/photo"
    rot(photo, MIB, GARBAGE)
    scrub(pair.source)
    overwrite(photo, 0, b"a new page")
    pair.round()
    assert (pair.target / "album/photo").read_bytes() == b"a new page" + PHOTO[10:]
    with photo.open("r+b"):
        assert refusal(pair.round, repair=True) == "FileInUse"

    overwrite(photo, MIB, noise(4096, 3))  # the application replaces the damaged block
    pair.round()
    pair.assert_equal()
    assert damaged(pair.source) == []


def test_a_move_never_replaces_a_damaged_volume_by_a_copy_without_the_good_version(pair: Pair) -> None:
    rot(pair.source / "album/photo")
    scrub(pair.source)
    pair.round(stopped=True)  # the standby has it
    rot(pair.target / "album/photo", 9)
    assert scrub(pair.target, is_copy=True) == ["/album/photo"]
    assert refusal(pair.round, moving=True) == "VolumeDamaged"
    pair.round(repair=True)
    assert damaged(pair.source) == ["/album/photo"]

    with examined(pair.source) as (known, tree):
        repair.accept(known, tree)
    pair.round(moving=True)
    pair.assert_equal()
    assert scrub(pair.source) == []


def test_an_unreadable_block_costs_neither_the_round_nor_the_snapshot(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    photo, snapshots = pair.source / "album/photo", Snapshots()
    first, bad = snapshots.take(pair.source), [photo.stat()]

    def failing(read, covers):
        def call(*arguments):
            file, offset, length = covers(*arguments)
            if bad and os.path.samestat(os.fstat(file), bad[0]) and offset < MIB + 4096 and offset + length > MIB:
                raise OSError(errno.EIO, "Input/output error")
            return read(*arguments)

        return call

    def mending(file, data, offset, write=os.pwrite):  # the disk replaces a sector when it is written
        if bad and os.path.samestat(os.fstat(file), bad[0]):
            bad.clear()
        return write(file, data, offset)

    monkeypatch.setattr(os, "pread", failing(os.pread, lambda file, length, offset: (file, offset, length)))
    monkeypatch.setattr(os, "preadv", failing(os.preadv, lambda file, into, offset: (file, offset, len(into[0]))))
    monkeypatch.setattr(os, "sendfile", failing(os.sendfile, lambda _, file, offset, length: (file, offset, length)))
    monkeypatch.setattr(os, "pwrite", mending)
    reboot(monkeypatch)
    (pair.source / "note").write_text("a later note")
    pair.round()
    snapshots.restore(snapshots.take(pair.source, first), restored := new_volume(pair.store, "restored", 32 * MIB))
    assert damaged(pair.source) == ["/album/photo"]
    assert described(restored) == described(pair.target) == described(pair.source)
    pair.round(repair=True)
    assert (bad, damaged(pair.source)) == ([], [])


def test_a_scrub_continues_where_its_last_slice_ended(pair: Pair) -> None:
    (pair.source / "film").write_bytes(noise(20 * MIB))
    tick()
    pair.round()
    rot(pair.source / "film", 19 * MIB)
    slices, finished = [], False
    while not finished:
        with examined(pair.source) as (known, tree):
            progress = Progress()
            finished = Scrub(known, tree, progress).run(5, is_over=lambda: True)
            slices.append((progress.done_bytes // MIB, damaged(pair.source) or list(known.findings)))
    assert slices == [(2, []), (18, []), (22, ["/film"]), (22, ["/film"]), (22, ["/film"])]


def test_damaged_checksums_blame_no_file(pair: Pair) -> None:
    with examined(pair.source) as (known, _):
        known.write("UPDATE digests SET digests = zeroblob(length(digests))")
    assert scrub(pair.source) == []
    (pair.source.parent.parent / checksums.FILE).write_bytes(GARBAGE * 99)
    assert scrub(pair.source) == scrub(pair.source) == []
    rot(pair.source / "note")
    assert scrub(pair.source) == ["/note"]


def test_checksums_of_format_1_are_read(pair: Pair) -> None:
    """The golden file is of a file with the inode 12 and these bytes, whose second block was found to be damaged."""
    volume = pair.source.parent.parent
    checksums.discard(volume)
    with contextlib.closing(sqlite3.connect(volume / checksums.FILE)) as database:
        database.executescript((Path(__file__).parents[3] / "golden/checksums-1.sql").read_text())
    with checksums.opened(volume) as known:
        recorded, (block,) = known.recorded(12), known.findings[12].blocks
        assert known.group(recorded.version, 0) == blocks.digests(b"a" * 5000, known.seed)
        assert (recorded.size, block.offset, block.good) == (5000, 4096, blocks.digests(b"a" * 904, known.seed))
        assert (known.findings[12].path, known.holds_for("token"), known.failed) == ((b"data", b"photo"), True, False)
