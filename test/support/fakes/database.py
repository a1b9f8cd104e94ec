"""SimDatabase: a `tables.database.Database` on any `Filesystem`, such as `SimDisk`.

SQLite runs in memory, so queries behave as in production. Only a durable commit and `close` store the database, as one
file that is replaced atomically. A crash therefore loses all other transactions, the worst that SQLite allows.
"""

from __future__ import annotations

import sqlite3
from contextlib import closing, suppress
from pathlib import Path

from cloudless.coordinator.wal.files import Filesystem

_JOURNAL_MODE = slice(18, 20)  # in the file's header; SQLite cannot load a file in WAL mode into memory
_NO_WAL = b"\x01\x01"


class _Connection(sqlite3.Connection):
    """`close` returns a reader to `readers`, because parsing the schema again takes longer than most queries."""

    readers: _Readers | None = None

    def close(self) -> None:
        readers, self.readers = self.readers, None
        if readers is None or readers.closed or self.in_transaction or self.total_changes:
            super().close()
        else:
            self.set_progress_handler(None, 0)
            readers.idle.append(self)

    def __del__(self) -> None:
        super().close()


class _Readers:
    """The connections to one image of the database."""

    def __init__(self, image: bytes) -> None:
        self.image = image
        self.idle: list[_Connection] = []
        self.closed = False

    def take(self) -> _Connection:
        reader = self.idle.pop() if self.idle else _load(self.image)
        reader.readers = self
        return reader

    def close(self) -> None:
        """A connection refers to itself, and a simulation collects no garbage: an open one would keep its copy."""
        self.closed = True
        while self.idle:
            self.idle.pop().close()


class SimDatabase:
    def __init__(self, filesystem: Filesystem, path: Path) -> None:
        self._filesystem = filesystem
        self._path = path
        self._unsaved = False
        self._readers = _Readers(b"")
        try:
            image = filesystem.read(path)
        except FileNotFoundError:
            image = b""
        self.connection = _load(image)

    def __del__(self) -> None:
        """A simulated crash closes nothing."""
        if hasattr(self, "connection"):
            self.connection.close()

    def commit(self, *, durable: bool) -> None:
        self.connection.execute("COMMIT")
        self._unsaved = True
        if durable:
            self._save()

    def reader(self) -> sqlite3.Connection:
        image = self.connection.serialize()
        if image != self._readers.image:
            self._readers.close()
            self._readers = _Readers(image)
        return self._readers.take()

    def copy(self, reader: sqlite3.Connection, target: Path) -> None:
        with closing(self._filesystem.open_append(target)) as file:
            file.append(reader.serialize())

    def close(self) -> None:
        with closing(self.connection), suppress(OSError):
            if self._unsaved:
                self._save()

    def _save(self) -> None:
        temporary = self._path.with_suffix(".image.tmp")
        with closing(self._filesystem.open_append(temporary)) as file:
            file.truncate(0)
            file.append(self.connection.serialize())
            file.sync()
        self._filesystem.rename(temporary, self._path)
        self._filesystem.fsync_dir(self._path.parent)
        self._unsaved = False


def _load(image: bytes) -> _Connection:
    connection = _Connection(":memory:", isolation_level=None, check_same_thread=False)
    if image:
        loaded = bytearray(image)
        loaded[_JOURNAL_MODE] = _NO_WAL
        connection.deserialize(loaded)
    else:
        connection.execute("PRAGMA page_size = 512")  # keeps simulated files small
    return connection
