"""The golden log of ingresses."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.resources.ingress.state import DeleteIngress, PutIngress
from cloudless.core.spec import Metadata
from cloudless.resources.ingress.model import IngressSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, todo = "user/alice", Metadata("todo", "team")
    yield alice, PutIngress(todo, IngressSpec(), 0)
    yield alice, PutIngress(todo, IngressSpec(), 0)  # rejected: it exists
    yield alice, DeleteIngress("team", "todo")
