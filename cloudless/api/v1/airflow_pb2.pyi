# mypy: ignore-errors
from cloudless.api.v1 import run_pb2 as _run_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Dag(_message.Message):
    __slots__ = ("name", "description", "labels", "author", "updated_at_ms", "cron", "time_zone", "paused", "next_due_ms", "max_active_runs", "last_run_state", "last_run_started_ms", "dag_id", "file", "lacks_timetable", "backfill_starts_ms", "next_logical_date_ms", "next_interval_start_ms", "next_interval_end_ms", "max_active_jobs", "pause_after_failures", "allowed_run_types", "stale_settings")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    CRON_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    NEXT_DUE_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_ACTIVE_RUNS_FIELD_NUMBER: _ClassVar[int]
    LAST_RUN_STATE_FIELD_NUMBER: _ClassVar[int]
    LAST_RUN_STARTED_MS_FIELD_NUMBER: _ClassVar[int]
    DAG_ID_FIELD_NUMBER: _ClassVar[int]
    FILE_FIELD_NUMBER: _ClassVar[int]
    LACKS_TIMETABLE_FIELD_NUMBER: _ClassVar[int]
    BACKFILL_STARTS_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_LOGICAL_DATE_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_INTERVAL_START_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_INTERVAL_END_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_ACTIVE_JOBS_FIELD_NUMBER: _ClassVar[int]
    PAUSE_AFTER_FAILURES_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_RUN_TYPES_FIELD_NUMBER: _ClassVar[int]
    STALE_SETTINGS_FIELD_NUMBER: _ClassVar[int]
    name: str
    description: str
    labels: _containers.ScalarMap[str, str]
    author: str
    updated_at_ms: int
    cron: str
    time_zone: str
    paused: bool
    next_due_ms: int
    max_active_runs: int
    last_run_state: str
    last_run_started_ms: int
    dag_id: str
    file: str
    lacks_timetable: bool
    backfill_starts_ms: _containers.RepeatedScalarFieldContainer[int]
    next_logical_date_ms: int
    next_interval_start_ms: int
    next_interval_end_ms: int
    max_active_jobs: int
    pause_after_failures: int
    allowed_run_types: _containers.RepeatedScalarFieldContainer[str]
    stale_settings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., description: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., author: _Optional[str] = ..., updated_at_ms: _Optional[int] = ..., cron: _Optional[str] = ..., time_zone: _Optional[str] = ..., paused: _Optional[bool] = ..., next_due_ms: _Optional[int] = ..., max_active_runs: _Optional[int] = ..., last_run_state: _Optional[str] = ..., last_run_started_ms: _Optional[int] = ..., dag_id: _Optional[str] = ..., file: _Optional[str] = ..., lacks_timetable: _Optional[bool] = ..., backfill_starts_ms: _Optional[_Iterable[int]] = ..., next_logical_date_ms: _Optional[int] = ..., next_interval_start_ms: _Optional[int] = ..., next_interval_end_ms: _Optional[int] = ..., max_active_jobs: _Optional[int] = ..., pause_after_failures: _Optional[int] = ..., allowed_run_types: _Optional[_Iterable[str]] = ..., stale_settings: _Optional[_Iterable[str]] = ...) -> None: ...

class ListDagsRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class ListDagsResponse(_message.Message):
    __slots__ = ("dags",)
    DAGS_FIELD_NUMBER: _ClassVar[int]
    dags: _containers.RepeatedCompositeFieldContainer[Dag]
    def __init__(self, dags: _Optional[_Iterable[_Union[Dag, _Mapping]]] = ...) -> None: ...

class DagRunCondition(_message.Message):
    __slots__ = ("field", "operator", "texts", "numbers")
    FIELD_FIELD_NUMBER: _ClassVar[int]
    OPERATOR_FIELD_NUMBER: _ClassVar[int]
    TEXTS_FIELD_NUMBER: _ClassVar[int]
    NUMBERS_FIELD_NUMBER: _ClassVar[int]
    field: str
    operator: str
    texts: _containers.RepeatedScalarFieldContainer[str]
    numbers: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, field: _Optional[str] = ..., operator: _Optional[str] = ..., texts: _Optional[_Iterable[str]] = ..., numbers: _Optional[_Iterable[int]] = ...) -> None: ...

