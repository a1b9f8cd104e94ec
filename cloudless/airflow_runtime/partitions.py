"""Describes the mappers of partitioned DAGs in the form of `startOn.partitions`, and finds the partition of a run."""

from __future__ import annotations

import json
from typing import Any

import pendulum

from .timetables import core

_INPUT = ("partitionKey", "partitionSources", "partitionTime")
_KEYS_MAX = 1000
_OUTPUT_BYTES_MAX = 256 * 2**10  # the coordinators do not read a larger one


class Unsupported(Exception):
    pass


def of_run(dag: Any, run_type: str, time: Any, conf: dict[str, Any]) -> dict[str, object]:
    """Returns the partition fields of the DagRun whose input is `conf`; none if the DAG is not partitioned."""
    kind, key, date = type(dag.timetable).__name__, conf.get("partitionKey"), conf.get("partitionTime")
    if "Partition" not in kind:
        return {}
    if key is not None:
        key = str(key)
        try:
            date = core(dag.timetable).resolve_partition_date(key) or date
        except ValueError:  # with `a | b`, the key need not suit both mappers
            if run_type != "asset_triggered":
                raise
    elif kind == "CronPartitionTimetable" and run_type == "scheduled":
        date, key = core(dag.timetable)._get_partition_info(pendulum.instance(time))
    elif kind == "CronPartitionTimetable" and run_type == "backfill":  # its dates are those of the partitions
        date, key = time, core(dag.timetable)._format_key(pendulum.instance(time))
    return {
        "partition_key": key,
        "partition_date": date,
        "conf": {name: conf[name] for name in conf if name not in _INPUT},
    }


def excess(output: dict[str, Any]) -> str:
    """Returns why a task's output has too many partitions to start runs, or "" if it has not."""
    counts = [len(keys) for keys in output.get("partitions", {}).values()]
    if counts and (max(counts) > _KEYS_MAX or len(json.dumps(output)) > _OUTPUT_BYTES_MAX):
        limits = f"{_KEYS_MAX} of an asset, and {_OUTPUT_BYTES_MAX // 1024} KiB with its events and XComs"
        return f"the task wrote {sum(counts)} partitions; the limits are {limits}. Split it with expand()"
    return ""


def _kind(item: object, suffix: str) -> str:
    """Returns the name of the item's class without the suffix. Raises Unsupported unless it is one of Airflow's."""
    if not type(item).__module__.startswith(("airflow.sdk.", "airflow.partition_mappers.")):
        raise Unsupported(type(item).__name__)
    return type(item).__name__.removesuffix(suffix)


def described(mapper: Any) -> dict[str, object]:
    """Returns a partition mapper in the form of `startOn.partitions`. Raises Unsupported, with the name of a class."""
    limit = {"maxKeys": min(mapper.max_downstream_keys, _KEYS_MAX)} if getattr(mapper, "max_downstream_keys", 0) else {}
    if _kind(mapper, "Mapper") != "Rollup":
        return _mapper(mapper) | limit
    minimum = {"minimum": mapper.wait_policy.n} if _kind(mapper.wait_policy, "") == "MinimumCount" else {}
    return _windowed(mapper, "waitFor") | minimum | limit


def _mapper(mapper: Any) -> dict[str, object]:
    """Returns a partition mapper's description, and raises Unsupported for an unknown kind."""
    kind = _kind(mapper, "Mapper")
    if kind.startswith("StartOf"):
        zone = getattr(mapper, "_timezone", None) or mapper.timezone
        formats = {"inputFormat": mapper.input_format, "format": _format(mapper)}
        return {"startOf": kind.removeprefix("StartOf").lower(), "timeZone": getattr(zone, "name", zone), **formats}
    forms: dict[str, Any] = {
        "Identity": dict,
        "AllowedKey": lambda: {"allowed": sorted(mapper.allowed_keys)},
        "FixedKey": lambda: {"key": mapper.downstream_key},
        "Chain": lambda: {"chain": list(map(_mapper, mapper.mappers))},
        "Product": lambda: {"parts": list(map(_mapper, mapper.mappers)), "delimiter": mapper.delimiter},
        "Rollup": lambda: _mapper(mapper.upstream_mapper),  # a nested one does not wait
        "FanOut": lambda: _windowed(mapper, "fanOut") | {"fanOutFormat": _format(mapper.downstream_mapper)},
    }
    if kind not in forms:
        raise Unsupported(type(mapper).__name__)
    return dict(forms[kind]())


def _format(mapper: Any) -> str:
    """Returns a time mapper's output format, or the ISO format for any other mapper."""
    timed = _kind(mapper, "").startswith("StartOf")
    return str(mapper.output_format or mapper.default_output_format) if timed else "%Y-%m-%dT%H:%M:%S"


def _windowed(mapper: Any, field: str) -> dict[str, object]:
    """Describes a mapper's upstream mapper, with its window under the key `field`."""
    window, kind = mapper.window, _kind(mapper.window, "Window")
    if kind == "Segment":
        return _mapper(mapper.upstream_mapper) | {field: sorted(window._segments)}
    return _mapper(mapper.upstream_mapper) | {field: kind.lower(), "backward": window.direction == "backward"}
