"""Validates a workload's volumes and its containers' mounts."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.core.containers.references import secret_sources
from cloudless.core.rules.file import (
    file_volume_violations,
    is_file_volume,
    is_key,
    mode_violations,
    path_parts,
    relative_path_problem,
)
from cloudless.core.spec import (
    Container,
    EphemeralVolume,
    PersistentVolumeSource,
    Volume,
    VolumeMount,
    WorkloadSpec,
    all_containers,
    containers_by_path,
)
from cloudless.core.syntax.labels import is_dns_label, is_dns_name, is_label_key, is_label_value
from cloudless.core.syntax.quantity import format_bytes
from cloudless.core.violations import Violation, at_most, printable

VOLUMES_MAX: Final = 256
MOUNT_PATH_LENGTH_MAX: Final = 1024
SIZE_LIMIT_BYTES_MIN: Final = 2**20  # even an empty file system needs some space
SIZE_LIMIT_BYTES_MAX: Final = 2**50

# The kernel's file systems, which every container has mounted.
_KERNEL: Final = ("/proc", "/sys", "/dev")
_RESERVED: Final = "is reserved for the kernel"
_KINDS: Final = {
    "ephemeral": "ephemeral",
    "persistent": "persistent",
    "config": "config",
    "configMap": "config_map",
    "secret": "secret",
    "projected": "projected",
    "hostPath": "host_path",
}


def is_file_name(name: str) -> bool:
    """Returns whether this is a valid name for a volume's file or a secret's key."""
    return is_key(name)


def mount_target(path: str) -> str:
    """Normalizes an absolute mount path, removing `.` and repeated or trailing slashes."""
    return "/" + "/".join(path_parts(path))


def root_mount(container: Container) -> VolumeMount | None:
    """Returns the mount that replaces the container's root file system, if it has one."""
    return next((mount for mount in container.volume_mounts if mount.mount_path == "/"), None)


def volume_mount_problem(path: str, *, is_host_path: bool = True) -> str:
    """Returns why a manifest cannot mount a volume there; empty if it can. Unlike an image, a manifest may mount within
    /dev. It may also mount a host path at /dev and in /sys."""
    if not path.startswith("/"):
        return "is not absolute"
    target = mount_target(path)
    problem = mount_path_problem(target)
    allowed = target.startswith("/dev/") or (is_host_path and not target.startswith("/proc"))
    return "" if problem == _RESERVED and allowed else problem


def mount_path_problem(path: str) -> str:
    """Returns why nothing can be mounted there; empty if the path is allowed."""
    if not path.startswith("/"):
        return "is not absolute"
    if len(path) > MOUNT_PATH_LENGTH_MAX or "\0" in path:
        return "is too long" if "\0" not in path else "contains a NUL character"
    parts = path.split("/")[1:]
    if path == "/":
        return "is the root directory"
    if any(part in ("", ".", "..") for part in parts):
        return "is not normalized"
    if any(path == reserved or path.startswith(reserved + "/") for reserved in _KERNEL):
        return _RESERVED
    return ""


def volumes_violations(spec: WorkloadSpec, path: str) -> Iterator[Violation]:
    """Validates the volumes at `path`.volumes, and the containers' mounts."""
    here = f"{path}.volumes"
    yield from at_most(VOLUMES_MAX, "volumes", spec.volumes, here)
    names: dict[str, int] = {}
    by_name = {volume.name: volume for volume in spec.volumes}
    containers = {container.name for container in all_containers(spec)}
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
        yield from file_volume_violations(volume, one, containers=containers)
        if volume.persistent is not None:
            yield from _persistent_violations(volume.persistent, spec, by_name, f"{one}.persistent")
    yield from _size(spec.shm_size_bytes, f"{path}.shmSize")
    if spec.shm_size_bytes and spec.security_context is not None and spec.security_context.host_ipc:
        yield Violation(f"{path}.shmSize", "with hostIPC, /dev/shm is the node's", "remove one of the two")
    for place, container in containers_by_path(spec):
        for index, mount in enumerate(container.volume_mounts):
            one = f"{path}{place.removeprefix('spec')}.volumeMounts[{index}]"
            yield from _mounted(mount, by_name, one, volumes=here)
            if (container.process or container.module) and mount.name in by_name:
                yield from _process_or_module_mount_violations(container, mount, by_name[mount.name], one)


