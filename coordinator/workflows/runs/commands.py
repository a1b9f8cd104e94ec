"""Defines the log commands of workflow runs. Each class has the fields of its message in run_log.proto."""

import dataclasses
from collections.abc import Mapping
from typing import Annotated, Final

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since
from cloudless.workflow.engine.model.history import HistoryRecord

ANY_REVISION: Final = -1
# `ApplyResult.changed` has one of these for each transaction.
APPLIED: Final = "+"
STALE: Final = "-"  # nothing was stored: decide again


@quick_frozen
class StoredRun:
    """Holds a row of `tables.RUNS`."""

    id: int = 0
    namespace: str = ""
    workflow: str = ""
    version: int = 0
    generation: int = 0
    phase: str = ""
    cause: str = ""
    actor: str = ""
    start_key: str = ""
    parent: int = 0
    date_ms: int = 0
    created_ms: int = 0
    started_ms: int = 0
    ended_ms: int = 0
    expires_ms: int = 0  # 0 while it is live
    error_code: str = ""
    warnings: int = 0
    logical_ms: Annotated[int, Since(18)] = 0  # 0: it has none, and the interval is not set
    interval_start_ms: Annotated[int, Since(18)] = 0
    interval_end_ms: Annotated[int, Since(18)] = 0


@quick_frozen
class RunEvent:
    type: str = ""
    description: str = ""
    warning: bool = False


@quick_frozen
class RunChange:
    namespace: str = ""
    id: int = 0
    expected_revision: int = 0
    workflow: str = ""
    version: int = 0
    changed: Mapping[str, str] = dataclasses.field(default_factory=dict)
    removed: tuple[str, ...] = ()
    history: tuple[HistoryRecord, ...] = ()
    summary: StoredRun | None = None
    archive: bool = False
    restored: WorkflowVersion | None = None
    events: tuple[RunEvent, ...] = ()
    migrated: Annotated[bool, Since(17)] = False


@quick_frozen
class RecordChange:
    namespace: str = ""
    name: str = ""
    expected_revision: int = 0
    data: str | None = None


@quick_frozen
class WorkflowEvent:
    namespace: str = ""
    workflow: str = ""
    event: RunEvent = RunEvent()


@quick_frozen
class RunTransaction:
    runs: tuple[RunChange, ...] = ()
    records: tuple[RecordChange, ...] = ()
    after: tuple[int, ...] = ()
    events: tuple[WorkflowEvent, ...] = ()


@quick_frozen
class ChangeRuns(Command):
    transactions: tuple[RunTransaction, ...] = ()
