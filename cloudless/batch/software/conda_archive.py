"""Converts conda packages (CEP 35) into the archive that a node unpacks. None of their code runs.

Each package becomes one zstd frame with a part of a tar archive, so the cache serves every batch that needs it. The
files never touch this machine's disk: Windows would lose their links and modes, and macOS the names that differ only
in case. For that reason rattler's installer is not used. The node replaces the prefix; see `core.relocation`.
"""

from __future__ import annotations

import contextlib
import io
import json
import posixpath
import re
import shlex
import shutil
import struct
import sys
import tarfile
import zipfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO, Any, Final, NamedTuple

import msgspec

from cloudless.archive import tarstream
from cloudless.batch.core import artifacts, relocation
from cloudless.batch.files.contents import Extent
from cloudless.host import package_tools
from cloudless.host.python_packages.installation import console_script

FORMAT: Final = 1  # changes whenever a package would give another frame
_NEVER_USED: Final = re.compile(
    r"(info|man|share/(man|doc|info|gtk-doc|gir-1\.0)|etc/conda/test-files)/.*|(.*/)?__pycache__/.*"
)
_FOR_COMPILERS: Final = re.compile(
    r"(include|(lib|share)/(cmake|pkgconfig))/.*|lib/[^/]*\.a|lib/python[^/]*/config-.*\.a"
)
_VARIABLES: Final = re.compile(r"etc/conda/env_vars\.d/(.*)\.json")
_TRAILER: Final = struct.Struct("<I")  # ends a file of the cache: the length of the list of distributions before it


class Layout(NamedTuple):
    """Decides where the files of a conda package go in the environment."""

    site_packages: str  # where the files of a `noarch: python` package go; empty for other packages
    has_compiler: bool  # headers and static libraries are needed

    def path_of(self, name: str) -> str:
        """Returns where a file of the package goes, or nothing if it is left out."""
        first, _, rest = (name := "/".join(tarstream.parts(name))).partition("/")
        if self.site_packages and first in ("site-packages", "python-scripts"):
            name = f"{self.site_packages if first == 'site-packages' else 'bin'}/{rest}"
        is_unused = _NEVER_USED.fullmatch(name) or (not self.has_compiler and _FOR_COMPILERS.fullmatch(name))
        return "" if is_unused else name


def convert(package: Path, frame: Path, name: str, layout: Layout) -> None:
    """Converts a conda package into the zstd frame `frame`. Raises OSError, and ValueError if it is damaged."""
    info: dict[str, bytes] = {}
    names, moved = set(), {}
    try:
        with zstd().open(frame, "wb") as out:
            for entry, content in _entries(package):
                path = layout.path_of(entry.name)
                if content and entry.name in ("info/paths.json", "info/link.json"):
                    info[entry.name] = content.read()
                elif content and (found := _VARIABLES.fullmatch(path)):
                    lines = [f"export {shlex.quote(f'{key}={value}')}\n" for key, value in json.load(content).items()]
                    moved[entry.name] = f"{relocation.ACTIVATION}/{found[1]}.variables.sh"
                    _add_text(out, moved[entry.name], "".join(lines).encode())
                elif content and path:
                    moved[entry.name] = path
                    _add(out, path, content, entry.size, is_program=bool(entry.mode & 0o100) or path[:4] == "bin/")
                    names.update(re.findall(r"/site-packages/([^/-]+)-[^/]*\.(?:dist|egg)-info(?:/|$)", path))
                elif path and (entry.issym() or entry.islnk()):
                    _add_link(out, path, entry, layout)
            _add_text(out, f"{relocation.LISTS}/{name}", msgspec.json.encode(_placeholders(info, moved)))
            for line in json.loads(info.get("info/link.json", "{}")).get("noarch", {}).get("entry_points", ()):
                command, module, function = (part.strip() for part in re.split("[=:]", line))
                _add_text(out, f"bin/{command}", console_script(module=module, function=function))
    except (tarfile.TarError, zipfile.BadZipFile, zstd().ZstdError, EOFError) as error:
        raise ValueError(f"the package {name} is damaged: {error}") from None
    with frame.open("ab") as file:
        file.write((listed := " ".join(sorted(names)).encode()) + _TRAILER.pack(len(listed)))


