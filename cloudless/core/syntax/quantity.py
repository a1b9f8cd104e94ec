"""Parses and formats quantities: CPU `250m`, bytes `128Mi`, bit rates `5Mbps`, durations `1m30s`.

Parsing is exact (decimal, no floating point) and rejects values that the canonical unit cannot represent. Formatting
gives the shortest form that parses back to the same integer.
"""

from __future__ import annotations

import re
from decimal import Context, Decimal
from typing import Final

_NUMBER: Final = r"(\d+(?:\.\d+)?)"
_MAX: Final = 2**63 - 1
_LENGTH_MAX: Final = 32
_DAY_MS: Final = 86_400_000
_CONTEXT: Final = Context(prec=80)  # represents 32 digits times the largest unit exactly

TIMEOUT_MS_NONE: Final = 24 * 86_400_000  # the whole days that a 32-bit timer can count
_BYTE_UNITS: Final = {
    "": 1, "k": 10**3, "K": 10**3, "M": 10**6, "G": 10**9, "T": 10**12, "P": 10**15,
    "Ki": 2**10, "Mi": 2**20, "Gi": 2**30, "Ti": 2**40, "Pi": 2**50,
}  # fmt: skip
_RATE_UNITS: Final = {"bps": 1, "kbps": 10**3, "Kbps": 10**3, "Mbps": 10**6, "Gbps": 10**9}
_DURATION_UNITS_NS: Final = {
    "ns": 1,
    "us": 10**3,
    "ms": 10**6,
    "s": 10**9,
    "m": 60 * 10**9,
    "h": 3600 * 10**9,
}


class QuantityError(ValueError):
    """The text is not a quantity of this kind; the message says what was expected."""


def _multiply(number: str, unit: int) -> Decimal:
    return _CONTEXT.multiply(Decimal(number), Decimal(unit))


def _exact(value: Decimal, *, text: str, unit: str) -> int:
    """Converts to an integer. Raises QuantityError if the value has a fraction or is too large."""
    if value != value.to_integral_value(context=_CONTEXT):
        raise QuantityError(f"{text!r} is finer than one {unit}")
    if value > _MAX:
        raise QuantityError(f"{text!r} is too large")
    return int(value)


def _match(pattern: str, text: str, expected: str) -> re.Match[str]:
    """Returns the full match of `pattern`. Raises QuantityError if there is none, or the text is too long."""
    # Longer text would be rounded to the 28 digits of decimal's context instead of being refused.
    found = re.fullmatch(pattern, text, re.ASCII) if len(text) <= _LENGTH_MAX else None
    if found is None:
        shown = text if len(text) <= _LENGTH_MAX else text[:_LENGTH_MAX] + "..."
        raise QuantityError(f"{shown!r} is not {expected}")
    return found


def parse_cpu(text: str) -> int:
    """Parses `2`, `0.5` or `250m` into milli-CPUs."""
    found = _match(_NUMBER + "(m?)", text, "a CPU quantity such as 250m, 0.5 or 2")
    return _exact(_multiply(found[1], 1 if found[2] else 1000), text=text, unit="milli-CPU (1m)")


def parse_bytes(text: str) -> int:
    """Parses `1024`, `128Mi`, `1.5Gi` or `1G` into bytes."""
    found = _match(_NUMBER + "([kKMGTP]i?)?", text, "a size such as 128Mi, 2Gi or 500M")
    unit = found[2] or ""
    if unit == "ki":
        raise QuantityError(f"{text!r} is not a size such as 128Mi, 2Gi or 500M; write Ki")
    return _exact(_multiply(found[1], _BYTE_UNITS[unit]), text=text, unit="byte")


def parse_bitrate(text: str) -> int:
    """Parses `5Mbps`, `500kbps` or a plain number into bits per second."""
    found = _match(_NUMBER + "((?:[kKMG])?bps)?", text, "a bit rate such as 5Mbps or 500kbps")
    return _exact(_multiply(found[1], _RATE_UNITS[found[2] or "bps"]), text=text, unit="bit per second")


