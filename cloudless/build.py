"""Identifies the running build by its release and a digest of its sources.

The digest shows the progress of an upgrade between two builds of the same release.
"""

import base64
import hashlib
import os
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Final

from cloudless import __version__

_PACKAGE: Final = Path(__file__).parent
_DIGITS: Final = 8


@cache
def version() -> str:
    """Returns the version, such as `0.2.0+3f2a9c1d`, which is the same for every installation of the same sources. The
    first call takes a few milliseconds, or 30 ms in a checkout. Never raises."""
    try:
        lines = _recorded() or sorted(_lines())
    except OSError:
        return __version__
    digest = hashlib.sha256("\n".join(lines).encode()).hexdigest()
    return f"{__version__}+{digest[:_DIGITS]}"


def _recorded() -> list[str]:
    """Returns the digests of this package's Python files from the installer's RECORD; empty in a checkout."""
    for record in _PACKAGE.parent.glob("cloudless-*.dist-info/RECORD"):
        lines = [line.rpartition(",")[0] for line in record.read_text().splitlines()]
        return sorted(line for line in lines if line.startswith("cloudless/") and ".py,sha256=" in line)
    return []


def _lines() -> Iterator[str]:
    """Hashes this package's Python files, and yields a line in RECORD's format for each."""
    above = len(f"{_PACKAGE.parent}/")
    for directory, directories, names in os.walk(str(_PACKAGE), followlinks=True):
        if directory == str(_PACKAGE) and "testing" in directories:  # wheels do not include `testing`
            directories.remove("testing")
        for name in names:
            if name.endswith(".py"):
                with open(f"{directory}/{name}", "rb", buffering=0) as file:
                    digest = hashlib.sha256(file.readall()).digest()
                yield f"{directory[above:]}/{name},sha256={base64.urlsafe_b64encode(digest).decode().rstrip('=')}"
