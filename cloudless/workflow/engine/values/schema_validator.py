"""Makes the validator of `jsonschema` count its work. The keywords whose time the library does not bound are replaced:
it matches patterns with backtracking, and compares each item of a list with each other."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from fractions import Fraction
from typing import Any, Final

from jsonschema import Draft202012Validator, ValidationError, validators
from referencing import Registry

from cloudless.workflow.expressions import regexes
from cloudless.workflow.expressions.meter import LimitExceeded, Meter

_DEPTH_MAX: Final = 150  # of keywords; each takes three of Python's 1,000 frames
_SUBSCHEMA_COST: Final = 8
_REFERENCE_COST: Final = 20
_NOTHING: Final[dict[str, Any]] = {"not": {}}  # for `false`, whose error the library makes outside any keyword
_CODE_POINT: Final = re.compile(r"\\u([0-9a-fA-F]{4})|\\.", re.DOTALL)

_Errors = Iterator[ValidationError]
_Keyword = Callable[[Any, Any, Any, Any], _Errors | None]


@dataclass(slots=True)
class _Work:
    meter: Meter
    depth: int = 0
    surcharge: int = 0  # for each subschema, while `unevaluated...` looks at the whole instance in each


_WORK: Final[ContextVar[_Work]] = ContextVar("schema_work")


def matches(pattern: str, text: str, meter: Meter) -> bool:
    """Returns whether the text matches a schema's pattern, after converting ECMAScript's Unicode escapes for RE2."""
    meter.text(len(pattern))
    if "\\u" in pattern:
        meter.spend(len(pattern) // 4)
        pattern = _CODE_POINT.sub(lambda found: f"\\x{{{found[1]}}}" if found[1] else found[0], pattern)
    return regexes.search(pattern, text, meter)


def _pattern(_validator: object, pattern: str, instance: object, _schema: object) -> _Errors:
    if isinstance(instance, str) and not matches(pattern, instance, _WORK.get().meter):
        yield ValidationError("")


def _pattern_properties(validator: Any, patterns: dict[str, object], instance: Any, _schema: object) -> _Errors:
    for pattern, schema in patterns.items() if isinstance(instance, dict) else ():
        for key, value in instance.items():
            if matches(pattern, key, _WORK.get().meter):
                yield from validator.descend(value, schema, path=key)


def _additional_properties(validator: Any, rule: Any, instance: Any, schema: dict[str, Any]) -> _Errors:
    named, patterns, meter = schema.get("properties", ()), schema.get("patternProperties", ()), _WORK.get().meter
    for key, value in instance.items() if isinstance(instance, dict) else ():
        if key in named or any(matches(pattern, key, meter) for pattern in patterns):
            continue
        if rule is False:
            yield ValidationError("")
            return
        yield from validator.descend(value, rule, path=key)


def _identity(value: object, meter: Meter) -> str:
    """Returns a text that is equal for equal JSON values: 1.0 is 1, and true is not. It is text, since an author could
    choose numbers whose hashes collide."""
    meter.spend(1)
    if isinstance(value, list):
        text = f"[{','.join(_identity(item, meter) for item in value)}]"
    elif isinstance(value, dict):
        text = f"{{{','.join(f'{key!r}:{_identity(value[key], meter)}' for key in sorted(value))}}}"
    else:
        text = repr(int(value) if isinstance(value, float) and value.is_integer() else value)
    meter.spend(len(text) // 32)
    return text


def _unique_items(_validator: object, unique: bool, instance: object, _schema: object) -> _Errors:
    """Yields an error if items must be unique and two are equal, comparing them by hashing."""
    if not unique or not isinstance(instance, list):
        return
    if len({_identity(item, _WORK.get().meter) for item in instance}) < len(instance):
        yield ValidationError("")


def _enum(_validator: object, allowed: list[object], instance: object, _schema: object) -> _Errors:
    meter = _WORK.get().meter
    if isinstance(instance, str):
        found = instance in allowed
    else:
        found = _identity(instance, meter) in (_identity(option, meter) for option in allowed)
    if not found:
        yield ValidationError("")


def _multiple_of(validator: Any, factor: float, instance: Any, _schema: object) -> _Errors:
    """Checks `multipleOf` by decimal digits, so that 19.99 is a multiple of 0.01."""
    if validator.is_type(instance, "number"):
        texts = repr(instance), repr(factor)
        _WORK.get().meter.spend(10 + len(texts[0]) + len(texts[1]))
        if Fraction(texts[0]) % Fraction(texts[1]):
            yield ValidationError("")


def _entries(value: object) -> int:
    """Returns the length of a list or dict, or 0 for any other value."""
    return len(value) if isinstance(value, list | dict) else 0


def _metered(name: str, keyword: _Keyword) -> _Keyword:
    """Wraps a keyword's validator so that it charges its cost and limits the nesting depth."""
    walks = name in ("additionalProperties", "contains")
    rescans = name.startswith("unevaluated")

    def run(validator: Any, rule: Any, instance: Any, schema: Any) -> _Errors:
        """Charges the keyword's cost, checks the nesting depth, and yields the keyword's errors."""
        work = _WORK.get()
        cost = 2 + _entries(rule) // 8 + (_entries(instance) if walks else 0)
        if name.endswith(("$ref", "Ref")):
            cost += _REFERENCE_COST + len(rule) // 2
        elif name == "dependentRequired":
            cost += sum(1 + len(names) for names in rule.values())
        surcharge = _REFERENCE_COST + _entries(instance) if rescans else 0
        work.meter.spend(cost + surcharge**2 // 50)
        if work.depth >= _DEPTH_MAX:
            raise LimitExceeded("the value or the schema is nested too deeply")
        work.depth, work.surcharge = work.depth + 1, work.surcharge + surcharge
        try:
            for error in keyword(validator, rule, instance, schema) or ():
                # The library has written the instance into the message of a new error.
                work.meter.spend(3 if error.schema_path else 10 + len(error.message) // 16)
                yield error
        finally:
            work.depth, work.surcharge = work.depth - 1, work.surcharge - surcharge

    return run


_KEYWORDS: Final[dict[str, _Keyword]] = {
    **Draft202012Validator.VALIDATORS,
    "pattern": _pattern,
    "patternProperties": _pattern_properties,
    "additionalProperties": _additional_properties,
    "uniqueItems": _unique_items,
    "enum": _enum,
    "const": lambda validator, rule, instance, schema: _enum(validator, [rule], instance, schema),
    "multipleOf": _multiple_of,
}
_Validator: Any = validators.extend(  # type: ignore[no-untyped-call]
    Draft202012Validator, {name: _metered(name, keyword) for name, keyword in _KEYWORDS.items()}
)
_REGISTRY: Final[Any] = Registry()
_library_descend: Final = _Validator.descend
_library_is_valid: Final = _Validator.is_valid


def _evolve(self: Any, *, schema: Any, _resolver: Any = None) -> object:
    """Returns a metered validator for a subschema. The library's version would switch class for a `$schema`."""
    work = _WORK.get()
    work.meter.spend(_SUBSCHEMA_COST + _entries(schema) // 4 + work.surcharge)
    schema = _NOTHING if schema is False else schema
    return _Validator(schema, registry=_REGISTRY, _resolver=_resolver or self._resolver)


def _descend(self: object, instance: object, schema: object, **where: object) -> object:
    """Charges one unit of work, and validates against a subschema with the library's `descend`."""
    _WORK.get().meter.spend(1)
    return _library_descend(self, instance, _NOTHING if schema is False else schema, **where)


def _is_valid(self: object, instance: object) -> object:
    """Charges one unit of work, and returns the library's verdict on the instance."""
    _WORK.get().meter.spend(1)
    return _library_is_valid(self, instance)


_Validator.evolve, _Validator.descend, _Validator.is_valid = _evolve, _descend, _is_valid


def validator(schema: Any) -> Any:
    """Returns a validator for the schema that counts its work and fetches no references."""
    return _Validator(_NOTHING if schema is False else schema, registry=_REGISTRY)


META: Final = validator(Draft202012Validator.META_SCHEMA)


def first_error(checker: Any, instance: Any, meter: Meter) -> ValidationError | None:
    """Returns the instance's first validation error, or None, and charges the meter. Raises ExpressionError."""
    token = _WORK.set(_Work(meter))
    try:
        return next(checker.iter_errors(instance), None)
    except RecursionError:  # `unevaluated...` follows a circle of references outside any keyword
        raise LimitExceeded("the schema is nested too deeply") from None
    finally:
        _WORK.reset(token)
