"""Prints `constraints/bundle.json`: the newest CPython of conda-forge, and the wheels that `constraints.txt` pins.

Run it as `python -m cloudless.release.builder.lock`, with the extra `release`.
"""

import asyncio
import importlib.metadata
import io
import re
import sys
import tarfile
import tempfile
import tomllib
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import msgspec
import rattler
from elftools.elf.elffile import ELFFile
from packageurl import PackageURL

from cloudless.release import checkout, parts
from cloudless.release.builder import packages
from cloudless.release.builder.packages import CHANNEL, GLIBC, MACHINES, PYTHON, Pin
from cloudless.release.builder.tools import run

_SUBDIRS: Final = {"amd64": "linux-64", "arm64": "linux-aarch64"}
_SPECS: Final = (f"python {PYTHON}.* *_cp{PYTHON.replace('.', '')}", "libnghttp2")
_LOADED_BY_NAME: Final = ("lib/libnghttp2.so.14",)
# The dependencies of every installation that an agent never imports.
_ONLY_CLI: Final = (
    "typer", "rich", "textual", "segno", "pathspec", "filelock", "s3transfer", "pip", "deflate", "packaging"
)  # fmt: skip


def _interpreter(architecture: str, scratch: Path) -> Iterator[Pin]:
    """Yields the pins of CPython, and of the packages with the libraries that it loads."""
    system = {"__glibc": GLIBC, "__linux": "4.18", "__unix": "0"}
    virtual = [
        rattler.GenericVirtualPackage(rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0"))
        for name, version in system.items()
    ]
    platforms = [rattler.Subdir(_SUBDIRS[architecture]), rattler.Subdir("noarch")]
    records = asyncio.run(rattler.solve([CHANNEL], _SPECS, platforms=platforms, virtual_packages=virtual))
    pins = [_conda_pin(record) for record in sorted(records, key=lambda record: record.file_name)]
    files: dict[str, tuple[Pin, tarfile.TarInfo, bytes]] = {}
    for pin in pins:
        packages.download(pin, f"{rattler.Channel(CHANNEL).base_url}{pin.file}", scratch / pin.sha256)
        files |= {entry.name: (pin, entry, data) for entry, data in packages.conda_files(scratch / pin.sha256, "pkg")}
    used = {name for name in files if packages.is_of_python(name)} | set(_LOADED_BY_NAME)
    todo = list(used)
    while todo:
        _, entry, data = files[todo.pop()]
        if entry.issym():
            todo += [f"lib/{entry.linkname}"] if f"lib/{entry.linkname}" in files else []
        elif data.startswith(b"\x7fELF"):
            found = {f"lib/{library}" for library in _needed_libraries(data)}.intersection(files) - used
            used |= found
            todo += found
    for pin in pins:
        libraries = sorted(name for name in used if files[name][0] is pin and not packages.is_of_python(name))
        if libraries or pin.name == "python":
            yield msgspec.structs.replace(pin, libraries=tuple(libraries))


def _conda_pin(record: Any) -> Pin:
    name, where = record.name.normalized, {"channel": CHANNEL, "subdir": record.subdir, "build": str(record.build)}
    purl = str(PackageURL("conda", None, name, str(record.version), where))
    file = f"{record.subdir}/{record.file_name}"
    return Pin(name, purl, parts.NODE, file, bytes(record.sha256).hex(), record.size, record.license or "")


def _needed_libraries(data: bytes) -> Iterator[str]:
    """Yields the names of the shared libraries that the ELF file needs directly."""
    segment: Any  # a DynamicSegment; CI checks types without the build tools
    for segment in ELFFile(io.BytesIO(data)).iter_segments("PT_DYNAMIC"):
        yield from (tag.needed for tag in segment.iter_tags("DT_NEEDED"))


def _requirements() -> dict[str, list[str]]:
    """Returns the direct requirements of each part."""
    project = tomllib.loads(checkout.beside("pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    part_of = {name: part for part, names in {**parts.OPTIONAL, parts.CLI: _ONLY_CLI}.items() for name in names}
    wanted: dict[str, list[str]] = {part: [] for part in parts.ALL}
    for requirement in (*project["dependencies"], *extras["agent-core"], *extras["expressions"], *extras["tracing"]):
        if (name := re.split("[<>=;]", requirement)[0]) not in parts.FETCHED_ON_USE:
            wanted[part_of.get(name, parts.NODE)].append(requirement)
    wanted[parts.COORDINATOR] = extras["coordinator-core"]
    return wanted


def _wheels(architecture: str, scratch: Path) -> Iterator[Pin]:
    """Resolves and downloads the wheels for an architecture, and yields a pin for each."""
    command = [sys.executable, "-m", "uv", "--system-certs", "--no-python-downloads", "pip", "compile", "-"]
    command += ["--format=pylock.toml", "--only-binary=:all:", f"--python-version={PYTHON}"]
    command += [f"--python-platform={MACHINES[architecture]}-manylinux_{GLIBC.replace('.', '_')}"]
    command += [f"--constraints={checkout.beside('constraints/constraints.txt')}"]
    resolved, needed_by = {}, dict[str, list[str]]()
    for part, requirements in _requirements().items():
        for package in tomllib.loads(run(command, cwd=scratch, stdin="\n".join(requirements).encode()).decode())[
            "packages"
        ]:
            resolved[package["name"]] = package
            needed_by.setdefault(package["name"], []).append(part)
    for name, package in sorted(resolved.items()):
        first, *others = needed_by[name]
        # The coordinator's and the CLI's parts come only with all parts of that role.
        with_role = first in parts.OF_ROLE["coordinator"] and set(others) <= {parts.COORDINATOR, parts.CLI}
        wheel = min(package["wheels"], key=lambda file: (file["url"].endswith("-any.whl"), "-abi3-" in file["url"]))
        purl = str(PackageURL("pypi", None, name, package["version"]))
        part = first if with_role or not others else parts.NODE
        pin = Pin(name, purl, part, wheel["url"].rpartition("/")[2], wheel["hashes"]["sha256"], wheel["size"])
        packages.download(pin, wheel["url"], scratch / pin.sha256)
        yield msgspec.structs.replace(pin, license=_license(scratch / pin.sha256))


def _license(wheel: Path) -> str:
    """Returns the wheel's license from its expression, classifier or one-line field, or ""."""
    described: Any = next(path for path in zipfile.Path(wheel).iterdir() if path.name.endswith(".dist-info"))
    fields = importlib.metadata.PathDistribution(described).metadata
    classified = [text for text in fields.get_all("Classifier", []) if text.startswith("License ::")]
    named = [*fields.get_all("License-Expression", []), *(text.rpartition(":: ")[2] for text in classified)]
    named += [text for text in fields.get_all("License", []) if "\n" not in text]  # or else the whole text
    return next(iter(named), "")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        lock = {arch: [*_interpreter(arch, Path(directory)), *_wheels(arch, Path(directory))] for arch in MACHINES}
    sys.stdout.buffer.write(msgspec.json.format(msgspec.json.encode(lock), indent=1) + b"\n")
