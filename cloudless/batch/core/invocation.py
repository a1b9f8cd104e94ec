"""Fills the command of a batch with the values of one item. Pure."""

from __future__ import annotations

import functools
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

from cloudless.batch.core import placeholders, value_lists
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument

SLOT: Final = "\0"  # stands for the number of the slot, which is known only when the item starts
_ARGUMENT_BYTES_MAX: Final = 120 * 2**10  # Linux takes 128 KiB

Rows: TypeAlias = Sequence[Sequence[str]]
"""The values of an item: one row for each input that it takes, with one column for each source of inputs."""


class Invocation(NamedTuple):
    """Holds the arguments that an item executes, and the variables from which its shell scripts read their values."""

    words: Sequence[str]
    variables: Mapping[str, str]


class Invoker:
    """Fills a batch's command for each item. Raises InvalidArgument for a command that cannot be filled."""

    def __init__(self, each: BatchCommand) -> None:
        """Parses the command into a template, and raises InvalidArgument if its form is unknown."""
        if each.form and each.form not in value_lists.FORMS:
            remedy = f"use one of {', '.join(value_lists.FORMS)}, or upgrade"
            raise InvalidArgument(f"the form {each.form[:40]!r} is unknown", reason="BadCommand", remedy=remedy)
        command = value_lists.marked(each.command, each.columns) if each.form else each.command
        self._form, self._words = each.form, placeholders.words_of(command, appends=each.form != value_lists.BARE)
        self._whole = placeholders.template_of(self._words)
        self._expanded = functools.lru_cache(maxsize=64)(self._expand)
        self.is_numbered = any("{#}" in word for word in each.command)

    def _expand(self, count: int) -> tuple[Sequence[str], placeholders.Template]:
        """Returns the words and the template for an item with so many values."""
        if not self._form:
            return self._words, self._whole
        words = value_lists.expanded(self._words, self._form, count)
        if not words:
            raise InvalidArgument("an item has no values for the command", reason="BadCommand", remedy="name a program")
        template = placeholders.template_of(words)
        if any(len(word.encode()) > _ARGUMENT_BYTES_MAX for word in template.words):
            what = f"with {count:,} values, the command's script has over {_ARGUMENT_BYTES_MAX // 2**10} KiB"
            raise InvalidArgument(what, reason="BadCommand", remedy="give an item fewer with -N")
        return words, template._replace(is_evaluated=template.is_evaluated or self._whole.is_evaluated)

    def _values(self, text: str, rows: Rows) -> list[str]:
        """Returns the values that fill an item's placeholders: its cells, its text, or none."""
        if self._form == value_lists.BARE:
            return []
        return [value for row in rows for value in row] if self._form and rows else [text]

    def _meanings(self, values: Sequence[str], number: int, slot: str) -> dict[str, str]:
        """Returns what each placeholder stands for."""
        found = {"{}": " ".join(values), "{#}": str(number), "{%}": slot}
        if not self._form:
            return found | placeholders.parts_of(values[0])
        for position, value in enumerate(values, 1):
            parts = placeholders.parts_of(value)
            found |= {f"{{{placeholders.MARK}{position}{key[1:]}": part for key, part in parts.items()}
        return found

    def check(self, text: str, rows: Rows) -> None:
        """Raises InvalidArgument for values that could run as code."""
        _, template = self._expanded(len(values := self._values(text, rows)))
        for value in values:
            template.check(value)

    def invocation(self, text: str, rows: Rows, number: int) -> Invocation:
        """Checks an item's values, and returns the filled command with its placeholders' variables."""
        self.check(text, rows)
        _, template = self._expanded(len(values := self._values(text, rows)))
        meanings = self._meanings(values, number, SLOT)
        names = {placeholders.variable_of(key): meanings[key] for key in template.variables - {"{%}"}}
        return Invocation(template.filled(meanings), names)

    def spelled(self, text: str, rows: Rows, number: int) -> list[str]:
        """Returns the command's words with each placeholder filled as text, quoted in shell scripts. It is for
        reading, and must not be run. The slot is 1."""
        words, _ = self._expanded(len(values := self._values(text, rows)))
        return placeholders.spelled(words, self._meanings(values, number, "1"))
