"""Reads the source of an import as a tar stream: a directory, an archive, a Docker volume, or a path on a node."""

import os
import shutil
import stat
import sys
from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from cloudless.api.v1 import control_pb2
from cloudless.archive.packing import Packer
from cloudless.archive.report import Report
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.commands.cp import by_path, transfer
from cloudless.ctl.commands.image.source import decompressed
from cloudless.ctl.commands.volume.readers import DOCKER, SUDO, Docker, output
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.host import portable
from cloudless.host.files import opened

UNREADABLE: Final = "SourceUnreadable"  # the reason of an error that DOCKER or SUDO may overcome
_GNU_TAR: Final = ("--xattrs", "--xattrs-include=*", "--sparse")

Pieces = Generator[bytes]


@dataclass(frozen=True)
class Source:
    """Describes a source. `pieces` yields its tar stream or raises CloudlessError; except for stdin, it is
    repeatable."""

    name: str  # for messages
    pieces: Callable[[], Pieces]
    strip: int = 0  # leading parts of the names that are dropped
    size_bytes: int = 0  # of the content; 0: not known
    node: str = ""  # where it is
    is_repeatable: bool = True


def named(app: App, text: str, *, read_with: str, strip: int) -> Source:
    """Returns the source that a SOURCE argument names. Raises CloudlessError."""
    node, _, path = text.removeprefix("node/").partition(":")
    if text.startswith("docker:") or (text.startswith("node/") and path) or os.path.isdir(text) or read_with:
        if strip:
            raise usage("--strip-components applies only to an archive")
        if text.startswith("docker:"):
            return docker_volume(Docker(app, read_with), text.removeprefix("docker:"))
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
    """Returns the source for a directory's contents, or for one file.

    If the user cannot read all of it, it is read with `read_with`, or with what the user agrees to on a terminal.
    Raises FailedPrecondition (UNREADABLE) otherwise.
    """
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
        return Source(str(path), partial(Docker(app).archive, mount), strip=1)
    where = ("-h", "-C", str(path.parent), "--", path.name) if is_file else ("-C", str(whole), ".")
    tar = ("tar", "-cf", "-", "--format=pax", "--numeric-owner", *(_GNU_TAR if sys.platform == "linux" else ()), *where)
    return Source(str(path), partial(output, app, (SUDO, *tar)))


def docker_volume(docker: Docker, name: str) -> Source:
    """Returns an import source that archives the Docker volume; raises NotFound if it does not exist."""
    if name not in docker.run("volume", "ls", "--quiet"):  # mounting it would create it
        raise NotFound(f"Docker has no volume {name!r:.80}", reason="PathNotFound", remedy="see `docker volume ls`")
    mount = ("type=volume", f"source={name}", "target=/source", "volume-nocopy")
    return Source(f"docker:{name}", partial(docker.archive, mount), strip=1)


def ask(question: str, answers: Sequence[str]) -> str:
    """Asks on the terminal and returns one of `answers`, by default the first. Returns "" without a terminal."""
    while sys.stdin is not None and sys.stdin.isatty() and sys.stderr.isatty():
        sys.stderr.write(f"{question} [{'/'.join([answers[0].upper(), *answers[1:]])}] ")
        sys.stderr.flush()
        if not (line := sys.stdin.readline()):
            break
        if answer := next((choice for choice in answers if choice.startswith(line.strip().lower())), ""):
            return answer
    return ""


def _agreed_reader(app: App, unreadable: str) -> str:
    """Asks whether to read the path with docker or sudo, and returns the choice, or an empty string for no."""
    found = [tool for tool in (DOCKER, SUDO) if shutil.which(tool, path=app.environment.get("PATH"))]
    answer = found and ask(f"You cannot read {unreadable!r}. Read it with {' or '.join(found)}?", [*found, "no"])
    return answer if answer and answer != "no" else ""


def _unreadable(path: Path, error: OSError) -> FailedPrecondition:
    """Returns the error for an unreadable path, suggesting `--read-with` if permission is denied."""
    what = f"cannot read {os.path.join(path, error.filename) if error.filename else path}: {error.strerror}"
    if isinstance(error, PermissionError):
        remedy = "add --read-with docker, or --read-with sudo, to read it with that command"
        return FailedPrecondition(what, reason=UNREADABLE, remedy=remedy)
    return FailedPrecondition(what, reason="CannotRead", remedy="stop the programs that write there, and try again")


def _size(path: Path) -> int:
    """Returns the size of all files at a path. Raises OSError, with an absolute path, for the first unreadable one."""
    total, waiting = 0, [os.path.realpath(path)]
    while waiting:
        status = os.lstat(entry := waiting.pop())
        if stat.S_ISDIR(status.st_mode):
            waiting += [os.path.join(entry, name) for name in os.listdir(entry)]
        elif stat.S_ISREG(status.st_mode):
            os.close(os.open(entry, os.O_RDONLY))
            total += min(status.st_size, status.st_blocks * 512) if portable.POSIX else status.st_size
    return total


def _packed(app: App, path: Path) -> Pieces:
    """Yields a tar stream of a local path, with its owners."""
    packer = Packer(owners=True, exact=sys.platform == "linux", strict=True)
    try:
        if portable.POSIX:
            with opened(path) as descriptor:
                yield from packer.stream(descriptor, path.name, contents=True)
        else:
            yield from by_path.packed(str(path), path.name, packer.report, contents=True)
    except OSError as error:
        raise _unreadable(path, error) from None
    transfer.note_left_out(app, packer.report)


def _archive(text: str, name: str) -> Pieces:
    """Yields the decompressed contents of an archive file, or of stdin."""
    try:
        with open(0 if text == transfer.STREAM else text, "rb", closefd=text != transfer.STREAM) as file:
            yield from decompressed(name, file)
    except FileNotFoundError:
        remedy = "check the path; a Docker volume is written docker:NAME, and a path on a node node/NODE:PATH"
        raise NotFound(f"{name} does not exist on this machine", reason="PathNotFound", remedy=remedy) from None
    except OSError as error:
        is_denied = isinstance(error, PermissionError)
        remedy = "if it is a directory, add --read-with docker or --read-with sudo" if is_denied else ""
        raise InvalidArgument(
            f"cannot read {name}: {error.strerror or error}", reason="BadPath", remedy=remedy
        ) from None


def _of_node(app: App, node: str, path: str) -> Pieces:
    """Yields a tar stream of a path on a node."""
    start = control_pb2.CopyStart(namespace=app.namespace, node_id=node, path=path)
    report = yield from transfer.CopyCall(app, start).received()
    transfer.note_left_out(app, Report(left_out=list(report.left_out), left_out_count=report.left_out_count))
