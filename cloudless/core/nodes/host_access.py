"""Decides whether the terms of a node's owner allow the host paths and devices of a spec.

The scheduler decides by the paths as written. The node decides again with the same functions, after it has resolved
symbolic links.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase
from typing import Final

from cloudless.core.spec import Device, Volume, WorkloadSpec, all_containers

READ_ONLY_SUFFIX: Final = ":ro"


def uses_host(spec: WorkloadSpec) -> bool:
    """Returns whether the spec mounts a host path or uses a device."""
    return any(volume.host_path for volume in spec.volumes) or any(
        container.devices for container in all_containers(spec)
    )


def host_access_refusal(spec: WorkloadSpec, *, host_paths: Iterable[str], devices: Iterable[str]) -> str:
    """Returns why the owner's lists of host paths and devices do not allow the spec; empty if they allow it."""
    host_paths, devices = tuple(host_paths), tuple(devices)
    for volume in spec.volumes:
        if volume.host_path is not None:
            refusal = path_refusal(volume.host_path.path, host_paths, writes=is_written(spec, volume))
            if refusal:
                return refusal
    for name in device_names(spec):
        if not is_device_listed(name, devices):
            return f"device {name} is not listed by the node's owner"
    return ""


def is_written(spec: WorkloadSpec, volume: Volume) -> bool:
    """Returns whether a container mounts the host path writable, or the node may have to create it."""
    if volume.host_path is not None and volume.host_path.type.endswith("OrCreate"):
        return True
    mounts = (mount for container in all_containers(spec) for mount in container.volume_mounts)
    return any(mount.name == volume.name and not mount.read_only for mount in mounts)


def device_names(spec: WorkloadSpec) -> Iterator[str]:
    """Yields the device files and CDI names of all containers, without counted requests."""
    return (
        access_name(device)
        for container in all_containers(spec)
        for device in container.devices
        if not is_counted(device)
    )


def is_counted(device: Device) -> bool:
    """Returns whether it asks for a number of devices of a CDI kind, instead of naming one."""
    return bool(device.cdi) and "=" not in device.cdi


def access_name(device: Device) -> str:
    """Returns the name that a grant must allow: `KIND=*` for a counted request, which may get any device of its
    kind."""
    return f"{device.cdi}=*" if is_counted(device) else device.host_path or device.cdi


def policy_names(device: Device) -> list[str]:
    """Returns the names that policies must allow. Stored policies may list single GPUs, and expect a count to mean the
    first ones."""
    return [f"{device.cdi}={n}" for n in range(device.count or 1)] if is_counted(device) else [access_name(device)]


def split_entry(entry: str) -> tuple[str, bool]:
    """Returns the path of an entry of the owner's list, and whether the entry is read-only."""
    return entry.removesuffix(READ_ONLY_SUFFIX), entry.endswith(READ_ONLY_SUFFIX)


def is_within(path: str, directory: str) -> bool:
    """Returns whether the normalized `path` is `directory` or lies below it."""
    return path == directory or path.startswith(directory.rstrip("/") + "/")


def path_refusal(path: str, entries: Iterable[str], *, writes: bool) -> str:
    """Returns why the entries do not allow the path; empty if they do. The longest entry that contains it decides.

    A writable mount is also refused if it contains a read-only entry, which it would make writable.
    """
    listed = [split_entry(entry) for entry in entries]
    containing = [(len(root), read_only) for root, read_only in listed if is_within(path, root)]
    if not containing:
        return f"host path {path} is not listed by the node's owner"
    if writes and max(containing)[1]:
        return f"host path {path} is listed by the node's owner for reading only"
    if writes and (inner := next((root for root, read_only in listed if read_only and is_within(root, path)), "")):
        return f"host path {path} contains {inner}, which the node's owner lists for reading only"
    return ""


def listing_command(entries: Iterable[str], entry: str) -> str:
    """Returns the command with which an owner adds a host path. The flag replaces the list, so it repeats the
    others."""
    others = (other for other in entries if split_entry(other)[0] != split_entry(entry)[0])
    return shlex.join(["sudo", "cloudless-agent", "owner", "set", "--host-paths", ",".join((*others, entry))])


def is_device_listed(name: str, entries: Iterable[str]) -> bool:
    """Returns whether an entry names this device file or CDI device. In an entry, `*` matches any text but a slash."""
    return any(name.count("/") == entry.count("/") and fnmatchcase(name, entry) for entry in entries)
