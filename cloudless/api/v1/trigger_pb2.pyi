# mypy: ignore-errors
from cloudless.api.v1 import workflow_source_pb2 as _workflow_source_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class WorkflowTriggers(_message.Message):
    __slots__ = ("paused", "paused_by", "suspended", "next_due_ms", "last_due_ms", "skipped", "skip_reason", "active_runs", "queued_runs")
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    PAUSED_BY_FIELD_NUMBER: _ClassVar[int]
    SUSPENDED_FIELD_NUMBER: _ClassVar[int]
    NEXT_DUE_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_DUE_MS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    SKIP_REASON_FIELD_NUMBER: _ClassVar[int]
    ACTIVE_RUNS_FIELD_NUMBER: _ClassVar[int]
    QUEUED_RUNS_FIELD_NUMBER: _ClassVar[int]
    paused: bool
    paused_by: str
    suspended: bool
    next_due_ms: int
    last_due_ms: int
    skipped: int
    skip_reason: str
    active_runs: int
    queued_runs: int
    def __init__(self, paused: _Optional[bool] = ..., paused_by: _Optional[str] = ..., suspended: _Optional[bool] = ..., next_due_ms: _Optional[int] = ..., last_due_ms: _Optional[int] = ..., skipped: _Optional[int] = ..., skip_reason: _Optional[str] = ..., active_runs: _Optional[int] = ..., queued_runs: _Optional[int] = ...) -> None: ...

class GetTriggersRequest(_message.Message):
    __slots__ = ("namespace", "workflow")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ...) -> None: ...

class GetTriggersResponse(_message.Message):
    __slots__ = ("triggers",)
    TRIGGERS_FIELD_NUMBER: _ClassVar[int]
    triggers: WorkflowTriggers
    def __init__(self, triggers: _Optional[_Union[WorkflowTriggers, _Mapping]] = ...) -> None: ...

class Pipeline(_message.Message):
    __slots__ = ("namespace", "workflow", "scheduled", "failed_run", "error_code", "blocking_run", "blocking_since_ms", "delayed_since_ms", "stale_datasets", "triggered", "warned_checks", "pool_waits", "source")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_FIELD_NUMBER: _ClassVar[int]
    FAILED_RUN_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    BLOCKING_RUN_FIELD_NUMBER: _ClassVar[int]
    BLOCKING_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    DELAYED_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    STALE_DATASETS_FIELD_NUMBER: _ClassVar[int]
    TRIGGERED_FIELD_NUMBER: _ClassVar[int]
    WARNED_CHECKS_FIELD_NUMBER: _ClassVar[int]
    POOL_WAITS_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    scheduled: bool
    failed_run: int
    error_code: str
    blocking_run: int
    blocking_since_ms: int
    delayed_since_ms: int
    stale_datasets: _containers.RepeatedScalarFieldContainer[str]
    triggered: bool
    warned_checks: _containers.RepeatedScalarFieldContainer[str]
    pool_waits: _containers.RepeatedCompositeFieldContainer[PoolWait]
    source: _workflow_source_pb2.WorkflowSource
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., scheduled: _Optional[bool] = ..., failed_run: _Optional[int] = ..., error_code: _Optional[str] = ..., blocking_run: _Optional[int] = ..., blocking_since_ms: _Optional[int] = ..., delayed_since_ms: _Optional[int] = ..., stale_datasets: _Optional[_Iterable[str]] = ..., triggered: _Optional[bool] = ..., warned_checks: _Optional[_Iterable[str]] = ..., pool_waits: _Optional[_Iterable[_Union[PoolWait, _Mapping]]] = ..., source: _Optional[_Union[_workflow_source_pb2.WorkflowSource, _Mapping]] = ...) -> None: ...

class PoolWait(_message.Message):
    __slots__ = ("pool", "run", "since_ms")
    POOL_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    pool: str
    run: int
    since_ms: int
    def __init__(self, pool: _Optional[str] = ..., run: _Optional[int] = ..., since_ms: _Optional[int] = ...) -> None: ...

class ListPipelinesRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces", "page_size", "page_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    page_size: int
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListPipelinesResponse(_message.Message):
    __slots__ = ("pipelines", "next_page_token")
    PIPELINES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    pipelines: _containers.RepeatedCompositeFieldContainer[Pipeline]
    next_page_token: str
    def __init__(self, pipelines: _Optional[_Iterable[_Union[Pipeline, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class PauseWorkflowRequest(_message.Message):
    __slots__ = ("namespace", "workflow")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ...) -> None: ...

class PauseWorkflowResponse(_message.Message):
    __slots__ = ("triggers", "changed")
    TRIGGERS_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    triggers: WorkflowTriggers
    changed: bool
    def __init__(self, triggers: _Optional[_Union[WorkflowTriggers, _Mapping]] = ..., changed: _Optional[bool] = ...) -> None: ...

class ResumeWorkflowRequest(_message.Message):
    __slots__ = ("namespace", "workflow")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ...) -> None: ...

class ResumeWorkflowResponse(_message.Message):
    __slots__ = ("triggers", "changed")
    TRIGGERS_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    triggers: WorkflowTriggers
    changed: bool
    def __init__(self, triggers: _Optional[_Union[WorkflowTriggers, _Mapping]] = ..., changed: _Optional[bool] = ...) -> None: ...

class Backfill(_message.Message):
    __slots__ = ("namespace", "workflow", "id", "state", "from_ms", "to_ms", "next_ms", "reprocess", "max_active_runs", "total", "started", "skipped", "active", "failed", "actor", "created_ms", "message")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    FROM_MS_FIELD_NUMBER: _ClassVar[int]
    TO_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_MS_FIELD_NUMBER: _ClassVar[int]
    REPROCESS_FIELD_NUMBER: _ClassVar[int]
    MAX_ACTIVE_RUNS_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    STARTED_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    ACTIVE_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    id: int
    state: str
    from_ms: int
    to_ms: int
    next_ms: int
    reprocess: str
    max_active_runs: int
    total: int
    started: int
    skipped: int
    active: int
    failed: int
    actor: str
    created_ms: int
    message: str
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., id: _Optional[int] = ..., state: _Optional[str] = ..., from_ms: _Optional[int] = ..., to_ms: _Optional[int] = ..., next_ms: _Optional[int] = ..., reprocess: _Optional[str] = ..., max_active_runs: _Optional[int] = ..., total: _Optional[int] = ..., started: _Optional[int] = ..., skipped: _Optional[int] = ..., active: _Optional[int] = ..., failed: _Optional[int] = ..., actor: _Optional[str] = ..., created_ms: _Optional[int] = ..., message: _Optional[str] = ...) -> None: ...

class CreateBackfillRequest(_message.Message):
    __slots__ = ("namespace", "workflow", "start", "end", "reprocess", "max_active_runs", "input_json", "dry_run")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    REPROCESS_FIELD_NUMBER: _ClassVar[int]
    MAX_ACTIVE_RUNS_FIELD_NUMBER: _ClassVar[int]
    INPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    start: str
    end: str
    reprocess: str
    max_active_runs: int
    input_json: str
    dry_run: bool
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., start: _Optional[str] = ..., end: _Optional[str] = ..., reprocess: _Optional[str] = ..., max_active_runs: _Optional[int] = ..., input_json: _Optional[str] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class CreateBackfillResponse(_message.Message):
    __slots__ = ("backfill", "dates_ms", "logical_dates_ms")
    BACKFILL_FIELD_NUMBER: _ClassVar[int]
    DATES_MS_FIELD_NUMBER: _ClassVar[int]
    LOGICAL_DATES_MS_FIELD_NUMBER: _ClassVar[int]
    backfill: Backfill
    dates_ms: _containers.RepeatedScalarFieldContainer[int]
    logical_dates_ms: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, backfill: _Optional[_Union[Backfill, _Mapping]] = ..., dates_ms: _Optional[_Iterable[int]] = ..., logical_dates_ms: _Optional[_Iterable[int]] = ...) -> None: ...

class ListBackfillsRequest(_message.Message):
    __slots__ = ("namespace", "workflow")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ...) -> None: ...

class ListBackfillsResponse(_message.Message):
    __slots__ = ("backfills",)
    BACKFILLS_FIELD_NUMBER: _ClassVar[int]
    backfills: _containers.RepeatedCompositeFieldContainer[Backfill]
    def __init__(self, backfills: _Optional[_Iterable[_Union[Backfill, _Mapping]]] = ...) -> None: ...

class CancelBackfillRequest(_message.Message):
    __slots__ = ("namespace", "workflow", "id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    id: int
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., id: _Optional[int] = ...) -> None: ...

