"""Encodes a run's JSON values as canonical text, so that equal values have equal bytes on every coordinator."""

from __future__ import annotations

import json
from functools import lru_cache
from typing import Any, Final

from cloudless.core import allowance
from cloudless.core.syntax import bounded_json
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.limits import VALUE_BYTES_MAX, VALUE_DEPTH_MAX

NULL: Final = "null"
_ENCODER: Final = json.JSONEncoder(ensure_ascii=False, allow_nan=False, sort_keys=True, separators=(",", ":"))
_CACHED_FROM_CHARS: Final = 1024


def encode(value: Any) -> str:
    """Returns a value's canonical text. Raises ValueError or TypeError for what JSON cannot hold."""
    return bounded_json.dumps(_ENCODER, value)


def decode(text: str) -> Any:
    """Parses canonical text. Large values are shared between callers, so never change a result."""
    allowance.spend(len(text) // bounded_json.CHARS_PER_UNIT)
    return _decode_large(text) if len(text) >= _CACHED_FROM_CHARS else json.loads(text)


@lru_cache(8)
def _decode_large(text: str) -> object:
    """Parses JSON text with the standard library's parser."""
    return json.loads(text)


def size(text: str) -> int:
    """Returns the text's size in bytes of UTF-8."""
    return len(text) if text.isascii() else len(text.encode())


def canonical(text: str | bytes, what: str) -> str:
    """Returns the canonical form of external JSON text; empty text is null. Raises InvalidArgument, naming `what`."""
    if len(text) > 8 * VALUE_BYTES_MAX:  # room for indentation and escapes
        raise _too_large(what, len(text))
    text = text.removeprefix("\ufeff") if isinstance(text, str) else text
    try:
        value = bounded_json.loads(text) if text.strip() else None
    except bounded_json.TooManyValues:
        raise _too_large(what, len(text)) from None
    except RecursionError:
        raise _too_deep(what) from None
    except ValueError as error:
        raise InvalidArgument(f"{what} is not valid JSON: {error}", reason="InvalidJson") from None
    return checked(value, what)


def checked(value: Any, what: str) -> str:
    """Returns a value's canonical text. Raises InvalidArgument, naming `what`, if it is invalid or beyond a limit."""
    try:
        text = encode(value)
        length = size(text)
    except RecursionError:
        raise _too_deep(what) from None
    except (ValueError, TypeError) as error:  # NaN, a lone surrogate, keys of mixed types
        raise InvalidArgument(f"{what} cannot be stored as JSON: {error}", reason="InvalidJson") from None
    if length > VALUE_BYTES_MAX:
        raise _too_large(what, length)
    if text.count("[") + text.count("{") > VALUE_DEPTH_MAX and _depth(value) > VALUE_DEPTH_MAX:
        raise _too_deep(what)
    return text


def _depth(value: object) -> int:
    """Returns how deeply the value's containers are nested, 0 for a scalar, and charges the work."""
    depth, level = 0, [value]
    while level := [item for item in level if isinstance(item, dict | list | tuple)]:
        allowance.spend(len(level) // 4)
        depth += 1
        level = [child for item in level for child in (item.values() if isinstance(item, dict) else item)]
    return depth


def _too_large(what: str, length: int) -> InvalidArgument:
    return InvalidArgument(
        f"{what} has {length:,} bytes; the limit is {VALUE_BYTES_MAX // 1024} KiB",
        reason="ValueTooLarge",
        remedy="put large data into a bucket, and pass its key",
    )


def _too_deep(what: str) -> InvalidArgument:
    return InvalidArgument(f"{what} is nested more than {VALUE_DEPTH_MAX} levels deep", reason="ValueTooDeep")
