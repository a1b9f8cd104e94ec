"""Builds the job that executes a task or a callback, and its input."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, Final

from cloudless.airflow_runtime import CONNECTIONS, PACKAGE, PROJECT, VARIABLES, VARIABLES_PATH, layout, reshaping
from cloudless.airflow_runtime.names import step_name
from cloudless.core.rules.volume import mount_target
from cloudless.resources.workflow.airflow import identity
from cloudless.resources.workflow.airflow.assets import Catalog
from cloudless.resources.workflow.airflow.description import Dag, Findings, Task, duration
from cloudless.workflow.engine.values import templates
from cloudless.workflow.step_jobs import EARLY_VARIABLE, UNMASKED_VARIABLE

ACCOUNTS: Final = {"airflow-viewer": "viewer", "airflow-operator": "operator"}
_ENVIRONMENT: Final = [
    {"configMapRef": {"name": "airflow", "optional": True}},
    {"secretRef": {"name": "airflow", "optional": True}},
    {"secretRef": {"name": VARIABLES, "optional": True}, "prefix": "AIRFLOW_VAR_"},
    {"secretRef": {"name": CONNECTIONS, "optional": True}, "prefix": "AIRFLOW_CONN_"},
]
_UNMASKED: Final = {"name": UNMASKED_VARIABLE, "value": "exact,length,order,receipt,skip"}  # none has a task's data
_EARLY: Final = {"name": EARLY_VARIABLE, "value": "true"}  # a task imports Airflow while the previous one runs
_VOLUME: Final = {"name": VARIABLES, "configMap": {"name": VARIABLES, "optional": True}}
_MOUNT: Final = {"name": VARIABLES, "mountPath": VARIABLES_PATH, "readOnly": True}
_OF_CONTAINER: Final = ("resources", "env", "volumeMounts", "securityContext")
_WORKSPACE: Final = {"name": layout.VOLUME, "persistent": {"name": layout.VOLUME, "startEmpty": True}}
_SHARED: Final = {
    layout.ROOT: "",
    "/tmp": "tmp",  # noqa: S108
    "/var/tmp": "var-tmp",  # noqa: S108
    PROJECT: f"{layout.PROJECTS}default",
    "/": layout.SYSTEM,
    "/home/airflow": layout.HOME,  # of the official image
    "/home/astro": layout.HOME,  # of Astronomer's
}
_SWITCH: Final = "workspace"
_REQUESTS: Final = {"cpu": "100m", "memory": "192Mi"}
_WRITES: Final = re.compile(r"\bVariable\.(set|setdefault|update|delete)\(|\b(task|asset)_state_store\b")
_LISTS_FILES: Final = re.compile(r"\b(r?glob|iglob|listdir|scandir|iterdir|walk)\(")
_READS_SETTINGS: Final = re.compile(r"\b(Variable|Connection|get_connection|environ|getenv|conf\.get\w*)\b")
_GRACE_S: Final = 300  # the runner enforces execution_timeout itself, and then runs the callbacks
_KILL_GRACE_S: Final = 60  # for a task that does not return from C code, or catches its timeout


def step_of(task_id: str) -> str:
    """Returns the expression that refers to a task's step."""
    return f'steps["{step_name(task_id)}"]'


def template(expression: str) -> str:
    """Wraps an expression in `${{ }}`."""
    return f"${{{{ {expression} }}}}"


def _extended(stated: object, *items: object) -> object:
    """Returns the list with `items` appended. Any other value but None stays, for the manifest's check to refuse."""
    return [*(stated or ()), *items] if isinstance(stated, list | None) else stated


def _dicts_in(stated: object) -> list[dict[str, object]]:
    return [item for item in stated if isinstance(item, dict)] if isinstance(stated, list) else []


