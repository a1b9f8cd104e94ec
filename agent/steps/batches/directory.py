"""Manages the directory that the agent shares with a warm replica. Methods block, and raise OSError.

    queue, done, user    the pipes of the shell loop, and its file
    project/             the bundle with the files that all items get
    iRUN-TOKEN-ATTEMPT/  one item: its script `run`, its view `work/`, `tmp/`, `checkpoint/`, and what the loop adds
    spares/              such directories, restored for the next items
    cache/               the XDG_CACHE_HOME of all items

The replica can change all of it, and the agent may be root: no link in it is followed.
"""

import contextlib
import dataclasses
import os
import re
import stat
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import BinaryIO, Final

import msgspec

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.batches import bundle
from cloudless.agent.steps.batches.bundle import Given
from cloudless.agent.steps.batches.environment import Environment
from cloudless.agent.steps.batches.feeder import Task
from cloudless.agent.steps.batches.project import PROJECT, Project, opened
from cloudless.agent.steps.batches.result import Packing
from cloudless.agent.steps.batches.view import HELD, OWN, WORK, Changes, View, host_of
from cloudless.agent.steps.shared_files import entered, regular, remove
from cloudless.archive import tarstream
from cloudless.batch.core import batch_files
from cloudless.batch.core.invocation import SLOT, Invoker
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument
from cloudless.host.trees import empty_tree

CHECKPOINT: Final = "checkpoint"
STDIN: Final = "stdin"
INPUT: Final = "input"  # in the item's bundle: the content of an input that comes without an archive
_TMP: Final = "tmp"
_GIVEN: Final = "given"
_SPARES: Final = "spares"
_KEPT: Final = (WORK, HELD, _TMP, CHECKPOINT)  # of a spare
_ITEM: Final = re.compile(r"i[0-9]+-[0-9]+-[0-9]+")
_SCRIPT_BYTES_MAX: Final = 4 * 2**20
_INPUT_TIME_OF_0_3_S: Final = 946_684_800
# Android has neither /bin/bash nor /usr/bin/env, so a script's interpreter is looked up by its name.
_EXEC_WITH_INTERPRETER_FROM_PATH: Final = """\
with_interpreter() { [ -e "$1" ] || { cloudless_name=${1##*/}; shift; exec "$cloudless_name" "$@"; }; }
if [ -f "$1" ] && [ -x "$1" ] && read -r cloudless_line <"$1"; then
  set -f
  case $cloudless_line in '#!'*/*) with_interpreter ${cloudless_line#??} "$@" ;; esac
fi
exec "$@"
"""


def name_of(task: Task) -> str:
    """Returns the name of an item's attempt, made of its run, token and attempt number."""
    return f"i{task.run}-{task.token}-{task.attempt}"


def is_agents(name: str) -> bool:
    """Returns whether an entry of the batch's directory is an item's, or one that the agent keeps for items."""
    return name in (PROJECT, _SPARES) or bool(_ITEM.fullmatch(name))


def _read(parent: int, name: str, bytes_max: int) -> bytes:
    """Returns up to `bytes_max` bytes of a file, or no bytes if there is no such file."""
    with contextlib.suppress(FileNotFoundError), regular(parent, name) as file:
        return os.read(file, bytes_max)
    return b""


def _create(parent: int, name: str, mode: int) -> BinaryIO:
    """Creates a file with exactly this mode and opens it for writing; raises if it exists."""
    file = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, dir_fd=parent)
    os.fchmod(file, mode)
    return open(file, "wb")


def _exists(parent: int, name: str) -> bool:
    return os.access(name, os.F_OK, dir_fd=parent, follow_symlinks=False)


