"""Reads the mounts of a Compose service, in the short and the long syntax, and writes native ones."""

from __future__ import annotations

import posixpath
import re
from dataclasses import dataclass, replace
from typing import Any, Final

from cloudless.manifest.foreign.compose import fields
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.values import (
    append,
    as_list,
    at_of,
    file_mode,
    size,
    size_bytes,
    strings,
    switch,
    written,
)
from cloudless.manifest.foreign.reading import REMOVE_UNLESS_NEEDED, Reader, Writer, word
from cloudless.yamlfile.loader import Mapping
from cloudless.yamlfile.problem import Joint, Level

_WINDOWS_PATH: Final = re.compile(r"[A-Za-z]:[\\/].*:|\\\\")
_TMPFS_MET: Final = ("rw", "exec", "nosuid", "nodev", "noatime", "relatime", "defaults")
_TMPFS_IGNORED: Final = ("noexec", "suid", "dev", "nr_inodes")


@dataclass(frozen=True, slots=True)
class Mount:
    """Describes one mount. `kind` is volume, bind or tmpfs. A volume without a `source` is anonymous, and belongs to
    the service `owner`."""

    kind: str
    source: str
    target: str
    at: At
    read_only: bool = False
    no_copy: bool = False
    sub_path: str = ""
    may_create: bool = True
    size_bytes: int = 0
    mode: int = 0
    owner: str = ""


def mounts_of(source: Reader) -> dict[str, Mount]:
    """Takes `volumes` and `tmpfs`, and returns the mounts by target; a later mount replaces an earlier one."""
    found = []
    for index, node in enumerate(source.nodes("volumes")):
        path = f"{source.below('volumes')}[{index}]"
        if isinstance(node, Mapping):
            found.append(_long(Reader(source.translation, node, path, fields.MOUNT)))
        else:
            found.append(_short(source, source.text_of(node, "volumes"), at_of(node), path))
    for text, at in strings(source, "tmpfs").items():
        target, _, options = text.partition(":")
        found.append(with_tmpfs_options(source, "tmpfs", Mount("tmpfs", "", target, at), options))
    cleaned = [replace(mount, target=clean(mount.target)) for mount in found if mount is not None]
    return {mount.target: mount for mount in cleaned}


def clean(path: str) -> str:
    """Normalizes a POSIX path, including repeated leading slashes."""
    return posixpath.normpath(re.sub("^/+", "/", path)) if path else path


def _short(source: Reader, text: str, at: At, path: str) -> Mount | None:
    """Parses a mount in the short syntax, or reports a problem and returns None."""
    parts = text.split(":")
    if _WINDOWS_PATH.match(text):
        source.translation.report(at, path, "this is a path on Windows", "write a relative path, or name a volume")
        return None
    if len(parts) > 3 or not all(parts):
        source.translation.report(at, path, "this is not [SOURCE:]TARGET[:OPTIONS]", "write it like ./data:/data")
        return None
    name, target, written_options = ["", text, ""] if len(parts) == 1 else [*parts, ""][:3]
    options = written_options.split(",")
    if {"shared", "rshared", "slave", "rslave"}.intersection(options):
        propagation = fields.BIND.fields["propagation"]
        source.translation.report(at, path, f"propagation is not supported: {propagation.text}", propagation.remedy)
    kind = "bind" if name.startswith((".", "/", "~")) else "volume"
    return Mount(kind, name, target, at, "ro" in options, "nocopy" in options)


def _long(mount: Reader) -> Mount | None:
    """Reads a mount in the long syntax, or reports a problem and returns None."""
    kind, name, target = mount.word("type"), mount.word("source"), mount.word("target")
    bind, volume, memory = mount.inner("bind"), mount.inner("volume"), mount.inner("tmpfs")
    found = Mount(
        kind,
        name,
        target,
        mount.place("source") if name else mount.at,
        switch(mount, "read_only"),
        switch(volume, "nocopy"),
        volume.word("subpath"),
        switch(bind, "create_host_path", default=True),
        size(memory, "size"),
        file_mode(memory, "mode"),
    )
    mount.close()
    if kind not in ("volume", "bind", "tmpfs"):
        mount.refuse("type", f"the type {kind[:60]!r} is not supported", "use volume, bind or tmpfs")
    elif kind == "bind" and not name:
        mount.refuse("source", "a bind mount needs a source", "name a file or directory")
    else:
        return found
    return None


def with_tmpfs_options(source: Reader, key: str, mount: Mount, options: str) -> Mount:
    """Returns the mount with options such as `size=64m,ro` applied."""
    has_owner = False
    for option in filter(None, options.split(",")):
        name, _, value = option.partition("=")
        if name == "size":
            mount = replace(mount, size_bytes=size_bytes(source, key, value) or 0)
        elif name == "ro":
            mount = replace(mount, read_only=True)
        elif name == "mode" and re.fullmatch("0?[0-7]{1,4}", value):
            mount = replace(mount, mode=int(value, 8))
        elif name in ("uid", "gid"):
            has_owner = has_owner or value != "0"
        elif name in _TMPFS_IGNORED:
            source.translation.warn(
                mount.at, source.below(key), f"ignored in part: it is mounted without {name}", REMOVE_UNLESS_NEEDED
            )
        elif name not in _TMPFS_MET:
            source.translation.report(mount.at, source.below(key), f"the option {name[:60]!r} is not supported")
    if has_owner and mount.mode and mount.mode & 0o7 != 0o7:
        what = "the directory belongs to root, so every user of the container may write to it"
        source.translation.warn(mount.at, source.below(key), what, "to keep it private, run the service as root")
        return replace(mount, mode=0)
    return mount


class Mounter:
    """Adds volumes to a workload, and mounts to its container."""

    def __init__(self, source: Reader, target: Writer, container: Writer) -> None:
        self.source, self.target, self.container = source, target, container
        self._names = {word(volume, "name") for volume in as_list(written(target, "spec.volumes"))}

    def volume(self, name: str, kind: dict[str, Any], at: At) -> str:
        """Adds a volume unless there is one of this name. Returns the name."""
        if name not in self._names:
            self._names.add(name)
            append(self.target, "spec.volumes", {"name": name, **kind}, at)
        return name

    def mount(self, name: str, mount: Mount) -> None:
        """Appends a volume mount to the container's `volumeMounts`."""
        row = {"name": name, "mountPath": mount.target, "readOnly": mount.read_only or None}
        self.source.translation.count(mount.at, mount.target, values=10)
        append(self.container, "volumeMounts", row | {"subPath": mount.sub_path or None}, mount.at)

    def warn(
        self,
        at: At,
        message: str,
        remedy: str = "",
        *,
        reason: str = "",
        level: Level = Level.WARNING,
        joint: Joint | None = None,
    ) -> None:
        """Records a warning about the service's `volumes` in the translation."""
        self.source.translation.warn(
            at, self.source.below("volumes"), message, remedy, reason=reason, level=level, joint=joint
        )

    def refuse(self, at: At, message: str, remedy: str) -> None:
        self.source.translation.report(at, self.source.below("volumes"), message, remedy)
