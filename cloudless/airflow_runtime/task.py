"""Runs one attempt of a task, or a DAG's callbacks, and turns the outcome into that of a job step."""

from __future__ import annotations

import contextlib
import errno
import json
import math
import os
import re
import sys
import time
import uuid
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from functools import partial
from itertools import islice
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from urllib.parse import quote

import structlog
from airflow.sdk._shared.secrets_masker import redact
from airflow.sdk.api.datamodels._generated import TaskInstanceState, TIRunContext
from airflow.sdk.exceptions import AirflowException, AirflowTaskTerminated
from airflow.sdk.execution_time import comms, task_runner

from . import CONNECTIONS, PROJECT, admission, guard, loading, lost_files, partitions, reshaping, workspace
from .compat import legacy
from .names import step_name
from .project_files import shared_directory
from .startup import configure_logging
from .task_api import children, masked, xcoms
from .task_api.supervisor import Settings, Supervisor
from .waits import deferral, poking, questions

_DETAILS_BYTES_MAX = 16_000  # the engine keeps 16 KiB
_INPUT_POLL_S, _INPUT_LATE_S = 0.005, 60
_CALLBACKS_S = 120  # within the step's timeout
_SKIPPED = {"error": {"code": "Skipped", "message": "the task was skipped"}}


def main(_: Sequence[str]) -> int:
    """Awaits the input, runs the task in a guarded child, handles its death, and returns the status."""
    configure_logging()
    task_runner.SUPERVISOR_COMMS = Settings()
    legacy.install()
    given = _await_input()
    try:
        workspace.begin_task()
    except OSError as error:
        sys.stderr.write(f"error: {workspace.failure(error)}\n")
        return 1
    ended = guard.guarded(partial(_work, given), timeout_s=given.get("kill_after", 0))
    if isinstance(ended, guard.Death):
        sys.stderr.write(f"error: {ended.message}\n")
        if ended.stage == guard.EXECUTING:
            guard.guarded(partial(_after_death, given, ended), timeout_s=_CALLBACKS_S)
        output = None if given["failures"] < given.get("retries", 0) else _failed(ended.code, ended.message)
        with contextlib.suppress(OSError):  # the cause of its death says more
            _add_receipt(output)
        ended = _store(output)
    if ended != guard.STOPPED:  # the next attempt of a task that was evicted calls on_retry_callback
        _mark().unlink(missing_ok=True)
    return ended


def _await_input() -> dict[str, Any]:
    """Returns the step's input, which appears later if the container has started while the previous task still ran."""
    path, late_s = Path(os.environ["CLOUDLESS_INPUT"]), time.monotonic() + _INPUT_LATE_S
    if space := workspace.mounted():
        space.loaded()  # tasks of another version must not wait for this one
    while not path.exists():
        time.sleep(_INPUT_POLL_S)
        if time.monotonic() > late_s:
            sys.stderr.write("note: the task waits for its input, which its node gets from a coordinator\n")
            late_s = math.inf
    return dict(json.loads(path.read_bytes()))


def _store(output: dict[str, object] | None) -> int:
    """Writes the step's output, if there is one, and returns the exit status."""
    if output is not None:
        Path(os.environ["CLOUDLESS_OUTPUT"]).write_text(json.dumps(output), encoding="utf-8")
    return int(output is None or "error" in output)


def _supervisor(given: dict[str, Any]) -> Supervisor | None:
    """Imports the DAG file, and installs and returns the task's supervisor; None if the file no longer has the task."""
    if workspace.mounted():
        workspace.add_named_programs(given["file"])
    dag = {loaded.dag_id: loaded for loaded in loading.dags_in(given["file"])}.get(given["dag"])
    if space := workspace.mounted():
        space.loaded()
    if dag is None or given["task"] not in dag.task_dict:
        return None
    if "callback" in given:  # as in Airflow, it gets the context of a task that failed
        failed = (task for task in dag.task_ids if given["steps"][step_name(task)]["state"] == "failed")
        given["task"] = next(failed, given["task"])
    own = task_runner.SUPERVISOR_COMMS = Supervisor(given, dag, admission.run_of(given, dag))
    return own


