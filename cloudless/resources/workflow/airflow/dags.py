"""Compiles DAGs to workflow manifests."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from cloudless.airflow_runtime import AIRFLOW_VERSION, VARIABLES, arguments
from cloudless.airflow_runtime.names import step_name
from cloudless.resources.workflow.airflow import identity, questions, schedules
from cloudless.resources.workflow.airflow.assets import Catalog
from cloudless.resources.workflow.airflow.description import (
    KEYWORDS,
    Dag,
    Description,
    Findings,
    ImportFailure,
    Task,
    duration,
)
from cloudless.resources.workflow.airflow.tasks import TaskCompiler
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.workflow.engine.values import templates
from cloudless.yamlfile.problem import FileProblem


def compile_dags(
    description: Description, findings: Findings, *, image: str, code_of: Callable[[str], str]
) -> list[tuple[Dag, dict[str, Any]]]:
    """Returns each DAG that is not refused, with its manifest. `code_of` gives a file's text with its helpers'."""
    findings.problems += map(_import_problem, description.errors)
    catalog, found = Catalog(description.dags), []
    named: dict[str, Dag] = {}
    for dag in description.dags:
        before, first = len(findings.problems), named.setdefault(workflow_name(dag.id), dag)
        if first is not dag and (first.id, first.at) != (dag.id, dag.at):  # else one file imports the other
            what = f"DAG {first.id} in {first.at[0]}:{first.at[1]} is also workflow/{workflow_name(dag.id)}"
            findings.refuse(dag, what, "rename one of the two")
        elif first is dag:
            tasks = TaskCompiler(dag, catalog, findings, image=image, code=code_of(dag.file))
            manifest = _build_manifest(dag, tasks, catalog, findings)
            found += [(dag, manifest)] if len(findings.problems) == before else []
    return found


def _import_problem(failure: ImportFailure) -> FileProblem:
    """Converts a DAG file's import failure to a problem, with a remedy for a missing module or variable."""
    module, remedy = failure.missing_module, ""
    if re.fullmatch(r"airflow\.providers(\.\w+){1,2}", module):
        remedy = "add the provider's package, apache-airflow-providers-NAME, to requirements.txt"
    elif module.startswith("airflow."):
        remedy = f"Airflow {AIRFLOW_VERSION} has no such module; `ruff check --select AIR3` names its successor"
    elif module:
        remedy = "add its package to requirements.txt, or the module to the directory"
    elif "VARIABLE_NOT_FOUND" in failure.message or re.search(r"Variable .* does not exist", failure.message):
        remedy = f"put it into the config map {VARIABLES} first, or set AIRFLOW_VAR_NAME for this command"
    return FileProblem(*failure.at, 0, "", " ".join(failure.message.split())[:1000], remedy)


def _build_manifest(dag: Dag, tasks: TaskCompiler, catalog: Catalog, findings: Findings) -> dict[str, object]:
    """Returns the Workflow manifest for the DAG, and reports its unsupported arguments."""
    _report_arguments(dag, findings)
    properties = {name: {key: schema[key] for key in KEYWORDS if key in schema} for name, schema in dag.params.items()}
    spec = {
        "description": dag.description[:4096],
        **schedules.starts_of(dag, catalog, findings),
        "startPaused": dag.paused,
        "pauseAfterFailures": dag.max_failed_runs,
        "allowedCauses": _causes(dag),
        "maxActiveRuns": dag.max_active_runs,
        "maxActiveJobs": tasks.job_limit(),
        "timeout": dag.timeout_s and duration(dag.timeout_s),
        "inputSchema": properties and {"properties": properties},
        "vars": {identity.VARIABLE: {"dag": dag.id, "file": templates.escape(dag.file)}, "started": "${{ now() }}"},
        "outcome": "FirstFailure" if tasks.fails_fast else "LastSteps",
        "output": "${{ null }}",
        "steps": [*_steps(dag, tasks), *_result(dag)],
        "onExit": [tasks.execution.callback(kind) for kind in dag.callbacks if dag.tasks],
    }
    tags = (re.sub(r"[^A-Za-z0-9_.-]+", "-", tag)[:63].strip("_.-") for tag in dag.tags)
    return {
        "apiVersion": "cloudless.dev/v1",
        "kind": "Workflow",
        "metadata": {"name": workflow_name(dag.id), "labels": dict.fromkeys(filter(None, tags), "")},
        "spec": {key: value for key, value in spec.items() if value},
    }


def _report_arguments(dag: Dag, findings: Findings) -> None:
    """Reports the arguments that are refused or need a warning. One from `default_args` is reported once."""
    for name in dag.settings:
        _report(dag, name, arguments.OF_DAG[name], findings)
    for name, treatment in arguments.OF_OPERATOR.items():
        if stating := [task for task in dag.tasks if name in task.settings]:
            more = f" (also of {len(stating) - 1} more)" if len(stating) > 1 else ""
            _report(stating[0], name + more, treatment, findings)


def _report(item: Dag | Task, name: str, treatment: arguments.Treatment, findings: Findings) -> None:
    """Records a refusal or a warning about an argument, as its treatment specifies."""
    report = findings.refuse if treatment.kind == arguments.REFUSED else findings.warn
    report(item, f"{name} {treatment.message}", treatment.remedy)


def _causes(dag: Dag) -> list[str]:
    """Returns the causes that may start a run of the DAG, from its allowed run types; none means all.

    The SDK requires the type that the DAG's schedule starts, so the list is never empty by accident.
    """
    causes = [cause for name, cause in identity.CAUSES.items() if name in dag.run_types]
    return [*causes, "call"] if "task" in causes else causes


def _steps(dag: Dag, tasks: TaskCompiler) -> list[dict[str, object]]:
    """Returns the tasks' steps. A task's own step has the task's position, by which a problem finds its line."""
    groups = [
        questions.split(tasks.step(task), task.question) if task.question else [tasks.step(task)] for task in dag.tasks
    ]
    return [group[0] for group in groups] + [step for group in groups for step in group[1:]]


def _result(dag: Dag) -> list[dict[str, object]]:
    """Returns an extra final step that follows the last tasks that can fail the run, or none if all tasks can.

    It keeps a teardown that succeeds from hiding the failure before it.
    """
    work = [task for task in dag.tasks if task.fails_run]
    if work and len(work) == len(dag.tasks):
        return []
    followed = {name for task in work for name in task.upstream}
    needs = [step_name(task.id) for task in work if task.id not in followed]
    order = {"needs": needs, "trigger": "noneFailed"} if needs else {}
    return [{"name": f"{identity.ADDED}result", **order, "set": {"_empty": True}}]
