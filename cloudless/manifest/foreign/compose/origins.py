"""Tracks where each value of a Compose project was written, through overrides, `extends` and `include`.

A project is merged from several files, and positions pass through the reader, the decoder and validation as plain
(line, column) pairs. The line is therefore an `int` that also knows its file, its field and the variables in it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final, Self

from cloudless.yamlfile.problem import FileProblem

At = tuple[int, int]

UNSET: Final = "VariableNotSet"  # the reason of that warning

_QUOTED: Final = re.compile(r"""(?<!\w)(?:'((?:[^'\\]|\\.)+)'|"((?:[^"\\]|\\.)+)")""")
_RECOGNISABLE: Final = 6  # characters; a shorter value is replaced only as a whole word of the message


@dataclass(frozen=True, slots=True)
class Scope:
    """Holds a file's name for messages, the directory to which its paths are relative, and its variables."""

    file: str = ""
    directory: Path = Path("/")
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)


@dataclass(frozen=True, slots=True)
class Substitution:
    """Holds a text before and after interpolation. `values` has None for a variable that is not set."""

    written: str
    result: str = field(repr=False)
    values: Mapping[str, str | None] = field(repr=False)


class Line(int):
    """Is a line number with its source. Its field path is that of `parent` plus `step`, such as `.ports` or `[0]`."""

    scope: Scope
    parent: Line | None
    step: str
    substitution: Substitution | None = None

    def __new__(cls, number: int, scope: Scope, parent: Line | None = None, step: str = "") -> Self:
        """Returns a line number that also carries its scope, its parent line and the step between them."""
        line = super().__new__(cls, number)
        line.scope, line.parent, line.step = scope, parent, step
        return line

    @property
    def path(self) -> str:
        return (self.parent.path + self.step if self.parent is not None else self.step).removeprefix(".")


def scope_of(at: At) -> Scope:
    """Returns the scope that the position's line carries, or an empty scope for a plain number."""
    return at[0].scope if isinstance(at[0], Line) else Scope()


def located(problem: FileProblem) -> FileProblem:
    """Returns the problem with the file and field in which its value was written, and without variables' values."""
    line = problem.line
    if not isinstance(line, Line):
        return problem
    message, remedy, joint = problem.message, problem.remedy, problem.joint
    if (substitution := line.substitution) is not None:
        message, remedy = _hidden(message, substitution, 1), _hidden(remedy, substitution, _RECOGNISABLE)
        joint = joint and joint._replace(item=_hidden(joint.item, substitution, 1))
        unset = [name for name, value in substitution.values.items() if value is None and name not in message]
        if unset and problem.reason != UNSET and "-" not in substitution.written.partition(unset[0])[2][:2]:
            message += f" ({unset[0][:80]} is not set)"
    return replace(
        problem, file=line.scope.file, line=int(line), path=line.path, message=message, remedy=remedy, joint=joint
    )


def _hidden(text: str, substitution: Substitution, length_min: int) -> str:
    """Replaces the values of variables in a message, also if quoted in part or shortened, with their references."""
    values = {name: value for name, value in substitution.values.items() if value}
    if not values:
        return text
    whole = f"{substitution.result} {substitution.result!r}".lower()

    def as_written(found: re.Match[str]) -> str:
        """Replaces a quoted part of an interpolated value with the text as it was written."""
        is_part = (found[1] or found[2]).removesuffix("...").lower() in whole
        return repr(substitution.written[:80]) if is_part else found[0]

    text = _QUOTED.sub(as_written, text)
    for name, value in values.items():
        if len(value) >= length_min:
            edge = (r"(?<![\w{])", r"(?!\w)") if len(value) < _RECOGNISABLE else ("", "")
            text = re.sub(edge[0] + re.escape(value[:200]) + edge[1], f"${{{name}}}", text)
    return text
