"""The inputs of a batch, and the names under which their results are stored."""

from __future__ import annotations

import codecs
import hashlib
import os
import re
import stat
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from cloudless.errors import InvalidArgument
from cloudless.workflow import batches

ITEMS_MAX: Final = 1_000_000
LIST_BYTES_MAX: Final = 256 * 2**20
_NAME_BYTES_MAX: Final = 200
# What some file system refuses or drops, and what would hide a directory or look like a flag.
_UNSAFE: Final = re.compile(r'[\x00-\x1f\x7f/\\:*?"<>|%~]|^[.-]|[. ]\Z')
_BOMS: Final = ((codecs.BOM_UTF8, "utf-8-sig"), (codecs.BOM_UTF16_LE, "utf-16"), (codecs.BOM_UTF16_BE, "utf-16"))


class BucketObject(NamedTuple):
    bucket: str
    key: str
    version: str  # changes with its content


class Block(NamedTuple):
    """A part of a local file, which an item reads on its standard input after `header`."""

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


Given: TypeAlias = str | Path | BucketObject
"""What a caller passes for one item."""


def _refused(message: str, remedy: str = "") -> InvalidArgument:
    return InvalidArgument(message, reason="BadInput", remedy=remedy)


def lines_of(data: bytes, *, null: bool = False) -> list[str]:
    """Without empty lines. Raises InvalidArgument."""
    if len(data) > LIST_BYTES_MAX:
        raise _refused(f"the list of inputs has more than {LIST_BYTES_MAX // 2**20} MiB", "split it")
    try:
        text = data.decode(next((codec for bom, codec in _BOMS if data.startswith(bom)), "utf-8"))
    except UnicodeDecodeError as error:
        line = data[: error.start].count(b"\0" if null else b"\n") + 1
        raise _refused(f"line {line} of the inputs is not UTF-8", "convert them, such as with iconv") from None
    if null:
        return [each for each in text.split("\0") if each]
    if "\0" in text:
        raise _refused("the inputs contain NUL characters", "use --null for those of find -print0; convert UTF-16")
    return [each for each in re.split(r"\r\n|\r|\n", text.replace("\n\ufeff", "\n")) if each.strip()]


def relative_path(path: str | Path) -> str:
    """Where a local file lies for an item: as it was named, but never outside the item's directory."""
    absolute, here = Path(os.path.abspath(path)), Path.cwd()
    if absolute.is_relative_to(here):
        return absolute.relative_to(here).as_posix()
    parts = absolute.parts[1:] if os.path.isabs(path) else Path(os.path.normpath(path)).parts
    return "/".join(part for part in parts if part != "..")


def _name_of_text(text: str) -> str:
    name = _UNSAFE.sub(lambda found: f"%{ord(found[0]):02X}", text) or "%"
    if len(encoded := name.encode()) <= _NAME_BYTES_MAX:
        return name
    return f"{encoded[: _NAME_BYTES_MAX - 13].decode(errors='ignore')}~{hashlib.sha256(encoded).hexdigest()[:12]}"


def _check_file(path: Path) -> None:
    try:
        mode = path.stat().st_mode
    except (OSError, ValueError) as error:
        is_pattern = any(each in str(path) for each in "*?[")
        remedy = "no file matches that pattern" if is_pattern else "plain text goes on stdin, without --files"
        raise _refused(f"cannot read {path}: {getattr(error, 'strerror', error)}", remedy) from None
    if not stat.S_ISREG(mode):
        raise _refused(f"{path} is not a regular file", f"name the files in it, as in {path}/*" * stat.S_ISDIR(mode))


def inputs_of(given: Iterable[Given]) -> list[Input]:
    """A `Path` is a file, and a `str` plain text. A file that is named twice counts once. Raises InvalidArgument."""
    found: list[Input] = []
    taken: dict[str, int] = {}
    files: set[str] = set()
    for each in given:
        text = each if isinstance(each, str) else each.key if isinstance(each, BucketObject) else relative_path(each)
        try:
            is_valid = len(text.encode()) <= batches.TEXT_BYTES_MAX and "\0" not in text
        except UnicodeEncodeError:
            raise _refused(f"the name {text[:200]!a} is not UTF-8", "rename it") from None
        if not is_valid:
            raise _refused(f"input {len(found) + 1} has a NUL or over {batches.TEXT_BYTES_MAX:,} bytes", "pass a file")
        if isinstance(each, Path):
            _check_file(each)
            if (absolute := os.path.abspath(each)) in files:
                continue
            files.add(absolute)
        elif isinstance(each, BucketObject) and not {"", ".", ".."}.isdisjoint(text.split("/")):
            raise _refused(f"the key {text[:200]!r} is not a relative path", "choose a prefix without it")
        if len(found) >= ITEMS_MAX:
            raise _refused(f"a batch has at most {ITEMS_MAX:,} inputs", "split it")
        name = _name_of_text(text) if isinstance(each, str) else text
        count = taken[name.casefold()] = taken.get(name.casefold(), 0) + 1
        name += f"~{count}" * (count > 1)
        if not isinstance(each, str) and text.startswith("-"):
            text = f"./{text}"  # or the command would take it for a flag
        path, stored = each if isinstance(each, Path) else None, each if isinstance(each, BucketObject) else None
        found.append(Input(text, name, len(found) + 1, path, stored))
    return found
