"""Finds personal data in text by its form. Each pattern takes time linear in the text."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Final

MASKED: Final = "***"
_LINE_BYTES_MAX: Final = 256 * 2**10

_EMAIL: Final = re.compile(r"(?<![\w.%+-])[\w.%+-]++(?:'[\w.%+-]++)?@(?:[\w-]++\.)+[^\W\d_]{2,}")
# Payment cards begin with 2 to 6, which excludes Unix times. They are written whole, as 4-4-4-4, or as 4-6-5 or 4-6-4.
_CARD: Final = re.compile(
    r"(?<![0-9A-Za-z])(?<![0-9]\.)[2-6][0-9]{3}(?:[0-9]{9,15}|(?:[ -][0-9]{4}){3}|[ -][0-9]{6}[ -][0-9]{4,5})(?![0-9])"
)


def _without_emails(text: str) -> str:
    return _EMAIL.sub(MASKED, text) if "@" in text else text


def _without_cards(text: str) -> str:
    kept, start, position = [], 0, 0
    while found := _CARD.search(text, position):
        position = found.start() + 1  # a year before a card looks like its first group
        if _passes_luhn(found[0]):
            kept += [text[start : found.start()]] if found.start() >= start else []  # overlapping matches are joined
            start = found.end()
    return MASKED.join([*kept, text[start:]])


def _passes_luhn(number: str) -> bool:
    """The check digit of ISO/IEC 7812-1."""
    digits = [int(each) for each in reversed(number) if each.isdigit()]
    return (sum(digits[::2]) + sum(sum(divmod(2 * each, 10)) for each in digits[1::2])) % 10 == 0


PATTERNS: Final[Mapping[str, Callable[[str], str]]] = {"email": _without_emails, "card": _without_cards}


def redact(text: str, patterns: Iterable[str]) -> str:
    for name in patterns:
        text = PATTERNS[name](text)
    return text


class LogRedactor:
    """Redacts a log that arrives in chunks. It holds back an unfinished line, in which a match may continue."""

    def __init__(self, patterns: Iterable[str]) -> None:
        self._patterns, self._held = tuple(patterns), b""

    def feed(self, chunk: bytes, *, last: bool = False) -> bytes:
        if not self._patterns:
            return chunk
        data = self._held + chunk
        end = data.rfind(b"\n") + 1
        if last or len(data) - end > _LINE_BYTES_MAX:
            end = len(data)
        self._held = data[end:]
        return redact(data[:end].decode(errors="surrogateescape"), self._patterns).encode(errors="surrogateescape")
