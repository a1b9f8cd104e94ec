"""Collects the operations, with their preconditions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from cloudless.testing.changes.project import Form, Project
from cloudless.testing.changes.stage import DB, WEB

Step = Callable[[Project], None]
Condition = Callable[[Project], bool]


class Operation(NamedTuple):
    run: Step
    conditions: tuple[Condition, ...]
    weight: float


OPERATIONS: Final[dict[str, Operation]] = {}


def operation(*conditions: Condition, weight: float = 1.0) -> Callable[[Step], Step]:
    def register(step: Step) -> Step:
        OPERATIONS[step.__name__] = Operation(step, conditions, weight)
        return step

    return register


def works(project: Project) -> bool:
    return project.works(DB, WEB)


def is_app(project: Project) -> bool:
    return project.app() is not None


def is_compose(project: Project) -> bool:
    return project.form is not Form.MANIFESTS


def has_sites(project: Project) -> bool:
    return project.stage.sites is not None


def is_simulated(project: Project) -> bool:
    return project.stage.is_simulated


def has_volumes(project: Project) -> bool:
    return bool(project.volumes())
