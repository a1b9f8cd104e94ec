"""Records a batch's results in a file of JSON lines, of which a crash may cut off the last."""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import BinaryIO, Final, Generic, TypeVar

import msgspec

from cloudless.batch.files.trees import digest_of
from cloudless.batch.outputs.path_states import decoded, encoded, has_state
from cloudless.batch.outputs.received import Received, listed_by
from cloudless.errors import FailedPrecondition
from cloudless.host.file_errors import writing
from cloudless.host.files import write_atomic

FORMAT: Final = 1


class Line(msgspec.Struct, omit_defaults=True):
    """Holds the fields of every journal: its format, the name of its batch, and the digests of local files."""

    format: int = 0
    batch: str = ""
    reads: bool = False  # later lines are from a release that records what items read
    saw: str = ""  # names the line with the `seen` of an item
    seen: dict[str, str] = {}  # the states of the files that it has read or tested for, besides those in its key
    file: str = ""  # with its `stamp`, so that an unchanged file is not read again
    stamp: str = ""
    digest: str = ""


L = TypeVar("L", bound=Line)


class Journal(Generic[L]):
    """Keeps `journal` and a staging area in a directory, for one batch at a time. `about` is the directory that
    messages name. Raises OSError, and FailedPrecondition. Call `close` when done."""

    def __init__(self, directory: Path, kind: type[L], *, about: Path) -> None:
        """Opens or creates the journal, locks and loads it, and empties the staging directory."""
        self.directory, self.batch, self._kind, self._about = directory, "", kind, about
        self.is_of_0_4 = False  # it has a batch of that release
        self.earlier_files: list[str] = []  # that release 0.4 has hashed, which are in the keys of its results
        self._has_reads = False
        self._seen: dict[str, dict[str, str]] = {}
        self._is_current: dict[str, bool] = {}
        self._names: dict[str, str] = {}
        self.existed: dict[str, bool] = {}  # before the command first changed the path
        self.lines: list[L] = []  # those that it had when it was opened, other than digests
        self._digests: dict[str, tuple[str, str]] = {}
        self._staging, self._count = directory / "partial", 0
        directory.mkdir(parents=True, exist_ok=True)
        self._file = (directory / "journal").open("a+b")
        try:
            _lock(self._file, about)
            self._load()
        except BaseException:
            self._file.close()
            raise
        shutil.rmtree(self._staging, ignore_errors=True)
        self._staging.mkdir()

    def _load(self) -> None:
        """Loads the journal's intact lines, refuses a newer format, and prepares the file for appends."""
        self._file.seek(0)
        text = b""
        for text in self._file:
            with contextlib.suppress(msgspec.DecodeError):  # a line that a crash has cut off
                line = msgspec.json.decode(text, type=self._kind)
                if line.format > FORMAT:
                    what = f"a newer version wrote the results in {self._about}"
                    raise FailedPrecondition(what, reason="FormatTooNew", remedy="upgrade cloudlessctl")
                self.batch, self._has_reads = line.batch or self.batch, self._has_reads or line.reads
                self.is_of_0_4 |= bool(line.batch) and not self._has_reads
                if line.file:
                    self._digests[line.file] = line.stamp, line.digest
                    self.earlier_files += [] if self._has_reads else [line.file]
                elif line.seen:
                    self._seen[line.saw] = line.seen
                else:
                    self.lines.append(line)
        if not text:
            self._append(Line(format=FORMAT))
        elif not text.endswith(b"\n"):
            self._file.write(b"\n")
        if not self._has_reads:
            self._append(Line(reads=True))

    def close(self) -> None:
        """Deletes the staging directory, and closes the journal file."""
        shutil.rmtree(self._staging, ignore_errors=True)
        with writing(self.directory):
            self._file.close()

    def _append(self, line: Line) -> None:
        with writing(self.directory):
            self._file.write(msgspec.json.encode(line) + b"\n")

    def record(self, lines: Iterable[L], *, syncs: bool = True) -> None:
        """Appends the lines. With `syncs`, they survive a power cut."""
        for line in lines:
            self._append(line)
        with writing(self.directory):
            self._file.flush()
            if syncs:
                os.fsync(self._file.fileno())

    def note_batch(self, name: str) -> None:
        """Appends the batch's name to the journal, unless the journal was loaded with that name."""
        if name != self.batch:
            self._append(Line(batch=name))
            self.record([], syncs=False)

    def note_seen(self, seen: Mapping[str, str]) -> str:
        """Records the states of paths, and returns their name. Most items of a batch have seen the same."""
        states = {encoded(path): state for path, state in seen.items()}
        name = hashlib.sha256(msgspec.json.encode(states, order="sorted")).hexdigest()[:16] if seen else ""
        if seen and name not in self._seen:
            self._seen[name] = states
            self._append(Line(saw=name, seen=states))
        return name

    def note_read(self, received: Received, is_visible: Callable[[str], bool]) -> str:
        """Records what an item has read and listed, as `note_seen` does."""
        listed = (os.path.join(path, "") for path in listed_by(received))
        return self.note_seen(received.read | {path: self.names_in(path, is_visible) for path in listed})

    def has_seen(self, name: str, path: str) -> bool:
        return encoded(path) in self._seen.get(name, ())

    def is_as_seen(self, name: str, counts: Callable[[str], bool]) -> bool:
        """Returns whether the paths of `note_seen` still have their states, as far as each `counts`."""
        if name not in self._is_current:
            seen = ((decoded(path), state) for path, state in self._seen.get(name, {}).items())
            self._is_current[name] = all(self._is_as_seen(path, state, counts) for path, state in seen if counts(path))
        return self._is_current[name]

    def _is_as_seen(self, path: str, state: str, counts: Callable[[str], bool]) -> bool:
        return self.names_in(path, counts) == state if path.endswith(os.sep) else has_state(path, state, self.digest)

    def names_in(self, directory: str, is_visible: Callable[[str], bool]) -> str:
        """Returns the state of a listing, whose path ends in a separator. The command's own changes do not count."""
        if directory not in self._names:
            found: set[str] = set()
            with contextlib.suppress(OSError):
                found = set(filter(is_visible, (directory + name for name in os.listdir(directory))))
            existed = {path: did for path, did in self.existed.items() if os.path.dirname(path) + os.sep == directory}
            found = {path for path in found | existed.keys() if existed.get(path, True)} - {directory + "__pycache__"}
            self._names[directory] = hashlib.sha256(os.fsencode("\0".join(sorted(found)))).hexdigest()[:32]
        return self._names[directory]

    def new_path(self) -> Path:
        """Returns an unused path in the staging area."""
        self._count += 1
        return self._staging / str(self._count)

    def digest(self, path: str) -> str:
        """Returns the digest of the file at an absolute path, from the journal if the file is unchanged."""
        status = os.stat(path)
        stamp = f"{status.st_size}:{status.st_mtime_ns}:{status.st_ctime_ns}"
        if (known := self._digests.get(path)) is None or known[0] != stamp:
            known = self._digests[path] = stamp, digest_of(path)
            with contextlib.suppress(UnicodeEncodeError):
                self._append(Line(file=path, stamp=stamp, digest=known[1]))
        return known[1]


def _lock(file: BinaryIO, about: Path) -> None:
    """Locks a journal, except on Windows, and raises FailedPrecondition if another batch has it."""
    if sys.platform != "win32":
        import fcntl

        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            what = f"another batch is writing to {about}"
            raise FailedPrecondition(what, reason="ResultsBusy", remedy="wait, or choose another directory") from None


@contextlib.contextmanager
def amending(directory: Path) -> Iterator[list[str]]:
    """Locks the closed journal in the directory, yields its lines, and durably stores them as the block leaves them.
    Raises OSError and FailedPrecondition."""
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / "journal").open("a+b") as file:
        _lock(file, Path.cwd())
        file.seek(0)
        lines = list(before := [text.decode(errors="replace") for text in file.read().splitlines()])
        yield lines
        with writing(directory):
            os.fsync(file.fileno())
            if sys.platform == "win32":  # it cannot replace an open file
                file.close()
            if lines != before:
                write_atomic(directory / "journal", "".join(f"{text}\n" for text in lines).encode(), durable=True)
