"""Describes DAG files as JSON, in the form of `cloudless.resources.workflow.airflow.description`. Decides nothing."""

from __future__ import annotations

import functools
import inspect
import json
import os
import re
import signal
import sys
import traceback
from collections.abc import Iterable, Iterator, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Any

from airflow.sdk import DAG, Asset, AssetAlias, BaseOperator, XComArg
from airflow.sdk.execution_time import task_runner

from . import arguments, loading, partitions, timetables
from .compat import changes, legacy, old_names
from .environment import WRITTEN_FOR
from .task_api.supervisor import Settings
from .task_api.variables import Variables
from .waits import questions

_IMPORT_S = 120
_places: dict[int, tuple[Any, tuple[str, int]]] = {}  # by the id of a DAG or task, which the entry keeps alive
_of_airflow_2: dict[int, bool] = {}  # by the id of a DAG with arguments of that version: whether it lacks `catchup`
_OPERATOR_DEFAULTS = {
    name: param.default for name, param in inspect.signature(BaseOperator.__init__).parameters.items()
}


def main(words: Sequence[str]) -> int:
    """Imports the DAG files, and writes their description to the output file. Standard input has the config map of the
    variables, as a JSON object."""
    output, *files = words
    task_runner.SUPERVISOR_COMMS = Settings(Variables(json.load(sys.stdin.buffer)))
    legacy.install()
    _record_places("__init__", 0)
    _record_places("add_task", 1)
    dags, errors = [], []
    for file in files:
        dag = None
        try:
            _limit_time()
            for dag in loading.dags_in(file):
                dags.append(_describe_dag(dag, file))
        except (Exception, SystemExit) as error:
            errors.append(_error(error, _at(dag, file)))
    with open(output, "w", encoding="utf-8") as target:
        json.dump({"dags": dags, "errors": errors, "notices": [] if errors else list(_notices(files))}, target)
    return 0


def _notices(files: Sequence[str]) -> Iterator[dict[str, object]]:
    """Yields compatibility warnings for the DAG files and the project modules that they or their tasks import."""
    _limit_time()
    loaded = {os.path.relpath(path) for path in map(_file_of, list(sys.modules.values())) if path}
    texts = {name: Path(name).read_text("utf-8-sig", "replace") for name in {*files, *loaded}}
    imports = re.findall(r"(?m)^[ \t]*(?:from|import) .*", "\n".join(texts.values()))
    words = set(re.findall(r"\w+", " ".join(imports)))
    later = (path for top in ("dags", "plugins", "include") for path in Path(top).rglob("*.py") if path.stem in words)
    texts |= {str(path): path.read_text("utf-8-sig", "replace") for path in later if path.is_file()}
    exists = functools.cache(old_names.exists)
    for name, text in sorted(texts.items()):
        for line, message, remedy in sorted({*changes.notices(text, is_old=WRITTEN_FOR in os.environ, exists=exists)}):
            yield {"at": (name, line), "message": message, "remedy": remedy}


def _file_of(module: object) -> str:
    """Returns the source file of a module of the project, or "" for any other module."""
    path = str(getattr(module, "__dict__", {}).get("__file__"))
    return path if path.startswith(os.getcwd() + os.sep) and path.endswith(".py") else ""


def _limit_time() -> None:
    """Sets an alarm that exits the process if importing a file takes too long."""

    def expire(*_: object) -> None:
        raise SystemExit(f"importing the file takes more than {_IMPORT_S} s")

    signal.signal(signal.SIGALRM, expire)
    signal.alarm(_IMPORT_S)


def _record_places(name: str, position: int) -> None:
    """Wraps a method of DAG so that it records where in the user's code its argument at `position` was defined."""
    method = getattr(DAG, name)

    @functools.wraps(method)
    def recording(*args: object, **kwargs: object) -> object:
        """Calls the wrapped method, after recording its caller's file and line and any Airflow 2 arguments."""
        if len(args) > position and (place := _place(traceback.walk_stack(sys._getframe()))):
            _places.setdefault(id(args[position]), (args[position], place))
        if kwargs.keys() & {"schedule_interval", "timetable"} or (name == "__init__" and WRITTEN_FOR in os.environ):
            _of_airflow_2[id(args[0])] = "catchup" not in kwargs
        return method(*args, **kwargs)

    setattr(DAG, name, recording)


def _place(frames: Iterable[tuple[Any, int]]) -> tuple[str, int] | None:
    """Returns the file and line of the first frame in the user's code, or None."""
    own = tuple(os.path.abspath(name) + os.sep for name in ("dags", "plugins", "include"))
    found = ((frame.f_code.co_filename, line) for frame, line in frames)
    return next(((os.path.relpath(file), line) for file, line in found if file.startswith(own)), None)


