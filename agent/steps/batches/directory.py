"""The directory that the agent shares with a warm replica. Methods block, and raise OSError.

    queue, done          the pipes of the shell loop
    shared/, packages/   the batch's files and Python packages
    iRUN-TOKEN-ATTEMPT/  one item: `run`, `work/`, `checkpoint/`, and what the loop adds

The replica can change all of it, and the agent may be root: no link in it is followed.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import BinaryIO, Final

import msgspec

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.batches.environment import Environment
from cloudless.agent.steps.batches.feeder import Task
from cloudless.agent.steps.shared_files import entered, limited, regular, remove
from cloudless.archive import tarstream
from cloudless.archive.packing import Packer
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument
from cloudless.workflow import batches
from cloudless.workflow.invocation import SLOT, Invoker

SHARED: Final = "shared"
CHECKPOINT: Final = "checkpoint"
WORK: Final = "work"
FAILURE_TAIL_BYTES: Final = 64 * 2**10
INPUT_TIME_S: Final = 946_684_800  # an input has this time, so any other shows that the item has written to it
_ITEM: Final = re.compile(r"i[0-9]+-[0-9]+-[0-9]+")
_SCRIPT_BYTES_MAX: Final = 2**20


def name_of(task: Task) -> str:
    return f"i{task.run}-{task.token}-{task.attempt}"


def _input_path(task: Task) -> tuple[str, ...]:
    """Empty if the input is no file."""
    try:
        return tarstream.parts(task.item.text) if task.item.file or task.item.object else ()
    except tarstream.BadArchive:
        raise InvalidArgument(f"{task.item.text[:200]!r} leaves the item's directory", reason="BadInput") from None


def _read(parent: int, name: str, bytes_max: int) -> bytes:
    """Empty if there is no such file."""
    with contextlib.suppress(FileNotFoundError), regular(parent, name) as file:
        return os.read(file, bytes_max)
    return b""


def _create(parent: int, name: str, mode: int) -> BinaryIO:
    file = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, dir_fd=parent)
    os.fchmod(file, mode)
    return open(file, "wb")


class Directory:
    """`mask` removes secrets from the output of a failure, which is shown as a log."""

    def __init__(
        self, path: Path, each: BatchCommand, environment: Environment, *, mask: Callable[[str], str] = str
    ) -> None:
        self.path, self.root = path, os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        self._each, self._environment, self._mask = each, environment, mask
        self._invoker = Invoker(each)

    def close(self) -> None:
        os.close(self.root)

    def pipe(self, name: str) -> int:
        return batch_shell.open_pipe(self.root, name)

    def has(self, name: str) -> bool:
        return os.access(name, os.F_OK, dir_fd=self.root, follow_symlinks=False)

    def recover(self) -> list[tuple[Task, bool, bool]]:
        """Each item that was staged whole, whether it has started, and whether it has ended. Removes the others."""
        found = []
        for name in sorted(filter(_ITEM.fullmatch, os.listdir(self.root))):
            try:
                with entered(self.root, name) as item:
                    task = msgspec.json.decode(_read(item, "run", _SCRIPT_BYTES_MAX).partition(b"\n")[0][1:], type=Task)
                    found.append((task, bool(_read(item, "pid", 1)), bool(_read(item, "status", 1))))
            except (OSError, msgspec.DecodeError):
                remove(self.root, name)
        return found

    def prepare(self, task: Task) -> None:
        """Makes the item's directories. The batch's files appear in `work` as links, around the path of the input."""
        path = _input_path(task)
        with entered(self.root, name_of(task), make=True) as item:
            with entered(item, CHECKPOINT, make=True), entered(item, WORK, *path[:-1], make=True):
                pass
            for depth in range(max(len(path), 1) if self._each.files else 0):
                for name, target in self._links(path, depth):
                    with entered(item, WORK, *path[:depth]) as directory:
                        os.symlink(target, name, dir_fd=directory)

    def _links(self, path: Sequence[str], depth: int) -> Iterator[tuple[str, str]]:
        with (
            contextlib.suppress(FileNotFoundError, NotADirectoryError),
            entered(self.root, SHARED, *path[:depth]) as at,
        ):
            names = [name for name in os.listdir(at) if name not in ("__pycache__", *path[depth : depth + 1])]
            yield from ((name, "/".join([*[".."] * (depth + 2), SHARED, *path[:depth], name])) for name in names)

    def input_path(self, task: Task) -> tuple[str, ...]:
        if not (path := _input_path(task)):
            raise InvalidArgument("the input file has no name", reason="BadInput")
        return name_of(task), WORK, *path

    def create_input(self, task: Task) -> BinaryIO:
        *parents, name = self.input_path(task)
        with entered(self.root, *parents) as directory:
            return _create(directory, name, 0o666)

    def finish_input(self, task: Task) -> None:
        *parents, name = self.input_path(task)
        with entered(self.root, *parents) as directory:
            os.utime(name, (INPUT_TIME_S, INPUT_TIME_S), dir_fd=directory, follow_symlinks=False)

    def commit(self, task: Task) -> None:
        """Writes the script, with which the item is staged. One that may run only once must be known after a crash."""
        with entered(self.root, name_of(task)) as item, _create(item, "run", 0o644) as file:
            file.write(b"#" + msgspec.json.encode(task) + b"\n" + self._script(task).encode())
            file.flush()
            for each in (file.fileno(), item, self.root) if self._each.at_most_once else ():
                os.fsync(each)

    def _script(self, task: Task) -> str:
        each, root = self._each, f'"${batch_shell.DIRECTORY_VARIABLE}"'
        arguments, names = self._invoker.invocation(task.item.text, task.item.rows, task.item.number)
        threads = {"OMP_NUM_THREADS": str(max(1, each.cpu_millis // 1000))}  # or each item would use every core
        variables = {**threads, **each.env, **names, "CLOUDLESS_ATTEMPT": str(task.attempt)}
        exports = [f"{name}={shlex.quote(value)}" for name, value in variables.items()]
        exports.append(f"CLOUDLESS_CHECKPOINT={root}/{name_of(task)}/{CHECKPOINT}")
        lines = [f"cd {name_of(task)}/{WORK} || exit", f"export {' '.join(exports)}"]
        lines += self._environment.shell_lines()
        words = (shlex.quote(word).replace(SLOT, "'\"$CLOUDLESS_SLOT\"'") for word in arguments)
        return "\n".join([*lines, f"exec {' '.join(words)}\n"])

    def status(self, task: Task) -> int | None:
        """None: the item was interrupted."""
        with contextlib.suppress(OSError, ValueError), entered(self.root, name_of(task)) as item:
            return int(_read(item, "status", 16))
        return None

    def result(self, task: Task, *, succeeded: bool) -> Iterator[bytes]:
        """The archive of the result; nothing if it would be empty. Of a failure, it has only the end of the output.
        Raises InvalidArgument."""
        with entered(self.root, name_of(task)) as item:
            pieces = self._success(item, task) if succeeded else self._failure(item)
            is_empty = True
            for piece in (each for each in pieces if each is not tarstream.END):
                is_empty = False
                yield piece
            if not is_empty:
                yield tarstream.END

    def _failure(self, item: int) -> Iterator[bytes]:
        for name in (batches.STDOUT, batches.STDERR):
            with contextlib.suppress(FileNotFoundError), regular(item, name) as file:
                length = 2 * FAILURE_TAIL_BYTES  # a secret may span the cut
                text = os.pread(file, length, max(0, os.fstat(file).st_size - length)).decode(errors="surrogateescape")
                if data := self._mask(text).encode(errors="surrogateescape")[-FAILURE_TAIL_BYTES:]:
                    head = tarstream.header(tarstream.Entry(name, tarstream.Kind.FILE, size=len(data)))
                    yield head + data + tarstream.padding(len(data))

    def _success(self, item: int, task: Task) -> Iterator[bytes]:
        packer = Packer(strict=True)
        for name in (batches.STDOUT, batches.STDERR):
            with contextlib.suppress(FileNotFoundError), regular(item, name) as file:
                if os.fstat(file).st_size:
                    yield from limited(packer, packer.stream(file, name))
        with entered(item, WORK) as work:
            self._remove_given(work, _input_path(task))
            if os.listdir(work):
                yield from limited(packer, packer.stream(work, batches.FILES))
        if packer.report.left_out:
            raise InvalidArgument(f"cannot return {packer.report.left_out[0]}", reason="InvalidFiles")

    def _remove_given(self, work: int, path: Sequence[str]) -> None:
        """Leaves only what the item has written."""
        for depth in reversed(range(max(len(path), 1) if path or self._each.files else 0)):
            with contextlib.suppress(FileNotFoundError, NotADirectoryError), entered(work, *path[:depth]) as directory:
                for name, target in self._links(path, depth):
                    with contextlib.suppress(OSError):
                        if os.readlink(name, dir_fd=directory) == target:
                            os.unlink(name, dir_fd=directory)
                with contextlib.suppress(OSError):
                    if depth < len(path) - 1:
                        os.rmdir(path[depth], dir_fd=directory)
                    elif (
                        path and os.stat(path[depth], dir_fd=directory, follow_symlinks=False).st_mtime == INPUT_TIME_S
                    ):
                        os.unlink(path[depth], dir_fd=directory)

    def shared_files(self) -> dict[str, tuple[int, int]]:
        """The size and time of each, by which a write shows."""
        found = {}
        with contextlib.suppress(OSError), entered(self.root, SHARED) as top:
            for path, directories, files, at in os.fwalk(dir_fd=top):
                directories[:] = (each for each in directories if each != "__pycache__")
                for name in files:
                    status = os.stat(name, dir_fd=at, follow_symlinks=False)
                    found[os.path.normpath(f"{path}/{name}")] = status.st_size, status.st_mtime_ns
        return found

    def discard(self, tasks: Iterable[Task]) -> None:
        for task in tasks:
            remove(self.root, name_of(task))
