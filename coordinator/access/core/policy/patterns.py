"""Compiles the text patterns and numeric ranges of policies, once, for repeated matching."""

from collections.abc import Iterable

from cloudless.core.rules.policy import parse_range


class Patterns:
    """Matches a text against any of the patterns; without patterns, every text matches. `*` matches any text, including
    `/`.

    Matching takes linear time for any pattern: for a part between two stars, the first occurrence is always sufficient.
    """

    __slots__ = ("_exact", "_starred", "every", "words")

    def __init__(self, patterns: Iterable[str]) -> None:
        self.words = tuple(patterns)
        self.every = not self.words or "*" in self.words
        self._exact = frozenset(word for word in self.words if "*" not in word)
        self._starred = tuple(tuple(word.split("*")) for word in self.words if "*" in word)

    def match(self, text: str) -> bool:
        """Returns whether the text matches any exact or starred pattern, or the patterns match everything."""
        if self.every or text in self._exact:
            return True
        for parts in self._starred:  # noqa: SIM110 - half the time of any(), and each policy asks several times
            if _fits(parts, text):
                return True
        return False

    def __str__(self) -> str:
        return ", ".join(self.words) or "*"


def _fits(parts: tuple[str, ...], text: str) -> bool:
    """Returns whether the text matches a wildcard pattern that was split at each `*`."""
    first, *middle, last = parts
    if not text.startswith(first):
        return False
    at = len(first)
    for part in middle:
        found = text.find(part, at)
        if found < 0:
            return False
        at = found + len(part)
    return len(text) - at >= len(last) and text.endswith(last)


class Ranges:
    """Matches a number against ranges such as `80` and `1000-2000`; without ranges, every number matches.

    Raises ValueError for an invalid range.
    """

    __slots__ = ("_ends", "words")

    def __init__(self, ranges: Iterable[str]) -> None:
        self.words = tuple(ranges)
        self._ends = tuple(parse_range(word) for word in self.words)

    def match(self, number: int) -> bool:
        """Returns whether the number is in any of the ranges, or there are no ranges."""
        for low, high in self._ends:
            if low <= number <= high:
                return True
        return not self._ends

    def __str__(self) -> str:
        return ", ".join(self.words)
