"""Validates the host paths and devices of a workload, and the entries by which an owner allows them."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from cloudless.core.nodes.host_access import is_counted, split_entry
from cloudless.core.spec import Container, Device, HostPathVolume, WorkloadSpec, containers_by_path
from cloudless.core.violations import Violation, at_most, bounded

DEVICES_MAX: Final = 64
ENTRIES_MAX: Final = 256  # per list of an owner
PATH_LENGTH_MAX: Final = 1024
HOST_PATH_TYPES: Final = (
    "Directory",
    "DirectoryOrCreate",
    "File",
    "FileOrCreate",
    "Socket",
    "CharDevice",
    "BlockDevice",
)

_CDI_KIND: Final = r"[A-Za-z][A-Za-z0-9_.-]{0,252}/[A-Za-z][A-Za-z0-9_.-]{0,62}"
CDI_NAME: Final = re.compile(_CDI_KIND + r"=[A-Za-z0-9][A-Za-z0-9_.:-]{0,252}")
_CDI_PATTERN: Final = re.compile(_CDI_KIND + r"=[A-Za-z0-9_.:*-]{1,253}")
_PERMISSIONS: Final = re.compile(r"[rwm]{0,3}")


def path_problem(path: str) -> str:
    """Returns why this cannot be a path on a node; empty if it can."""
    if not path.startswith("/"):
        return "is not absolute"
    if len(path) > PATH_LENGTH_MAX:
        return f"is longer than {PATH_LENGTH_MAX} characters"
    if not path.isprintable():
        return "contains a control character"
    return "contains .." if ".." in path.split("/") else ""


def normalized(path: str) -> str:
    """Removes `.` and repeated or trailing slashes from an absolute path. Any other text is returned as it is."""
    return "/" + "/".join(part for part in path.split("/") if part not in ("", ".")) if path.startswith("/") else path


def host_access_violations(spec: WorkloadSpec) -> Iterator[Violation]:
    for index, volume in enumerate(spec.volumes):
        if volume.host_path is not None:
            yield from _host_path_violations(volume.host_path, f"spec.volumes[{index}].hostPath")
    for path, container in containers_by_path(spec):
        if container.devices:
            yield from _device_list_violations(container, f"{path}.devices")
            if spec.security_context is not None and spec.security_context.host_users is False:
                what = "devices do not work in a user namespace"
                yield Violation(f"{path}.devices", what, "remove them, or hostUsers")


def _host_path_violations(source: HostPathVolume, path: str) -> Iterator[Violation]:
    yield from _path_violations(source.path, f"{path}.path", example="/srv/media")
    if source.type and source.type not in HOST_PATH_TYPES:
        what = f"{source.type[:80]!r} is not a type of host path"
        yield Violation(f"{path}.type", what, f"use one of {', '.join(HOST_PATH_TYPES)}, or leave it out")


def _path_violations(text: str, path: str, *, example: str) -> Iterator[Violation]:
    if problem := path_problem(text):
        what = f"{text[:80]!r} {problem}" if text else "a path is required"
        yield Violation(path, what, f"write a path such as {example}")


def _device_list_violations(container: Container, path: str) -> Iterator[Violation]:
    yield from at_most(DEVICES_MAX, "devices", container.devices, path)
    targets: set[str] = set()
    for index, device in enumerate(container.devices):
        here = f"{path}[{index}]"
        yield from _device_violations(device, here)
        yield from _request(device, here)
        target = normalized(device.container_path or device.host_path or device.cdi)
        if target and target in targets:
            yield Violation(here, f"{target[:80]!r} is listed twice", "remove one of the two")
        targets.add(target)


def _request(device: Device, path: str) -> Iterator[Violation]:
    """Checks `count`, `minMemory` and `shared`, which only a counted request may set."""
    if is_counted(device):
        yield from bounded(device.count, f"{path}.count", lowest=0, highest=DEVICES_MAX)
        yield from bounded(device.min_memory_bytes, f"{path}.minMemory", lowest=0, highest=2**50)
        return
    for key, stated in (("count", device.count), ("minMemory", device.min_memory_bytes), ("shared", device.shared)):
        if stated:
            remedy = "remove it, or write only the kind, as in cdi: nvidia.com/gpu"
            yield Violation(f"{path}.{key}", "a named device is not selected, and is always shared", remedy)


def _device_violations(device: Device, path: str) -> Iterator[Violation]:
    if bool(device.host_path) == bool(device.cdi):
        remedy = "write hostPath: /dev/ttyUSB0, or cdi: nvidia.com/gpu=all"
        yield Violation(path, "exactly one of hostPath and cdi is required", remedy)
    elif device.cdi:
        if re.fullmatch(_CDI_KIND if is_counted(device) else CDI_NAME, device.cdi) is None:
            what = f"{device.cdi[:80]!r} is not the name of a CDI device"
            yield Violation(f"{path}.cdi", what, "write a kind, nvidia.com/gpu, or a name, nvidia.com/gpu=all")
        for key, stated in (("containerPath", device.container_path), ("permissions", device.permissions)):
            if stated:
                yield Violation(f"{path}.{key}", "the node's CDI file decides this for a CDI device", "remove it")
    else:
        yield from _path_violations(device.host_path, f"{path}.hostPath", example="/dev/ttyUSB0")
        if device.container_path:
            yield from _path_violations(device.container_path, f"{path}.containerPath", example="/dev/ttyUSB0")
        if _PERMISSIONS.fullmatch(device.permissions) is None:
            what = f"{device.permissions[:80]!r} are not permissions of a device"
            yield Violation(f"{path}.permissions", what, "use any of r, w and m, as in rw")


def host_path_entries(entries: tuple[str, ...]) -> tuple[str, ...]:
    """Returns an owner's host paths, normalized and sorted. Raises ValueError for an invalid entry."""
    _check_count("host_paths", entries)
    found = set()
    for entry in entries:
        path, _ = split_entry(entry)
        if problem := path_problem(path) or ("contains * or a suffix other than :ro" if {"*", ":"} & set(path) else ""):
            raise ValueError(f"host_paths: {entry[:80]!r} {problem}; write /srv/media, or /srv/media:ro")
        found.add(normalized(path) + entry[len(path) :])
    return tuple(sorted(found))


def device_entries(entries: tuple[str, ...]) -> tuple[str, ...]:
    """Returns an owner's devices, normalized and sorted. Raises ValueError for an invalid entry."""
    _check_count("devices", entries)
    for entry in entries:
        if path_problem(entry) and _CDI_PATTERN.fullmatch(entry) is None:
            raise ValueError(
                f"devices: {entry[:80]!r} is neither an absolute path nor a CDI name; write /dev/ttyUSB0, "
                "/dev/ttyUSB* or nvidia.com/gpu=*"
            )
    return tuple(sorted(set(map(normalized, entries))))


def _check_count(key: str, entries: tuple[str, ...]) -> None:
    """Raises ValueError if there are more than `ENTRIES_MAX` entries."""
    if len(entries) > ENTRIES_MAX:
        raise ValueError(f"{key}: {len(entries)} entries are too many; use at most {ENTRIES_MAX}")
