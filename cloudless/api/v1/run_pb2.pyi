# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class WorkflowRun(_message.Message):
    __slots__ = ("namespace", "id", "workflow", "generation", "version", "phase", "cause", "actor", "key", "parent", "date_ms", "logical_date_ms", "interval_start_ms", "interval_end_ms", "created_ms", "started_ms", "ended_ms", "expires_ms", "error", "warnings", "incidents", "undelivered", "uid", "input_json", "output_json", "steps", "tokens", "sequence")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    DATE_MS_FIELD_NUMBER: _ClassVar[int]
    LOGICAL_DATE_MS_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_START_MS_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_END_MS_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    STARTED_MS_FIELD_NUMBER: _ClassVar[int]
    ENDED_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    INCIDENTS_FIELD_NUMBER: _ClassVar[int]
    UNDELIVERED_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    INPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    workflow: str
    generation: int
    version: int
    phase: str
    cause: str
    actor: str
    key: str
    parent: int
    date_ms: int
    logical_date_ms: int
    interval_start_ms: int
    interval_end_ms: int
    created_ms: int
    started_ms: int
    ended_ms: int
    expires_ms: int
    error: StepError
    warnings: int
    incidents: int
    undelivered: _containers.RepeatedCompositeFieldContainer[StepError]
    uid: str
    input_json: str
    output_json: str
    steps: _containers.RepeatedCompositeFieldContainer[WorkflowRunStep]
    tokens: _containers.RepeatedCompositeFieldContainer[WorkflowRunToken]
    sequence: int
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ..., workflow: _Optional[str] = ..., generation: _Optional[int] = ..., version: _Optional[int] = ..., phase: _Optional[str] = ..., cause: _Optional[str] = ..., actor: _Optional[str] = ..., key: _Optional[str] = ..., parent: _Optional[int] = ..., date_ms: _Optional[int] = ..., logical_date_ms: _Optional[int] = ..., interval_start_ms: _Optional[int] = ..., interval_end_ms: _Optional[int] = ..., created_ms: _Optional[int] = ..., started_ms: _Optional[int] = ..., ended_ms: _Optional[int] = ..., expires_ms: _Optional[int] = ..., error: _Optional[_Union[StepError, _Mapping]] = ..., warnings: _Optional[int] = ..., incidents: _Optional[int] = ..., undelivered: _Optional[_Iterable[_Union[StepError, _Mapping]]] = ..., uid: _Optional[str] = ..., input_json: _Optional[str] = ..., output_json: _Optional[str] = ..., steps: _Optional[_Iterable[_Union[WorkflowRunStep, _Mapping]]] = ..., tokens: _Optional[_Iterable[_Union[WorkflowRunToken, _Mapping]]] = ..., sequence: _Optional[int] = ...) -> None: ...

class StepError(_message.Message):
    __slots__ = ("code", "message", "step")
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    code: str
    message: str
    step: str
    def __init__(self, code: _Optional[str] = ..., message: _Optional[str] = ..., step: _Optional[str] = ...) -> None: ...