class CancelBackfillResponse(_message.Message):
    __slots__ = ("backfill",)
    BACKFILL_FIELD_NUMBER: _ClassVar[int]
    backfill: Backfill
    def __init__(self, backfill: _Optional[_Union[Backfill, _Mapping]] = ...) -> None: ...

class MessageReceiver(_message.Message):
    __slots__ = ("workflow", "run", "started")
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    STARTED_FIELD_NUMBER: _ClassVar[int]
    workflow: str
    run: int
    started: bool
    def __init__(self, workflow: _Optional[str] = ..., run: _Optional[int] = ..., started: _Optional[bool] = ...) -> None: ...

class PublishMessageRequest(_message.Message):
    __slots__ = ("namespace", "name", "correlation_key", "payload_json", "ttl_ms", "id", "signal")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CORRELATION_KEY_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_JSON_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    correlation_key: str
    payload_json: str
    ttl_ms: int
    id: str
    signal: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., correlation_key: _Optional[str] = ..., payload_json: _Optional[str] = ..., ttl_ms: _Optional[int] = ..., id: _Optional[str] = ..., signal: _Optional[bool] = ...) -> None: ...

class PublishMessageResponse(_message.Message):
    __slots__ = ("key", "receivers", "buffered", "duplicate", "retried")
    KEY_FIELD_NUMBER: _ClassVar[int]
    RECEIVERS_FIELD_NUMBER: _ClassVar[int]
    BUFFERED_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_FIELD_NUMBER: _ClassVar[int]
    RETRIED_FIELD_NUMBER: _ClassVar[int]
    key: int
    receivers: _containers.RepeatedCompositeFieldContainer[MessageReceiver]
    buffered: bool
    duplicate: bool
    retried: bool
    def __init__(self, key: _Optional[int] = ..., receivers: _Optional[_Iterable[_Union[MessageReceiver, _Mapping]]] = ..., buffered: _Optional[bool] = ..., duplicate: _Optional[bool] = ..., retried: _Optional[bool] = ...) -> None: ...

class CorrelateMessageRequest(_message.Message):
    __slots__ = ("namespace", "name", "correlation_key", "payload_json")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CORRELATION_KEY_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_JSON_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    correlation_key: str
    payload_json: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., correlation_key: _Optional[str] = ..., payload_json: _Optional[str] = ...) -> None: ...

class CorrelateMessageResponse(_message.Message):
    __slots__ = ("key", "receivers")
    KEY_FIELD_NUMBER: _ClassVar[int]
    RECEIVERS_FIELD_NUMBER: _ClassVar[int]
    key: int
    receivers: _containers.RepeatedCompositeFieldContainer[MessageReceiver]
    def __init__(self, key: _Optional[int] = ..., receivers: _Optional[_Iterable[_Union[MessageReceiver, _Mapping]]] = ...) -> None: ...

class Pool(_message.Message):
    __slots__ = ("name", "slots", "used_slots", "waiting_tasks")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    USED_SLOTS_FIELD_NUMBER: _ClassVar[int]
    WAITING_TASKS_FIELD_NUMBER: _ClassVar[int]
    name: str
    slots: int
    used_slots: int
    waiting_tasks: int
    def __init__(self, name: _Optional[str] = ..., slots: _Optional[int] = ..., used_slots: _Optional[int] = ..., waiting_tasks: _Optional[int] = ...) -> None: ...

class ListPoolsRequest(_message.Message):
    __slots__ = ("namespace",)
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    def __init__(self, namespace: _Optional[str] = ...) -> None: ...

class ListPoolsResponse(_message.Message):
    __slots__ = ("pools",)
    POOLS_FIELD_NUMBER: _ClassVar[int]
    pools: _containers.RepeatedCompositeFieldContainer[Pool]
    def __init__(self, pools: _Optional[_Iterable[_Union[Pool, _Mapping]]] = ...) -> None: ...

class PutPoolRequest(_message.Message):
    __slots__ = ("namespace", "name", "slots")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    slots: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., slots: _Optional[int] = ...) -> None: ...

class PutPoolResponse(_message.Message):
    __slots__ = ("changed",)
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    changed: bool
    def __init__(self, changed: _Optional[bool] = ...) -> None: ...

class DeletePoolRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeletePoolResponse(_message.Message):
    __slots__ = ("changed",)
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    changed: bool
    def __init__(self, changed: _Optional[bool] = ...) -> None: ...
