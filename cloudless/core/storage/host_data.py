"""Tells the host paths that hold an application's data from sockets, devices and the system's own files."""

from __future__ import annotations

from typing import Any, Final

_SYSTEM: Final = ("/dev", "/proc", "/sys", "/run", "/var/run", "/var/log", "/tmp", "/lib/modules")  # noqa: S108
_SYSTEM_FILES: Final = ("/", "/etc/localtime", "/etc/timezone", "/etc/machine-id")


def written_host_paths(spec: Any) -> list[str]:
    """Returns the sorted host paths with data that a container can write. Takes a WorkloadSpec or its message."""
    containers = (*spec.init_containers, *spec.containers)
    written = {mount.name for container in containers for mount in container.volume_mounts if not mount.read_only}
    sources = (volume.host_path for volume in spec.volumes if volume.name in written and volume.host_path)
    return sorted({source.path for source in sources if source.path and _holds_data(source.path, source.type)})


def is_within(path: str, directory: str) -> bool:
    """Returns whether the path is the directory or lies below it, comparing only their text."""
    return f"{path}/".startswith(f"{directory.rstrip('/')}/")


def _holds_data(path: str, kind: str) -> bool:
    """Returns whether the host path is neither a socket, a device, nor part of the system's files."""
    if kind in ("Socket", "CharDevice", "BlockDevice") or path.endswith(".sock") or path in _SYSTEM_FILES:
        return False
    return not any(is_within(path, directory) for directory in _SYSTEM)