def _work(given: dict[str, Any], reach: Callable[[int], None]) -> int:
    """Runs the task or the DAG's callbacks in the child process, stores the output, and returns the exit status."""
    started, space = time.time(), workspace.mounted()
    if (own := _supervisor(given)) is None:
        return _store(_failed("TaskNotFound", f"{given['file']} no longer defines this task; apply the file again"))
    output = _call_back(own) if "callback" in given else _attempt(own, reach)
    protect = partial(masked.protect, run=int(given["run"]["id"]), hide=partial(redact, replacement=masked.MASK))
    if space is None:
        if output and "xcom" in output:
            protect(output, None)
        if lost := list(islice(workspace.written_since(started, ("/tmp", PROJECT)), 5)):  # noqa: S108
            sys.stderr.write(f"warning: this task has no workspace; no other task sees {', '.join(lost)}\n")
        return _store(output)
    if private := workspace.in_shared_memory()[:5]:
        sys.stderr.write(f"warning: each task has its own /dev/shm, so no other task sees {', '.join(private)}\n")
    try:
        if output and "xcom" in output:
            protect(output, space.root)
        _add_receipt(output)
    except OSError as error:
        output = output and _failed("WorkspaceUnusable", workspace.failure(error))
    return _store(output)


def _add_receipt(output: dict[str, Any] | None) -> None:
    """Adds a workspace receipt to the output of a task that has succeeded or failed. Raises OSError."""
    if output is None or (space := workspace.mounted()) is None:
        return
    if "error" not in output:
        output["receipt"] = space.receipt(time.time())
    elif output["error"]["code"] not in ("NotReady", "Skipped"):
        output["error"].setdefault("details", {})["receipt"] = space.receipt(time.time())


def _mark() -> Path:
    """Returns the path of the file that marks a running attempt. It outlives the container only if that is lost."""
    space = workspace.mounted()
    directory = space.root / "attempts" if space else Path(os.environ.get("CLOUDLESS_CHECKPOINT", "/tmp"))  # noqa: S108
    return directory / quote(os.environ.get("CLOUDLESS_STEP_KEY", "task"), safe="")


def _after_death(given: dict[str, Any], death: guard.Death, _: Callable[[int], None]) -> int:
    """Calls the callbacks of a task whose process has died."""
    if own := _supervisor(given):
        _call_back_task(own, death.message, retried=given["failures"] < given.get("retries", 0))
    return 0


def _call_back_task(own: Supervisor, cause: str, *, retried: bool) -> None:
    """Calls the task's retry or failure callbacks and sends its emails, for a failure that the runner has not seen."""
    ti, context = _instance(own)
    ti.state, ti.end_date = TaskInstanceState("up_for_retry" if retried else "failed"), datetime.now(UTC)
    error = context["exception"] = AirflowException(cause)
    task_runner.finalize(ti, ti.state, context, structlog.get_logger(logger_name="task"), error)


def _failed(code: str, message: str) -> dict[str, Any] | None:
    """Returns a step output with an error code and a redacted, truncated message."""
    return {"error": {"code": code, "message": redact(message)[:2000]}}


def _instance(own: Supervisor) -> tuple[Any, Any]:
    """Builds the task instance, and its context."""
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
    context.update(legacy.context_of(own.run, own.dag))
    return ti, context


