"""Asks the user at a terminal for consent."""

import contextlib
import os
import select
import sys
from collections.abc import Callable
from typing import Final, Protocol

ANSWER_S: Final = 60


class _Notes(Protocol):
    def note(self, text: str, /) -> None: ...


def agrees(app: _Notes, question: str) -> bool:
    """Returns whether the user types yes in time. A script on a terminal gives no answer, and must not hang."""
    app.note(f"{question} No answer in {ANSWER_S} s means no.")
    is_answered = sys.platform == "win32" or select.select([sys.stdin], [], [], ANSWER_S)[0]
    return bool(is_answered) and sys.stdin.readline(16).strip().lower() == "yes"


def answer_at_terminal(app: _Notes, question: str, *, is_cancelled: Callable[[], bool]) -> bool | None:
    """Asks at the controlling terminal, because stdin may be a pipe. Returns None if nobody sees the question or
    answers it in time."""
    is_windows = sys.platform == "win32"
    with contextlib.suppress(OSError), open("CONIN$" if is_windows else "/dev/tty", "rb", buffering=0) as terminal:
        if not sys.stderr.isatty() or (not is_windows and os.tcgetpgrp(terminal.fileno()) != os.getpgrp()):
            return None
        app.note(f"{question} [y/N]")
        for _ in range(ANSWER_S * 5):
            if is_cancelled():
                break
            if is_windows or select.select([terminal], [], [], 0.2)[0]:
                return terminal.read(1024).strip().lower() in (b"y", b"yes")
    return None
