"""The work of a query, in steps of SQLite's machine, does not depend on the rows that it passes over."""

import sqlite3
from contextlib import closing

import pytest

from cloudless.api.v1 import object_pb2 as pb
from cloudless.coordinator.storage.objects import listing, reads, records, tables
from cloudless.coordinator.tables import statements
from cloudless.coordinator.tables.view import View
from cloudless.resources.bucket.model import Bucket

BUCKET = Bucket(uid=1)


def version(key, rank, data=b"data", version_id=""):
    return (1, key.encode(), rank, version_id or records.version_id_of(rank, b""), data, 2**40, "", 0, 0, 0, b"", b"")


def filled(count):
    connection, numbers = sqlite3.connect(":memory:"), range(1, count)
    rows = {
        tables.OBJECTS: [version(f"{directory}/{n}", -1) for directory in "az" for n in numbers],
        tables.VERSIONS: [version(f"deleted{n}", -1, b"") for n in numbers]
        + [version("many", -n) for n in numbers]
        + [version("many", 0, version_id="null")],
        tables.UPLOADS: [(1, key, n.to_bytes(16), 0, b"") for key in (b"a/k", b"z/k") for n in numbers],
        tables.LAYOUT: [(1, b"parts", n, n) for n in numbers],
        tables.EXTENTS: [(1, b"data", 0, n, 1, n.to_bytes(32), 1, b"") for n in numbers]
        + [(1, b"parts", n, 0, 1, n.to_bytes(32), 1, b"") for n in numbers],
        tables.COPIES: [(n.to_bytes(32), -1, "n1", n.to_bytes(32), 1, 1, 0) for n in numbers],
    }
    for table in tables.ALL:
        statements.migrate(connection, table)
        connection.executemany(
            f"INSERT INTO {table.name} VALUES ({','.join('?' * len(table.columns))})", rows.get(table, ())
        )
    return connection


def listed(**fields):
    return lambda view, count: listing.list_objects(view, BUCKET, pb.ListObjectsRequest(limit=5, **fields))


def extents(data):
    def query(view, count):
        reads.list_extents(view, BUCKET, pb.ListExtentsRequest(data_id=data, start=count // 2, stop=count))

    return query


def within_versions(view, count):
    listed(versions=True, after_key="many", after_version_id=records.version_id_of(-count // 2, b""))(view, count)


QUERIES = {
    "keys": listed(),
    "prefixes": listed(delimiter="/"),
    "over delete markers": listed(after_key="b"),
    "versions": listed(versions=True),
    "versions under prefixes": listed(versions=True, delimiter="/"),
    "behind all versions of a key": listed(versions=True, after_key="many"),
    "within the versions of a key": within_versions,
    "uploads": lambda view, _: listing.list_uploads(view, BUCKET, pb.ListUploadsRequest(limit=5, delimiter="/")),
    "latest version": lambda view, _: reads.get_object(view, BUCKET, b"many", pb.GetObjectRequest()),
    "null version": lambda view, _: reads.get_object(view, BUCKET, b"many", pb.GetObjectRequest(version_id="null")),
    "extents": extents(b"data"),
    "extents of parts": extents(b"parts"),
}


@pytest.fixture(scope="module")
def databases():
    with closing(filled(200)) as small, closing(filled(2000)) as large:
        yield {200: small, 2000: large}


@pytest.mark.parametrize("name", QUERIES)
def test_ten_times_the_rows_cost_no_more(databases, name):
    def steps(count):
        taken = []
        databases[count].set_progress_handler(lambda: taken.append(1), 1)
        QUERIES[name](View(databases[count], 1), count)
        return len(taken)

    assert 0 < steps(2000) < 1.2 * steps(200)
