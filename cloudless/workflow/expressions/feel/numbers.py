"""Defines FEEL's functions of numbers and booleans."""

from __future__ import annotations

import decimal
import re
from collections import Counter
from decimal import Decimal
from functools import partial, reduce
from typing import Any, Final

from cloudless.workflow.expressions.context import ExpressionError
from cloudless.workflow.expressions.feel import operators
from cloudless.workflow.expressions.feel.builtin import builtin, require
from cloudless.workflow.expressions.feel.values import DECIMAL, Months, whole
from cloudless.workflow.expressions.meter import Meter

_NUMBER: Final = re.compile(r"-?(?:[0-9]+(?:\.[0-9]+)?|\.[0-9]+)(?:[eE][-+]?[0-9]{1,4})?")
_ZERO: Final = Decimal(0)


def _rounded(rounding: str, _meter: Meter, number: Decimal, scale: Decimal = _ZERO) -> Decimal:
    """Rounds the number to `scale` decimal places in the given mode, without padding it with zeros."""
    places = whole(scale)
    require(-6111 <= places <= 6176)
    if int(number.as_tuple().exponent) >= -places:
        return number
    return number.quantize(Decimal((0, (1,), -places)), rounding, DECIMAL)


for _name, _rounding in {
    "decimal": decimal.ROUND_HALF_EVEN,
    "floor": decimal.ROUND_FLOOR,
    "ceiling": decimal.ROUND_CEILING,
    "round up": decimal.ROUND_UP,
    "round down": decimal.ROUND_DOWN,
    "round half up": decimal.ROUND_HALF_UP,
    "round half down": decimal.ROUND_HALF_DOWN,
}.items():
    _optional = "?" if _name in ("floor", "ceiling") else ""
    builtin(_name, f"n:number, scale:number{_optional}")(partial(_rounded, _rounding))


def _slow(function: Any, meter: Meter, number: Decimal) -> Decimal | None:
    """Applies a costly decimal function and charges for it. Returns None if the result is not finite."""
    meter.spend(operators.POWER_COST)
    result: Decimal = function(number)
    return result if result.is_finite() else None


builtin("sqrt", "number:number")(partial(_slow, DECIMAL.sqrt))
builtin("log", "number:number")(partial(_slow, DECIMAL.ln))
builtin("exp", "number:number")(partial(_slow, DECIMAL.exp))
builtin("abs", "n:number")(lambda _, number: DECIMAL.abs(number))
builtin("abs", "n:duration")(lambda _, span: Months(abs(span.count)) if type(span) is Months else abs(span))


@builtin("modulo", "dividend:number, divisor:number")
def _modulo(_meter: Meter, dividend: Decimal, divisor: Decimal) -> Decimal:
    rest = DECIMAL.remainder(dividend, divisor)
    return DECIMAL.add(rest, divisor) if rest and (rest < 0) != (divisor < 0) else rest


builtin("odd", "number:number")(lambda meter, number: _modulo(meter, number, Decimal(2)) == 1)
builtin("even", "number:number")(lambda meter, number: _modulo(meter, number, Decimal(2)) == 0)


@builtin("number", "from:string, grouping separator:any?, decimal separator:any?")
def _number(_meter: Meter, text: str, grouping: Any = None, point: Any = None) -> Decimal:
    """Parses text as a number, with optional grouping and decimal separators."""
    require(grouping in (None, " ", ",", ".") and point in (None, ",", ".") and (point is None or point != grouping))
    text = text.replace(grouping or "", "").replace(point or ".", ".")
    require(_NUMBER.fullmatch(text))
    return DECIMAL.create_decimal(text)


def _numbers(meter: Meter, items: list[Any]) -> list[Decimal]:
    """Returns the list unchanged, after requiring that it is not empty and has only numbers."""
    meter.spend(len(items))
    require(items and all(type(item) is Decimal for item in items))
    return items


@builtin("sum", "list:list...")
def _sum(meter: Meter, items: list[object]) -> Decimal:
    return reduce(DECIMAL.add, _numbers(meter, items))


@builtin("mean", "list:list...")
def _mean(meter: Meter, items: list[Any]) -> Decimal:
    return DECIMAL.divide(_sum(meter, items), len(items))


builtin("product", "list:list...")(lambda meter, items: reduce(DECIMAL.multiply, _numbers(meter, items)))


@builtin("median", "list:list...")
def _median(meter: Meter, items: list[object]) -> Decimal:
    ordered = sorted(_numbers(meter, items))
    return _mean(meter, ordered[(len(items) - 1) // 2 : len(items) // 2 + 1])


@builtin("stddev", "list:list...")
def _stddev(meter: Meter, items: list[Any]) -> Decimal:
    """Returns the sample standard deviation of the numbers."""
    mean = _mean(meter, items)
    distances = [DECIMAL.subtract(item, mean) for item in items]
    squares = _sum(meter, [DECIMAL.multiply(distance, distance) for distance in distances])
    return DECIMAL.sqrt(DECIMAL.divide(squares, len(items) - 1))


@builtin("mode", "list:list...")
def _mode(meter: Meter, items: list[Any]) -> list[Decimal]:
    """Returns all of the most frequent numbers in ascending order, or [] for an empty list."""
    # Counted as text, since an author could choose numbers whose hashes collide.
    counts = Counter(str(DECIMAL.normalize(item or _ZERO)) for item in items and _numbers(meter, items))
    most = max(counts.values(), default=0)
    return sorted(Decimal(text) for text, count in counts.items() if count == most)


def _extreme(wanted: int, meter: Meter, items: list[object]) -> object:
    """Returns the smallest or the largest item, as `wanted` selects."""
    require(items)
    best = items[0]
    for item in items:
        found = operators.order(item, best, meter)
        require(found is not None)
        best = item if found == wanted else best
    return best


builtin("min", "list:list...")(partial(_extreme, -1))
builtin("max", "list:list...")(partial(_extreme, 1))
builtin("not", "negand:boolean")(lambda _, value: not value)
builtin("all", "list:list...")(lambda _, items: operators.all_of(items))
builtin("any", "list:list...")(lambda _, items: operators.any_of(items))
builtin("is defined", "value:any")(lambda _, value: value is not None)
builtin("get or else", "value:any, default:any")(lambda _, value, default: default if value is None else value)


@builtin("assert", "value:any, condition:any, cause:any?")
def _assert(_meter: Meter, value: object, condition: object, _cause: object = None) -> object:
    """Implements `assert`: returns the value, or raises ExpressionError, without the cause, which may hold a
    variable."""
    if condition is not True:
        raise ExpressionError("the condition of assert does not hold")
    return value
