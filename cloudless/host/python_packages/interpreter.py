"""Describes the Python of a Linux machine in the terms of uv and of `packaging`."""

from __future__ import annotations

from typing import Final, NamedTuple

from packaging import tags

GLIBC_MINOR: Final = 28  # Debian 10, Ubuntu 20.04 and RHEL 8 have at least this one
_UV_GLIBC_MINORS: Final = (17, 28, *range(31, 41))


class Interpreter(NamedTuple):
    """Describes the Python of a Linux machine. `version` is such as 3.12 or 3.12.4. With a `library` other than gnu and
    musl, only pure Python runs."""

    version: str
    machine: str
    library: str
    glibc_minor: int = GLIBC_MINOR

    def __str__(self) -> str:
        return f"Python {self.version} on {self.machine}" + (f" ({self.library})" if self.library != "gnu" else "")

    @property
    def series(self) -> str:
        """Returns the major and minor version, such as 3.12."""
        return ".".join(self.version.split(".")[:2])

    def uv_platform(self) -> str:
        """Returns the value of `--python-platform`, or nothing if uv has none that takes the right wheels."""
        if self.machine not in ("x86_64", "aarch64"):
            return ""
        minor = max(
            (offered for offered in _UV_GLIBC_MINORS if offered <= self.glibc_minor), default=_UV_GLIBC_MINORS[0]
        )
        known = {"gnu": f"{self.machine}-manylinux_2_{minor}", "musl": f"{self.machine}-unknown-linux-musl"}
        return known.get(self.library, "")

    def wheel_tags(self) -> list[tags.Tag]:
        """Returns the tags of the wheels that it can load, the best first."""
        manylinux = [f"manylinux_2_{minor}" for minor in range(self.glibc_minor, 4, -1)]
        kinds = {
            "gnu": [*manylinux, "manylinux2014", "manylinux2010", "manylinux1"],
            "musl": ["musllinux_1_2", "musllinux_1_1"],
        }
        platforms = [f"{kind}_{self.machine}" for kind in kinds.get(self.library, ())] or ["any"]
        version, name = tuple(map(int, self.series.split("."))), f"cp{self.series.replace('.', '')}"
        return [*tags.cpython_tags(version, [name], platforms), *tags.compatible_tags(version, name, platforms)]

    def markers(self) -> dict[str, str]:
        """Returns the environment of PEP 508. It is complete, because a missing value would be this machine's."""
        full = self.version if self.version != self.series else f"{self.version}.0"
        return {
            "implementation_name": "cpython",
            "implementation_version": full,
            "os_name": "posix",
            "platform_machine": self.machine,
            "platform_python_implementation": "CPython",
            "platform_release": "",
            "platform_system": "Linux",
            "platform_version": "",
            "python_full_version": full,
            "python_version": self.series,
            "sys_platform": "linux",
        }
