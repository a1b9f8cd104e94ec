"""The golden log of the last lines of failed containers."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.workloads.last_lines.state import RecordLastLines
from cloudless.core.containers.last_lines import LastLines


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    first = LastLines("shop", "web-abcde", "main", "web", "n1", "Error", 3, "disk error\n\ufffd")
    yield "node/n1", RecordLastLines((first, LastLines("shop", "web-abcde-fghij", "init", "web-abcde", "n1")))
    killed = LastLines("shop", "db-abcde", "main", "db", "n1", "OOMKilled", 137, saved_at_ms=1)  # apply sets the time
    yield "node/n1", RecordLastLines((killed,), ("web-abcde",))
