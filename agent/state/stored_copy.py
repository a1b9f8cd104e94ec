"""Stores a message that coordinators send whole and then as changes, for an agent that starts without them.

The agent replaces the kernel's rules and routes with what it loads. An older copy would therefore stop services that
work, for as long as no coordinator is reachable. Syncing each change would wear an SD card, so there are two files:

    NAME                  a snapshot, framed like the journal's files; synced, and replaced at intervals
    NAME.changes-DIGEST   the changes since the snapshot with that SHA-256 prefix; written at once, and not synced

A crash of the agent loses nothing, and a power cut at most the changes of one interval. Each change is a 4-byte
big-endian length and a frame that holds a MessagePack array of serialized messages. Releases that have no change log
read the snapshot alone, which is complete after a clean exit.
"""

import asyncio
import contextlib
import hashlib
import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgspec
import structlog
from google.protobuf.message import DecodeError, Message

from cloudless.agent.state.journal import frame, unframe
from cloudless.aio.waiting import run_to_completion, wait_for_event
from cloudless.errors import Corrupt
from cloudless.host.files import PRIVATE_FILE, make_private_directory, write_private

log = structlog.get_logger(__name__)

_LENGTH_BYTES: Final = 4
_LOG_BYTES_MAX: Final = 64 * 2**20  # reached only while no snapshot can be written
_RETRY_DELAY_S: Final = 30.0


@dataclass(eq=False)
class StoredCopy[M: Message]:
    """Persists a message as a snapshot and a log of changes. Event loop only. `whole` returns the present state as one
    message. `not_read` and `not_written` name the events that are logged for a snapshot."""

    path: Path
    kind: type[M]
    whole: Callable[[], M]
    fabric: str
    interval_s: float
    not_read: str
    not_written: str

    def __post_init__(self) -> None:
        # The logs that lack no change, with their lengths. There are two while a snapshot is being written, because a
        # crash may leave either snapshot.
        self._logs = {self._change_log_path(b""): 0}
        self._unsaved = asyncio.Event()
        self._urgent = asyncio.Event()

    def load(self) -> list[list[M]]:
        """Returns the snapshot, then the parts of each later change. Corrupt data is left out; the next session
        replaces it. Writes nothing."""
        snapshot, found = b"", []
        try:
            snapshot = self.path.read_bytes()
            found.append([self.kind.FromString(unframe(snapshot, fabric=self.fabric))])
        except FileNotFoundError:
            pass
        except (OSError, Corrupt, DecodeError) as error:
            log.warning(self.not_read, path=str(self.path), cause=str(error))
        path = self._change_log_path(snapshot)
        self._logs = {path: 0}
        with contextlib.suppress(OSError, Corrupt, DecodeError, msgspec.DecodeError):  # the end of the intact records
            for record, end in _records(path.read_bytes()):
                parts = msgspec.msgpack.decode(unframe(record, fabric=self.fabric), type=list[bytes])
                found.append([self.kind.FromString(part) for part in parts])
                self._logs[path] = end
        return found

    def append(self, parts: Sequence[M], *, urgent: bool = False) -> None:
        """Appends a change to the log; call it before anything acts on the change. With `urgent`, the change is synced
        without waiting for the interval."""
        framed = frame(msgspec.msgpack.encode([part.SerializeToString() for part in parts]), fabric=self.fabric)
        record = len(framed).to_bytes(_LENGTH_BYTES) + framed
        logs, self._logs = self._logs, {}
        for path, length in logs.items():
            if length < _LOG_BYTES_MAX:
                with contextlib.suppress(OSError):  # the log ends here; the next snapshot reports a full disk
                    _write_at(path, length, record)
                    self._logs[path] = length + len(record)
        self._unsaved.set()
        if urgent:
            self._urgent.set()

    async def keep(self) -> None:
        """Writes a snapshot after changes, and once more on exit. Runs until cancelled."""
        try:
            while True:
                await self._unsaved.wait()
                try:
                    with self._next_snapshot() as snapshot:
                        await run_to_completion(asyncio.to_thread(self._write, snapshot))
                except OSError:
                    await asyncio.sleep(_RETRY_DELAY_S)
                else:
                    await wait_for_event(self._urgent, self.interval_s)
        finally:
            if self._unsaved.is_set():
                with contextlib.suppress(OSError), self._next_snapshot() as snapshot:
                    self._write(snapshot)

    @contextlib.contextmanager
    def _next_snapshot(self) -> Iterator[bytes]:
        """Yields the bytes to write, and logs later changes for them too. Raises OSError."""
        self._unsaved.clear()
        self._urgent.clear()
        snapshot = frame(self.whole().SerializeToString(), fabric=self.fabric)
        path = self._change_log_path(snapshot)
        is_new = path not in self._logs
        try:
            path.unlink(missing_ok=True)  # an earlier snapshot may have had the same bytes
            self._logs[path] = 0
            yield snapshot
        except BaseException as error:
            self._unsaved.set()
            if isinstance(error, OSError):
                log.warning(self.not_written, path=str(self.path), cause=error.strerror)
                if is_new:
                    self._logs.pop(path, None)
                    path.unlink(missing_ok=True)
            raise
        self._logs = {path: self._logs[path]} if path in self._logs else {}
        with contextlib.suppress(OSError):
            for other in set(path.parent.glob(f"{self.path.name}.changes-*")) - {path}:
                other.unlink()

    def _write(self, snapshot: bytes) -> None:
        """Writes the snapshot to its private file, creating the directory if needed."""
        make_private_directory(self.path.parent)
        write_private(self.path, snapshot)

    def _change_log_path(self, snapshot: bytes) -> Path:
        return self.path.with_name(f"{self.path.name}.changes-{hashlib.sha256(snapshot).hexdigest()[:16]}")


def _records(data: bytes) -> Iterator[tuple[bytes, int]]:
    """Yields each record and the offset of its end. The last ones may be torn."""
    end = 0
    while end < len(data):
        start = end + _LENGTH_BYTES
        end = start + int.from_bytes(data[end:start])
        yield data[start:end], end


def _write_at(path: Path, offset: int, record: bytes) -> None:
    """Writes a record at the offset, and removes anything that a crash has left after it. Raises OSError."""
    make_private_directory(path.parent)
    with open(path, "ab", opener=lambda name, flags: os.open(name, flags, PRIVATE_FILE)) as file:
        if file.tell() != offset:
            file.truncate(offset)
        file.write(record)
