# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class WorkflowVersion(_message.Message):
    __slots__ = ("namespace", "name", "uid", "generation", "graph", "spec", "created_at_ms", "retired", "live_runs", "revision", "first_uid", "author", "author_role")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    GRAPH_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    RETIRED_FIELD_NUMBER: _ClassVar[int]
    LIVE_RUNS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    FIRST_UID_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_ROLE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    uid: int
    generation: int
    graph: bytes
    spec: bytes
    created_at_ms: int
    retired: bool
    live_runs: int
    revision: int
    first_uid: int
    author: str
    author_role: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ..., generation: _Optional[int] = ..., graph: _Optional[bytes] = ..., spec: _Optional[bytes] = ..., created_at_ms: _Optional[int] = ..., retired: _Optional[bool] = ..., live_runs: _Optional[int] = ..., revision: _Optional[int] = ..., first_uid: _Optional[int] = ..., author: _Optional[str] = ..., author_role: _Optional[str] = ...) -> None: ...

class LiveRun(_message.Message):
    __slots__ = ("namespace", "id", "workflow", "version", "parts", "size_bytes", "revision")
    class PartsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    workflow: str
    version: int
    parts: _containers.ScalarMap[str, str]
    size_bytes: int
    revision: int
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ..., workflow: _Optional[str] = ..., version: _Optional[int] = ..., parts: _Optional[_Mapping[str, str]] = ..., size_bytes: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...

class EngineRecord(_message.Message):
    __slots__ = ("namespace", "name", "data", "revision")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    data: str
    revision: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., data: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class HistoryRecord(_message.Message):
    __slots__ = ("sequence", "time_ms", "type", "node", "token", "parent", "index", "attempt", "since_ms", "actor", "detail")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    DETAIL_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    time_ms: int
    type: str
    node: str
    token: int
    parent: int
    index: int
    attempt: int
    since_ms: int
    actor: str
    detail: str
    def __init__(self, sequence: _Optional[int] = ..., time_ms: _Optional[int] = ..., type: _Optional[str] = ..., node: _Optional[str] = ..., token: _Optional[int] = ..., parent: _Optional[int] = ..., index: _Optional[int] = ..., attempt: _Optional[int] = ..., since_ms: _Optional[int] = ..., actor: _Optional[str] = ..., detail: _Optional[str] = ...) -> None: ...

class StoredRun(_message.Message):
    __slots__ = ("id", "namespace", "workflow", "version", "generation", "phase", "cause", "actor", "start_key", "parent", "date_ms", "created_ms", "started_ms", "ended_ms", "expires_ms", "error_code", "warnings", "logical_ms", "interval_start_ms", "interval_end_ms")
    ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    START_KEY_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    DATE_MS_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    STARTED_MS_FIELD_NUMBER: _ClassVar[int]
    ENDED_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    LOGICAL_MS_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_START_MS_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_END_MS_FIELD_NUMBER: _ClassVar[int]
    id: int
    namespace: str
    workflow: str
    version: int
    generation: int
    phase: str
    cause: str
    actor: str
    start_key: str
    parent: int
    date_ms: int
    created_ms: int
    started_ms: int
    ended_ms: int
    expires_ms: int
    error_code: str
    warnings: int
    logical_ms: int
    interval_start_ms: int
    interval_end_ms: int
    def __init__(self, id: _Optional[int] = ..., namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., version: _Optional[int] = ..., generation: _Optional[int] = ..., phase: _Optional[str] = ..., cause: _Optional[str] = ..., actor: _Optional[str] = ..., start_key: _Optional[str] = ..., parent: _Optional[int] = ..., date_ms: _Optional[int] = ..., created_ms: _Optional[int] = ..., started_ms: _Optional[int] = ..., ended_ms: _Optional[int] = ..., expires_ms: _Optional[int] = ..., error_code: _Optional[str] = ..., warnings: _Optional[int] = ..., logical_ms: _Optional[int] = ..., interval_start_ms: _Optional[int] = ..., interval_end_ms: _Optional[int] = ...) -> None: ...

class RunEvent(_message.Message):
    __slots__ = ("type", "description", "warning")
    TYPE_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    type: str
    description: str
    warning: bool
    def __init__(self, type: _Optional[str] = ..., description: _Optional[str] = ..., warning: _Optional[bool] = ...) -> None: ...

class RunChange(_message.Message):
    __slots__ = ("namespace", "id", "expected_revision", "workflow", "version", "changed", "removed", "history", "summary", "archive", "restored", "events", "migrated")
    class ChangedEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    ARCHIVE_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    MIGRATED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    expected_revision: int
    workflow: str
    version: int
    changed: _containers.ScalarMap[str, str]
    removed: _containers.RepeatedScalarFieldContainer[str]
    history: _containers.RepeatedCompositeFieldContainer[HistoryRecord]
    summary: StoredRun
    archive: bool
    restored: WorkflowVersion
    events: _containers.RepeatedCompositeFieldContainer[RunEvent]
    migrated: bool
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ..., expected_revision: _Optional[int] = ..., workflow: _Optional[str] = ..., version: _Optional[int] = ..., changed: _Optional[_Mapping[str, str]] = ..., removed: _Optional[_Iterable[str]] = ..., history: _Optional[_Iterable[_Union[HistoryRecord, _Mapping]]] = ..., summary: _Optional[_Union[StoredRun, _Mapping]] = ..., archive: _Optional[bool] = ..., restored: _Optional[_Union[WorkflowVersion, _Mapping]] = ..., events: _Optional[_Iterable[_Union[RunEvent, _Mapping]]] = ..., migrated: _Optional[bool] = ...) -> None: ...

class RecordChange(_message.Message):
    __slots__ = ("namespace", "name", "expected_revision", "data")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    expected_revision: int
    data: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., expected_revision: _Optional[int] = ..., data: _Optional[str] = ...) -> None: ...

class WorkflowEvent(_message.Message):
    __slots__ = ("namespace", "workflow", "event")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    EVENT_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    event: RunEvent
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., event: _Optional[_Union[RunEvent, _Mapping]] = ...) -> None: ...

class RunTransaction(_message.Message):
    __slots__ = ("runs", "records", "after", "events")
    RUNS_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    runs: _containers.RepeatedCompositeFieldContainer[RunChange]
    records: _containers.RepeatedCompositeFieldContainer[RecordChange]
    after: _containers.RepeatedScalarFieldContainer[int]
    events: _containers.RepeatedCompositeFieldContainer[WorkflowEvent]
    def __init__(self, runs: _Optional[_Iterable[_Union[RunChange, _Mapping]]] = ..., records: _Optional[_Iterable[_Union[RecordChange, _Mapping]]] = ..., after: _Optional[_Iterable[int]] = ..., events: _Optional[_Iterable[_Union[WorkflowEvent, _Mapping]]] = ...) -> None: ...

class ChangeRuns(_message.Message):
    __slots__ = ("transactions",)
    TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    transactions: _containers.RepeatedCompositeFieldContainer[RunTransaction]
    def __init__(self, transactions: _Optional[_Iterable[_Union[RunTransaction, _Mapping]]] = ...) -> None: ...
