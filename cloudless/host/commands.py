"""Runs the host's system tools, such as `mount` and `tc`."""

from __future__ import annotations

import errno
import subprocess
from typing import Final

_OUTPUT_CHARS_MAX: Final = 300


def run_command(*command: str, timeout_s: float, accepted: tuple[int, ...] = (0,)) -> str:
    """Returns the standard output. Blocks. Raises OSError if the program cannot start, times out, or exits with a
    status that is not `accepted`; its `strerror` names the program and the cause."""
    try:
        done = subprocess.run(command, capture_output=True, errors="replace", check=False, timeout=timeout_s)
    except subprocess.TimeoutExpired:
        raise OSError(errno.ETIMEDOUT, f"{command[0]} timed out") from None
    except OSError as error:
        raise OSError(error.errno, f"{command[0]}: {error.strerror}") from None
    if done.returncode not in accepted:
        output = " ".join((done.stderr or done.stdout).split())[-_OUTPUT_CHARS_MAX:]
        raise OSError(errno.EIO, f"{command[0]} failed: {output or f'exit status {done.returncode}'}")
    return done.stdout
