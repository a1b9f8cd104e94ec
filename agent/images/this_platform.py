"""Finds the platform whose images this machine runs. Nothing is emulated."""

import platform as host

from cloudless.agent.images.documents import Platform

# Maps uname's machine to the OCI architecture and variant. Others, such as riscv64, have the same name in both.
_PLATFORMS = {
    "x86_64": ("amd64", ""),
    "aarch64": ("arm64", "v8"),
    "armv8l": ("arm", "v8"),  # a 32-bit system on a 64-bit kernel
    "armv7l": ("arm", "v7"),
    "armv6l": ("arm", "v6"),
    "armv5tel": ("arm", "v5"),
    "armv5tejl": ("arm", "v5"),
    "i686": ("386", ""),
    "i586": ("386", ""),
    "loongarch64": ("loong64", ""),
}


def this_platform() -> Platform:
    return platform_of_machine(host.machine())


def platform_of_machine(machine: str) -> Platform:
    """Returns the Linux OCI platform for a machine name; an unknown name becomes the architecture."""
    architecture, variant = _PLATFORMS.get(machine, (machine, ""))
    return Platform(architecture, "linux", variant)
