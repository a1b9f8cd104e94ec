"""Runs the updater's programs: systemd's tools or the scripts in their place, and those of a release.

Every method can raise OSError.
"""

import contextlib
import json
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, Protocol

from cloudless.host.commands import run_command
from cloudless.release.installation import Installation
from cloudless.release.updater.state import Daemon

_TIMEOUT_S: Final = 180  # longer than systemd waits for a unit to stop
_LOG_LINES: Final = 12
_SHOWN: Final = ("ActiveState", "InvocationID", "Job", "NRestarts")


class Host(Protocol):
    def is_wanted(self, role: str) -> bool:
        """Returns whether the role's unit runs or is about to start."""

    def reload(self) -> None: ...

    def restart(self, roles: Sequence[str]) -> None:
        """Restarts the units in order, and resets their counts of restarts. A failed start is no error."""

    def observe(self, role: str) -> Daemon: ...

    def log(self, role: str) -> str:
        """Returns the last lines of the role's log."""

    def owner_allows(self, release: Path) -> bool:
        """Returns whether the owner's terms allow upgrades, as the agent of a trusted release reads them."""

    def check_updater(self, release: Path) -> None:
        """Raises OSError unless the release's own updater can run, which its successor will need."""

    def now_ms(self) -> int:
        """Returns the time of a clock that stops while the machine is suspended."""

    def sleep(self, seconds: float) -> None: ...


class Systemd:
    def __init__(self, installation: Installation) -> None:
        self._installation = installation
        self._systemctl = ("systemctl", "--user") if installation.home else ("systemctl",)

    def is_wanted(self, role: str) -> bool:
        """Returns whether a role's unit is active or has a pending job."""
        unit = self._show(role)
        return unit["ActiveState"] not in ("inactive", "failed") or bool(unit["Job"])

    def reload(self) -> None:
        run_command(*self._systemctl, "daemon-reload", timeout_s=_TIMEOUT_S)

    def restart(self, roles: Sequence[str]) -> None:
        """Clears the failed state of each role's unit and restarts it, tolerating exit status 1."""
        for role in roles:
            for verb in ("reset-failed", "restart"):
                run_command(*self._systemctl, verb, f"cloudless-{role}.service", timeout_s=_TIMEOUT_S, accepted=(0, 1))

    def observe(self, role: str) -> Daemon:
        """Returns the role's invocation id, running and failed flags, and restart count from systemd."""
        unit = self._show(role)
        return Daemon(
            role,
            unit["InvocationID"],
            running=unit["ActiveState"] in ("active", "reloading"),
            failed=unit["ActiveState"] == "failed",
            restarts=int(unit["NRestarts"] or 0),
        )

    def log(self, role: str) -> str:
        """Returns the last lines of a role's service from the journal."""
        with contextlib.suppress(OSError):
            run_command("journalctl", "--sync", timeout_s=30)
        field = "_SYSTEMD_USER_UNIT" if self._installation.home else "_SYSTEMD_UNIT"
        own = f"{field}=cloudless-{role}.service"  # -u would add systemd's lines, which crowd out the cause
        return run_command("journalctl", "-q", "-o", "cat", "-n", str(_LOG_LINES), own, timeout_s=30)

    def owner_allows(self, release: Path) -> bool:
        """Asks the release's agent whether the owner's terms allow upgrades; unreadable terms do not."""
        settings = self._installation.settings / "agent.yaml"
        command = str(release / "bin/cloudless-agent"), "owner", "show", "--config", str(settings)
        shown = run_command(*command, "-o", "json", timeout_s=_TIMEOUT_S, accepted=(0, 1))
        try:
            return json.loads(shown)["terms"]["allowUpgrades"] is True
        except ValueError, LookupError, TypeError:  # unreadable terms allow nothing
            return False

    def check_updater(self, release: Path) -> None:
        run_command(str(release / "bin/python"), "-I", "-m", __package__, "--check", timeout_s=_TIMEOUT_S)

    def now_ms(self) -> int:
        return time.monotonic_ns() // 10**6

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def _show(self, role: str) -> dict[str, str]:
        """Returns the properties of a role's unit from `systemctl show`."""
        unit = f"cloudless-{role}.service"
        return _properties(run_command(*self._systemctl, "show", "-p", ",".join(_SHOWN), unit, timeout_s=_TIMEOUT_S))


class Scripts(Systemd):
    """Controls the daemons of a user who has no systemd, through the scripts that the installer has written."""

    def reload(self) -> None:
        pass

    def restart(self, roles: Sequence[str]) -> None:
        for role in roles:
            run_command(str(self._installation.script(role)), "restart", timeout_s=_TIMEOUT_S, accepted=(0, 1))

    def log(self, role: str) -> str:
        return run_command("tail", "-n", str(_LOG_LINES), str(self._installation.state / f"{role}.log"), timeout_s=30)

    def _show(self, role: str) -> dict[str, str]:
        """Returns the properties that a role's script prints for `show`."""
        return _properties(run_command(str(self._installation.script(role)), "show", timeout_s=_TIMEOUT_S))


def _properties(shown: str) -> dict[str, str]:
    return dict.fromkeys(_SHOWN, "") | dict(line.partition("=")[::2] for line in shown.splitlines())
