"""Implements CEL's functions and strict operators. Each charges its cost before it runs."""

from __future__ import annotations

import base64
import json
import operator
import re
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from functools import lru_cache
from typing import Any, Final
from urllib.parse import quote

from cloudless.core.syntax import cron
from cloudless.workflow.expressions import regexes
from cloudless.workflow.expressions.cel import syntax
from cloudless.workflow.expressions.cel.values import (
    NUMBERS,
    TYPE_NAMES,
    Maybe,
    TypeName,
    UInt,
    equal,
    key_of,
    to_json,
    type_name,
)
from cloudless.workflow.expressions.context import ExpressionError, LargeValue
from cloudless.workflow.expressions.meter import Meter

_TIME_PARTS: Final = (
    "FullYear", "Month", "Date", "DayOfMonth", "DayOfWeek", "DayOfYear", "Hours", "Minutes", "Seconds", "Milliseconds",
)  # fmt: skip
_MATH: Final = ("ceil", "floor", "round", "trunc", "abs", "sign", "sqrt", "isNaN", "isInf", "isFinite")

# The numbers of arguments. A method begins with a dot, and its receiver counts.
ARITIES: Final[dict[str, tuple[int, ...]]] = {
    **dict.fromkeys(("int", "uint", "double", "string", "bytes", "bool", "timestamp", "duration", "dyn", "type"), (1,)),
    **dict.fromkeys(("size", ".size", "toJson", "fromJson", "urlEncode", "base64.encode", "base64.decode"), (1,)),
    "isLarge": (1,),
    **dict.fromkeys((".lowerAscii", ".upperAscii", ".trim", ".hasValue", ".value", "optional.of"), (1,)),
    **dict.fromkeys((".contains", ".startsWith", ".endsWith", ".matches", "matches", ".charAt", ".format"), (2,)),
    **dict.fromkeys((".indexOf", ".lastIndexOf", ".substring", ".split"), (2, 3)),
    **dict.fromkeys((".join", "math.@min", "math.@max", *(f".get{part}" for part in _TIME_PARTS)), (1, 2)),
    **dict.fromkeys((f"math.{name}" for name in _MATH), (1,)),
    ".replace": (3, 4), ".orValue": (2,), ".or": (2,), "optional.none": (0,), "now": (0,),
}  # fmt: skip

_ORDERS: Final = {"_<_": operator.lt, "_<=_": operator.le, "_>_": operator.gt, "_>=_": operator.ge}
_ARITHMETIC: Final = {"_+_": operator.add, "_-_": operator.sub, "_*_": operator.mul}
_SCALARS: Final = (type(None), bool, int, UInt, float, str, bytes, datetime, timedelta)
_PASSED_AS_TEXT: Final = (UInt, datetime, timedelta)  # the library cannot take them from Python
_SAFE_ERRORS: Final = ("divide by zero", "modulus by zero", "overflow", "out of range")
_LIBRARY_COST: Final = 15


def call(name: str, arguments: Sequence[object], meter: Meter) -> Any:
    """Calls a function or operator, here or else in the library. Raises ExpressionError."""
    own = _OWN.get(name)
    result = NotImplemented if own is None else own(meter, *arguments)
    if result is NotImplemented and len(arguments) == 2:
        result = _binary(name, arguments[0], arguments[1], meter)
    return _library_call(name, arguments, meter) if result is NotImplemented else result


