"""The Python packages of a batch. The client installs them, so nodes need neither pip nor a package index."""

from __future__ import annotations

import contextlib
import re
import tempfile
import tomllib
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.batch.model import MapOptions, MapResult
from cloudless.errors import InvalidArgument
from cloudless.host import wheels
from cloudless.workflow import batches

_BLOCK: Final = re.compile(r"^# /// script[ \t]*\n((?:#(?: .*)?\n)+?)# ///[ \t]*$", re.MULTILINE)  # PEP 723
_PLATFORM: Final = re.compile(r"(3\.[0-9]{1,3})-([a-z0-9_]{1,20})-([a-z]{1,10})")
_OFFICIAL: Final = re.compile(r"(?:.*/)?python:(3\.[0-9]+)\b.*")
_BYTES_MAX: Final = 4 * 2**20


class Requirements(NamedTuple):
    origin: Path
    text: bytes
    is_inline: bool = False


class Target(NamedTuple):
    """A platform for pip. `key` is the one by which its nodes find their packages."""

    key: str
    version: str
    machine: str
    library: str


def _read(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            return file.read(_BYTES_MAX)
    except OSError as error:
        raise InvalidArgument(f"cannot read {path}: {error.strerror}", reason="BadInput") from None


def requirements_of(script: Path | None, options: MapOptions) -> Requirements | None:
    """The stated file, or the script's inline metadata, or a requirements.txt beside it or here. An image is taken to
    have its packages, unless it is an official one of Python. Raises InvalidArgument."""
    if options.requirements is not None:
        return Requirements(options.requirements, _read(options.requirements)) if options.requirements else None
    if script is None or (options.image and not options.python and not _OFFICIAL.fullmatch(options.image)):
        return None
    if block := _BLOCK.search(_read(script).decode("utf-8-sig", "replace").replace("\r\n", "\n")):
        try:
            listed = tomllib.loads(re.sub(r"(?m)^# ?", "", block[1])).get("dependencies", [])
        except tomllib.TOMLDecodeError as error:
            raise InvalidArgument(f"the `# /// script` block of {script}: {error}", reason="BadInput") from None
        if not isinstance(listed, list) or not all(isinstance(each, str) and each[:1].isalnum() for each in listed):
            raise InvalidArgument(f"dependencies in {script} must be a list of requirements", reason="BadInput")
        return Requirements(script, "\n".join(listed).encode(), is_inline=True) if listed else None
    path = next(filter(Path.is_file, (script.with_name("requirements.txt"), Path("requirements.txt"))), None)
    return None if path is None else Requirements(path, _read(path))


def targets_of(platforms: Iterable[str], options: MapOptions) -> list[Target]:
    """`platforms`: as the nodes report them. Raises InvalidArgument if the version of an image's Python is unknown."""
    found = [each for each in map(_PLATFORM.fullmatch, platforms) if each is not None]
    if not options.image:
        return sorted({Target(each[0], each[1], each[2], each[3]) for each in found})
    version = options.python or ((official := _OFFICIAL.fullmatch(options.image)) and official[1])
    if not version or not re.fullmatch(r"3\.[0-9]{1,3}", version):
        what = f"packages for {options.image} depend on the version of its Python"
        raise InvalidArgument(what, reason="BadInput", remedy="state it, as in --python 3.12")
    library = "musl" if "alpine" in options.image else "gnu"
    return sorted({Target(batches.image_platform(each[0]), version, each[2], library) for each in found})


@contextlib.contextmanager
def installed(requirements: Requirements, target: Target) -> Iterator[dict[str, Path]]:
    """The files, by their paths below `site-packages`. Raises FailedPrecondition (BuildFailed)."""
    with tempfile.TemporaryDirectory(prefix="cloudless-map-") as directory:
        path, packages = requirements.origin, Path(directory, "packages")
        if requirements.is_inline:
            (path := Path(directory, f"{path.name}.txt")).write_bytes(requirements.text)
        wheels.install(path, packages, version=target.version, machine=target.machine, library=target.library)
        yield {each.relative_to(packages).as_posix(): each for each in packages.rglob("*") if each.is_file()}


def hint(failed: Sequence[MapResult], options: MapOptions) -> str:
    """The next step if items have failed for lack of a program or a package, and otherwise nothing."""
    codes, lines = {each.code for each in failed}, {line for each in failed[:100] for line in each.last_lines}
    has_image = bool(options.image)
    if batches.COMMAND_NOT_FOUND in codes and not has_image:
        return "without --image, items have Python and basic shell tools; name an image with the program"
    if any("No module named" in line for line in lines):
        where = "give the image's version with --python" if has_image else "send your own modules with --include"
        return f"list the packages in a requirements.txt, and {where}"
    return ""
