"""Lets DAG files import the modules and names of Airflow 1 and 2 that Airflow 3 has only moved, and names the
successor of others."""

from __future__ import annotations

import contextlib
import importlib
import importlib.machinery
import importlib.util
import pkgutil
import sys
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any

import pendulum

_MOVED = {
    "operators.bash_operator": "standard.operators.bash",
    "operators.python_operator": "standard.operators.python",
    "operators.dummy": "standard.operators.empty",
    "operators.dummy_operator": "standard.operators.empty",
    "operators.branch_operator": "standard.operators.branch",
    "operators.dagrun_operator": "standard.operators.trigger_dagrun",
    "operators.latest_only_operator": "standard.operators.latest_only",
    "operators.email_operator": "smtp.operators.smtp",
    "operators.http_operator": "http.operators.http",
    "operators.sql": "common.sql.operators.sql",
    "operators.docker_operator": "docker.operators.docker",
    "operators.slack_operator": "slack.operators.slack",
    "operators.papermill_operator": "papermill.operators.papermill",
    "operators.hive_operator": "apache.hive.operators.hive",
    "sensors.external_task_sensor": "standard.sensors.external_task",
    "sensors.time_delta_sensor": "standard.sensors.time_delta",
    "sensors.date_time_sensor": "standard.sensors.date_time",
    "sensors.sql": "common.sql.sensors.sql",
    "sensors.sql_sensor": "common.sql.sensors.sql",
    "sensors.http_sensor": "http.sensors.http",
    "sensors.s3_key_sensor": "amazon.aws.sensors.s3",
    "hooks.postgres_hook": "postgres.hooks.postgres",
    "hooks.mysql_hook": "mysql.hooks.mysql",
    "hooks.sqlite_hook": "sqlite.hooks.sqlite",
    "hooks.mssql_hook": "microsoft.mssql.hooks.mssql",
    "hooks.dbapi": "common.sql.hooks.sql",
    "hooks.dbapi_hook": "common.sql.hooks.sql",
    "hooks.http_hook": "http.hooks.http",
    "hooks.S3_hook": "amazon.aws.hooks.s3",
    "providers.amazon.aws.sensors.s3_key": "amazon.aws.sensors.s3",
    "contrib.sensors.file_sensor": "standard.sensors.filesystem",
    "contrib.sensors.python_sensor": "standard.sensors.python",
    "contrib.hooks.fs_hook": "standard.hooks.filesystem",
    "contrib.hooks.ssh_hook": "ssh.hooks.ssh",
    "contrib.operators.ssh_operator": "ssh.operators.ssh",
    "utils.weekday": "standard.utils.weekday",
}
_MODULES = {f"airflow.{old}": f"airflow.providers.{new}" for old, new in _MOVED.items()}
_IN_SDK = (
    "hooks.base_hook",
    "sensors.base_sensor_operator",
    "datasets",
    "datasets.metadata",
    "models.dataset",
    "utils.dag_parsing_context",
)
_MODULES |= {f"airflow.{old}": "airflow.sdk" for old in _IN_SDK}
_MODULES |= {"airflow.timetables.datasets": "airflow.sdk", "airflow.utils.log.secrets_masker": "airflow.sdk.log"}
_RENAMED = {
    "DummyOperator": "EmptyOperator",
    "SimpleHttpOperator": "HttpOperator",
    **{f"Dataset{end}": f"Asset{end}" for end in ("", "Alias", "All", "Any", "OrTimeSchedule")},
}
_DATABASES = {
    module: database
    for database in ("postgres", "mysql", "sqlite")
    for module in (f"airflow.operators.{database}_operator", f"airflow.providers.{database}.operators.{database}")
}
_PACKAGES = {f"airflow.providers.{database}.operators" for database in _DATABASES.values()}
_PACKAGES |= {
    "airflow.datasets",
    "airflow.contrib",
    *(f"airflow.contrib.{package}" for package in ("sensors", "hooks", "operators")),
}
_OF_CONF = ("as_dict", "get", "getboolean", "getfloat", "getint", "has_option", "remove_option", "set")
# Modules that still exist, with the module or object that now has each name that they lost.
_LOST = {
    "airflow.configuration": dict.fromkeys(_OF_CONF, "airflow.configuration:conf"),
    "airflow.providers.http.operators.http": {"SimpleHttpOperator": "airflow.providers.http.operators.http"},
    "airflow.operators": {
        "BashOperator": "airflow.providers.standard.operators.bash",
        "PythonOperator": "airflow.providers.standard.operators.python",
        "DummyOperator": "airflow.providers.standard.operators.empty",
    },
    "airflow.operators.python": {"task": "airflow.sdk"},
    "airflow.models.baseoperator": {"BaseOperatorLink": "airflow.sdk"},
    "airflow.utils.dates": {"days_ago": __name__},
    "airflow.utils.db": {"create_session": "airflow.utils.session"},
    "airflow.utils.decorators": {"apply_defaults": __name__},
    "airflow.utils.file": {"TemporaryDirectory": "tempfile"},
    "airflow.utils.helpers": {"chain": "airflow.sdk", "cross_downstream": "airflow.sdk"},
    "airflow.utils.operator_helpers": {"context_to_airflow_vars": "airflow.sdk.execution_time.context"},
}
_SQL = "SQLExecuteQueryOperator of airflow.providers.common.sql.operators.sql, with conn_id"
_SUCCESSORS = {
    **dict.fromkeys(("airflow.operators.subdag", "airflow.operators.subdag_operator"), "TaskGroup of airflow.sdk"),
    "airflow.operators.check_operator": "the operators of airflow.providers.common.sql.operators.sql",
    "airflow.operators.sensors": "BaseSensorOperator of airflow.sdk, or a sensor of airflow.providers.standard.sensors",
    **{f"airflow.operators.{database}_operator": _SQL for database in ("jdbc", "mssql", "oracle")},
    **{f"airflow.providers.{database}.operators": _SQL for database in ("jdbc", "microsoft.mssql", "trino", "vertica")},
}
_REPLACED = {
    "airflow.providers.snowflake.operators.snowflake": {"SnowflakeOperator": _SQL},
    "airflow.providers.oracle.operators.oracle": {"OracleOperator": _SQL},
    "airflow.providers.google.cloud.operators.bigquery": {"BigQueryExecuteQueryOperator": "BigQueryInsertJobOperator"},
    "airflow.utils.dates": {"date_range": "pendulum.interval(start, end).range(unit)"},
}
# Importing Airflow 2 imported most of its modules, so code reaches them as attributes of these packages.
_EAGER = ("airflow", "airflow.utils")
_CHANGED = {*_LOST, *_REPLACED, *_EAGER}


