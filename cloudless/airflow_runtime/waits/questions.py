"""Supports human-in-the-loop operators: one job asks, a form waits, and another job continues with the answer."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from typing import Any

from airflow.sdk import serde

from ..names import CHOICE, TIMED_OUT


def described(task: Any) -> dict[str, object]:
    """Describes a human-in-the-loop task's options, parameters, users and timeout as JSON."""
    schemas = {
        name: param.schema | ({"default": param.value} if param.has_value else {})
        for name, param in ((name, task.params.get_param(name)) for name in task.params)
    }
    return {
        "options": list(map(str, task.options)),
        "defaults": list(map(str, task.defaults or ())),
        "multiple": bool(task.multiple),
        "params": json.loads(json.dumps(schemas, default=str)),
        "users": [user["name"] for user in task.assigned_users or ()],
        "timeout_s": task.response_timeout.total_seconds() if task.response_timeout else 0,
    }


def resume(own: Any, ti: Any) -> None:
    """Prepares `ti` to continue with the answer in the input of `own`, its supervisor."""
    asked, server = own.given["asked"], ti._ti_context_from_server
    own.output["xcom"].update(asked["xcom"])
    server.next_method = asked["method"]
    server.next_kwargs = {**asked["arguments"], "event": serde.serialize(_event(own, ti.task))}


def _event(own: Any, task: Any) -> dict[str, object]:
    """Builds the trigger event with the user's answer, or with a timeout error."""
    answer = dict(own.given["answer"])
    timed_out, chosen = answer.pop(TIMED_OUT, False), answer.pop(CHOICE, task.defaults)
    if chosen is None:
        return {"error": "nobody has answered within response_timeout", "error_type": "timeout"}
    user, time = (None, datetime.now(UTC)) if timed_out else _responder(own)
    return {
        "chosen_options": [chosen] if isinstance(chosen, str) else chosen,
        "params_input": task.params.dump() | answer,
        "responded_at": time,
        "responded_by_user": user,
        "timedout": timed_out,
    }


def _responder(own: Any) -> tuple[dict[str, str], datetime]:
    """Returns the user who answered the form and the time of the answer, from the run's history."""
    from .. import fabric

    history = fabric.call(
        "WorkflowRun", "ListWorkflowRunHistory", id=int(own.given["run"]["id"]), step=own.given["form"]
    )
    answers = [record for record in history.records if record.type == "attempt.succeeded"]
    last = (answers or history.records)[-1]
    name = last.actor.removeprefix("user/")
    return {"id": name, "name": name}, datetime.fromtimestamp(last.time_ms / 1000, UTC)
