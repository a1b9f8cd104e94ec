"""Validates rollout settings: each strategy's required and conflicting fields, and that the rollout can finish."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.core.spec import MANUAL, CanaryStep, Rollout, RolloutStrategy, WorkloadSpec, WorkloadType
from cloudless.core.violations import Violation, at_most, bounded, duration

REPLICAS_MAX: Final = 10_000
STEPS_MAX: Final = 32
_BESIDE: Final = (RolloutStrategy.CANARY, RolloutStrategy.BLUE_GREEN)  # new replicas run alongside the old ones


def rollout_violations(spec: WorkloadSpec) -> Iterator[Violation]:
    path, rollout = "spec.rollout", spec.rollout
    if rollout.strategy in _BESIDE and spec.type is WorkloadType.SYSTEM:
        what = f"{rollout.strategy} runs two versions side by side, but the type system has one replica per node"
        yield Violation(f"{path}.strategy", what, "use RollingUpdate or Recreate")
    yield from _numbers(rollout, path)
    if (too_many := too_few(spec, spec.replicas)) is not None:
        yield Violation(f"{path}.minAvailable", too_many, "lower minAvailable or raise replicas")
    if rollout.strategy is RolloutStrategy.RECREATE and rollout.min_available:
        what = "Recreate stops all replicas first, so none stays available"
        yield Violation(f"{path}.minAvailable", what, "remove it or use RollingUpdate")
    if rollout.on_delete and spec.ordinals is None and spec.type is not WorkloadType.SYSTEM:
        what = "only replicas with an ordinal or of the type system can be updated by deletion"
        yield Violation(f"{path}.onDelete", what, "remove it, or add ordinals")
    if rollout.on_delete and spec.ordinals is not None and spec.ordinals.partition:
        what = "every deleted replica gets the new version, so there is no partition"
        yield Violation(f"{path}.onDelete", what, "remove it, or ordinals.partition")
    yield from _canary_violations(rollout, path)
    if rollout.restart_on_secret_change and spec.type in (WorkloadType.JOB, WorkloadType.CRON):
        what = "each run already starts with the current version of its secrets"
        yield Violation(f"{path}.restartOnSecretChange", what, "remove it")


def too_few(spec: WorkloadSpec, replicas: int) -> str | None:
    """Returns why the workload cannot have so few replicas, or None. Scaling to 0 is always allowed."""
    least = spec.rollout.min_available
    if spec.type is WorkloadType.SYSTEM or not 0 < replicas < least:
        return None
    return f"{least} replicas cannot stay available out of {replicas}"


def _numbers(rollout: Rollout, path: str) -> Iterator[Violation]:
    """Checks the bounds of a rollout's counts and durations."""
    for key, value in (
        ("maxSurge", rollout.max_surge),
        ("maxUnavailable", rollout.max_unavailable),
        ("minAvailable", rollout.min_available),
    ):
        yield from bounded(value, f"{path}.{key}", lowest=0, highest=REPLICAS_MAX)
    yield from duration(rollout.min_ready_ms, f"{path}.minReadySeconds")
    yield from duration(rollout.progress_deadline_ms, f"{path}.progressDeadline")
    if 0 < rollout.progress_deadline_ms < rollout.min_ready_ms:
        what = "no replica can become available within the deadline, which is shorter than minReadySeconds"
        yield Violation(f"{path}.progressDeadline", what, "raise progressDeadline or lower minReadySeconds")


def _canary_violations(rollout: Rollout, path: str) -> Iterator[Violation]:
    steps = rollout.canary.steps if rollout.canary is not None else ()
    if rollout.strategy is RolloutStrategy.CANARY:
        if not steps:
            remedy = "give steps such as {weight: 10, pause: 5m}, or use RollingUpdate"
            yield Violation(f"{path}.canary.steps", "the strategy Canary needs at least one step", remedy)
    elif rollout.canary is not None:
        remedy = "set strategy: Canary, or remove it"
        yield Violation(f"{path}.canary", "only the strategy Canary has steps", remedy)
    yield from at_most(STEPS_MAX, "steps", steps, f"{path}.canary.steps")
    before = 0
    for index, step in enumerate(steps):
        yield from _step(step, f"{path}.canary.steps[{index}]", before)
        before = max(before, step.weight)


def _step(step: CanaryStep, path: str, before: int) -> Iterator[Violation]:
    """Checks a canary step's pause, and that its weight is a percentage greater than `before`."""
    if not 1 <= step.weight <= 100:
        remedy = "use a percentage from 1 to 100"
        yield Violation(f"{path}.weight", f"{step.weight} is out of range", remedy)
    elif step.weight <= before:
        what = f"{step.weight} is not greater than the previous step's weight of {before}"
        yield Violation(f"{path}.weight", what, "use increasing weights")
    if step.pause_ms != MANUAL:
        yield from duration(step.pause_ms, f"{path}.pause")
