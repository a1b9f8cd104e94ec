"""Finds personal data in text by its form. Each pattern takes time linear in the text."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Final

MASKED: Final = "***"
# The field for text that any mask hides whole, because it may have broken JSON or half of a masked value.
UNSTRUCTURED: Final = "rejectedText"
_LINE_BYTES_MAX: Final = 256 * 2**10

_EMAIL: Final = re.compile(r"(?<![\w.%+-])[\w.%+-]++(?:'[\w.%+-]++)?@(?:[\w-]++\.)+[^\W\d_]{2,}")
# Payment cards begin with 2 to 6, which excludes Unix times. They are written whole, as 4-4-4-4, or as 4-6-5 or 4-6-4.
_CARD: Final = re.compile(
    r"(?<![0-9A-Za-z])(?<![0-9]\.)[2-6][0-9]{3}(?:[0-9]{9,15}|(?:[ -][0-9]{4}){3}|[ -][0-9]{6}[ -][0-9]{4,5})(?![0-9])"
)
# A number that is a part of a longer one, of a time, of a version or of a name is none of these.
_ALONE: Final = r"(?<![0-9A-Za-z+])(?<![0-9A-Za-z][./-])(?<![0-9]:)(?:{})(?![0-9A-Za-z]|[.:-][0-9])"
_GAP: Final = r"[ \u00a0./-]"
# Digits alone could be any id, so a number needs a country code or the grouping of a phone number.
_PHONE: Final = re.compile(
    _ALONE.format(
        rf"(?:\+|00(?=[0-9]{{1,3}} ))[1-9](?:\)?(?:[ \u00a0/-]|\.(?![0-9]{{5}}))?\(?[0-9]){{7,15}}"
        rf"|(?:1{_GAP}?)?(?:\([2-9][0-9]{{2}}\){_GAP}?|[2-9][0-9]{{2}}[.-])[0-9]{{3}}{_GAP}[0-9]{{4}}"
        r"|[2-9][0-9]{2} [2-9][0-9]{2}[ -][0-9]{4}"
        rf"|(?!0[1-9]{_GAP}[0-3]?[0-9]{_GAP}(?:19|20)[0-9]{{2}}\b)"  # a date
        rf"(?=\(?0[1-9][0-9]{{0,4}}\)?{_GAP})\(?0(?:\)?{_GAP}?[0-9]){{8,11}}"
    )
)
# Of the United States. No group is all zeros; taxpayer numbers, which begin with 9, have the same form.
_SSN: Final = re.compile(_ALONE.format(r"(?!000)[0-9]{3}([ -])(?!00)[0-9]{2}\1(?!0000)[0-9]{4}"))


def _emails(text: str) -> list[tuple[int, int]]:
    """Returns the start and end offset of each email address in a text."""
    return [found.span() for found in _EMAIL.finditer(text)] if "@" in text else []


def _cards(text: str) -> list[tuple[int, int]]:
    """Returns the start and end offsets of the card numbers that pass the Luhn check."""
    spans: list[tuple[int, int]] = []
    position = 0
    while found := _CARD.search(text, position):
        position = found.start() + 1  # a year before a card looks like its first group
        if _passes_luhn(found[0]):
            overlaps = spans and found.start() < spans[-1][1]
            spans.append((spans.pop()[0] if overlaps else found.start(), found.end()))
    return spans


def _passes_luhn(number: str) -> bool:
    """Returns whether the number has a valid check digit by ISO/IEC 7812-1."""
    digits = [int(char) for char in reversed(number) if char.isdigit()]
    return (sum(digits[::2]) + sum(sum(divmod(2 * digit, 10)) for digit in digits[1::2])) % 10 == 0


PATTERNS: Final[Mapping[str, Callable[[str], list[tuple[int, int]]]]] = {
    "email": _emails,
    "card": _cards,
    "ssn": lambda text: [found.span() for found in _SSN.finditer(text)],
    "phone": lambda text: [found.span() for found in _PHONE.finditer(text)],
}


def redact(text: str, patterns: Iterable[str], *, same_size: bool = False) -> str:
    """Masks the matches of the named patterns. With `same_size`, each mask has as many bytes as what it hides."""
    wanted = set(patterns)
    for name in (known for known in PATTERNS if known in wanted):  # a phone number may match a part of the others
        parts, position = [], 0
        for start, end in PATTERNS[name](text):
            parts += [text[position:start], "*" * len(text[start:end].encode()) if same_size else MASKED]
            position = end
        text = "".join((*parts, text[position:]))
    return text


class LogRedactor:
    """Redacts a log that arrives in chunks. It holds back an unfinished line, in which a match may continue."""

    def __init__(self, patterns: Iterable[str]) -> None:
        self._patterns, self._held = tuple(patterns), b""

    def feed(self, chunk: bytes, *, last: bool = False) -> bytes:
        """Returns the redacted complete lines so far, and holds back the unfinished last line."""
        if not self._patterns:
            return chunk
        data = self._held + chunk
        end = data.rfind(b"\n") + 1
        if last or len(data) - end > _LINE_BYTES_MAX:
            end = len(data)
        self._held = data[end:]
        return redact(data[:end].decode(errors="surrogateescape"), self._patterns).encode(errors="surrogateescape")
