# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class HumanTask(_message.Message):
    __slots__ = ("namespace", "run_id", "token", "key", "workflow", "step", "name", "type", "assignee", "candidates", "created_ms", "deadline_ms", "title", "version", "may_complete", "may_release", "undelivered", "input_json", "schema_json", "headers", "process")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    ASSIGNEE_FIELD_NUMBER: _ClassVar[int]
    CANDIDATES_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    TITLE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    MAY_COMPLETE_FIELD_NUMBER: _ClassVar[int]
    MAY_RELEASE_FIELD_NUMBER: _ClassVar[int]
    UNDELIVERED_FIELD_NUMBER: _ClassVar[int]
    INPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_JSON_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    run_id: int
    token: int
    key: str
    workflow: str
    step: str
    name: str
    type: str
    assignee: str
    candidates: _containers.RepeatedScalarFieldContainer[str]
    created_ms: int
    deadline_ms: int
    title: str
    version: int
    may_complete: bool
    may_release: bool
    undelivered: str
    input_json: str
    schema_json: str
    headers: _containers.ScalarMap[str, str]
    process: HumanTaskProcess
    def __init__(self, namespace: _Optional[str] = ..., run_id: _Optional[int] = ..., token: _Optional[int] = ..., key: _Optional[str] = ..., workflow: _Optional[str] = ..., step: _Optional[str] = ..., name: _Optional[str] = ..., type: _Optional[str] = ..., assignee: _Optional[str] = ..., candidates: _Optional[_Iterable[str]] = ..., created_ms: _Optional[int] = ..., deadline_ms: _Optional[int] = ..., title: _Optional[str] = ..., version: _Optional[int] = ..., may_complete: _Optional[bool] = ..., may_release: _Optional[bool] = ..., undelivered: _Optional[str] = ..., input_json: _Optional[str] = ..., schema_json: _Optional[str] = ..., headers: _Optional[_Mapping[str, str]] = ..., process: _Optional[_Union[HumanTaskProcess, _Mapping]] = ...) -> None: ...

class HumanTaskProcess(_message.Message):
    __slots__ = ("id", "name", "generation", "form")
    ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    FORM_FIELD_NUMBER: _ClassVar[int]
    id: str
    name: str
    generation: int
    form: str
    def __init__(self, id: _Optional[str] = ..., name: _Optional[str] = ..., generation: _Optional[int] = ..., form: _Optional[str] = ...) -> None: ...

class ListHumanTasksRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces", "workflow", "run_id", "mine", "page_size", "page_token", "with_process", "undelivered")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    MINE_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    WITH_PROCESS_FIELD_NUMBER: _ClassVar[int]
    UNDELIVERED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    workflow: str
    run_id: int
    mine: bool
    page_size: int
    page_token: str
    with_process: bool
    undelivered: bool
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ..., workflow: _Optional[str] = ..., run_id: _Optional[int] = ..., mine: _Optional[bool] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., with_process: _Optional[bool] = ..., undelivered: _Optional[bool] = ...) -> None: ...

