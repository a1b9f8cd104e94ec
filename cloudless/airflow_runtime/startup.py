"""Imports Airflow's task runner. Each task pays for this, so it puts off the work that most tasks do not need."""

from __future__ import annotations

import copy
import importlib
import os
import socket
import sys
from types import ModuleType
from typing import Any

import pydantic
import yaml

from .lazy_imports import lazily

_DECORATORS = "airflow.sdk.definitions._internal.decorators"


def import_airflow() -> None:
    """Imports Airflow's task runner with slow parts stubbed or deferred, and sets up its settings."""
    load = yaml.load
    yaml.load = _reading_settings_once(load)
    pydantic.BaseModel.model_config["defer_build"] = True  # a task uses a few of 150 models
    sys.modules["libcst"] = _module("libcst", CSTTransformer=object, parse_module=_parse_module)
    os.environ["_AIRFLOW__AS_LIBRARY"] = "1"  # there is no database to set up
    with lazily():
        runner: Any = importlib.import_module("airflow.sdk.execution_time.task_runner")
        importlib.import_module("airflow.sdk.providers_manager_runtime").ProvidersManagerTaskRuntime()
    del os.environ["_AIRFLOW__AS_LIBRARY"]
    del sys.modules["libcst"]
    del pydantic.BaseModel.model_config["defer_build"]
    yaml.load = load
    runner.get_hostname, runner.get_task_span_detail_level = socket.gethostname, lambda span: 1  # no lookup, no traces
    settings = importlib.import_module("airflow.settings")
    settings.configure_vars()
    settings._configure_secrets_masker()


def configure_logging() -> None:
    """Sets up Airflow's logging. It skips the lookup of an unused remote log handler, which imports the database
    models."""
    log: Any = importlib.import_module("airflow.sdk.log")
    find_handler = log.load_remote_log_handler
    if not importlib.import_module("airflow.sdk.configuration").conf.getboolean("logging", "remote_logging"):
        log.load_remote_log_handler = lambda: None
    with lazily():
        log.configure_logging()
    log.load_remote_log_handler = find_handler


def _reading_settings_once(load: Any) -> Any:
    """Wraps `yaml.load` so that it parses the long description of all settings once. Airflow's core and its SDK each
    read that, and change what they get."""
    read: dict[str, Any] = {}

    def loaded(stream: Any, Loader: object) -> Any:  # noqa: N803
        """Loads YAML with the fast loader, and parses Airflow's config template only once."""
        fast = getattr(yaml, "CSafeLoader", Loader) if Loader is yaml.SafeLoader else Loader
        if not (name := str(getattr(stream, "name", ""))).endswith("/config_templates/config.yml"):
            return load(stream, fast)
        if name not in read:
            read[name] = load(stream, fast)
        return copy.deepcopy(read[name])

    return loaded


def _module(name: str, **members: object) -> ModuleType:
    """Returns a new module object with these members, without registering it."""
    module = ModuleType(name)
    vars(module).update(members)
    return module


def _parse_module(source: str) -> object:
    """Parses source with the real libcst, which only tasks that run in another interpreter need."""
    return importlib.reload(sys.modules[_DECORATORS]).cst.parse_module(source)
