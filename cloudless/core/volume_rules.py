"""Validates a workload's volumes and its containers' mounts."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.core.labels import is_dns_label
from cloudless.core.quantity import format_bytes
from cloudless.core.spec import Container, Volume, WorkloadSpec
from cloudless.core.violations import Violation, printable

VOLUMES_MAX: Final = 32
FILES_MAX: Final = 256
FILES_BYTES_MAX: Final = 64 * 2**10  # they are in every revision of the workload
MOUNT_PATH_LENGTH_MAX: Final = 1024
SIZE_LIMIT_BYTES_MIN: Final = 2**20  # an empty file system needs some of it
SIZE_LIMIT_BYTES_MAX: Final = 2**50

# The kernel's own, and what every container has of them.
_KERNEL: Final = ("/proc", "/sys", "/dev")


_FILE_NAME: Final = re.compile(r"(?!\.\.?\Z)[-._a-zA-Z0-9]{1,253}", re.ASCII)  # as Kubernetes has keys


def is_file_name(name: str) -> bool:
    """Whether a file of a volume may have this name, or a secret this key."""
    return _FILE_NAME.fullmatch(name) is not None


def mount_path_problem(path: str) -> str:
    """Why nothing can be mounted there; empty: it can."""
    if not path.startswith("/"):
        return "is not absolute"
    if len(path) > MOUNT_PATH_LENGTH_MAX or "\0" in path:
        return "is too long" if "\0" not in path else "contains a NUL character"
    parts = path.split("/")[1:]
    if path == "/":
        return "is the root directory"
    if any(part in ("", ".", "..") for part in parts):
        return "is not normalized"
    if any(path == own or path.startswith(own + "/") for own in _KERNEL):
        return "is reserved for the kernel"
    return ""


def volumes_violations(spec: WorkloadSpec, path: str) -> Iterator[Violation]:
    """Rules of the volumes, at `path`.volumes, and of what the containers mount."""
    here = f"{path}.volumes"
    if len(spec.volumes) > VOLUMES_MAX:
        yield Violation(here, f"{len(spec.volumes)} volumes are too many", f"use at most {VOLUMES_MAX}")
    names: dict[str, int] = {}
    for index, volume in enumerate(spec.volumes):
        one = f"{here}[{index}]"
        if not is_dns_label(volume.name):
            what = f"{volume.name[:80]!r} is not a valid name" if volume.name else "a name is required"
            yield Violation(
                f"{one}.name", what, "use at most 63 of a-z, 0-9 and -, with a letter or digit at both ends"
            )
        elif volume.name in names:
            first = f"{here}[{names[volume.name]}]"
            yield Violation(f"{one}.name", f"the name {volume.name!r} is already used by {first}", "rename one")
        names.setdefault(volume.name, index)
        yield from _kind(volume, one)
    yield from _size(spec.shm_size_bytes, f"{path}.shmSize")
    if spec.shm_size_bytes and spec.security_context is not None and spec.security_context.host_ipc:
        yield Violation(f"{path}.shmSize", "with hostIPC, /dev/shm is the node's", "remove one of the two")
    for number, container in enumerate(spec.containers):
        for index, mount in enumerate(container.volume_mounts):
            if mount.name and mount.name not in names:
                known = ", ".join(name for name in names if name) or "none"
                what = f"the workload has no volume {mount.name[:80]!r}"
                yield Violation(
                    f"{path}.containers[{number}].volumeMounts[{index}].name", what, f"it has {known}; see {here}"
                )


def _kind(volume: Volume, path: str) -> Iterator[Violation]:
    kinds = [name for name in ("ephemeral", "config", "secret") if getattr(volume, name) is not None]
    if len(kinds) != 1:
        what = f"a volume has one kind, not {' and '.join(kinds)}" if kinds else "a volume needs a kind"
        yield Violation(path, what, "write one of ephemeral: {}, config: {files: {...}} and secret: {name: ...}")
        return
    if volume.ephemeral is not None:
        yield from _size(volume.ephemeral.size_limit_bytes, f"{path}.ephemeral.sizeLimit")
    if volume.secret is not None and not is_dns_label(volume.secret.name):
        what = f"{volume.secret.name[:80]!r} is not a secret's name" if volume.secret.name else "a name is required"
        yield Violation(f"{path}.secret.name", what, "name a secret of the workload's namespace")
    if volume.config is not None:
        yield from _files(volume.config.files, f"{path}.config.files")


def _files(files: Mapping[str, str], path: str) -> Iterator[Violation]:
    if not files:
        yield Violation(path, "there are no files", "write `name: text` lines under it")
    size_bytes = sum(len(name.encode()) + len(text.encode()) for name, text in files.items())
    if size_bytes > FILES_BYTES_MAX or len(files) > FILES_MAX:
        what = f"{size_bytes} bytes in {len(files)} files are too many"
        yield Violation(
            path, what, f"use at most {FILES_BYTES_MAX} bytes in {FILES_MAX} files; put larger data in an image"
        )
    for name in sorted(files):
        if not is_file_name(name):
            yield Violation(
                f"{path}.{name[:80]}", f"{name[:80]!r} is not a valid file name", "use letters, digits, -, _ and ."
            )


def mounts_violations(container: Container, path: str) -> Iterator[Violation]:
    """Rules of one container's mounts by themselves."""
    here = f"{path}.volumeMounts"
    if container.volume_mounts and (container.process or container.module):
        have = "a process" if container.process else "a module"
        yield Violation(
            here, f"volumes require an image and cannot be mounted in {have}", "leave it out, or use only an image"
        )
    if len(container.volume_mounts) > VOLUMES_MAX:
        yield Violation(here, f"{len(container.volume_mounts)} mounts are too many", f"use at most {VOLUMES_MAX}")
    paths: dict[str, int] = {}
    for index, mount in enumerate(container.volume_mounts):
        one = f"{here}[{index}]"
        if not mount.name:
            yield Violation(f"{one}.name", "a name is required", "name one of the workload's volumes")
        yield from printable(mount.mount_path, f"{one}.mountPath")
        if problem := mount_path_problem(mount.mount_path):
            what = f"{mount.mount_path[:80]!r} {problem}" if mount.mount_path else "a path is required"
            yield Violation(f"{one}.mountPath", what, "write a directory in the container, such as /data")
        elif mount.mount_path in paths:
            first = f"{here}[{paths[mount.mount_path]}]"
            what = f"{mount.mount_path[:80]!r} is already used by {first}"
            yield Violation(f"{one}.mountPath", what, "use another directory")
        paths.setdefault(mount.mount_path, index)


def _size(size_bytes: int, path: str) -> Iterator[Violation]:
    if size_bytes < 0:
        yield Violation(path, "an amount cannot be negative", "leave it out or raise it")
    elif 0 < size_bytes < SIZE_LIMIT_BYTES_MIN:
        yield Violation(
            path, f"a size limit of {size_bytes} bytes is too low", f"use at least {format_bytes(SIZE_LIMIT_BYTES_MIN)}"
        )
    elif size_bytes > SIZE_LIMIT_BYTES_MAX:
        yield Violation(path, "the amount is too large", f"use at most {format_bytes(SIZE_LIMIT_BYTES_MAX)}")
