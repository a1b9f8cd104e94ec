"""The log preallocates space after its last record, so that a sync need not write a new file size."""

from __future__ import annotations

import errno
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from cloudless.coordinator.wal.files import OsFilesystem
from cloudless.coordinator.wal.inspect import inspect
from cloudless.coordinator.wal.log import ROOM_BYTES, Log
from cloudless.coordinator.wal.record import HEADER_BYTES, HardState, LogEntry
from cloudless.coordinator.wal.segment import file_name, read_segment
from cloudless.errors import Corrupt, DiskFull
from cloudless.testing.fakes.bytes_map import BytesMap, put
from cloudless.testing.fakes.disk import SimDisk

DATA = Path("/data")
DIR = DATA / "wal"
FIRST, SECOND = DIR / file_name(1), DIR / file_name(2)


def opened(disk, directory: Path = DIR, *, segment_bytes: int = 2**20) -> Log:
    return Log.open(disk, directory, segment_bytes=segment_bytes, salt=lambda: 7, seconds=lambda: 0.0)


def entries(first: int, last: int, *, size: int = 20) -> list[LogEntry]:
    return [LogEntry(index, 1, b"%d" % index * size) for index in range(first, last + 1)]


def everything(log: Log) -> list[LogEntry]:
    return log.entries(log.first_index, log.last_index + 1)


def size(disk: SimDisk, path: Path = FIRST) -> int:
    return len(disk.read(path))


def end_of_records(disk: SimDisk, path: Path = FIRST) -> int:
    return read_segment(disk, path, newest=True).end


@pytest.fixture
def disk() -> SimDisk:
    return SimDisk(1)


def test_file_size_changes_only_once_in_hundreds_of_entries(disk):
    log = opened(disk, segment_bytes=16 * 2**20)
    sizes = {size(disk)}
    for entry in entries(1, 1000, size=100):
        log.append([entry])
        sizes.add(size(disk))
    assert len(sizes) <= 3
    assert max(sizes) <= end_of_records(disk) + ROOM_BYTES
    assert disk.used_bytes() == end_of_records(disk)


def test_preallocated_space_is_sparse_on_a_real_disk(tmp_path):
    log = opened(OsFilesystem(), tmp_path / "wal")
    log.append(entries(1, 3))
    found = (tmp_path / "wal" / file_name(1)).stat()
    assert found.st_size > ROOM_BYTES
    assert found.st_blocks * 512 < ROOM_BYTES // 4
    log.close()
    assert (tmp_path / "wal" / file_name(1)).stat().st_size < 1000


@pytest.mark.parametrize("end", ["restart", "power_cut"])
def test_preallocated_space_is_not_a_torn_tail_after_a_kill(disk, end):
    log = opened(disk)
    log.append(entries(1, 5), hard_state=HardState(1, "m1"))
    getattr(disk, end)()
    assert size(disk) > end_of_records(disk)
    with capture_logs() as said:
        again = opened(disk)
    assert said == []
    assert everything(again) == entries(1, 5)
    again.append(entries(6, 6))
    disk.power_cut()
    assert everything(opened(disk)) == entries(1, 6)


def test_inspect_counts_the_records_alone(disk):
    log = opened(disk, segment_bytes=200)
    for index in range(1, 8):
        log.append([LogEntry(index, 1, put(f"k{index}", b"v"))])
    disk.restart()
    report = inspect(DATA, BytesMap(), filesystem=disk)
    assert report.consistent
    assert len(report.segments) > 1
    for segment in report.segments:
        assert (segment.torn_bytes, segment.damage) == (0, "")
        assert segment.bytes == end_of_records(disk, DIR / segment.file)


def test_a_finished_segment_ends_at_its_last_record(disk):
    log = opened(disk, segment_bytes=2000)
    for entry in entries(1, 100):
        log.append([entry])
    *older, newest = (DIR / name for name in disk.list_names(DIR))
    assert len(older) > 2
    assert all(size(disk, path) == end_of_records(disk, path) for path in older)
    assert size(disk, newest) > end_of_records(disk, newest)
    log.close()
    assert size(disk, newest) == end_of_records(disk, newest)
    disk.power_cut()
    assert size(disk, newest) == end_of_records(disk, newest)
    assert everything(opened(disk, segment_bytes=2000)) == entries(1, 100)


def test_trailing_zeros_in_an_older_segment_are_corruption(disk):
    log = opened(disk, segment_bytes=200)
    for entry in entries(1, 9):
        log.append([entry])
    disk.open_append(FIRST).append(bytes(100))
    disk.restart()
    with pytest.raises(Corrupt, match=r"0001\.wal at offset"):
        opened(disk, segment_bytes=200)


