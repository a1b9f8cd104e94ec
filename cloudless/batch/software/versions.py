"""Finds the versions of the programs on this machine."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from typing import Final

UNKNOWN: Final = "?"
_VERSION: Final = r"([0-9]+(?:\.[0-9]+)+)"
_FLAGS: Final = {"-version": "cjpeg convert cwebp ffmpeg", "-v": "pdftotext", "-V": "dot"}
_TIMEOUT_S: Final = 10


def printed_by(program: str) -> str:
    """Runs a program with its flag for the version."""
    flag = next((flag for flag, programs in _FLAGS.items() if program in programs.split()), "--version")
    return _first_in(_output_of([program, flag]))


def recorded_for(program: str) -> str:
    """Asks Homebrew's or Debian's records, for a program that must not be run."""
    path = os.path.realpath(shutil.which(program) or program)
    if in_cellar := re.search(rf"/Cellar/[^/]+/{_VERSION}", path):
        return in_cellar[1]
    package, colon, _ = _output_of(["dpkg-query", "--search", path]).partition(":")
    return _first_in(_output_of(["dpkg-query", "--show", "--showformat=${Version}", package]) if colon else "")


def of_r_library(name: str) -> str:
    """Returns "" if the user lacks R or the library."""
    found = _first_in(_output_of(["Rscript", "-e", "cat(format(packageVersion(commandArgs(TRUE))))", name]))
    return "" if found == UNKNOWN else found


def _first_in(text: str) -> str:
    return found[1] if (found := re.search(_VERSION, text)) else UNKNOWN


def _output_of(command: Sequence[str]) -> str:
    """Returns "" if the command fails."""
    with contextlib.suppress(OSError, subprocess.SubprocessError), tempfile.TemporaryDirectory() as empty:
        done = subprocess.run(command, input=b"", cwd=empty, capture_output=True, check=True, timeout=_TIMEOUT_S)
        return os.fsdecode(done.stdout + done.stderr)
    return ""
