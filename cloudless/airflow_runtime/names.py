"""Maps the names of Airflow's tasks and variables to the fabric's. Stored workflows and their images depend on it."""

from __future__ import annotations

import hashlib
import re
from urllib.parse import unquote

# Fields in the answer to a human-in-the-loop task, beside its params.
CHOICE = "chosen"
TIMED_OUT = "_timedOut"


def step_name(task_id: str) -> str:
    """Returns the workflow step's name for a task id. The dot after a task group becomes two hyphens. Names that begin
    with `_-` are left to steps that are no task."""
    name = task_id.replace(".", "--")
    if re.fullmatch(r"[A-Za-z_][A-Za-z0-9_-]{0,62}", name) and not re.search(r"--|-\.|\.-|^_[-.]", task_id):
        return name
    digest = hashlib.sha256(task_id.encode(errors="replace")).hexdigest()[:8]
    return f"t-{re.sub(r'[^A-Za-z0-9_-]', '_', name)[-52:]}-{digest}"


def variable_key(name: str) -> str:
    """Returns a variable's key in a config map. A name that is no valid key gets the prefix `_-`, and `_XX` for each
    other byte."""
    if re.fullmatch(r"(?!\.\.|\.\Z|_-)[A-Za-z0-9_.-]*", name):
        return name
    return "_-" + re.sub(rb"[^A-Za-z0-9.-]", lambda byte: b"_%02X" % byte[0][0], name.encode(errors="replace")).decode()


def variable_name(key: str) -> str:
    """Returns the Airflow variable's name for a stored key, unescaping one that starts with `_-`."""
    return unquote(key[2:].replace("_", "%")) if key.startswith("_-") else key
