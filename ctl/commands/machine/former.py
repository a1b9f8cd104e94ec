"""Keeps a coordinator that has moved away from this computer from being started again."""

import os
import subprocess
import time
from pathlib import Path
from typing import Final

from cloudless.machine import MOVED_FILE
from cloudless.release.installation import COORDINATOR, Installation
from cloudless.release.metadata import INSTALLER

_STOP: Final = ("--stop", "--role", COORDINATOR)
_LOOKS_MAX: Final = 40
_LOOK_INTERVAL_S: Final = 0.25


def disable(*, is_leaving: bool) -> bool:
    """Disables this user's coordinator if it has moved, and returns whether that was done. `is_leaving`: it may be
    about to learn of its move."""
    own = Installation(home=Path.home())
    directory = own.state / COORDINATOR
    for _ in range(_LOOKS_MAX if is_leaving and os.path.isdir(directory) else 1):
        if os.path.exists(directory / MOVED_FILE):
            command = ["sh", str(own.current / INSTALLER), "--user", *_STOP]
            return not subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False).returncode
        time.sleep(_LOOK_INTERVAL_S)
    return False


def command(data_directory: str) -> str:
    """Returns the command that disables the coordinator with this directory, on its own machine."""
    home, is_users, _ = data_directory.partition("/.local/state/")
    installer = Installation(home=Path(home) if is_users else None).current / INSTALLER
    return " ".join((installer.as_posix(), *_STOP))
