"""Runs the host's programs, and asks its owner."""

import os
import re
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from cloudless.errors import DeadlineExceeded, FailedPrecondition

# Without this, each program that the service starts on Windows opens a console window.
NO_WINDOW: Final[int] = getattr(subprocess, "CREATE_NO_WINDOW", 0)
AGREED: Final = "CLOUDLESS_YES"  # the variable that answers the questions of a join


def say(text: str) -> None:
    """Prints a line to standard output, and flushes it."""
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def decoded(output: bytes) -> str:
    """Returns a program's output as text. wsl.exe writes its own messages in UTF-16."""
    return output.decode("utf-16-le" if b"\0" in output else "utf-8", errors="replace").strip("\ufeff \r\n")


def output_of(command: Sequence[str], *, timeout_s: float = 120) -> str:
    """Runs a program without a terminal, and returns its output. Raises FailedPrecondition, DeadlineExceeded and
    OSError."""
    name = Path(command[0]).name
    try:
        done = subprocess.run(command, input=b"", capture_output=True, timeout=timeout_s, creationflags=NO_WINDOW)
    except subprocess.TimeoutExpired:
        raise DeadlineExceeded(f"{name} did not answer within {timeout_s:.0f} s", remedy="try again") from None
    if done.returncode != 0:
        cause = decoded(done.stderr) or decoded(done.stdout)
        raise FailedPrecondition(f"{name} exited with status {done.returncode}: {cause[-1000:]}")
    return decoded(done.stdout)


def run_visibly(command: Sequence[str], *, failure: str, remedy: str, stdin: bytes = b"") -> None:
    """Runs a program whose output the owner sees. Raises FailedPrecondition and OSError."""
    if subprocess.run(command, input=stdin).returncode != 0:
        raise FailedPrecondition(f"{failure}; the cause is above", remedy=remedy)


def version_in(text: str) -> tuple[int, ...]:
    """Returns the first version number in a text of any language, or an empty tuple."""
    found = re.search(r"(\d+)\.(\d+)\.(\d+)", text)
    return tuple(map(int, found.groups())) if found else ()


def answer_to(question: str) -> str:
    """Asks at the terminal, because standard input may be a pipe. Returns an empty string without a terminal."""
    try:
        with open("CONIN$" if os.name == "nt" else "/dev/tty", encoding="ascii", errors="replace") as terminal:
            sys.stderr.write(f"{question} ")
            sys.stderr.flush()
            return terminal.readline(80).strip().lower()
    except OSError:
        return ""


def agrees(question: str) -> bool:
    """Returns whether the owner answers yes at the terminal, or has agreed in advance through AGREED."""
    return os.environ.get(AGREED) == "1" or answer_to(f"{question} [y/N]") in ("y", "yes")