class WorkflowRunStep(_message.Message):
    __slots__ = ("id", "name", "type", "scope", "needs", "next", "host", "state", "visits", "attempt", "started_ms", "ended_ms", "error", "items", "items_done", "items_failed", "holder", "due_ms", "child", "info_json", "token", "warnings")
    ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    NEEDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    VISITS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    STARTED_MS_FIELD_NUMBER: _ClassVar[int]
    ENDED_MS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    ITEMS_DONE_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FAILED_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    DUE_MS_FIELD_NUMBER: _ClassVar[int]
    CHILD_FIELD_NUMBER: _ClassVar[int]
    INFO_JSON_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    id: str
    name: str
    type: str
    scope: str
    needs: _containers.RepeatedScalarFieldContainer[str]
    next: _containers.RepeatedScalarFieldContainer[str]
    host: str
    state: str
    visits: int
    attempt: int
    started_ms: int
    ended_ms: int
    error: StepError
    items: int
    items_done: int
    items_failed: int
    holder: str
    due_ms: int
    child: int
    info_json: str
    token: int
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, id: _Optional[str] = ..., name: _Optional[str] = ..., type: _Optional[str] = ..., scope: _Optional[str] = ..., needs: _Optional[_Iterable[str]] = ..., next: _Optional[_Iterable[str]] = ..., host: _Optional[str] = ..., state: _Optional[str] = ..., visits: _Optional[int] = ..., attempt: _Optional[int] = ..., started_ms: _Optional[int] = ..., ended_ms: _Optional[int] = ..., error: _Optional[_Union[StepError, _Mapping]] = ..., items: _Optional[int] = ..., items_done: _Optional[int] = ..., items_failed: _Optional[int] = ..., holder: _Optional[str] = ..., due_ms: _Optional[int] = ..., child: _Optional[int] = ..., info_json: _Optional[str] = ..., token: _Optional[int] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class WorkflowRunToken(_message.Message):
    __slots__ = ("id", "step", "parent", "role", "status", "key", "index", "attempt", "since_ms", "due_ms", "deadline_ms", "executor", "task_type", "correlation_key", "holder", "candidates", "child", "error")
    ID_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    DUE_MS_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    EXECUTOR_FIELD_NUMBER: _ClassVar[int]
    TASK_TYPE_FIELD_NUMBER: _ClassVar[int]
    CORRELATION_KEY_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    CANDIDATES_FIELD_NUMBER: _ClassVar[int]
    CHILD_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    id: int
    step: str
    parent: int
    role: str
    status: str
    key: str
    index: int
    attempt: int
    since_ms: int
    due_ms: int
    deadline_ms: int
    executor: str
    task_type: str
    correlation_key: str
    holder: str
    candidates: _containers.RepeatedScalarFieldContainer[str]
    child: int
    error: StepError
    def __init__(self, id: _Optional[int] = ..., step: _Optional[str] = ..., parent: _Optional[int] = ..., role: _Optional[str] = ..., status: _Optional[str] = ..., key: _Optional[str] = ..., index: _Optional[int] = ..., attempt: _Optional[int] = ..., since_ms: _Optional[int] = ..., due_ms: _Optional[int] = ..., deadline_ms: _Optional[int] = ..., executor: _Optional[str] = ..., task_type: _Optional[str] = ..., correlation_key: _Optional[str] = ..., holder: _Optional[str] = ..., candidates: _Optional[_Iterable[str]] = ..., child: _Optional[int] = ..., error: _Optional[_Union[StepError, _Mapping]] = ...) -> None: ...

class StartWorkflowRunRequest(_message.Message):
    __slots__ = ("namespace", "workflow", "input_json", "key", "date_ms", "at", "version", "by_task", "run_after_ms")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    INPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    DATE_MS_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    BY_TASK_FIELD_NUMBER: _ClassVar[int]
    RUN_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    input_json: str
    key: str
    date_ms: int
    at: _containers.RepeatedScalarFieldContainer[str]
    version: int
    by_task: bool
    run_after_ms: int
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., input_json: _Optional[str] = ..., key: _Optional[str] = ..., date_ms: _Optional[int] = ..., at: _Optional[_Iterable[str]] = ..., version: _Optional[int] = ..., by_task: _Optional[bool] = ..., run_after_ms: _Optional[int] = ...) -> None: ...

class StartWorkflowRunResponse(_message.Message):
    __slots__ = ("run", "created")
    RUN_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    run: WorkflowRun
    created: bool
    def __init__(self, run: _Optional[_Union[WorkflowRun, _Mapping]] = ..., created: _Optional[bool] = ...) -> None: ...

