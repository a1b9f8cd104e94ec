"""Reserves part of each fabric-wide limit for other namespaces, by the rule of `core.shares`."""

from collections.abc import Iterable
from typing import Final

from cloudless.coordinator.core import versions
from cloudless.coordinator.core.state import State
from cloudless.core import shares

_SCHEMA: Final = 17


def share_excess(state: State, namespace: str, held: Iterable[tuple[str, int]], *, pool: int, what: str) -> str:
    """Returns why the namespace cannot use more of a pool; empty if it can. `held` has the namespace and the amount of
    each record. For determinism, the result is empty until all coordinators support this check."""
    if versions.level(state) < _SCHEMA:
        return ""
    used = own = 0
    for holder, amount in held:
        used += amount
        if holder == namespace:
            own += amount
    if shares.room(pool, used=used, own=own):
        return ""
    return f"namespace {namespace} has its share of the fabric's {what}; the rest is kept for other namespaces"
