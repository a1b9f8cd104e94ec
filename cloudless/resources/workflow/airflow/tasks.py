"""Compiles Airflow's tasks to workflow steps.

A task's output has `xcom`, its values by key; `length`, if another task maps over it; `skip`, the steps that its branch
leaves out; and `events` and `partitions`, those of its assets. A mapped task has a list of these, with null for a
skipped instance.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import Any, Final

from cloudless.airflow_runtime.names import CHOICE, step_name
from cloudless.resources.workflow.airflow import identity
from cloudless.resources.workflow.airflow.assets import Catalog
from cloudless.resources.workflow.airflow.description import Dag, Findings, Length, Task
from cloudless.resources.workflow.airflow.execution import Execution, step_of, template
from cloudless.workflow.engine.model import dag_files
from cloudless.workflow.engine.values import templates

_TRIGGERS: Final = {
    "all_success": "allSucceeded",
    "all_failed": "allFailed",
    "all_done": "allDone",
    "all_done_setup_success": "allDone",
    "all_done_min_one_success": "allDoneOneSucceeded",
    "all_skipped": "allSkipped",
    "one_success": "oneSucceeded",
    "one_failed": "oneFailed",
    "one_done": "oneDone",
    "none_failed": "noneFailed",
    "none_skipped": "noneSkipped",
    "none_failed_min_one_success": "noneFailedOneSucceeded",
    "always": "always",
}


class TaskCompiler:
    """Compiles one DAG's tasks. `code` is the text of its file and of the modules and templates beside it."""

    def __init__(self, dag: Dag, catalog: Catalog, findings: Findings, *, image: str, code: str) -> None:
        """Prepares the DAG's execution and teardown order, and warns if `fail_fast` has no effect."""
        self._dag, self._catalog, self._findings = dag, catalog, findings
        self.execution = Execution(dag, catalog, findings, image=image, code=code)
        self._tasks = {task.id: task for task in dag.tasks}
        # For each setup, the tasks that its teardowns wait for.
        self._before_teardowns = {task.id: set[str]() for task in dag.tasks if task.setup}
        for teardown in (task for task in dag.tasks if task.is_teardown):
            for setup in self._setups(teardown):
                self._before_teardowns[setup] |= self._ancestors(teardown)
        self.fails_fast = dag.fail_fast and not any(task.is_teardown for task in dag.tasks)
        if dag.fail_fast and not self.fails_fast:
            findings.warn(
                dag, "fail_fast has no effect in a DAG with teardown tasks", "use on_failure_callback instead"
            )

    def job_limit(self) -> int:
        """Returns `max_active_tasks`, or 0 if the DAG cannot exceed it: a limit costs each task a leader's decision."""
        most = sum(self._parallelism(task) if task.length else 1 for task in self._dag.tasks if self._needs_job(task))
        return self._dag.max_active_tasks if most > self._dag.max_active_tasks else 0

    def _parallelism(self, task: Task) -> int:
        """Returns the smallest of the task's and the DAG's concurrency limits, at most 256."""
        return min(filter(None, (task.parallelism, task.max_active, self._dag.max_active_tasks, 256)))

    def _needs_job(self, task: Task) -> bool:
        return not task.empty or bool(task.outlets or task.length or task.depends_on_past)

    def _dates(self, task: Task) -> tuple[str, str]:
        """Returns the task's first and last logical date; "" where the schedule already keeps to it."""
        dag = self._dag
        early = dag.timetable.window_s or (dag.timetable.intervals and dag.timetable.intervals[0] < task.start_date)
        start = task.start_date if task.start_date != dag.start_date or early else ""
        return start, task.end_date if task.end_date != dag.end_date else ""

    def _identity(self, task: Task) -> dict[str, object]:
        """Returns the variable that describes the task to Airflow: its id, operator, dates and setups."""
        dates = (date and int(datetime.fromisoformat(date).timestamp() * 1000) for date in self._dates(task))
        past = "downstream" if task.waits_for_downstream else task.depends_on_past and "task"
        more = {key: value for key, value in zip(("startMs", "endMs", "past"), (*dates, past), strict=True) if value}
        if task.setup or task.is_teardown:
            more[dag_files.ROLE] = dag_files.SETUP if task.setup else dag_files.TEARDOWN
        if setups := self._setups(task):
            more[dag_files.SETUPS] = " ".join(map(step_name, setups))
        return {"task": task.id, "operator": templates.escape(task.operator), **more}

    def _setups(self, task: Task) -> list[str]:
        """Returns the ids of a task's setup tasks. A teardown has the setups directly before it. Another task has each
        setup upstream of it, unless all of that setup's teardowns can run without waiting for the task."""
        if task.is_teardown or not self._before_teardowns:
            return sorted(name for name in task.upstream if self._tasks[name].setup)
        setups = sorted(self._ancestors(task) & self._before_teardowns.keys())
        return [name for name in setups if task.id in self._before_teardowns[name] or not self._before_teardowns[name]]

    def step(self, task: Task) -> dict[str, Any]:
        """Checks the task, and returns its workflow step as manifest data without empty fields."""
        self._check(task)
        step: dict[str, Any] = {
            "name": step_name(task.id),
            "vars": {identity.VARIABLE: self._identity(task)},
            "needs": [step_name(name) for name in self._needs(task)],
            "trigger": task.upstream and _TRIGGERS[task.trigger_rule],
            "when": " && ".join(self._conditions(task)),
            "reads": [self._catalog.dataset(asset) for asset in task.inlets],
            "writes": [self._catalog.dataset(asset) for asset in task.outlets],
            "onError": None if task.fails_run else "Continue",
        }
        if task.length is not None:
            step["forEach"] = {"items": template(self._length(task.length)), "parallelism": self._parallelism(task)}
            step["forEach"] |= {"failFast": True} if self.fails_fast else {}
        if not self._needs_job(task):
            step["set"] = {"_empty": True}
        else:
            step["maxActive"] = task.max_active
            step |= self.execution.fields(task, self._length(task.length) if task.length else "")
            if self._dag.is_old and "TriggerDagRunOperator" in task.classes:
                step["input"]["airflow2"] = True
        return {key: value for key, value in step.items() if value}

    def _check(self, task: Task) -> None:
        """Refuses or warns about the features of a task that do not work as in Airflow."""
        findings = self._findings
        if "HITLOperator" in task.classes and task.question is None:
            findings.refuse(task, f"a mapped {task.operator} is not supported", "ask once, or create tasks in a loop")
        if task.question and CHOICE in task.question.params:
            findings.refuse(task, f"its form has the options in the field {CHOICE}", "rename the param of that name")
        for other in (self._tasks[name] for name in task.upstream):
            if other.start_date > task.start_date or "" < other.end_date < (task.end_date or "9999"):
                what = f"outside the dates of {other.id}, that task counts as skipped, where Airflow would fail the run"
                findings.warn(task, what, "give both tasks the same start_date and end_date")
        if "ExternalTaskMarker" in task.classes:
            findings.warn(task, "clearing this task does not clear the external one")
        if any(asset.alias for asset in task.outlets):
            findings.warn(task, "an alias starts the DAGs that name the alias, but not those that name its assets")

    def _needs(self, task: Task) -> list[str]:
        """Returns the tasks that this one waits for: its upstream tasks, and those whose lists it maps over."""
        # A task in a mapped group may follow the group's list only through a sibling, or not at all.
        lists = task.length.tasks() - self._ancestors(task) if task.length else ()
        return sorted({*task.upstream, *lists})

    def _ancestors(self, task: Task) -> set[str]:
        """Returns the ids of all direct and indirect upstream tasks."""
        found, todo = set[str](), list(task.upstream)
        while todo:
            if (name := todo.pop()) not in found:
                found.add(name)
                todo += self._tasks[name].upstream
        return found

    def _conditions(self, task: Task) -> Iterator[str]:
        """Yields the CEL conditions under which the task runs: its dates, and that no upstream task skips it."""
        limits = zip((">=", "<="), self._dates(task), strict=True)
        if within := " && ".join(f'run.logicalDate {operator} "{date}"' for operator, date in limits if date):
            yield f'(run.cause == "backfill" || !has(run.logicalDate) || {within})'
        if task.trigger_rule == "always":
            return
        for other in (self._tasks[name] for name in sorted(self._ancestors(task))):
            direct, output = other.id in task.upstream, f"{step_of(other.id)}.?output"
            # A branch skips its direct successors, and a short circuit all, which matters under a lenient rule.
            reaches = direct or ("BranchMixIn" not in other.classes and task.trigger_rule != "all_success")
            if "SkipMixin" in other.classes and reaches and not other.length:
                skipped = f'"{step_name(task.id)}" in {output}.?skip.orValue([])'
                yield f"(isLarge({step_of(other.id)}.output) || !({skipped}))"
            beside = task.mapped_group and task.mapped_group == other.mapped_group
            if direct and other.length and not beside and task.trigger_rule in ("all_success", "none_skipped"):
                # The task itself checks a large list.
                yield f"(isLarge({step_of(other.id)}.output) || !(null in {output}.orValue([])))"
        setups = [name for name in task.upstream if self._tasks[name].setup]
        if setups and task.trigger_rule == "all_done_setup_success":
            yield f'"succeeded" in [{", ".join(f"{step_of(name)}.state" for name in setups)}]'

    def _length(self, length: Length) -> str:
        """Returns the CEL expression for the number of a mapped task's instances."""
        if length.op == "count":
            return str(length.count)
        if length.op == "task" and self._tasks[length.task].length:
            outputs = f"{step_of(length.task)}.?output.orValue([])"
            return f"size(isLarge({outputs}) ? {outputs} : {outputs}.filter(x, x != null && has(x.xcom.return_value)))"
        if length.op == "task":
            return f"{step_of(length.task)}.?output.?length.orValue(0)"
        parts = [self._length(operand) for operand in length.of]
        if len(parts) == 1:
            return parts[0]
        if length.op in ("min", "max"):
            return f"math.{'least' if length.op == 'min' else 'greatest'}([{', '.join(parts)}])"
        return f"({(' * ' if length.op == 'product' else ' + ').join(parts)})"
