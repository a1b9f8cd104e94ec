"""Describes an error in a YAML file: its position, message and remedy."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from typing import NamedTuple


class Level(Enum):
    """Selects how a terminal shows a problem that is not an error."""

    WARNING = "warning"  # its remedy is something that the user can do
    NOTE = "note"  # the user should know it, and need do nothing
    DETAIL = "detail"  # nothing differs for the user; shown with -v


class Joint(NamedTuple):
    """Holds the wording for several problems of one kind. `message` has `{}` for the list of their items."""

    item: str
    message: str
    remedy: str


@dataclass(frozen=True, slots=True, order=True)
class FileProblem:
    """Describes a problem in a file. `line` and `column` count from 1; line 0 is the whole file. `path` may be
    empty."""

    file: str
    line: int
    column: int
    path: str
    message: str
    remedy: str = ""
    reason: str = ""  # of a warning that a program picks out
    level: Level = field(default=Level.WARNING, compare=False)
    joint: Joint | None = field(default=None, compare=False)

    def __str__(self) -> str:
        where = f"{self.file}:{self.line}" if self.line else self.file
        text = f"{where}: {self.path}: {self.message}" if self.path else f"{where}: {self.message}"
        return f"{text}; {self.remedy}" if self.remedy else text
