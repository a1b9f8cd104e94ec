"""Evaluates Traefik's constraints on container labels: `Label` and `LabelRegex` with `&&`, `||` and `!`."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Final, TypeAlias

LENGTH_MAX: Final = 1024
REMEDY: Final = "write them like Label(`a`, `b`) && !LabelRegex(`c`, `^d`)"
ROUTING_LABELS: Final = ("traefik.http.", "traefik.tcp.", "traefik.udp.")  # routes do not record these
_DEPTH_MAX: Final = 16
_TEXT: Final = r"""\s*(`[^`]*`|"[^"\\]*")\s*"""
_CALL: Final = re.compile(rf"(Label|LabelRegex)\s*\({_TEXT},{_TEXT}\)")

_Test: TypeAlias = Callable[[Mapping[str, str]], bool]


class Undecidable(ValueError):
    pass


def problem(text: str) -> str:
    """Returns why the constraints cannot be evaluated, or "" if they can."""
    try:
        _compile(text)
    except Undecidable as error:
        return str(error)
    return ""


def match(text: str, labels: Mapping[str, str]) -> bool:
    """Returns whether the labels satisfy the constraints. Raises Undecidable."""
    return _compile(text)(labels)


@lru_cache(maxsize=64)
def _compile(text: str) -> _Test:
    """Parses the constraints into a test on labels, which always passes for an empty text."""
    if len(text) > LENGTH_MAX:
        raise Undecidable(f"the constraints are longer than {LENGTH_MAX} characters")
    if not text:
        return lambda _: True
    parser = _Parser(text)
    test = parser.any_of(0)
    if parser.left.strip():
        raise parser.error()
    return test


class _Parser:
    def __init__(self, text: str) -> None:
        self.left = text

    def error(self) -> Undecidable:
        return Undecidable(f"the constraints cannot be read at {self.left.strip()[:20] or 'their end'!r}")

    def _takes(self, token: str) -> bool:
        """Consumes the token if it comes next, and returns whether it did."""
        found = self.left.lstrip().startswith(token)
        self.left = self.left.lstrip().removeprefix(token)
        return found

    def any_of(self, depth: int) -> _Test:
        """Parses terms joined by `||`, and returns the test that one of them holds."""
        tests = [self._all_of(depth)]
        while self._takes("||"):
            tests.append(self._all_of(depth))
        return lambda labels: any(test(labels) for test in tests)

    def _all_of(self, depth: int) -> _Test:
        """Parses terms joined by `&&`, and returns the test that all of them hold."""
        tests = [self._one(depth)]
        while self._takes("&&"):
            tests.append(self._one(depth))
        return lambda labels: all(test(labels) for test in tests)

    def _one(self, depth: int) -> _Test:
        """Parses a negation, a group in parentheses or a call, and returns its test."""
        if depth > _DEPTH_MAX:
            raise Undecidable(f"the constraints are nested more than {_DEPTH_MAX} deep")
        if self._takes("!"):
            negated = self._one(depth + 1)
            return lambda labels: not negated(labels)
        if self._takes("("):
            inner = self.any_of(depth + 1)
            if not self._takes(")"):
                raise self.error()
            return inner
        if (call := _CALL.match(self.left)) is None:
            raise self.error()
        self.left, key, value = self.left[call.end() :], call[2][1:-1], call[3][1:-1]
        if key.lower().startswith(ROUTING_LABELS):
            raise Undecidable(f"constraints cannot test the label {key[:60]}")
        if call[1] == "Label":
            return lambda labels: labels.get(key, "") == value
        return lambda labels: _search(value, labels.get(key, ""))


def _search(pattern: str, text: str) -> bool:
    """Returns whether the pattern matches within the text. Like Traefik it uses RE2, whose time is linear."""
    try:
        import re2
    except ImportError:
        raise Undecidable("LabelRegex needs the package google-re2") from None
    options = re2.Options()
    options.max_mem, options.log_errors = 2**20, False
    try:
        return re2.compile(pattern, options).search(text) is not None
    except (re2.error, UnicodeError):
        raise Undecidable(f"{pattern[:40]!r} is not a regular expression") from None
