"""Records the result of a copy: the entries copied and the entries skipped."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

NAMED_MAX: Final = 20


@dataclass(slots=True)
class Report:
    """Counts copied and skipped entries. `left_out` lists the first skipped ones with their reasons."""

    files: int = 0
    bytes: int = 0
    left_out: list[str] = field(default_factory=list)
    left_out_count: int = 0

    def leave_out(self, path: str, why: str) -> None:
        """Counts a skipped entry, and records its path and reason unless too many are named already."""
        self.left_out_count += 1
        if len(self.left_out) < NAMED_MAX:
            clean = path.encode("utf-8", "replace").decode()[:512]
            self.left_out.append(f"{clean}: {why}")
