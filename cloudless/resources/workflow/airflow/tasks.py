"""Tasks as steps.

A task's output has `xcom`, its values by key; `length`, if another task maps over it; `skip`, the steps that its branch
leaves out; and `events` and `partitions`, those of its assets. A mapped task has a list of these, with null for a
skipped instance.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from cloudless.airflow_runtime.names import CHOICE, step_name
from cloudless.resources.workflow.airflow import identity
from cloudless.resources.workflow.airflow.assets import Catalog
from cloudless.resources.workflow.airflow.description import Dag, Findings, Length, Task
from cloudless.resources.workflow.airflow.execution import Execution, step_of, template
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
    """`code` is the text of the DAG's file and of the modules and templates beside it."""

    def __init__(self, dag: Dag, catalog: Catalog, findings: Findings, *, image: str, code: str) -> None:
        self._dag, self._catalog, self._findings = dag, catalog, findings
        self.execution = Execution(dag, catalog, findings, image=image, code=code)
        self._tasks = {task.id: task for task in dag.tasks}

    def step(self, task: Task) -> dict[str, Any]:
        self._check(task)
        step: dict[str, Any] = {
            "name": step_name(task.id),
            "vars": {identity.VARIABLE: {"task": task.id, "operator": templates.escape(task.operator)}},
            "needs": [step_name(each) for each in self._needs(task)],
            "trigger": task.upstream and _TRIGGERS[task.trigger_rule],
            "when": " && ".join(self._conditions(task)),
            "reads": [self._catalog.dataset(each) for each in task.inlets],
            "writes": [self._catalog.dataset(each) for each in task.outlets],
            "onError": None if task.fails_run else "Continue",
        }
        if task.length is not None:
            parallelism = min(task.parallelism or self._dag.max_active_tasks, 256)
            step["forEach"] = {"items": template(self._length(task.length)), "parallelism": parallelism}
        if task.empty and not (task.outlets or task.length or task.depends_on_past):
            step["set"] = {"_empty": True}
        else:
            step |= self.execution.fields(task, self._length(task.length) if task.length else "")
        return {key: value for key, value in step.items() if value}

    def _check(self, task: Task) -> None:
        findings = self._findings
        if "HITLOperator" in task.classes and task.question is None:
            findings.refuse(task, f"a mapped {task.operator} is not supported", "ask once, or create tasks in a loop")
        if task.question and CHOICE in task.question.params:
            findings.refuse(task, f"its form has the options in the field {CHOICE}", "rename the param of that name")
        for name in task.settings:
            if name == "run_as_user":
                remedy = 'set securityContext.runAsUser in executor_config["cloudless"]'
                findings.refuse(task, "run_as_user is not supported", remedy)
            else:
                findings.warn(task, f"{name} has no effect")
        if "ExternalTaskMarker" in task.classes:
            findings.warn(task, "clearing this task does not clear the external one")
        if any(each.alias for each in task.outlets):
            findings.warn(task, "an alias starts the DAGs that name the alias, but not those that name its assets")

    def _needs(self, task: Task) -> list[str]:
        # A task in a mapped group may follow the group's list only through a sibling, or not at all.
        lists = task.length.tasks() - self._ancestors(task) if task.length else ()
        return sorted({*task.upstream, *lists})

    def _ancestors(self, task: Task) -> set[str]:
        found, todo = set[str](), list(task.upstream)
        while todo:
            if (name := todo.pop()) not in found:
                found.add(name)
                todo += self._tasks[name].upstream
        return found

    def _conditions(self, task: Task) -> Iterator[str]:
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
        if length.op == "count":
            return str(length.count)
        if length.op == "task" and self._tasks[length.task].length:
            outputs = f"{step_of(length.task)}.?output.orValue([])"
            return f"size(isLarge({outputs}) ? {outputs} : {outputs}.filter(x, x != null && has(x.xcom.return_value)))"
        if length.op == "task":
            return f"{step_of(length.task)}.?output.?length.orValue(0)"
        parts = [self._length(each) for each in length.of]
        if len(parts) == 1:
            return parts[0]
        if length.op in ("min", "max"):
            return f"math.{'least' if length.op == 'min' else 'greatest'}([{', '.join(parts)}])"
        return f"({(' * ' if length.op == 'product' else ' + ').join(parts)})"
