"""Asks the user at a terminal for consent."""

import select
import sys
from typing import Final, Protocol

ANSWER_S: Final = 60


class _Notes(Protocol):
    def note(self, text: str, /) -> None: ...


def agrees(app: _Notes, question: str) -> bool:
    """Returns whether the user types yes in time. A script on a terminal gives no answer, and must not hang."""
    app.note(f"{question} No answer in {ANSWER_S} s means no.")
    is_answered = sys.platform == "win32" or select.select([sys.stdin], [], [], ANSWER_S)[0]
    return bool(is_answered) and sys.stdin.readline(16).strip().lower() == "yes"
