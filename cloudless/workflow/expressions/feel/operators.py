"""Implements FEEL's comparisons, arithmetic and properties."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final

from cloudless.workflow.expressions import iso8601
from cloudless.workflow.expressions.feel.values import DECIMAL, MICROSECOND, Months, Range, whole
from cloudless.workflow.expressions.meter import Meter

_ORDERED: Final = (Decimal, str, date, time, datetime, timedelta, Months)
_DURATIONS: Final = (timedelta, Months)
_SOME_DAY: Final = date(2000, 1, 2)
_TEMPORAL_COST: Final = 5
POWER_COST: Final = 150
ORDERS: Final = {"<": (-1,), "<=": (-1, 0), ">": (1,), ">=": (0, 1)}
_OF_NUMBERS: Final[dict[str, Callable[[Decimal, Decimal], Decimal]]] = {
    "+": DECIMAL.add, "-": DECIMAL.subtract, "*": DECIMAL.multiply, "/": DECIMAL.divide, "**": DECIMAL.power,
}  # fmt: skip


def any_of(values: Iterable[object]) -> bool | None:
    """Returns the `or` of the values in three-valued logic, where all that is not a boolean is unknown."""
    result: bool | None = False
    for value in values:
        if value is True:
            return True
        if value is not False:
            result = None
    return result


def negated(value: object) -> bool | None:
    """Returns the logical negation of a boolean, or None for any other value."""
    return not value if type(value) is bool else None


def all_of(values: Iterable[object]) -> bool | None:
    """Returns False if any value is false, True if all are true, and otherwise None."""
    return negated(any_of(map(negated, values)))


def _between(left: Any, right: Any) -> timedelta | None:
    """Returns the difference of two times or instants, or None if only one has an offset."""
    if (left.utcoffset() is None) != (right.utcoffset() is None):
        return None
    if type(left) is time:
        if left.utcoffset() is None and left.tzinfo != right.tzinfo:
            return None
        left, right = datetime.combine(_SOME_DAY, left), datetime.combine(_SOME_DAY, right)
    local: timedelta = left.replace(tzinfo=None) - right.replace(tzinfo=None)
    return local if left.tzinfo is None else local - (left.utcoffset() - right.utcoffset())


def order(left: Any, right: Any, meter: Meter) -> int | None:
    """Compares two values, and returns -1, 0 or 1, or None for values that have no order."""
    kind = type(left)
    meter.text(min(len(left), len(right)) if kind is str and type(right) is str else 0)
    if kind is not type(right) or kind not in _ORDERED:
        return None
    if kind in (time, datetime):
        meter.spend(_TEMPORAL_COST)
        left, right = _between(left, right), timedelta()
    return None if left is None else int(left > right) - int(left < right)


def equal(left: Any, right: Any, meter: Meter, depth: int = 0) -> bool | None:
    """Compares deeply by FEEL's rules: null equals only null, and other differing types give None."""
    kind = type(left)
    meter.spend(1)
    if left is None or right is None:
        return left is right
    if kind is not type(right):
        return None
    if kind is Range:
        left, right = ([side.start, side.end, side.start_included, side.end_included] for side in (left, right))
    elif kind is dict:
        meter.text(sum(16 + len(key) for key in left))
        if left.keys() != right.keys():
            return False
        left, right = list(left.values()), [right[key] for key in left]
    elif kind is not list:
        found = order(left, right, meter) if kind in _ORDERED else left is not right
        return None if found is None else not found
    depth = meter.descend(depth)
    return len(left) == len(right) and all(equal(a, b, meter, depth) for a, b in zip(left, right, strict=True))


def compare(sign: str, left: object, right: object, meter: Meter) -> bool | None:
    """Applies the comparison operator, and returns None if the values cannot be compared."""
    if sign in ORDERS:
        found = order(left, right, meter)
        return None if found is None else found in ORDERS[sign]
    same = equal(left, right, meter)
    return same if sign == "=" else negated(same)


def passes(value: object, test: object, meter: Meter) -> bool | None:
    """Evaluates `value in test`."""
    if type(test) is Range and type(value) is not Range:
        above = compare(">=" if test.start_included else ">", value, test.start, meter)
        return all_of((above, compare("<=" if test.end_included else "<", value, test.end, meter)))
    if type(test) is list:
        found = (passes(value, item, meter) if type(item) is Range else equal(value, item, meter) for item in test)
        return any(found) or bool(equal(value, test, meter))
    return equal(value, test, meter)


