"""Compiles a step's action: the node fields that follow from `job`, `worker`, `wait` and so on."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Sequence
from typing import Any, Final

from cloudless.core.rules.validation import validate_name
from cloudless.resources.workflow import builtin_steps
from cloudless.resources.workflow.checker import Checker
from cloudless.resources.workflow.job_rules import batch_work, job_work
from cloudless.resources.workflow.model import StepInterrupt, WaitStep, WorkflowSpec, WorkflowStep
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.builtin import ANSWER_BY_LINK
from cloudless.workflow.engine.model.graph import (
    Assignment,
    Executor,
    Kind,
    Language,
    Publish,
    Timer,
    Value,
    Wait,
    Work,
)
from cloudless.workflow.engine.schedules import timers
from cloudless.workflow.engine.values import json_values, templates
from cloudless.workflow.expressions.context import ExpressionError

_APPROVAL: Final = json_values.encode(
    {
        "type": "object",
        "required": ["approved"],
        "properties": {"approved": {"type": "boolean"}, "comment": {"type": "string"}, "by": {"type": "string"}},
    }
)
_PRINCIPAL: Final = re.compile(r"(user|group|serviceaccount)/\S+")
_TIMERS: Final = {"after": Timer.AFTER, "until": Timer.UNTIL, "every": Timer.CYCLE}


def type_of(c: Checker, path: str, step: WorkflowStep) -> str:
    """Returns the name of the step's action, such as "job", and reports a step that has not exactly one."""
    names = ("job", "worker", "http", "wait", "publish", "form", "approval", "ai", "call", "switch", "fail", "end")
    return c.one_of(path, **{name: getattr(step, name) for name in names}, set=step.set_json, steps=step.steps)


def fields_of(c: Checker, path: str, step: WorkflowStep, spec: WorkflowSpec, namespace: str) -> dict[str, Any]:
    """Returns the fields of the graph node for a step of any type but `steps`."""
    if (work := _work(c, path, step, spec, namespace)) is not None:
        schema = c.schema(f"{path}.form.schema", step.form.schema_json) if step.form else ""
        return {"kind": Kind.WORK, "work": work, "schema": _APPROVAL if step.approval else schema}
    if step.wait is not None:
        return {"kind": Kind.WAIT, "wait": wait_of(c, f"{path}.wait", step.wait)}
    if (publish := step.publish) is not None:
        here = f"{path}.publish"
        name, key = c.name(f"{here}.message", publish.message, "the message"), c.template(f"{here}.key", publish.key)
        payload, ttl_ms = c.json(f"{here}.payload", publish.payload_json), c.duration(f"{here}.ttl", publish.ttl_ms)
        return {"kind": Kind.SET, "publish": Publish(name, key, payload, ttl_ms)}
    if step.set_json:
        outputs = (Assignment(Value(Language.CEL, "output")),)
        return {"kind": Kind.SET, "result": variables(c, f"{path}.set", step.set_json), "outputs": outputs}
    if step.fail is not None:
        code = c.literal(f"{path}.fail.code", step.fail.code or "Failed", "the code")
        return {"kind": Kind.END, "error": code, "error_message": c.template(f"{path}.fail.message", step.fail.message)}
    return {"kind": Kind.END, "terminate": True} if step.end is not None else {"kind": Kind.ROUTE}


def variables(c: Checker, path: str, text: str) -> Value:
    """Compiles the JSON template of an object of variables, and reports any other value."""
    value = c.decoded(path, text)
    if not isinstance(value, dict) and not (isinstance(value, str) and templates.has_expression(value)):
        c.report(path, "expected a mapping of variables", "write NAME: value lines under it")
    return c.template(path, value)