def parse_duration(text: str) -> int:
    """Parses a Go-style duration into milliseconds: `1m30s`, `250ms`, `1.5h`, `0`."""
    if text == "0":
        return 0
    expected = "a duration such as 30s, 1m30s or 250ms"
    _match(f"(?:{_NUMBER}(?:ns|us|ms|s|m|h))+", text, expected)
    total_ns = Decimal(0)
    for number, unit in re.findall(_NUMBER + "(ns|us|ms|s|m|h)", text):
        total_ns = _CONTEXT.add(total_ns, _multiply(number, _DURATION_UNITS_NS[unit]))
    return _exact(_CONTEXT.divide(total_ns, Decimal(10**6)), text=text, unit="millisecond (1ms)")


def parse_age(text: str) -> int:
    """Parses a duration that may start with whole days into milliseconds: `30d`, `1d12h`, `90m`."""
    found = re.fullmatch(r"([0-9]{1,6})d(.*)", text)
    try:
        return parse_duration(text) if found is None else int(found[1]) * _DAY_MS + parse_duration(found[2] or "0")
    except QuantityError:
        raise QuantityError(f"{text[:40]!r} is not a duration such as 30d or 12h") from None


def format_age(ms: int) -> str:
    """Formats milliseconds as a duration that may include days, such as `2d3h`."""
    days, rest = divmod(ms, _DAY_MS)
    return f"{days}d{format_duration(rest) if rest else ''}" if days else format_duration(ms)


def parse_pause(text: str) -> int:
    """Parses a duration into milliseconds; `manual` gives -1."""
    if text == "manual":
        return -1
    try:
        return parse_duration(text)
    except QuantityError:
        raise QuantityError(f"{text[:40]!r} is neither a duration such as 1m nor the word manual") from None


def format_pause(ms: int) -> str:
    """Formats a pause as a duration, or as "manual" if it is negative."""
    return "manual" if ms < 0 else format_duration(ms)


def parse_grace(text: str) -> int:
    """Parses a duration into milliseconds; `auto` gives -1."""
    return -1 if text == "auto" else parse_duration(text)


def format_grace(ms: int) -> str:
    """Formats a grace period as a duration, or as "auto" for -1."""
    return "auto" if ms == -1 else format_duration(ms)


def parse_timeout(text: str) -> int:
    """Parses a duration into milliseconds, or `none` into the value that means no timeout."""
    return TIMEOUT_MS_NONE if text == "none" else parse_duration(text)


def format_timeout(ms: int) -> str:
    """Formats a timeout as a duration, or as "none" for the value that means no timeout."""
    return "none" if ms == TIMEOUT_MS_NONE else format_duration(ms)


def format_cpu(millis: int) -> str:
    """Formats millicores as whole CPUs if they divide evenly, and otherwise as in `250m`."""
    return str(millis // 1000) if millis % 1000 == 0 else f"{millis}m"


def format_bytes(count: int) -> str:
    """Formats a byte count in the largest unit that divides it exactly."""
    for unit in ("Pi", "Ti", "Gi", "Mi", "Ki", "P", "T", "G", "M", "k"):
        if count and count % _BYTE_UNITS[unit] == 0:
            return f"{count // _BYTE_UNITS[unit]}{unit}"
    return str(count)


def format_bitrate(bps: int) -> str:
    """Formats bits per second in the largest unit that divides them exactly."""
    for unit in ("Gbps", "Mbps", "kbps"):
        if bps and bps % _RATE_UNITS[unit] == 0:
            return f"{bps // _RATE_UNITS[unit]}{unit}"
    return f"{bps}bps"


def format_duration(ms: int) -> str:
    """Formats milliseconds exactly, in hours, minutes, seconds and milliseconds, as in `1m30s`."""
    if ms == 0:
        return "0s"
    parts = []
    for unit, size in (("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)):
        count, ms = divmod(ms, size)
        if count:
            parts.append(f"{count}{unit}")
    return "".join(parts)
