"""Signed releases for tests."""

from __future__ import annotations

import base64
import gzip
import hashlib
import io
import re
import shutil
import sys
import tarfile
from collections.abc import Iterable, Mapping
from pathlib import Path

from cloudless.release import metadata, parts, signing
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


def release_of_checkout(directory: Path, key: signing.Key, *, files: Mapping[str, bytes] | None = None) -> Release:
    """A tiny release with this checkout's installer, whose programs are those of this environment. Like a real
    bundle, it does not run in Termux until `bin/python3.14` names another ELF interpreter."""
    root = Path(__file__).resolve().parents[2]
    python = f"""#!/bin/sh
        [ -z "${{TERMUX_VERSION:-}}" ] || grep -qs glibc/lib/ld-linux "$(dirname "$0")/python3.14" || exit 127
        [ "$3 ${{4:-}}" != "cloudless.release.updater --check" ] || exit 0
        [ "$1" != -I ] || shift
        PYTHONPATH={root} exec {sys.executable} -P "$@"
    """
    files = {
        "install": (root / "deployments/install").read_bytes(),
        "bin/python": python.encode(),
        "bin/python3.14": b"",
        "bin/cloudless-agent": b'#!/bin/sh\nexec "$(dirname "$0")/python" -P -m cloudless.agent.main "$@"\n',
        **(files or {}),
    }
    for program in ("cloudless-coordinator", "cloudlessctl"):
        files[f"bin/{program}"] = (
            f'#!/bin/sh\nexec "$(dirname "$0")/python" {Path(sys.executable).with_name(program)} "$@"\n'.encode()
        )
    return tiny_release(directory, key, files=files)


def divide(directory: Path, key: signing.Key) -> Release:
    """Gives this machine's bundle of a tiny release its parts, and signs it again. Each part has a file `lib/PART`."""
    release, architecture = metadata.load(directory), metadata.this_architecture()
    bundle = directory / release.bundle(architecture).name
    with tarfile.open(bundle) as archive:
        files = {each.name: content.read() for each in archive if (content := archive.extractfile(each))}
    owners = {"bin/cloudless-coordinator": parts.COORDINATOR, "bin/cloudlessctl": parts.CLI}
    listed, written = [], b""
    for part in parts.ALL:
        members = {name: data for name, data in files.items() if owners.get(name, parts.NODE) == part}
        with tarfile.open(fileobj=(raw := io.BytesIO()), mode="w") as archive:
            for name, data in (members | {f"lib/{part}": part.encode(), f"parts/{part}": b""}).items():
                _add(archive, name, data)
            packed = gzip.compress(raw.getvalue())  # before the end of the archive is written
        listed.append(metadata.Part(architecture, part, len(written), len(packed), hashlib.sha256(packed).hexdigest()))
        written += packed
    bundle.write_bytes(written + gzip.compress(bytes(2 * tarfile.BLOCKSIZE)))
    return signing.sign(directory, key, version=release.version, build=release.build, parts=listed)


def variant(
    source: Path,
    directory: Path,
    key: signing.Key,
    *,
    version: str = "",
    files: Mapping[str, bytes] | None = None,
    architectures: Iterable[str] = (),
    downgrade: bool = False,
) -> Release:
    """Derives a release from a real one, without building. `files` adds or replaces members; a name that starts with
    `cloudless/` is a file of the package. Its programs report the new `build`. By default it has the source's version,
    and a bundle for this machine only."""
    original = metadata.load(source)
    version, files = version or original.version, files or {}
    directory.mkdir(parents=True, exist_ok=True)
    for architecture in architectures or [metadata.this_architecture()]:
        with (
            tarfile.open(source / original.bundle(architecture).name, "r:gz") as old,
            tarfile.open(directory / metadata.bundle_name(version, architecture), "w:gz", compresslevel=1) as new,
        ):
            build = _rewrite(old, new, version, files)
    shutil.copy(source / metadata.INSTALLER, directory)
    if metadata.INSTALLER in files:
        (directory / metadata.INSTALLER).write_bytes(files[metadata.INSTALLER])
    return signing.sign(directory, key, version=version, build=build, downgrade=downgrade)


def _rewrite(old: tarfile.TarFile, new: tarfile.TarFile, version: str, files: Mapping[str, bytes]) -> str:
    """Returns the new build, which `cloudless.build` derives from RECORD."""
    changed, packages, record_name, record = dict(files), "", "", {}
    for member in old:
        above, found, below = member.name.partition("/site-packages/")
        name = below if below.startswith("cloudless") else member.name
        content = old.extractfile(member)
        if name in changed:
            continue
        if content and name == "cloudless/__init__.py":
            changed[name] = re.sub(rb'(__version__ = ").*"', rb'\g<1>%b"' % version.encode(), content.read())
        elif content and re.fullmatch(r"cloudless-.*/RECORD", name):
            packages, record_name = above + found, member.name
            record = dict(line.split(",", 1) for line in content.read().decode().splitlines())
        else:
            new.addfile(member, content)
    for name, data in changed.items():
        if name.startswith("cloudless/"):
            digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
            record[name], name = f"sha256={digest},{len(data)}", packages + name
        _add(new, name, data)
    _add(new, record_name, "".join(f"{name},{rest}\n" for name, rest in record.items()).encode())
    lines = sorted(f"{name},{rest.partition(',')[0]}" for name, rest in record.items() if name.endswith(".py"))
    return f"{version}+{hashlib.sha256(chr(10).join(lines).encode()).hexdigest()[:8]}"


def _add(archive: tarfile.TarFile, name: str, data: bytes) -> None:
    member = tarfile.TarInfo(name)
    member.size, member.mode = len(data), 0o755 if data.startswith(b"#!") else 0o644
    archive.addfile(member, io.BytesIO(data))