class GetWorkflowRunRequest(_message.Message):
    __slots__ = ("namespace", "id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ...) -> None: ...

class GetWorkflowRunResponse(_message.Message):
    __slots__ = ("run",)
    RUN_FIELD_NUMBER: _ClassVar[int]
    run: WorkflowRun
    def __init__(self, run: _Optional[_Union[WorkflowRun, _Mapping]] = ...) -> None: ...

class ListWorkflowRunsRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces", "workflow", "phases", "key", "parent", "since_ms", "until_ms", "page_size", "page_token", "cause", "oldest_first", "version", "count")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    PHASES_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    OLDEST_FIRST_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    workflow: str
    phases: _containers.RepeatedScalarFieldContainer[str]
    key: str
    parent: int
    since_ms: int
    until_ms: int
    page_size: int
    page_token: str
    cause: str
    oldest_first: bool
    version: int
    count: bool
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ..., workflow: _Optional[str] = ..., phases: _Optional[_Iterable[str]] = ..., key: _Optional[str] = ..., parent: _Optional[int] = ..., since_ms: _Optional[int] = ..., until_ms: _Optional[int] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., cause: _Optional[str] = ..., oldest_first: _Optional[bool] = ..., version: _Optional[int] = ..., count: _Optional[bool] = ...) -> None: ...

