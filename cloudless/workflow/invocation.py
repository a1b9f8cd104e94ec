"""Fills the command of a batch with the values of one item. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

from cloudless.core.spec import BatchCommand
from cloudless.workflow import placeholders

SLOT: Final = "\0"  # stands for the number of the slot, which is known only when the item starts

Rows: TypeAlias = Sequence[Sequence[str]]
"""The values of an item: one row for each input that it takes, with one column for each source of inputs."""


class Invocation(NamedTuple):
    """The arguments that an item executes, and the variables from which its shell scripts read their values."""

    words: Sequence[str]
    variables: Mapping[str, str]


class Invoker:
    """Raises InvalidArgument for a command that cannot be filled."""

    def __init__(self, each: BatchCommand) -> None:
        self._template = placeholders.template_of(each.command)
        self._command = each.command
        self.is_numbered = any("{#}" in word for word in each.command)

    def check(self, text: str, rows: Rows) -> None:
        """Raises InvalidArgument for values that could run as code."""
        self._template.check(text)

    def invocation(self, text: str, rows: Rows, number: int) -> Invocation:
        values = placeholders.values_of(text, number=number, slot=0) | {"{%}": SLOT}
        names = {placeholders.VARIABLES[key]: values[key] for key in self._template.variables - {"{%}"}}
        return Invocation(self._template.filled(values), names)

    def spelled(self, text: str, rows: Rows, number: int) -> list[str]:
        """Returns the command's words with each placeholder filled as text, quoted in shell scripts. It is for
        reading, and must not be run. The slot is 1."""
        return placeholders.spelled(self._command, placeholders.values_of(text, number=number, slot=1))