class ListHumanTasksResponse(_message.Message):
    __slots__ = ("tasks", "next_page_token")
    TASKS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    tasks: _containers.RepeatedCompositeFieldContainer[HumanTask]
    next_page_token: str
    def __init__(self, tasks: _Optional[_Iterable[_Union[HumanTask, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class GetHumanTaskRequest(_message.Message):
    __slots__ = ("namespace", "run_id", "token", "step", "key", "with_process")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    WITH_PROCESS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    run_id: int
    token: int
    step: str
    key: str
    with_process: bool
    def __init__(self, namespace: _Optional[str] = ..., run_id: _Optional[int] = ..., token: _Optional[int] = ..., step: _Optional[str] = ..., key: _Optional[str] = ..., with_process: _Optional[bool] = ...) -> None: ...

class GetHumanTaskResponse(_message.Message):
    __slots__ = ("task",)
    TASK_FIELD_NUMBER: _ClassVar[int]
    task: HumanTask
    def __init__(self, task: _Optional[_Union[HumanTask, _Mapping]] = ...) -> None: ...

class ClaimHumanTaskRequest(_message.Message):
    __slots__ = ("namespace", "run_id", "token", "step", "key", "assignee", "force", "as_backend")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    ASSIGNEE_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    AS_BACKEND_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    run_id: int
    token: int
    step: str
    key: str
    assignee: str
    force: bool
    as_backend: bool
    def __init__(self, namespace: _Optional[str] = ..., run_id: _Optional[int] = ..., token: _Optional[int] = ..., step: _Optional[str] = ..., key: _Optional[str] = ..., assignee: _Optional[str] = ..., force: _Optional[bool] = ..., as_backend: _Optional[bool] = ...) -> None: ...

class ClaimHumanTaskResponse(_message.Message):
    __slots__ = ("task",)
    TASK_FIELD_NUMBER: _ClassVar[int]
    task: HumanTask
    def __init__(self, task: _Optional[_Union[HumanTask, _Mapping]] = ...) -> None: ...

class ReleaseHumanTaskRequest(_message.Message):
    __slots__ = ("namespace", "run_id", "token", "step", "key", "as_backend")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    AS_BACKEND_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    run_id: int
    token: int
    step: str
    key: str
    as_backend: bool
    def __init__(self, namespace: _Optional[str] = ..., run_id: _Optional[int] = ..., token: _Optional[int] = ..., step: _Optional[str] = ..., key: _Optional[str] = ..., as_backend: _Optional[bool] = ...) -> None: ...

class ReleaseHumanTaskResponse(_message.Message):
    __slots__ = ("task",)
    TASK_FIELD_NUMBER: _ClassVar[int]
    task: HumanTask
    def __init__(self, task: _Optional[_Union[HumanTask, _Mapping]] = ...) -> None: ...

class CompleteHumanTaskRequest(_message.Message):
    __slots__ = ("namespace", "run_id", "token", "step", "key", "output_json", "comment", "ignore_form", "as_backend")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    COMMENT_FIELD_NUMBER: _ClassVar[int]
    IGNORE_FORM_FIELD_NUMBER: _ClassVar[int]
    AS_BACKEND_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    run_id: int
    token: int
    step: str
    key: str
    output_json: str
    comment: str
    ignore_form: bool
    as_backend: bool
    def __init__(self, namespace: _Optional[str] = ..., run_id: _Optional[int] = ..., token: _Optional[int] = ..., step: _Optional[str] = ..., key: _Optional[str] = ..., output_json: _Optional[str] = ..., comment: _Optional[str] = ..., ignore_form: _Optional[bool] = ..., as_backend: _Optional[bool] = ...) -> None: ...

class CompleteHumanTaskResponse(_message.Message):
    __slots__ = ("step", "phase")
    STEP_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    step: str
    phase: str
    def __init__(self, step: _Optional[str] = ..., phase: _Optional[str] = ...) -> None: ...

class DecideHumanTaskRequest(_message.Message):
    __slots__ = ("namespace", "run_id", "token", "step", "key", "approved", "comment")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    APPROVED_FIELD_NUMBER: _ClassVar[int]
    COMMENT_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    run_id: int
    token: int
    step: str
    key: str
    approved: bool
    comment: str
    def __init__(self, namespace: _Optional[str] = ..., run_id: _Optional[int] = ..., token: _Optional[int] = ..., step: _Optional[str] = ..., key: _Optional[str] = ..., approved: _Optional[bool] = ..., comment: _Optional[str] = ...) -> None: ...

class DecideHumanTaskResponse(_message.Message):
    __slots__ = ("step", "phase")
    STEP_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    step: str
    phase: str
    def __init__(self, step: _Optional[str] = ..., phase: _Optional[str] = ...) -> None: ...

class InspectApprovalLinkRequest(_message.Message):
    __slots__ = ("code",)
    CODE_FIELD_NUMBER: _ClassVar[int]
    code: str
    def __init__(self, code: _Optional[str] = ...) -> None: ...

class InspectApprovalLinkResponse(_message.Message):
    __slots__ = ("title", "input_json", "deadline_ms")
    TITLE_FIELD_NUMBER: _ClassVar[int]
    INPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    title: str
    input_json: str
    deadline_ms: int
    def __init__(self, title: _Optional[str] = ..., input_json: _Optional[str] = ..., deadline_ms: _Optional[int] = ...) -> None: ...

class DecideByApprovalLinkRequest(_message.Message):
    __slots__ = ("code", "approved", "comment")
    CODE_FIELD_NUMBER: _ClassVar[int]
    APPROVED_FIELD_NUMBER: _ClassVar[int]
    COMMENT_FIELD_NUMBER: _ClassVar[int]
    code: str
    approved: bool
    comment: str
    def __init__(self, code: _Optional[str] = ..., approved: _Optional[bool] = ..., comment: _Optional[str] = ...) -> None: ...

class DecideByApprovalLinkResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class TaskAttempt(_message.Message):
    __slots__ = ("run_id", "token", "attempt", "key")
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    run_id: int
    token: int
    attempt: int
    key: str
    def __init__(self, run_id: _Optional[int] = ..., token: _Optional[int] = ..., attempt: _Optional[int] = ..., key: _Optional[str] = ...) -> None: ...

class WorkerTask(_message.Message):
    __slots__ = ("id", "type", "workflow", "step", "input_json", "headers", "retries", "lease_until_ms", "deadline_ms", "traceparent", "generation", "version")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    INPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    RETRIES_FIELD_NUMBER: _ClassVar[int]
    LEASE_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    id: TaskAttempt
    type: str
    workflow: str
    step: str
    input_json: str
    headers: _containers.ScalarMap[str, str]
    retries: int
    lease_until_ms: int
    deadline_ms: int
    traceparent: str
    generation: int
    version: int
    def __init__(self, id: _Optional[_Union[TaskAttempt, _Mapping]] = ..., type: _Optional[str] = ..., workflow: _Optional[str] = ..., step: _Optional[str] = ..., input_json: _Optional[str] = ..., headers: _Optional[_Mapping[str, str]] = ..., retries: _Optional[int] = ..., lease_until_ms: _Optional[int] = ..., deadline_ms: _Optional[int] = ..., traceparent: _Optional[str] = ..., generation: _Optional[int] = ..., version: _Optional[int] = ...) -> None: ...

class PollTasksRequest(_message.Message):
    __slots__ = ("namespace", "type", "worker", "limit", "lease_ms", "wait_ms")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    type: str
    worker: str
    limit: int
    lease_ms: int
    wait_ms: int
    def __init__(self, namespace: _Optional[str] = ..., type: _Optional[str] = ..., worker: _Optional[str] = ..., limit: _Optional[int] = ..., lease_ms: _Optional[int] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class PollTasksResponse(_message.Message):
    __slots__ = ("tasks",)
    TASKS_FIELD_NUMBER: _ClassVar[int]
    tasks: _containers.RepeatedCompositeFieldContainer[WorkerTask]
    def __init__(self, tasks: _Optional[_Iterable[_Union[WorkerTask, _Mapping]]] = ...) -> None: ...

class RenewTaskRequest(_message.Message):
    __slots__ = ("namespace", "id", "lease_ms", "retries")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    RETRIES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: TaskAttempt
    lease_ms: int
    retries: int
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[_Union[TaskAttempt, _Mapping]] = ..., lease_ms: _Optional[int] = ..., retries: _Optional[int] = ...) -> None: ...

class RenewTaskResponse(_message.Message):
    __slots__ = ("lease_until_ms",)
    LEASE_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    lease_until_ms: int
    def __init__(self, lease_until_ms: _Optional[int] = ...) -> None: ...

class CompleteTaskRequest(_message.Message):
    __slots__ = ("namespace", "id", "output_json", "next")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: TaskAttempt
    output_json: str
    next: PollTasksRequest
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[_Union[TaskAttempt, _Mapping]] = ..., output_json: _Optional[str] = ..., next: _Optional[_Union[PollTasksRequest, _Mapping]] = ...) -> None: ...

class CompleteTaskResponse(_message.Message):
    __slots__ = ("tasks", "rejection")
    TASKS_FIELD_NUMBER: _ClassVar[int]
    REJECTION_FIELD_NUMBER: _ClassVar[int]
    tasks: _containers.RepeatedCompositeFieldContainer[WorkerTask]
    rejection: str
    def __init__(self, tasks: _Optional[_Iterable[_Union[WorkerTask, _Mapping]]] = ..., rejection: _Optional[str] = ...) -> None: ...

class FailTaskRequest(_message.Message):
    __slots__ = ("namespace", "id", "code", "message", "business", "retries", "delay_ms", "payload_json", "variables_json")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    BUSINESS_FIELD_NUMBER: _ClassVar[int]
    RETRIES_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_JSON_FIELD_NUMBER: _ClassVar[int]
    VARIABLES_JSON_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    id: TaskAttempt
    code: str
    message: str
    business: bool
    retries: int
    delay_ms: int
    payload_json: str
    variables_json: str
    def __init__(self, namespace: _Optional[str] = ..., id: _Optional[_Union[TaskAttempt, _Mapping]] = ..., code: _Optional[str] = ..., message: _Optional[str] = ..., business: _Optional[bool] = ..., retries: _Optional[int] = ..., delay_ms: _Optional[int] = ..., payload_json: _Optional[str] = ..., variables_json: _Optional[str] = ...) -> None: ...

class FailTaskResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
