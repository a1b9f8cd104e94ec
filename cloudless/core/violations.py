"""Defines the result of validation (a manifest path, a message and a remedy), and common checks."""

from __future__ import annotations

from collections.abc import Iterator, Sized
from dataclasses import dataclass
from typing import Final

DURATION_MS_MAX: Final = 366 * 24 * 3_600_000

_UNSUPPORTED_REMEDY: Final = "remove it; see `cloudlessctl explain` for what is supported"


@dataclass(frozen=True, slots=True)
class Violation:
    """Describes an invalid field. `path` is spelled as in the manifest; `remedy` says what to write instead."""

    path: str
    message: str
    remedy: str = ""

    def __str__(self) -> str:
        text = f"{self.path}: {self.message}"
        return f"{text}; {self.remedy}" if self.remedy else text


def unsupported(path: str, what: str, remedy: str = _UNSUPPORTED_REMEDY) -> Violation:
    """Returns the violation for a manifest field that this version does not implement. It is rejected, never
    ignored."""
    return Violation(path, f"{what} is not supported by this version", remedy)


def bounded(value: int, path: str, *, lowest: int, highest: int) -> Iterator[Violation]:
    """Yields a violation if the value is outside the inclusive range."""
    if not lowest <= value <= highest:
        yield Violation(path, f"{value} is out of range", f"use a number from {lowest} to {highest}")


def at_most(limit: int, noun: str, items: Sized, path: str) -> tuple[Violation, ...]:
    """Returns a violation if there are more than `limit` items."""
    if len(items) <= limit:
        return ()
    return (Violation(path, f"{len(items)} {noun} are too many", f"use at most {limit}"),)


def duration(value_ms: int, path: str) -> Iterator[Violation]:
    """Yields a violation unless the duration is from zero (not stated) up to a year."""
    if value_ms < 0:
        yield Violation(path, "a duration cannot be negative", "use a duration such as 30s")
    elif value_ms > DURATION_MS_MAX:
        yield Violation(path, "the duration is longer than 366 days", "use a shorter duration")


def printable(text: str, path: str) -> Iterator[Violation]:
    """Yields a violation if the text contains NUL, which cannot be passed to a process."""
    if "\0" in text:
        yield Violation(path, "the text contains a NUL character", "remove it")