class DagRun(_message.Message):
    __slots__ = ("run", "run_id", "run_type", "state", "logical_date_ms", "version_created_ms", "dag_id")
    RUN_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    RUN_TYPE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    LOGICAL_DATE_MS_FIELD_NUMBER: _ClassVar[int]
    VERSION_CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    DAG_ID_FIELD_NUMBER: _ClassVar[int]
    run: _run_pb2.WorkflowRun
    run_id: str
    run_type: str
    state: str
    logical_date_ms: int
    version_created_ms: int
    dag_id: str
    def __init__(self, run: _Optional[_Union[_run_pb2.WorkflowRun, _Mapping]] = ..., run_id: _Optional[str] = ..., run_type: _Optional[str] = ..., state: _Optional[str] = ..., logical_date_ms: _Optional[int] = ..., version_created_ms: _Optional[int] = ..., dag_id: _Optional[str] = ...) -> None: ...

class SearchDagRunsRequest(_message.Message):
    __slots__ = ("namespace", "workflow", "run_id", "conditions", "order_by", "limit", "offset", "with_input")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    CONDITIONS_FIELD_NUMBER: _ClassVar[int]
    ORDER_BY_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    WITH_INPUT_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    run_id: str
    conditions: _containers.RepeatedCompositeFieldContainer[DagRunCondition]
    order_by: _containers.RepeatedScalarFieldContainer[str]
    limit: int
    offset: int
    with_input: bool
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., run_id: _Optional[str] = ..., conditions: _Optional[_Iterable[_Union[DagRunCondition, _Mapping]]] = ..., order_by: _Optional[_Iterable[str]] = ..., limit: _Optional[int] = ..., offset: _Optional[int] = ..., with_input: _Optional[bool] = ...) -> None: ...

class SearchDagRunsResponse(_message.Message):
    __slots__ = ("runs", "total")
    RUNS_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    runs: _containers.RepeatedCompositeFieldContainer[DagRun]
    total: int
    def __init__(self, runs: _Optional[_Iterable[_Union[DagRun, _Mapping]]] = ..., total: _Optional[int] = ...) -> None: ...

class TaskTry(_message.Message):
    __slots__ = ("token", "attempt")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    token: int
    attempt: int
    def __init__(self, token: _Optional[int] = ..., attempt: _Optional[int] = ...) -> None: ...

class TaskInstance(_message.Message):
    __slots__ = ("step", "map_index", "name", "type", "scope", "state", "try_number", "max_tries", "started_ms", "ended_ms", "holder", "job", "task_id", "from_file", "tries", "output_json", "error")
    STEP_FIELD_NUMBER: _ClassVar[int]
    MAP_INDEX_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    TRY_NUMBER_FIELD_NUMBER: _ClassVar[int]
    MAX_TRIES_FIELD_NUMBER: _ClassVar[int]
    STARTED_MS_FIELD_NUMBER: _ClassVar[int]
    ENDED_MS_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    JOB_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FROM_FILE_FIELD_NUMBER: _ClassVar[int]
    TRIES_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    step: str
    map_index: int
    name: str
    type: str
    scope: str
    state: str
    try_number: int
    max_tries: int
    started_ms: int
    ended_ms: int
    holder: str
    job: bool
    task_id: str
    from_file: bool
    tries: _containers.RepeatedCompositeFieldContainer[TaskTry]
    output_json: str
    error: str
    def __init__(self, step: _Optional[str] = ..., map_index: _Optional[int] = ..., name: _Optional[str] = ..., type: _Optional[str] = ..., scope: _Optional[str] = ..., state: _Optional[str] = ..., try_number: _Optional[int] = ..., max_tries: _Optional[int] = ..., started_ms: _Optional[int] = ..., ended_ms: _Optional[int] = ..., holder: _Optional[str] = ..., job: _Optional[bool] = ..., task_id: _Optional[str] = ..., from_file: _Optional[bool] = ..., tries: _Optional[_Iterable[_Union[TaskTry, _Mapping]]] = ..., output_json: _Optional[str] = ..., error: _Optional[str] = ...) -> None: ...

class ListTaskInstancesRequest(_message.Message):
    __slots__ = ("namespace", "run", "step", "map_index")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    MAP_INDEX_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    run: int
    step: str
    map_index: int
    def __init__(self, namespace: _Optional[str] = ..., run: _Optional[int] = ..., step: _Optional[str] = ..., map_index: _Optional[int] = ...) -> None: ...

class ListTaskInstancesResponse(_message.Message):
    __slots__ = ("instances",)
    INSTANCES_FIELD_NUMBER: _ClassVar[int]
    instances: _containers.RepeatedCompositeFieldContainer[TaskInstance]
    def __init__(self, instances: _Optional[_Iterable[_Union[TaskInstance, _Mapping]]] = ...) -> None: ...
