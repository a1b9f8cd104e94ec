"""Parses `key=value` pairs and quantities, and reads named files. Every error is an InvalidArgument (exit status 2)."""

import os
import re
import sys
from collections.abc import Callable, Iterable
from typing import Final

from cloudless.core.syntax import quantity
from cloudless.errors import InvalidArgument

_SKEW_MS_MAX: Final = 5 * 60_000  # a time may come from the clock of another machine


def usage(message: str, remedy: str = "") -> InvalidArgument:
    """Returns an InvalidArgument with the reason Usage, without raising it."""
    return InvalidArgument(message, reason="Usage", remedy=remedy)


def duration_ms(text: str, what: str) -> int:
    """Parses a duration such as `30s`, `1m30s` or `250ms`."""
    try:
        return quantity.parse_duration(text)
    except quantity.QuantityError as error:
        raise usage(f"{what}: {error}", "write a duration such as 30s, 1m30s or 250ms") from None


def time_ms(text: str, what: str, *, now_ms: int) -> int:
    """Parses a time, or a duration before now. A time without a zone is local. Returns 0 only if `text` is empty."""
    from datetime import datetime

    try:
        return max(1, now_ms - quantity.parse_age(text)) if text else 0
    except quantity.QuantityError:
        pass
    from cloudless.ctl import spoken_times

    try:
        now = datetime.fromtimestamp(now_ms / 1000)  # noqa: DTZ006 - a fixed offset would be wrong for another day
        moment = spoken_times.parse(text, now) or datetime.fromisoformat(text.strip())
        return max(1, int(moment.timestamp() * 1000))
    except ValueError, OverflowError, OSError:
        remedy = "write a duration such as 42m, a time such as 'yesterday 18:00', or 2026-01-31T18:00:00Z"
        raise usage(f"{what}: {text[:80]!r} is not a time", remedy) from None


def past_ms(text: str, what: str, *, now_ms: int) -> int:
    """Parses a time as `time_ms` does, but refuses one in the future."""
    if (at_ms := time_ms(text, what, now_ms=now_ms)) > now_ms + _SKEW_MS_MAX:
        raise usage(f"{what}: {text} is in the future", "a time without a zone is local; add Z for UTC")
    return at_ms


def ago_ms(text: str, what: str, *, now_ms: int) -> int:
    """Parses a time as `past_ms` does, and returns how long ago it is; 0 only if `text` is empty."""
    return max(1, now_ms - past_ms(text, what, now_ms=now_ms)) if text else 0


def positive_duration_ms(text: str, what: str) -> int:
    """Parses a duration above 0, or returns 0 if the flag is not given, which selects a request field's default."""
    value_ms = duration_ms(text, what) if text else 0
    if text and not value_ms:
        raise usage(f"{what} must be more than 0", "write a longer duration, or leave it out for the default")
    return value_ms


def positive(parse: Callable[[str], int], text: str, what: str) -> int:
    """Parses a quantity that must be above 0, or returns 0 if `text` is empty."""
    try:
        value = parse(text) if text else 0
    except ValueError as error:
        raise usage(f"{what}: {error}") from None
    if text and value <= 0:
        raise usage(f"{what} must be more than 0")
    return value


def read_input(name: str, bytes_max: int = -1, remedy: str = "check the path") -> bytes:
    """Returns the first `bytes_max` bytes of a file, or of stdin for `-`."""
    try:
        if name == "-":
            return sys.stdin.buffer.read(bytes_max)
        with open(os.path.expanduser(name), "rb") as file:
            return file.read(bytes_max)
    except OSError as error:
        raise usage(f"cannot read {'stdin' if name == '-' else name}: {error.strerror}", remedy) from None


def pairs(texts: Iterable[str], what: str) -> dict[str, str]:
    """Parses `a=b` pairs, such as labels; one text may hold several, joined by commas. See also `variables`."""
    found: dict[str, str] = {}
    for text in texts:
        for part in text.split(","):
            key, equals, value = part.partition("=")
            if not equals or not key:
                raise usage(f"{what}: {part!r} is not of the form key=value", "join several by commas, as in a=b,c=d")
            found[key.strip()] = value.strip()
    return found


def variables(texts: Iterable[str], what: str, note: Callable[[str], None]) -> dict[str, str]:
    r"""Parses `NAME=VALUE`, where the value may have commas. `A=1,B=2` sets two variables, and `A=1\,B=2` one."""
    found: dict[str, str] = {}
    for text in texts:
        name, equals, value = text.partition("=")
        if not equals or not name.strip():
            raise usage(f"{what}: {text!r} is not of the form NAME=VALUE", 'to pass yours on, write NAME="$NAME"')
        if not _is_several(text):
            value = value.replace("\\,", ",") if _is_several(text.replace("\\,", ",")) else value
            found[name.strip()] = value if name == name.rstrip() else value.strip()
            continue
        found |= (several := pairs([text], what))
        note(f"warning: one {what} sets {', '.join(several)}; repeat the flag, or write \\, for a comma in a value")
    return found


def _is_several(text: str) -> bool:
    """Returns whether the text sets several variables, as in `A=1,B=2`.

    A list of settings, as in `OPTS=crf=20,preset=slow`, is one value unless it goes on with names in capitals.
    """
    parts = [re.fullmatch(r"\s*([A-Za-z_]\w*)\s*=(.*)", part, re.DOTALL) for part in text.split(",")]
    settings = [(part[1], part[2]) for part in parts if part]
    if len(parts) < 2 or len(settings) < len(parts) or "\\," in text:
        return False
    return "=" not in settings[0][1] or all(name.isupper() for name, _ in settings[1:])


def label_changes(texts: Iterable[str]) -> tuple[dict[str, str], list[str]]:
    """Returns the labels that `KEY=VALUE` sets, and the keys that `KEY-` removes."""
    changed: dict[str, str] = {}
    removed: list[str] = []
    for text in texts:
        key, equals, value = text.partition("=")
        if equals:
            changed[key] = value
        elif text.endswith("-") and len(text) > 1:
            removed.append(text[:-1])
        else:
            raise usage(f"{text!r} is not of the form KEY=VALUE or KEY-", "KEY=VALUE sets a label, KEY- removes it")
    return changed, removed
