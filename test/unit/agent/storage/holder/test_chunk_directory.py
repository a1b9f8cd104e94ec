"""Chunks on a real disk: durability, stamps, damage, the trash and a full disk."""

from __future__ import annotations

import errno
import json
import os
import random
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from cloudless.agent.storage.holder import chunk_file, layout
from cloudless.agent.storage.holder.directory import ChunkDirectory
from cloudless.backups.repository.cipher import STORED_BYTES_MAX, name_of
from cloudless.errors import Corrupt, DiskFull, FailedPrecondition, InvalidArgument, NotFound

GOLDEN = Path(__file__).parents[4] / "golden" / "chunks" / "directory-1.json"
MIB, HOUR_MS = 2**20, 3_600_000


def opened(root: Path, *, capacity: int = 100 * MIB, reserve: int = 0, domain: str = "a.example") -> ChunkDirectory:
    return ChunkDirectory(root, trust_domain=domain, capacity_bytes=capacity, reserve_bytes=reserve)


def chunk(seed: int, size: int = 1000) -> tuple[bytes, bytes]:
    data = random.Random(seed).randbytes(size)
    return name_of(data), data


def file_of(directory: ChunkDirectory, name: bytes) -> Path:
    return directory.root / name[:1].hex() / name.hex()


def stamp_of(directory: ChunkDirectory, name: bytes) -> int:
    return directory.stored(name)[0].stamp


def test_chunks_stamps_and_the_disk_id_survive_a_restart(tmp_path):
    first, (name, data) = opened(tmp_path), chunk(1, STORED_BYTES_MAX)
    first.put(name, data, 7)
    first.put(name, data, 5)
    assert stamp_of(first, name) == 7
    assert first.confirm([chunk(2)[0], name], 9) == [name]
    (tmp_path / "incoming" / "0").write_bytes(b"half of a chunk")
    second = opened(tmp_path)
    assert (second.disk_id, second.get(name)) == (first.disk_id, data)
    assert second.stored(name[:1]) == [(name, 9, len(data))]
    assert not os.listdir(tmp_path / "incoming")
    second.recount(name[0])
    assert second.used_bytes == first.used_bytes == MIB + 4096


def test_a_chunk_is_synced_before_it_is_named_and_its_name_before_it_is_acknowledged(tmp_path, monkeypatch):
    directory, (name, data), steps = opened(tmp_path), chunk(1), []
    for real in (os.fdatasync, os.fsync, os.rename, os.pwrite):

        def noted(first, *rest, call=real.__name__, real=real):
            path = Path(first if call == "rename" else os.readlink(f"/proc/self/fd/{first}"))
            steps.append((call, str(path.relative_to(tmp_path))))
            return real(first, *rest)

        monkeypatch.setattr(os, real.__name__, noted)
    directory.put(name, data, 1)
    own, path = name[:1].hex(), f"{name[:1].hex()}/{name.hex()}"
    assert steps == [("fdatasync", "incoming/0"), ("rename", "incoming/0"), ("fsync", own)]
    steps.clear()
    directory.confirm([name], 2)
    assert steps == [("pwrite", path), ("fdatasync", path), ("fsync", own)]


def test_data_that_does_not_match_its_name_is_refused(tmp_path):
    directory, (name, data) = opened(tmp_path), chunk(1)
    with pytest.raises(InvalidArgument):
        directory.put(name, data + b"!", 1)
    with pytest.raises(NotFound):
        directory.get(name)


@pytest.mark.parametrize("damage", [lambda file: file[:-1] + bytes([file[-1] ^ 1]), lambda file: file[:9]])
def test_a_damaged_copy_is_set_aside_and_can_be_stored_again(tmp_path, damage):
    directory, (name, data), told = opened(tmp_path), chunk(1), []
    directory.on_damage = told.append
    directory.put(name, data, 1)
    path = file_of(directory, name)
    path.write_bytes(damage(path.read_bytes()))
    with pytest.raises(Corrupt):
        directory.get(name)
    assert told == opened(tmp_path).damaged() == [name]
    assert directory.confirm([name], 2) == directory.names(name) == []
    directory.discard_damaged([name])
    directory.put(name, data, 2)
    assert (directory.get(name), directory.damaged()) == (data, [])


def test_a_put_replaces_a_damaged_copy_and_keeps_its_higher_stamp(tmp_path):
    directory, (name, data) = opened(tmp_path), chunk(1)
    directory.put(name, data, 9)
    file_of(directory, name).write_bytes(chunk_file.header(9) + bytes(len(data)))
    directory.put(name, data, 3)
    assert (directory.get(name), stamp_of(directory, name), directory.used_bytes) == (data, 9, 4096)


