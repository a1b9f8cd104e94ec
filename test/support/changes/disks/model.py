"""What the application has written, and where good versions of it are."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from cloudless.coordinator.volumes.core.inventory import is_available
from cloudless.coordinator.volumes.core.snapshots import is_usable
from cloudless.coordinator.volumes.core.standbys import latest_standby
from cloudless.resources.volume.model import PersistentVolume
from cloudless.testing.changes.disks.fabric import DiskFabric, Files

NAME: Final = "data"
DAY_MS: Final = 86_400_000


class Breach(AssertionError):
    """Its message begins with the guarantee: Data or Truth."""


@dataclass
class Model:
    fabric: DiskFabric
    chance: random.Random
    log: Callable[[str], None]
    files: Files = field(default_factory=dict)  # as the application wrote them last
    held: dict[str | int, Files] = field(default_factory=dict)  # `files` when a copy, or a snapshot, last got them
    flipped: set[tuple[str, str, int]] = field(default_factory=set)  # a copy's uid, a file, and its block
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