def wait_of(c: Checker, path: str, wait: WaitStep | StepInterrupt) -> Wait:
    """Compiles the timer or message that a wait step or an interrupt waits for."""
    key = c.one_of(path, **{name: getattr(wait, name) for name in (*_TIMERS, "message") if hasattr(wait, name)})
    if key == "message":
        return Wait(
            message=c.name(f"{path}.message", wait.message, "the message"), key=c.template(f"{path}.key", wait.key)
        )
    if key and wait.key:
        c.report(f"{path}.key", "only a message has a correlation key", "remove it")
    if not key:
        return Wait()
    text = getattr(wait, key)
    if key == "every":
        with contextlib.suppress(ExpressionError):  # otherwise it is a BPMN timer cycle
            text = f"R/PT{timers.duration_ms(text) / 1000:.3f}S"
    return Wait(_TIMERS[key], c.timer(f"{path}.{key}", _TIMERS[key], text))


def _work(c: Checker, path: str, step: WorkflowStep, spec: WorkflowSpec, namespace: str) -> Work | None:
    """Compiles the task that a step hands to an executor, or returns None for a step that has none."""
    data = c.decoded(f"{path}.input", step.input_json)
    value = c.template(f"{path}.input", data)
    if step.job is not None and step.batch is not None:
        return batch_work(c, path, step)
    if step.job is not None:
        return job_work(c, f"{path}.job", step.job, data)
    if step.worker is not None:
        task_type = c.name(f"{path}.worker.type", step.worker.type, "the task type")
        for name, text in step.worker.headers.items():
            if templates.has_expression(text):
                c.report(f"{path}.worker.headers.{name}", "a header cannot contain an expression", "use input")
        return Work(Executor.WORKER, task_type, value, dict(step.worker.headers))
    if step.call is not None:
        here, name = f"{path}.call.workflow", step.call.workflow
        c.violations += () if templates.has_expression(name) else validate_name(name, here)
        return Work(Executor.CALL, c.template(here, name), value)
    if step.http is not None:
        return builtin_steps.http_work(c, f"{path}.http", step.http)
    if step.ai is not None:
        return builtin_steps.ai_work(c, f"{path}.ai", step.ai, spec, namespace)
    if (form := step.form) is not None:
        assignee = _compile_principal(c, f"{path}.form.assignee", form.assignee) if form.assignee else None
        candidates = _compile_principals(c, f"{path}.form.candidates", form.candidates)
        return _compile_human_task(
            c, path, "form", form.title or step.name, data, assignee=assignee, candidates=candidates
        )
    if (approval := step.approval) is not None:
        candidates = _compile_principals(c, f"{path}.approval.approvers", approval.approvers)
        if approval.answer_by_link and not approval.notify:
            c.report(f"{path}.approval.answerByLink", "no notification would carry the link", "add an entry to notify")
        headers = {ANSWER_BY_LINK: "true"} if approval.answer_by_link else {}
        return _compile_human_task(
            c, path, "approval", approval.title or step.name, data, candidates=candidates, headers=headers
        )
    return None


def _compile_human_task(c: Checker, path: str, task_type: str, title: str, data: Any, **fields: Any) -> Work:
    c.template(f"{path}.{task_type}.title", title)
    return Work(Executor.HUMAN, c.assembled(task_type), c.assembled({"title": title, "input": data}), **fields)


def _compile_principals(c: Checker, path: str, names: Sequence[str]) -> tuple[Value, ...]:
    """Compiles a list of users and groups to values, and reports a list that is too long."""
    if len(names) > limits.CANDIDATES_MAX:
        c.report(path, f"{len(names)} entries are too many", f"name at most {limits.CANDIDATES_MAX}, or a group")
    return tuple(_compile_principal(c, f"{path}[{index}]", name) for index, name in enumerate(names))


def _compile_principal(c: Checker, path: str, name: str) -> Value:
    """Compiles a user, a group or a template to a value, and reports any other text."""
    if not templates.has_expression(name) and not _PRINCIPAL.fullmatch(name):
        c.report(path, f"{name[:70]!r} is neither a user nor a group", "write user/NAME or group/NAME")
        return c.assembled(name)
    return c.name(path, name, "the name")
