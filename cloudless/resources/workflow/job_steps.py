"""Finds a workflow's steps, and fills the templates of a job step's WorkloadSpec with an attempt's values."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from cloudless.core.quick import replace
from cloudless.core.spec import Container, WorkloadSpec
from cloudless.resources.workflow.model import WorkflowSpec, WorkflowStep
from cloudless.workflow.engine.values import json_values


def walk(
    steps: Sequence[WorkflowStep], path: str = "spec", scope: str = "", key: str = "steps"
) -> Iterator[tuple[str, str, WorkflowStep]]:
    """Yields the path, the node id and the step, for all steps and nested steps."""
    for index, step in enumerate(steps):
        here, node = f"{path}.{key}[{index}]", f"{scope}.{step.name}" if scope else step.name
        yield here, node, step
        yield from walk(step.steps, here, node)


def all_steps(spec: WorkflowSpec) -> Iterator[tuple[str, str, WorkflowStep]]:
    """Yields the path, the node id and the step for all of a workflow's steps, including nested and exit steps."""
    yield from walk(spec.steps)
    yield from walk(spec.on_exit, key="onExit")


def find_step(spec: WorkflowSpec, node: str) -> WorkflowStep:
    """Returns the step of a graph node. Raises KeyError."""
    step = WorkflowStep(steps=spec.steps + spec.on_exit)
    for name in node.split("."):
        step = {inner.name: inner for inner in step.steps}[name]
    return step


def filled(job: WorkloadSpec, task_input: Mapping[str, Any]) -> WorkloadSpec:
    """Returns the job with the values of its templates. A value that is not text becomes JSON."""
    return replace(
        job,
        containers=tuple(map(_filled, job.containers, task_input["containers"])),
        init_containers=tuple(map(_filled, job.init_containers, task_input["initContainers"])),
    )


def _filled(container: Container, values: Mapping[str, Any]) -> Container:
    """Returns the container with its command, args and variable values taken from `values`."""
    env = values["env"]
    return replace(
        container,
        command=tuple(map(_text, values["command"])),
        args=tuple(map(_text, values["args"])),
        env=tuple(replace(var, value=_text(env[var.name])) if var.name in env else var for var in container.env),
    )


def _text(value: object) -> str:
    """Returns a string as it is, and any other value as JSON."""
    return value if isinstance(value, str) else json_values.encode(value)
