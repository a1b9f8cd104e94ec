"""Builds CEL expressions with Python's operators."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from typing import Any, Final, NoReturn

_NAME: Final = re.compile(r"(?!(?:true|false|null|in)$)[A-Za-z_][A-Za-z0-9_]*")


def _binary(sign: str, *, swapped: bool = False) -> Callable[[Expression, Any], Expression]:
    """Returns an operator method that builds the CEL expression `left sign right`."""

    def operator(self: Expression, other: Any) -> Expression:
        left, right = (other, self) if swapped else (self, other)
        return Expression(f"{_operand(left)} {sign} {_operand(right)}")

    return operator


class Expression:
    """Is a CEL expression, which a run evaluates: `Expression("input").order["id"] > 3`.

    Attributes and indexes select, a call of an attribute is a CEL method, and `&`, `|` and `~` are and, or and not.
    In an f-string it appears as `${{ ... }}`.
    """

    def __init__(self, cel: str) -> None:
        self._cel = cel
        self._simple = bool(_NAME.fullmatch(cel))  # it needs no parentheses as an operand

    def _followed_by(self, text: str) -> Expression:
        """Returns a new expression of this one with `text` appended."""
        result = Expression(_operand(self) + text)
        result._simple = True
        return result

    def __getattr__(self, name: str) -> Expression:
        """Returns the expression that selects this field; names with a leading underscore raise."""
        if name.startswith("_"):
            raise AttributeError(name)
        return self[name]

    def __getitem__(self, key: object) -> Expression:
        return self._followed_by(f".{key}" if isinstance(key, str) and _NAME.fullmatch(key) else f"[{cel_of(key)}]")

    def __call__(self, *arguments: object) -> Expression:
        return self._followed_by(f"({', '.join(map(cel_of, arguments))})")

    def __str__(self) -> str:
        return f"${{{{ {self._cel} }}}}"

    def __repr__(self) -> str:
        return f"Expression({self._cel!r})"

    def __bool__(self) -> NoReturn:
        raise TypeError("an expression has no value until the workflow runs; use when=, and &, | and ~ for logic")

    def __iter__(self) -> Iterator[Any]:
        raise TypeError("an expression has no items until the workflow runs; use for_each=")

    def __invert__(self) -> Expression:
        return Expression(f"!{_operand(self)}")

    def __neg__(self) -> Expression:
        return Expression(f"-{_operand(self)}")

    __hash__ = None  # type: ignore[assignment]
    __eq__, __ne__ = _binary("=="), _binary("!=")  # type: ignore[assignment]
    __lt__, __le__, __gt__, __ge__ = _binary("<"), _binary("<="), _binary(">"), _binary(">=")
    __and__, __or__ = _binary("&&"), _binary("||")
    __add__, __radd__ = _binary("+"), _binary("+", swapped=True)
    __sub__, __rsub__ = _binary("-"), _binary("-", swapped=True)
    __mul__, __rmul__ = _binary("*"), _binary("*", swapped=True)
    __truediv__, __rtruediv__ = _binary("/"), _binary("/", swapped=True)
    __mod__ = _binary("%")


def cel_of(value: object) -> str:
    """Returns the CEL text of an expression, or of a JSON value that may hold some."""
    if isinstance(value, Expression):
        return value._cel
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(cel_of, value))}]"
    if isinstance(value, dict):
        return f"{{{', '.join(f'{cel_of(key)}: {cel_of(item)}' for key, item in value.items())}}}"
    return json.dumps(value, ensure_ascii=False, allow_nan=False)


def _operand(value: object) -> str:
    """Returns a value's CEL text, in parentheses if it needs them as an operand."""
    return f"({value._cel})" if isinstance(value, Expression) and not value._simple else cel_of(value)
