"""Tasks as steps.

A task's output has `xcom`, its values by key; `length`, if another task maps over it; `skip`, the steps that its branch
leaves out; and `events` and `partitions`, those of its assets. A mapped task has a list of these, with null for a
skipped instance.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Any, Final

from cloudless.airflow_runtime import CONNECTIONS, PACKAGE, VARIABLES, VARIABLES_PATH
from cloudless.airflow_runtime.names import CHOICE, step_name
from cloudless.resources.workflow.airflow import identity
from cloudless.resources.workflow.airflow.assets import Catalog
from cloudless.resources.workflow.airflow.description import Dag, Findings, Length, Task, duration
from cloudless.workflow.engine.values import templates

ACCOUNTS: Final = {"airflow-viewer": "viewer", "airflow-operator": "operator"}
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
_ENVIRONMENT: Final = [
    {"configMapRef": {"name": "airflow", "optional": True}},
    {"secretRef": {"name": "airflow", "optional": True}},
    {"secretRef": {"name": VARIABLES, "optional": True}, "prefix": "AIRFLOW_VAR_"},
    {"secretRef": {"name": CONNECTIONS, "optional": True}, "prefix": "AIRFLOW_CONN_"},
]
_VOLUME: Final = {"name": VARIABLES, "configMap": {"name": VARIABLES, "optional": True}}
_MOUNT: Final = {"name": VARIABLES, "mountPath": VARIABLES_PATH, "readOnly": True}
_OF_CONTAINER: Final = ("resources", "env", "volumeMounts", "securityContext")
_WRITES: Final = re.compile(r"\bVariable\.(set|setdefault|update|delete)\(|\b(task|asset)_state_store\b")
_GRACE_S: Final = 300  # the runner enforces execution_timeout itself, and then runs the callbacks


def _step(task_id: str) -> str:
    return f'steps["{step_name(task_id)}"]'


def _template(expression: str) -> str:
    return f"${{{{ {expression} }}}}"


def _extended(stated: Any, item: Any) -> Any:
    """What is no list stays as it is, for the manifest's check to refuse."""
    return [*(stated or ()), item] if isinstance(stated, list | None) else stated


