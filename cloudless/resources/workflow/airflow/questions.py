"""Splits a human-in-the-loop task into three steps: a job renders the question, a form waits, a job ends it."""

from __future__ import annotations

from typing import Any, Final

from cloudless.airflow_runtime.names import CHOICE, TIMED_OUT, step_name
from cloudless.resources.workflow.airflow import identity
from cloudless.resources.workflow.airflow.description import KEYWORDS, Question, duration

_ORDER: Final = ("needs", "trigger", "when")


def split(step: dict[str, Any], question: Question) -> list[dict[str, Any]]:
    """Returns the task's own step, then the two that run before it: one asks the question, one awaits the answer."""
    name = step["name"]
    short = name if len(name) <= 50 else step_name(f"{name}?")[-50:]
    ask, form = f"{identity.ADDED}ask-{short}", f"{identity.ADDED}answer-{short}"
    part = {"vars": {identity.VARIABLE: {identity.PART_OF: name}}}

    def output(of: str, field: str = "") -> str:
        """Returns the template for the output of step `of`, or for a field of it."""
        return f'${{{{ steps["{of}"].output{field} }}}}'

    asking = {key: value for key, value in step.items() if key not in ("reads", "writes")} | part
    asking |= {"name": ask, "input": step["input"] | {"form": form}}
    users = {"candidates": [f"user/{user}" for user in question.users]} if question.users else {}
    waiting: dict[str, Any] = {"name": form, "needs": [ask], "input": {"body": output(ask, ".body")}, **part}
    waiting["form"] = {"title": output(ask, ".subject"), "schema": _answer_schema(question), **users}
    if question.timeout_s:
        waiting["timeout"] = duration(question.timeout_s)
        waiting["catch"] = [{"codes": ["Timeout"], "output": {TIMED_OUT: True}}]
    ending = {key: value for key, value in step.items() if key not in _ORDER}
    ending |= {"needs": [form], "input": asking["input"] | {"asked": output(ask), "answer": output(form)}}
    return [ending, asking, waiting]


def _answer_schema(question: Question) -> dict[str, object]:
    """Returns the JSON Schema of the form: the choice among the options, and the question's parameters."""
    choice: dict[str, Any] = {"type": "string", "enum": list(question.options)}
    if question.multiple:
        choice = {"type": "array", "items": choice, "minItems": 1}
    if question.defaults:
        choice["default"] = list(question.defaults) if question.multiple else question.defaults[0]
    fields = {CHOICE: choice} | {
        name: {key: param[key] for key in (*KEYWORDS, "default") if key in param}
        for name, param in question.params.items()
    }
    required = [
        name for name, field in fields.items() if "default" not in field and "null" not in field.get("type", "null")
    ]
    return {"type": "object", "properties": fields, "required": required, "additionalProperties": False}
