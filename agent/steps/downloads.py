"""Puts the files and large outputs of earlier steps into a step's directory. It runs in the process of `transfers`.

Whoever can write to the bucket chooses the names of objects, and the agent may be root: no name leaves the directory,
and no link is followed.
"""

import contextlib
import dataclasses
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final, Protocol

import msgspec

from cloudless.agent.runtime.step_variables import INPUT, INPUT_FILES
from cloudless.errors import InvalidArgument, NotFound
from cloudless.host.files import write_atomic
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.payloads import large_inputs
from cloudless.workflow.engine.values import large

_AT_ONCE: Final = 4
_DIRECTORY: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC


class Objects(Protocol):
    def sizes(self, prefix: str) -> dict[str, int]: ...

    def download(self, name: str) -> Iterator[bytes]: ...


@dataclasses.dataclass(frozen=True, slots=True)
class StepInputs:
    """Describes what a step downloads. `text` and `files` are as in `GetStepInputResponse`. Only URLs below `run_url`
    are read."""

    directory: str
    run_url: str
    text: str
    files: Mapping[str, str]

    def name_of(self, url: str) -> str:
        """Returns an object's name below the run's URL, or raises InvalidArgument if it is outside."""
        if not url.startswith(self.run_url) or ".." in url.split("/"):
            raise _missing(f"{url[:200]} is not below {self.run_url}")
        return url.removeprefix(self.run_url)


def place(objects: Objects, inputs: StepInputs) -> None:
    """Downloads a step's files, and then writes its input file. Blocks. Idempotent. Raises InvalidArgument, OSError."""
    try:
        with ThreadPoolExecutor(_AT_ONCE) as pool:
            list(pool.map(lambda path: _place_files(objects, inputs, path), inputs.files))
        write_atomic(Path(inputs.directory, INPUT), _whole_input(objects, inputs).encode(), mode=0o444)
    except NotFound as error:
        raise _missing(error.message) from None


def _missing(what: str) -> InvalidArgument:
    return InvalidArgument(f"{what}; rerun from the step that made it", reason="InputMissing")


def _place_files(objects: Objects, inputs: StepInputs, path: str) -> None:
    """Downloads the files of one earlier step from the bucket into the step's input directory."""
    base = [INPUT_FILES, *_segments(path)]
    os.close(_made(inputs.directory, base))
    if not (url := inputs.files[path]):
        return
    prefix = inputs.name_of(url)
    if not (names := [name for name in objects.sizes(prefix) if not name.endswith("/")]):
        raise _missing(f"{url} is no longer in the bucket")
    for name in names:
        write(inputs.directory, [*base, *_segments(name.removeprefix(prefix))], objects.download(name))


def _segments(path: str) -> list[str]:
    """Splits a key at slashes; raises InvalidArgument for empty, dot or unprintable segments."""
    segments = path.split("/")
    if not path.isprintable() or not {"", ".", ".."}.isdisjoint(segments):
        raise InvalidArgument(f"{path[:200]!r} in the bucket cannot be the name of a file", reason="InvalidFiles")
    return segments


def _made(directory: str, segments: Sequence[str]) -> int:
    """Opens a directory, which it makes if needed."""
    parent = os.open(directory, _DIRECTORY)
    for name in segments:
        try:
            with contextlib.suppress(FileExistsError):
                os.mkdir(name, 0o755, dir_fd=parent)
            inner = os.open(name, _DIRECTORY, dir_fd=parent)
        finally:
            os.close(parent)
        parent = inner
    return parent


def write(directory: str, segments: Sequence[str], pieces: Iterable[bytes], *, mode: int = 0o644) -> None:
    """Writes the pieces to a new file below the directory, making parents and replacing any old one."""
    parent = _made(directory, segments[:-1])
    try:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(segments[-1], dir_fd=parent)
        with open(os.open(segments[-1], os.O_WRONLY | os.O_CREAT | os.O_EXCL, dir_fd=parent), "wb") as file:
            os.fchmod(file.fileno(), mode)
            file.writelines(pieces)
    finally:
        os.close(parent)


def _whole_input(objects: Objects, inputs: StepInputs) -> str:
    """Returns the step's input with each reference to a large value replaced by that value."""
    bytes_left = limits.LARGE_BYTES_MAX - len(inputs.text)

    def read(reference: large.Reference) -> str:
        """Downloads a referenced large value within the size limit, and returns its JSON text."""
        nonlocal bytes_left
        data = bytearray()
        for piece in objects.download(inputs.name_of(reference.url)):
            data += piece
            if (bytes_left := bytes_left - len(piece)) < 0:
                raise large_inputs.too_large()
        try:
            if reference.index is None:
                return bytes(msgspec.json.decode(data, type=msgspec.Raw)).decode()
            return bytes(msgspec.json.decode(data, type=list[msgspec.Raw])[reference.index]).decode()
        except msgspec.DecodeError, ValueError, IndexError, RecursionError:
            raise _missing(f"{reference.url} has been overwritten") from None

    return large.replaced(inputs.text, read)
