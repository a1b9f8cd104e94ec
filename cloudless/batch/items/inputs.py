"""Builds the inputs of a batch, and the names under which their results are stored."""

from __future__ import annotations

import hashlib
import json
import os
import re
import stat
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from cloudless.batch.core import batches
from cloudless.core.syntax import saved_text
from cloudless.errors import InvalidArgument

ITEMS_MAX: Final = 1_000_000
LIST_BYTES_MAX: Final = 256 * 2**20
VALUES_MAX: Final = 10_000  # of one item, like VALUES_BYTES_MAX
VALUES_BYTES_MAX: Final = 64 * 2**10
_NAME_BYTES_MAX: Final = 200
_SHOWN_CHARS_MAX: Final = 200
# What some file system refuses or drops, and what would hide a directory or look like a flag.
_UNSAFE: Final = re.compile(r'[\x00-\x1f\x7f/\\:*?"<>|%~]|^[.-]|[. ]\Z')


class BucketObject(NamedTuple):
    bucket: str
    key: str
    version: str  # changes with its content


class Block(NamedTuple):
    """Describes a part of a local file, which an item reads on its standard input after `header`."""

    path: Path
    offset: int
    size: int
    header: bytes = b""


class Input(NamedTuple):
    text: str  # what {} stands for; with `rows` or `block`, what the user is shown
    name: str  # of its directory among the results; unique, whatever the case of its letters
    number: int
    path: Path | None = None
    stored: BucketObject | None = None
    rows: tuple[tuple[str, ...], ...] = ()  # as in `invocation.Rows`; a value that names a local file brings it along
    block: Block | None = None


class Values(NamedTuple):
    """Holds the values of an item whose command has a form, as in `invocation.Rows`."""

    rows: tuple[tuple[str, ...], ...]


class SlashedPath(type(Path())):  # type: ignore[misc]
    """A directory that was named with a final slash, which `{}` keeps, as in a loop over `*/`."""


Given: TypeAlias = str | Path | BucketObject | Values | Block
"""What a caller passes for one item."""


def _refused(message: str, remedy: str = "") -> InvalidArgument:
    return InvalidArgument(message, reason="BadInput", remedy=remedy)


def lines_of(data: bytes, *, null: bool = False) -> list[str]:
    """Splits a list of inputs into lines, without the blank ones at its end. A carriage return alone ends a line only
    in a list without line feeds. Raises InvalidArgument."""
    if len(data) > LIST_BYTES_MAX:
        raise _refused(f"the list of inputs has more than {LIST_BYTES_MAX // 2**20} MiB", "split it")
    if (count := data.count(b"\0" if null else b"\n" if b"\n" in data else b"\r")) > ITEMS_MAX + 1:  # with a header
        what = f"the list has {count:,} lines, and a batch has at most {ITEMS_MAX:,} inputs"
        raise _refused(what, "split it, or give items blocks of it with --pipe")
    try:
        text = saved_text.decode(data)
    except UnicodeDecodeError as error:
        line = data[: error.start].count(b"\0" if null else b"\n") + 1
        raise _refused(f"line {line} of the inputs is not UTF-8", "convert them, such as with iconv") from None
    if "\0" in text and not null:
        raise _refused("the inputs contain NUL characters", "use --null for those of find -print0; convert UTF-16")
    if null:
        lines = text.split("\0")
    else:
        lines = re.split(r"\r{0,2}\n" if "\n" in text else "\r", text.replace("\n\ufeff", "\n"))
    while lines and not (lines[-1] if null else lines[-1].strip()):
        lines.pop()
    return lines


def relative_path(path: str | Path) -> str:
    """Returns the path at which an item sees a local file: as it was named, but inside the item's directory."""
    absolute, here = Path(os.path.abspath(path)), Path.cwd()
    if absolute.is_relative_to(here):
        return absolute.relative_to(here).as_posix()
    parts = absolute.parts[1:] if os.path.isabs(path) else Path(os.path.normpath(path)).parts
    return "/".join(part for part in parts if part != "..")


def _escaped(text: str) -> str:
    """Percent-encodes the characters that are unsafe in a directory name."""
    return _UNSAFE.sub(lambda found: f"%{ord(found[0]):02X}", text) or "%"


def _shortened(name: str) -> str:
    """Returns the name, cut and given a hash suffix if it exceeds the length limit."""
    if len(encoded := name.encode()) <= _NAME_BYTES_MAX:
        return name
    return f"{encoded[: _NAME_BYTES_MAX - 13].decode(errors='ignore')}~{hashlib.sha256(encoded).hexdigest()[:12]}"


