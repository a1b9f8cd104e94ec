"""An error in a YAML file: its position, message and remedy."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, order=True)
class Problem:
    """`line` and `column` count from 1; line 0 means the file as a whole. `path` may be empty."""

    file: str
    line: int
    column: int
    path: str
    message: str
    remedy: str = ""
    reason: str = ""  # of a warning that a program picks out

    def __str__(self) -> str:
        where = f"{self.file}:{self.line}" if self.line else self.file
        text = f"{where}: {self.path}: {self.message}" if self.path else f"{where}: {self.message}"
        return f"{text}; {self.remedy}" if self.remedy else text
