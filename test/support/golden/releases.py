"""The golden log of releases and an upgrade."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.releases.core.catalog import Release, ReleaseFile
from cloudless.coordinator.releases.stored.state import PutRelease
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice = "user/alice"
    files = (ReleaseFile("targets.json", 900, "a" * 64), ReleaseFile("cloudless-1.0.0-linux-amd64.tar.gz", 7, "b" * 64))
    first = Release(Metadata("1.0.0-1", ""), version="1.0.0", serial=1, keys=("0123", "4567"), files=files)
    second = replace(first, metadata=Metadata("1.0.0-2", ""), serial=2, downgrade=True, build="1.0.0+3f2a9c1d")
    yield alice, PutRelease(first, current=True)
    yield alice, PutRelease(first, current=True)  # unchanged
    yield alice, PutRelease(replace(first, files=files[:1]))  # rejected: other files
    yield alice, PutRelease(second, drop=("1.0.0-1", "0.1.0-1"))
