"""Reads the chunk tables in bounded pieces. Every function blocks, and runs inside `Tables.read`."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from cloudless.coordinator.storage.repair.planning import Copy
from cloudless.coordinator.tables.view import View
from cloudless.core.storage.chunk_digest import PREFIXES, prefix_range

PAGE_ROWS: Final = 3000
_NAMES_PER_QUERY: Final = 500
_LAST_NAME: Final = prefix_range(PREFIXES - 1)[1]
_COPIES: Final = "SELECT chunk, position, node_id, name, size, written, verified_ms FROM chunk_copies"
_REFERENCES: Final = "SELECT chunk, bucket, max(stored_size) FROM object_extents"


@dataclass(slots=True)
class Chunk:
    name: bytes
    size: int = 0
    buckets: list[int] = field(default_factory=list)  # that refer to it
    copies: list[Copy] = field(default_factory=list)


def page(view: View, after: bytes) -> tuple[list[Chunk], bytes | None]:
    """Returns the next chunks that have a reference or a copy, and the `after` of the following page. Start with
    b""."""
    bounds = [
        row[0]
        for table in ("chunk_copies", "object_extents")
        for row in view.query(
            f"SELECT chunk FROM {table} WHERE chunk > ? ORDER BY chunk LIMIT 1 OFFSET ?",  # noqa: S608
            (after, PAGE_ROWS),
        )
    ]
    last = min(bounds, default=None)
    return list(_chunks(view, "chunk > ? AND chunk <= ?", (after, last or _LAST_NAME)).values()), last


def chunks(view: View, names: Sequence[bytes]) -> dict[bytes, Chunk]:
    """Returns the named chunks that have a reference or a copy."""
    found: dict[bytes, Chunk] = {}
    for some, marks in _batches(names):
        found.update(_chunks(view, f"chunk IN ({marks})", some))
    return found


def live_references(view: View, first: bytes, last: bytes) -> set[tuple[bytes, int]]:
    """Returns each chunk of a range with each bucket that refers to it from outside the trash."""
    statement = (
        "SELECT DISTINCT e.chunk, e.bucket FROM object_extents e LEFT JOIN object_trash t "
        "ON t.bucket = e.bucket AND t.data = e.data AND e.part BETWEEN t.first_part AND t.last_part "
        "WHERE e.chunk BETWEEN ? AND ? AND t.entry IS NULL"
    )
    return {(chunk, bucket) for chunk, bucket in view.query(statement, (first, last))}


def held_names(view: View, node_id: str, first: bytes, last: bytes, *, disk_index: int, limit: int) -> list[bytes]:
    """Returns the first names in a range, in order, that the node should have on its present disk."""
    statement = (
        "SELECT DISTINCT name FROM chunk_copies WHERE node_id = ? AND name >= ? AND name <= ? AND written > ? "
        "ORDER BY name LIMIT ?"
    )
    return [row[0] for row in view.query(statement, (node_id, first, last, disk_index, limit))]


def all_held_names(view: View, node_id: str, prefix: int, *, disk_index: int) -> Iterator[bytes]:
    """Yields the names of all chunks with this prefix that the rows place on the node's disk."""
    first, last = prefix_range(prefix)
    while names := held_names(view, node_id, first, last, disk_index=disk_index, limit=PAGE_ROWS):
        yield from names
        first = names[-1] + b"\x00"


def held_rows(view: View, node_id: str, names: Sequence[bytes]) -> list[Copy]:
    """Returns the node's rows for these files, also those of an earlier disk."""
    return [
        Copy(*row)
        for some, marks in _batches(names)
        for row in view.query(f"{_COPIES} WHERE node_id = ? AND name IN ({marks})", (node_id, *some))
    ]


def _chunks(view: View, condition: str, parameters: Iterable[object]) -> dict[bytes, Chunk]:
    """Returns by name the chunks that match an SQL condition, with their buckets and copies."""
    found: dict[bytes, Chunk] = {}
    values = tuple(parameters)
    for name, bucket, size in view.query(f"{_REFERENCES} WHERE {condition} GROUP BY chunk, bucket", values):
        chunk = found.get(name) or found.setdefault(name, Chunk(name))
        chunk.size = max(chunk.size, size)
        chunk.buckets.append(bucket)
    for row in view.query(f"{_COPIES} WHERE {condition} ORDER BY chunk, position, node_id", values):
        (found.get(row[0]) or found.setdefault(row[0], Chunk(row[0]))).copies.append(Copy._make(row))
    return found


def _batches(names: Sequence[bytes]) -> Iterator[tuple[Sequence[bytes], str]]:
    """Yields the names in slices, each with its SQL placeholders."""
    for start in range(0, len(names), _NAMES_PER_QUERY):
        some = names[start : start + _NAMES_PER_QUERY]
        yield some, ",".join("?" * len(some))
