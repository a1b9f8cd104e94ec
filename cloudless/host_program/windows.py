"""Supports Windows, where the service starts from the user's Run key, without an administrator, and the guest runs in
WSL."""

import ctypes
import os
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

from cloudless.host_program.home import ARCHIVE, Home
from cloudless.host_program.programs import NO_WINDOW
from cloudless.host_program.system import PROGRAM, System
from cloudless.host_program.wsl import Wsl

assert sys.platform == "win32"

import winreg  # noqa: E402

RUN_KEY: Final = r"Software\Microsoft\Windows\CurrentVersion\Run"
_LAUNCHER: Final = rf"Microsoft\WindowsApps\{PROGRAM}.cmd"  # that directory is on every user's PATH
_IS_METERED: Final = {1: False, 2: True, 3: True}  # by NL_NETWORK_CONNECTIVITY_COST_HINT


class _LastInput(ctypes.Structure):
    _fields_ = (("size_bytes", ctypes.c_uint32), ("tick_ms", ctypes.c_uint32))


class _ConnectivityHint(ctypes.Structure):
    _fields_ = (("level", ctypes.c_int), ("cost", ctypes.c_int), ("flags", ctypes.c_ubyte * 3))


class Windows(System):
    name = "windows"
    guest_processes = ("vmmem",)

    def __init__(self) -> None:
        self._local = Path(os.environ["LOCALAPPDATA"])
        super().__init__(Home(self._local / PROGRAM), launcher=self._local / _LAUNCHER, typed=PROGRAM)

    def guest(self, name: str) -> Wsl:
        return Wsl(name, self.home.disk)

    def idle_s(self) -> float | None:
        """Returns the seconds since the user's last input, or None if that is unknown."""
        last = _LastInput(size_bytes=ctypes.sizeof(_LastInput))
        if not ctypes.windll.user32.GetLastInputInfo(ctypes.byref(last)):
            return None
        return (ctypes.windll.kernel32.GetTickCount() - last.tick_ms) % 2**32 / 1000  # both wrap after 49 days

    def is_metered(self) -> bool | None:
        """Returns whether Windows reports the connection as metered, or None if that is unknown."""
        hint = _ConnectivityHint()
        read = getattr(ctypes.windll.iphlpapi, "GetNetworkConnectivityHint", None)
        if read is None or read(ctypes.byref(hint)) != 0:
            return None
        return _IS_METERED.get(hint.cost)

    def write_launcher(self) -> None:
        """Writes the batch file that runs this program with its own Python."""
        # With the variable, the file is ASCII also if the user's name is not.
        home = rf"%LOCALAPPDATA%\{PROGRAM}"
        self.launcher.parent.mkdir(parents=True, exist_ok=True)
        self.launcher.write_text(f'@"{home}\\python\\Scripts\\python.exe" -I "{home}\\{ARCHIVE}" %*\n')

    def enable_service(self) -> None:
        """Registers the service in the user's Run key, and starts it now."""
        command = [str(self.home.directory / r"python\Scripts\pythonw.exe"), "-I", str(self.home.archive), "service"]
        with winreg.CreateKey(winreg.HKEY_CURRENT_USER, RUN_KEY) as key:
            winreg.SetValueEx(key, PROGRAM, 0, winreg.REG_SZ, subprocess.list2cmdline(command))
        self._start_detached(command, subprocess.DETACHED_PROCESS)

    def disable_service(self) -> None:
        """Removes the program from the user's Run key, without stopping a running service."""
        with winreg.CreateKey(winreg.HKEY_CURRENT_USER, RUN_KEY) as key, suppress(FileNotFoundError):
            winreg.DeleteValue(key, PROGRAM)

    def remove_files(self) -> None:
        """Starts a process that deletes the program's files after 3 s, because Windows cannot delete a running
        program."""
        script = f"ping -n 4 127.0.0.1 & del {_LAUNCHER} & rmdir /s /q {PROGRAM}"
        self._start_detached([os.environ["COMSPEC"], "/d", "/c", *script.split()], NO_WINDOW)

    def _start_detached(self, command: list[str], flags: int) -> None:
        nothing = subprocess.DEVNULL
        flags |= subprocess.CREATE_NEW_PROCESS_GROUP
        subprocess.Popen(command, cwd=self._local, stdin=nothing, stdout=nothing, stderr=nothing, creationflags=flags)
