"""Imports Airflow's task runner. Each task pays for this, so it puts off the work that most tasks do not need."""

from __future__ import annotations

import functools
import importlib
import os
import sys
from types import ModuleType
from typing import Any

import pydantic
import yaml

_DECORATORS = "airflow.sdk.definitions._internal.decorators"


def import_airflow() -> None:
    safe_load = yaml.safe_load
    yaml.safe_load = functools.partial(yaml.load, Loader=getattr(yaml, "CSafeLoader", yaml.SafeLoader))
    pydantic.BaseModel.model_config["defer_build"] = True  # a task uses a few of 150 models
    placeholders = [
        _module("libcst", CSTTransformer=object, parse_module=_parse_module),
        _module("airflow.dag_processing.bundles.manager", DagBundlesManager=None),  # `loading` takes its place
    ]
    sys.modules.update({each.__name__: each for each in placeholders})
    os.environ["_AIRFLOW__AS_LIBRARY"] = "1"  # there is no database to set up
    importlib.import_module("airflow.sdk.execution_time.task_runner")
    del os.environ["_AIRFLOW__AS_LIBRARY"]
    for each in placeholders:
        del sys.modules[each.__name__]
    del pydantic.BaseModel.model_config["defer_build"]
    yaml.safe_load = safe_load
    settings = importlib.import_module("airflow.settings")
    settings.configure_vars()
    settings._configure_secrets_masker()


def _module(name: str, **members: Any) -> ModuleType:
    module = ModuleType(name)
    vars(module).update(members)
    return module


def _parse_module(source: str) -> Any:
    """Only tasks that run in another interpreter rewrite their source. They get the real libcst here."""
    return importlib.reload(sys.modules[_DECORATORS]).cst.parse_module(source)
