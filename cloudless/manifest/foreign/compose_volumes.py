"""Converts Compose volumes: anonymous volumes and tmpfs, which are deleted with their replica, and /dev/shm's size."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from cloudless.manifest.foreign.deploying import size_bytes
from cloudless.manifest.foreign.reading import ANYTHING, Reader, Writer
from cloudless.manifest.loader import Mapping as MappingNode
from cloudless.manifest.loader import Node, Scalar
from cloudless.manifest.loader import Sequence as SequenceNode

KEPT: Final = "volumes are deleted with their replica: keep persistent data outside the fabric"
# What holds for every volume here, and who may use a folder that nobody else sees.
_OPTIONS_MET: Final = ("rw", "exec", "nosuid", "nodev", "mode", "uid", "gid")


@dataclass(frozen=True, slots=True)
class _Mount:
    path: str
    at: tuple[int, int]
    read_only: bool = False
    size_bytes: int = 0  # 0: no limit
    from_image: bool = False


def mounted(source: Reader, target: Writer, container: Writer) -> None:
    """Takes `volumes`, `tmpfs` and `shm_size` from a service."""
    at = source.place("shm_size")
    if (size := source.word("shm_size")) and (shm_bytes := size_bytes(source, "shm_size", size)):
        target.text("spec.shmSize", str(shm_bytes), at)
    mounts = [
        mount
        for index, node in enumerate(source.nodes("volumes"))
        if (mount := _volume(source, node, f"{source.below('volumes')}[{index}]")) is not None
    ]
    node = source.take("tmpfs")
    folders = node.items if isinstance(node, SequenceNode) else [] if node is None else [node]
    mounts += [_in_memory(source, each) for each in folders]
    volumes, rows = [], []
    for number, mount in enumerate(mounts):
        at = mount.at
        volume_row, mount_row = Writer(at), Writer(at)
        volume_row.text("name", f"volume-{number}", at)
        volume_row.put("ephemeral", MappingNode(*at))
        if mount.size_bytes:
            volume_row.text("ephemeral.sizeLimit", str(mount.size_bytes), at)
        if mount.from_image:
            volume_row.switch("ephemeral.fromImage", on=True, at=at)
        mount_row.text("name", f"volume-{number}", at)
        mount_row.text("mountPath", mount.path, at)
        if mount.read_only:
            mount_row.switch("readOnly", on=True, at=at)
        volumes.append(volume_row.node)
        rows.append(mount_row.node)
    target.list("spec.volumes", volumes, source.at)
    container.list("volumeMounts", rows, source.at)


def _volume(source: Reader, node: Node, path: str) -> _Mount | None:
    at = (node.line, node.column)
    if isinstance(node, Scalar):
        name, separator, _ = node.text.partition(":")
        if separator or not name.startswith("/"):
            source.translation.report(at, path, f"{name[:60]!r} is a named volume or a host path", KEPT)
            return None
        return _Mount(name, at, from_image=True)
    volume = Reader(source.translation, node, path)
    volume.passes("type", "tmpfs")
    from_image = False
    if volume.peek("type") == "volume" and not volume.peek("source"):
        volume.take("type")
        options = volume.inner("volume")
        from_image = options.word("nocopy").lower() != "true"
        options.close()
    folder, read_only = volume.word("target"), volume.word("read_only") == "true"
    memory = volume.inner("tmpfs")
    size = memory.word("size")
    limit = size_bytes(memory, "size", size) if size else 0
    memory.passes("mode", ANYTHING)
    memory.close()
    volume.hints({"type": KEPT, "source": KEPT})
    volume.close()
    return _Mount(folder, at, read_only, limit or 0, from_image)


def _in_memory(source: Reader, node: Node) -> _Mount:
    """`/run:size=64m,ro`."""
    path, _, options = source.text_of(node, "tmpfs").partition(":")
    read_only, limit = False, 0
    for option in filter(None, options.split(",")):
        name, _, value = option.partition("=")
        if name == "size":
            limit = size_bytes(source, "tmpfs", value) or 0
        elif name == "ro":
            read_only = True
        elif name not in _OPTIONS_MET:
            source.refuse("tmpfs", f"{name[:60]!r} is not supported")
    return _Mount(path, (node.line, node.column), read_only, limit)
