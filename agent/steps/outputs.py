"""Reads a step's output, files and logs. All functions block.

A program can put anything into its directory, and the agent may be root: nothing there is followed or opened unless it
is a regular file.
"""

import contextlib
import json
import os
import stat
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import BinaryIO, Final

from cloudless.agent.logs.files import read_base, rotated
from cloudless.agent.runtime.step_variables import FILES, OUTPUT
from cloudless.core.spec import WorkloadSpec
from cloudless.errors import InvalidArgument
from cloudless.observe.redaction import REDACTED
from cloudless.workflow import step_jobs
from cloudless.workflow.engine.values import json_values

FILES_MAX: Final = 1000
FILES_BYTES_MAX: Final = 64 * 2**30  # the limit for all files together; a sparse file can be far larger than the disk
DEPTH_MAX: Final = 32
LOG_BYTES_MAX: Final = 32 * 2**20  # the limit of one container's log in the bucket
_VALUES_MAX: Final = 1_000_000  # of a large output; each takes some hundred bytes of the agent's memory
_INVALID_FILES: Final = "InvalidFiles"
_NO_FOLLOW: Final = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY | os.O_CLOEXEC


def read_output(directory: Path, redact: Callable[[str], str], unmasked: Collection[str] = ()) -> str:
    """Returns the redacted output as canonical JSON; null if there is no file. Raises InvalidArgument (InvalidOutput,
    OutputTooLarge)."""
    try:
        with _regular(str(directory / OUTPUT), None, what="CLOUDLESS_OUTPUT", reason=step_jobs.INVALID_OUTPUT) as file:
            if (size := os.fstat(file.fileno()).st_size) > step_jobs.OUTPUT_FILE_BYTES_MAX:
                raise step_jobs.output_too_large(size)
            text = step_jobs.canonical_output(file.read(size))
    except FileNotFoundError:
        return json_values.NULL
    except OSError as error:
        raise InvalidArgument(
            f"cannot read CLOUDLESS_OUTPUT: {error.strerror}", reason=step_jobs.INVALID_OUTPUT
        ) from None
    return json_values.encode(_redacted(json_values.decode(text), redact, unmasked))


def read_large_output(
    directory: Path, redact: Callable[[str], str], unmasked: Collection[str] = ()
) -> tuple[bytes, int]:
    """Returns a redacted output for the bucket, and its length if it is a list. Raises as `read_output`, and
    OSError."""
    with _regular(str(directory / OUTPUT), None, what="CLOUDLESS_OUTPUT", reason=step_jobs.INVALID_OUTPUT) as file:
        if (size := os.fstat(file.fileno()).st_size) > step_jobs.STORED_OUTPUT_BYTES_MAX:
            raise step_jobs.output_too_large(size)
        data = file.read(size)
    if data.count(b"[") + data.count(b"{") + data.count(b",") > _VALUES_MAX:
        message = f"the output in CLOUDLESS_OUTPUT has more than {_VALUES_MAX:,} values; put it into CLOUDLESS_FILES"
        raise InvalidArgument(message, reason=step_jobs.OUTPUT_TOO_LARGE)
    try:
        value = _redacted(json.loads(data), redact, unmasked)
        data = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()
    except (ValueError, RecursionError) as error:
        message = f"the output in CLOUDLESS_OUTPUT is not valid JSON: {error}"
        raise InvalidArgument(message, reason=step_jobs.INVALID_OUTPUT) from None
    return data, len(value) if isinstance(value, list) else 0


def unmasked_fields(spec: WorkloadSpec) -> frozenset[str]:
    """Returns the output fields that the spec exempts from masking. A secret such as `north` or `2027` also occurs in
    names and ids, which a later step needs whole."""
    stated = (
        variable.value
        for container in spec.containers
        for variable in container.env
        if variable.name == step_jobs.UNMASKED_VARIABLE
    )
    return frozenset(name.strip() for value in stated for name in value.split(","))


