"""Honours the arguments, template variables and meanings of Airflow 1 and 2 that `changes` lists."""

from __future__ import annotations

import functools
import importlib.util
import os
from datetime import timedelta
from typing import Any

import pendulum
from airflow.sdk import DAG, BaseOperator, Variable
from airflow.sdk.api.datamodels._generated import DagRun, DagRunState, DagRunType, TaskInstanceState
from airflow.sdk.definitions.timetables.interval import CronDataIntervalTimetable, DeltaDataIntervalTimetable
from airflow.sdk.exceptions import AirflowRuntimeError, ErrorType
from airflow.sdk.execution_time import comms, task_runner
from lazy_object_proxy import Proxy

from .. import timetables
from ..environment import WRITTEN_FOR
from . import old_names, old_sqlalchemy, old_xcoms

_OF_TASKS = {"task_concurrency": "max_active_tis_per_dag", "xcom_push": "do_xcom_push"}
_OF_WEB_UI = ("default_view", "orientation", "full_filepath")
_RULES = {"dummy": "always", "none_failed_or_skipped": "none_failed_min_one_success"}


def install() -> None:
    """Patches Airflow's imports, DAGs and operators to accept the forms of Airflow 1 and 2."""
    version = os.environ.get(WRITTEN_FOR, "")
    adapters: dict[str, Any] = {"airflow.task.trigger_rule": _add_rules, DagRun.__module__: _add_rules}
    adapters["airflow.providers.common.sql.hooks.sql"] = _add_frames
    if version:
        adapters |= {"sqlalchemy": old_sqlalchemy.adapt, "airflow.providers.postgres.hooks.postgres": _adapt_postgres}
        adapters["airflow.sdk.bases.skipmixin"] = _adapt_skipping
    old_names.install(adapters)
    if version:
        old_xcoms.install(version)
        _adapt_texts()
        _adapt_variables()
    _add_attributes()
    dag_init, operator_init = DAG.__init__, BaseOperator.__init__

    @functools.wraps(dag_init)
    def init_dag(dag: Any, *args: object, **kwargs: object) -> None:
        """Initializes a DAG, translating the arguments and schedule semantics of Airflow 1 and 2."""
        kwargs |= zip(("description", "schedule_interval"), args[1:], strict=False)
        has_intervals = "schedule_interval" in kwargs
        renamed = {"schedule_interval": "schedule", "timetable": "schedule", "concurrency": "max_active_tasks"}
        renamed["fail_stop"] = "fail_fast"
        kept = {renamed.get(key, key): value for key, value in kwargs.items() if key not in _OF_WEB_UI}
        # Airflow 2 ran such a DAG daily. It keeps the data intervals of that, but no run starts unasked.
        dag_init(dag, *args[:1], **kept)
        if version and "schedule" not in kept:
            dag.timetable = DeltaDataIntervalTimetable(timedelta(days=1))
        # The logical date was the start of the interval that has just ended.
        if has_intervals and hasattr(dag.timetable, "expression"):
            dag.timetable = CronDataIntervalTimetable(dag.timetable.expression, dag.timetable.timezone)
        elif has_intervals and hasattr(dag.timetable, "delta"):
            dag.timetable = DeltaDataIntervalTimetable(dag.timetable.delta)

    @functools.wraps(operator_init)
    def init_operator(operator: object, *args: object, provide_context: bool = True, **kwargs: object) -> None:
        operator_init(operator, *args, **{_OF_TASKS.get(key, key): value for key, value in kwargs.items()})

    def create_operator(cls: Any, *args: Any, **kwargs: Any) -> object:
        """Instantiates an operator after renaming its old execution-date arguments."""
        if "execution_date" in kwargs and cls.__name__ in ("TriggerDagRunOperator", "ExternalTaskMarker"):
            kwargs |= {"logical_date": date} if (date := kwargs.pop("execution_date")) else {}
        if "use_task_execution_day" in kwargs:
            kwargs["use_task_logical_date"] = kwargs.pop("use_task_execution_day")
        return type.__call__(cls, *args, **kwargs)

    type(BaseOperator).__call__ = create_operator
    DAG.__init__, BaseOperator.__init__ = init_dag, init_operator


def _add_rules(module: Any) -> None:
    """Adds the old names of trigger rules to the module's `TriggerRule` enum as aliases."""
    rules = module.TriggerRule
    rules._missing_ = lambda name: rules(_RULES[name]) if name in _RULES else None
    for old, new in _RULES.items():
        setattr(rules, old.upper(), rules(new))


def _add_frames(module: Any) -> None:
    """Adds Airflow 2's `get_pandas_df` methods to DbApiHook."""
    hook = module.DbApiHook
    hook.get_pandas_df = lambda own, *args, **kwargs: own.get_df(*args, **kwargs)
    hook.get_pandas_df_by_chunks = lambda own, *args, **kwargs: own.get_df_by_chunks(*args, **kwargs)


def _adapt_postgres(module: Any) -> None:
    """Makes PostgresHook use psycopg2, and take the database's name as `schema`, as under Airflow 2."""
    module.USE_PSYCOPG3 = module.USE_PSYCOPG3 and importlib.util.find_spec("psycopg2") is None
    init = module.PostgresHook.__init__

    @functools.wraps(init)
    def init_hook(hook: Any, *args: object, **kwargs: Any) -> None:
        """Initializes a Postgres hook, and accepts the old `schema` argument as its database."""
        init(hook, *args, **kwargs)
        hook.database = hook.database or kwargs.get("schema")

    module.PostgresHook.__init__ = init_hook