def distributions(frame: Path) -> list[str]:
    """Returns the names of the Python packages in a converted package."""
    with frame.open("rb") as file:
        file.seek(_frame_bytes(file))
        return file.read()[: -_TRAILER.size].decode().split()


def joined(frames: Sequence[Path]) -> tuple[tuple[Extent, ...], bytes]:
    """Returns the archive of converted packages: parts of their files, and the bytes that end it."""
    extents = []
    for frame in frames:
        with frame.open("rb") as file:
            extents.append(Extent(str(frame.absolute()), 0, _frame_bytes(file)))
    return tuple(extents), zstd().compress(tarstream.END)


def _frame_bytes(file: IO[bytes]) -> int:
    """Returns the size of the zstd frame in a converted package, without its trailer."""
    end = file.seek(-_TRAILER.size, io.SEEK_END)
    return end - int(_TRAILER.unpack(file.read())[0])


def _entries(package: Path) -> Iterator[tuple[tarfile.TarInfo, IO[bytes] | None]]:
    """Yields each tar entry of a conda package, with its content if it is a regular file."""
    with contextlib.ExitStack() as stack:
        file = stack.enter_context(package.open("rb"))
        streams: list[Any] = [file]
        if file.peek(2)[:2] == b"PK":
            outer = stack.enter_context(zipfile.ZipFile(file))
            streams = [zstd().open(outer.open(name)) for name in outer.namelist() if name.endswith(".tar.zst")]
        for stream in streams:
            with stream, tarfile.open(fileobj=stream, mode="r:*" if stream is file else "r:") as tar:
                yield from ((entry, tar.extractfile(entry) if entry.isfile() else None) for entry in tar)


def _placeholders(info: dict[str, bytes], moved: dict[str, str]) -> list[relocation.Placeholder]:
    """Lists the installed files that contain a prefix placeholder, from the package's paths.json."""
    return [
        relocation.Placeholder(moved[entry["_path"]], entry["prefix_placeholder"], entry.get("file_mode") == "binary")
        for entry in json.loads(info.get("info/paths.json", "{}")).get("paths", ())
        if entry.get("prefix_placeholder") and entry["_path"] in moved
    ]


def _add(out: IO[bytes], path: str, content: IO[bytes], size: int, *, is_program: bool) -> None:
    """Writes a read-only file entry to the archive."""
    out.write(tarstream.header(tarstream.Entry(path, tarstream.Kind.FILE, 0o555 if is_program else 0o444, size)))
    shutil.copyfileobj(content, out, artifacts.PART_BYTES)
    out.write(tarstream.padding(size))


def _add_text(out: IO[bytes], path: str, text: bytes) -> None:
    """Adds an executable file with the given content to the archive."""
    _add(out, path, io.BytesIO(text), len(text), is_program=True)


def _add_link(out: IO[bytes], path: str, entry: tarfile.TarInfo, layout: Layout) -> None:
    """Writes a link as a relative symlink, or skips one that leaves the prefix, which a node would refuse."""
    directory = posixpath.dirname(path)
    target = layout.path_of(entry.linkname) if entry.islnk() else posixpath.join(directory, entry.linkname)
    if target and not (target := posixpath.normpath(target)).startswith(("/", "..")):
        relative = posixpath.relpath(f"/{target}", f"/{directory}")
        out.write(tarstream.header(tarstream.Entry(path, tarstream.Kind.SYMLINK, target=relative)))


def zstd() -> Any:
    """Users' projects may run an older Python, in which only batches with programs need the backport."""
    return package_tools.load("compression.zstd" if sys.version_info >= (3, 14) else "backports.zstd")
