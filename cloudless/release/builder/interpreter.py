"""Makes a CPython that runs from any directory, from the conda-forge packages that `constraints/conda.json` pins.

`python -m cloudless.release.builder.interpreter` prints that file with the newest packages.
"""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import rattler
from elftools.elf.elffile import ELFFile

PYTHON: Final = "3.13"
GLIBC: Final = "2.28"  # Debian 10, Ubuntu 20.04 and RHEL 8
EXECUTABLE: Final = f"bin/python{PYTHON}"
STDLIB: Final = f"lib/python{PYTHON}"
PACKAGES: Final = f"{STDLIB}/site-packages"
HEADERS: Final = f"include/python{PYTHON}"

_CHANNEL: Final = "conda-forge"
_SUBDIRS: Final = {"amd64": "linux-64", "arm64": "linux-aarch64"}
_SPECS: Final = (f"python {PYTHON}.* *_cp{PYTHON.replace('.', '')}", "libnghttp2", "pip")  # pip: `workflow build`
_LOADED_BY_NAME: Final = ("lib/libnghttp2.so.14",)
# OpenSSL reads its configuration below the compiled-in prefix, so only root may be able to write there. The
# distribution's configuration would not do: it has options that only the distribution's OpenSSL knows.
_PREFIX: Final = "/opt/cloudless/current"
_UNUSED: Final = re.compile(
    rf".*/__pycache__/.*|{STDLIB}/(lib-dynload/)?"
    r"(config-|_?test|_?tkinter|_?curses|readline|_?xx|idlelib|ensurepip|turtle|pydoc_data|_ctypes_test|.*\.orig$).*"
)
_ZONEINFO: Final = "/usr/share/zoneinfo:/usr/lib/zoneinfo:/usr/share/lib/zoneinfo:/etc/zoneinfo"  # CPython's default


def install(pins: Sequence[Mapping[str, Any]], architecture: str, prefix: Path, *, cache: Path) -> None:
    """Installs the packages whole. Their digests are checked, and none of their scripts runs."""
    channel = rattler.Channel(_CHANNEL).base_url
    records = []
    for pin in pins:
        fields = {name: value for name, value in pin.items() if name != "file"}
        fields |= {"build": rattler.BuildString(pin["build"]), "sha256": bytes.fromhex(pin["sha256"])}
        package = rattler.PackageRecord(**fields)
        records.append(rattler.RepoDataRecord(package, pin["file"], f"{channel}{pin['subdir']}/{pin['file']}", channel))
    asyncio.run(
        rattler.install(
            records,
            prefix,
            cache_dir=cache,
            platform=rattler.Subdir(_SUBDIRS[architecture]),
            execute_link_scripts=False,
            show_progress=False,
            alternative_target_prefix=_PREFIX,
        )
    )


def extract(prefix: Path, target: Path) -> list[dict[str, Any]]:
    """Copies what runs, with its licenses, out of an installation. Returns the records of the packages that it used."""
    names = {str(path.relative_to(prefix)) for path in (prefix / STDLIB).rglob("*") if path.is_file()}
    names = {name for name in names if not _UNUSED.fullmatch(name)} | {EXECUTABLE, *_LOADED_BY_NAME}
    todo = [name for name in names if ".so" in name or name == EXECUTABLE]
    while todo:
        found = {f"lib/{each}" for each in _needed(prefix / todo.pop()) if (prefix / "lib" / each).exists()} - names
        names |= found
        todo += found
    for name in names:
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(prefix / name, target / name)
    for settings in (target / STDLIB).glob("_sysconfigdata_*.py"):
        settings.write_text(re.sub(r"'TZPATH': ('[^']*'\s*)+", f"'TZPATH': '{_ZONEINFO}'", settings.read_text()))
    records = [json.loads(path.read_text()) for path in sorted(prefix.glob("conda-meta/*.json"))]
    used = [record for record in records if names.intersection(record["files"])]
    for record in used:
        if (licenses := Path(record["extracted_package_dir"], "info/licenses")).is_dir():
            shutil.copytree(licenses, target / "licenses" / record["name"])
    return used


def _needed(path: Path) -> Iterator[str]:
    with path.open("rb") as file:
        segment: Any  # a DynamicSegment; CI checks types without the build tools
        for segment in ELFFile(file).iter_segments("PT_DYNAMIC"):
            yield from (tag.needed for tag in segment.iter_tags("DT_NEEDED"))


def _sha256(record: rattler.RepoDataRecord) -> str:
    if record.sha256 is None:
        raise ValueError(f"conda-forge lists no SHA-256 for {record.file_name}, so it cannot be pinned")
    return bytes(record.sha256).hex()


async def _newest(subdir: str) -> list[dict[str, Any]]:
    system = {"__glibc": GLIBC, "__linux": "4.18", "__unix": "0"}
    virtual = [
        rattler.GenericVirtualPackage(rattler.PackageName(n), rattler.Version(v), rattler.BuildString("0"))
        for n, v in system.items()
    ]
    platforms = [rattler.Subdir(subdir), rattler.Subdir("noarch")]
    records = await rattler.solve([_CHANNEL], _SPECS, platforms=platforms, virtual_packages=virtual)
    return [
        {
            "name": record.name.normalized,
            "version": str(record.version),
            "build": str(record.build),
            "build_number": record.build_number,
            "subdir": record.subdir,
            "noarch": "python" if record.noarch.python else None,
            "license": record.license,
            "file": record.file_name,
            "sha256": _sha256(record),
        }
        for record in sorted(records, key=lambda record: record.file_name)
    ]


if __name__ == "__main__":
    json.dump({name: asyncio.run(_newest(subdir)) for name, subdir in _SUBDIRS.items()}, sys.stdout, indent=1)
    sys.stdout.write("\n")
