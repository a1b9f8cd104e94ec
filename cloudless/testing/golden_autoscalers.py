"""The golden log of autoscalers."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.resources.autoscaler.state import DeleteAutoscaler, PutAutoscaler
from cloudless.core.spec import Metadata
from cloudless.resources.autoscaler.model import AutoscalerSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, todo = "user/alice", Metadata("todo", "team")
    yield alice, PutAutoscaler(todo, AutoscalerSpec(), 0)
    yield alice, PutAutoscaler(todo, AutoscalerSpec(), 0)  # rejected: it exists
    yield alice, DeleteAutoscaler("team", "todo")