class TaskCompiler:
    """`code` is the text of the DAG's file and of the modules and templates beside it."""

    def __init__(self, dag: Dag, catalog: Catalog, findings: Findings, *, image: str, code: str) -> None:
        self._dag, self._catalog, self._findings, self._image = dag, catalog, findings, image
        self._tasks = {task.id: task for task in dag.tasks}
        self._pulls = "xcom_pull" in code or "XCom." in code
        self._reads_events = "triggering_asset_events" in code
        self._writes = _WRITES.search(code) is not None
        if self._writes:
            findings.warn(
                dag, "its code writes variables or state, so its tasks have the role operator in the namespace"
            )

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
            step["forEach"] = {"items": _template(self._length(task.length)), "parallelism": parallelism}
        if task.empty and not (task.outlets or task.length or task.depends_on_past):
            step["set"] = {"_empty": True}
        else:
            step |= self._execution(task)
        return {key: value for key, value in step.items() if value}

    def callback(self, kind: str) -> dict[str, Any]:
        """An exit handler for the DAG's on_success_callback or on_failure_callback."""
        task = self._dag.tasks[-1]
        return {
            "name": f"{identity.ADDED}on_{kind}_callback",
            "when": f'run.phase {"==" if kind == "success" else "!="} "Succeeded"',
            "job": self._job(Task(task.id, task.at)),
            "input": self._input(task) | {"callback": kind, "steps": _template("steps")},
            "onError": "Continue",
        }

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
            direct, output = other.id in task.upstream, f"{_step(other.id)}.?output"
            # A branch skips its direct successors, and a short circuit all, which matters under a lenient rule.
            reaches = direct or ("BranchMixIn" not in other.classes and task.trigger_rule != "all_success")
            if "SkipMixin" in other.classes and reaches and not other.length:
                skipped = f'"{step_name(task.id)}" in {output}.?skip.orValue([])'
                yield f"(isLarge({_step(other.id)}.output) || !({skipped}))"
            beside = task.mapped_group and task.mapped_group == other.mapped_group
            if direct and other.length and not beside and task.trigger_rule in ("all_success", "none_skipped"):
                # The task itself checks a large list.
                yield f"(isLarge({_step(other.id)}.output) || !(null in {output}.orValue([])))"
        setups = [name for name in task.upstream if self._tasks[name].setup]
        if setups and task.trigger_rule == "all_done_setup_success":
            yield f'"succeeded" in [{", ".join(f"{_step(name)}.state" for name in setups)}]'

    def _length(self, length: Length) -> str:
        if length.op == "count":
            return str(length.count)
        if length.op == "task" and self._tasks[length.task].length:
            outputs = f"{_step(length.task)}.?output.orValue([])"
            return f"size(isLarge({outputs}) ? {outputs} : {outputs}.filter(x, x != null && has(x.xcom.return_value)))"
        if length.op == "task":
            return f"{_step(length.task)}.?output.?length.orValue(0)"
        parts = [self._length(each) for each in length.of]
        if len(parts) == 1:
            return parts[0]
        if length.op in ("min", "max"):
            return f"math.{'least' if length.op == 'min' else 'greatest'}([{', '.join(parts)}])"
        return f"({(' * ' if length.op == 'product' else ' + ').join(parts)})"

    def _execution(self, task: Task) -> dict[str, Any]:
        given = self._input(task) | {"steps": self._visible(task)} | self._assets(task)
        step: dict[str, Any] = {"job": self._job(task), "input": given, "skipOn": ["Skipped"]}
        if task.length is not None:
            given |= {"index": _template("index"), "count": _template(self._length(task.length))}
        if task.retries:
            step["retry"] = {
                "maxRetries": task.retries,
                "delay": duration(task.retry_delay_s),
                "factor": f"{min(max(task.retry_factor, 1), 10):.3g}",
                "maxDelay": duration(task.retry_delay_s_max or 86_400),
            }
        step["sensor"] = {"timeout": "3660d"}  # any operator may defer itself, and has its own timeout
        given |= {"since": _template("step.since"), "checkpoint": _template("step.checkpoint")}
        if task.pool not in ("", "default_pool"):
            step |= {"pool": task.pool, "poolSlots": task.pool_slots}
        if task.timeout_s:
            step["timeout"] = duration(task.timeout_s + _GRACE_S)
        return step

    def _input(self, task: Task) -> dict[str, Any]:
        facts = {"run": "run", "conf": "input", "started": "vars.started", "failures": "step.failures"}
        names = {"file": templates.escape(self._dag.file), "dag": self._dag.id, "task": task.id}
        return names | {key: _template(each) for key, each in facts.items()}

    def _visible(self, task: Task) -> Any:
        """An input is limited in size, so a task gets all XComs of its run only if it may ask for them by name."""
        if task.pulls or self._pulls or task.trigger_rule == "always" or len(task.upstream) > 100:
            return _template("steps")
        names: Iterable[str] = {*task.upstream, *(task.length.tasks() if task.length else ())}
        return {
            step_name(name): {x: _template(f"{_step(name)}.{x}") for x in ("output", "state")} for name in sorted(names)
        }

    def _assets(self, task: Task) -> dict[str, Any]:
        read = [*task.inlets, *(self._dag.triggers() if self._reads_events else ())]
        found = {
            "assets": self._catalog.identities((*task.inlets, *task.outlets)),
            "producers": self._catalog.producers(read),
        }
        return {key: [list(map(templates.escape, pair)) for pair in pairs] for key, pairs in found.items() if pairs}

    def _job(self, task: Task) -> dict[str, Any]:
        container = {
            "name": "task",
            "image": self._image,
            "command": ["python3", "-m", PACKAGE, "task"],
            "envFrom": _ENVIRONMENT,
            "resources": {"requests": {"cpu": "100m", "memory": "192Mi"}},
        } | {key: value for key, value in task.job.items() if key in _OF_CONTAINER}
        container["volumeMounts"] = _extended(container.get("volumeMounts"), _MOUNT)
        role = "operator" if self._writes or "TriggerDagRunOperator" in task.classes else "viewer"
        stated = {key: value for key, value in task.job.items() if key not in _OF_CONTAINER}
        stated["volumes"] = _extended(stated.get("volumes"), _VOLUME)
        return {"serviceAccount": f"airflow-{role}", **stated, "containers": [container]}
