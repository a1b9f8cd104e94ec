"""Logs the transactions of each merge, so that the next command finishes an interrupted one and `--undo` reverts it.

A merge is what one call of `map --merge` changes. It has a directory in the user's state directory, with a store and a
log of JSON lines: a header, the stores on other file systems, and each transaction, which counts once its line is
synced. The log's name is the merge's state:

    open -> applied -> ended -> undoing -> undone
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import itertools
import json
import os
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from cloudless.batch import state
from cloudless.batch.outputs import journal, transaction
from cloudless.batch.outputs.path_states import ABSENT, state_of
from cloudless.batch.outputs.transaction import Changes, Step
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.host import files
from cloudless.host.file_errors import writing

FORMAT: Final = 1
KEPT_DAYS: Final = 7
KEPT_BYTES_MAX: Final = 10 * 2**30  # of all merges, and at most half of the free space
_OPEN, _APPLIED, _ENDED, _UNDOING, _UNDONE = _STATES = "open", "applied", "ended", "undoing", "undone"
_INTERRUPTED: Final = "interrupted"  # a file; the next call of the same command continues such a merge

Preserving: TypeAlias = Callable[[str, str | None], None]


class _Transaction(NamedTuple):
    steps: list[Step]
    line: str  # for the command's journal


class Undone(NamedTuple):
    """Describes an undo. `staying` has the paths that it left alone, each with its old version if that is kept."""

    items: int
    paths: int
    staying: dict[str, str]


class MergeLog:
    """Runs the transactions of one merge in the working directory. Raises OSError. Call `close` when done."""

    def __init__(self, command_journal: Path) -> None:
        self._journal = command_journal
        self._directory = _root() / f"{time.time_ns()}-{_place()}"
        self._resources, self._numbers = contextlib.ExitStack(), itertools.count()
        self._stores: dict[str, Path] = {}  # by the directories that they serve
        self._is_begun = False
        self._umask = os.umask(0o077)
        os.umask(self._umask)

    def _begin(self) -> None:
        files.make_private_directory(_root())
        self._directory.mkdir()
        self._resources.enter_context(_locked(self._directory))
        _append(self._directory, {"format": FORMAT, "directory": os.getcwd(), "journal": str(self._journal)})
        self._is_begun = True
        files.sync_all([self._directory, _root(), _root().parent])

    def _new_stem(self, path: str) -> str:
        """Returns an unused name in a store from which a rename reaches the path."""
        if (parent := os.path.dirname(path)) not in self._stores:
            existing = next(above for above in Path(path).parents if above.is_dir())
            known = (self._directory, *dict.fromkeys(self._stores.values()))
            if (store := next((store for store in known if _is_same_mount(store, existing)), None)) is None:
                above = Path.cwd() if _is_same_mount(Path.cwd(), existing) else existing
                store = above / f"{state.STATE}-{self._directory.name}"
                _append(self._directory, {"store": str(store)})
                with writing(path):
                    store.mkdir(mode=0o700)
            self._stores[parent] = store
        return str(self._stores[parent] / str(next(self._numbers)))

    def apply(self, changes: Changes, line: bytes, preserving: Preserving | None = None) -> list[str]:
        """Applies all of an item's changes or none, and returns warnings. The caller then appends `line` to the
        command's journal, or else the next command does. `preserving` gets each path before it changes, with a
        file that has the old content until `close`, or None if the path was no regular file."""
        if not self._is_begun:
            self._begin()
        steps = transaction.prepare(changes, self._new_stem, self._umask)
        stored = [step for step in steps if step.stem]
        for step in steps:
            if preserving:
                preserving(step.path, step.kept if os.path.exists(step.kept) else None)
        copies = (step.kept for step in stored if os.path.exists(step.kept) and os.stat(step.kept).st_nlink == 1)
        stores = {os.path.dirname(step.stem) for step in stored}
        with writing(stored[0].path if stored else self._directory):
            files.sync_all([*(step.staged for step in stored), *copies, *stores])
        _append(self._directory, {"steps": steps, "line": line.decode()})
        try:
            return transaction.apply(steps)
        except OSError:
            _abort(self._directory, _Transaction(steps, line.decode()))
            raise

    def close(self, *, is_interrupted: bool) -> None:
        """Ends the merge. Close the command's journal first."""
        with self._resources:
            if self._is_begun:
                with contextlib.suppress(OSError, FailedPrecondition):  # the next command tries again
                    _Merge(self._directory).settle(is_interrupted=is_interrupted)


