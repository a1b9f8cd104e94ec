"""A human-in-the-loop task as three steps: a job renders the question, a form waits, and the task's own job ends it."""

from __future__ import annotations

from typing import Any, Final

from cloudless.airflow_runtime.names import CHOICE, TIMED_OUT, step_name
from cloudless.resources.workflow.airflow import identity
from cloudless.resources.workflow.airflow.description import KEYWORDS, Question, duration

_ORDER: Final = ("needs", "trigger", "when")


def split(step: dict[str, Any], question: Question) -> list[dict[str, Any]]:
    """The task's own step, then the two that run before it."""
    name = step["name"]
    short = name if len(name) <= 50 else step_name(f"{name}?")[-50:]
    ask, form = f"{identity.ADDED}ask-{short}", f"{identity.ADDED}answer-{short}"
    part = {"vars": {identity.VARIABLE: {identity.PART_OF: name}}}

    def output(of: str, field: str = "") -> str:
        return f'${{{{ steps["{of}"].output{field} }}}}'

    asking = {key: each for key, each in step.items() if key not in ("reads", "writes")} | part
    asking |= {"name": ask, "input": step["input"] | {"form": form}}
    users = {"candidates": [f"user/{each}" for each in question.users]} if question.users else {}
    waiting: dict[str, Any] = {"name": form, "needs": [ask], "input": {"body": output(ask, ".body")}, **part}
    waiting["form"] = {"title": output(ask, ".subject"), "schema": _schema(question), **users}
    if question.timeout_s:
        waiting["timeout"] = duration(question.timeout_s)
        waiting["catch"] = [{"codes": ["Timeout"], "output": {TIMED_OUT: True}}]
    ending = {key: each for key, each in step.items() if key not in _ORDER}
    ending |= {"needs": [form], "input": asking["input"] | {"asked": output(ask), "answer": output(form)}}
    return [ending, asking, waiting]


def _schema(question: Question) -> dict[str, object]:
    choice: dict[str, Any] = {"type": "string", "enum": list(question.options)}
    if question.multiple:
        choice = {"type": "array", "items": choice, "minItems": 1}
    if question.defaults:
        choice["default"] = list(question.defaults) if question.multiple else question.defaults[0]
    fields = {CHOICE: choice} | {
        name: {key: each[key] for key in (*KEYWORDS, "default") if key in each}
        for name, each in question.params.items()
    }
    required = [
        name for name, each in fields.items() if "default" not in each and "null" not in each.get("type", "null")
    ]
    return {"type": "object", "properties": fields, "required": required, "additionalProperties": False}