def days_ago(n: int, hour: int = 0, minute: int = 0, second: int = 0, microsecond: int = 0) -> Any:
    """Returns the UTC time `n` days before today, at the given time of day, by default midnight."""
    return pendulum.now("UTC").at(hour, minute, second, microsecond) - timedelta(days=n)


def apply_defaults(function: Any) -> Any:
    """Returns the function unchanged: every operator's class has applied its defaults itself since Airflow 2.1."""
    return function


class _RemovedModules:
    """Finds and loads the modules that Airflow 3 has removed. As the last finder, it sees only those that do not
    exist."""

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        """Returns a spec for a removed module that is emulated, or raises ImportError naming a successor."""
        if name in _SUCCESSORS:
            raise ImportError(f"Airflow 3 has removed {name}; use {_SUCCESSORS[name]}")
        if name in _MODULES or name in _DATABASES or name in _PACKAGES:
            return importlib.util.spec_from_loader(name, self, is_package=name in _PACKAGES)  # type: ignore[arg-type]
        return None

    def create_module(self, spec: Any) -> None:
        return None

    def exec_module(self, module: Any) -> None:
        """Fills a removed module with its SQL operator, or forwards its attributes to the new module."""
        if database := _DATABASES.get(module.__name__):
            operator = _sql_operator(database)
            setattr(module, operator.__name__, operator)
        elif module.__name__ in _MODULES:
            new = importlib.import_module(_MODULES[module.__name__])
            module.__getattr__ = lambda name: getattr(new, _RENAMED.get(name) or name)


