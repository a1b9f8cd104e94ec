"""Checks values against JSON Schema 2020-12. Nothing is fetched, and the work is bounded: see `schema_validator`."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Any, Final
from urllib.parse import unquote

from cloudless.core import allowance
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.values import json_values
from cloudless.workflow.engine.values.budget import Budget
from cloudless.workflow.expressions.context import INSTALL_LIBRARIES, ExpressionError
from cloudless.workflow.expressions.meter import LimitExceeded, Meter

BYTES_MAX: Final = 64 * 2**10
SUBSCHEMAS_MAX: Final = 1000
COST_MAX: Final = 500_000  # enough for 256 KiB of small records

_DIALECT: Final = re.compile(r"https?://json-schema\.org/draft/2020-12/schema#?")
_HOLD_ONE: Final = (
    "additionalProperties", "contains", "contentSchema", "else", "if", "items", "not", "propertyNames", "then",
    "unevaluatedItems", "unevaluatedProperties",
)  # fmt: skip
_HOLD_LIST: Final = ("allOf", "anyOf", "oneOf", "prefixItems")
_HOLD_MAP: Final = ("$defs", "definitions", "dependentSchemas", "patternProperties", "properties")
_REFUSED: Final = {
    "$dynamicRef": "use $ref",
    "$recursiveRef": "use $ref",
    "dependencies": "use dependentRequired or dependentSchemas",
    "additionalItems": "use prefixItems and items",
}
_SHOWN_CHARS_MAX: Final = 200

_Path = tuple[str, ...]


def check(schema: object, budget: Budget | None = None) -> str:
    """Validates a schema, and returns its canonical text. Raises ExpressionError and OverBudget."""
    try:
        text = json_values.checked(schema, "the schema")
    except InvalidArgument as error:
        raise ExpressionError(error.message) from None
    return (budget or Budget()).check(("schema", text), lambda: (text, _check_keywords(text)), failure_cost=COST_MAX)


def violation(schema: str, value: str, charge: Callable[[int], None] | None = None) -> str | None:
    """Returns why the value does not match the schema, quoting only the schema, or None. Both are canonical JSON."""
    allowance.spend(len(schema) // 8)  # it may have left the cache
    meter = Meter(COST_MAX)
    try:
        validator, names = _loaded(schema)
        error = _library().first_error(validator, json_values.decode(value), meter)
    except LimitExceeded:
        return "checking it needs too much work or nesting; simplify the schema, or pass less data"
    except ExpressionError as problem:
        return f"the schema cannot be used: {problem}"
    finally:
        if charge is not None:
            charge(meter.cost)
    if error is None:
        return None
    # A key that the schema does not name is data.
    path = "".join(f"[{key}]" if isinstance(key, int) else f".{key if key in names else '*'}" for key in error.path)
    return f"${path[:_SHOWN_CHARS_MAX]} {_rule(error)}"


def _library() -> Any:
    """Imports and returns `schema_validator`. Raises ExpressionError if jsonschema is not installed."""
    try:
        from cloudless.workflow.engine.values import schema_validator
    except ImportError:
        raise ExpressionError(f"schemas need the package jsonschema; {INSTALL_LIBRARIES}") from None
    return schema_validator


def _rule(error: Any) -> str:
    """Describes the rule that a validation error violates, without quoting the value."""
    keyword, rule = error.validator, error.validator_value
    if keyword == "required":
        rule = [name for name in rule if name not in error.instance]
    elif keyword == "additionalProperties":
        return f"violates additionalProperties: it may have only {_shown(list(error.schema.get('properties', ())))}"
    elif keyword == "not" and rule == {}:
        return "is not allowed"
    return f"violates {keyword}" if keyword in _HOLD_ONE + _HOLD_LIST else f"violates {keyword}: {_shown(rule)}"


def _shown(rule: object) -> str:
    """Returns the rule as JSON text, cut off with "..." if it is long."""
    text = json_values.encode(rule)
    return text if len(text) <= _SHOWN_CHARS_MAX else text[:_SHOWN_CHARS_MAX] + "..."


def subschemas(schema: object, path: _Path = ()) -> Iterator[tuple[_Path, object]]:
    yield path, schema
    for keyword, held in schema.items() if isinstance(schema, dict) else ():
        if keyword in _HOLD_ONE:
            yield from subschemas(held, (*path, keyword))
        elif isinstance(held, list if keyword in _HOLD_LIST else dict if keyword in _HOLD_MAP else ()):
            for key, subschema in held.items() if isinstance(held, dict) else enumerate(held):
                yield from subschemas(subschema, (*path, keyword, str(key)))


@lru_cache(128)
def _loaded(text: str) -> tuple[Any, frozenset[str]]:
    """Parses a schema, and returns its validator and all property names. Raises ExpressionError if it is
    unsupported."""
    if json_values.size(text) > BYTES_MAX:
        raise ExpressionError(f"the schema is larger than {BYTES_MAX // 1024} KiB")
    schema = json.loads(text)
    if not isinstance(schema, dict | bool):
        raise ExpressionError("a schema is an object, such as {type: string}")
    parts = dict(subschemas(schema))
    if len(parts) > SUBSCHEMAS_MAX:
        raise ExpressionError(f"the schema has {len(parts):,} subschemas; the limit is {SUBSCHEMAS_MAX:,}")
    used = {keyword for part in parts.values() if isinstance(part, dict) for keyword in part}
    if {"patternProperties", "unevaluatedProperties"} <= used:  # the library would match with backtracking
        raise ExpressionError("patternProperties cannot be used with unevaluatedProperties; use additionalProperties")
    for path, part in parts.items():
        if isinstance(part, dict) and (problem := _unsupported(path, part, parts)):
            raise ExpressionError(f"{_place(path)}: {problem}")
    if isinstance(schema, dict):
        schema = {key: rule for key, rule in schema.items() if key != "$id"}
    names = frozenset(path[-1] for path in parts if path[-2:-1] == ("properties",))
    return _library().validator(schema), names


def _place(path: _Path) -> str:
    """Formats a path in a schema as a shortened `#/...` pointer."""
    return "/".join(("#", *path))[:_SHOWN_CHARS_MAX]


def _unsupported(path: _Path, part: dict[str, object], parts: dict[_Path, object]) -> str | None:
    """Returns why a part of a schema is not supported, or None."""
    if keyword := next((name for name in _REFUSED if name in part), None):
        return f"{keyword} is not supported; {_REFUSED[keyword]}"
    if "$id" in part and path:
        return "$id is supported only at the top; refer to a part as #/$defs/NAME"
    if "$schema" in part and not _DIALECT.fullmatch(str(part["$schema"])):
        return "only JSON Schema 2020-12 is supported; remove $schema"
    if "$ref" in part:
        start, _, pointer = str(part["$ref"]).partition("#")
        first, *steps = (step.replace("~1", "/").replace("~0", "~") for step in unquote(pointer).split("/"))
        if start or first or tuple(steps) not in parts:
            return "$ref must point to a part of this schema, such as #/$defs/NAME"
    return None


@lru_cache(128)
def _check_keywords(text: str) -> int:
    """Checks a schema against the meta-schema and compiles its patterns. Returns the cost. Raises ExpressionError."""
    _loaded(text)
    library, schema, meter = _library(), json_values.decode(text), Meter(2 * COST_MAX)
    try:
        if (error := library.first_error(library.META, schema, meter)) is not None:
            raise ExpressionError(f"{_place(tuple(map(str, error.path)))} is not valid in JSON Schema 2020-12")
        for path, part in subschemas(schema):
            if isinstance(part, dict):
                _check_patterns(path, part, meter)
        # Finds the usual reference that leads back to itself.
        library.first_error(_loaded(text)[0], None, meter)
    except LimitExceeded:
        raise ExpressionError("the schema is too complex, or a $ref leads back to itself") from None
    return meter.cost


def _check_patterns(path: _Path, part: dict[str, Any], meter: Meter) -> None:
    """Raises ExpressionError, naming the place, if a pattern of this one subschema is not usable."""
    for pattern in (part.get("pattern", ""), *part.get("patternProperties", ())):
        try:
            if pattern:
                _library().matches(pattern, "", meter)
        except ExpressionError as error:
            raise type(error)(f"{_place(path)}: {error}") from None
