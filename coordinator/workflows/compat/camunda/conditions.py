"""Parses and evaluates a search filter's conditions: a value, or an object of operators such as `{"$in": [...]}`.
Pure."""

import fnmatch
import glob
import operator
import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from cloudless.coordinator.workflows.compat.camunda.fields import Fields, unsupported
from cloudless.errors import InvalidArgument

_ORDERS: Final = {"$gt": operator.gt, "$gte": operator.ge, "$lt": operator.lt, "$lte": operator.le}
_PATTERN_CHARS_MAX: Final = 256


@dataclass(frozen=True, slots=True)
class Condition:
    field: str
    operator: str
    operand: Any

    def holds(self, value: Any) -> bool:
        """Returns whether the value satisfies the condition. A list, as of candidates, has each of its entries as its
        value. As in SQL, null equals and differs from nothing."""
        values = [
            _comparable(self.field, entry)
            for entry in (value if isinstance(value, list) else [value])
            if entry is not None
        ]
        if self.operator == "$exists":
            return bool(values) is self.operand
        if self.operator in _ORDERS:
            return any(_ORDERS[self.operator](entry, self.operand) for entry in values)
        if self.operator == "$like":
            return any(self.operand.match(entry) for entry in values)
        found = any(entry in self.operand for entry in values)
        return found if self.operator in ("$eq", "$in") else bool(values) and not found


def read(field: str, stated: Any, kind: type, path: str) -> Iterator[Condition]:
    """Yields the conditions that a filter states for one field. Raises InvalidArgument."""

    def value(given: Any) -> Any:
        """Checks an operand's type and returns it in comparable form, or raises `InvalidArgument`."""
        checked = Fields({field: given}, path, **{field: kind}).get(field)
        try:
            if checked is not None:
                return _comparable(field, checked)
        except ValueError:
            pass
        wanted = "a time with its offset, such as 2030-01-31T09:00:00Z" if _is_time(field) else "a value"
        raise InvalidArgument(f"{path}{field} needs {wanted}", reason="BadValue")

    known = {"$eq": kind, "$neq": kind, "$exists": bool, "$in": list, "$notIn": list}
    if kind is int or _is_time(field):
        known |= dict.fromkeys(_ORDERS, kind)
    elif kind is str:
        known["$like"] = str
    operators = stated if isinstance(stated, dict) else {"$eq": stated}
    given = Fields(operators, f"{path}{field}.", **known) if isinstance(stated, dict) else operators
    for name in known:
        if (operand := given.get(name)) is None:
            continue
        if name in ("$eq", "$neq", "$in", "$notIn"):
            operand = frozenset(map(value, operand if name in ("$in", "$notIn") else [operand]))
        elif name == "$like":
            operand = _pattern(operand)
        elif name != "$exists":
            operand = value(operand)
        yield Condition(field, name, operand)


def _is_time(field: str) -> bool:
    return field.endswith(("Date", "Time")) or field == "deadline"


def _comparable(field: str, value: Any) -> Any:
    """Parses the value of a time field, and returns others unchanged. Raises ValueError for a time without an
    offset."""
    if not _is_time(field):
        return value
    if (time := datetime.fromisoformat(value)).tzinfo is None:
        raise ValueError(value)
    return time


def _pattern(text: str) -> re.Pattern[str]:
    """Compiles a `$like` pattern: `*` is any text, `?` is one character, and a backslash escapes the next. fnmatch's
    stars never backtrack."""
    if len(text) > _PATTERN_CHARS_MAX:
        raise unsupported(f"a $like of more than {_PATTERN_CHARS_MAX} characters")
    shell = re.sub(r"\\(.)|(\[)", lambda found: glob.escape(found[1] or found[2]), text, flags=re.DOTALL)
    return re.compile(fnmatch.translate(shell))
