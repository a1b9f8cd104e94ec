"""Doctor checks of nodes, based on their status reports and on what the coordinators observed."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import span
from cloudless.findings import OK, PROBLEM, WARNING, Finding, missed

SKEW_MS: Final = 2_000
_NAMED_MAX: Final = 5


def of_all(views: Sequence[Any], *, now_ms: int) -> list[Finding]:
    """One line for those that are well, then whatever is wrong with each. `now_ms`: wall clock."""
    ready = sum(field_word(view.node, "state") == "Ready" for view in views)
    if not views:
        return [Finding(WARNING, "nodes", "none has joined", "run the output of `cloudlessctl join` on a machine")]
    found = [finding for view in views for finding in of_node(view, now_ms=now_ms)]
    return [Finding(OK if ready else PROBLEM, "nodes", f"{ready} of {len(views)} are ready"), *found]


def of_node(view: Any, *, now_ms: int) -> Iterator[Finding]:
    """What is wrong with one; nothing where all is well."""
    node, check = view.node, f"node {view.node.id}"
    state = field_word(node, "state")
    if node.certificate_expires_at_ms and node.certificate_expires_at_ms <= now_ms:
        remedy = f"if you trust the node and it is running: cloudlessctl node approve {node.id}"
        yield Finding(PROBLEM, check, "its certificate has expired", remedy)
    elif state != "Ready":
        remedy = "if the device is on and connected, run on it: cloudless-agent doctor"
        yield Finding(WARNING, check, f"is {state}", remedy)
    connected = view.heartbeat_age_ms >= 0
    skew_ms = view.clock_skew_ms if connected else 0
    if abs(skew_ms) > SKEW_MS:
        text = f"its clock is {span(abs(skew_ms))} {'ahead' if skew_ms > 0 else 'behind'}"
        yield Finding(WARNING, check, text, "synchronise the clock on the node: timedatectl set-ntp true")
    if connected and view.usage.pressure:
        remedy = f"check resource usage: cloudlessctl top nodes, cloudlessctl describe node {node.id}"
        yield Finding(WARNING, check, f"is low on {', '.join(view.usage.pressure)}", remedy)
    for finding in missed([*node.device.runtimes, *node.device.features]):
        yield dataclasses.replace(finding, check=check)


def of_versions(views: Sequence[Any], *, coordinators: Sequence[str]) -> Iterator[Finding]:
    """Agents that are older than every coordinator, in one line. `coordinators`: their versions. What is no version
    says nothing."""
    known = [version for version in map(_release, coordinators) if version]
    told = {view.node.id: _release(view.node.device.agent_version) for view in views}
    older = sorted(name for name, version in told.items() if version and known and version < min(known))
    if older:
        named = ", ".join(older[:_NAMED_MAX]) + (f" and {len(older) - _NAMED_MAX} more" if older[_NAMED_MAX:] else "")
        text = f"older than the coordinators: {named}"
        yield Finding(WARNING, "agents", text, "install the newer version on them; replicas keep running")


def _release(version: str) -> tuple[int, ...]:
    """`0.2.1.dev3` as (0, 2, 1); empty where it is no version."""
    found = re.match(r"(\d+)\.(\d+)(?:\.(\d+))?", version)
    return tuple(int(part or 0) for part in found.groups()) if found else ()
