"""The sources of an import, each as a tar stream: a directory, an archive, a Docker volume, or a path on a node."""

from __future__ import annotations

import contextlib
import csv
import io
import os
import re
import shutil
import stat
import subprocess
import sys
import tempfile
from collections.abc import Callable, Generator, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from cloudless.api.v1 import control_pb2
from cloudless.archive.packing import Packer
from cloudless.archive.report import Report
from cloudless.archive.tarstream import END
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.commands.cp import transfer
from cloudless.ctl.commands.image.source import CHUNK_BYTES, decompressed
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound

DOCKER, SUDO = "docker", "sudo"
UNREADABLE: Final = "SourceUnreadable"  # the reason of an error that DOCKER or SUDO may overcome
_QUERY_S: Final = 20.0
_GNU_TAR: Final = ("--xattrs", "--xattrs-include=*", "--sparse")

Pieces = Generator[bytes, None, None]


@dataclass(frozen=True)
class Source:
    """`pieces` raises CloudlessError. Unless it is standard input, it can be called again."""

    name: str  # for messages
    pieces: Callable[[], Pieces]
    strip: int = 0  # leading parts of the names that are dropped
    size_bytes: int = 0  # of the content; 0: not known
    node: str = ""  # where it is
    is_repeatable: bool = True


def named(app: App, text: str, *, read_with: str, strip: int) -> Source:
    """Raises CloudlessError."""
    node, _, path = text.removeprefix("node/").partition(":")
    if text.startswith("docker:") or (text.startswith("node/") and path) or os.path.isdir(text) or read_with:
        if strip:
            raise usage("--strip-components applies only to an archive")
        if text.startswith("docker:"):
            return docker_volume(app, text.removeprefix("docker:"))
        if text.startswith("node/") and path:
            return Source(text, partial(_of_node, app, node, path), node=node)
        if os.path.isfile(text):
            raise usage("--read-with applies only to a directory", f"pipe the archive in: sudo cat {text} | ... -")
        return local(app, Path(text), read_with=read_with)
    if text == transfer.STREAM and sys.stdin.isatty():
        raise usage("cannot read a tar stream from a terminal")
    name = "standard input" if text == transfer.STREAM else text
    return Source(name, partial(_archive, text, name), strip, is_repeatable=os.path.isfile(text))


def local(app: App, path: Path, *, read_with: str = "") -> Source:
    """A directory's contents, or one file. If the user cannot read all of it, it is read with `read_with`, or with what
    the user agrees to on a terminal. Raises FailedPrecondition (UNREADABLE) otherwise."""
    try:
        return Source(str(path), partial(_packed, app, path), size_bytes=_size(path))
    except PermissionError as error:
        if not (read_with := read_with or _agreed_reader(app, str(error.filename))):
            raise _unreadable(path, error) from None
    except OSError as error:
        raise _unreadable(path, error) from None
    whole, is_file = Path(os.path.realpath(path)), os.path.isfile(path)
    if read_with == DOCKER:
        mount = ("type=bind", f"source={whole}", f"target=/source/{path.name}" if is_file else "target=/source")
        return Source(str(path), partial(_through_docker, app, mount), strip=1)
    where = ("-h", "-C", str(path.parent), "--", path.name) if is_file else ("-C", str(whole), ".")
    tar = ("tar", "-cf", "-", "--format=pax", "--numeric-owner", *(_GNU_TAR if sys.platform == "linux" else ()), *where)
    return Source(str(path), partial(_output, app, (SUDO, *tar)))


def docker_volume(app: App, name: str) -> Source:
    if name not in _run(app, (DOCKER, "volume", "ls", "--quiet")).split():  # mounting it would create it
        raise NotFound(f"Docker has no volume {name!r:.80}", reason="PathNotFound", remedy="see `docker volume ls`")
    mount = ("type=volume", f"source={name}", "target=/source", "volume-nocopy")
    return Source(f"docker:{name}", partial(_through_docker, app, mount), strip=1)


def ask_docker(app: App, *arguments: str) -> list[str]:
    """The words that a query prints. Empty if this user has no Docker that answers."""
    try:
        return _run(app, (DOCKER, *arguments), timeout_s=_QUERY_S).split()
    except FailedPrecondition:
        return []


def anonymous_volumes(app: App, project: str) -> list[tuple[str, str]]:
    """The mount path and the source's name of each that a container of this Compose project has."""
    containers = ask_docker(app, "ps", "--all", "--quiet", f"--filter=label={COMPOSE_PROJECT}={project}")
    template = "--format={{range .Mounts}}{{.Name}}:{{.Destination}} {{end}}"
    mounts = (each.partition(":") for each in (ask_docker(app, "inspect", template, *containers) if containers else ()))
    return sorted({(path, f"docker:{name}") for name, _, path in mounts if re.fullmatch("[0-9a-f]{64}", name)})


def refuse_if_in_use(app: App, name: str) -> None:
    """`name` is that of a `Source`. The files of a database that runs do not belong to one moment."""
    mounted = name.removeprefix("docker:") if name.startswith("docker:") else os.path.abspath(name)
    if running := ask_docker(app, "ps", "--format={{.Names}}", f"--filter=volume={mounted}"):
        raise FailedPrecondition(
            f"the Docker container {running[0]} is running on {name}, so a copy could be inconsistent",
            reason="SourceInUse",
            remedy=f"stop it first: docker stop {' '.join(running)}",
        )


