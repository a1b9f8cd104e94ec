"""Represents FEEL's values as None, bool, Decimal, str, list, dict, date, time, datetime, timedelta and these
classes."""

from __future__ import annotations

import decimal
import json
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final
from zoneinfo import ZoneInfo

from cloudless.workflow.expressions import iso8601
from cloudless.workflow.expressions.context import ExpressionError
from cloudless.workflow.expressions.meter import Meter

DECIMAL: Final = decimal.Context(prec=34, rounding=decimal.ROUND_HALF_EVEN, Emin=-6143, Emax=6144)  # decimal128
MICROSECOND: Final = timedelta(microseconds=1)


@dataclass(frozen=True, slots=True, order=True)
class Months:
    """Holds a years and months duration."""

    count: int

    def __post_init__(self) -> None:
        """Raises OverflowError if the number of months has more than 18 digits."""
        if abs(self.count) >= 10**18:
            raise OverflowError("the duration is too long")


@dataclass(frozen=True, slots=True)
class Range:
    start: Any
    end: Any
    start_included: bool
    end_included: bool


@dataclass(frozen=True, slots=True, eq=False)
class Function:
    parameters: tuple[str, ...]
    call: Callable[..., Any]


TYPE_NAMES: Final[dict[type, str]] = {
    type(None): "Null", bool: "boolean", Decimal: "number", str: "string", list: "list", dict: "context",
    date: "date", time: "time", datetime: "date and time", timedelta: "days and time duration",
    Months: "years and months duration", Range: "range", Function: "function",
}  # fmt: skip


def from_json(value: Any, meter: Meter) -> object:
    """Converts an already decoded JSON value to FEEL, turning its numbers into Decimals."""
    kind = type(value)
    if kind is list:
        meter.spend(1 + len(value))
        return [from_json(item, meter) for item in value]
    if kind is dict:
        meter.spend(1 + len(value))
        return {key: from_json(item, meter) for key, item in value.items()}
    return DECIMAL.create_decimal(repr(value)) if kind in (int, float) else value


def to_json(value: Any) -> Any:
    """Converts a value that JSON lacks, for `Meter.json`. A fraction keeps the 17 digits of a JSON number."""
    if type(value) is Decimal:
        return int(value) if value.adjusted() < DECIMAL.prec and value == value.to_integral_value() else float(value)
    if type(value) in (Range, Function):
        raise ExpressionError(f"the result is a {TYPE_NAMES[type(value)]}, which JSON cannot hold")
    return _temporal_text(value)


def whole(number: Decimal) -> int:
    """Rounds towards zero. Raises OverflowError for more than any index or duration can be."""
    if number and number.adjusted() > 20:
        raise OverflowError("the number is too large")
    return int(number)


def text_of(value: object, meter: Meter, depth: int = 0) -> str:
    """Returns the text that FEEL's `string` gives for a value."""
    match value:
        case None | bool():
            text = json.dumps(value)
        case str():
            text = json.dumps(value, ensure_ascii=False) if depth else value
        case Decimal():
            text = f"{DECIMAL.normalize(value):f}" if value else "0"
        case list():
            text = f"[{', '.join(text_of(item, meter, meter.descend(depth)) for item in value)}]"
        case dict():
            meter.text(sum(map(len, value)))
            text = f"{{{', '.join(f'{k}: {text_of(v, meter, meter.descend(depth))}' for k, v in value.items())}}}"
        case Range():
            ends = "..".join(text_of(end, meter, meter.descend(depth)) for end in (value.start, value.end))
            text = f"{'[' if value.start_included else '('}{ends}{']' if value.end_included else ')'}"
        case Function():
            text = f"function({', '.join(value.parameters)})"
        case _:
            text = _temporal_text(value)
    meter.text(len(text))
    return text


def _temporal_text(value: Any) -> str:
    """Returns a date, time, datetime or duration as ISO 8601 text, with `@ZONE` for a named zone."""
    if type(value) is Months:
        years, months = divmod(abs(value.count), 12)
        return f"{'-' if value.count < 0 else ''}P{_units((years, 'Y'), (months, 'M')) or '0M'}"
    if type(value) is timedelta:
        minutes, rest = divmod(abs(value // MICROSECOND), 60 * 10**6)
        clock = _units((minutes // 60 % 24, "H"), (minutes % 60, "M"), (rest and iso8601.seconds_text(rest), "S"))
        days = _units((minutes // 1440, "D"))
        return f"{'-' if value.days < 0 else ''}P{days}{'T' if clock else ''}{clock}" if value else "PT0S"
    if type(value) is date:
        return value.isoformat()
    local = value.replace(tzinfo=None).isoformat()
    zone = f"@{value.tzinfo.key}" if isinstance(value.tzinfo, ZoneInfo) else value.isoformat()[len(local) :]
    return f"{local.rstrip('0') if value.microsecond else local}{'Z' if zone == '+00:00' else zone}"


def _units(*amounts: tuple[object, str]) -> str:
    """Concatenates each non-zero amount with its unit letter."""
    return "".join(f"{amount}{unit}" for amount, unit in amounts if amount)


def duration_of(text: str) -> Months | timedelta | None:
    """Parses an ISO 8601 duration as Months or a timedelta; None if invalid or if it mixes both."""
    found = iso8601.duration(text)
    if found is None or (found.calendar and found.microseconds):
        return None
    try:
        return Months(found.months) if found.calendar else found.microseconds * MICROSECOND
    except OverflowError:
        return None


def temporal_of(text: str) -> object:
    """Parses the text of `@"..."` as a date, an instant, a time or a duration, or returns None."""
    readers = (iso8601.day, iso8601.instant, iso8601.time_of_day, duration_of)
    return next((value for read in readers if (value := read(text)) is not None), None)