class ListWorkflowRunsResponse(_message.Message):
    __slots__ = ("runs", "next_page_token", "total")
    RUNS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    runs: _containers.RepeatedCompositeFieldContainer[WorkflowRun]
    next_page_token: str
    total: int
    def __init__(self, runs: _Optional[_Iterable[_Union[WorkflowRun, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., total: _Optional[int] = ...) -> None: ...

class WatchWorkflowRunRequest(_message.Message):
    __slots__ = ("namespace", "id", "outcome_only")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_ONLY_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    outcome_only: bool
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ..., outcome_only: _Optional[bool] = ...) -> None: ...

class WatchWorkflowRunResponse(_message.Message):
    __slots__ = ("run",)
    RUN_FIELD_NUMBER: _ClassVar[int]
    run: WorkflowRun
    def __init__(self, run: _Optional[_Union[WorkflowRun, _Mapping]] = ...) -> None: ...

class WorkflowRunRecord(_message.Message):
    __slots__ = ("sequence", "time_ms", "type", "step", "token", "parent", "index", "attempt", "since_ms", "actor", "detail_json")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    DETAIL_JSON_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    time_ms: int
    type: str
    step: str
    token: int
    parent: int
    index: int
    attempt: int
    since_ms: int
    actor: str
    detail_json: str
    def __init__(self, sequence: _Optional[int] = ..., time_ms: _Optional[int] = ..., type: _Optional[str] = ..., step: _Optional[str] = ..., token: _Optional[int] = ..., parent: _Optional[int] = ..., index: _Optional[int] = ..., attempt: _Optional[int] = ..., since_ms: _Optional[int] = ..., actor: _Optional[str] = ..., detail_json: _Optional[str] = ...) -> None: ...

class ListWorkflowRunHistoryRequest(_message.Message):
    __slots__ = ("namespace", "id", "step", "page_size", "page_token", "types", "after")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    TYPES_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    step: str
    page_size: int
    page_token: str
    types: _containers.RepeatedScalarFieldContainer[str]
    after: int
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ..., step: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., types: _Optional[_Iterable[str]] = ..., after: _Optional[int] = ...) -> None: ...

class ListWorkflowRunHistoryResponse(_message.Message):
    __slots__ = ("records", "next_page_token", "phase")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[WorkflowRunRecord]
    next_page_token: str
    phase: str
    def __init__(self, records: _Optional[_Iterable[_Union[WorkflowRunRecord, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., phase: _Optional[str] = ...) -> None: ...

class GetWorkflowRunContextRequest(_message.Message):
    __slots__ = ("namespace", "id", "token", "scopes")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    SCOPES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    token: int
    scopes: bool
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ..., token: _Optional[int] = ..., scopes: _Optional[bool] = ...) -> None: ...

class GetWorkflowRunContextResponse(_message.Message):
    __slots__ = ("input_json", "vars_json", "steps_json", "run_json", "scopes_json", "task_input_json")
    INPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    VARS_JSON_FIELD_NUMBER: _ClassVar[int]
    STEPS_JSON_FIELD_NUMBER: _ClassVar[int]
    RUN_JSON_FIELD_NUMBER: _ClassVar[int]
    SCOPES_JSON_FIELD_NUMBER: _ClassVar[int]
    TASK_INPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    input_json: str
    vars_json: str
    steps_json: str
    run_json: str
    scopes_json: str
    task_input_json: str
    def __init__(self, input_json: _Optional[str] = ..., vars_json: _Optional[str] = ..., steps_json: _Optional[str] = ..., run_json: _Optional[str] = ..., scopes_json: _Optional[str] = ..., task_input_json: _Optional[str] = ...) -> None: ...

class CancelWorkflowRunRequest(_message.Message):
    __slots__ = ("namespace", "id", "reason", "phase")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    reason: str
    phase: str
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ..., reason: _Optional[str] = ..., phase: _Optional[str] = ...) -> None: ...

class CancelWorkflowRunResponse(_message.Message):
    __slots__ = ("run",)
    RUN_FIELD_NUMBER: _ClassVar[int]
    run: WorkflowRun
    def __init__(self, run: _Optional[_Union[WorkflowRun, _Mapping]] = ...) -> None: ...

class RerunWorkflowRunRequest(_message.Message):
    __slots__ = ("namespace", "id", "steps", "only", "latest", "keep_items")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    ONLY_FIELD_NUMBER: _ClassVar[int]
    LATEST_FIELD_NUMBER: _ClassVar[int]
    KEEP_ITEMS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    steps: _containers.RepeatedScalarFieldContainer[str]
    only: bool
    latest: bool
    keep_items: bool
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ..., steps: _Optional[_Iterable[str]] = ..., only: _Optional[bool] = ..., latest: _Optional[bool] = ..., keep_items: _Optional[bool] = ...) -> None: ...

class RerunWorkflowRunResponse(_message.Message):
    __slots__ = ("run",)
    RUN_FIELD_NUMBER: _ClassVar[int]
    run: WorkflowRun
    def __init__(self, run: _Optional[_Union[WorkflowRun, _Mapping]] = ...) -> None: ...

class MigrateWorkflowRunRequest(_message.Message):
    __slots__ = ("namespace", "id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ...) -> None: ...

class MigrateWorkflowRunResponse(_message.Message):
    __slots__ = ("run",)
    RUN_FIELD_NUMBER: _ClassVar[int]
    run: WorkflowRun
    def __init__(self, run: _Optional[_Union[WorkflowRun, _Mapping]] = ...) -> None: ...

class DeleteWorkflowRunRequest(_message.Message):
    __slots__ = ("namespace", "id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ...) -> None: ...

class DeleteWorkflowRunResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Incident(_message.Message):
    __slots__ = ("namespace", "run_id", "workflow", "token", "step", "error", "sequence", "version", "business")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    BUSINESS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    run_id: int
    workflow: str
    token: int
    step: str
    error: StepError
    sequence: int
    version: int
    business: bool
    def __init__(self, namespace: _Optional[str] = ..., run_id: _Optional[int] = ..., workflow: _Optional[str] = ..., token: _Optional[int] = ..., step: _Optional[str] = ..., error: _Optional[_Union[StepError, _Mapping]] = ..., sequence: _Optional[int] = ..., version: _Optional[int] = ..., business: _Optional[bool] = ...) -> None: ...

class ListIncidentsRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces", "workflow", "page_size", "page_token", "run_id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    workflow: str
    page_size: int
    page_token: str
    run_id: int
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ..., workflow: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., run_id: _Optional[int] = ...) -> None: ...

class ListIncidentsResponse(_message.Message):
    __slots__ = ("incidents", "next_page_token")
    INCIDENTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    incidents: _containers.RepeatedCompositeFieldContainer[Incident]
    next_page_token: str
    def __init__(self, incidents: _Optional[_Iterable[_Union[Incident, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class ResolveIncidentRequest(_message.Message):
    __slots__ = ("namespace", "id", "token", "step", "action", "sequence")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    token: int
    step: str
    action: str
    sequence: int
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ..., token: _Optional[int] = ..., step: _Optional[str] = ..., action: _Optional[str] = ..., sequence: _Optional[int] = ...) -> None: ...

class ResolveIncidentResponse(_message.Message):
    __slots__ = ("run", "resolved")
    RUN_FIELD_NUMBER: _ClassVar[int]
    RESOLVED_FIELD_NUMBER: _ClassVar[int]
    run: WorkflowRun
    resolved: int
    def __init__(self, run: _Optional[_Union[WorkflowRun, _Mapping]] = ..., resolved: _Optional[int] = ...) -> None: ...

class SetWorkflowRunVariablesRequest(_message.Message):
    __slots__ = ("namespace", "id", "variables_json", "token", "local")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    VARIABLES_JSON_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    LOCAL_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    variables_json: str
    token: int
    local: bool
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ..., variables_json: _Optional[str] = ..., token: _Optional[int] = ..., local: _Optional[bool] = ...) -> None: ...

class SetWorkflowRunVariablesResponse(_message.Message):
    __slots__ = ("run",)
    RUN_FIELD_NUMBER: _ClassVar[int]
    run: WorkflowRun
    def __init__(self, run: _Optional[_Union[WorkflowRun, _Mapping]] = ...) -> None: ...

class MoveWorkflowRunRequest(_message.Message):
    __slots__ = ("namespace", "id", "cancel_tokens", "cancel_steps", "start_steps", "scope", "variables_json")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    CANCEL_TOKENS_FIELD_NUMBER: _ClassVar[int]
    CANCEL_STEPS_FIELD_NUMBER: _ClassVar[int]
    START_STEPS_FIELD_NUMBER: _ClassVar[int]
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    VARIABLES_JSON_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    cancel_tokens: _containers.RepeatedScalarFieldContainer[int]
    cancel_steps: _containers.RepeatedScalarFieldContainer[str]
    start_steps: _containers.RepeatedScalarFieldContainer[str]
    scope: int
    variables_json: str
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ..., cancel_tokens: _Optional[_Iterable[int]] = ..., cancel_steps: _Optional[_Iterable[str]] = ..., start_steps: _Optional[_Iterable[str]] = ..., scope: _Optional[int] = ..., variables_json: _Optional[str] = ...) -> None: ...

class MoveWorkflowRunResponse(_message.Message):
    __slots__ = ("run",)
    RUN_FIELD_NUMBER: _ClassVar[int]
    run: WorkflowRun
    def __init__(self, run: _Optional[_Union[WorkflowRun, _Mapping]] = ...) -> None: ...

class DeleteRuns(_message.Message):
    __slots__ = ("read_index", "runs", "versions")
    READ_INDEX_FIELD_NUMBER: _ClassVar[int]
    RUNS_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    read_index: int
    runs: _containers.RepeatedCompositeFieldContainer[DeletedRun]
    versions: _containers.RepeatedCompositeFieldContainer[DeletedVersion]
    def __init__(self, read_index: _Optional[int] = ..., runs: _Optional[_Iterable[_Union[DeletedRun, _Mapping]]] = ..., versions: _Optional[_Iterable[_Union[DeletedVersion, _Mapping]]] = ...) -> None: ...

class DeletedRun(_message.Message):
    __slots__ = ("namespace", "id", "guard", "history_below")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    GUARD_FIELD_NUMBER: _ClassVar[int]
    HISTORY_BELOW_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: int
    guard: str
    history_below: int
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[int] = ..., guard: _Optional[str] = ..., history_below: _Optional[int] = ...) -> None: ...

class DeletedVersion(_message.Message):
    __slots__ = ("namespace", "name", "uid")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    uid: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[int] = ...) -> None: ...