def _at(item: object, file: str) -> tuple[str, int]:
    """Returns the file and line where a DAG or task was defined, or else the first line of `file`."""
    return _places.get(id(item), (item, (file, 1)))[1]


def _error(error: BaseException, otherwise: tuple[str, int]) -> dict[str, object]:
    """Describes an import error as JSON: its file and line, its message, and any missing module."""
    at = _place(reversed(list(traceback.walk_tb(error.__traceback__)))) or otherwise
    if isinstance(error, SyntaxError) and error.filename and os.path.exists(error.filename):
        at = os.path.relpath(error.filename), error.lineno or 1
    module = error.name if isinstance(error, ModuleNotFoundError) else None
    return {"at": at, "message": f"{type(error).__name__}: {error}", "missing_module": module or ""}


def _seconds(value: Any) -> float:
    return value.total_seconds() if isinstance(value, timedelta) else float(value or 0)


def _describe_dag(dag: Any, file: str) -> dict[str, object]:
    """Validates the DAG, and returns its JSON description."""
    dag.validate()
    dag.check_cycle()
    start, end = timetables.bounds(dag)
    params = {name: dag.params.get_param(name) for name in dag.params}
    return {
        "id": dag.dag_id,
        "file": file,
        "at": _at(dag, file),
        "description": dag.description or "",
        "tags": sorted(dag.tags),
        "timetable": _timetable(dag),
        "start": timetables.due_time(dag, start, first=True),
        "end": timetables.due_time(dag, end, first=False),
        "start_date": timetables.text(start),
        "end_date": timetables.text(end),
        "catchup": bool(dag.catchup),
        "is_old": id(dag) in _of_airflow_2,
        "old_catchup": _of_airflow_2.get(id(dag), False) and "AIRFLOW__SCHEDULER__CATCHUP_BY_DEFAULT" not in os.environ,
        "implicit_schedule": timetables.is_implicit(dag),
        "paused": _is_paused(dag),
        "max_failed_runs": dag.max_consecutive_failed_dag_runs,
        "run_types": sorted(getattr(kind, "value", kind) for kind in dag.allowed_run_types or ()),
        "fail_fast": bool(dag.fail_fast),
        "max_active_runs": dag.max_active_runs,
        "max_active_tasks": dag.max_active_tasks,
        "timeout_s": _seconds(dag.dagrun_timeout),
        "params": json.loads(json.dumps({name: param.schema for name, param in params.items()}, default=str)),
        "callbacks": [outcome for outcome in ("success", "failure") if getattr(dag, f"on_{outcome}_callback")],
        "settings": [name for name, treatment in arguments.OF_DAG.items() if treatment.message and _is_set(dag, name)],
        "tasks": [_task(task, file) for task in dag.tasks],
    }


def _is_paused(dag: Any) -> bool:
    """Returns whether the DAG starts paused. Unlike in Airflow, the setting is off unless it is stated."""
    if dag.is_paused_upon_creation is not None:
        return bool(dag.is_paused_upon_creation)
    return os.environ.get("AIRFLOW__CORE__DAGS_ARE_PAUSED_AT_CREATION", "").strip().lower() in ("true", "t", "1")


def _is_set(dag: object, name: str) -> bool:
    """Returns whether the DAG sets this argument. False differs from the default only where that is None."""
    value = getattr(dag, name)
    return value is not None if name == "rerun_with_latest_version" else bool(value)


def _differs(name: str, value: Any) -> bool:
    """Returns whether an operator's argument differs from its default."""
    if name == "executor_config":
        return bool(set(value or ()) - {"cloudless"})
    return value is not None and value != _OPERATOR_DEFAULTS[name]


def _stated(item: object, *names: str) -> list[str]:
    """Returns those of the named attributes that are set on the item."""
    return [name for name in names if getattr(item, name, None)]


def _timetable(dag: Any) -> dict[str, object]:
    """Returns the description of the DAG's schedule, assets and mappers; empty if it is implicit."""
    if timetables.is_implicit(dag):
        return {}
    timetable = dag.timetable
    has_assets = "Asset" in type(timetable).__name__
    return {
        **timetables.described(dag),
        "assets": _condition(timetable.asset_condition) if has_assets else None,
    } | (_mappers(timetable) if hasattr(timetable, "default_partition_mapper") else {})


