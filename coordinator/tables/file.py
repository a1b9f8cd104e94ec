"""Implements the table file of one coordinator: its rows, and the log index that they have reached."""

import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final

import structlog
from prometheus_client import Counter

from cloudless.coordinator.core.disk_table import DiskTable, RowChange
from cloudless.coordinator.tables import errors, statements
from cloudless.coordinator.tables.database import JOURNAL_SUFFIXES, Database, OpenDatabase, connect_alone
from cloudless.coordinator.wal.files import Filesystem
from cloudless.errors import DiskFull, FailedPrecondition

log = structlog.get_logger(__name__)

SKIPPED = Counter("cloudless_tables_skipped_changes_total", "Row changes that did not fit their table: a bug.")

FORMAT: Final = 1  # SQLite's `user_version`
DIRECTORY: Final = "tables"
NAME: Final = "tables.db"
TEMPORARY: Final = ".tmp"
RESERVE_BYTES: Final = 64 * 2**20  # free space that a copy must leave for the log

type EntryRows = tuple[int, Sequence[RowChange]]  # the index of an entry, and its changes


class TableFile:
    """Reads and writes the table file. The file is created with the first row. Every method blocks, and raises as
    `errors.translated`. One thread at a time, except for `reader`, `copy`, `examine` and `remove`."""

    def __init__(
        self,
        directory: Path,
        tables: Sequence[DiskTable],
        *,
        filesystem: Filesystem,
        open_database: OpenDatabase,
        name: str = NAME,
    ) -> None:
        """`directory` is the store's."""
        self.path = directory / DIRECTORY / name
        self.filesystem = filesystem
        self.index = 0  # the index of the last entry whose changes are committed here
        self._tables = tables
        self._open_database = open_database
        self._database: Database | None = None  # None: there is no file, or it is closed

    @property
    def is_open(self) -> bool:
        return self._database is not None

    def scratch(self) -> TableFile:
        """Returns a temporary table file in the same directory, not created yet. `close` and `remove` it when done."""
        directory, name = self.path.parent.parent, f"scratch{TEMPORARY}"
        other = TableFile(
            directory, self._tables, filesystem=self.filesystem, open_database=self._open_database, name=name
        )
        self.remove(other.path)
        return other

    def open(self) -> None:
        """Opens and migrates the file, if there is one. On a full disk it only reads the index; the next `write` opens
        it. Also raises FailedPrecondition (CoordinatorTooOld)."""
        if self.path.name not in self._names():
            return
        try:
            self._open()
        except DiskFull:  # a full disk must not prevent a start
            with errors.translated(self.path), closing(connect_alone(self.path)) as connection:
                self.index = index_of(connection, self.path) if _format(connection, self.path) else 0

    def _open(self) -> Database:
        """Opens the table file, creates or migrates its tables, and reads its log index."""
        with errors.translated(self.path):
            self.filesystem.make_dir(self.path.parent)
            database = self._open_database(self.path)
            try:
                with _transaction(database) as connection:
                    if _format(connection, self.path) == 0:
                        connection.execute("CREATE TABLE _log (applied_index INTEGER NOT NULL)")
                        connection.execute("INSERT INTO _log VALUES (0)")
                        connection.execute(f"PRAGMA user_version = {FORMAT}")
                    index = index_of(connection, self.path)
                    for table in self._tables:
                        statements.migrate(connection, table)
                self.filesystem.fsync_dir(self.path.parent)
            except BaseException:
                database.close()
                raise
        self._database, self.index = database, index
        return database

    def write(self, batch: Sequence[EntryRows], *, durable: bool = False) -> None:
        """Commits the changes of these entries and the last entry's index, skipping entries that the file has. If
        `durable`, the whole file survives a power cut afterwards. May be repeated after an error."""
        last = batch[-1][0] if batch else 0
        if last <= self.index and not (durable and self.index):
            return
        database = self._database or self._open()

        def commit(write: Callable[[sqlite3.Connection, list[RowChange]], None]) -> int:
            """Writes the batch's new changes with `write` in one transaction, and returns the file's new index."""
            with errors.translated(self.path), _transaction(database, durable=durable) as connection:
                found = index_of(connection, self.path)  # may exceed `self.index` after a failed sync
                write(connection, [change for index, rows in batch if index > found for change in rows])
                if last > found:
                    connection.execute("UPDATE _log SET applied_index = ?", (last,))
            return max(last, found)

        try:
            self.index = commit(statements.write)
        except statements.BadRow:
            self.index = commit(_write_each)

    def merge_journal(self) -> None:
        """Makes the file complete without its journal. Closing does so too, but is silent about a full disk."""
        if self._database is not None:
            with errors.translated(self.path):
                self._database.connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()

    def reader(self) -> sqlite3.Connection | None:
        """Returns a connection that keeps seeing the data that is committed now, or None while there is no file."""
        if self._database is None and self.index:
            raise errors.full(self.path)
        with errors.translated(self.path):
            return None if self._database is None else self._database.reader()

    def copy(self, reader: sqlite3.Connection, target: Path) -> None:
        """Writes a reader's view to a new file, and closes the reader. The structure is checked first, so that damage
        spreads neither to other members nor to backups."""
        assert self._database is not None
        with closing(reader):
            with errors.translated(self.path):
                self.check_room(_pragma(reader, "page_count") * _pragma(reader, "page_size"))
                _check_structure(reader, self.path)
            with errors.translated(target):
                self._database.copy(reader, target)

    def check_room(self, copy_bytes: int) -> None:
        """Raises DiskFull if a copy of this size would take the last free space from the log."""
        free_bytes = self.filesystem.free_bytes(self.path.parent)
        if free_bytes < copy_bytes + RESERVE_BYTES:
            raise errors.no_room(self.path.parent, needed_bytes=copy_bytes + RESERVE_BYTES, free_bytes=free_bytes)

    def examine(self, copy: Path) -> int:
        """Checks a copy that came from elsewhere, and returns its index."""
        with errors.translated(copy), closing(self._open_database(copy)) as database:
            _format(database.connection, copy)
            _check_structure(database.connection, copy)
            return index_of(database.connection, copy)

    def replace(self, copy: Path) -> None:
        """Durably replaces the file with a synced copy from the same directory. No reader may be open."""
        self.close()
        try:
            with errors.translated(self.path):
                if any(self.path.name + suffix in self._names() for suffix in JOURNAL_SUFFIXES):
                    # SQLite would apply the old journal to the new file, and the old file is incomplete without it.
                    raise errors.journal_left(self.path)
                self.filesystem.fsync_dir(self.path.parent)
                self.filesystem.rename(copy, self.path)
                self.filesystem.fsync_dir(self.path.parent)
        finally:
            self.open()

    def remove(self, path: Path) -> None:
        """Removes a temporary file, if it is there."""
        for suffix in ("", *JOURNAL_SUFFIXES):
            try:
                self.filesystem.unlink(path.with_name(path.name + suffix))
            except FileNotFoundError:
                pass
            except OSError as error:
                log.warning("tables.file_not_removed", file=str(path), cause=str(error))

    def remove_leftovers(self) -> None:
        """Removes the temporary files of an earlier process, and a journal whose file was deleted."""
        names = self._names()
        for name in names:
            if TEMPORARY in name or (NAME not in names and name.removeprefix(NAME) in JOURNAL_SUFFIXES):
                self.remove(self.path.with_name(name))

    def close(self) -> None:
        """Closes the database. Idempotent."""
        database, self._database = self._database, None
        if database is not None:
            database.close()

    def _names(self) -> tuple[str, ...]:
        """Returns the names of the files in the table file's directory."""
        return self.filesystem.list_names(self.path.parent)