class _Merge:
    """Holds the log of a merge, as read from its directory. Only the holder of the merge's lock may change it."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.state = directory, _log_name(directory)
        self._stores, self.journal = [directory], ""
        self._aborting = set[str]()
        transactions: dict[str, _Transaction] = {}
        for text in (directory / self.state).read_text().splitlines():
            with contextlib.suppress(json.JSONDecodeError):  # a line that a crash has cut off
                fields = json.loads(text)
                if fields.get("format", 0) > FORMAT:
                    what = "a newer version has merged into this directory"
                    raise FailedPrecondition(what, reason="FormatTooNew", remedy="upgrade cloudlessctl")
                self.journal = fields.get("journal", self.journal)
                self._stores += [Path(fields["store"])] if "store" in fields else []
                self._aborting.add(fields.get("aborting", ""))
                transactions.pop(fields.get("aborted", ""), None)
                if "steps" in fields:
                    steps = [Step(*step) for step in fields["steps"]]
                    transactions[fields["line"]] = _Transaction(steps, fields["line"])
        self.transactions = list(transactions.values())

    def _become(self, name: str) -> None:
        os.replace(self.directory / self.state, self.directory / name)
        files.sync_directory(self.directory)
        self.state = name

    def _steps(self) -> Iterator[Step]:
        return (step for done in self.transactions for step in done.steps)

    def _sync(self) -> None:
        files.sync_all([*{os.path.dirname(step.path) for step in self._steps()}, *self._stores])

    def settle(self, *, is_interrupted: bool = True) -> None:
        """Finishes whatever the merge was doing."""
        if self.state == _OPEN:
            if is_interrupted:
                (self.directory / _INTERRUPTED).touch()
            if self.transactions:
                self._finish()
            self._become(_APPLIED)
        if self.state == _APPLIED:
            self._keep_for_undo()
            self._become(_ENDED)
        if self.state == _UNDOING:
            self.undo()

    def _finish(self) -> None:
        """Applies the pending steps, and completes the journal. It takes back a transaction that cannot finish."""
        with journal.amending(Path(self.journal)) as lines:
            known = set(lines)
            for begun in list(self.transactions):
                if begun.line in self._aborting or not _try_to_finish(begun, is_known=begun.line in known):
                    _abort(self.directory, begun)
                    self.transactions.remove(begun)
                    lines[:] = (line for line in lines if line != begun.line)
                elif begun.line not in known:
                    lines.append(begun.line)
            self._sync()

    def _keep_for_undo(self) -> None:
        """Moves the old contents to the merge's directory, as far as the limits allow, and deletes all else."""
        made = {step.after for step in self._steps() if step.before == ABSENT}
        wanted = [step for step in self._steps() if step.stem and not step.times_ns]
        room_bytes, kept = min(KEPT_BYTES_MAX, shutil.disk_usage(self.directory).free // 2), set(_STATES)
        for step in sorted(wanted, key=lambda step: step.before in made):  # an undo can rename these back
            with contextlib.suppress(OSError):
                path = self._at_home(step).kept
                source = step.kept if os.path.exists(step.kept) else path
                if (size_bytes := os.path.getsize(source)) <= room_bytes:
                    shutil.move(source, path)
                    kept.add(os.path.basename(path))
                    room_bytes -= size_bytes
        for name in set(os.listdir(self.directory)) - kept - {_INTERRUPTED, "lock"}:
            os.unlink(self.directory / name)
        for store in self._stores[1:]:
            shutil.rmtree(store, ignore_errors=True)
        _remove_old(self.directory, room_bytes)

    def _at_home(self, step: Step) -> Step:
        return step._replace(stem=str(self.directory / os.path.basename(step.stem))) if step.stem else step

    def undo(self) -> dict[str, str]:
        """Takes back the transactions, and returns the paths that stay. The journal forgets each item that has none."""
        originals = {step.path: step for step in map(self._at_home, reversed(list(self._steps())))}
        with journal.amending(Path(self.journal)) as lines:
            self._become(_UNDOING)
            try:
                left = {
                    done.line: {step.path for step in transaction.take_back(list(map(self._at_home, done.steps)))}
                    for done in reversed(self.transactions)
                }
            except OSError:
                self._become(_ENDED)  # or an error that lasts would fail every later command
                raise
            # An interrupted undo may have reverted several changes of one path already.
            staying = {path for paths in left.values() for path in paths if state_of(path) != originals[path].before}
            lines[:] = (line for line in lines if line not in left or left[line] & staying)
            self._sync()
        self._become(_UNDONE)
        old = {path: originals[path].kept if os.path.exists(originals[path].kept) else "" for path in staying}
        for path in set(map(str, self.directory.glob("*.old"))).difference(old.values()):
            os.unlink(path)
        return old


def _append(directory: Path, fields: dict[str, Any]) -> None:
    with writing(directory), (directory / _OPEN).open("a") as log:
        log.write(f"\n{json.dumps(fields)}")  # the newline ends a line that a full disk has cut off
        log.flush()
        os.fsync(log.fileno())


def _try_to_finish(begun: _Transaction, *, is_known: bool) -> bool:
    """Applies the rest of a transaction, and returns whether it could. `is_known`: the command's journal has it."""
    try:
        if not is_known or any(step.is_pending() for step in begun.steps):
            transaction.apply(begun.steps, is_resumed=True)
    except OSError:
        return False
    return True


def _abort(directory: Path, begun: _Transaction) -> None:
    """Takes back a transaction of an open merge, and logs that."""
    _append(directory, {"aborting": begun.line})
    transaction.take_back(begun.steps)
    files.sync_all({os.path.dirname(step.path) for step in begun.steps})
    _append(directory, {"aborted": begun.line})


def recover() -> None:
    """Finishes the interrupted merges and undos of the working directory. Raises OSError and FailedPrecondition."""
    for directory in _merges(_OPEN, _APPLIED, _UNDOING):
        with contextlib.ExitStack() as stack:
            try:
                stack.enter_context(_locked(directory))
            except FailedPrecondition:  # it still runs
                continue
            _Merge(directory).settle()


def undo() -> Undone:
    """Reverts the working directory's last merge, with the interrupted calls that it continued. Raises NotFound,
    FailedPrecondition and OSError."""
    recover()
    _remove_old()
    undone: list[_Merge] = []
    staying: dict[str, str] = {}
    for directory in reversed(_merges(_OPEN, _APPLIED, _ENDED)):
        with _locked(directory):
            merge = _Merge(directory)
            if undone and not (merge.journal == undone[0].journal and (directory / _INTERRUPTED).exists()):
                break
            if any(done.steps for done in merge.transactions):
                staying |= merge.undo()
                undone.append(merge)
    if not undone:
        what = f"this directory has no merge of the last {KEPT_DAYS} days to undo"
        raise NotFound(what, reason="NothingToUndo", remedy="run it in the directory where you ran --merge")
    transactions = [done for merge in undone for done in merge.transactions]
    changed = {step.path for done in transactions for step in done.steps}
    return Undone(len(transactions), len(changed - staying.keys()), staying)


def _root() -> Path:
    return state.directory_of("merges")


def _place() -> str:
    return hashlib.sha256(os.fsencode(os.getcwd())).hexdigest()[:16]


def _log_name(directory: Path) -> str:
    return next((name for name in _STATES if (directory / name).exists()), "")


def _merges(*states: str) -> Sequence[Path]:
    """Returns the working directory's merges that are in one of the states, the oldest first."""
    return sorted(directory for directory in _root().glob(f"*-{_place()}") if _log_name(directory) in states)


def _remove_old(newest: Path | None = None, room_bytes: int = KEPT_BYTES_MAX) -> None:
    """Deletes the old contents of merges that have no room beside `newest`, and the merges that are too old."""
    for directory in sorted(_root().glob("*"), reverse=True):
        with contextlib.suppress(OSError):  # another command may remove it too
            if directory == newest or (log := directory / _log_name(directory)).name not in (_ENDED, _UNDONE):
                continue
            if time.time() - log.stat().st_mtime > KEPT_DAYS * 86_400:
                shutil.rmtree(directory)
            for path in directory.glob("*.old") if newest else ():
                if (room_bytes := room_bytes - path.stat().st_size) < 0:
                    path.unlink()


@contextlib.contextmanager
def _locked(directory: Path) -> Iterator[None]:
    import filelock  # it is slow to import, and most commands have no merge

    try:
        lock = filelock.FileLock(directory / "lock", thread_local=False).acquire(timeout=0)
    except filelock.Timeout:
        what = "another command is merging into this directory"
        raise FailedPrecondition(what, reason="ResultsBusy", remedy="wait for it, or interrupt it") from None
    with lock:
        yield


def _is_same_mount(one: Path, other: Path) -> bool:
    """Returns whether a file can be renamed from one directory to the other."""
    try:  # Linux refuses a rename between two mounts of one device before it looks for the file
        os.rename(one / f"{state.STATE}-absent", other / f"{state.STATE}-absent")
    except OSError as error:
        if error.errno == errno.EXDEV:
            return False
    return one.stat().st_dev == other.stat().st_dev