class Directory:
    """Stages items, and reads their results. Only one thread at a time may call the methods that change the project or
    a view. `mask` is as in `Packing`."""

    def __init__(
        self, path: Path, each: BatchCommand, environment: Environment, *, mask: Callable[[str], str] = str
    ) -> None:
        self.path, self.root = path, os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        self._each, self._environment, self._packing = each, environment, Packing(each, mask)
        self._invoker = Invoker(each)
        self.project = Project(self.root, (), frozenset())
        self._private: set[str] = set()  # the large files that items change
        self._views: dict[str, View] = {}  # by item
        self._spares: list[tuple[str, View]] = []

    def close(self) -> None:
        os.close(self.root)

    def pipe(self, name: str) -> int:
        return batch_shell.open_pipe(self.root, name)

    def knows_user(self) -> bool:
        """Returns whether the shell loop has reported its user, or need not: a batch that names no directory may be in
        a container of 0.3, whose loop never does."""
        return not self._each.directory or _exists(self.root, batch_shell.USER)

    def has_project(self) -> bool:
        return _exists(self.root, PROJECT)

    def open_project(self) -> None:
        """Loads the project from its bundle, and resets the spare directories. Raises OSError, ValueError."""
        each, entries, self._host = self._each, [], host_of(self.root)
        if each.files:
            with entered(self.root, PROJECT) as directory:
                entries = bundle.read_index(directory)
        if not each.directory:
            entries = [dataclasses.replace(entry, mode=0o777) for entry in entries]
        places = [Given("/".join(tarstream.parts(path))) for path in (each.directory, each.home)]
        entries = bundle.with_parents([*places, *entries])
        # An attempt that runs at most once cannot be made void.
        private = {entry.path for entry in entries} if each.at_most_once else self._private
        self.project, self._spares = Project(self.root, entries, private), []
        if self.project.linked:
            self._give_linked()
        remove(self.root, _SPARES)
        for name in (_SPARES, "cache"):
            with entered(self.root, name, make=True):
                pass

    def _give_linked(self) -> None:
        """Gives the linked files to the replica's user, only once, because afterwards an item may have changed them."""
        with entered(self.root, PROJECT) as directory:
            for entry in () if _exists(directory, _GIVEN) else self.project.linked.values():
                with opened(directory, entry.content) as file:
                    self._host.give(file, entry)
                self.project.trust(directory, entry)
            with contextlib.suppress(FileExistsError):
                _create(directory, _GIVEN, 0o600).close()

    def drop_damaged_project(self) -> bool:
        """Removes the project if an item has changed a file that it shared with others. Returns whether it did."""
        try:
            damaged = self.project.damaged()
        except OSError:
            damaged = set(self.project.linked)
        if damaged:
            self._private |= damaged
            remove(self.root, PROJECT)
        return bool(damaged)

    def is_void(self, task: Task) -> bool:
        """Returns whether the item had a link to a file that was damaged."""
        return self._views[name_of(task)].project is not self.project

    def recover(self) -> list[tuple[Task, bool, bool]]:
        """Returns each fully staged item, whether it has started, and whether it has ended. Removes the others."""
        found = []
        for name in sorted(filter(_ITEM.fullmatch, os.listdir(self.root))):
            try:
                with entered(self.root, name) as item:
                    task = msgspec.json.decode(_read(item, "run", _SCRIPT_BYTES_MAX).partition(b"\n")[0][1:], type=Task)
                    self._views[name] = View(self._host, self.project, self._given_before(item))
                    found.append((task, bool(_read(item, "pid", 1)), bool(_read(item, "status", 1))))
            except OSError, ValueError:
                remove(self.root, name)
        return found

    def _given_before(self, item: int) -> Iterator[Given]:
        """Yields the entries that a recovered item was given, from the project and from its own bundle."""
        if _exists(item, _TMP):
            yield from self.project.entries
        if _exists(item, OWN):
            with entered(item, OWN) as directory:
                paths = {entry.path for entry in self.project.entries}
                yield from (entry for entry in bundle.read_index(directory) if entry.digest or entry.path not in paths)

    def prepare(self, task: Task) -> bool:
        """Gives the item a directory with a view of the project. Returns whether it had to make files for that."""
        name = name_of(task)
        if self._spares:
            spare, view = self._spares.pop()
            with entered(self.root, _SPARES) as spares:
                os.rename(spare, name, src_dir_fd=spares, dst_dir_fd=self.root)
        else:
            view = View(self._host, self.project)
            for inner in (WORK, _TMP, CHECKPOINT):
                with entered(self.root, name, inner, make=True):
                    pass
        self._views[name] = view
        view.is_reusable = False  # unless it is filled whole
        with entered(self.root, name) as item:
            has_made = view.add_project(item)
        view.is_reusable = True
        return has_made

    @contextlib.contextmanager
    def own_bundle(self, task: Task) -> Iterator[int]:
        """Opens the directory for an item's own files, creating it if needed, and yields its descriptor."""
        with entered(self.root, name_of(task), OWN, make=True) as directory:
            yield directory

    def create(self, task: Task, *path: str) -> BinaryIO:
        """Creates a new file in an item's directory, and returns it open for writing."""
        with entered(self.root, name_of(task), *path[:-1]) as directory:
            return _create(directory, path[-1], 0o644)

    def index_input(self, task: Task, others: Sequence[Given]) -> list[Given]:
        """Completes the bundle of an item whose input has come as a plain content, from a bucket or an older client."""
        try:
            parts = tarstream.parts(task.item.text)
        except tarstream.BadArchive:
            parts = ()
        if not parts:
            raise InvalidArgument(f"{task.item.text[:200]!r} is no path in the item's directory", reason="BadInput")
        path = "/".join((*tarstream.parts(self._each.directory), *parts))
        with self.own_bundle(task) as directory, regular(directory, INPUT) as file:
            size, earlier_ns = os.fstat(file).st_size, time.time_ns() - 10**9
            given = Given(
                path, "file", 0o644 if self._each.directory else 0o666, earlier_ns, size, bundle.digest_of(file), INPUT
            )
            entries = bundle.with_parents([*others, given])
            bundle.write_index(directory, entries)
        return entries

    def add_own(self, task: Task, entries: Sequence[Given]) -> None:
        """Adds an item's own files to its view."""
        view = self._views[name_of(task)]
        view.is_reusable = False  # unless it is filled whole
        with entered(self.root, name_of(task)) as item:
            view.add_own(item, entries)
        view.is_reusable = True

    def commit(self, task: Task) -> None:
        """Writes the item's script, which completes its staging. Syncs it if the item may run only once."""
        with entered(self.root, name_of(task)) as item, _create(item, "run", 0o644) as file:
            file.write(b"#" + msgspec.json.encode(task) + b"\n" + self._script(task).encode())
            file.flush()
            for descriptor in (file.fileno(), item, self.root) if self._each.at_most_once else ():
                os.fsync(descriptor)

    def _script(self, task: Task) -> str:
        """Returns the shell script that sets an item's directory and variables, and runs its command."""
        each, root = self._each, f'"${batch_shell.DIRECTORY_VARIABLE}"'
        item = f"{root}/{name_of(task)}"

        def quoted(text: str) -> str:
            """Quotes a word for the shell, with the slot and the view's root left to be expanded."""
            text = text.replace("'", "'\\''").replace(SLOT, "'\"$CLOUDLESS_SLOT\"'")
            return "'" + (text.replace(batch_files.VIEW_ROOT, f"'{item}/{WORK}/'") if each.directory else text) + "'"

        arguments, names = self._invoker.invocation(task.item.text, task.item.rows, task.item.number)
        own = [f"TMPDIR={item}/{_TMP}"]
        own += [f"HOME={item}/{WORK}{quoted(each.home)}", f"XDG_CACHE_HOME={root}/cache"] if each.home else []
        threads = {"OMP_NUM_THREADS": str(max(1, each.cpu_millis // 1000))}  # or each item would use every core
        variables = {**threads, **each.env, **names, "CLOUDLESS_ATTEMPT": str(task.attempt)}
        exports = [*own, *(f"{name}={quoted(value)}" for name, value in variables.items())]
        exports.append(f"CLOUDLESS_CHECKPOINT={item}/{CHECKPOINT}")
        lines = [f"cd {item}/{WORK}{quoted(each.directory)} || exit", f"export {' '.join(exports)}"]
        lines += self._environment.shell_lines()
        if task.item.stdin:
            lines.append(f"exec <{item}/{STDIN}")
        command = " ".join(map(quoted, arguments))
        if "/" in arguments[0] and not os.path.exists("/usr/bin/env"):
            return "\n".join([*lines, f"set -- {command}", _EXEC_WITH_INTERPRETER_FROM_PATH])
        return "\n".join([*lines, f"exec {command}\n"])

    def status(self, task: Task) -> int | None:
        """Returns the item's exit status, or None if it was interrupted."""
        with contextlib.suppress(OSError, ValueError), entered(self.root, name_of(task)) as item:
            return int(_read(item, "status", 16))
        return None

    def examine(self, task: Task) -> tuple[Changes, InvalidArgument | None]:
        """Returns what the item has changed, and why that cannot be a result, if so."""
        try:
            with entered(self.root, name_of(task)) as item:
                changes = self._views[name_of(task)].changes(item)
                if not self._views[name_of(task)].is_reusable and not _exists(item, _TMP):
                    _leave_out_given_by_0_3(changes)
        except OSError as error:
            return Changes(), InvalidArgument(f"cannot read its files: {error}", reason="InvalidFiles")
        except InvalidArgument as error:
            return Changes(), error
        return changes, self._packing.problem(changes)

    def result(self, task: Task, changes: Changes, *, succeeded: bool) -> Iterator[bytes]:
        """Yields the archive of an item's result. Of a failure, it has only the end of the output, and smaller
        files."""
        seen_at = f"{self._environment.seen_at}/{name_of(task)}/{WORK}"
        with entered(self.root, name_of(task)) as item:
            yield from self._packing.archive(item, seen_at, changes, succeeded=succeeded)

    def discard(self, tasks: Iterable[Task]) -> None:
        """Restores the items' directories as spares where that is possible, and removes the others."""
        for name in map(name_of, tasks):
            view = self._views.pop(name, None)
            if view is not None and view.is_reusable and view.project is self.project:
                with contextlib.suppress(OSError, InvalidArgument):
                    self._keep_as_spare(name, view)
                    continue
            remove(self.root, name)

    def _keep_as_spare(self, name: str, view: View) -> None:
        """Resets an item's view and directory, and moves them to the spares for reuse."""
        with entered(self.root, name) as item:
            os.unlink("run", dir_fd=item)  # first, so that a restarted agent does not take it for staged
            view.restore(item)
            for inner in (_TMP, CHECKPOINT):
                empty_tree(inner, dir_fd=item)
            for inner in (entry for entry in os.listdir(item) if entry not in _KEPT):
                try:
                    os.unlink(inner, dir_fd=item)
                except IsADirectoryError:
                    remove(item, inner)
        with entered(self.root, _SPARES) as spares:
            os.rename(name, name, src_dir_fd=self.root, dst_dir_fd=spares)
        self._spares.append((name, view))


def _leave_out_given_by_0_3(changes: Changes) -> None:
    """Removes from the changes the links and the input that release 0.3 gave an item that ran across an upgrade."""
    changes.written = {
        path: status
        for path, status in changes.written.items()
        if stat.S_ISREG(status.st_mode) and status.st_mtime != _INPUT_TIME_OF_0_3_S
    }