def _process_or_module_mount_violations(
    container: Container, mount: VolumeMount, volume: Volume, path: str
) -> Iterator[Violation]:
    """Yields a violation if a process or a Wasm module cannot use this mount."""
    have = "a process" if container.process else "a module"
    if container.module and volume.secret is None:
        yield Violation(path, "a module can mount only secret volumes", "leave it out, or use only an image")
    elif what := _beyond_a_process(mount, volume):
        yield Violation(
            path,
            f"a process cannot mount {what}",
            "use a config map, a secret or a plain ephemeral volume, or an image",
        )
    elif volume.secret is None and _overlaps(mount, container):
        yield Violation(f"{path}.mountPath", "a process cannot have one volume within another", "use separate paths")
    elif mount.sub_path or mount.sub_path_expr:
        yield Violation(path, f"{have} cannot mount a subPath", "choose the files with the volume's items")
    elif container.module and mount_target(mount.mount_path) == "/data":
        yield Violation(f"{path}.mountPath", "/data is the module's own directory", "use another, such as /secrets")


def _beyond_a_process(mount: VolumeMount, volume: Volume) -> str:
    """Describes the first feature of the mount that a process does not support; empty if there is none."""
    ephemeral = volume.ephemeral or EphemeralVolume()
    asked = {
        "a persistent volume": volume.persistent,
        "a host path": volume.host_path,
        "a projected secret": volume.projected and secret_sources(volume),
        "a volume with sizeLimit, memory or fromImage": ephemeral != EphemeralVolume(mode=ephemeral.mode),
        "an ephemeral volume as read-only": volume.ephemeral and mount.read_only,
    }
    return next((what for what, is_asked in asked.items() if is_asked), "")


def _overlaps(mount: VolumeMount, container: Container) -> bool:
    """Returns whether the mount lies within another mount of the container, or contains one."""
    own = f"{mount_target(mount.mount_path)}/"
    others = (f"{mount_target(other.mount_path)}/" for other in container.volume_mounts)
    return any(other != own and (other.startswith(own) or own.startswith(other)) for other in others)


def _mounted(mount: VolumeMount, by_name: Mapping[str, Volume], path: str, *, volumes: str) -> Iterator[Violation]:
    """Checks a mount against the volume that it names, which must exist."""
    volume, target = by_name.get(mount.name), mount_target(mount.mount_path)
    if volume is None:
        if mount.name:
            known = ", ".join(name for name in by_name if name)[:400] or "none"
            what = f"the workload has no volume {mount.name[:80]!r}"
            yield Violation(f"{path}.name", what, f"it has {known}; see {volumes}")
    elif mount.mount_path == "/":
        if volume.persistent is None or not mount.sub_path or mount.read_only:
            what = "'/' is the root directory, where only a writable subPath of a persistent volume can be mounted"
            yield Violation(f"{path}.mountPath", what, "write a directory in the container, such as /data")
    elif volume.host_path is None and volume_mount_problem(target, is_host_path=False) != volume_mount_problem(target):
        what = f"{target[:80]!r} {_RESERVED}"
        yield Violation(f"{path}.mountPath", what, "write a directory in the container, such as /data")
    elif volume.ephemeral is not None and volume.ephemeral.from_image and (mount.sub_path or mount.sub_path_expr):
        yield Violation(path, "a volume with fromImage cannot be mounted with a subPath", "remove one of the two")


