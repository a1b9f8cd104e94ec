"""The golden log of volumes."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.resources.volume.state import DeleteVolume, PutVolume
from cloudless.core.spec import Metadata
from cloudless.resources.volume.model import VolumeSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, todo = "user/alice", Metadata("todo", "team")
    yield alice, PutVolume(todo, VolumeSpec(), 0)
    yield alice, PutVolume(todo, VolumeSpec(), 0)  # rejected: it exists
    yield alice, DeleteVolume("team", "todo")
