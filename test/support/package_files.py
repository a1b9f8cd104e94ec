"""Writes small wheels, source distributions and conda channels."""

from __future__ import annotations

import hashlib
import io
import json
import re
import tarfile
import zipfile
from collections.abc import Iterable, Mapping, Sequence
from importlib import metadata
from pathlib import Path
from typing import Any

PLACEHOLDER = "/built/" + "placehold_" * 24


def wheel(
    directory: Path, name: str, version: str = "1", *, tag: str = "py3-none-any", requires: Sequence[str] = ()
) -> Path:
    """Its module has `BUILD`, with its version and tag, and its program `NAME` prints that."""
    directory.mkdir(exist_ok=True)
    info, needs = f"{name}-{version}.dist-info", "".join(f"Requires-Dist: {each}\n" for each in requires)
    with zipfile.ZipFile(path := directory / f"{name}-{version}-{tag}.whl", "w") as archive:
        archive.writestr(f"{name}.py", f"BUILD = '{version} {tag}'\ndef main(): print(BUILD)\n")
        archive.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{needs}")
        archive.writestr(f"{info}/WHEEL", f"Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: {tag}\n")
        archive.writestr(f"{info}/entry_points.txt", f"[console_scripts]\n{name} = {name}:main\n")
        archive.writestr(f"{info}/RECORD", "")
    return path


def source_distribution(directory: Path, built: Path, *, fails: bool = False) -> None:
    """Its own backend gives the wheel `built`, so that it needs no index."""
    backend = (
        "def build_wheel(directory, *_, **__):\n"
        f"    open(directory + '/{built.name}', 'wb').write({built.read_bytes()!r})\n"
        f"    return '{built.name}'\n"
    )
    if fails:
        backend = "raise SystemExit('no compiler')\n"
    project = "[build-system]\nrequires = []\nbuild-backend = 'backend'\nbackend-path = ['.']\n"
    stem = "-".join(built.name.split("-")[:2])
    directory.mkdir(exist_ok=True)
    _write_tar(directory / f"{stem}.tar.gz", {f"{stem}/backend.py": backend, f"{stem}/pyproject.toml": project})


def conda_package(
    channel: Path, name: str, files: Mapping[str, str], *, version: str = "1", depends: Sequence[str] = (), **more: Any
) -> None:
    """Adds a package for every platform. A content that starts with `->` is a link, and one with NUL is binary."""
    index = {"name": name, "version": version, "build": "0", "build_number": 0, "depends": list(depends), **more}
    paths = [
        {"_path": path, "prefix_placeholder": PLACEHOLDER, "file_mode": "binary" if "\0" in text else "text"}
        for path, text in files.items()
        if PLACEHOLDER in text
    ]
    for subdir in ("noarch", "linux-64", "linux-aarch64"):
        (channel / subdir).mkdir(parents=True, exist_ok=True)
        if not (listing := channel / subdir / "repodata.json").exists():
            listing.write_text(json.dumps({"info": {"subdir": subdir}, "packages": {}}))
    package = channel / f"noarch/{name}-{version}-0.tar.bz2"
    _write_tar(package, {**files, "info/paths.json": json.dumps({"paths": paths})})
    repodata = json.loads((listing := channel / "noarch/repodata.json").read_text())
    digest = hashlib.sha256(package.read_bytes()).hexdigest()
    repodata["packages"][package.name] = {**index, "subdir": "noarch", "sha256": digest}
    listing.write_text(json.dumps(repodata))


def _write_tar(path: Path, files: Mapping[str, str]) -> None:
    with tarfile.open(path, "w:gz" if path.suffix == ".gz" else "w:bz2") as archive:
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            if text.startswith("->"):
                entry.type, entry.linkname = tarfile.SYMTYPE, text[2:]
            else:
                entry.size, entry.mode = len(text.encode()), 0o755 if text.startswith("#!") else 0o644
            archive.addfile(entry, io.BytesIO(text.encode()))


def repack_installed(directory: Path, names: Iterable[str]) -> None:
    """Makes a wheel of each distribution that is installed here, so that a test needs no index."""
    directory.mkdir(exist_ok=True)
    for installed in map(metadata.distribution, names):
        tag = re.findall(r"(?m)^Tag: (\S+)", installed.read_text("WHEEL") or "")[-1]
        name = re.sub(r"[-.]", "_", installed.name)
        with zipfile.ZipFile(directory / f"{name}-{installed.version}-{tag}.whl", "w") as archive:
            for file in installed.files or ():
                if file.parts[0] != ".." and file.suffix != ".pyc" and "tests" not in file.parts:
                    archive.write(str(file.locate()), str(file))
