"""Defines the types of the tables that specify how each Compose or Kubernetes field is treated.

`Reader.close` applies a table to the fields that a translator did not take, and the reference pages are generated from
the same tables.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

ANYTHING: Final = "*"  # in `unless` and `Reader.passes`: every value


class Treatment(StrEnum):
    HONOURED = "honoured"
    IGNORED = "ignored"
    REFUSED = "refused"


@dataclass(frozen=True, slots=True)
class Field:
    """Describes how one field is treated. `text` is a note, the consequence of ignoring the field, or the reason for
    refusing it. It is a clause without a capital or a full stop, as in messages."""

    treatment: Treatment
    text: str = ""
    remedy: str = ""
    unless: tuple[str, ...] = ()  # values that match the fabric's behaviour, and pass silently like an empty value
    of: Table | None = None  # the fields of its value, or of each item of its list
    is_harmless: bool = False  # ignoring it changes nothing for the user


@dataclass(frozen=True, slots=True, eq=False)
class Table:
    """Lists all fields of one type of mapping. `name` is unique within a format, and is its heading in the
    reference."""

    name: str
    fields: Mapping[str, Field]
    extensions: bool = False  # whether keys that start with x- are allowed
    lenient: bool = False  # whether an unknown key with an empty or false value is only a warning


def honoured(note: str = "", *, of: Table | None = None, unless: tuple[str, ...] = ()) -> Field:
    """Declares a field that the translator converts. `note` states any difference, and values that are refused."""
    return Field(Treatment.HONOURED, note, unless=unless, of=of)


def satisfied(note: str) -> Field:
    """Declares a field that needs no translation, because the fabric satisfies any value. `note` explains why."""
    return Field(Treatment.HONOURED, note, unless=(ANYTHING,))


def ignored(consequence: str, remedy: str = "", *, unless: tuple[str, ...] = (), is_harmless: bool = False) -> Field:
    """Declares a field that is ignored with a warning, together with everything below it. A terminal shows a harmless
    one only with -v."""
    return Field(Treatment.IGNORED, consequence, remedy, unless, is_harmless=is_harmless)


def refused(reason: str, remedy: str = "leave it out", *, unless: tuple[str, ...] = ()) -> Field:
    """Declares a field that is an error, because ignoring it would change safety, data or behaviour."""
    return Field(Treatment.REFUSED, reason, remedy, unless)


def reachable(roots: Iterable[Table]) -> Iterator[Table]:
    """Yields these tables and all tables below them, depth first and each once."""
    seen: set[Table] = set()
    stack = list(roots)[::-1]
    while stack:
        table = stack.pop()
        if table not in seen:
            seen.add(table)
            yield table
            stack += [field.of for field in table.fields.values() if field.of is not None][::-1]
