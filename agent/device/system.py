"""Wraps the device's files and a few system calls, so that tests can substitute a fake device."""

import os
import platform
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from os import statvfs_result as _StatvfsResult  # noqa: N812 (a field below is called os)
from pathlib import Path

from cloudless.agent.rootless import host as host_network
from cloudless.agent.runtime.process import findings
from cloudless.agent.runtime.process.findings import ProbeResult

_ARCHITECTURES = {
    "x86_64": "amd64",
    "amd64": "amd64",
    "aarch64": "arm64",
    "arm64": "arm64",
    "armv8l": "arm",  # a 32-bit program on a 64-bit kernel
    "armv7l": "arm",
    "armv6l": "arm",
}


@dataclass(frozen=True)
class System:
    root: Path
    machine: str  # from uname
    os: str
    kernel: str
    hostname: str
    affinity_cpus: int  # CPUs that this process may use
    statvfs: Callable[[Path], _StatvfsResult]
    probe: Callable[[], Mapping[str, ProbeResult]]
    supplies: str = "/sys/class/power_supply"
    elsewhere: Mapping[str, str] = field(default_factory=dict)  # the directories that stand for others

    @classmethod
    def here(cls, supplies: Path | None = None) -> System:
        """Returns the System of this device. `supplies` is a non-default directory of its power supplies."""
        uname = platform.uname()
        return cls(
            root=Path("/"),
            machine=uname.machine,
            os=uname.system.lower(),
            kernel=uname.release,
            hostname=socket.gethostname(),
            affinity_cpus=_usable_cpus(),
            statvfs=os.statvfs,
            probe=findings.run,
            supplies=str(supplies or cls.supplies),
            elsewhere=host_network.network_files(),
        )

    @classmethod
    def of_replicas(cls) -> System:
        """Returns this device's System with the network of the replicas' bridge. It differs only on a rootless node."""
        return replace(cls.here(), elsewhere={})

    @property
    def arch(self) -> str:
        """Returns amd64, arm64 or arm; for other machines, uname's name."""
        return _ARCHITECTURES.get(self.machine.lower(), self.machine.lower())

    def path(self, path: str) -> Path:
        """Maps an absolute device path to the real one, below the root or in a redirected directory."""
        for directory, other in self.elsewhere.items():
            if path.startswith(f"{directory}/"):
                return Path(other + path.removeprefix(directory))
        return self.root / path.lstrip("/")

    def exists(self, path: str) -> bool:
        """Returns whether the path exists; False if it may not be examined, like much of /dev and /sys on Android."""
        return os.path.exists(self.path(path))

    def read(self, path: str) -> str:
        """Returns a file's text without its trailing newline (or NUL, in device trees), or "" if it cannot be read."""
        try:
            return self.path(path).read_bytes().decode(errors="replace").rstrip("\n\0")
        except OSError:
            return ""

    def number(self, path: str) -> int | None:
        """Returns the integer in a file, or None if it holds none, such as `max`."""
        try:
            return int(self.read(path))
        except ValueError:
            return None

    def names(self, path: str) -> list[str]:
        """Returns a directory's entries, sorted, or none if it does not exist."""
        try:
            return sorted(os.listdir(self.path(path)))
        except OSError:
            return []


def _usable_cpus() -> int:
    """Returns the number of CPUs that this process may run on, or else that of all CPUs."""
    try:
        return len(os.sched_getaffinity(0))
    except AttributeError, OSError:  # the system lacks the call, or denies it
        return os.cpu_count() or 1
