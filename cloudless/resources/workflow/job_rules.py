"""Validates and compiles job steps. Templates fill arguments and variables, never the text of a script."""

from __future__ import annotations

import dataclasses
import re
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, Final

from cloudless.batch.core import batches
from cloudless.batch.core.interpreters import scripts
from cloudless.core.fields import KEY
from cloudless.core.rules import validation
from cloudless.core.spec import Container, RestartPolicy, Substitution, WorkloadSpec, WorkloadType, containers_by_path
from cloudless.resources.workflow.checker import Checker
from cloudless.resources.workflow.model import WorkflowStep
from cloudless.workflow import step_jobs
from cloudless.workflow.engine.model.graph import Executor, Work
from cloudless.workflow.engine.values import templates

_TEMPLATED: Final = re.compile(r"\.(initC|c)ontainers\[\d+\]\.((command|args)\[\d+\]|env\[\d+\]\.value)")
_VARIABLE: Final = re.compile(r"\$\$|\$\(([^()]+)\)")


def job_work(c: Checker, path: str, job: WorkloadSpec, step_input: object) -> Work:
    """Validates a step's job and compiles its work. `step_input` is a template that has been checked."""
    before = len(c.violations)
    refused = {
        "type": (job.type not in (None, WorkloadType.JOB), "a step always runs a job"),
        "restartPolicy": (job.restart_policy != RestartPolicy(), "use the step's retry"),
        "completion": (job.completion, "use the step's forEach and timeout"),
        "schedule": (job.schedule, "use the workflow's schedule"),
        "ordinals": (job.ordinals, "use the step's forEach"),
        "dependsOn": (job.depends_on, "use the step's needs"),
        "shareProcessNamespace": (job.share_process_namespace, "start the processes in one container"),
    }
    for key, (stated, instead) in refused.items():
        if stated:
            c.report(f"{path}.{key}", f"a job step has no {key}", f"remove it; {instead}")
    for index in (index for index, volume in enumerate(job.volumes) if volume.name == step_jobs.VOLUME):
        c.report(f"{path}.volumes[{index}].name", "this name is reserved for the step's directory", "choose another")
    for here, container in containers_by_path(job):
        for index in (index for index, variable in enumerate(container.env) if variable.name in step_jobs.VARIABLES):
            c.report(
                f"{path}{here.removeprefix('spec')}.env[{index}].name", "the engine sets this variable", "remove it"
            )
    for here, text in _texts(job, ""):
        if not templates.has_expression(text):
            continue
        if _TEMPLATED.fullmatch(here):
            c.template(path + here, text)
        else:
            c.report(path + here, "this field cannot contain an expression", "use one in command, args or env")
    if len(c.violations) == before:
        for violation in validation.validate_spec(step_jobs.job_of(job)):
            c.report(path + violation.path.removeprefix("spec"), violation.message, violation.remedy)
    values: dict[str, Any] = {"input": step_input}
    for key, containers in (("containers", job.containers), ("initContainers", job.init_containers)):
        values[key] = [_values(c, f"{path}.{key}[{index}]", member) for index, member in enumerate(containers)]
    return Work(Executor.JOB, input=c.assembled(values))


def batch_work(c: Checker, path: str, step: WorkflowStep) -> Work:
    """Validates and compiles a batch step. Its containers outlive its items, so nothing in them depends on a run."""
    job, batch = step.job, step.batch
    assert job is not None
    assert batch is not None
    refused = {
        "timeout": (step.timeout_ms, "use batch.timeout"),
        "onLost": (step.on_lost, "use batch.atMostOnce"),
        "input": (step.input_json, "the command gets the item"),
        "files": (step.files, "use a job step without batch"),
        "sensor": (step.sensor, "use a job step without batch"),
        "retry": (batch.at_most_once and step.retry and step.retry.max_retries, "or remove batch.atMostOnce"),
    }
    for key, (stated, instead) in refused.items():
        if stated:
            c.report(f"{path}.{key}", f"this batch step has no {key}", f"remove it; {instead}")
    if step.for_each is None:
        c.report(f"{path}.batch", "a batch step requires forEach", "add forEach with its items")
    if len(job.containers) != 1 or any(container.module for container in job.containers):
        c.report(f"{path}.job.containers", "a batch step has one container, with an image or a process")
    for here, text in _texts(job, ""):
        if templates.has_expression(text):
            c.report(f"{path}.job{here}", "the job of a batch step cannot contain an expression", "use batch.command")
    for key, message, remedy in batches.violations(batch):
        c.report(f"{path}.batch.{key}", message, remedy)
    job_work(c, f"{path}.job", job, None)
    return Work(Executor.BATCH, input=c.assembled("${{ item }}"))


def _values(c: Checker, path: str, container: Container) -> dict[str, object]:
    """Returns a container's templated command, arguments and variables, and reports expressions within scripts."""
    filled: set[str] = set()
    for variable in container.env:  # a value may hold earlier ones
        if templates.has_expression(variable.value) or not filled.isdisjoint(_VARIABLE.findall(variable.value)):
            filled.add(variable.name)
    words = (*container.command, *container.args)
    for index, _ in scripts(words if container.command else ("sh", *words)):  # the image's entry point may be a shell
        index -= not container.command
        after = index - len(container.command)
        here = f"{path}.command[{index}]" if after < 0 else f"{path}.args[{after}]"
        if templates.has_expression(words[index]):
            remedy = 'put the expression into an env value, and read that in the script, as in "$NAME"'
            c.report(here, "an expression in a script would let its value run as code", remedy)
        elif container.substitution is Substitution.KUBERNETES and (
            names := sorted(filled.intersection(_VARIABLE.findall(words[index])))
        ):
            what = f"$({names[0]}) is replaced before the script runs, which would let its value run as code"
            c.report(here, what, f'write "${names[0]}"')
    counts = Counter(variable.name for variable in container.env)
    for name in sorted(
        {variable.name for variable in container.env if "${{" in variable.value and counts[variable.name] > 1}
    ):
        c.report(f"{path}.env", f"{name[:70]!r} has an expression and is set twice", "rename one of the two")
    env = {variable.name: variable.value for variable in container.env if "${{" in variable.value}
    return {"command": list(container.command), "args": list(container.args), "env": env}


def _texts(value: object, path: str) -> Iterator[tuple[str, str]]:
    """Yields the manifest path and text of each string within a spec."""
    if isinstance(value, str):
        yield path, value
    elif isinstance(value, tuple):
        for index, item in enumerate(value):
            yield from _texts(item, f"{path}[{index}]")
    elif isinstance(value, Mapping):
        for key, item in value.items():
            yield from _texts(item, f"{path}.{key}")
    elif dataclasses.is_dataclass(value):
        for field in dataclasses.fields(value):
            if item := getattr(value, field.name):
                key = field.metadata.get(KEY) or re.sub("_(.)", lambda found: found[1].upper(), field.name)
                yield from _texts(item, f"{path}.{key}")