def _binary(name: str, left: Any, right: Any, meter: Meter) -> object:
    """Computes the frequent binary operations without the slow library, or returns NotImplemented."""
    kind, other = type(left), type(right)
    if name in _ORDERS and kind in NUMBERS and other in NUMBERS:
        return _ORDERS[name](left, right)
    if kind is not other:
        return NotImplemented
    if name in _ARITHMETIC and kind is int and max(abs(left), abs(right)) < 2**31:
        return _ARITHMETIC[name](left, right)
    if name == "_+_" and kind is list:
        meter.spend((len(left) + len(right)) // 8)
        return left + right
    if kind is str and name in _OF_STRINGS:
        meter.text(len(left) + len(right))
        if name == ".contains":
            meter.spend(len(left) * min(len(right), 100) // 2000)
        return _OF_STRINGS[name](left, right)
    return NotImplemented


def mismatch(name: str, arguments: Sequence[object]) -> ExpressionError:
    """Returns the error for a function or operator that is not defined for these argument types."""
    types = [type_name(argument) for argument in arguments]
    if name[0] != "_":
        return ExpressionError(f"{name.strip('._').replace('@', '')} is not defined for ({', '.join(types)})")
    advice = ""
    if set(types) == {"int", "double"}:
        advice = "; convert one side with double() or int()"
    elif name == "_+_" and "string" in types:
        advice = "; convert the other side with string()"
    return ExpressionError(f"{f' {name.strip(chr(95))} '.join(types)} is not defined{advice}")


def _library_call(name: str, arguments: Sequence[Any], meter: Meter) -> Any:
    """Evaluates a function with the CEL library, after checking its arguments and charging its cost."""
    takes_list = name in (".join", ".format", "math.@min", "math.@max")
    flat = [scalar for value in arguments for scalar in (value if takes_list and type(value) is list else (value,))]
    meter.spend(_LIBRARY_COST + 2 * len(flat))
    if not all(type(scalar) in _SCALARS for scalar in flat):
        raise mismatch(name, arguments)
    if any(type(scalar) is int and not -(2**63) <= scalar < 2**63 for scalar in flat):
        raise ExpressionError("an integer does not fit in 64 bits")
    meter.spend(sum(len(scalar) for scalar in flat if type(scalar) in (str, bytes)) // 16)
    _pay_for_growth(name, arguments, meter)
    if any("\0" in scalar for scalar in flat if type(scalar) is str):  # the library would end the string there
        raise ExpressionError(f"{name.strip('._')} cannot take a string that has the character U+0000")
    if name.startswith(".get") and list(map(type, arguments)) == [datetime, str]:
        meter.spend(_LIBRARY_COST)
        arguments = (arguments[0], _offset(*arguments))
    wrappers = tuple(type_name(value) if type(value) in _PASSED_AS_TEXT else "" for value in arguments)
    data = {key: str(to_json(v)) if wrap else v for key, v, wrap in zip("abcd", arguments, wrappers, strict=False)}
    try:
        value = _program(name, wrappers).eval(data=data)
        kind, result = value.type().name(), value.plain_value()
    except (RuntimeError, ValueError, TypeError, OverflowError, SystemError):
        kind, result = "ERROR", ""
    if kind != "ERROR":
        return UInt(result) if kind == "UINT" else bytes(result) if kind == "BYTES" else result
    if "No matching overloads" in result:
        raise mismatch(name, arguments)
    why = next((cause for cause in _SAFE_ERRORS if cause in result), "an argument is not valid")
    raise ExpressionError(f"{name.strip('._')} failed for ({', '.join(map(type_name, arguments))}): {why}")


def _pay_for_growth(name: str, arguments: Sequence[object], meter: Meter) -> None:
    """Charges the meter for the functions whose work or result can exceed the size of their arguments."""
    first, second, third = (value if type(value) is str else "" for value in (*arguments, "", "")[:3])
    if name in (".indexOf", ".lastIndexOf", ".split", ".replace"):
        meter.spend(len(first) * len(second) // 500)
    if name in (".split", ".replace"):
        meter.spend(first.count(second) * (1 + len(third) // 16))
    elif name == ".join" and type(arguments[0]) is list:
        meter.text(len(arguments[0]) * len(second))
    elif name == ".format":
        if re.search(r"%\.[0-9]{3}", first):
            raise ExpressionError("format allows a precision of at most 99")
        meter.spend(10 * first.count("%"))


def _offset(moment: datetime, zone: str) -> str:
    """Returns a zone's UTC offset at a moment. The library would use the host's rules, which differ between hosts."""
    if re.fullmatch(r"[-+]?[0-9]{2}:[0-9]{2}", zone):
        return zone
    try:
        text = f"{moment.astimezone(cron.zone_of(zone)):%z}"
    except (ValueError, OverflowError):
        raise ExpressionError("the time zone is not a name such as Europe/Berlin or an offset such as +02:00") from None
    return f"{text[:3]}:{text[3:5]}"


@lru_cache(512)
def _program(name: str, wrappers: tuple[str, ...]) -> Any:
    """Compiles the library's program that applies one function to the variables a to d."""
    names = [f"{wrapper}({key})" for key, wrapper in zip("abcd", wrappers, strict=False)]
    name = {"math.@min": "math.least", "math.@max": "math.greatest"}.get(name, name)
    if name[0] == "_":
        text = name.strip("_").join(names)
    elif name[0] == ".":
        text = f"{names[0]}{name}({','.join(names[1:])})"
    else:
        text = f"{name.rstrip('_')}({','.join(names)})"
    return syntax.environment().compile(text, disable_check=True)


def _size(_meter: Meter, value: Any) -> object:
    """Returns the length of a string, bytes, list, map or large value, or else NotImplemented."""
    if type(value) is LargeValue and value.length:
        return value.length
    return len(value) if type(value) in (str, bytes, list, dict) else NotImplemented


def _in(meter: Meter, value: object, container: object) -> bool:
    """Returns whether the value is a map's key or a list's item; any other container raises."""
    if type(container) is dict:
        return key_of(value, meter) in container
    if type(container) is list:
        return any(equal(value, item, meter) for item in container)
    raise ExpressionError(f"in needs a list or a map, not {type_name(container)}")


def _matches(meter: Meter, text: object, pattern: object) -> bool:
    if type(text) is not str or type(pattern) is not str:
        raise mismatch("matches", (text, pattern))
    return regexes.search(pattern, text, meter)


def json_text(meter: Meter, value: object) -> str:
    """Returns the value as compact JSON with sorted keys, and charges for its size."""
    text = json.dumps(meter.json(value, to_json), ensure_ascii=False, sort_keys=True, separators=(",", ":"))
    meter.text(len(text))
    return text


def _from_json(meter: Meter, text: object) -> object:
    if type(text) is not str:
        raise mismatch("fromJson", (text,))
    meter.spend(5 + len(text) // 8)
    try:
        value = json.loads(text)
        json.dumps(value, ensure_ascii=False, allow_nan=False).encode()
    except (ValueError, RecursionError):
        raise ExpressionError("fromJson failed: the text is not valid JSON") from None
    return value


def _url_encode(meter: Meter, value: object) -> str:
    """Percent-encodes the value's text, slashes included, and refuses "." and ".."."""
    text = as_text(meter, value)
    meter.spend(len(text.encode()) // 8)
    if text in (".", ".."):  # a client resolves them, also if they are encoded
        raise ExpressionError("a value in a URL cannot be one or two dots")
    return quote(text, safe="")


def as_text(meter: Meter, value: object) -> str:
    """Returns a value as it appears within a longer string."""
    value = meter.json(value, to_json) if type(value) not in (list, dict) else value
    return value if type(value) is str else json_text(meter, value)


def _base64_encode(meter: Meter, value: Any) -> str:
    if type(value) not in (str, bytes):
        raise mismatch("base64.encode", (value,))
    meter.text(4 * len(value))
    return base64.b64encode(value.encode() if type(value) is str else value).decode()


def _base64_decode(meter: Meter, text: object) -> bytes:
    """Decodes Base64 with or without padding to bytes; invalid text raises ExpressionError."""
    if type(text) is not str:
        raise mismatch("base64.decode", (text,))
    meter.text(len(text))
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except ValueError:
        raise ExpressionError("base64.decode failed: the text is not valid Base64") from None


def _value(_meter: Meter, maybe: object) -> object:
    """Returns the value of a CEL optional, or raises ExpressionError if it has none."""
    if type(maybe) is not Maybe or not maybe.present:
        raise ExpressionError("value() needs an optional that has a value")
    return maybe.value


def _has_value(_meter: Meter, maybe: object) -> bool:
    """Returns whether an optional has a value, and raises for anything that is not an optional."""
    if type(maybe) is not Maybe:
        raise mismatch("hasValue", (maybe,))
    return maybe.present


_OF_STRINGS: Final[dict[str, Callable[[str, str], Any]]] = {
    "_+_": operator.add,
    ".contains": operator.contains,
    ".startsWith": str.startswith,
    ".endsWith": str.endswith,
    **_ORDERS,
}
_OWN: Final[dict[str, Callable[..., Any]]] = {
    "_==_": lambda meter, left, right: equal(left, right, meter),
    "_!=_": lambda meter, left, right: not equal(left, right, meter),
    "!_": lambda _, value: not value if type(value) is bool else NotImplemented,
    "@in": _in,
    "size": _size,
    ".size": _size,
    "string": lambda _, value: value if type(value) is str else NotImplemented,
    "dyn": lambda _, value: value,
    "type": lambda _, value: TypeName(TYPE_NAMES.get(type(value)) or type_name(value)),
    "matches": _matches,
    ".matches": _matches,
    "isLarge": lambda _meter, value: type(value) is LargeValue,
    "toJson": json_text,
    "fromJson": _from_json,
    "urlEncode": _url_encode,
    "base64.encode": _base64_encode,
    "base64.decode": _base64_decode,
    "optional.of": lambda _, value: Maybe(True, value),
    "optional.none": lambda _: Maybe(),
    ".value": _value,
    ".hasValue": _has_value,
}
