"""Provides what the parsers of FEEL and of `${...}` share: a tree, and a cursor over tokens."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache
from typing import Any, Final, NamedTuple, TypeVar

from cloudless.workflow.expressions.context import ExpressionError

CHARS_MAX: Final = 16_384
NESTING_MAX: Final = 50
HEIGHT_MAX: Final = 100  # of the tree; each operator of a chain adds one
SHORT_CHARS_MAX: Final = 512

_T = TypeVar("_T")


def cached(parse: Callable[[str], _T]) -> Callable[[str], _T]:
    """Wraps a parser with a cache. A tree takes up to 100 bytes for each character, so few long ones are kept."""
    short, long = lru_cache(1024)(parse), lru_cache(32)(parse)
    return lambda text: (short if len(text) <= SHORT_CHARS_MAX else long)(text)


class Tree(NamedTuple):
    kind: str
    value: Any
    parts: tuple[Tree, ...]
    height: int


def tree(kind: str, value: object = None, *parts: Tree) -> Tree:
    """Builds a tree node, and raises ExpressionError if the tree becomes too high."""
    height = 1 + max((part.height for part in parts), default=0)
    if height > HEIGHT_MAX:
        raise ExpressionError(f"the expression chains more than {HEIGHT_MAX} operations")
    return Tree(kind, value, parts, height)


class Token(NamedTuple):
    kind: str  # the name of the pattern's group, or `end`
    text: str
    at: int


class Cursor:
    def __init__(self, text: str, pattern: re.Pattern[str], start: int = 0, last: str = "") -> None:
        """Reads from `start` to the end, or to the token `last`."""
        if len(text) > CHARS_MAX:
            raise ExpressionError(f"the expression has {len(text):,} characters; the limit is {CHARS_MAX:,}")
        self.tokens: list[Token] = []
        self.position = self._nesting = 0
        while start < len(text) and not (self.tokens and self.tokens[-1].text == last):
            if (found := pattern.match(text, start)) is None:
                what = "a string has no end" if text[start] == '"' else f"{text[start]!r} is not valid here"
                raise ExpressionError(f"character {start + 1} of the expression: {what}")
            if found.lastgroup != "space":
                self.tokens.append(Token(str(found.lastgroup), found[0], start))
            start = found.end()
        self.tokens.append(Token("end", "", start))

    def peek(self, ahead: int = 0) -> Token:
        return self.tokens[min(self.position + ahead, len(self.tokens) - 1)]

    def take(self) -> Token:
        token = self.peek()
        self.position += 1
        return token

    def accept(self, *texts: str) -> str:
        """Takes and returns the next token's text if it is one of these, and otherwise returns an empty string."""
        return self.take().text if self.peek().text in texts else ""

    def expect(self, *texts: str) -> str:
        """Consumes the next token and returns its text if it is one of these, and otherwise raises."""
        if not (found := self.accept(*texts)):
            raise self.unexpected(" or ".join(texts))
        return found

    def error(self, message: str) -> ExpressionError:
        return ExpressionError(f"character {self.peek().at + 1} of the expression: {message}")

    def unexpected(self, expected: str) -> ExpressionError:
        return self.error(f"expected {expected}, not {self.peek().text[:40] or 'the end'}")

    @contextmanager
    def nested(self) -> Iterator[None]:
        """Counts one level of nesting for the block, and raises an error beyond the limit."""
        self._nesting += 1
        if self._nesting > NESTING_MAX:
            raise self.error(f"it is nested more than {NESTING_MAX} levels deep")
        yield
        self._nesting -= 1
