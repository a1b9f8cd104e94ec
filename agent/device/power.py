"""Detects the power source (Documentation/ABI/testing/sysfs-class-power)."""

import json
import os
import re
import shutil
import signal
import subprocess
from contextlib import suppress
from dataclasses import dataclass, field

from cloudless.agent.device.system import System
from cloudless.agent.runtime.process.processes import descendants

_MAINS = ("Mains", "USB", "Wireless")
NO_BATTERY = -1
TERMUX_TIMEOUT_S = 5.0
_TERMUX_BIN = "/data/data/com.termux/files/usr/bin"
_TERMUX_COMMAND = "termux-battery-status"


@dataclass(frozen=True, slots=True)
class Power:
    source: str  # mains, battery, unknown
    battery_percent: int  # -1: no battery
    battery_celsius: float | None = field(default=None, compare=False)  # only as Android reports it


UNKNOWN = Power("unknown", NO_BATTERY)


def _supplies(system: System, *kinds: str) -> list[str]:
    """Returns the sysfs paths of the power supplies of these types, without those of peripherals."""
    return [
        f"{system.supplies}/{name}"
        for name in system.names(system.supplies)
        if system.read(f"{system.supplies}/{name}/type") in kinds
        and system.read(f"{system.supplies}/{name}/scope") != "Device"  # skips the battery of a mouse or a headset
    ]


def batteries(system: System) -> list[str]:
    """Returns the sysfs paths of the batteries that are present and power the device itself."""
    return [path for path in _supplies(system, "Battery") if system.read(f"{path}/present") != "0"]


def _percent(system: System, path: str) -> int | None:
    """Returns the battery's charge in percent from its capacity, energy or charge files, or None."""
    capacity = system.number(f"{path}/capacity")
    if capacity is not None:
        return capacity
    for quantity in ("energy", "charge"):
        now, full = system.number(f"{path}/{quantity}_now"), system.number(f"{path}/{quantity}_full")
        if now is not None and full:
            return now * 100 // full
    return None


def read(system: System, *, had_battery: bool = False) -> Power:
    """Reads the power source and the battery's level from sysfs.

    A device without any power supply there has no battery: it is on mains power (boards, servers, VMs). Android hides
    its supplies from programs, so there their absence means nothing. Nor does it where they are denied, or if the
    device `had_battery` earlier.
    """
    cells = batteries(system) or _supplies(system, "UPS")
    known = [percent for path in cells if (percent := _percent(system, path)) is not None]
    level = max(0, min(100, sum(known) // len(known))) if known else NO_BATTERY
    states = {system.read(f"{path}/status") for path in cells}
    online = [system.number(f"{path}/online") for path in _supplies(system, *_MAINS)]
    if any(online):
        return Power("mains", level)
    if not cells:
        is_denied = system.exists(system.supplies) and not os.access(system.path(system.supplies), os.R_OK | os.X_OK)
        return Power("unknown" if had_battery or is_denied or is_android(system) else "mains", NO_BATTERY)
    if "Discharging" in states:
        return Power("battery", level)
    if states & {"Charging", "Full", "Not charging"}:
        return Power("mains", level)
    return Power("battery" if online else "unknown", level)


def is_android(system: System) -> bool:
    """Returns whether this is Android. proot-distro replaces the kernel's release, so Termux's directory counts too."""
    return system.exists("/system/build.prop") or system.exists(_TERMUX_BIN) or "android" in system.kernel.lower()


def termux_program(system: System) -> str:
    """Returns the path of the Termux:API battery command if sysfs shows no level, or else an empty string.

    Inside proot, Termux's directory exists but is not always in PATH.
    """
    if not is_android(system) or read(system).battery_percent != NO_BATTERY:
        return ""
    return shutil.which(_TERMUX_COMMAND) or shutil.which(_TERMUX_COMMAND, path=system.path(_TERMUX_BIN)) or ""


def ask_termux(program: str) -> Power | None:
    """Returns the battery as Android reports it, or None without a usable answer within TERMUX_TIMEOUT_S."""
    try:
        status = json.loads(_output(program))
    except OSError, subprocess.TimeoutExpired, ValueError:
        return None
    if not isinstance(status, dict):
        return None
    plugged = str(status.get("plugged"))
    source = "battery" if plugged == "UNPLUGGED" else "mains" if re.fullmatch(r"PLUGGED_\w+", plugged) else "unknown"
    celsius = status.get("temperature")
    # PLUGGED_-1 is unknown: Android did not report it.
    found = Power(source, _termux_percent(status), celsius if isinstance(celsius, int | float) else None)
    return None if found == UNKNOWN else found


def _termux_percent(status: dict[str, object]) -> int:
    """Returns the battery's level from Termux's status, or NO_BATTERY.

    The app omits `percentage` where the device lacks that property, and writes -1 for an unknown level or scale.
    """
    if status.get("present") is False:
        return NO_BATTERY
    for level, scale in ((status.get("percentage"), 100), (status.get("level"), status.get("scale"))):
        if isinstance(level, int) and isinstance(scale, int) and level >= 0 and scale > 0:
            return min(100, level * 100 // scale)
    return NO_BATTERY


def _output(program: str) -> bytes:
    """Runs the Termux program and returns its stdout. On a timeout, it kills the whole process tree and raises.

    Without the Termux:API app, a child of the script waits forever, in another process group. Android stops an app that
    accumulates processes.
    """
    with subprocess.Popen(
        [program], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
    ) as run:
        try:
            return run.communicate(timeout=TERMUX_TIMEOUT_S)[0]
        except subprocess.TimeoutExpired:
            for pid in (*descendants(run.pid), run.pid):
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            raise
