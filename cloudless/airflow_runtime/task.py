"""Runs one attempt of a task, or a DAG's callbacks, and turns the outcome into that of a job step."""

from __future__ import annotations

import json
import os
import sys
import uuid
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import structlog
from airflow.sdk._shared.secrets_masker import redact
from airflow.sdk.api.datamodels._generated import TaskInstanceState, TIRunContext
from airflow.sdk.execution_time import comms, task_runner
from airflow.sdk.log import configure_logging

from . import admission, children, deferral, legacy, loading, partitions, poking, questions
from .names import step_name
from .supervisor import Settings, Supervisor

_DETAILS_BYTES_MAX = 16_000  # the engine keeps 16 KiB
_SKIPPED = {"error": {"code": "Skipped", "message": "the task was skipped"}}


def main(_: Sequence[str]) -> int:
    given = json.loads(Path(os.environ["CLOUDLESS_INPUT"]).read_bytes())
    configure_logging()
    task_runner.SUPERVISOR_COMMS = Settings()
    legacy.install()
    dag = {each.dag_id: each for each in loading.dags_in(given["file"])}.get(given["dag"])
    if dag is None or given["task"] not in dag.task_dict:
        output = _failed("TaskNotFound", f"{given['file']} no longer defines this task; apply the file again")
    else:
        if "callback" in given:  # as in Airflow, it gets the context of a task that failed
            failed = (each for each in dag.task_ids if given["steps"][step_name(each)]["state"] == "failed")
            given["task"] = next(failed, given["task"])
        own = task_runner.SUPERVISOR_COMMS = Supervisor(given, dag, admission.run_of(given, dag))
        output = _call_back(own) if "callback" in given else _attempt(own)
    if output is not None:
        Path(os.environ["CLOUDLESS_OUTPUT"]).write_text(json.dumps(output), encoding="utf-8")
    if output and "checkpoint" in output.get("error", ()):
        sys.stdout.flush()
        os._exit(1)  # a sleeping trigger must not be finalized
    return int(output is None or "error" in output)


def _failed(code: str, message: str) -> dict[str, Any] | None:
    return {"error": {"code": code, "message": redact(message)[:2000]}}


def _instance(own: Supervisor) -> tuple[Any, Any]:
    """The task instance, and its context."""
    task, attempt = own.dag.task_dict[own.task_id], own.given["failures"] + 1
    retries = task.retries or 0
    server = TIRunContext(
        dag_run=own.run,
        max_tries=retries,
        should_retry=attempt <= retries,
        task_reschedule_count=own.wait.saved.get("reschedules", int(attempt > 1)),
    )
    ti = task_runner.RuntimeTaskInstance.model_construct(
        id=uuid.uuid4(),
        dag_version_id=uuid.UUID(int=own.given["run"]["version"]),
        dag_id=own.run.dag_id,
        run_id=own.run.run_id,
        task_id=own.task_id,
        map_index=own.map_index,
        try_number=attempt,
        max_tries=retries,
        task=task,
        bundle_instance=SimpleNamespace(name="dags", version=None, path=Path("dags").absolute()),
        start_date=datetime.now(UTC),
        state=TaskInstanceState.RUNNING,
        _ti_context_from_server=server,
    )
    context = ti.get_template_context()
    context.update(legacy.context_of(own.run))
    return ti, context


def _attempt(own: Supervisor) -> dict[str, Any] | None:
    """The step's output. None: the attempt has failed, and may be retried."""
    task, log = own.dag.task_dict[own.task_id], structlog.get_logger(logger_name="task")
    if _is_skipped(own, task):
        return _SKIPPED
    if held := admission.hold(own, task):
        return held
    ti, context, state, error = _execute(own, log)
    if state in ("up_for_reschedule", "deferred"):
        return own.wait.output(state.value, has_state=own.has_state)
    if state == "awaiting_input":
        return own.output
    context["exception"] = error
    task_runner.finalize(ti, state, context, log, error)
    if state == "up_for_retry":
        return None
    if own.has_state:
        own.send(comms.ClearTaskStateStore(ti_id=ti.id))
    if why := partitions.excess(own.output):
        return _failed("OutputTooLarge", why)
    return own.output if state == "success" else _unsuccessful(state, error, own.output["xcom"], log)


