"""Defines the in-memory tables of workflow runs. Each class has the fields of its message in run_log.proto."""

import dataclasses
from collections.abc import Mapping
from typing import Final

from cloudless.coordinator.core.persistent import Map
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata

SCHEMA: Final = 16  # of the log
SNAPSHOT_SCHEMA: Final = 10


@quick_frozen
class StoredWorkflow:
    metadata: Metadata = Metadata()
    spec: bytes = b""  # a WorkflowSpec message
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    generation: int = 0
    version: int = 0  # `WorkflowVersion.uid` of the current version


@quick_frozen
class WorkflowVersion:
    namespace: str = ""
    name: str = ""
    uid: int = 0
    generation: int = 0
    graph: bytes = b""
    spec: bytes = b""
    created_at_ms: int = 0
    author: str = ""  # policies admit its jobs as if this caller, with this role, had applied them
    author_role: str = ""
    retired: bool = False
    live_runs: int = 0
    revision: int = 0
    first_uid: int = 0


@quick_frozen
class LiveRun:
    namespace: str = ""
    id: int = 0
    workflow: str = ""
    version: int = 0
    parts: Mapping[str, str] = dataclasses.field(default_factory=dict)
    size_bytes: int = 0
    revision: int = 0


@quick_frozen
class EngineRecord:
    """Holds a module's own data. The first segment of its name identifies that module, which defines `data`, a stored
    format."""

    namespace: str = ""
    name: str = ""
    data: str = ""
    revision: int = 0


def _check_total(runs: Map[Key, LiveRun], total_bytes: int) -> None:
    assert total_bytes == sum(run.size_bytes for run in runs.values()), "the size of the live runs is miscounted"


VERSIONS: Final = Table(
    kind="workflowversion",
    record=WorkflowVersion,
    field="workflow_versions",
    since=SNAPSHOT_SCHEMA,
    size_bytes=lambda version: len(version.graph) + len(version.spec),
    metadata=lambda version: Metadata(
        f"{version.name}/{version.uid}" if version.retired else version.name, version.namespace
    ),
)
RUNS: Final = Table(
    kind="workflowrun",
    record=LiveRun,
    field="live_runs",
    since=SNAPSHOT_SCHEMA,
    epoch_field="live_run_bytes",
    invariants=_check_total,
    size_bytes=lambda run: run.size_bytes,
    metadata=lambda run: Metadata(str(run.id), run.namespace),
)
RECORDS: Final = Table(
    kind="enginerecord",
    record=EngineRecord,
    field="engine_records",
    since=SNAPSHOT_SCHEMA,
    metadata=lambda record: Metadata(record.name, record.namespace),
)


def live_run(state: State, namespace: str, run_id: int) -> LiveRun | None:
    return state.table(LiveRun).get((namespace, str(run_id)))


def current_version(state: State, namespace: str, name: str) -> WorkflowVersion | None:
    version = state.table(WorkflowVersion).get((namespace, name))
    return None if version is None or version.retired else version


def successor(state: State, version: WorkflowVersion) -> WorkflowVersion | None:
    """Returns the current version of the same workflow, or None if it was deleted, even if another now has its name."""
    current = current_version(state, version.namespace, version.name)
    return current if current is not None and current.first_uid <= version.uid else None


def record_name(current: WorkflowVersion, kind: str, item: str = "") -> str:
    """Returns the name of an engine record that belongs to a workflow, and is removed after it."""
    return f"workflow/{current.name}/{current.first_uid}/{kind}/{item}"


def find_version(state: State, namespace: str, name: str, uid: int) -> WorkflowVersion | None:
    """Returns the version if it is current or has live runs, or else None. Others are in `tables.VERSIONS`."""
    current = current_version(state, namespace, name)
    if current is not None and current.uid == uid:
        return current
    return state.table(WorkflowVersion).get((namespace, f"{name}/{uid}"))