def arithmetic(sign: str, left: object, right: object, meter: Meter) -> object:
    """Applies the operator to numbers, strings or temporal values; None if undefined or overflowing."""
    try:
        if type(left) is Decimal and type(right) is Decimal:
            meter.spend(POWER_COST if sign == "**" else 1)
            result = _OF_NUMBERS[sign](left, right)
            return result if result.is_finite() else None
        if type(left) is str and type(right) is str and sign == "+":
            meter.text(len(left) + len(right))
            return left + right
        meter.spend(_TEMPORAL_COST)
        if sign in ("+", "-"):
            return _sum(left, right) if sign == "+" else _difference(left, right)
        return None if sign == "**" else _scaled(sign, left, right)
    except ArithmeticError:
        return None


def _length(duration: Any) -> int:
    """Returns a duration's length in months or in microseconds, according to its type."""
    return int(duration.count if type(duration) is Months else duration // MICROSECOND)


def _duration(kind: type, length: int) -> object:
    """Returns a duration of the given type from a length in months or microseconds."""
    return Months(length) if kind is Months else length * MICROSECOND


def _sum(left: Any, right: Any) -> object:
    """Adds a duration to a date, a time or another duration, or returns None."""
    if type(right) not in _DURATIONS:
        left, right = right, left
    kind = type(left)
    if type(right) not in _DURATIONS:
        return None
    if kind is type(right):
        return _duration(kind, _length(left) + _length(right))
    if type(right) is Months:
        return iso8601.add_months(left, right.count) if kind in (date, datetime) else None
    if kind is time:
        return (datetime.combine(_SOME_DAY, left) + right % timedelta(days=1)).timetz()
    if kind is datetime and left.tzinfo is not None:
        return (left.astimezone(UTC) + right).astimezone(left.tzinfo)
    return left + right if kind in (date, datetime) else None


def _difference(left: object, right: object) -> object:
    """Subtracts a duration from a temporal value, or one date or time from another, or returns None."""
    if type(right) in _DURATIONS:
        return _sum(left, _duration(type(right), -_length(right)))
    left, right = (datetime.combine(side, time(), UTC) if type(side) is date else side for side in (left, right))
    return _between(left, right) if type(left) is type(right) and type(left) in (time, datetime) else None


def _scaled(sign: str, left: object, right: object) -> object:
    """Multiplies or divides a duration by a number, or divides two durations, or returns None."""
    if sign == "*" and type(left) is Decimal:
        left, right = right, left
    if type(left) not in _DURATIONS:
        return None
    if type(right) is Decimal:
        return _duration(type(left), whole(_OF_NUMBERS[sign](Decimal(_length(left)), right)))
    return DECIMAL.divide(_length(left), _length(right)) if sign == "/" and type(left) is type(right) else None


def negative(value: object) -> object:
    """Returns the negation of a number or a duration, or None for any other value."""
    if type(value) is Decimal:
        return DECIMAL.minus(value)
    try:
        return _duration(type(value), -_length(value)) if type(value) in _DURATIONS else None
    except OverflowError:
        return None


def member(value: Any, name: str, meter: Meter, depth: int = 0) -> object:
    """Evaluates `value.name`; for a list, that of each item."""
    kind = type(value)
    if kind is dict:
        return value.get(name)
    if kind is list:
        meter.spend(len(value))
        return [member(item, name, meter, meter.descend(depth)) for item in value]
    if kind is Range and name in ("start", "end", "start included", "end included"):
        return getattr(value, name.replace(" ", "_"))
    meter.spend(_TEMPORAL_COST)
    found = _parts(value).get(name)
    return Decimal(found) if type(found) is int else found


def _parts(value: object) -> dict[str, object]:
    """Returns the properties of a duration, date or time by name."""
    parts: dict[str, Any] = {}
    if type(value) in _DURATIONS:
        sign, length = (-1 if _length(value) < 0 else 1), abs(_length(value))
        if type(value) is Months:
            return {"years": sign * (length // 12), "months": sign * (length % 12)}
        minutes, rest = divmod(length, 60 * 10**6)
        parts = {"days": minutes // 1440, "hours": minutes // 60 % 24, "minutes": minutes % 60}
        return {name: sign * count for name, count in parts.items()} | {"seconds": DECIMAL.divide(sign * rest, 10**6)}
    if isinstance(value, date):
        parts |= {"year": value.year, "month": value.month, "day": value.day, "weekday": value.isoweekday()}
    if isinstance(value, time | datetime):
        second = DECIMAL.divide(value.second * 10**6 + value.microsecond, 10**6)
        parts |= {"hour": value.hour, "minute": value.minute, "second": second, "time offset": value.utcoffset()}
        parts["timezone"] = getattr(value.tzinfo, "key", None)
    return parts
