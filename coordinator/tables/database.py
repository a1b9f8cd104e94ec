"""Defines the storage of a SQLite database: a protocol and its real implementation."""

import os
import sqlite3
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, Protocol, cast

_CACHE_KIB: Final = 4096  # cache size per connection; the system's page cache does the rest
_JOURNAL_BYTES: Final = 16 * 2**20  # the write-ahead journal shrinks to this size after a large transaction
_STATEMENTS: Final = 16  # cached prepared statements; a multi-row statement takes about 100 KiB
_READER_STATEMENTS: Final = 64
_IDLE_READERS_MAX: Final = 3
JOURNAL_SUFFIXES: Final = ("-wal", "-shm", "-journal")


class Database(Protocol):
    """Stores one SQLite database. Every method may block, and raises sqlite3.Error or OSError. Connections are in
    autocommit mode, and may be used by any thread, one at a time."""

    connection: sqlite3.Connection  # the only connection that writes

    def commit(self, *, durable: bool) -> None:
        """Commits the open transaction. If `durable`, it and all earlier ones survive a power cut; otherwise the newest
        transactions may be lost, each as a whole."""
        ...

    def reader(self) -> sqlite3.Connection:
        """Returns a connection that keeps seeing the data that is committed now. The caller closes it, once."""
        ...

    def copy(self, reader: sqlite3.Connection, target: Path) -> None:
        """Writes a reader's view of the data to a new, self-contained file, without syncing it."""
        ...

    def close(self) -> None:
        """Closes the database, after every reader is closed. It is then one file, unless the disk is full."""
        ...


OpenDatabase = Callable[[Path], Database]
"""Opens the database in this file, and creates it (mode 0600) if there is none."""


class _Reader(sqlite3.Connection):
    """Is a pooled connection: `close` only ends the transaction, and keeps it for the next query. Opening a connection
    and parsing the schema costs several times as much as a lookup."""

    idle: list[_Reader]  # the database's idle readers; threads share the list through atomic operations

    def close(self) -> None:
        """Ends the read transaction and returns the connection to the idle pool, or else closes it."""
        with suppress(sqlite3.Error):
            self.set_progress_handler(None, 0)
            self.execute("ROLLBACK")
            if len(self.idle) < _IDLE_READERS_MAX:
                self.idle.append(self)
                return
        self.discard()

    def discard(self) -> None:
        """Closes the connection instead of returning it to the pool."""
        super().close()


class OsDatabase:
    """Keeps a database file in SQLite's WAL mode, so that readers and the writer never wait for each other."""

    def __init__(self, path: Path) -> None:
        """Creates the file if needed, and opens it in WAL mode."""
        self._path = path
        self._idle: list[_Reader] = []
        _create(path)
        self.connection = _connect(path)
        try:
            self.connection.execute("PRAGMA journal_mode = WAL")
            self.connection.execute("PRAGMA synchronous = NORMAL")
            self.connection.execute(f"PRAGMA journal_size_limit = {_JOURNAL_BYTES}")
        except BaseException:
            self.connection.close()
            raise

    def commit(self, *, durable: bool) -> None:
        """Commits the transaction, and forces a sync of the journal if `durable`."""
        self.connection.execute("COMMIT")
        if not durable:
            return
        # SQLite syncs its journal only if a transaction writes a page. The sync level cannot change in a transaction.
        self.connection.execute("PRAGMA synchronous = FULL")
        try:
            (version,) = self.connection.execute("PRAGMA user_version").fetchone()
            self.connection.execute(f"PRAGMA user_version = {version}")
        finally:
            self.connection.execute("PRAGMA synchronous = NORMAL")

    def reader(self) -> sqlite3.Connection:
        """Returns a pooled read-only connection with an open transaction on the current version."""
        try:
            connection = self._idle.pop()
        except IndexError:
            connection = cast(_Reader, _connect(self._path, "PRAGMA query_only = ON", reader=True))
            connection.idle = self._idle
        try:
            connection.execute("BEGIN")
            connection.execute("SELECT count(*) FROM sqlite_master").fetchall()  # the first read fixes the version
        except BaseException:
            connection.discard()
            raise
        return connection

    def copy(self, reader: sqlite3.Connection, target: Path) -> None:
        """Copies the database as the reader sees it to a new file at `target`."""
        _create(target)
        with closing(_connect(target)) as copied:
            copied.execute("PRAGMA journal_mode = OFF")
            copied.execute("PRAGMA synchronous = OFF")
            reader.backup(copied)

    def close(self) -> None:
        while self._idle:
            self._idle.pop().discard()
        self.connection.close()


def connect_alone(path: Path) -> sqlite3.Connection:
    """Opens a connection that excludes all others. It needs no shared memory file, and so works on a full disk."""
    return _connect(path, "PRAGMA locking_mode = EXCLUSIVE")


def _create(path: Path) -> None:
    """Creates a missing file with mode 0600. An existing one is not opened: closing it would drop this process's
    locks."""
    if not path.exists():
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600))


def _connect(path: Path, *first: str, reader: bool = False) -> sqlite3.Connection:
    factory, statements = (_Reader, _READER_STATEMENTS) if reader else (sqlite3.Connection, _STATEMENTS)
    connection = sqlite3.connect(
        path, isolation_level=None, check_same_thread=False, factory=factory, cached_statements=statements
    )
    try:
        for statement in first:
            connection.execute(statement)
        connection.execute("PRAGMA trusted_schema = OFF")  # the file may come from a backup
        connection.execute("PRAGMA temp_store = MEMORY")  # only the data directory is known to be writable
        connection.execute(f"PRAGMA cache_size = -{_CACHE_KIB}")
    except BaseException:
        connection.close()
        raise
    return connection