def _redacted(value: object, redact: Callable[[str], str], unmasked: Collection[str] = ()) -> object:
    """Returns a JSON value with its secrets masked, except under the top-level keys in `unmasked`."""
    if isinstance(value, dict):
        kept = {key: item for key, item in value.items() if key in unmasked}
        return {redact(key): _redacted(item, redact) for key, item in value.items() if key not in kept} | kept
    if isinstance(value, list):
        return [_redacted(item, redact) for item in value]
    if type(value) in (int, float) and redact(str(value)) == REDACTED:  # whole numbers only: digits match by chance
        return REDACTED
    return redact(value) if isinstance(value, str) else value


def output_files(directory: Path) -> Iterator[tuple[str, BinaryIO]]:
    """Yields each file below CLOUDLESS_FILES with its relative path. A file stays open until the next is requested.
    Raises InvalidArgument (InvalidFiles)."""
    left, bytes_left = FILES_MAX, FILES_BYTES_MAX

    def walk(name: str, parent: int | None, path: tuple[str, ...]) -> Iterator[tuple[str, BinaryIO]]:
        nonlocal left, bytes_left
        if len(path) > DEPTH_MAX:
            raise InvalidArgument(f"CLOUDLESS_FILES is more than {DEPTH_MAX} levels deep", reason=_INVALID_FILES)
        opened = os.open(name, _NO_FOLLOW | os.O_DIRECTORY, dir_fd=parent)
        try:
            with os.scandir(opened) as entries:
                for entry in entries:
                    inner, left = (*path, entry.name), left - 1
                    what = f"{'/'.join(inner)[:200]!r} in CLOUDLESS_FILES"
                    if left < 0:
                        message = f"CLOUDLESS_FILES has more than {FILES_MAX} entries; pack them into an archive"
                        raise InvalidArgument(message, reason=_INVALID_FILES)
                    if not entry.name.isprintable():
                        raise InvalidArgument(f"the name {what} is not printable UTF-8", reason=_INVALID_FILES)
                    if entry.is_dir(follow_symlinks=False):
                        yield from walk(entry.name, opened, inner)
                        continue
                    with _regular(entry.name, opened, what=what, reason=_INVALID_FILES) as file:
                        if (bytes_left := bytes_left - os.fstat(file.fileno()).st_size) < 0:
                            message = "CLOUDLESS_FILES has more than 64 GiB; write to the bucket with `job.bucket`"
                            raise InvalidArgument(message, reason=_INVALID_FILES)
                        yield "/".join(inner), file
        finally:
            os.close(opened)

    try:
        if os.path.lexists(directory / FILES):
            yield from walk(str(directory / FILES), None, ())
    except OSError as error:
        raise InvalidArgument(f"cannot read CLOUDLESS_FILES: {error.strerror}", reason=_INVALID_FILES) from None


@contextlib.contextmanager
def _regular(name: str, parent: int | None, *, what: str, reason: str) -> Iterator[BinaryIO]:
    """Opens a file and yields it, or raises InvalidArgument if it is a link or not regular."""

    def check(found: os.stat_result) -> None:
        """Raises InvalidArgument unless the status is that of a regular file with a single link."""
        # A hard link could be to a file that the program cannot read.
        if not stat.S_ISREG(found.st_mode) or found.st_nlink > 1:
            raise InvalidArgument(f"{what} is a link or not a regular file", reason=reason)

    check(os.stat(name, dir_fd=parent, follow_symlinks=False))  # opening a device can have an effect
    with open(os.open(name, _NO_FOLLOW, dir_fd=parent), "rb") as file:
        check(os.fstat(file.fileno()))
        yield file


def read_log(path: Path, bytes_max: int) -> tuple[bytes, int]:
    """Returns the end of a log, and how many bytes came before it."""
    data, omitted = b"", 0
    for part in (path, rotated(path)):
        with contextlib.suppress(FileNotFoundError), part.open("rb") as file:
            size = file.seek(0, os.SEEK_END)
            start = file.seek(max(0, size - (bytes_max - len(data))))
            data, omitted = file.read(size - start) + data, (read_base(part) or 0) + start
            if start:
                break
    return data, omitted


def tail_of(data: bytes, bytes_max: int) -> bytes:
    """Returns the last whole lines that fit, or the end of a longer line."""
    if len(data) <= bytes_max:
        return data
    return data[-bytes_max - 1 :].partition(b"\n")[2] or data[-bytes_max:]
