"""Makes a sensor in poke mode wait between containers, unless it keeps something in memory from poke to poke."""

from __future__ import annotations

import contextlib
import math
import sys
import time
from collections.abc import Iterator
from datetime import UTC, date, datetime, timedelta
from types import SimpleNamespace
from typing import Any

from airflow.sdk.bases import sensor
from airflow.sdk.exceptions import AirflowRescheduleException

from .waiting import HOLD_S, Wait

_DEPTH_MAX = 6


def prepare(task: Any, wait: Wait, xcom: dict[str, object]) -> None:
    """Makes a waiting task defer, or leave its container between pokes, if it can. `task` is unmapped and rendered, and
    about to be executed."""
    if _may_defer_instead(task):
        task.deferrable = True
    elif isinstance(task, sensor.BaseSensorOperator) and not task.reschedule and _may_restart(task):
        _leave_between_pokes(task, wait, xcom)


def _is_airflows(item: object) -> bool:
    """Returns whether an object is defined in one of Airflow's modules."""
    return str(getattr(item, "__module__", "")).startswith("airflow.")


def _may_defer_instead(task: Any) -> bool:
    """Returns whether the task is one of Airflow's that should defer: these wait without pokes, or take their date from
    the time of the import. A deferral has no timeouts."""
    name = type(task).__name__ if _is_airflows(type(task)) else ""
    if name == "TriggerDagRunOperator":
        return True
    return not task.execution_timeout and (name == "WaitSensor" or (name == "TimeSensor" and task.timeout > 86_400))


def _may_restart(task: Any) -> bool:
    """Returns whether the sensor may be restarted between pokes. `poke_mode_only` makes the mode a property. A user's
    own `execute` or hook may start what the pokes await."""
    cls = type(task)
    is_fixed = isinstance(getattr(cls, "mode", None), property)
    return not (is_fixed or task._pre_execute_hook) and _is_airflows(cls.execute) and _is_airflows(cls.pre_execute)


def _leave_between_pokes(task: Any, wait: Wait, xcom: dict[str, object]) -> None:
    """Patches a sensor so that it reschedules itself instead of sleeping through a long interval."""
    limit_s = task.execution_timeout.total_seconds() if task.execution_timeout else math.inf
    if pokes := wait.saved.get("pokes", 0):
        task.on_execute_callback = []
        start = iter([time.monotonic() - wait.waited_s])  # `execute` counts its timeout from its first reading
        sensor.time = SimpleNamespace(sleep=time.sleep, monotonic=lambda: next(start, time.monotonic()))
        task.execution_timeout = task.execution_timeout and timedelta(seconds=limit_s - wait.waited_s)
    timeout = wait.started + task.timeout
    interval_of, arguments = task._get_next_poke_interval, dict(getattr(task, "op_kwargs", None) or {})
    before = _plain([arguments, *_memory(task)])

    def next_interval(started_at: object, run_duration: object, count: int) -> float:
        """Returns the time until the next poke, or raises AirflowRescheduleException to leave the container."""
        interval_s: float = interval_of(started_at, run_duration, pokes + count)
        if wait.is_short(interval_s) or _plain([arguments, *_memory(task)]) != before:
            return interval_s
        # A longer interval must not cost the sensor its last poke.
        last = max(min(timeout, wait.started + limit_s - HOLD_S), time.time() + interval_s)
        due = min(wait.next_look(interval_s), last, wait.started + limit_s)
        if wait.leave(due, pokes=pokes + count, xcom=xcom):
            raise AirflowRescheduleException(datetime.fromtimestamp(due, UTC))
        return interval_s

    task._get_next_poke_interval = next_interval


def _memory(task: Any) -> Iterator[object]:
    """Yields the places where users' code keeps data between pokes. Airflow's sensors declare that with
    `poke_mode_only`."""
    functions = [value for value in (type(task).poke, *vars(task).values()) if hasattr(value, "__globals__")]
    yield getattr(task, "op_args", None)
    if not _is_airflows(type(task).poke):
        yield {name: value for name, value in vars(task).items() if name != "op_kwargs" and "__" not in name}
        yield dict(vars(type(task)))
    for function in (
        function for function in functions if not _is_airflows(function) and function.__module__ != __name__
    ):
        yield {name: value for name, value in function.__globals__.items() if not name.startswith("__")}
        yield vars(function), function.__defaults__
        for cell in function.__closure__ or ():
            with contextlib.suppress(ValueError):  # it is not assigned yet
                yield cell.cell_contents


def _plain(value: object, depth: int = 0) -> object:
    """Returns a comparable copy of the data in a value. Clients, loggers and other objects of libraries count as
    None."""
    if isinstance(value, int | float | str | bytes | date | timedelta | set):
        return repr(value)
    if depth > _DEPTH_MAX:
        return None
    if isinstance(value, list | tuple):
        return [_plain(item, depth + 1) for item in value]
    if isinstance(value, dict):
        return {key: found for key, item in list(value.items()) if (found := _plain(item, depth + 1)) is not None}
    if isinstance(value, Iterator):
        return object()  # its position is hidden, so it never compares equal
    file = getattr(sys.modules.get(type(value).__module__), "__file__", None) or ""
    is_users = "/dags/" in file and not hasattr(value, "task_id")
    return _plain(getattr(value, "__dict__", None), depth + 1) if is_users else None
