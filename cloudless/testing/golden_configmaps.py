"""The golden log of configmaps."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.resources.configmap.state import DeleteConfigMap, PutConfigMap
from cloudless.core.spec import Metadata
from cloudless.resources.configmap.model import ConfigMapSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, todo = "user/alice", Metadata("todo", "team")
    yield alice, PutConfigMap(todo, ConfigMapSpec(), 0)
    yield alice, PutConfigMap(todo, ConfigMapSpec(), 0)  # rejected: it exists
    yield alice, DeleteConfigMap("team", "todo")