def index_of(connection: sqlite3.Connection, path: Path) -> int:
    """Returns the last entry whose changes this connection sees."""
    try:
        rows = connection.execute("SELECT applied_index FROM _log").fetchall()
    except sqlite3.OperationalError as error:
        if error.sqlite_errorcode != sqlite3.SQLITE_ERROR:
            raise
        rows = []
    if len(rows) != 1 or not isinstance(rows[0][0], int):
        raise errors.damaged(path, "it has no log index")
    return rows[0][0]


def _pragma(connection: sqlite3.Connection, name: str) -> int:
    return int(connection.execute(f"PRAGMA {name}").fetchone()[0])


def _format(connection: sqlite3.Connection, path: Path) -> int:
    """Returns the file's format version. Raises FailedPrecondition (CoordinatorTooOld) for a newer one."""
    version = _pragma(connection, "user_version")
    if version > FORMAT:
        raise FailedPrecondition(
            f"the table file {path} has format {version}; this version reads up to format {FORMAT}",
            reason="CoordinatorTooOld",
            remedy="start a newer version of the coordinator",
        )
    return version


def _check_structure(connection: sqlite3.Connection, path: Path) -> None:
    """Runs SQLite's quick check, and raises Corrupt if the file is damaged."""
    (verdict,) = connection.execute("PRAGMA quick_check(1)").fetchone()
    if verdict != "ok":
        raise errors.damaged(path, " ".join(verdict.split()))


@contextmanager
def _transaction(database: Database, *, durable: bool = False) -> Iterator[sqlite3.Connection]:
    """Yields the connection in a transaction, which commits at the end or rolls back on an error."""
    connection = database.connection
    connection.execute("BEGIN")
    try:
        yield connection
        database.commit(durable=durable)
    finally:
        if connection.in_transaction:
            connection.execute("ROLLBACK")


def _write_each(connection: sqlite3.Connection, changes: Sequence[RowChange]) -> None:
    """Writes the changes one by one, and skips bad ones. Failing would stop every member, again at each restart."""
    for change in changes:
        try:
            statements.write(connection, [change])  # one statement, which has no effect if it fails
        except statements.BadRow as refusal:
            SKIPPED.inc()
            log.error("tables.change_skipped", cause=str(refusal))
