"""The table file and its queries, on SQLite's own files and on the simulated disk."""

from __future__ import annotations

import dataclasses
import random
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from cloudless.coordinator.core.disk_table import AppendRow, DeleteRange, DeleteRow, DiskTable, PutRow, RowChange
from cloudless.coordinator.tables.database import OsDatabase
from cloudless.coordinator.tables.file import TableFile
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.wal.files import OsFilesystem
from cloudless.errors import Corrupt, FailedPrecondition
from cloudless.testing.fakes.disk import SimDisk
from cloudless.testing.fakes.journal import LINES, verified_count

OBJECTS = DiskTable("objects", {"bucket": str, "key": bytes, "size": int}, key=("bucket", "key"), indexes=(("size",),))
Open = Callable[..., TableFile]


@pytest.fixture(params=["os", "simulated"])
def opened(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Open]:
    disk = SimDisk()
    filesystem, database = (OsFilesystem(), OsDatabase) if request.param == "os" else (disk, disk.open_database)
    with ExitStack() as stack:

        def open_file(*tables: DiskTable, name: str = "a") -> TableFile:
            file = TableFile(tmp_path / name, tables, filesystem=filesystem, open_database=database)
            stack.callback(file.close)
            file.open()
            return file

        yield open_file


def read(file: TableFile, query: Callable[[View], Any]) -> Any:
    connection = file.reader()
    assert connection is not None
    with closing(connection):
        return query(View(connection, file.index))


def rows(file: TableFile, table: DiskTable) -> Any:
    return read(file, lambda view: list(view.scan(table)))


def test_changes_match_a_dictionary_however_they_are_batched(opened: Open) -> None:
    rng = random.Random(1)
    model: dict[tuple[str, bytes], int] = {}
    entries: list[tuple[int, list[RowChange]]] = []
    for index in range(1, 400):
        key, other = ((rng.choice("aé€"), bytes([rng.randrange(0, 256, 16)])) for _ in range(2))
        change: RowChange
        if (draw := rng.random()) < 0.8:
            change, model[key] = PutRow(OBJECTS, (*key, index)), index
        elif draw < 0.97:
            change = DeleteRow(OBJECTS, key)
            model.pop(key, None)
        else:
            start, stop = key[: rng.randint(0, 2)], other[: rng.randint(1, 2)]
            change = DeleteRange(OBJECTS, start, stop)
            model = {k: size for k, size in model.items() if not start <= k < stop}
        entries.append((index, [change, AppendRow(LINES, str(index))]))
    found = []
    for step in (1, 7, 400):
        file = opened(OBJECTS, LINES, name=str(step))
        for at in range(0, len(entries), step):
            file.write(entries[max(0, at - 3) : at + step])  # with some that it has
        assert rows(file, OBJECTS) == [(*key, size) for key, size in sorted(model.items())] != []
        assert read(file, verified_count) == file.index == 399
        found.append(rows(file, LINES))
    assert found[0] == found[1] == found[2]


@pytest.mark.parametrize("reverse", [False, True])
def test_pages_cover_a_filtered_range_once(opened: Open, reverse: bool) -> None:
    file = opened(OBJECTS)
    file.write([(1, [PutRow(OBJECTS, (bucket, bytes([n]), n)) for bucket in "abc" for n in range(20)])])
    options = {"start": ("b",), "stop": ("c",), "where": "size % ? = 0", "parameters": (2,), "reverse": reverse}
    first = read(file, lambda view: view.page(OBJECTS, limit=5, **options))
    second = read(file, lambda view: view.page(OBJECTS, limit=5, after=first.next, **options))
    assert first.rows + second.rows == sorted((("b", bytes([n]), n) for n in range(0, 20, 2)), reverse=reverse)
    assert second.next is None
    assert read(file, lambda view: [view.get(OBJECTS, (b, b"\3")) for b in "cd"]) == [("c", b"\3", 3), None]


def test_a_later_release_adds_columns_indexes_and_tables(opened: Open) -> None:
    file = opened(OBJECTS)
    file.write([(4, [PutRow(OBJECTS, ("a", b"k", 1))])])
    file.close()
    wider = dataclasses.replace(OBJECTS, columns={**OBJECTS.columns, "etag": str}, indexes=(("etag",),))
    file = opened(wider, LINES)
    file.write([(5, [PutRow(wider, ("b", b"k", 2, "e"))])])
    assert (rows(file, wider), rows(file, LINES)) == ([("a", b"k", 1, ""), ("b", b"k", 2, "e")], [])
    file.close()
    assert rows(opened(OBJECTS), OBJECTS) == [("a", b"k", 1), ("b", b"k", 2)]  # a member that is not upgraded yet


@pytest.mark.parametrize(
    "bad",
    [
        PutRow(LINES, (2**63, "", b"")),
        PutRow(LINES, (9, "\ud800", b"")),
        PutRow(LINES, (9, None, b"")),
        PutRow(LINES, (9,)),
        AppendRow(LINES, 5),
        DeleteRow(LINES, ()),
    ],
)
def test_a_bad_change_is_skipped_alone(opened: Open, bad: RowChange) -> None:
    file = opened(LINES)
    file.write([(1, [AppendRow(LINES, "a"), bad]), (2, [AppendRow(LINES, "b")])])
    assert [row[:2] for row in rows(file, LINES)] == [(1, "a"), (2, "b")]


def test_copy_matches_its_read_view_and_replaces_another_file(opened: Open) -> None:
    source, target = opened(LINES), opened(LINES, name="b")
    target.write([(1, [AppendRow(LINES, "a")])])
    source.write([(1, [AppendRow(LINES, "a")]), (2, [AppendRow(LINES, "b")])])
    reader = source.reader()
    assert reader is not None
    source.write([(3, [AppendRow(LINES, "c")])], durable=True)
    copy = target.path.with_name("copy.tmp")
    source.copy(reader, copy)
    assert target.examine(copy) == 2
    target.replace(copy)
    assert (target.index, read(target, verified_count)) == (2, 2)


def test_file_that_is_not_a_database_is_reported(opened: Open) -> None:
    file = opened(LINES)
    file.filesystem.make_dir(file.path.parent)
    with closing(file.filesystem.open_append(file.path)) as raw:
        raw.append(b"x" * 4096)
    with pytest.raises(Corrupt, match=r"tables\.db is damaged.*restore a backup"):
        opened(LINES)


def test_a_newer_format_is_refused(tmp_path: Path) -> None:
    file = TableFile(tmp_path, [LINES], filesystem=OsFilesystem(), open_database=OsDatabase)
    file.write([(1, [AppendRow(LINES, "a")])])
    assert {path.stat().st_mode & 0o777 for path in file.path.parent.iterdir()} == {0o600}
    file.close()
    with closing(sqlite3.connect(file.path)) as connection:
        connection.execute("PRAGMA user_version = 2")
    with pytest.raises(FailedPrecondition, match="format 2"):
        file.open()
