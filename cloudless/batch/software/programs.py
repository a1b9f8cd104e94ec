"""Solves conda packages for a node's platform with py-rattler, and keeps them in the cache as `conda_archive` does."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import hashlib
import os
import re
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final, NamedTuple

from cloudless.batch.software import conda_archive
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.host import caches, package_tools
from cloudless.host.python_packages.interpreter import Interpreter

_SUBDIRS: Final = {"x86_64": "linux-64", "aarch64": "linux-aarch64", "ppc64le": "linux-ppc64le"}
NOT_REACHED: Final = "check the network, and the free space in your cache directory"  # the remedy of a failed download
_AT_ONCE: Final = 6
_UNUSED_S_MAX: Final = 30 * 86_400
_MESSAGE_CHARS_MAX: Final = 1200
_CREDENTIALS: Final = re.compile(r"(?<=://)[^/\s]*@|(?<=/)t/[^/\s]+/")


class Programs(NamedTuple):
    frames: tuple[Path, ...]
    python: str  # the version of the Python among them, or empty
    distributions: frozenset[str]  # the Python packages among them


def supports(node: Interpreter) -> bool:
    """Returns whether programs from conda-forge run on the node's platform."""
    return node.library == "gnu" and node.machine in _SUBDIRS


def fetch(specs: Sequence[str], channels: Sequence[str], node: Interpreter, *, has_gpu: bool = False) -> Programs:
    """Returns the packages that match, with their dependencies. If they need a Python, it is of the node's series
    where possible. Raises InvalidArgument, and FailedPrecondition (BuildFailed, ToolMissing)."""
    if not supports(node):
        what = f"programs from conda-forge need a 64-bit Linux with glibc, not {node.machine} with {node.library}"
        raise FailedPrecondition(what, reason="BuildFailed", remedy="name an image that has them")
    rattler = package_tools.load("rattler")
    cache = caches.cache_directory("programs")
    pool = ThreadPoolExecutor(_AT_ONCE)  # also because the caller's thread may run an event loop, as in a notebook
    try:
        cache.mkdir(parents=True, exist_ok=True)
        client = rattler.Client.default_client()
        records = pool.submit(asyncio.run, _solve(rattler, client, specs, channels, node, has_gpu=has_gpu)).result()
        versions = {record.name.normalized: str(record.version) for record in records}
        python = next((record for record in records if record.name.normalized == "python"), None)
        layout = conda_archive.Layout(
            site_packages=_site_packages(python),
            has_compiler=any(name.startswith(("gcc_impl", "clang-", "cuda-nvcc")) for name in versions),
        )
        frames = tuple(pool.map(functools.partial(_frame, client, cache, layout), records))
        _prune(cache)
        names = frozenset(name for frame in frames for name in conda_archive.distributions(frame))
    except Exception as error:
        if not isinstance(error, OSError | ValueError) and type(error).__module__ != "rattler.exceptions":
            raise
        raise _failure(error, specs, node) from None
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
    return Programs(frames, versions.get("python", ""), names)


