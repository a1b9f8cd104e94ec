"""Describes the state of a run and its steps, and names the command that lets a waiting run continue."""

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.table import safe
from cloudless.ctl.output.times import span
from cloudless.ctl.resources.run import calls

if TYPE_CHECKING:
    from cloudless.api.v1 import run_pb2

ACTIVE: Final = ("queued", "running", "waiting", "retrying", "incident")
EXIT: Final = ":exit"  # as in the engine's graph, which is slow to import
_HINTS_MAX: Final = 5


def step_name(id: str) -> str:
    """Returns a step's name for display: `onExit` for the scope of the exit steps, whose id no manifest shows."""
    return "onExit" if id == EXIT else id


def phase(run: run_pb2.WorkflowRun) -> str:
    return "Incident" if run.incidents and run.phase == "Running" else str(run.phase)


def state(run: run_pb2.WorkflowRun, step: run_pb2.WorkflowRunStep) -> str:
    return "NotReached" if _is_not_reached(run, step) else str(step.state[:1].upper() + step.state[1:])


def _is_not_reached(run: run_pb2.WorkflowRun, step: run_pb2.WorkflowRunStep) -> bool:
    """Returns whether the step is still pending although the run has finished."""
    return bool(step.state == "pending" and run.phase in calls.FINISHED)


def took(item: run_pb2.WorkflowRun | run_pb2.WorkflowRunStep, now_ms: int) -> str:
    """Formats the duration of a run or step; the time so far if it has not ended."""
    if not item.started_ms:
        return ""
    ms = max((item.ended_ms or now_ms) - item.started_ms, 0)
    if not item.ended_ms or ms >= 9_950:
        return span(ms)
    return f"{ms}ms" if ms < 1000 else f"{ms / 1000:.1f}s"


def cut(text: str, length: int) -> str:
    """Returns the text on one line, safe for a terminal, and shortened to `length` characters."""
    line = safe(" ".join(text.split()))
    return line if len(line) <= length else line[: length - 3] + "..."


def error(failure: run_pb2.StepError) -> str:
    return ": ".join(part for part in (failure.code, failure.message) if part)


def error_cell(run: run_pb2.WorkflowRun) -> str:
    """Returns a failed run's error code, "NotDelivered" if it has undelivered items, or else ""."""
    return str(run.error.code) if run.phase == "Failed" else "NotDelivered" if run.undelivered else ""


def undelivered(run: run_pb2.WorkflowRun) -> list[str]:
    """Describes each notification or lineage event that could not be delivered."""
    names = (f"the notification of step {item.step}" if item.step else "a lineage event" for item in run.undelivered)
    return [safe(f"{name}: {error(item)}") for name, item in zip(names, run.undelivered, strict=True)]


def tally(run: run_pb2.WorkflowRun) -> str:
    """Formats how many steps are in each state, most frequent first."""
    states = Counter(
        "not reached" if _is_not_reached(run, step) else step.state for step in run.steps if step.id != EXIT
    )
    return ", ".join(f"{count} {name}" for name, count in states.most_common())


def tokens_by_step(run: run_pb2.WorkflowRun) -> dict[str, object]:
    """Returns, for each step, the token that says what it waits for."""
    return {token.step: token for token in reversed(run.tokens) if token.role in ("step", "item", "watch")}


def detail(step: run_pb2.WorkflowRunStep, token: Any | None, now_ms: int | None) -> str:
    """Describes a step's progress, wait, warnings and error. Without `now_ms`, it omits anything that changes with
    time."""
    left = f" in {span(step.due_ms - now_ms + 999)}" if now_ms is not None and step.due_ms > now_ms else ""
    parts = []
    if step.items:
        failed = f", {step.items_failed} failed" if step.items_failed else ""
        parts.append(f"{step.items_done} of {step.items} done{failed}")
    elif step.visits > 1:
        parts.append(f"visit {step.visits}")
    if step.attempt > 1:
        parts.append(f"attempt {step.attempt}")
    if step.state == "retrying":
        parts.append(f"next attempt{left or ' soon'}")
    elif token is not None and step.state in ACTIVE:
        parts.append(_waits_for(token, left))
    if step.child:
        parts.append(f"run/{step.child}")
    if step.warnings:
        parts.append(f"warned: {', '.join(step.warnings)}")
    if step.error.code and step.state != "running":
        parts.append(("caught " if step.state == "succeeded" else "") + error(step.error))
    return "; ".join(part for part in parts if part)


