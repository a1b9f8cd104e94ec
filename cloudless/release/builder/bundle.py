"""Packs each package into a cached segment, and joins the segments into the parts of a bundle."""

import hashlib
import os
import platform
import shutil
import sys
import tarfile
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from cloudless.errors import FailedPrecondition
from cloudless.host.files import put_in_place
from cloudless.release import metadata, parts
from cloudless.release.builder import packages, program, stripping
from cloudless.release.builder.packages import EXECUTABLE, HEADERS, MACHINES, PYTHON, Member, Pin
from cloudless.release.builder.tools import Tools, run

_MODIFIED_S: Final = 946_684_800  # in the past, also for a device without a clock
_BUFFER_BYTES: Final = 2**23
_AT_ONCE: Final = 4
_UNUSED_S_MAX: Final = 30 * 24 * 3600
# Validated by hash, so that it stays valid in a copy with other modification times, and is never rewritten.
_COMPILE: Final = """
import glob, py_compile
for name in glob.glob("lib/**/*.py", recursive=True):
    py_compile.compile(name, doraise=True, invalidation_mode=py_compile.PycInvalidationMode.CHECKED_HASH)
"""


class Bundler:
    """Builds the bundle of an architecture from cached segments. `cache` is shared by builds, and the caller holds its
    lock. `own` keeps the segments of these sources. A `light` bundle has no C extensions, and has bytecode only for
    CPython and the agent's own modules."""

    def __init__(self, *, cache: Path, own: Path, scratch: Path, tools: Tools, light: bool) -> None:
        """Hashes the builder's own sources as the cache's recipe, and creates the shared cache directory."""
        self._shared, self._own, self._scratch = cache / "packages", own, scratch
        self._tools, self._light = tools, light
        self._interpreter_lock = threading.Lock()
        recipe = b"".join(Path(path).read_bytes() for path in (__file__, packages.__file__, stripping.__file__))
        self._recipe = hashlib.sha256(recipe).hexdigest()[:8]
        self._shared.mkdir(exist_ok=True)

    def write(self, architecture: str, archive: Path) -> list[metadata.Part]:
        """Writes the bundle, and returns its parts."""
        self._python()  # before the threads, which would download its packages twice
        pins = packages.pins(architecture)
        missing = [pin for pin in pins if not self._path(self._stem(pin)).exists()]
        if wheels := [pin for pin in missing if not pin.is_conda]:
            self._download_wheels(wheels)
        for pin in missing:
            self._download(pin)
        makers: list[tuple[str, Callable[[], Path]]] = []
        makers += [(pin.part, partial(self._package, pin)) for pin in pins]
        makers += [(part, partial(self._program, part)) for part in parts.ALL]
        pool = ThreadPoolExecutor(_AT_ONCE)
        try:
            futures = [(part, pool.submit(make)) for part, make in makers]
            segments = [(part, future.result()) for part, future in futures]
        finally:
            pool.shutdown(cancel_futures=True)
        compiled = [] if self._light else self._tools.extensions(architecture, self._headers(architecture))
        listed = []
        with archive.open("wb") as file:
            for name in parts.ALL:
                last = [
                    member for member in compiled if program.part_of(member.name.split("site-packages/")[1]) == name
                ]
                last.append(Member(f"parts/{name}", b""))  # shows that the part is unpacked
                offset, digest = file.tell(), hashlib.sha256()
                for data in _joined((path for part, path in segments if part == name), last):
                    file.write(data)
                    digest.update(data)
                listed.append(metadata.Part(architecture, name, offset, file.tell() - offset, digest.hexdigest()))
            file.write(packages.compressed(bytes(2 * tarfile.BLOCKSIZE)))  # the end of a tar archive
        self._prune()
        return listed

    def _package(self, pin: Pin) -> Path:
        """Returns the cached segment of a package, and packs it if it is missing."""

        def members() -> Iterator[Member]:
            """Downloads a pinned package, yields its files, and then deletes the archive."""
            archive = self._download(pin)
            yield from packages.members(pin, archive)
            archive.unlink()

        return self._segment(self._stem(pin), members(), essential=pin.is_conda)

    def _stem(self, pin: Pin) -> Path:
        return self._shared / f"{pin.name}-{pin.sha256[:16]}-{self._recipe}"

    def _path(self, stem: Path) -> Path:
        return stem.with_name(stem.name + (".light.gz" if self._light else ".gz"))

    def _program(self, part: str) -> Path:
        """Builds the cached segment with Cloudless's own files of one part, and returns its path."""
        return self._segment(self._own / part, program.members(part), essential=part == parts.NODE)

    def _segment(self, stem: Path, members: Iterable[Member], *, essential: bool) -> Path:
        """Returns the path of a segment, and packs the members if it is missing. An `essential` one always has
        bytecode: replicas import it from a directory that they cannot write."""
        path = self._path(stem)
        if not path.exists():
            if essential or not self._light:
                members = self._with_bytecode(members)
            unfinished = path.with_suffix(".partial")
            with unfinished.open("wb") as file:
                file.writelines(_packed(members))
            put_in_place(unfinished, path)
        path.touch()
        return path

    def _with_bytecode(self, members: Iterable[Member]) -> Iterator[Member]:
        """Yields the members, followed by the compiled bytecode of their Python files."""
        with tempfile.TemporaryDirectory(dir=self._scratch) as directory:
            tree = Path(directory)
            for member in members:
                if member.name.endswith(".py"):
                    packages.write(member, tree)
                yield member
            if any(tree.iterdir()):
                run([*self._python(), "-I", "-S", "-W", "ignore", "-c", _COMPILE], cwd=tree)
            for path in sorted(tree.rglob("*.pyc")):
                yield Member(str(path.relative_to(tree)), path.read_bytes())

    def _python(self) -> list[str]:
        """Returns the command of an interpreter whose bytecode the bundles' one accepts."""
        here = metadata.this_architecture()
        if platform.python_version().startswith(f"{PYTHON}.") and sys.implementation.name == "cpython":
            return [sys.executable]
        with self._interpreter_lock:
            if platform.libc_ver()[0] != "glibc" or here not in MACHINES:  # the bundles' interpreter does not run here
                return self._tools.python()
            pins = [pin for pin in packages.pins(here) if pin.is_conda]
            members = (member for pin in pins for member in packages.members(pin, self._download(pin)))
            return [str(self._unpacked("interpreter", pins, members) / EXECUTABLE)]

    def _headers(self, architecture: str) -> Path:
        """Unpacks Python's C headers for an architecture into the cache, and returns their directory."""
        pin = next(pin for pin in packages.pins(architecture) if pin.name == "python")

        def members() -> Iterator[Member]:
            for entry, data in packages.conda_files(self._download(pin), "pkg"):
                if entry.isfile() and entry.name.startswith(f"{HEADERS}/"):
                    yield Member(entry.name, data)

        return self._unpacked("headers", [pin], members()) / HEADERS

    def _unpacked(self, name: str, pins: list[Pin], members: Iterable[Member]) -> Path:
        """Writes the members into a cached directory unless it exists, and returns that directory."""
        digest = hashlib.sha256(repr([pin.sha256 for pin in pins]).encode()).hexdigest()
        directory = self._shared / f"{name}-{digest[:16]}-{self._recipe}"
        if not directory.exists():
            unfinished = self._scratch / directory.name
            for member in members:
                packages.write(member, unfinished)
            unfinished.rename(directory)
        directory.touch()
        return directory

    def _download_wheels(self, wheels: list[Pin]) -> None:
        """Downloads the wheels directly, and through the slower pip those that need its index, credentials or
        certificates."""
        urls = self._tools.locate(wheels)
        located = [pin for pin in wheels if pin.sha256 in urls]
        with suppress(FailedPrecondition), ThreadPoolExecutor(_AT_ONCE) as pool:
            list(pool.map(lambda pin: packages.download(pin, urls[pin.sha256], self._scratch / pin.file), located))
        if remaining := [pin for pin in wheels if not (self._scratch / pin.file).exists()]:
            self._tools.download_wheels(remaining, self._scratch)

    def _download(self, pin: Pin) -> Path:
        """Fetches a conda package once, and returns the file of any package."""
        archive = self._scratch / pin.file.replace("/", "-")
        if pin.is_conda and not archive.exists():
            packages.download(pin, self._tools.channel_url + pin.file, archive)
        return archive

    def _prune(self) -> None:
        """Deletes the cached packages that no build has used for 30 days."""
        for path in self._shared.iterdir():
            if time.time() - os.path.getmtime(path) > _UNUSED_S_MAX:
                shutil.rmtree(path) if path.is_dir() else path.unlink()


def _joined(segments: Iterable[Path], last: Iterable[Member]) -> Iterator[bytes]:
    """Yields the bytes of each segment, and then the packed last members."""
    for path in segments:
        yield path.read_bytes()
    yield from _packed(last)


def _packed(members: Iterable[Member]) -> Iterator[bytes]:
    """Yields a tar archive without an end, as one or more gzip members."""
    pending = bytearray()
    for member in members:
        entry = tarfile.TarInfo(member.name)
        entry.size, entry.mtime, entry.mode = len(member.data), _MODIFIED_S, 0o755 if member.executable else 0o644
        pending += entry.tobuf(tarfile.GNU_FORMAT)
        if not member.gzipped:
            pending += member.data
        if member.gzipped or len(pending) >= _BUFFER_BYTES:
            yield packages.compressed(pending)
            yield member.gzipped
            pending.clear()
        pending += bytes(-entry.size % tarfile.BLOCKSIZE)
    yield packages.compressed(pending)
