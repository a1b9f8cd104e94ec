"""Compiles the fields that decide when a task's attempts start: `sensor`, `pool` and the limits on attempts."""

from __future__ import annotations

import re
from typing import Final

from cloudless.resources.workflow.checker import Checker
from cloudless.resources.workflow.model import WorkflowSpec, WorkflowStep
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import Pool, Sensor
from cloudless.workflow.engine.tokens import sensors

_AGE_MS_MAX: Final = 3660 * 86_400_000


def sensor_of(c: Checker, path: str, step: WorkflowStep) -> Sensor | None:
    """Returns the step's sensor with defaults, or None if it has none, and reports its violations."""
    if step.sensor is None:
        return None
    sensor = Sensor(
        step.sensor.every_ms or Sensor().every_ms,
        step.sensor.timeout_ms or Sensor().timeout_ms,
        c.condition(f"{path}.sensor.until", step.sensor.until),
    )
    for key, value_ms in (("every", sensor.every_ms), ("timeout", sensor.timeout_ms)):
        if not sensors.EVERY_MS_MIN <= value_ms <= _AGE_MS_MAX:
            c.report(f"{path}.sensor.{key}", "the duration is out of range", "use 1s to 3660d")
    if step.http is not None and sensor.until is None:
        remedy = 'add a condition, such as until: "output.status == 200" with acceptStatus: [404]'
        c.report(f"{path}.sensor", "the first response would end this sensor", remedy)
    return sensor


def pool_of(c: Checker, path: str, step: WorkflowStep, spec: WorkflowSpec) -> Pool | None:
    """Returns the step's pool and concurrency limits, or None if it has neither."""
    of_step = c.within(f"{path}.maxActive", step.max_active, 0, limits.POOL_SLOTS_MAX)
    of_run = c.within("spec.maxActiveJobs", spec.max_active_jobs, 0, limits.POOL_SLOTS_MAX) if step.job else 0
    if not step.pool:
        if step.pool_slots:
            c.report(f"{path}.poolSlots", "the step has no pool", "set pool, or remove it")
        return Pool("", 1, of_step, of_run) if of_step or of_run else None
    if not re.fullmatch(limits.POOL_NAME, step.pool):
        c.report(f"{path}.pool", f"{step.pool[:70]!r} is not the name of a pool", limits.POOL_NAME_REMEDY)
    slots = c.within(f"{path}.poolSlots", step.pool_slots or 1, 1, limits.POOL_SLOTS_MAX)
    return Pool(step.pool, slots, of_step, of_run)