async def _solve(
    rattler: Any, client: Any, specs: Sequence[str], channels: Sequence[str], node: Interpreter, *, has_gpu: bool
) -> list[Any]:
    """Returns the conda records that satisfy the specs, oldest first, preferring the node's Python."""
    from rattler import exceptions

    try:
        wanted = [rattler.MatchSpec(spec) for spec in specs]
    except exceptions.InvalidMatchSpecError as error:
        what = _CREDENTIALS.sub("", f"a program's name or version is not valid: {error}")
        raise InvalidArgument(what, reason="BadInput", remedy="write it as in --with ffmpeg=7") from None
    system = {"__glibc": f"2.{node.glibc_minor}", "__linux": "4.18", "__unix": "0", "__archspec": "1"}
    system |= {"__cuda": "12.9"} if has_gpu else {}  # every driver for CUDA 12 runs its later minor versions
    virtual = [
        rattler.GenericVirtualPackage(
            rattler.PackageName(name),
            rattler.Version(version),
            rattler.BuildString(node.machine if name == "__archspec" else "0"),
        )
        for name, version in system.items()
    ]
    alias = os.environ.get("CONDA_CHANNEL_ALIAS", "").rstrip("/")  # conda's setting for a mirror
    config = rattler.ChannelConfig(f"{alias}/") if alias else None
    sources = [
        *(rattler.Channel(channel, config) for channel in channels),
        *(spec.channel for spec in wanted if spec.channel),
    ]
    solve = functools.partial(
        rattler.solve,
        list({source.base_url: source for source in sources}.values()),
        wanted,
        gateway=rattler.Gateway(caches.cache_directory("repodata"), client=client),
        platforms=[_SUBDIRS[node.machine], "noarch"],
        virtual_packages=virtual,
        # conda's own default also takes a package from a later channel if it must.
        channel_priority=rattler.ChannelPriority.Flexible,
    )
    records = None
    if node.version and not any(spec.name.normalized == "python" for spec in wanted):
        with contextlib.suppress(exceptions.SolverError):
            records = await solve(constraints=[f"python {node.series}.*"])
    # Where two packages have the same file, that of the newer build counts: an old sqlite has libsqlite's library.
    return sorted(records or await solve(), key=lambda record: (str(record.timestamp or ""), record.file_name))


def _site_packages(python: Any) -> str:
    """Returns the relative site-packages path of a conda Python record, or "" for None."""
    if python is None:
        return ""
    return python.python_site_packages_path or f"lib/python{'.'.join(str(python.version).split('.')[:2])}/site-packages"


def _frame(client: Any, cache: Path, layout: conda_archive.Layout, record: Any) -> Path:
    """Downloads and converts a package, unless the cache has it."""
    from rattler.package_streaming import download_to_path

    layout = layout if record.noarch.python else layout._replace(site_packages="")
    identity = repr((conda_archive.FORMAT, record.sha256, record.md5, record.file_name, layout))
    frame = cache / hashlib.sha256(identity.encode()).hexdigest()[:32]
    if not frame.exists():
        with tempfile.TemporaryDirectory(dir=cache) as scratch:
            package, url = Path(scratch, "package"), urllib.parse.urlsplit(record.url)
            if url.scheme == "file":
                package = Path(urllib.request.url2pathname(url.path))
            else:
                asyncio.run(download_to_path(client, record.url, package))
            with package.open("rb") as file:
                digest = hashlib.file_digest(file, "sha256" if record.sha256 else "md5").digest()
            if digest != bytes(record.sha256 or record.md5 or digest):
                raise ValueError(f"{record.file_name} does not have the digest that its channel lists")
            conda_archive.convert(package, Path(scratch, "frame"), record.name.normalized, layout)
            Path(scratch, "frame").replace(frame)
    frame.touch()
    return frame


def _prune(cache: Path) -> None:
    """Deletes the cached packages that were unused for 30 days."""
    for file in cache.iterdir():
        with contextlib.suppress(OSError):
            if time.time() - file.stat().st_mtime > _UNUSED_S_MAX:
                file.unlink()


def _failure(error: Exception, specs: Sequence[str], node: Interpreter) -> FailedPrecondition:
    """Returns a BuildFailed error with a remedy for a failed solve or download, without credentials."""
    cause = _CREDENTIALS.sub("", str(error).strip())[:_MESSAGE_CHARS_MAX]
    what = f"cannot fetch {_CREDENTIALS.sub('', ', '.join(specs))[:200]} for {node.machine}: {cause}"
    remedy = NOT_REACHED
    if type(error).__name__ == "SolverError":
        remedy = "look up the package's name and versions at conda-forge.org/packages, or name an image that has it"
    if absent := re.search(r"because of: No candidates were found for (.+?)( \*)?\.$", cause, re.MULTILINE):
        what = f"conda-forge has no package {absent[1]} for {node.machine}"
    return FailedPrecondition(what, reason="BuildFailed", remedy=remedy)
