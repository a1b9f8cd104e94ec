"""Finds the parts of an app that its user has removed on purpose, as `compose down` does.

The current revision remembers them: it still lists what is gone. An annotation has those that a later deployment of
the same files, such as `compose up db`, has left out of its revision."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from cloudless.resources.app.model import App

LEFT_DOWN: Final = "cloudless.dev/left-down"  # the annotation; its value lists names with commas
APP_DOWN: Final = "AppDown"  # the reason for which the route to such a part does not answer


def taken_down(app: App, exists: Callable[[str, str], bool]) -> set[str]:
    """Returns the names of the removed workloads and services. `exists` takes a kind and a name.

    Either all workloads of the app are gone, or a Compose service has lost both its workload and its Service. Any
    other gap is damage."""
    members = [member for member in app.current.members if member.kind in ("Workload", "Service")]
    gone = {(member.kind, member.name) for member in members if not exists(member.kind, member.name)}
    workloads = {member.name for member in members if member.kind == "Workload"}
    earlier = set(app.metadata.annotations.get(LEFT_DOWN, "").split(",")) - {""}
    if workloads and all(("Workload", name) in gone for name in workloads):
        return earlier | {name for _, name in gone}
    if app.current.source_type != "compose":
        return earlier
    return earlier | {name for name in workloads if {("Workload", name), ("Service", name)} <= gone}