class _ChangedModules:
    """Gives a module its lost names when it is imported, because most are slow to import. It is the first finder."""

    def __init__(self, adapters: Mapping[str, Callable[[Any], None]]) -> None:
        self._adapters, self._watched = adapters, {*_CHANGED, *adapters}

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        """Returns a watched module's spec, with a loader that patches the module after it is executed."""
        spec: Any = importlib.machinery.PathFinder.find_spec(name, path) if name in self._watched else None
        if spec is not None and spec.loader is not None:
            execute = spec.loader.exec_module

            def exec_module(module: Any) -> None:
                """Executes the module, restores the old names, and applies the module's adapter."""
                execute(module)
                _complete()
                if name in self._adapters:
                    self._adapters[name](module)

            spec.loader.exec_module = exec_module
        return spec


def _complete() -> None:
    """Adds the lookup of lost names to each changed module that is imported. Some have no file: their package creates
    them."""
    for name in _CHANGED & sys.modules.keys():
        module = sys.modules[name]
        if getattr(before := vars(module).get("__getattr__"), "__module__", "") != __name__:
            vars(module)["__getattr__"] = _lookup(name, before)


def _lookup(module: str, otherwise: Any) -> Any:
    """Returns a module `__getattr__` that resolves the module's lost names, and passes others to `otherwise`."""

    def lookup(name: str) -> Any:
        """Resolves a module's missing attribute to its new location, or raises an error naming a successor."""
        if name in _LOST.get(module, ()):
            return getattr(pkgutil.resolve_name(_LOST[module][name]), _RENAMED.get(name, name))
        if name in _REPLACED.get(module, ()):
            raise ImportError(f"{module} no longer has {name}; use {_REPLACED[module][name]}")
        if module in _EAGER and name in ("configuration", "dates", "exceptions", "macros", "models", "utils"):
            with contextlib.suppress(ModuleNotFoundError):
                return importlib.import_module(f"{module}.{name}")
        if otherwise is None:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        return otherwise(name)

    return lookup


def _sql_operator(database: str) -> type:
    """Returns a class that emulates a database's removed operator with `SQLExecuteQueryOperator`."""
    from airflow.providers.common.sql.operators.sql import SQLExecuteQueryOperator

    importlib.import_module(f"airflow.providers.{database}")
    old = f"{database}_conn_id"

    class Operator(SQLExecuteQueryOperator):  # type: ignore[misc]
        def __init__(self, **kwargs: Any) -> None:
            default = kwargs["default_args"].get(old, f"{database}_default")
            super().__init__(conn_id=kwargs.pop(old, None) or kwargs.pop("conn_id", default), **kwargs)

    Operator.__name__ = f"{database.title().replace('Mysql', 'MySql')}Operator"
    return Operator


def exists(name: str) -> bool:
    """Returns whether a dotted name can be imported. Any other failure of its module is not about the name."""
    try:
        pkgutil.resolve_name(name)
    except (ImportError, AttributeError):
        return False
    except Exception:
        return True
    return True


def install(adapters: Mapping[str, Callable[[Any], None]]) -> None:
    """Installs the import finders for old names. Each adapter is called with the module of its name, once that is
    imported."""
    sys.meta_path[:] = [_ChangedModules(adapters), *sys.meta_path, _RemovedModules()]
    _complete()
    for name in adapters.keys() & sys.modules.keys():
        adapters[name](sys.modules[name])
