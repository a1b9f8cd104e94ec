"""Test images with any layers and configuration, in the archive format that Docker and the agent both import."""

from __future__ import annotations

import hashlib
import io
import json
import subprocess
import tarfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cloudless.agent.images.this_platform import this_platform
from cloudless.dev.image import BUSYBOX
from cloudless.testing.missing import require_program


@dataclass(frozen=True, slots=True)
class Member:
    """An entry of a layer. `content`: the data of a file, or the target of a link. `owner`: user and group."""

    path: str
    content: bytes | str = b""
    type: bytes = tarfile.REGTYPE
    mode: int = 0o644
    owner: int = 0


def directory(path: str, *, mode: int = 0o755, owner: int = 0) -> Member:
    return Member(path, type=tarfile.DIRTYPE, mode=mode, owner=owner)


def symlink(path: str, target: str, *, owner: int = 0) -> Member:
    return Member(path, target, tarfile.SYMTYPE, 0o777, owner)


def write_image(archive: Path, reference: str, *layers: Sequence[Member], config: Mapping[str, Any]) -> Path:
    """Writes an image of busybox and these layers above it, and returns `archive`."""
    blobs = [tar_of(layer) for layer in (_busybox(), *layers)]
    digests = [hashlib.sha256(blob).hexdigest() for blob in blobs]
    document = {
        "architecture": this_platform().architecture,
        "os": "linux",
        "config": dict(config),
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}" for digest in digests]},
    }
    names = [f"{digest}.tar" for digest in digests]
    manifest = [{"Config": "config.json", "RepoTags": [reference], "Layers": names}]
    members = [Member(name, blob) for name, blob in zip(names, blobs, strict=True)]
    members += [Member("config.json", json.dumps(document)), Member("manifest.json", json.dumps(manifest))]
    archive.write_bytes(tar_of(members))
    return archive


def _busybox() -> list[Member]:
    require_program("busybox")
    applets = subprocess.run([BUSYBOX, "--list"], capture_output=True, text=True, check=True).stdout.split()
    return [
        directory("bin"),
        directory("etc"),
        directory("tmp", mode=0o1777),
        Member("bin/busybox", BUSYBOX.read_bytes(), mode=0o755),
        *(symlink(f"bin/{name}", "busybox") for name in sorted(set(applets) - {"busybox"})),
    ]


def tar_of(members: Sequence[Member]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for member in members:
            content = member.content.encode() if isinstance(member.content, str) else member.content
            info = tarfile.TarInfo(member.path)
            info.type, info.mode, info.uid, info.gid = member.type, member.mode, member.owner, member.owner
            info.mtime = 1_000_000_000
            if info.isreg():
                info.size = len(content)
            else:
                info.linkname = content.decode()
            archive.addfile(info, io.BytesIO(content))
    return buffer.getvalue()
