"""Runs the random sequence of one seed."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from typing import Final

from cloudless.testing.changes import guarantees
from cloudless.testing.changes.disturbances import DISTURBANCES
from cloudless.testing.changes.operations import OPERATIONS
from cloudless.testing.changes.project import Asked, Form, Project
from cloudless.testing.changes.source import APP
from cloudless.testing.changes.stage import Stage

STEPS: Final = 20
_FORMS: Final = (Form.COMPOSE, Form.MANIFESTS, Form.COMPOSE, Form.PLAIN)
_DISTURBED: Final = 0.3  # the share of the steps


class SequenceFailed(AssertionError):
    """Its first line has the seed and the breach. The steps follow, and the output of the last one."""


def run(
    stage: Stage, directory: Path, seed: int, *, steps: int = STEPS, trace: Callable[[str], None] | None = None
) -> Counter[str]:
    """Returns how often each operation ran, and each entry point succeeded. Raises SequenceFailed."""
    lines: list[str] = []

    def log(line: str) -> None:
        lines.append(line.replace(f"{directory}/", ""))
        if trace:
            trace(lines[-1])

    project = Project(stage, directory, random.Random(seed), _FORMS[seed % len(_FORMS)], log)
    with project.stack:
        seen = guarantees.observe(project)
        for number in range(steps + 2):
            begun, is_random = len(lines), 0 < number <= steps  # the first and the last deployment must work
            project.chance.seed(f"{seed} {number}")
            name = _draw(project, f"{seed} {number}") if is_random else "bring_up"
            try:
                _step(project, number, name, may_disturb=is_random)
                seen = guarantees.check(project, seen)
            except Exception as error:
                told = [line for at, line in enumerate(lines) if at >= begun or not line.startswith("    ")]
                raise SequenceFailed(
                    "\n".join((f"seed {seed}, step {number} ({name}): {error}", project.form.value, *told))
                ) from error
    return project.counts


def _step(project: Project, number: int, name: str, *, may_disturb: bool) -> None:
    chance, project.asked = project.chance, Asked()
    disturbance = chance.choice(DISTURBANCES) if may_disturb and chance.random() < _DISTURBED else None
    names = [name, *([disturbance.__name__] if disturbance else [])]
    project.log(f"{number}. {', '.join(names)} (at {project.stage.now_s():.0f} s)")
    project.counts.update(names)
    with disturbance(project) if disturbance else nullcontext():
        OPERATIONS[name].run(project)
    if (app := project.app()) is not None and app.spec.updates is None:  # by default, a verdict takes minutes
        project.ctl("app", "update-policy", APP, "--settle=3s", f"--health-timeout={project.stage.patience_s}s")


def _draw(project: Project, seed: str) -> str:
    """A weighted choice among the possible operations. Each draws its own lot, so a new one changes few sequences."""
    lots = sorted((random.Random(f"{seed} {name}").expovariate(each.weight), name) for name, each in OPERATIONS.items())
    return next(name for _, name in lots if all(holds(project) for holds in OPERATIONS[name].conditions))
