"""Declares FEEL's built-in functions, and finds the one that fits the arguments of a call."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final, NamedTuple, TypeVar

from cloudless.workflow.expressions.context import ExpressionError
from cloudless.workflow.expressions.feel.values import TYPE_NAMES, Function, Months
from cloudless.workflow.expressions.meter import Meter

_F = TypeVar("_F", bound=Callable[..., Any])
_TYPES: Final[dict[str, tuple[type, ...]]] = {
    "any": tuple(TYPE_NAMES), "number": (Decimal,), "string": (str,), "boolean": (bool,), "list": (list,),
    "context": (dict,), "function": (Function,), "day": (date, datetime), "clock": (time, datetime),
    "duration": (timedelta, Months), "offset": (timedelta, type(None)),
}  # fmt: skip
_CALL_COST: Final = 6


class Signature(NamedTuple):
    names: tuple[str, ...]
    types: tuple[tuple[type, ...], ...]
    required: int
    spread: str  # `...`: the items of its one list may be the arguments; `*`: the arguments are its list
    function: Callable[..., Any]

    def accepts(self, count: int, names: Sequence[str]) -> bool:
        """Returns whether a call with these argument names, or else with this count, fits the signature."""
        if names:
            return set(self.names[: self.required]) <= set(names) <= set(self.names)
        return count >= 1 if self.spread else self.required <= count <= len(self.names)


SIGNATURES: Final[dict[str, list[Signature]]] = {}


def builtin(name: str, parameters: str = "") -> Callable[[_F], _F]:
    """Returns a decorator that declares a built-in function, which takes the meter first, and may raise ValueError or
    ArithmeticError for null. `parameters` is `name:type, ...`; `?` after a type makes it optional; for `...` and `*`
    see `spread`."""
    pairs = [parameter.split(":") for parameter in parameters.split(", ") if parameter]

    def declare(function: _F) -> _F:
        """Registers the function as one signature of the built-in, and returns it unchanged."""
        names, types = tuple(pair[0] for pair in pairs), tuple(_TYPES[pair[1].rstrip("?.*")] for pair in pairs)
        spread = parameters[len(parameters.rstrip(".*")) :]
        signature = Signature(names, types, len(pairs) - parameters.count("?"), spread, function)
        SIGNATURES.setdefault(name, []).append(signature)
        return function

    return declare


def call(name: str, values: list[Any], names: Sequence[str], meter: Meter) -> Any:
    """Calls the first signature of a built-in that fits the arguments, or returns None."""
    for signature in SIGNATURES[name]:
        meter.spend(_CALL_COST)
        if not signature.accepts(len(values), names):
            continue
        arguments = values
        if signature.spread == "*":
            arguments = [values]
        elif names:
            given = dict(zip(names, values, strict=True))
            arguments = [given.get(parameter) for parameter in signature.names[: len(values)]]
        elif signature.spread and len(values) > 1:
            arguments = [values]
        arguments = [_converted(value, types) for value, types in zip(arguments, signature.types, strict=False)]
        if all(type(value) in types for value, types in zip(arguments, signature.types, strict=False)):
            meter.spend(sum(len(arg) // (32 if type(arg) is str else 4) for arg in arguments if _has_size(arg)))
            try:
                return signature.function(meter, *arguments)
            except ExpressionError:
                raise
            except (ValueError, ArithmeticError):
                return None
    return None


def _has_size(value: object) -> bool:
    return type(value) in (str, list, dict)


def _converted(value: object, types: tuple[type, ...]) -> object:
    """Converts an argument to a wanted type, where a list of one item stands for the item, and the other way round."""
    if type(value) in types or value is None:
        return value
    if list in types:
        return [value]
    return value[0] if type(value) is list and len(value) == 1 else value


def require(condition: object) -> None:
    """Raises ValueError, which makes the built-in function give null, unless the condition holds."""
    if not condition:
        raise ValueError("an argument is outside the function's domain")
