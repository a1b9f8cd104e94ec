"""Measures for how long nobody has used a Linux computer.

No one source serves everywhere. logind's idle hint is never set by many desktops, Wayland has no common query, and X11
admits only its user. Each desktop is therefore asked in several ways, and one that answers in none makes the time
unknown. Terminals count too.
"""

from __future__ import annotations

import contextlib
import math
import os
import re
import select
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import psutil

from cloudless.aio.clock import Clock
from cloudless.host.logins import Login, Logins, owner_of

# Both answer in milliseconds. The second is KDE's, which refuses the call under Wayland.
_MUTTER: Final = "org.gnome.Mutter.IdleMonitor"
_SCREEN_SAVER: Final = "org.freedesktop.ScreenSaver"
_QUERIES: Final = (
    (_MUTTER, "/org/gnome/Mutter/IdleMonitor/Core", _MUTTER, "GetIdletime"),
    (_SCREEN_SAVER, "/ScreenSaver", _SCREEN_SAVER, "GetSessionIdleTime"),
)


class IdleTime:
    """Measures the time since the last user input. Call it every few seconds, from one thread at a time: some sources
    report only changes since the last call."""

    def __init__(self, logins: Logins, clock: Clock) -> None:
        self._logins = logins
        self._clock = clock
        self._inputs: dict[Path, int] = {}  # the open keyboards and pointers
        self._input_at_ms = clock.monotonic_ms()
        self._away_since_ms: dict[Login, int] = {}

    def idle_ms(self) -> float | None:
        """Returns the time since the last input: infinite if nobody is logged in, and None if it is unknown. Blocks."""
        sessions, now_ms = self._logins.sessions(), self._clock.monotonic_ms()
        self._away_since_ms = {
            login: self._away_since_ms.get(login, now_ms) for login in sessions or () if login.is_away
        }
        if sessions is None:
            times = [self._input_idle_ms()]
        else:
            times = [self._of_desktop(login) for login in sessions if login.is_graphical and not login.is_greeter]
        known = [time_ms for time_ms in times if time_ms is not None]
        if len(known) < len(times):
            return None
        return min((*known, *self._terminal_idle_times_ms(sessions or [])), default=math.inf)

    def close(self) -> None:
        """Closes the descriptors of all open input devices."""
        while self._inputs:
            os.close(self._inputs.popitem()[1])

    def _of_desktop(self, login: Login) -> float | None:
        """Returns the idle time of this session's desktop from the first source that answers, or None."""
        for query in _QUERIES:
            if found := re.fullmatch(r"[tu] (\d{1,20})\s*", self._logins.call(login, *query) or ""):
                self.close()
                return int(found[1])
        if login.kind == "x11":  # under Wayland, an X server sees only the input of its own windows
            answer = self._logins.ask(self._logins.on_desktop(login, "xprintidle")) or ""
            if found := re.fullmatch(r"(\d{1,20})\s*", answer):
                return int(found[1])
        if login.has_seat and (time_ms := self._input_idle_ms()) is not None:
            return time_ms
        return self._clock.monotonic_ms() - self._away_since_ms[login] if login.is_away else None

    def _input_idle_ms(self) -> float | None:
        """Returns the time since a keyboard or pointer had events waiting, or None if none can be opened. It never
        reads an event: reopening discards them."""
        waiting = select.poll()
        for descriptor in self._inputs.values():
            waiting.register(descriptor, select.POLLIN)
        paths = self._input_devices()
        if waiting.poll(0) or paths != set(self._inputs):
            self._input_at_ms = self._clock.monotonic_ms()
            self.close()
            try:
                for path in paths:
                    self._inputs[path] = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
            except OSError:
                self.close()
        return self._clock.monotonic_ms() - self._input_at_ms if self._inputs else None

    def _input_devices(self) -> set[Path]:
        """Returns the device files of keyboards and pointers. Sensors are left out, because they never rest."""
        try:
            listed = (self._logins.root / "proc/bus/input/devices").read_text(errors="replace")
        except OSError:
            return set()
        handlers = re.findall(r"^H: Handlers=(.*)$", listed, re.MULTILINE)
        used = [line for line in handlers if re.search(r"\b(kbd|mouse\d+)\b", line)]
        return {self._logins.root / "dev/input" / name for line in used for name in re.findall(r"event\d+", line)}

    def _terminal_idle_times_ms(self, sessions: list[Login]) -> Iterator[float]:
        """Yields the idle time of each login's terminal, from its access time. Replicas' terminals do not count."""
        names = {login.terminal for login in sessions if login.kind == "tty"}
        with contextlib.suppress(OSError):
            names |= {user.terminal or "" for user in psutil.users()}
        paths = [self._logins.root / "dev" / name for name in names if name]
        # sshd opens the session before the terminal, so logind may not know which it is.
        unnamed = {login.uid for login in sessions if login.kind == "tty" and not login.terminal}
        paths += [path for path in self._logins.files("dev/pts/[0-9]*") if owner_of(path) in unnamed]
        for path in paths:
            with contextlib.suppress(OSError):
                yield max(0, self._clock.now_ms() - path.stat().st_atime * 1000)