def _mappers(timetable: Any) -> dict[str, object]:
    """Describes a timetable's partition mappers, or names the custom one that is not supported."""
    try:
        own = [
            (_condition(asset), partitions.described(mapper))
            for asset, mapper in timetable.partition_mapper_config.items()
        ]
        return {"mapper": partitions.described(timetable.default_partition_mapper), "mappers": own}
    except partitions.Unsupported as error:
        return {"custom_mapper": str(error)}


def _condition(asset: object) -> dict[str, object]:
    """Describes an asset, or a nested any/all condition on assets, as JSON."""
    if hasattr(asset, "objects"):
        return {"any" if type(asset).__name__ == "AssetAny" else "all": [_condition(part) for part in asset.objects]}
    names = {name: getattr(asset, name, "") for name in ("name", "uri")}
    return {**names, "alias": isinstance(asset, AssetAlias), "watched": bool(getattr(asset, "watchers", ()))}


def _assets(items: Iterable[object]) -> list[dict[str, object]]:
    """Returns the descriptions of the assets, aliases and references among the items."""
    known = (item for item in items if isinstance(item, Asset | AssetAlias) or type(item).__name__.endswith("Ref"))
    return [_condition(asset) for asset in known]


def _task(task: Any, file: str) -> dict[str, object]:
    """Returns the JSON description of a task."""
    cls = task.operator_class if task.is_mapped else type(task)
    groups = list(task.iter_mapped_task_groups())
    expansions = [group._expand_input for group in groups]
    expansions += [task._get_specified_expand_input()] if task.is_mapped else []

    def field(name: str) -> Any:
        return task.partial_kwargs.get(name) if task.is_mapped else getattr(task, name, None)

    return {
        "id": task.task_id,
        "at": _at(task, file),
        "operator": task.operator_name,
        "classes": [base.__name__ for base in cls.__mro__],
        "upstream": sorted(task.upstream_task_ids),
        "trigger_rule": getattr(task.trigger_rule, "value", task.trigger_rule),
        "retries": task.retries or 0,
        "retry_delay_s": _seconds(task.retry_delay),
        "retry_factor": 2 if task.retry_exponential_backoff is True else float(task.retry_exponential_backoff or 1),
        "retry_delay_s_max": _seconds(task.max_retry_delay),
        "timeout_s": _seconds(task.execution_timeout),
        "pool": task.pool or "",
        "pool_slots": task.pool_slots,
        "parallelism": task.max_active_tis_per_dagrun or 0,
        "max_active": task.max_active_tis_per_dag or 0,
        "start_date": timetables.text(task.start_date),
        "end_date": timetables.text(task.end_date),
        "empty": task.inherits_from_empty_operator and not _stated(task, "on_execute_callback", "on_success_callback"),
        "setup": task.is_setup,
        "is_teardown": task.is_teardown,
        "fails_run": not task.is_teardown or task.on_failure_fail_dagrun,
        "depends_on_past": bool(task.depends_on_past or task.wait_for_downstream),
        "waits_for_downstream": bool(task.wait_for_downstream),
        "length": {"op": "product", "of": [_expansion(expansion) for expansion in expansions]} if expansions else None,
        "mapped_group": groups[0].group_id if groups else "",
        "pulls": not cls.__module__.startswith(("airflow.providers.standard.", "airflow.sdk."))
        or "xcom_pull" in repr([field(name) for name in task.template_fields]),
        "question": questions.described(task) if hasattr(task, "hitl_summary") and not expansions else None,
        "inlets": _assets(task.inlets),
        "outlets": _assets(task.outlets),
        "job": (task.executor_config or {}).get("cloudless", {}),
        "settings": [
            name
            for name, treatment in arguments.OF_OPERATOR.items()
            if treatment.message and _differs(name, field(name))
        ],
    }


def _expansion(expand_input: Any) -> dict[str, object]:
    """Returns the expression for the number of instances into which a mapped task expands."""
    value = expand_input.value
    return {"op": "product", "of": list(map(_length, value.values()))} if isinstance(value, dict) else _length(value)


def _length(value: Any) -> dict[str, object]:
    """Returns the expression for the length of a mapped argument, which may depend on other tasks' results."""
    from airflow.sdk.definitions._internal.types import is_arg_set

    if not isinstance(value, XComArg):
        return {"op": "count", "count": len(value)}
    if hasattr(value, "arg"):
        return _length(value.arg)
    if hasattr(value, "args"):
        op = "sum" if not hasattr(value, "fillvalue") else "max" if is_arg_set(value.fillvalue) else "min"
        return {"op": op, "of": list(map(_length, value.args))}
    return {"op": "task", "task": value.operator.task_id}
