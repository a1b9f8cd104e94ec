"""Finds the platforms for which a batch needs its packages and programs. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from packaging.specifiers import InvalidSpecifier, SpecifierSet

from cloudless.batch.core import batch_names, batches
from cloudless.batch.model import MapOptions
from cloudless.batch.software.packages import OFFICIAL_IMAGE
from cloudless.errors import InvalidArgument
from cloudless.host.python_packages.interpreter import GLIBC_MINOR, Interpreter

_PLATFORM: Final = re.compile(r"(3\.[0-9]{1,3})-([a-z0-9_]{1,20})-([a-z]{1,10})")
_VERSIONS: Final = re.compile(r"Python 3\.[0-9]+\.([0-9]{1,3})(?:, glibc 2\.([0-9]{1,3}))?")
_PATCH_MAX: Final = 40


class Target(NamedTuple):
    """Describes a platform. Its nodes find their artifacts by `key`. The version of an image's Python may be empty."""

    key: str
    python: Interpreter


def targets_of(nodes: Iterable[Mapping[str, str]], options: MapOptions) -> list[Target]:
    """Returns the distinct platforms of the nodes' features. Among nodes of one, the oldest Python and glibc count."""
    official = OFFICIAL_IMAGE.fullmatch(options.image)
    image_version = options.python or (official[1] if official else "")
    if options.image and not re.fullmatch(r"(3\.[0-9]{1,3}(\.[0-9]{1,3})?)?", image_version):
        raise unknown_python(options)
    found: dict[str, list[tuple[int, int]]] = {}
    for features in nodes:
        if platform := _PLATFORM.fullmatch(features.get(batch_names.PLATFORM_FEATURE, "")):
            versions = _VERSIONS.match(features.get(batch_names.VERSIONS_FEATURE, ""))
            reported = (int(versions[1]), int(versions[2] or GLIBC_MINOR)) if versions else (-1, GLIBC_MINOR)
            found.setdefault(platform[0], []).append(reported)
    targets = set()
    for key, reports in found.items():
        series, machine, library = key.split("-")
        patch, glibc_minor = map(min, zip(*reports, strict=True))
        if options.image:
            python = Interpreter(image_version, machine, "musl" if "alpine" in options.image else "gnu")
        else:
            python = Interpreter(series if patch < 0 else f"{series}.{patch}", machine, library, glibc_minor)
        targets.add(Target(batches.image_platform(key) if options.image else key, python))
    return sorted(targets)


def unknown_python(options: MapOptions) -> InvalidArgument:
    """Returns the error that asks for --python, because the image's Python version is unknown."""
    what = f"packages for {options.image} depend on the version of its Python"
    return InvalidArgument(what, reason="BadInput", remedy="state it, as in --python 3.12")


def fits(version: str, required: str) -> bool:
    """Returns whether `requires-python` admits a version, or any release of a series such as 3.12. Raises
    InvalidArgument."""
    releases = [version] if version.count(".") != 1 else [f"{version}.{patch}" for patch in range(_PATCH_MAX)]
    try:
        return not required or not version or any(SpecifierSet(required).filter(releases))
    except InvalidSpecifier:
        what = f"requires-python is {required[:70]!r}, which is no range of versions"
        raise InvalidArgument(what, reason="BadInput", remedy='write it as in ">=3.11"') from None
