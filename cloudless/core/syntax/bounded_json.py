"""Reads and writes untrusted JSON in bounded memory, without holding the GIL for long."""

from __future__ import annotations

import json
import json.decoder
import json.scanner
from collections.abc import Callable
from typing import Any, Final

from cloudless.core import allowance

VALUES_MAX: Final = 500_000  # each value takes up to 100 bytes of memory, for as little as 3 bytes of text
# The C scanner cannot be interrupted, and reads this much in a few milliseconds.
_AT_ONCE_VALUES_MAX: Final = 30_000
_AT_ONCE_CHARS_MAX: Final = 256 * 2**10
CHARS_PER_UNIT: Final = 32

_Scan = Callable[[str, int], tuple[Any, int]]


class TooManyValues(ValueError):
    def __init__(self) -> None:
        super().__init__(f"it has more than {VALUES_MAX:,} values; split it into several requests")


def loads(text: str | bytes, *, object_pairs_hook: Callable[[list[tuple[str, Any]]], Any] | None = None) -> Any:
    """Parses JSON as `json.loads` does, with a limit on the number of values. Raises ValueError, RecursionError."""
    allowance.spend(len(text) // CHARS_PER_UNIT)
    if not isinstance(text, str):
        text = text.decode(json.detect_encoding(text), "surrogatepass")
    if len(text) <= _AT_ONCE_CHARS_MAX and (values := sum(map(text.count, ",[{"))) <= _AT_ONCE_VALUES_MAX:
        allowance.spend(2 * values)  # includes the caller's work for each value
        return json.loads(text, object_pairs_hook=object_pairs_hook)
    return _CountingDecoder(object_pairs_hook).decode(text)


def dumps(encoder: json.JSONEncoder, value: object) -> str:
    """Encodes a value as `encoder.encode` does, and charges the work to the current allowance."""
    text = "".join(encoder.iterencode(value)) if allowance.is_background() else encoder.encode(value)
    allowance.spend(len(text) // CHARS_PER_UNIT)
    return text


class _CountingDecoder(json.JSONDecoder):
    """Implements the standard library's pure-Python scanner, with its array and object parsers overridden."""

    def __init__(self, object_pairs_hook: Any) -> None:
        super().__init__(object_pairs_hook=object_pairs_hook)
        self._values = 0
        array, mapping = json.decoder.JSONArray, json.decoder.JSONObject  # type: ignore[attr-defined]
        self.parse_array = lambda at, scan: array(at, self._counting(scan))
        self.parse_object = lambda at, strict, scan, *rest: mapping(at, strict, self._counting(scan), *rest)
        self.scan_once = json.scanner.py_make_scanner(self)  # type: ignore[attr-defined]

    def _counting(self, scan: _Scan) -> _Scan:
        """Wraps a scanner so that it counts values, and raises TooManyValues at the limit."""

        def counted(text: str, position: int) -> tuple[Any, int]:
            """Scans one JSON value, and raises TooManyValues beyond the limit."""
            self._values += 1
            if self._values > VALUES_MAX:
                raise TooManyValues
            return scan(text, position)

        return counted