def test_torn_record_in_preallocated_space_is_cut_with_a_warning(disk):
    log = opened(disk)
    log.append(entries(1, 3))
    end = end_of_records(disk)
    log.append(entries(4, 5, size=600))
    disk.restart()
    torn = bytearray(disk.read(FIRST))
    torn[end + 512 :] = bytes(len(torn) - end - 512)
    file = disk.open_append(FIRST)
    file.truncate(0)
    file.append(bytes(torn))
    with capture_logs() as said:
        again = opened(disk)
    assert everything(again) == entries(1, 3)
    assert [(line["event"], line["offset"], line["bytes"]) for line in said] == [("wal.tail_cut", end, 512)]


def test_zeros_before_a_later_record_are_corruption(disk):
    log = opened(disk)
    log.append(entries(1, 3))
    lost = end_of_records(disk)
    log.append(entries(4, 4))
    log.append(entries(5, 5))
    disk.restart()
    holed = bytearray(disk.read(FIRST))
    holed[lost : lost + HEADER_BYTES + 20] = bytes(HEADER_BYTES + 20)
    file = disk.open_append(FIRST)
    file.truncate(0)
    file.append(bytes(holed))
    with pytest.raises(Corrupt, match="a valid record follows"):
        opened(disk)


def test_full_disk_also_refuses_writes_into_preallocated_space():
    for seed in range(20):
        disk = SimDisk(seed)
        log = opened(disk)
        log.append(entries(1, 3))
        disk.capacity_bytes = disk.used_bytes() + 70
        assert size(disk) > disk.capacity_bytes
        for _ in range(3):
            with pytest.raises(DiskFull, match="nothing was accepted"):
                log.append(entries(4, 4, size=300))
        assert everything(log) == entries(1, 3)
        if seed % 2:
            disk.power_cut()
            with capture_logs() as said:
                log = opened(disk)
            assert said == [], "the refusal holds after a crash too"
            assert everything(log) == entries(1, 3)
        disk.capacity_bytes = None
        log.append(entries(4, 4))
        disk.power_cut()
        assert everything(opened(disk)) == entries(1, 4)


def test_full_disk_continues_in_the_current_segment():
    """There is no space to rewrite the newest segment."""
    disk = SimDisk(1)
    opened(disk).append(entries(1, 3))
    disk.restart()
    disk.capacity_bytes = disk.used_bytes()
    log = opened(disk)
    disk.capacity_bytes = None
    log.append(entries(4, 4))
    disk.power_cut()
    assert everything(opened(disk)) == entries(1, 4)


@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EFBIG, errno.EPERM, errno.EDQUOT, errno.EOPNOTSUPP])
def test_log_works_without_preallocation(disk, monkeypatch, code):
    def refuse(*_):
        raise OSError(code, "no")

    monkeypatch.setattr("cloudless.testing.fakes.disk._SimFile.reserve", refuse)
    with capture_logs() as said:
        log = opened(disk, segment_bytes=2000)
        for entry in entries(1, 100):
            log.append([entry])
            newest = DIR / disk.list_names(DIR)[-1]
            assert size(disk, newest) == end_of_records(disk, newest)
        disk.power_cut()
        assert everything(opened(disk, segment_bytes=2000)) == entries(1, 100)
    assert said == []


def test_log_closes_and_reopens_on_a_full_disk_that_cannot_truncate(disk, monkeypatch):
    """On a copy-on-write file system, truncation needs free space."""

    def refuse(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    log = opened(disk)
    log.append(entries(1, 3))
    disk.capacity_bytes = disk.used_bytes()
    with monkeypatch.context() as full:
        full.setattr(disk, "_truncate", refuse)
        log.close()
        assert size(disk) > end_of_records(disk)
        log = opened(disk)
    assert everything(log) == entries(1, 3)
    disk.capacity_bytes = None
    log.append(entries(4, 4))
    disk.power_cut()
    assert everything(opened(disk)) == entries(1, 4)


def test_smaller_segment_size_leaves_no_preallocated_space_in_an_older_segment(disk):
    """The disk was full at startup, so the preallocated file was not replaced."""
    opened(disk).append(entries(1, 9))
    disk.restart()
    disk.capacity_bytes = disk.used_bytes()
    log = opened(disk, segment_bytes=200)
    disk.capacity_bytes = None
    log.append(entries(10, 10))
    assert len(disk.list_names(DIR)) == 2
    assert size(disk) == end_of_records(disk)
    disk.power_cut()
    assert everything(opened(disk, segment_bytes=200)) == entries(1, 10)
