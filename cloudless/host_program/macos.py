"""Supports macOS, where the service is a launch agent, and the guest runs in Lima."""

import ctypes
import functools
import os
import plistlib
import shlex
import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from cloudless.errors import FailedPrecondition
from cloudless.host_program import lima
from cloudless.host_program.home import Home
from cloudless.host_program.programs import output_of
from cloudless.host_program.system import PROGRAM, System

LABEL: Final = "dev.cloudless.host"
_CORE_GRAPHICS: Final = "/System/Library/Frameworks/CoreGraphics.framework/CoreGraphics"
_HID_SYSTEM_STATE: Final = 1  # kCGEventSourceStateHIDSystemState
_ANY_INPUT: Final = 0xFFFF_FFFF  # kCGAnyInputEventType
_UNLOAD_TIMEOUT_S: Final = 20  # launchd kills a job that has not ended by then


class MacOs(System):
    name = "macos"
    guest_processes = ("com.apple.Virtualization.VirtualMachine", "qemu-system-")

    def __init__(self) -> None:
        home = Home(Path.home() / "Library/Application Support" / PROGRAM)
        super().__init__(home, launcher=Path.home() / ".local/bin" / PROGRAM, typed=f"~/.local/bin/{PROGRAM}")
        self._program = [str(home.directory / "python/bin/python"), "-I", str(home.archive)]
        self._plist = Path.home() / f"Library/LaunchAgents/{LABEL}.plist"

    def guest(self, name: str) -> lima.Lima:
        """Returns the Lima guest of that name, after removing LIMA_HOME from the process's environment."""
        # Lima's login item does not get this variable, so the instance has to be in the default directory.
        os.environ.pop("LIMA_HOME", None)
        return lima.Lima(name)

    def idle_s(self) -> float | None:
        """Returns the seconds since the user's last input, or None if that is unknown."""
        seconds_since = _seconds_since_event()
        return seconds_since(_HID_SYSTEM_STATE, _ANY_INPUT) if seconds_since else None

    def is_metered(self) -> None:
        """Returns None, because only callbacks of the Network framework report that."""

    def write_launcher(self) -> None:
        """Writes the executable shell script that runs this program with its arguments."""
        self.launcher.parent.mkdir(parents=True, exist_ok=True)
        self.launcher.write_text(f'#!/bin/sh\nexec {shlex.join(self._program)} "$@"\n')
        self.launcher.chmod(0o755)

    def enable_service(self) -> None:
        """Replaces the launch agent and loads it, so that the service runs now and at each login."""
        self.disable_service()
        job = {
            "Label": LABEL,
            "ProgramArguments": [*self._program, "service"],
            "EnvironmentVariables": {"PATH": os.environ.get("PATH", os.defpath)},  # on which limactl was found
            "RunAtLoad": True,
            "KeepAlive": True,
            "ProcessType": "Interactive",  # a throttled service would report late just when the Mac is busy
        }
        self._plist.parent.mkdir(parents=True, exist_ok=True)
        self._plist.write_bytes(plistlib.dumps(job))
        try:
            output_of(["launchctl", "bootstrap", f"gui/{os.getuid()}", str(self._plist)])
        except FailedPrecondition as error:
            remedy = "log in at the Mac's screen, allow the login item in System Settings, and try again"
            raise FailedPrecondition(f"cannot start the service: {error}", remedy=remedy) from None

    def disable_service(self) -> None:
        """Deletes the launch agent's plist, unloads the job, and waits for a while until it is gone."""
        self._plist.unlink(missing_ok=True)
        job = f"gui/{os.getuid()}/{LABEL}"
        with suppress(FailedPrecondition):  # both commands fail once the job is not loaded
            output_of(["launchctl", "bootout", job])
            for _ in range(_UNLOAD_TIMEOUT_S):  # `bootout` does not wait, and `bootstrap` fails meanwhile
                output_of(["launchctl", "print", job])
                time.sleep(1)

    def remove_files(self) -> None:
        """Deletes the launcher and the program's whole home directory."""
        self.launcher.unlink(missing_ok=True)
        shutil.rmtree(self.home.directory)


@functools.cache
def _seconds_since_event() -> Callable[[int, int], float] | None:
    """Returns the CoreGraphics function that gives the seconds since the last input, or None without it."""
    try:
        function = ctypes.CDLL(_CORE_GRAPHICS).CGEventSourceSecondsSinceLastEventType
    except OSError:
        return None
    function.argtypes, function.restype = (ctypes.c_int32, ctypes.c_uint32), ctypes.c_double
    return function
