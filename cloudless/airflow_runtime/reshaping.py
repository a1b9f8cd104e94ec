"""Notices that a DAG file defines more tasks than when it was applied, as one does that makes a task for each file.

Airflow imports the file again every few seconds, and would run them. Here the run would succeed without them.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection


def shape_of(task_ids: Collection[str]) -> str:
    """Returns the number of the tasks, and a digest of their ids."""
    digest = hashlib.sha256("\n".join(sorted(task_ids)).encode(errors="replace")).hexdigest()
    return f"{len(task_ids)} {digest[:12]}"


def cause(applied: str | None, task_ids: Collection[str]) -> str:
    """Returns why the task must not run, or an empty string. Tasks may vanish, as when a run archives its inputs."""
    if applied is None or applied == shape_of(task_ids) or len(task_ids) < int(applied.split()[0]):
        return ""
    return (
        "the DAG file now defines tasks that it did not when it was applied, so this run would leave out their work; "
        "put the files that decide them into the project and apply it again, or list them in a task and use `expand`"
    )