def _shares_files(task: Task) -> bool:
    """Returns whether the task mounts the workspace. By default, one that chooses its node does not, as it might never
    start on the workspace's node."""
    is_placed = "placement" in task.job or any(
        {"persistent", "hostPath"} & set(volume) for volume in _dicts_in(task.job.get("volumes"))
    )
    return bool(task.job.get(_SWITCH, not is_placed))


def _resources(stated: object) -> object:
    """Adds default resources unless memory is stated: as under the LocalExecutor, a task may use the node's memory."""
    if not isinstance(stated, dict) or not all(isinstance(stated.get(key, {}), dict) for key in ("requests", "limits")):
        return stated
    requests, limits = stated.get("requests", {}), stated.get("limits", {})
    if "memory" in requests or "memory" in limits:
        return stated
    defaults = {name: amount for name, amount in _REQUESTS.items() if name not in limits}
    return {"unlimited": True} | stated | {"requests": defaults | requests}


class Execution:
    """Builds the steps of one DAG. `code` is the text of its file and of the modules and templates beside it."""

    def __init__(self, dag: Dag, catalog: Catalog, findings: Findings, *, image: str, code: str) -> None:
        """Scans the DAG's code for the features that its jobs need, and adds warnings and refusals."""
        self._dag, self._catalog, self._image = dag, catalog, image
        self._pulls = "xcom_pull" in code or "XCom." in code
        self._reads_events = "triggering_asset_events" in code
        self._writes = _WRITES.search(code) is not None
        if self._writes:
            findings.warn(
                dag, "its code writes variables or state, so its tasks have the role operator in the namespace"
            )
        self._tasks = {task.id: task for task in dag.tasks}
        # Tasks that follow from settings keep running when those change, and the import is reported as stale.
        is_fixed = _LISTS_FILES.search(code) or not _READS_SETTINGS.search(code)
        self._shape = reshaping.shape_of(self._tasks) if is_fixed else ""
        self._apart = [task for task in dag.tasks if not task.empty and not _shares_files(task)]
        for task in dag.tasks:
            if not isinstance(task.job.get(_SWITCH, True), bool):
                findings.refuse(task, f"{_SWITCH} must be True or False", 'correct executor_config["cloudless"]')
        for task in [apart for apart in self._apart if _SWITCH not in apart.job][:1]:
            remedy = f'set "{_SWITCH}" to True or False in executor_config["cloudless"]'
            findings.warn(task, f"tasks with their own placement or volume share no files with others; {remedy}")

    def callback(self, kind: str) -> dict[str, object]:
        """Returns an exit handler for the DAG's on_success_callback or on_failure_callback."""
        task = self._dag.tasks[-1]
        return {
            "name": f"{identity.ADDED}on_{kind}_callback",
            "when": f'run.phase {"==" if kind == "success" else "!="} "Succeeded"',
            "job": self._job(Task(task.id, task.at, job={_SWITCH: any(map(_shares_files, self._dag.tasks))})),
            "input": self._input(task) | {"callback": kind, "steps": template("steps")},
            "onError": "Continue",
        }

    def fields(self, task: Task, count: str) -> dict[str, Any]:
        """Returns the fields of the step that runs a task. `count` is the expression for its number of instances."""
        given = self._input(task) | {"steps": self._visible(task)} | self._assets(task)
        step: dict[str, Any] = {"job": self._job(task), "input": given, "skipOn": ["Skipped"]}
        if task.length is not None:
            given |= {"index": template("index"), "count": template(count)}
        if self._shape:
            given["shape"] = self._shape
        if self._apart:
            given["apart"] = True
        if task.retries:
            given["retries"] = task.retries
            step["retry"] = {
                "maxRetries": task.retries,
                "delay": duration(task.retry_delay_s),
                "factor": f"{min(max(task.retry_factor, 1), 10):.3g}",
                "maxDelay": duration(task.retry_delay_s_max or 86_400),
            }
        step["sensor"] = {"timeout": "3660d"}  # any operator may defer itself, and has its own timeout
        given |= {"since": template("step.since"), "checkpoint": template("step.checkpoint")}
        if task.pool not in ("", "default_pool"):
            step |= {"pool": task.pool, "poolSlots": task.pool_slots}
        if task.timeout_s:
            step["timeout"] = duration(task.timeout_s + _GRACE_S)
            given["kill_after"] = task.timeout_s + _KILL_GRACE_S
        return step

    def _input(self, task: Task) -> dict[str, object]:
        """Returns the input that every task and callback gets: its file, DAG and task ids, and facts about the run."""
        facts = {"run": "run", "conf": "input", "started": "vars.started", "failures": "step.failures"}
        names = {"file": templates.escape(self._dag.file), "dag": self._dag.id, "task": task.id}
        return names | {key: template(expression) for key, expression in facts.items()}

    def _visible(self, task: Task) -> object:
        """Returns the template for the step results that a task gets. An input is limited in size, so a task gets all
        XComs of its run only if it may ask for them by name."""
        before = self._before(task)
        if task.pulls or self._pulls or task.trigger_rule == "always" or len(before) > 100:
            return template("steps")
        names: Iterable[str] = {*before, *(task.length.tasks() if task.length else ())}
        return {
            step_name(name): {key: template(f"{step_of(name)}.{key}") for key in ("output", "state")}
            for name in sorted(names)
        }

    def _before(self, task: Task) -> set[str]:
        """Returns a task's upstream tasks, and those behind empty ones, which leave no receipt in the workspace."""
        found, todo = set[str](), list(task.upstream)
        while todo:
            if (name := todo.pop()) not in found:
                found.add(name)
                todo += self._tasks[name].upstream if self._tasks[name].empty else ()
        return found

    def _assets(self, task: Task) -> dict[str, object]:
        """Returns the input fields that list a task's assets and the producers of those that it reads.

        A first task uses them to check that the workspace has the files of the tasks that started its run.
        """
        is_first = _shares_files(task) and all(self._tasks[name].empty for name in self._before(task))
        checks = is_first and "serviceAccount" not in task.job  # another account may not read runs
        read = [*task.inlets, *(self._dag.triggers() if self._reads_events or checks else ())]
        found = {
            "assets": self._catalog.identities((*task.inlets, *task.outlets)),
            "producers": self._catalog.producers(read),
        }
        return {key: [list(map(templates.escape, pair)) for pair in pairs] for key, pairs in found.items() if pairs}

    def _job(self, task: Task) -> dict[str, object]:
        """Returns the job that runs a task: its container, volumes and service account."""
        container: dict[str, Any] = {
            "name": "task",
            "image": self._image,
            "command": ["python3", "-m", PACKAGE, "task"],
            "envFrom": _ENVIRONMENT,
        } | {key: value for key, value in task.job.items() if key in _OF_CONTAINER}
        container["resources"] = _resources(container.get("resources", {}))
        container["env"] = _extended(container.get("env"), _UNMASKED)
        volumes, mounts = [_VOLUME], [_MOUNT]
        if _shares_files(task):
            taken = {mount_target(str(mount.get("mountPath"))) for mount in _dicts_in(container.get("volumeMounts"))}
            volumes.append(_WORKSPACE)
            for path, part in _SHARED.items():
                if path not in taken:
                    mounts.append({"name": layout.VOLUME, "mountPath": path, "subPath": part})
            version = {"name": layout.IMAGE_VARIABLE, "value": self._image}
            container["env"] = _extended(container.get("env"), version, _EARLY)
        container["volumeMounts"] = _extended(container.get("volumeMounts"), *mounts)
        role = "operator" if self._writes or "TriggerDagRunOperator" in task.classes else "viewer"
        stated = {key: value for key, value in task.job.items() if key not in (*_OF_CONTAINER, _SWITCH)}
        stated["volumes"] = _extended(stated.get("volumes"), *volumes)
        return {"serviceAccount": f"airflow-{role}", **stated, "containers": [container]}
