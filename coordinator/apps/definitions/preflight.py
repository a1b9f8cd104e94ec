"""Refuses a revision that would take something that runs out of service, if it is known at once not to start.

A workload's preparation keeps its replicas, but not the ports, routes and other workloads that change with it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Final

from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.rpc.staging import Stage
from cloudless.coordinator.workloads.core.preparation import (
    has_other_images,
    is_running,
    running_generation,
    serving_revision,
)
from cloudless.coordinator.workloads.core.start_obstacles import Fetched, Obstacle, start_obstacle
from cloudless.coordinator.workloads.core.waking import is_asleep
from cloudless.coordinator.workloads.image_fetching import fetch_images
from cloudless.coordinator.workloads.image_resolution import resolve_images
from cloudless.core.model import WorkloadRecord
from cloudless.core.secret import SecretRecord
from cloudless.core.spec import Metadata
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.git import WOULD_NOT_START

CANNOT_START: Final = "CannotStart"
_HELD_S: Final = 3.0  # a longer pull resumes in the preparation
_UNHELD_S: Final = 8.0  # with the lookups before and after, it stays within a client's deadline
_LOOKUP_S: Final = 5.0


async def check_starts(stage: Stage, app: Metadata) -> list[str]:
    """Returns warnings. Raises FailedPrecondition (CannotStart)."""
    before = {each.metadata.name: each for each in workloads_of(stage.before, app)}
    after = {each.metadata.name: each for each in workloads_of(stage.state, app)}
    removed = [each for name, each in before.items() if name not in after]
    ends_service = any(running_generation(stage.before, each) or is_asleep(each) for each in removed)
    checks: dict[str, Awaitable[Fetched]] = {}
    for name, record in after.items():
        if name not in before:
            checks |= {name: _of_successor(stage, record)} if ends_service else {}
        elif record.generation != before[name].generation:
            serving = serving_revision(record)
            if serving is not None and has_other_images(serving, record.history[-1]):
                checks[name] = (_of_successor if ends_service else _of_held)(stage, record)
    answers = dict(zip(checks, await asyncio.gather(*checks.values()), strict=True))
    for name, answer in answers.items():
        if answer.obstacle is not None:
            runs = any(is_running(stage.before, each) for each in ([before[name]] if name in before else removed))
            raise FailedPrecondition(
                f"workload/{name} {WOULD_NOT_START}: {answer.obstacle.message}; app {app.name} stays at its revision"
                + (", and the previous version still runs" if runs else ""),
                reason=CANNOT_START,
                remedy="correct it, or provide what is missing, and try again",
            )
    return [
        f"workload/{removed[0].metadata.name} stops before workload/{name} has its image: {answer.unanswered}"
        for name, answer in answers.items()
        if answer.unanswered and name not in before
    ]


async def _of_held(stage: Stage, record: WorkloadRecord) -> Fetched:
    try:
        return await asyncio.wait_for(_fetch(stage, record), _HELD_S)
    except TimeoutError:
        return Fetched()


async def _of_successor(stage: Stage, record: WorkloadRecord) -> Fetched:
    """A workload that may take the place of a removed one, as when a service is renamed."""
    if (obstacle := start_obstacle(stage.state, record, now_ms=stage.backend.store.now_ms())) is not None:
        return Fetched(obstacle)
    try:
        return await asyncio.wait_for(_fetch(stage, record), _UNHELD_S)
    except TimeoutError:  # the image is large, or its registry is silent
        namespace = record.metadata.namespace
        _, problems = await resolve_images(stage.backend, namespace, [record.spec], fresh=False, timeout_s=_LOOKUP_S)
        if problems and not record.spec.image_pull_secrets:
            return Fetched(Obstacle("ImageNotResolved", "{}: {}".format(*min(problems.items()))))
        return Fetched(unanswered="its pull continues; `cloudlessctl compose pull` beforehand avoids this gap")


async def _fetch(stage: Stage, record: WorkloadRecord) -> Fetched:
    keys = ((record.metadata.namespace, each.name) for each in record.spec.image_pull_secrets)
    if any(stage.before.table(SecretRecord).get(key) != stage.state.table(SecretRecord).get(key) for key in keys):
        return Fetched(unanswered="no node has its new pull secret yet")
    return await fetch_images(stage.backend.hub, stage.state, record)
