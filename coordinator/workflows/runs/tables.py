"""Defines the on-disk tables of workflow runs."""

import dataclasses
from operator import attrgetter
from typing import Final

from cloudless.coordinator.core.disk_table import DiskTable, columns_of
from cloudless.coordinator.workflows.runs.commands import StoredRun
from cloudless.workflow.engine.model.history import HistoryRecord

# Every run, live or finished. `StoredRun(*row)` reads a row.
RUNS: Final = DiskTable(
    "workflow_runs",
    columns_of(StoredRun),
    key=("id",),
    indexes=(
        ("namespace", "created_ms"),
        ("namespace", "workflow", "created_ms"),
        ("namespace", "workflow", "start_key"),
        ("namespace", "workflow", "date_ms"),
        ("expires_ms",),
        ("namespace", "workflow", "logical_ms"),
    ),
)
# The last state of each finished run: its parts, as a JSON object.
STATES: Final = DiskTable("workflow_run_states", {"id": int, "parts": bytes}, key=("id",))
# `HistoryRecord(*row[1:])` reads a row.
HISTORY: Final = DiskTable(
    "workflow_history", {"run": int, **columns_of(HistoryRecord, index="item")}, key=("run", "sequence")
)
# Every version that a kept run may name. `WorkflowVersion(*row)` reads a row.
VERSIONS: Final = DiskTable(
    "workflow_versions",
    {
        "namespace": str,
        "name": str,
        "uid": int,
        "generation": int,
        "graph": bytes,
        "spec": bytes,
        "created_ms": int,
        "author": str,
        "author_role": str,
    },
    key=("uid",),
    indexes=(("namespace", "name"),),
)
# The end of the log of each container of a job step's attempt. `jobs.state` writes it; it is deleted with its run.
STEP_LOGS: Final = DiskTable(
    "workflow_step_logs",
    {"run": int, "token": int, "attempt": int, "position": int}
    | {"container": str, "tail": bytes, "omitted_bytes": int, "url": str, "node_id": str, "replica_id": str},
    key=("run", "token", "attempt", "position"),
)
ALL: Final = (STEP_LOGS, RUNS, STATES, HISTORY, VERSIONS)

run_row: Final = attrgetter(*(field.name for field in dataclasses.fields(StoredRun)))
history_row: Final = attrgetter(*(field.name for field in dataclasses.fields(HistoryRecord)))
version_row: Final = attrgetter(
    "namespace", "name", "uid", "generation", "graph", "spec", "created_at_ms", "author", "author_role"
)