def check_file(path: Path) -> None:
    """Raises InvalidArgument unless it is a regular file or a directory."""
    try:
        mode = path.stat().st_mode
    except (OSError, ValueError) as error:
        is_pattern = any(character in str(path) for character in "*?[")
        remedy = "no file matches that pattern" if is_pattern else "plain text goes on stdin, without --files"
        raise _refused(f"cannot read {path}: {getattr(error, 'strerror', error)}", remedy) from None
    if not (stat.S_ISREG(mode) or stat.S_ISDIR(mode)):
        raise _refused(f"{path} is neither a regular file nor a directory")


def _check_text(text: str, number: int) -> None:
    """Raises InvalidArgument if an input is not UTF-8, contains a NUL or is too long."""
    try:
        is_valid = len(text.encode()) <= batches.TEXT_BYTES_MAX and "\0" not in text
    except UnicodeEncodeError:
        raise _refused(f"the name {text[:200]!a} is not UTF-8", "rename it") from None
    if not is_valid:
        raise _refused(f"input {number} has a NUL or over {batches.TEXT_BYTES_MAX:,} bytes", "pass a file")


def size_of(values: Iterable[str]) -> int:
    """Returns the bytes that the values take in a run's input, which count towards VALUES_BYTES_MAX."""
    return sum(len(json.dumps(value)) + 3 for value in values)


def _input_from_values(given: Values, number: int) -> Input:
    """Builds one input from several values, refusing invalid ones and too many or too large ones."""
    values = [value for row in given.rows for value in row]
    for value in values:
        _check_text(value, number)
    if len(values) > VALUES_MAX or size_of(values) > VALUES_BYTES_MAX:
        what = f"item {number} has over {VALUES_MAX:,} values or {VALUES_BYTES_MAX // 2**10} KiB of them"
        raise _refused(what, "give an item fewer with -N, or let -X choose")
    text = " ".join(values)
    text = text if len(text) <= _SHOWN_CHARS_MAX else f"{text[:_SHOWN_CHARS_MAX]}..."
    name = _shortened(",".join(_escaped(value).replace(",", "%2C") for value in values))
    return Input(text, name or "%", number, rows=given.rows)


def block_name(number: int) -> str:
    return f"block-{number:07}"


def _input_of(given: Given, number: int) -> Input:
    """Validates a string, path, object, block or set of values, and returns it as a named input."""
    if isinstance(given, Values):
        return _input_from_values(given, number)
    if isinstance(given, Block):
        return Input(f"block {number}", block_name(number), number, block=given)
    text = given if isinstance(given, str) else given.key if isinstance(given, BucketObject) else relative_path(given)
    _check_text(text, number)
    if isinstance(given, str):
        return Input(text, _shortened(_escaped(text)), number)
    shown = f"./{text}" if text.startswith("-") else text  # or the command would take it for a flag
    if isinstance(given, Path):
        check_file(given)
        if given.is_dir():
            slash = "/" if isinstance(given, SlashedPath) else ""
            return Input(shown + slash, _shortened(_escaped(text)), number, path=Path(given))
        return Input(shown, text, number, path=given)
    if not {"", ".", ".."}.isdisjoint(text.split("/")):
        raise _refused(f"the key {text[:200]!r} is not a relative path", "choose a prefix without it")
    return Input(shown, text, number, stored=given)


def inputs_of(given: Iterable[Given]) -> list[Input]:
    """Converts what a caller gave into numbered inputs with unique names. A `Path` is a file or a directory, and a
    `str` plain text. A file that is named twice counts once. Raises InvalidArgument."""
    found: list[Input] = []
    taken: dict[str, int] = {}
    files: set[str] = set()
    for value in given:
        item = _input_of(value, len(found) + 1)
        if item.path is not None:
            if (absolute := os.path.abspath(item.path)) in files:
                continue
            files.add(absolute)
        if len(found) >= ITEMS_MAX:
            raise _refused(f"a batch has at most {ITEMS_MAX:,} inputs", "split it")
        count = taken[item.name.casefold()] = taken.get(item.name.casefold(), 0) + 1
        found.append(item._replace(name=f"{item.name}~{count}") if count > 1 else item)
    parents = {item.name.partition("/")[0] for item in found if "/" in item.name}  # no result may lie in another
    return [item._replace(name=f"{item.name}%2F") if item.path and item.name in parents else item for item in found]