def _kind(volume: Volume, path: str) -> Iterator[Violation]:
    """Checks that a volume has exactly one kind, and the settings of an ephemeral one."""
    kinds = [key for key, attribute in _KINDS.items() if getattr(volume, attribute) is not None]
    if len(kinds) != 1:
        what = f"a volume has one kind, not {' and '.join(kinds)}" if kinds else "a volume needs a kind"
        yield Violation(path, what, f"write one of {', '.join(_KINDS)}, as in ephemeral: {{}}")
    elif volume.ephemeral is not None:
        yield from _size(volume.ephemeral.size_limit_bytes, f"{path}.ephemeral.sizeLimit")
        yield from mode_violations(volume.ephemeral.mode, f"{path}.ephemeral.mode", highest=0o7777)
        if volume.ephemeral.mode and volume.ephemeral.from_image:
            what = "with fromImage, the mode is that of the image's directory"
            yield Violation(f"{path}.ephemeral.mode", what, "remove one of the two")


def _persistent_violations(
    source: PersistentVolumeSource, spec: WorkloadSpec, by_name: Mapping[str, Volume], path: str
) -> Iterator[Violation]:
    if bool(source.name) == (source.per_replica is not None):
        yield Violation(path, "exactly one of name and perReplica is required", "write name: VOLUME, or perReplica: {}")
    elif source.per_replica is not None:
        if spec.ordinals is None:
            yield Violation(
                f"{path}.perReplica", "a volume for each replica needs ordinals", "add ordinals: {} to spec"
            )
        yield from _size(source.per_replica.size_bytes, f"{path}.perReplica.size")
        for key, value in source.per_replica.labels.items():
            if not is_label_key(key) or not is_label_value(value):
                what = f"{key[:80]}={value[:80]} is not a label"
                yield Violation(f"{path}.perReplica.labels", what, "write it like app: web")
    elif not is_dns_name(source.name):
        what = f"{source.name[:80]!r} is not a valid volume name"
        yield Violation(f"{path}.name", what, "name a Volume of the workload's namespace")
    if source.copy_from and not is_file_volume(by_name.get(source.copy_from, Volume())):
        what = f"the workload has no file volume {source.copy_from[:80]!r}"
        yield Violation(f"{path}.copyFrom", what, "name one of its config, configMap, secret or projected volumes")


def mounts_violations(container: Container, path: str) -> Iterator[Violation]:
    """Checks one container's mounts, without regard to the volumes."""
    here = f"{path}.volumeMounts"
    yield from at_most(VOLUMES_MAX, "mounts", container.volume_mounts, here)
    paths: dict[str, int] = {}
    for index, mount in enumerate(container.volume_mounts):
        one = f"{here}[{index}]"
        if not mount.name:
            yield Violation(f"{one}.name", "a name is required", "name one of the workload's volumes")
        yield from printable(mount.mount_path, f"{one}.mountPath")
        target = mount_target(mount.mount_path)
        if mount.mount_path != "/" and (problem := volume_mount_problem(mount.mount_path)):
            what = f"{mount.mount_path[:80]!r} {problem}" if mount.mount_path else "a path is required"
            yield Violation(f"{one}.mountPath", what, "write a directory in the container, such as /data")
        elif target in paths:
            what = f"{mount.mount_path[:80]!r} is already used by {here}[{paths[target]}]"
            yield Violation(f"{one}.mountPath", what, "use another directory")
        paths.setdefault(target, index)
        if mount.sub_path and mount.sub_path_expr:
            yield Violation(one, "a mount has subPath or subPathExpr, not both", "remove one of the two")
        for key, text in (("subPath", mount.sub_path), ("subPathExpr", mount.sub_path_expr)):
            if problem := relative_path_problem(text):
                yield Violation(f"{one}.{key}", f"{text[:80]!r} {problem}", "write a path within the volume")


def _size(size_bytes: int, path: str) -> Iterator[Violation]:
    """Checks that a size limit is unset or within bounds."""
    if size_bytes < 0:
        yield Violation(path, "an amount cannot be negative", "leave it out or raise it")
    elif 0 < size_bytes < SIZE_LIMIT_BYTES_MIN:
        yield Violation(
            path, f"a size limit of {size_bytes} bytes is too low", f"use at least {format_bytes(SIZE_LIMIT_BYTES_MIN)}"
        )
    elif size_bytes > SIZE_LIMIT_BYTES_MAX:
        yield Violation(path, "the amount is too large", f"use at most {format_bytes(SIZE_LIMIT_BYTES_MAX)}")
