"""Runs all rules that decide what is a problem."""

from collections.abc import Callable, Iterable
from typing import Final

from cloudless.problems.model import Facts, Problem, Severity
from cloudless.problems.rules import (
    backups,
    channels,
    coordinators,
    copies,
    gateways,
    git,
    incidents,
    ingresses,
    kept_copies,
    nodes,
    offsite,
    offsite_target,
    pipelines,
    protection,
    services,
    snapshots,
    storage,
    unprotected,
    updates,
    versions,
    volumes,
    workflow_sources,
    workloads,
    writers,
)
from cloudless.problems.subjects import completed

RULES: Final[tuple[Callable[[Facts], Iterable[Problem]], ...]] = (
    coordinators.problems,
    backups.problems,
    versions.problems,
    copies.problems,
    nodes.problems,
    storage.problems,
    volumes.problems,
    kept_copies.problems,
    writers.problems,
    snapshots.problems,
    protection.problems,
    offsite.problems,
    offsite_target.problems,
    unprotected.problems,
    workloads.problems,
    git.problems,
    updates.problems,
    services.problems,
    ingresses.problems,
    incidents.problems,
    pipelines.problems,
    workflow_sources.problems,
    channels.problems,
    gateways.problems,
)


def find_problems(facts: Facts) -> list[Problem]:
    """Returns the fabric's problems, worst first, then in the order of the rules. Each id occurs once."""
    found: dict[str, Problem] = {}
    ranks = list(Severity)
    for problem in sorted(
        (problem for rule in RULES for problem in rule(facts)), key=lambda p: ranks.index(p.severity)
    ):
        found.setdefault(problem.id, problem)
    return completed(found.values(), facts)