def _unsuccessful(state: Any, error: BaseException | None, xcom: dict[str, Any], log: Any) -> dict[str, Any]:
    cause = (type(error).__name__, str(error)) if error else ("TaskFailed", f"it ended as {state.value}")
    output: Any = _SKIPPED if state == "skipped" else _failed(*cause)
    if len(json.dumps(xcom)) > _DETAILS_BYTES_MAX:
        log.warning("the task has not succeeded, and its XComs are too large to keep", limit=_DETAILS_BYTES_MAX)
        xcom = {}
    return {"error": output["error"] | ({"details": {"xcom": xcom}} if xcom else {})}


def _execute(own: Supervisor, log: Any) -> tuple[Any, Any, Any, BaseException | None]:
    ti, context = _instance(own)
    task = ti.task
    children.listen(own)
    if "answer" in own.given:
        questions.resume(own, ti)
    wait, xcom = own.wait, own.output["xcom"]
    _prepare_waits(own)
    deferred = wait.saved.get("deferred")
    while True:
        if deferred and (ended := deferral.resume(deferred, ti, wait, xcom)):
            return ti, context, TaskInstanceState(ended), None
        state, message, error = task_runner.run(ti, context, log)
        if state == "up_for_reschedule" and not wait.is_leaving:
            wait.leave(message.reschedule_date.timestamp(), reschedules=context["task_reschedule_count"] + 1)
        if state != "deferred":
            return ti, context, state, error
        deferred = deferral.record(message)
        ti.task = task  # its templates are rendered again


def _prepare_waits(own: Supervisor) -> None:
    """A mapped task becomes an operator only inside the runner."""
    execute = task_runner._execute_task

    def prepared(context: Any, ti: Any, log: Any) -> Any:
        if not ti._ti_context_from_server.next_method:
            poking.prepare(ti.task, own.wait, own.output["xcom"])
        return execute(context, ti, log)

    task_runner._execute_task = prepared


def _is_skipped(own: Supervisor, task: Any) -> bool:
    """Within a mapped task group, an instance follows the upstream instances of its own index. Elsewhere it follows
    all of them, which the engine cannot check in a large output."""
    group = task.get_closest_mapped_task_group()
    inside = [each for each in task.upstream_list if group and each.get_closest_mapped_task_group() is group]
    outputs = [own.outputs(each.task_id).get(own.map_index) for each in inside]
    others = (own.given["steps"][step_name(x.task_id)]["output"] for x in task.upstream_list if x not in inside)
    if task.trigger_rule in ("all_success", "none_skipped") and any(isinstance(x, list) and None in x for x in others):
        return True
    for choice in (each.get("xcom", {}).get("skipmixin_key", {}) for each in outputs if each):
        if task.task_id in choice.get("skipped", ()) or task.task_id not in choice.get("followed", [task.task_id]):
            return True
    if task.trigger_rule in ("one_success", "none_failed_min_one_success"):
        return bool(outputs) and outputs.count(None) == len(task.upstream_list)
    return None in outputs and task.trigger_rule in ("all_success", "none_skipped")


def _call_back(own: Supervisor) -> dict[str, Any] | None:
    kind = own.given["callback"]
    own.output = own.given["steps"][step_name(own.task_id)]["output"]
    own.output = own.output if isinstance(own.output, dict) and "xcom" in own.output else {"xcom": {}}
    context = _instance(own)[1] | {"reason": "success" if kind == "success" else "task_failure"}
    callbacks = getattr(own.dag, f"on_{kind}_callback")
    for callback in callbacks if isinstance(callbacks, list) else [callbacks]:
        callback(context)
    return {}
