"""Validates a workload's `dependsOn`. Missing workloads and cycles are reported by the reconciler."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.core.spec import Dependency
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.violations import Violation

DEPENDENCIES_MAX: Final = 128


def dependency_violations(dependencies: Sequence[Dependency], path: str) -> Iterator[Violation]:
    if len(dependencies) > DEPENDENCIES_MAX:
        yield Violation(path, f"{len(dependencies)} dependencies are too many", f"use at most {DEPENDENCIES_MAX}")
        return
    seen = set()
    for index, dependency in enumerate(dependencies):
        name, here = dependency.workload, f"{path}[{index}].workload"
        if not is_dns_label(name):
            what = f"{name[:80]!r} is not a valid name" if name else "a workload is required"
            yield Violation(here, what, "name a workload of the same namespace")
        elif name in seen:
            yield Violation(here, f"{name} is listed twice", "keep the stricter condition")
        seen.add(name)
