"""Defines what the program needs from the host's operating system."""

from abc import ABC, abstractmethod
from pathlib import Path
from typing import ClassVar, Final

from cloudless.host_program.guest import Guest
from cloudless.host_program.home import Home

PROGRAM: Final = "cloudless-host"


class System(ABC):
    """Represents macOS or Windows for the current user. Methods that change it raise CloudlessError and OSError."""

    name: ClassVar[str]  # in a report
    guest_processes: ClassVar[tuple[str, ...]]  # the beginnings of the names of processes that run virtual CPUs

    def __init__(self, home: Home, *, launcher: Path, typed: str) -> None:
        self.home = home
        self.launcher = launcher  # the file that the owner runs
        self.typed = typed  # what the owner types for that

    @abstractmethod
    def guest(self, name: str) -> Guest: ...

    @abstractmethod
    def idle_s(self) -> float | None:
        """Returns the time since the last input from keyboard or mouse, or None if it is unknown."""

    @abstractmethod
    def is_metered(self) -> bool | None:
        """Returns whether the network connection is metered, or None if that is unknown."""

    @abstractmethod
    def write_launcher(self) -> None: ...

    @abstractmethod
    def enable_service(self) -> None:
        """Starts the service now and at each login."""

    @abstractmethod
    def disable_service(self) -> None:
        """Keeps the service from starting again. It may still run."""

    @abstractmethod
    def remove_files(self) -> None:
        """Removes the launcher and the program's directory."""
