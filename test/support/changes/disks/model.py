"""What the application has written, and where good versions of it are."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.coordinator.volumes.core.inventory import is_available
from cloudless.coordinator.volumes.core.snapshots import is_usable
from cloudless.coordinator.volumes.core.standbys import latest_standby
from cloudless.resources.volume.model import PersistentVolume
from cloudless.testing.changes.disks.fabric import DiskFabric, Files

NAME: Final = "data"
DAY_MS: Final = 86_400_000


class Breach(AssertionError):
    """Its message begins with the guarantee: Data or Truth."""


class Capture(NamedTuple):
    """The volume when a snapshot was taken."""

    at_ms: int
    size_bytes: int
    damaged: set[str]


@dataclass
class Model:
    fabric: DiskFabric
    chance: random.Random
    log: Callable[[str], None]
    files: Files = field(default_factory=dict)  # as the application wrote them last
    held: dict[str | int, Files] = field(default_factory=dict)  # `files` when a copy, or a snapshot, last got them
    flipped: set[tuple[str, str, int]] = field(default_factory=set)  # a copy's uid, a file, and its block
    captures: dict[int, Capture] = field(default_factory=dict)  # by the id of the snapshot
    releases: dict[tuple[str, int], str] = field(default_factory=dict)  # by app and revision: its variable
    rotten: list[dict[str, bytes]] = field(default_factory=list)  # the repositories in which a bit has flipped
    scratch: Path = Path()
    app: str = "shop"
    workload: str = "db"
    full: set[str] = field(default_factory=set)  # nodes
    is_bucket_faulty: bool = False
    counts: Counter[str] = field(default_factory=Counter)

    @property
    def volume(self) -> PersistentVolume:
        return self.fabric.volume(NAME)

    @property
    def standby(self) -> PersistentVolume | None:
        return latest_standby(self.fabric.state, self.volume)

    @property
    def is_up(self) -> bool:
        return is_available(self.fabric.state, self.volume)

    def note_copy(self, copy: str | int) -> None:
        self.held[copy] = dict(self.files)
        if isinstance(copy, int):
            self.captures[copy] = Capture(self.fabric.now_ms, self.volume.status.size_bytes, self.damaged())

    def snapshots(self) -> list[str]:
        return [name for name, each in self.fabric.snapshots().items() if is_usable(each)]

    def damaged(self) -> set[str]:
        """In the volume itself."""
        found = self.fabric.files_of(NAME)
        return {name for name, data in self.files.items() if found.get(name) != data}

    def good_copies(self) -> dict[str, list[str]]:
        """By file: the volumes and snapshots that have it as it was written, under any name."""
        copies = {name: self.fabric.files_of(name) for name in self.fabric.volume_names()}
        copies |= {name: self.fabric.files_in(name) for name in self.snapshots()}
        return {name: [each for each in copies if data in copies[each].values()] for name, data in self.files.items()}

    def reported(self) -> set[str]:
        damage = self.volume.status.damage
        return {each.path[1:] for each in damage.report.files} if damage else set()
