"""The circumstances in which a step may happen. Each lasts until the step's commands have returned."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from cloudless.core.model import WorkloadPhase
from cloudless.testing.changes.project import Project
from cloudless.testing.changes.source import SLEEP_AFTER_S


@contextmanager
def leader_killed(project: Project) -> Iterator[None]:
    project.asked.disturbed = True
    with project.stage.leader_killed(after_s=project.chance.expovariate(1.0)):
        yield


@contextmanager
def node_away(project: Project) -> Iterator[None]:
    project.asked.disturbed = True
    node = project.chance.choice(project.stage.nodes)
    project.log(f"  {node} is away")
    with project.stage.node_away(node):
        project.stage.pause(project.chance.choice((0, 20)))
        yield


@contextmanager
def registry_down(project: Project) -> Iterator[None]:
    project.asked.disturbed = True
    with project.stage.registry_down():
        yield


@contextmanager
def asleep(project: Project) -> Iterator[None]:
    if project.source.sleeps:
        project.stage.pause(1.5 * SLEEP_AFTER_S)
        project.counts["slept"] += any(each.status.phase is WorkloadPhase.SLEEPING for each in project.workloads())
    yield


DISTURBANCES: Final = (leader_killed, node_away, registry_down, asleep)
