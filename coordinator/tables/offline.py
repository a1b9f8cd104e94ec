"""Works on the table file of a coordinator that does not run: for a restore, for quorum recovery, and as a last resort.

    python -m cloudless.coordinator.tables.offline DATA_DIR/log [--force]

sets a damaged file aside, so that the coordinator starts with its state but without the rows. All functions block.
"""

import argparse
import os
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import machine, registry
from cloudless.coordinator.tables import errors
from cloudless.coordinator.tables.database import OsDatabase
from cloudless.coordinator.tables.file import DIRECTORY, EntryRows, TableFile
from cloudless.coordinator.wal.files import OsFilesystem
from cloudless.coordinator.wal.inspect import Inspector
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.coordinator.wal.record import LogEntry, is_internal
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound

_BATCH_ENTRIES: Final = 256


def table_file(directory: Path) -> TableFile:
    """Returns the unopened table file of a coordinator's store."""
    return TableFile(directory, registry.DISK_TABLES, filesystem=OsFilesystem(), open_database=OsDatabase)


def create_empty(directory: Path, *, index: int) -> None:
    """Creates a file without rows that counts as having reached this entry."""
    with closing(table_file(directory)) as file:
        file.write([(index, ())], durable=True)


class _Replaying(FabricMachine):
    """Writes the row changes of the entries that it applies to `file`, if there is one."""

    def __init__(self, trust_domain: str, file: TableFile | None) -> None:
        super().__init__(trust_domain)
        self.snapshot_rows_index = 0
        self._file = file
        self._batch: list[EntryRows] = []

    def decode(self, data: bytes) -> tuple[State, int, int]:
        """Decodes a snapshot, and remembers the index of its state's last row change."""
        decoded = super().decode(data)
        self.snapshot_rows_index = decoded[0].rows_index
        return decoded

    def apply(self, state: State, data: bytes, *, index: int, term: int) -> machine.Applied:
        """Applies the entry, and collects its row changes to write them to the table file in batches."""
        applied = super().apply(state, data, index=index, term=term)
        if applied.rows:
            self._batch.append((index, applied.rows))
            if len(self._batch) >= _BATCH_ENTRIES:
                self.flush()
        return applied

    def flush(self) -> None:
        """Writes the batched rows to the table file, if there is one, and clears the batch."""
        if self._file is not None:
            self._file.write(self._batch)
        self._batch = []


@contextmanager
def replayed(directory: Path, *, trust_domain: str) -> Iterator[tuple[State, int, int, Path | None]]:
    """Replays the whole log, and yields the state, its index and term, and a temporary table file (None without rows).
    The coordinator's own file is unchanged, because the last entries may be uncommitted. Raises Corrupt, DiskFull."""
    own = table_file(directory)
    scratch = own.scratch()
    try:
        with closing(own):
            own.open()
            if (reader := own.reader()) is not None:
                own.copy(reader, scratch.path)
        with closing(scratch):
            scratch.open()
            replaying = _Replaying(trust_domain, scratch)
            state, index, term = Inspector(directory, replaying).newest()
            if own.index < replaying.snapshot_rows_index:
                raise errors.behind(own.path, index=own.index, needed=replaying.snapshot_rows_index)
            replaying.flush()
            scratch.merge_journal()
        yield state, index, term, scratch.path if scratch.index else None
    finally:
        own.remove(scratch.path)


def continued(state: State, entries: Iterable[LogEntry], tables: TableFile | None) -> State:
    """Applies entries that follow `state`, and writes their rows durably. Raises as the machine and the file do."""
    replaying = _Replaying(state.trust_domain, tables)
    for entry in entries:
        if not is_internal(entry.data):
            state = replaying.apply(state, entry.data, index=entry.index, term=entry.term).state
    replaying.flush()
    if tables is not None:
        tables.write([], durable=True)
        tables.merge_journal()
    return state


def reset(directory: Path, *, force: bool = False) -> Path:
    """Replaces the table file with an empty file that fits the newest snapshot. Returns the old file's new path.

    Raises Corrupt, NotFound, FailedPrecondition (DataDirectoryInUse, OtherCoordinators), OSError.
    """
    if not (directory / "wal").is_dir():
        raise NotFound(
            f"{directory} contains no log",
            reason="NoSuchFile",
            remedy="name the `log` directory inside the data directory; with etcd, delete its `tables` directory",
        )
    lock = OsFilesystem().lock(directory / "lock")
    try:
        replaying = _Replaying("", None)
        state, _, _ = Inspector(directory, replaying).newest()
        if sum(not record.removed for record in state.coordinators.values()) > 1 and not force:
            raise FailedPrecondition(
                "the fabric has other coordinators, whose tables would differ from this one's",
                reason="OtherCoordinators",
                remedy="copy the `tables` directory of one of them; if they are lost permanently, use --force",
            )
        tables, aside = directory / DIRECTORY, directory / f"{DIRECTORY}-damaged-{int(time.time())}"
        if tables.exists():
            tables.rename(aside)
        create_empty(directory, index=replaying.snapshot_rows_index)
        if os.geteuid() == 0:  # the service runs as the directory's owner
            owner = directory.stat()
            for path in (tables, *tables.iterdir()) if tables.exists() else ():
                os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)
        return aside
    finally:
        lock.release()


def main(arguments: list[str] | None = None) -> int:
    """Replaces a stopped coordinator's on-disk tables with empty ones, and returns the exit status."""
    parser = argparse.ArgumentParser(
        "python -m cloudless.coordinator.tables.offline",
        description="Replace a stopped coordinator's damaged on-disk tables with empty ones. Their rows, such as the "
        "audit log, are lost up to the newest snapshot. Prefer a copy from another coordinator, or a backup.",
    )
    parser.add_argument("directory", type=Path, help="the `log` directory inside the data directory")
    parser.add_argument("--force", action="store_true", help="also if the fabric has other coordinators")
    options: Any = parser.parse_args(arguments)
    try:
        aside = reset(options.directory, force=options.force)
    except (CloudlessError, OSError) as error:
        sys.stderr.write(f"error: {error}\n")
        return 1
    kept = f"; the previous ones are in {aside}" if aside.exists() else ""
    sys.stdout.write(f"the tables are empty now{kept}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
