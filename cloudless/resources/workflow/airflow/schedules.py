"""Compiles a DAG's timetable to the `schedule` and `startOn` of its workflow."""

from __future__ import annotations

from typing import Any, Final

from cloudless.core.syntax import cron
from cloudless.resources.workflow.airflow.assets import ALTERNATIVES_MAX, Catalog
from cloudless.resources.workflow.airflow.description import Dag, Findings, Timetable, duration

_UNTIMED: Final = ("NullTimetable", "AssetTriggeredTimetable", "PartitionedAssetTimetable", "PartitionedAtRuntime")
_CRON: Final = ("CronTriggerTimetable", "CronDataIntervalTimetable", "CronPartitionTimetable")
_DELTA: Final = ("DeltaTriggerTimetable", "DeltaDataIntervalTimetable")
_EARLIEST: Final = "1971-01-01"  # a start of 0 would be none
_WEEK_S: Final = 7 * 86_400
_LONG_RETENTION: Final = "400d"
_DAYS_LISTED_MIN: Final = 360
_REMEDY: Final = "use a cron expression, a timedelta, assets, or schedule=None"


def starts_of(dag: Dag, catalog: Catalog, findings: Findings) -> dict[str, object]:
    """Returns the spec fields that start the DAG's runs, and reports what its timetable cannot do here."""
    spec: dict[str, Any] = {}
    if dag.timetable.kind not in _UNTIMED and (schedule := _schedule(dag, findings)):
        spec["schedule"] = schedule
        spec |= {"retention": _LONG_RETENTION} if _is_rare(dag.timetable) else {}
    if dag.implicit_schedule:
        what = "no schedule is set: Airflow 2 would run it daily, and here it runs only when it is triggered"
        findings.warn(dag, what, "set schedule=timedelta(days=1), or schedule=None to keep it so")
    if any(asset.watched for asset in dag.triggers()):
        findings.refuse(dag, "asset watchers need Airflow's triggerer", "use a sensor that has the asset as its outlet")
    if custom := dag.timetable.custom_mapper:
        what = f"coordinators map partition keys, and cannot run the code of {custom}"
        findings.refuse(dag, what, "combine the mappers, windows and wait policies of airflow.sdk")
    try:
        if dag.timetable.assets and (found := catalog.alternatives(dag.timetable.assets)):
            spec["startOn"] = [_start(dag.timetable, catalog, datasets) for datasets in found]
    except OverflowError:
        findings.refuse(dag, f"the condition on assets has more than {ALTERNATIVES_MAX} alternatives", "simplify it")
    return spec


def _is_rare(timetable: Timetable) -> bool:
    """Returns whether a run could expire before the next one asks for it, by depends_on_past or `prev_*`."""
    fields = cron.expanded(timetable.cron).split()
    by_month = bool(fields) and (fields[2:4] != ["*", "*"] or any(mark in fields[-1].upper() for mark in "#L"))
    return by_month or timetable.every_s > _WEEK_S or timetable.times is not None


def _start(timetable: Timetable, catalog: Catalog, datasets: list[str]) -> dict[str, object]:
    """Returns the `startOn` entry for one set of datasets, with their partition mappers if there are any."""
    if timetable.mapper is None:
        return {"datasets": datasets}
    mappers = {catalog.dataset(asset): mapper for assets, mapper in timetable.mappers for asset in assets.leaves()}
    return {"partitions": {dataset: mappers.get(dataset, timetable.mapper) for dataset in datasets}}


def _schedule(dag: Dag, findings: Findings) -> dict[str, Any] | None:
    """Returns the workflow's `schedule` for a timed DAG, or None if it has no due time or is not supported."""
    timetable = dag.timetable
    bounds = {key: time for key, time in (("start", dag.start), ("end", dag.end)) if time > "1971"}
    if timetable.kind == "OnceTimetable":
        return None if dag.start > (dag.end or dag.start) else {"timetable": "Once", "concurrency": "Allow", **bounds}
    if timetable.kind == "ContinuousTimetable":
        findings.warn(dag, "with @continuous, at most one run starts in each minute")
        return {"cron": "* * * * *", "timetable": "Trigger", "concurrency": "Forbid", **bounds}
    if dag.old_catchup and not dag.catchup:
        what = "catchup is not set: Airflow 2 would run every interval since start_date, and here only the latest runs"
        findings.warn(dag, what, "set catchup=True to run them all, or catchup=False to keep it so")
    if timetable.times is not None:
        return _listed(dag, timetable.times, findings)
    if timetable.kind in _CRON:
        schedule = {"cron": timetable.cron, "timeZone": timetable.zone}
    elif timetable.kind in _DELTA and timetable.every_s:
        schedule = {"every": duration(timetable.every_s)}
    else:
        findings.refuse(dag, f"the schedule is not supported: {timetable.kind}", _REMEDY)
        return None
    if dag.catchup:
        findings.warn(dag, f"with catchup, a new workflow starts the runs since {dag.start_date[:10]}")
    if timetable.has_margin and not dag.start:
        findings.warn(dag, "run_immediately has no effect as a duration", "set it to True or False")
    if "start" not in bounds and (timetable.runs_latest or dag.start):
        bounds["start"] = _EARLIEST
    if dag.start > (dag.end or dag.start):
        findings.warn(dag, "no due time lies between start_date and end_date", "correct one of them")
        return None
    schedule |= {"window": duration(timetable.window_s)} if timetable.window_s else {}
    kind = next((name for name in ("DataInterval", "Partition") if name in timetable.kind), "Trigger")
    return schedule | bounds | _rules(dag, kind)


def _rules(dag: Dag, kind: str) -> dict[str, str]:
    """Returns a schedule's `timetable`, `concurrency` and `missed` fields."""
    return {"timetable": kind, "concurrency": "Allow", "missed": "RunAll" if dag.catchup else "RunOnce"}


def _listed(dag: Dag, times: tuple[str, ...], findings: Findings) -> dict[str, object] | None:
    """Returns the schedule for due times that were computed in advance, or None if there are none."""
    kind, days = dag.timetable.kind, dag.timetable.days_listed
    if not times:
        findings.warn(dag, f"{kind} gives no due time")
        return None
    what = f"the due times of {kind} are computed in advance, and these {len(times):,} end on {times[-1][:10]}"
    if days is not None and days < _DAYS_LISTED_MIN:
        findings.refuse(dag, f"{what}, in less than a year", _REMEDY)
    elif days is not None:
        findings.warn(dag, what, "apply the file again before then, and when the timetable's data changes")
    if dag.catchup:
        findings.warn(dag, f"with catchup, a new workflow starts the runs since {times[0][:10]}")
    schedule: dict[str, Any] = {"times": list(times)}
    schedule |= {"intervals": list(dag.timetable.intervals)} if dag.timetable.intervals else {}
    schedule |= {"start": times[0]} if dag.catchup or dag.timetable.runs_latest else {}
    return schedule | _rules(dag, "Trigger")