def test_only_chunks_stamped_below_the_horizon_are_discarded_and_the_trash_gives_them_back(tmp_path):
    directory, (old, old_data), (new, new_data) = opened(tmp_path), chunk(1), chunk(2)
    directory.put(old, old_data, 4)
    directory.put(new, new_data, 5)
    assert directory.discard([old, new], 5, 10 * HOUR_MS) == [old]
    assert (directory.names(old), directory.used_bytes, directory.trash.size_bytes) == ([], 4096, 4096)
    directory = opened(tmp_path)
    directory.trash.purge_before(10 * HOUR_MS + 1)
    assert directory.get(old) == old_data
    assert directory.confirm([old], 6) == [old]
    assert directory.discard([old, new], 6, 10 * HOUR_MS) == [new]
    directory.trash.purge_before(11 * HOUR_MS)
    assert (directory.get(old), directory.trash.empty) == (old_data, True)
    with pytest.raises(NotFound):
        directory.get(new)


def test_a_sweep_that_races_writes_never_takes_an_acknowledged_chunk(tmp_path):
    directory, chunks = opened(tmp_path), [chunk(seed) for seed in range(40)]
    with ThreadPoolExecutor(3) as threads:
        for name, data in chunks:
            directory.put(name, data, 1)
            sweep = threads.submit(directory.discard, [name], 2, 0)
            writes = [threads.submit(directory.put, name, data, 2), threads.submit(directory.confirm, [name], 3)]
            sweep.result()
            writes[0].result()
            assert writes[1].result() == [name]
            assert stamp_of(directory, name) == 3
    assert directory.used_bytes == 4096 * len(chunks)


def test_the_lent_space_is_never_exceeded_and_the_oldest_trash_gives_way(tmp_path):
    directory, chunks = opened(tmp_path, capacity=3 * 4096), [chunk(seed) for seed in range(4)]
    for name, data in chunks[:3]:
        directory.put(name, data, 1)
    with pytest.raises(DiskFull, match="that its owner lends"):
        directory.put(*chunks[3], 1)
    directory.put(*chunks[0], 1)  # it needs no space
    directory.discard([chunks[0][0]], 2, 2 * HOUR_MS)
    directory.discard([chunks[1][0]], 2, HOUR_MS)
    directory.put(*chunks[3], 1)
    assert directory.get(chunks[0][0]) == chunks[0][1]
    with pytest.raises(NotFound):
        directory.get(chunks[1][0])


def test_the_reserve_stays_free(tmp_path):
    directory = opened(tmp_path, reserve=shutil.disk_usage(tmp_path).total)
    assert directory.is_full()
    with pytest.raises(DiskFull, match="reserve"):
        directory.put(*chunk(1), 1)


def test_a_disk_that_fills_during_a_write_keeps_no_part_of_it(tmp_path, monkeypatch):
    directory, (name, data) = opened(tmp_path), chunk(1)

    def full(*_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    with monkeypatch.context() as patched:
        patched.setattr(os, "writev", lambda descriptor, parts: os.pwrite(descriptor, parts[0], 0))
        patched.setattr(os, "write", full)
        with pytest.raises(DiskFull, match="No space left"):
            directory.put(name, data, 1)
    assert (os.listdir(tmp_path / "incoming"), directory.names(name), directory.used_bytes) == ([], [], 0)


def test_a_removed_directory_is_another_disk(tmp_path):
    first = opened(tmp_path / "chunks")
    first.put(*chunk(1), 1)
    layout.remove(first.root)
    assert not first.root.exists()
    assert opened(first.root).disk_id != first.disk_id


def test_the_directory_of_another_fabric_or_a_later_version_is_left_alone(tmp_path):
    opened(tmp_path)
    with pytest.raises(FailedPrecondition, match=r"another fabric, a\.example"):
        opened(tmp_path, domain="b.example")
    (tmp_path / layout.FORMAT_FILE).write_text('{"version": 2}')
    with pytest.raises(FailedPrecondition, match="format version 2"):
        opened(tmp_path)


def test_a_directory_of_version_1_stays_readable(tmp_path):
    for path, content in json.loads(GOLDEN.read_text()).items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_bytes(bytes.fromhex(content))
    directory, kept, discarded = opened(tmp_path), b"a chunk", b"a discarded chunk"
    assert directory.disk_id == "0123456789abcdef0123456789abcdef"
    assert directory.stored(name_of(kept)) == [(name_of(kept), 2**40 + 1, len(kept))]
    assert [directory.get(name_of(data)) for data in (kept, discarded)] == [kept, discarded]
