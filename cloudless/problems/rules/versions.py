"""Problems of version skew."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from cloudless.problems.model import Facts, Problem, Severity

_NAMED_MAX: Final = 5


def problems(facts: Facts) -> Iterator[Problem]:
    """Agents that are older than every coordinator."""
    known = [version for status in facts.coordinators if (version := _release(status.version))]
    told = {view.node.id: _release(view.node.device.agent_version) for view in facts.nodes or ()}
    older = sorted(name for name, version in told.items() if version and known and version < min(known))
    if older:
        named = ", ".join(older[:_NAMED_MAX]) + (f" and {len(older) - _NAMED_MAX} more" if older[_NAMED_MAX:] else "")
        step = "install the newer version on them; replicas keep running"
        yield Problem(Severity.WARNING, "agents", "", "VersionSkew", f"older than the coordinators: {named}", step)


def _release(version: str) -> tuple[int, ...]:
    """`0.2.1.dev3` as (0, 2, 1); empty where it is no version."""
    found = re.match(r"(\d+)\.(\d+)(?:\.(\d+))?", version)
    return tuple(int(part or 0) for part in found.groups()) if found else ()
