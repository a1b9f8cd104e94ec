"""Signed releases for tests."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Iterable, Mapping
from pathlib import Path

from cloudless.release import metadata, signing
from cloudless.release.metadata import Release

_SCRIPT = b"#!/bin/sh\nexit 0\n"
_PROGRAMS = ("python", "cloudless-agent", "cloudless-coordinator", "cloudlessctl")
_TINY = {f"bin/{name}": _SCRIPT for name in _PROGRAMS} | {
    "install": _SCRIPT,
    "units/cloudless-agent.service": b"[Service]\n",
    "units/cloudless-coordinator.service": b"[Service]\n",
}


def new_key(directory: Path, name: str = "key") -> signing.Key:
    """The key of this name in the directory, generated on first use. A device pins its `root`."""
    return signing.ensure_key(directory / f"{name}.json")


def tiny_release(
    directory: Path,
    key: signing.Key,
    version: str = "1.0.0",
    *,
    architectures: Iterable[str] = metadata.ARCHITECTURES,
    files: Mapping[str, bytes] | None = None,
    serial: int = 0,
    downgrade: bool = False,
) -> Release:
    """Writes a release whose programs only exit. `files` adds or replaces members of its bundles."""
    directory.mkdir(parents=True, exist_ok=True)
    members = _TINY | {"VERSION": version.encode()} | dict(files or {})
    for architecture in architectures:
        with tarfile.open(directory / metadata.bundle_name(version, architecture), "w:gz", compresslevel=1) as archive:
            for name, data in members.items():
                _add(archive, name, data)
    (directory / metadata.INSTALLER).write_bytes(members["install"])
    (directory / metadata.INSTALLER).chmod(0o755)
    return signing.sign(
        directory, key, version=version, build=f"{version}+00000000", serial=serial, downgrade=downgrade
    )


def _add(archive: tarfile.TarFile, name: str, data: bytes) -> None:
    member = tarfile.TarInfo(name)
    member.size, member.mode = len(data), 0o755 if data.startswith(b"#!") else 0o644
    archive.addfile(member, io.BytesIO(data))
