"""Supports stopping single containers, for Compose services that share a replica through `network_mode`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

PAUSED_BY_USER: Final = "PausedByUser"  # the reason of a container that does not start while its replica is paused
STOPPED_BY_USER: Final = "StoppedByUser"  # the reason of such a container


def by_workload(containers: Iterable[str]) -> dict[str, set[str]]:
    """Returns the container names by workload, from entries of the form WORKLOAD/CONTAINER."""
    found: dict[str, set[str]] = {}
    for workload, _, name in (entry.partition("/") for entry in containers):
        found.setdefault(workload, set()).add(name)
    return found
