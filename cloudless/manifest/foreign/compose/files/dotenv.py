"""Parses .env files, `env_file` and `label_file`. It follows compose-go's `dotenv`, and Docker's format for `raw`."""

from __future__ import annotations

import codecs
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from cloudless.manifest.foreign.compose.files.variables import InterpolationError, Lookup, interpolate
from cloudless.yamlfile.loader import EXPANDED_BYTES_MAX

ENTRIES_MAX: Final = 10_000

_SPACE: Final = "\t\v\f\r \x85\xa0"
_BLANK: Final = re.compile(r"(?:\s+|#[^\n]*)*+")
_KEY: Final = re.compile(rf"(?:export[{_SPACE}]++)?([\w.\-\[\]{_SPACE}]*+)(?:([=:])[{_SPACE}]*|\n|\Z)")
_QUOTED: Final = {quote: re.compile(rf"{quote}((?:[^{quote}\\]|\\.)*+){quote}", re.DOTALL) for quote in "'\""}
_ESCAPE: Final = re.compile(r"\\(0[0-7]{3}|.)", re.DOTALL)
_ESCAPED: Final = dict(zip('abfnrtv"\\', '\a\b\f\n\r\t\v"\\', strict=True)) | {"$": "$$"}
_QUOTING: Final = str.maketrans({"\\": "\\\\", '"': '\\"', "$": "\\$", "\n": "\\n", "\r": "\\r"})


class DotenvError(Exception):
    """Reports a malformed env file. The message never quotes the file, which may hold secrets."""

    def __init__(self, line: int, message: str, remedy: str) -> None:
        super().__init__(message)
        self.line, self.message, self.remedy = line, message, remedy


def parse_dotenv(
    data: bytes, lookup: Lookup, *, raw: bool = False, unset: Callable[[str], None] = lambda _: None
) -> dict[str, tuple[str, int]]:
    """Returns each variable's value and line. A reference is looked up with `lookup` first, then among the earlier
    lines. A name without a value takes it from `lookup`, if that has one. Raises DotenvError."""
    found: dict[str, tuple[str, int]] = {}

    def known(name: str) -> str | None:
        """Returns a variable's value from the environment, or else from the file's earlier lines."""
        value = lookup(name)
        return found[name][0] if value is None and name in found else value

    length = 0
    for count, (line, name, text, is_template) in enumerate((_raw if raw else _entries)(_decoded(data))):
        try:
            value = lookup(name) if text is None else interpolate(text, known, unset) if is_template else text
        except InterpolationError as error:
            raise DotenvError(line, error.message, error.remedy) from None
        length += len(value or "")
        if count >= ENTRIES_MAX or length > EXPANDED_BYTES_MAX:
            limit = f"{ENTRIES_MAX} variables or {EXPANDED_BYTES_MAX // 2**20} MiB of values"
            raise DotenvError(line, f"the file has more than {limit}", "remove some")
        if value is not None:
            found[name] = value, line
    return found


def dotenv(variables: Mapping[str, str]) -> bytes:
    """Returns a file from which `parse_dotenv` reads these variables."""
    return "".join(f'{key}="{value.translate(_QUOTING)}"\n' for key, value in sorted(variables.items())).encode()


def _decoded(data: bytes) -> str:
    """Decodes UTF-8 without its BOM, and raises DotenvError for other bytes or CR-only line endings."""
    if b"\r" in data.rstrip() and b"\n" not in data.rstrip():  # it would be read as one line
        raise DotenvError(1, "its lines end with a carriage return alone", "save it with LF or CRLF line endings")
    try:
        return data.removeprefix(codecs.BOM_UTF8).decode()
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise DotenvError(line, "the file is not UTF-8 text", "save it as UTF-8") from None


def _entries(text: str) -> Iterator[tuple[int, str, str | None, bool]]:
    """Yields the line, name and text of each entry, and whether the text may have variables."""
    line, counted, position = 1, 0, 0
    while (blank := _BLANK.match(text, position)) and blank.end() < len(text):
        line, counted = line + text.count("\n", counted, blank.end()), blank.end()
        key = _KEY.match(text, blank.end())
        if key is None or " " in (name := key[1].rstrip()):
            raise DotenvError(line, "this is not NAME=VALUE", "use letters, digits, _, . and - in a name, or add a #")
        position = key.end()
        quote = text[position : position + 1]
        if not key[2]:
            yield line, name, None, False
        elif quote in _QUOTED:
            quoted = _QUOTED[quote].match(text, position)
            if quoted is None:
                raise DotenvError(line, f"the value has no closing {quote}", "add it")
            position = quoted.end()
            yield (
                line,
                name,
                _ESCAPE.sub(_unescape_double_quoted if quote == '"' else _unescape_single_quoted, quoted[1]),
                quote == '"',
            )
        else:
            end = text.find("\n", position)
            start, position = position, len(text) if end < 0 else end
            yield line, name, text[start:position].partition(" #")[0].rstrip(), True


def _unescape_single_quoted(found: re.Match[str]) -> str:
    return "'" if found[1] == "'" else found[0]


def _unescape_double_quoted(found: re.Match[str]) -> str:
    return chr(int(found[1], 8)) if len(found[1]) > 1 else _ESCAPED.get(found[1], found[0])


def _raw(text: str) -> Iterator[tuple[int, str, str | None, bool]]:
    """Yields the entries of a file in Docker's raw format, which has no quotes or variables."""
    for line, written in enumerate(text.split("\n"), 1):
        name, separator, value = written.removesuffix("\r").lstrip().partition("=")
        if name.startswith("#") or not (name or separator):
            continue
        if not name or " " in name or "\t" in name:
            raise DotenvError(line, "this is not NAME=VALUE", "write a name without spaces, or add a #")
        yield line, name, value if separator else None, False