def _attempt(own: Supervisor, reach: Callable[[int], None]) -> dict[str, Any] | None:
    """Runs one attempt of the task, and returns the step's output, or None if it has failed and may be retried."""
    task, log = own.dag.task_dict[own.task_id], structlog.get_logger(logger_name="task")
    if _is_skipped(own, task):
        return _SKIPPED
    if held := admission.hold(own, task):
        return held
    if (space := workspace.mounted()) and (cause := lost_files.cause(own, task, space)):
        log.error(cause)
        _call_back_task(own, cause, retried=False)
        return _failed("WorkspaceLost", cause)
    if cause := reshaping.cause(own.given.get("shape"), own.dag.task_ids):
        log.error(cause)
        _call_back_task(own, cause, retried=False)
        return _failed("DagChanged", cause)
    if task.on_retry_callback or (task.email and task.email_on_retry):
        if _mark().exists():
            _call_back_task(own, "the task's container or its node was lost", retried=True)
        shared_directory(_mark().parent)
        _mark().touch()
    reach(guard.EXECUTING)
    ti, context, state, error = _execute(own, log)
    reach(guard.CALLING_BACK)
    if state in ("up_for_reschedule", "deferred"):
        return own.wait.output(state.value, has_state=own.has_state)
    if state == "awaiting_input":
        return own.output
    if missing := re.fullmatch(r"The conn_id `([\w.-]+)` isn't defined", str(error)):
        where = f"the key {missing[1]} of the secret {CONNECTIONS}"
        log.error(f"put its URI into {where}; `cloudlessctl workflow import-settings .` stores those of a project")
    if space and os.strerror(errno.EROFS) in str(error):
        log.error("the image's directories are read-only; write to the project, to ~, or to a new one such as /data")
    context["exception"] = error
    task_runner.finalize(ti, state, context, log, error)
    if state == "up_for_retry":
        return None
    if own.has_state:
        own.send(comms.ClearTaskStateStore(ti_id=ti.id))
    if why := partitions.excess(own.output):
        return _failed("OutputTooLarge", why)
    if state == "success":
        return own.output
    if own.root:
        xcoms.fit(own.output["xcom"], _DETAILS_BYTES_MAX // 3, own.root, int(own.given["run"]["id"]))  # 3: escapes
    return _unsuccessful(state, error, own.output["xcom"], log)


def _unsuccessful(state: Any, error: BaseException | None, xcom: dict[str, object], log: Any) -> dict[str, Any]:
    """Returns the output of a failed or skipped task, with its XComs if they fit."""
    cause = (type(error).__name__, str(error)) if error else ("TaskFailed", f"it ended as {state.value}")
    output: Any = _SKIPPED if state == "skipped" else _failed(*cause)
    if len(json.dumps(xcom)) > _DETAILS_BYTES_MAX:
        log.warning("the task has not succeeded, and its XComs are too large to keep", limit=_DETAILS_BYTES_MAX)
        xcom = {}
    masked.protect(details := {"xcom": xcom}, None, 0, str)
    return {"error": output["error"] | ({"details": details} if xcom else {})}


def _execute(own: Supervisor, log: Any) -> tuple[Any, Any, Any, BaseException | None]:
    """Runs the task through any deferrals, and returns its instance, context, state and error."""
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
        guard.exit_if_stopped()
        if state == "up_for_reschedule" and not wait.is_leaving:
            wait.leave(message.reschedule_date.timestamp(), reschedules=context["task_reschedule_count"] + 1)
        if state != "deferred":
            return ti, context, state, error
        deferred = deferral.record(message)
        ti.task = task  # its templates are rendered again


def _prepare_waits(own: Supervisor) -> None:
    """Patches the runner to prepare waiting and stopping just before execution, when a mapped task has become an
    operator."""
    execute = task_runner._execute_task

    def prepared(context: object, ti: Any, log: object) -> Any:
        """Prepares a sensor's poking and the stop signal's handler, and then executes the task."""
        if not ti._ti_context_from_server.next_method:
            poking.prepare(ti.task, own.wait, own.output["xcom"])
        guard.interrupt_on_stop(AirflowTaskTerminated("the task was cancelled, or its node stopped it"))
        return execute(context, ti, log)

    task_runner._execute_task = prepared


def _is_skipped(own: Supervisor, task: Any) -> bool:
    """Returns whether upstream results skip this instance. Within a mapped task group, it follows the upstream
    instances of its own index. Elsewhere it follows all of them, which the engine cannot check in a large output."""
    group = task.get_closest_mapped_task_group()
    inside = [
        upstream for upstream in task.upstream_list if group and upstream.get_closest_mapped_task_group() is group
    ]
    outputs = [own.outputs(upstream.task_id).get(own.map_index) for upstream in inside]
    others = (
        own.given["steps"][step_name(other.task_id)]["output"] for other in task.upstream_list if other not in inside
    )
    if task.trigger_rule in ("all_success", "none_skipped") and any(
        isinstance(output, list) and None in output for output in others
    ):
        return True
    branches = (output for output in outputs if output and "skipmixin_key" in output.get("xcom", ()))
    for choice in (masked.xcom_of(branch, "skipmixin_key", own.root) for branch in branches):
        if task.task_id in choice.get("skipped", ()) or task.task_id not in choice.get("followed", [task.task_id]):
            return True
    if task.trigger_rule in ("one_success", "none_failed_min_one_success"):
        return bool(outputs) and outputs.count(None) == len(task.upstream_list)
    return None in outputs and task.trigger_rule in ("all_success", "none_skipped")


def _call_back(own: Supervisor) -> dict[str, object] | None:
    """Calls the DAG's success or failure callbacks, and returns an empty output."""
    kind = own.given["callback"]
    own.output = own.given["steps"][step_name(own.task_id)]["output"]
    own.output = own.output if isinstance(own.output, dict) and "xcom" in own.output else {"xcom": {}}
    context = _instance(own)[1] | {"reason": "success" if kind == "success" else "task_failure"}
    callbacks = getattr(own.dag, f"on_{kind}_callback")
    for callback in callbacks if isinstance(callbacks, list) else [callbacks]:
        callback(context)
    return {}