def _waits_for(token: run_pb2.WorkflowRunToken, left: str) -> str:
    if token.status == "pooled":
        return f"for a slot of pool {token.task_type}"
    if token.status == "backoff":
        return f"next attempt{left or ' soon'}"
    if token.status == "queued" and token.executor == "batch":
        return "for a node that takes items"
    if token.status == "queued":
        return f"for a worker of type {token.task_type}" if token.executor == "worker" else "for the built-in worker"
    if token.status == "running":
        return f"on {token.holder}" if token.holder and token.executor == "worker" else ""
    if token.status == "joining":
        return "for the other branches"
    if token.status != "waiting":
        return ""
    if token.executor == "human":
        return f"for {token.holder or ', '.join(token.candidates) or 'any operator'}"
    if token.task_type:
        return f"for message {token.task_type}" + (
            f" with key {token.correlation_key}" if token.correlation_key else ""
        )
    return f"for a timer{f', due{left}' if left else ''}"


def hints(app: App, run: run_pb2.WorkflowRun) -> list[str]:
    """Returns what users can do now: one hint for each open task and incident."""
    found = list(dict.fromkeys(_hints(app, run)))
    return (
        found
        if len(found) <= _HINTS_MAX
        else [*found[:_HINTS_MAX], "more steps are waiting: see `task list`, `workflow incidents`"]
    )


def _hints(app: App, run: run_pb2.WorkflowRun) -> Iterator[str]:
    """Yields a hint with the command to run for each incident and each waiting human task."""

    def command(*words: object) -> str:
        return calls.command(app, run.namespace, *words)

    name = f"run/{run.id}"
    tasks = Counter(token.step for token in run.tokens if token.executor == "human" and token.status == "waiting")
    for token in run.tokens:
        step = (token.step,) if token.step else ()
        if token.status == "incident":
            resolve = command("workflow", "resolve", name, *step)
            yield f"{token.step or name} has an incident; fix its cause, then: {resolve}"
        elif token.executor == "human" and token.status == "waiting":
            chosen = (*step, *(("--token", token.id) if tasks[token.step] > 1 else ()))
            if token.task_type == "approval":
                yield f"{token.step} waits for a decision: {command('task', 'approve', name, *chosen)} (or reject)"
            else:
                yield f"{token.step} waits for an answer: {command('task', 'complete', name, *chosen)}"


def after_failure(app: App, run: run_pb2.WorkflowRun) -> str:
    """Returns the hint on how to inspect and rerun a failed run."""
    name = f"run/{run.id}"
    rerun = calls.command(app, run.namespace, "workflow", "rerun", name)
    if run.error.code == "ExpressionFailed":  # a rerun has the same input and version
        context = calls.command(app, run.namespace, "workflow", "context", name)
        return f"`{context}` shows the values; start a new run, or apply a fix and use `{rerun} --latest`"
    if run.error.code == "WorkspaceLost":  # the message names the steps
        return f"`{rerun}` alone would fail in the same way; the task that wrote the files must run first"
    is_job = any(step.id == run.error.step and step.type == "job" for step in run.steps)
    look = ("logs", name, run.error.step) if is_job else ("describe", name)
    more = calls.command(app, run.namespace, *look)
    return f"`{more}` shows more; `{rerun}` runs the failed steps again, and with --latest uses a fix"
