"""Tells the host paths that hold an application's data from sockets, devices and the system's own files."""

from __future__ import annotations

from typing import Any, Final

_SYSTEM: Final = ("/dev", "/proc", "/sys", "/run", "/var/run", "/var/log", "/tmp", "/lib/modules")  # noqa: S108
_SYSTEM_FILES: Final = ("/", "/etc/localtime", "/etc/timezone", "/etc/machine-id")


def written_host_paths(spec: Any) -> list[str]:
    """Those that a container can write, sorted. Takes a WorkloadSpec or its message."""
    containers = (*spec.init_containers, *spec.containers)
    written = {mount.name for each in containers for mount in each.volume_mounts if not mount.read_only}
    sources = (each.host_path for each in spec.volumes if each.name in written and each.host_path)
    return sorted({each.path for each in sources if each.path and _holds_data(each.path, each.type)})


def is_within(path: str, directory: str) -> bool:
    return f"{path}/".startswith(f"{directory.rstrip('/')}/")


def _holds_data(path: str, kind: str) -> bool:
    if kind in ("Socket", "CharDevice", "BlockDevice") or path.endswith(".sock") or path in _SYSTEM_FILES:
        return False
    return not any(is_within(path, each) for each in _SYSTEM)
