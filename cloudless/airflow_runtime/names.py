"""The names of the steps for Airflow's tasks. Stored workflows and their images depend on them."""

from __future__ import annotations

import hashlib
import re

# Fields in the answer to a human-in-the-loop task, beside its params.
CHOICE = "chosen"
TIMED_OUT = "_timedOut"


def step_name(task_id: str) -> str:
    """The dot after a task group becomes two hyphens. Names that begin with `_-` are left to steps that are no task."""
    name = task_id.replace(".", "--")
    if re.fullmatch(r"[A-Za-z_][A-Za-z0-9_-]{0,62}", name) and not re.search(r"--|-\.|\.-|^_[-.]", task_id):
        return name
    digest = hashlib.sha256(task_id.encode(errors="replace")).hexdigest()[:8]
    return f"t-{re.sub(r'[^A-Za-z0-9_-]', '_', name)[-52:]}-{digest}"
