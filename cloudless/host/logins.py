"""Asks systemd-logind who is logged in, and reaches the D-Bus of a user's desktop. Every call blocks.

It runs systemd's own programs, because a desktop's bus admits only processes of its user.
"""

from __future__ import annotations

import os
import pwd
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.host.commands import run_command

_TIMEOUT_S: Final = 2.0
_LOGIND: Final = ("org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager")
_BUS: Final = ("org.freedesktop.DBus", "/org/freedesktop/DBus", "org.freedesktop.DBus")
_PROPERTIES: Final = ("User", "Type", "Class", "State", "Seat", "TTY", "Display", "LockedHint", "IdleHint")
_SESSIONS_MAX: Final = 256


@dataclass(frozen=True, slots=True)
class Login:
    """Describes a logind session. `is_away`: its desktop reports that it is locked or idle; many never do."""

    uid: int
    kind: str  # tty, x11, wayland, mir or unspecified
    is_greeter: bool = False
    is_active: bool = True
    has_seat: bool = False
    terminal: str = ""
    display: str = ""
    is_away: bool = False

    @property
    def is_graphical(self) -> bool:
        return self.is_active and self.kind in ("x11", "wayland", "mir")


class Logins:
    """Queries logind's sessions, and runs commands in their desktops. `as_self` turns a command into one that runs with
    the user's id on the device, which differs in a user namespace. `root` holds /dev, /proc, /run and /tmp."""

    def __init__(self, root: Path = Path("/"), as_self: Callable[[Sequence[str]], list[str]] = list) -> None:
        self.root = root
        self.as_self = as_self
        self._uid: int | None = None

    def sessions(self) -> list[Login] | None:
        """Returns the sessions that are not closing, or None if logind does not answer."""
        listed = self.ask(self.as_self(["loginctl", "list-sessions", "--no-legend"]))
        if listed is None:
            return None
        names = [line.split()[0] for line in listed.splitlines() if line.strip()][:_SESSIONS_MAX]
        if not names:
            return []
        shown = self.ask(self.as_self(["loginctl", "show-session", *(f"-p{name}" for name in _PROPERTIES), *names]))
        if shown is None:
            return None
        blocks = [dict(line.partition("=")[::2] for line in block.splitlines()) for block in shown.split("\n\n")]
        return [self._parse_login(block) for block in blocks if "User" in block and block.get("State") != "closing"]

    def _parse_login(self, properties: dict[str, str]) -> Login:
        """Builds a login from logind's session properties, treating a tty that runs `startx` as X11."""
        uid, kind, has_seat = int(properties["User"]), properties.get("Type", ""), bool(properties.get("Seat"))
        is_away = properties.get("LockedHint") == "yes" or (kind != "tty" and properties.get("IdleHint") == "yes")
        if kind == "tty" and has_seat and uid in map(owner_of, self.files("tmp/.X11-unix/X*")):
            kind = "x11"  # `startx` leaves the session's type as it is
        return Login(
            uid,
            kind,
            is_greeter=properties.get("Class") in ("greeter", "lock-screen"),
            is_active=properties.get("State") == "active",
            has_seat=has_seat,
            terminal=properties.get("TTY", ""),
            display=properties.get("Display", ""),
            is_away=is_away,
        )

    def lid(self) -> tuple[bool, bool]:
        """Returns whether the lid is closed, and whether a desktop handles it in logind's place."""
        answer = self.ask(self.as_self(["busctl", "get-property", *_LOGIND, "LidClosed", "BlockInhibited"])) or ""
        return answer.startswith("b true"), "handle-lid-switch" in answer

    def on_desktop(self, login: Login, *command: str) -> list[str] | None:
        """Returns the command as it runs in that session's desktop, or None if this process may not act as its user."""
        if self._uid is None:
            self._uid = int(self.ask(self.as_self(["id", "-u"])) or os.geteuid())
        try:
            user = pwd.getpwuid(login.uid)
        except KeyError:
            return None
        in_desktop = [
            *("env", "-i", f"PATH={os.environ.get('PATH', os.defpath)}", f"HOME={user.pw_dir}"),
            f"DBUS_SESSION_BUS_ADDRESS=unix:path={self.root / f'run/user/{login.uid}/bus'}",
            f"DISPLAY={login.display or ':0'}",
            *command,
        ]
        if login.uid == self._uid:
            return self.as_self(in_desktop)
        as_other = ["setpriv", f"--reuid={login.uid}", f"--regid={user.pw_gid}", "--clear-groups"]
        return [*as_other, *in_desktop] if self._uid == 0 else None

    def call(self, login: Login, *method: str) -> str | None:
        """Returns the answer of a service on the desktop's bus as `busctl` prints it. It starts no service."""
        return self.ask(self.on_desktop(login, "busctl", "--user", "--auto-start=no", "call", *method))

    def services(self, login: Login) -> list[str]:
        """Returns the names on the D-Bus of this session's desktop."""
        return (self.call(login, *_BUS, "ListNames") or "").replace('"', "").split()

    def ask(self, command: Sequence[str] | None) -> str | None:
        """Returns the command's output, or None if it fails."""
        try:
            return None if command is None else run_command(*command, timeout_s=_TIMEOUT_S)
        except OSError:
            return None

    def files(self, pattern: str) -> list[Path]:
        """Returns the sorted paths below `root` that match the pattern, or none after an error."""
        try:
            return sorted(self.root.glob(pattern))
        except OSError:
            return []


def owner_of(path: Path) -> int | None:
    """Returns the uid that owns the path, or None if it cannot be read."""
    try:
        return path.stat().st_uid
    except OSError:
        return None
