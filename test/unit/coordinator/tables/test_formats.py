"""The table file, the snapshot bundle and backups are contracts: a later version must read what this one wrote, and an
earlier one what a fabric without rows sends. `backup-1.hex` was written by the release before on-disk tables."""

from __future__ import annotations

import asyncio
import hashlib
import io
import json
import random
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import pytest

from cloudless.backups.control_plane import file_format as backup
from cloudless.coordinator.core.disk_table import AppendRow
from cloudless.coordinator.etcd.layout import SnapshotPointer
from cloudless.coordinator.raft import bundle
from cloudless.coordinator.tables.copies import TableCopy
from cloudless.coordinator.tables.database import OsDatabase
from cloudless.coordinator.tables.file import TableFile
from cloudless.coordinator.tables.tables import Tables
from cloudless.coordinator.wal import snapshots
from cloudless.coordinator.wal.files import OsFilesystem
from cloudless.errors import Corrupt
from cloudless.testing.fakes.disk import SimDisk
from cloudless.testing.fakes.journal import LINES, verified_count

GOLDEN = Path(__file__).parents[3] / "golden" / "tables"
STATE = b"the state"
IDENTITY = {"ca/root.pem": b"root", "tokens.key": b"key"}
INFO = backup.BackupInfo("fabric.example", 7, 3, hashlib.sha256(STATE).hexdigest(), 1_700_000_000_000, "1", 13, "raft")
SNAPSHOT = snapshots.StoredSnapshot(7, 3, STATE)


def golden(name: str) -> bytes:
    return bytes.fromhex((GOLDEN / f"{name}.hex").read_text())


@pytest.fixture
def table_path(tmp_path: Path) -> Path:
    path = tmp_path / "tables" / "tables.db"
    path.parent.mkdir()
    path.write_bytes(golden("tables-1"))
    return path


@pytest.fixture
async def receiver() -> AsyncIterator[Tables]:
    disk = SimDisk()
    file = TableFile(Path("/data"), [LINES], filesystem=disk, open_database=disk.open_database)
    tables = Tables(file, run_writer=disk.run_blocking, run_reader=disk.run_blocking, on_failure=print)
    yield tables
    await tables.close()


def outgoing(directory: Path, tables: Path | None) -> bundle.OutgoingBundle:
    stored = snapshots.Snapshots(OsFilesystem(), directory)
    stored.save(SNAPSHOT)
    return bundle.OutgoingBundle(stored, 7, tables and TableCopy.of(OsFilesystem(), tables, index=7))


def sent(transfer: bundle.OutgoingBundle, chunk_bytes: int) -> list[bytes]:
    chunks: list[bytes] = []
    while (offset := sum(map(len, chunks))) < transfer.total_bytes():
        chunks.append(transfer.read(offset, chunk_bytes))
    return chunks


async def receive(chunks: list[bytes], tables: Tables) -> snapshots.StoredSnapshot:
    part = bundle.TablePart(chunks[0], sum(map(len, chunks)), tables)
    with closing(io.BytesIO()) as rest:
        for chunk in chunks:
            rest.write(part.append(chunk))
        await tables.install(part.copy.finish())
        return snapshots.decode(rest.getvalue())


async def test_the_golden_table_file_is_continued(tmp_path: Path, table_path: Path) -> None:
    file = TableFile(tmp_path, [LINES], filesystem=OsFilesystem(), open_database=OsDatabase)
    file.open()
    tables = Tables(file, run_writer=asyncio.to_thread, run_reader=asyncio.to_thread, on_failure=print)
    tables.start()
    for index in (7, 8):
        tables.add(index, [AppendRow(LINES, "next")], 0)
    assert await tables.read(verified_count) == 3
    await tables.close()


@pytest.mark.parametrize("chunk_bytes", [24, 25, 1000, 2**20])
async def test_the_golden_bundle_is_sent_and_received(
    tmp_path: Path, table_path: Path, receiver: Tables, chunk_bytes: int
) -> None:
    chunks = sent(outgoing(tmp_path / "snapshots", table_path), chunk_bytes)
    assert b"".join(chunks) == golden("bundle-1")
    assert await receive(chunks, receiver) == SNAPSHOT
    assert (receiver.file.index, await receiver.read(verified_count)) == (7, 2)


async def test_a_damaged_bundle_installs_nothing(receiver: Tables) -> None:
    whole, rng = golden("bundle-1"), random.Random(1)
    for offset in (*range(8, 24), *rng.sample(range(24, 24 + len(golden("tables-1"))), 30)):
        damaged = bytearray(whole)
        damaged[offset] ^= 1 << rng.randrange(8)
        with pytest.raises((Corrupt, ValueError)):
            await receive([bytes(damaged)], receiver)
    with pytest.raises(ValueError, match="truncated"):
        await receive([whole[:23]], receiver)
    assert receiver.file.index == 0


def test_without_rows_everything_is_as_earlier_releases_read_it(tmp_path: Path) -> None:
    assert b"".join(sent(outgoing(tmp_path, None), 16)) == snapshots.encode(SNAPSHOT)
    assert b"".join(backup.pieces(INFO, STATE, IDENTITY)) == golden("backup-1")
    fields = json.loads(SnapshotPointer(7, 3, 1, 9, 0, "n").encode())
    assert fields == {"index": 7, "term": 3, "parts": 1, "length": 9, "crc32": 0, "nonce": "n"}


def test_the_golden_backups_are_written_and_read(tmp_path: Path, table_path: Path) -> None:
    assert b"".join(backup.pieces(INFO, STATE, IDENTITY, table_path)) == golden("backup-2")
    assert backup.size_bytes(INFO, STATE, IDENTITY, table_path) == len(golden("backup-2"))
    for name, more in (("backup-1", {}), ("backup-2", {"tables": golden("tables-1")})):
        path, target = tmp_path / f"{name}.backup", tmp_path / name
        path.write_bytes(golden(name))
        assert backup.extract(path, target) == INFO
        found = {str(file.relative_to(target)): file.read_bytes() for file in target.rglob("*") if file.is_file()}
        assert found == {"state": STATE, **IDENTITY, **more}


def test_every_changed_or_missing_byte_of_a_backup_with_tables_is_found() -> None:
    whole = golden("backup-2")
    for offset in range(len(whole)):
        for damaged in (whole[:offset], whole[:offset] + bytes([whole[offset] ^ 3]) + whole[offset + 1 :]):
            with pytest.raises(Corrupt):
                backup.read_backup(io.BytesIO(damaged))
