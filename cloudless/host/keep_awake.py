"""Keeps a Linux computer from falling asleep from idleness, but not from sleeping when its lid closes.

No one inhibitor does that everywhere. GNOME's timer ignores logind's inhibitors. With logind's `idle`, KDE no longer
blanks the screen. Logind's `sleep` also refuses the request of a desktop that handles the lid itself.
"""

from __future__ import annotations

import contextlib
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from cloudless.host.logins import Login, Logins

Command = tuple[str, ...]

_WHY: Final = "Batch work is running"
_FOR_EVER: Final = ("sleep", "2147483647")
_OF_DESKTOPS: Final = {  # by the service that the program calls
    "org.gnome.SessionManager": (
        "gnome-session-inhibit",
        "--app-id",
        "Cloudless",
        "--reason",
        _WHY,
        "--inhibit",
        "suspend",
    ),
    "org.freedesktop.PowerManagement.Inhibit": ("kde-inhibit", "--power"),
}
# The shell's input is a pipe from this process, so it ends its group when this process ends, however that happens.
_WHILE_HELD: Final = ("sh", "-c", '("$@"; kill 0) & read -r _; kill 0', "sh")
_FILE_WHILE_HELD: Final = ("sh", "-c", 'trap \'rm -f -- "$1"\' EXIT; trap exit TERM; : >"$1" && read -r _', "sh")
_END_TIMEOUT_S: Final = 2.0


def marker(path: Path) -> Command:
    """Returns the command that keeps an empty file while it is held."""
    return (*_FILE_WHILE_HELD, str(path))


def inhibitors(logins: Logins) -> tuple[list[Command], str]:
    """Returns the commands that keep this computer awake now, and the cause if they may not suffice. Blocks."""
    sessions = logins.sessions()
    if sessions is None:
        return [], "systemd-logind does not answer"
    is_closed, desktop_handles_lid = logins.lid()
    if is_closed:
        return [], ""
    own = [_desktop_inhibitor(logins, login) for login in sessions if login.is_graphical]
    commands = [(*_WHILE_HELD, *command) for command in own if command]
    if own and all(own):
        return commands, ""
    if own and desktop_handles_lid and logins.files("proc/acpi/button/lid/*"):
        return commands, "its desktop offers no inhibitor that leaves the lid working"
    what = "sleep" if own else "idle"
    of_logind = ["systemd-inhibit", f"--what={what}", "--mode=block", "--who=Cloudless", f"--why={_WHY}", *_FOR_EVER]
    return [*commands, (*_WHILE_HELD, *logins.as_self(of_logind))], ""


def _desktop_inhibitor(logins: Logins, login: Login) -> list[str] | None:
    """Returns the inhibitor command of this session's desktop, or None if none is usable."""
    services = logins.services(login)
    for service, command in _OF_DESKTOPS.items():
        if service in services and shutil.which(command[0]):
            return logins.on_desktop(login, *command, *_FOR_EVER)
    return None


class Holder:
    """Keeps commands running. Use it from one thread at a time."""

    def __init__(self) -> None:
        self._running: dict[Command, subprocess.Popen[bytes]] = {}

    def hold(self, commands: Sequence[Command]) -> str:
        """Runs exactly these commands from now on. Returns why one of them has failed since the last call, if any."""
        problem = ""
        for command, process in list(self._running.items()):
            if process.poll() is not None:
                problem = _end(self._running.pop(command)) or "its inhibitor has ended"
        for command in commands:
            if command not in self._running:
                try:
                    self._running[command] = _start(command)
                except OSError as error:
                    problem = str(error)
        for command in set(self._running) - set(commands):
            _end(self._running.pop(command))
        return problem


def _start(command: Command) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, start_new_session=True
    )


def _end(process: subprocess.Popen[bytes]) -> str:
    """Closes the process's input, and returns the end of its error output."""
    with contextlib.suppress(subprocess.TimeoutExpired):
        return " ".join(process.communicate(timeout=_END_TIMEOUT_S)[1].decode(errors="replace").split())[-200:]
    return ""