def _adapt_skipping(module: Any) -> None:
    """Lets a task go on after it has skipped others, as under Airflow 2, so that a branch's choice becomes its XCom."""

    def skip(tasks: Any, map_index: int | None) -> None:
        """Asks the supervisor to skip the downstream tasks, unless this task is mapped."""
        if tasks and map_index == -1:
            task_runner.SUPERVISOR_COMMS.send(comms.SkipDownstreamTasks(tasks=tasks))

    module.SkipMixin._set_state_to_skipped = staticmethod(skip)


def _adapt_texts() -> None:
    """Makes states and types plain text in templates, and gives commands the date in Airflow 2's variable too."""
    for kind in (DagRunState, DagRunType, TaskInstanceState):
        kind.__str__, kind.__format__ = str.__str__, str.__format__
    context: Any = importlib.import_module("airflow.sdk.execution_time.context")
    variables_of = context.context_to_airflow_vars

    def with_execution_date(*args: object, **kwargs: object) -> dict[str, str]:
        """Returns the context variables, with the logical date also under its old execution-date names."""
        found: dict[str, str] = variables_of(*args, **kwargs)
        renamed = {"AIRFLOW_CTX_LOGICAL_DATE": "AIRFLOW_CTX_EXECUTION_DATE"}
        renamed["airflow.ctx.logical_date"] = "airflow.ctx.execution_date"
        return found | {old: found[new] for new, old in renamed.items() if new in found}

    context.context_to_airflow_vars = task_runner.context_to_airflow_vars = with_execution_date


def _adapt_variables() -> None:
    """Makes a missing variable a KeyError, and stores any value as its text, as under Airflow 2."""
    get, put = Variable.get, Variable.set

    def get_or_raise(key: str, *args: object, **kwargs: object) -> object:
        """Returns a variable, and raises KeyError as Airflow 2 did if it does not exist."""
        try:
            return get(key, *args, **kwargs)
        except AirflowRuntimeError as error:
            if error.error.error != ErrorType.VARIABLE_NOT_FOUND:
                raise
            raise KeyError(f"Variable {key} does not exist") from None

    def set_as_text(key: str, value: object, description: str | None = None, serialize_json: bool = False) -> None:
        put(key, value if serialize_json else str(value), description, serialize_json)

    Variable.get, Variable.set = staticmethod(get_or_raise), staticmethod(set_as_text)


def _add_attributes() -> None:
    """Adds `execution_date`, `external_trigger` and `schedule_interval` to Airflow's classes."""
    DagRun.execution_date = property(lambda run: run.logical_date)
    DagRun.external_trigger = property(lambda run: run.run_type in ("manual", "operator_triggered"))
    instance = task_runner.RuntimeTaskInstance
    instance.execution_date = property(lambda ti: ti._ti_context_from_server.dag_run.logical_date)
    DAG.schedule_interval = property(lambda dag: dag.schedule)


def context_of(run: Any, dag: Any) -> dict[str, object]:
    """Returns Airflow 2's template variables for a run. One that was triggered has no neighbours in the schedule, so it
    gets its own date for them."""
    date, is_scheduled = pendulum.instance(run.logical_date), run.run_type in ("scheduled", "backfill")
    following = pendulum.instance(run.data_interval_end) if is_scheduled else date

    @functools.cache
    def previous() -> Any:
        """Returns the previous run's date in the schedule. It is lazy, because the timetable's class is slow to
        import."""
        if not is_scheduled:
            return date
        before = getattr(timetables.core(timetables.timed(dag)), "_get_prev", None)
        return before and before(date)

    found: dict[str, Any] = {"execution_date": date, "next_execution_date": following}
    found["prev_execution_date"] = Proxy(previous)
    found["prev_execution_date_success"] = Proxy(lambda: _previous_success(run))
    found["triggering_dataset_events"] = Proxy(lambda: _events_by_uri(run))
    if WRITTEN_FOR in os.environ:
        found |= {"conf": Proxy(lambda: importlib.import_module("airflow.configuration").conf), "test_mode": False}
    for suffix, form in (("ds", "%Y-%m-%d"), ("ds_nodash", "%Y%m%d")):
        days = {"next": following, "yesterday": date.subtract(days=1), "tomorrow": date.add(days=1)}
        found |= {f"{name}_{suffix}": day.strftime(form) for name, day in days.items()}
        found[f"prev_{suffix}"] = Proxy(lambda form=form: previous() and previous().strftime(form))
    return found


def _previous_success(run: Any) -> object:
    """Returns the logical date of the previous successful run, or None."""
    state = {"dag_id": run.dag_id, "logical_date": run.logical_date, "state": "success"}
    found = task_runner.SUPERVISOR_COMMS.send(comms.GetPreviousDagRun(**state)).dag_run
    return found and pendulum.instance(found.logical_date)


def _events_by_uri(run: Any) -> dict[str, list[object]]:
    """Returns the asset events that the run has consumed, grouped by their asset's URI."""
    events = run.consumed_asset_events
    return {
        uri: [event for event in events if event.asset.uri == uri] for uri in (source.asset.uri for source in events)
    }
