"""Converts the start order of Compose services: `depends_on`, and what implies it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from graphlib import CycleError, TopologicalSorter
from typing import Final

from cloudless.manifest.foreign.compose import fields
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.values import keyed, strings, switch
from cloudless.manifest.foreign.reading import Reader, Translation

_CONDITIONS: Final = {
    "service_started": "Started", "service_healthy": "Ready", "service_completed_successfully": "Completed",
}  # fmt: skip


@dataclass(frozen=True, slots=True)
class Need:
    at: At
    condition: str = "Started"
    required: bool = True
    restart: bool = False


def dependencies(source: Reader, needs: dict[str, Need] | None = None) -> list[tuple[str, At]]:
    """Takes `depends_on` and `links`. Returns each SERVICE or SERVICE:ALIAS, and adds the conditions to `needs`."""
    needs = {} if needs is None else needs
    listed, found = keyed(source, "depends_on"), []
    for name in listed.names():
        terms = listed.inner(name, fields.DEPENDENCY)
        condition = terms.word("condition") or "service_started"
        if condition not in _CONDITIONS:
            terms.refuse("condition", f"{condition[:60]!r} is not a condition", f"use one of {', '.join(_CONDITIONS)}")
        required, restart = switch(terms, "required", default=True), switch(terms, "restart")
        needs[name] = Need(terms.at, _CONDITIONS.get(condition, "Started"), required, restart)
        terms.close()
        found.append((name, terms.at))
    for link, at in strings(source, "links").items():
        needs.setdefault(link.partition(":")[0], Need(at))
        found.append((link, at))
    return found


def cycle_in(graph: Mapping[str, Mapping[str, Need]]) -> list[str]:
    """Returns a cycle as a list of names, each depending on the next, with the first repeated at the end; empty if
    there is none."""
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        return list(reversed(error.args[1]))
    return []


def check_needs(translation: Translation, graph: Mapping[str, dict[str, Need]], defined: Mapping[str, object]) -> bool:
    """Reports unknown services and cycles, and drops dependencies on services that are not enabled. Returns whether
    there is no cycle."""
    for needs in graph.values():
        for name in [name for name in needs if name not in graph]:
            need = needs.pop(name)
            if name not in defined:
                translation.report(need.at, "", f"there is no service {name[:60]!r}", "name a service of the project")
            elif need.required:
                what = f"the service {name[:60]!r} is in a profile that is not enabled"
                translation.report(need.at, "", what, "enable it with --profile, or write required: false")
    if cycle := cycle_in(graph):
        what = f"the services wait for each other: {' -> '.join(cycle)[:300]}"
        translation.report(graph[cycle[0]][cycle[1]].at, "", what, "remove one of the dependencies")
    return not cycle