def ask(question: str, answers: Sequence[str]) -> str:
    """One of `answers`, of which the first is the default. Empty without a terminal."""
    while sys.stdin is not None and sys.stdin.isatty() and sys.stderr.isatty():
        sys.stderr.write(f"{question} [{'/'.join([answers[0].upper(), *answers[1:]])}] ")
        sys.stderr.flush()
        if not (line := sys.stdin.readline()):
            break
        if answer := next((each for each in answers if each.startswith(line.strip().lower())), ""):
            return answer
    return ""


def _agreed_reader(app: App, unreadable: str) -> str:
    found = [each for each in (DOCKER, SUDO) if shutil.which(each, path=app.environment.get("PATH"))]
    answer = found and ask(f"You cannot read {unreadable!r}. Read it with {' or '.join(found)}?", [*found, "no"])
    return answer if answer and answer != "no" else ""


def _unreadable(path: Path, error: OSError) -> FailedPrecondition:
    what = f"cannot read {os.path.join(path, error.filename) if error.filename else path}: {error.strerror}"
    if isinstance(error, PermissionError):
        remedy = "add --read-with docker, or --read-with sudo, to read it with that command"
        return FailedPrecondition(what, reason=UNREADABLE, remedy=remedy)
    return FailedPrecondition(what, reason="CannotRead", remedy="stop the programs that write there, and try again")


def _size(path: Path) -> int:
    """Raises OSError, with an absolute path, for the first entry that cannot be read."""
    total, waiting = 0, [os.path.realpath(path)]
    while waiting:
        status = os.lstat(each := waiting.pop())
        if stat.S_ISDIR(status.st_mode):
            waiting += [os.path.join(each, name) for name in os.listdir(each)]
        elif stat.S_ISREG(status.st_mode):
            os.close(os.open(each, os.O_RDONLY))
            total += min(status.st_size, status.st_blocks * 512)
    return total


def _packed(app: App, path: Path) -> Pieces:
    packer = Packer(owners=True, exact=sys.platform == "linux", strict=True)
    try:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            yield from packer.stream(descriptor, path.name, contents=True)
        finally:
            os.close(descriptor)
    except OSError as error:
        raise _unreadable(path, error) from None
    transfer.note_left_out(app, packer.report)


def _archive(text: str, name: str) -> Pieces:
    try:
        with open(0 if text == transfer.STREAM else text, "rb", closefd=text != transfer.STREAM) as file:
            yield from decompressed(name, file)
    except FileNotFoundError:
        remedy = "check the path; a Docker volume is written docker:NAME, and a path on a node node/NODE:PATH"
        raise NotFound(f"{name} does not exist on this machine", reason="PathNotFound", remedy=remedy) from None
    except OSError as error:
        remedy = "if it is a directory, add --read-with docker or --read-with sudo" * isinstance(error, PermissionError)
        raise InvalidArgument(
            f"cannot read {name}: {error.strerror or error}", reason="BadPath", remedy=remedy
        ) from None


def _of_node(app: App, node: str, path: str) -> Pieces:
    start = control_pb2.CopyStart(namespace=app.namespace, node_id=node, path=path)
    report = yield from transfer.CopyCall(app, start).received()
    transfer.note_left_out(app, Report(left_out=list(report.left_out), left_out_count=report.left_out_count))


def _through_docker(app: App, mount: Sequence[str]) -> Pieces:
    """The engine itself reads the mount, in a container of an empty image that never starts. Nothing is pulled."""
    csv.writer(option := io.StringIO(), lineterminator="").writerow([*mount, "readonly"])
    with contextlib.ExitStack() as made:
        image = _run(app, (DOCKER, "import", "--message=cloudlessctl volume import", "-"), stdin=END).split()[-1]
        made.callback(ask_docker, app, "rmi", image)
        create = (DOCKER, "create", "--network=none", f"--mount={option.getvalue()}", image, "none")
        container = _run(app, create).split()[-1]
        made.callback(ask_docker, app, "rm", container)
        yield from _output(app, (DOCKER, "cp", f"{container}:/source", "-"))


def _run(app: App, command: Sequence[str], *, stdin: bytes = b"", timeout_s: float | None = None) -> str:
    with _started(command):
        done = subprocess.run(command, input=stdin, capture_output=True, env=app.environment, timeout=timeout_s)
    _check(command, done.returncode, done.stderr)
    return done.stdout.decode(errors="replace")


def _output(app: App, command: Sequence[str]) -> Pieces:
    """sudo asks for its password on the terminal. A program that is abandoned ends when its pipe closes."""
    with (
        _started(command),
        tempfile.TemporaryFile() as errors,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors, env=app.environment) as process,
    ):
        assert process.stdout is not None
        yield from iter(partial(process.stdout.read, CHUNK_BYTES), b"")
        process.wait()
        errors.seek(max(0, errors.seek(0, os.SEEK_END) - 4096))
        _check(command, process.returncode, errors.read())


@contextlib.contextmanager
def _started(command: Sequence[str]) -> Iterator[None]:
    try:
        yield
    except (OSError, subprocess.TimeoutExpired) as error:
        what = f"cannot run {command[0]}: {getattr(error, 'strerror', '') or 'it does not answer'}"
        raise FailedPrecondition(what, reason="ReaderFailed", remedy="check that it is installed") from None


def _check(command: Sequence[str], status: int, errors: bytes) -> None:
    if status:
        said = " ".join(errors.decode(errors="replace").split())[-500:]
        raise FailedPrecondition(
            f"`{' '.join(command[:2])}` exited with status {status}: {said}", reason="ReaderFailed"
        )
