"""Gives XComs the meanings that they had in Airflow 2."""

from __future__ import annotations

import sys
from types import SimpleNamespace
from typing import Any

from airflow.sdk.bases.xcom import BaseXCom
from airflow.sdk.execution_time import task_runner


def install(version: str) -> None:
    """Replaces `xcom_pull` with a version that behaves as in the given Airflow version."""
    pull = task_runner.RuntimeTaskInstance.xcom_pull
    keeps_gaps = version.split(".")[:2] in (["1", "10"], ["2", "0"], ["2", "1"], ["2", "2"])

    def xcom_pull(
        ti: Any,
        task_ids: Any = None,
        dag_id: str | None = None,
        key: str | None = BaseXCom.XCOM_RETURN_KEY,
        include_prior_dates: bool = False,
        *,
        session: object = None,
        **options: Any,
    ) -> object:
        own = task_runner.SUPERVISOR_COMMS
        run = {"dag_id": dag_id or ti.dag_id, "run_id": options.get("run_id") or ti.run_id}

        def stored(task_id: str) -> dict[int, Any]:
            """Returns a task's stored XComs with the key, by map index."""
            request = SimpleNamespace(task_id=task_id, key=key, include_prior_dates=include_prior_dates, **run)
            return dict(own.stored_xcoms(request))

        def values(task_id: str) -> list[Any]:
            found = task_runner.XCom.get_all(task_id=task_id, key=key, include_prior_dates=include_prior_dates, **run)
            return list(found or ())

        if key is None and isinstance(task_ids, str):  # any key, of which the return value is the last to be pushed
            keys = [name for output in own.outputs(task_ids).values() for name in output.get("xcom", ())]
            key = keys[-1] if keys and BaseXCom.XCOM_RETURN_KEY not in keys else None
        key = key or BaseXCom.XCOM_RETURN_KEY
        if task_ids is None:
            if run["dag_id"] != ti.dag_id:
                raise ValueError("xcom_pull needs task_ids for another DAG's XComs")
            holders = list(filter(stored, own.latest_first(key)))
            if len(holders) > 1 and any(-1 not in stored(holder) for holder in holders):
                sys.stderr.write("warning: xcom_pull may differ from Airflow 2 beside mapped tasks; give it task_ids\n")
            task_ids = next(iter(holders), ti.task_id)
        if "map_indexes" in options:
            return pull(ti, task_ids, dag_id, key, include_prior_dates, **options)
        if not isinstance(task_ids, str):
            return [value for task_id in task_ids for value in values(task_id) or ([None] if keeps_gaps else [])]
        if not (indexes := stored(task_ids)):
            return options.get("default")
        return values(task_ids)[0] if -1 in indexes else values(task_ids)

    task_runner.RuntimeTaskInstance.xcom_pull = xcom_pull
