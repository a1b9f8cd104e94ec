"""Reuses the packages and bytecode of this environment, so that tests of installations need not fetch or compile."""

from __future__ import annotations

import marshal
from collections.abc import Iterable
from importlib import machinery, metadata, util
from pathlib import Path
from typing import Final

from packaging.requirements import Requirement

_CHECKED_HASH: Final = (0b11).to_bytes(4, "little")  # PEP 552


def distributions(requirements: Iterable[str], extras: Iterable[str] = ()) -> dict[str, metadata.Distribution]:
    """The installed distributions that these requirements need, directly or not, by name."""
    found: dict[str, metadata.Distribution] = {}
    extras = {"", *extras}
    for each in map(Requirement, requirements):
        if each.marker is None or any(each.marker.evaluate({"extra": extra}) for extra in extras):
            needed = metadata.distribution(each.name)
            found |= {needed.name: needed} | distributions(needed.requires or (), each.extras)
    return found


def write_bytecode(package: Path, into: Path) -> None:
    """Writes the `__pycache__` directories for a copy of `package` at `into`. Python uses a file only if the copy's
    source has the same hash."""
    directories = [each for each in package.iterdir() if each.is_dir() and each.name != "testing"]
    for sources in (package.glob("*.py"), *(each.rglob("*.py") for each in directories)):
        for source in sources:
            code = machinery.SourceFileLoader("module", str(source)).get_code("module")  # cached, if it was imported
            target = Path(util.cache_from_source(str(into / source.relative_to(package))))
            target.parent.mkdir(parents=True, exist_ok=True)
            header = util.MAGIC_NUMBER + _CHECKED_HASH + util.source_hash(source.read_bytes())
            target.write_bytes(header + marshal.dumps(code))
