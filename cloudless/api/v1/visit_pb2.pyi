# mypy: ignore-errors
from cloudless.api.v1 import run_pb2 as _run_pb2
from cloudless.api.v1 import task_pb2 as _task_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ListStepVisitsRequest(_message.Message):
    __slots__ = ("namespace", "workflow", "version", "run_id", "live", "executor", "step", "variables", "page_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    LIVE_FIELD_NUMBER: _ClassVar[int]
    EXECUTOR_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    VARIABLES_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    version: int
    run_id: int
    live: bool
    executor: str
    step: str
    variables: _containers.RepeatedScalarFieldContainer[str]
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., version: _Optional[int] = ..., run_id: _Optional[int] = ..., live: _Optional[bool] = ..., executor: _Optional[str] = ..., step: _Optional[str] = ..., variables: _Optional[_Iterable[str]] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListStepVisitsResponse(_message.Message):
    __slots__ = ("runs", "next_page_token")
    RUNS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    runs: _containers.RepeatedCompositeFieldContainer[RunVisits]
    next_page_token: str
    def __init__(self, runs: _Optional[_Iterable[_Union[RunVisits, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class RunVisits(_message.Message):
    __slots__ = ("run", "process", "visits", "scopes_json")
    RUN_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    VISITS_FIELD_NUMBER: _ClassVar[int]
    SCOPES_JSON_FIELD_NUMBER: _ClassVar[int]
    run: _run_pb2.WorkflowRun
    process: _task_pb2.HumanTaskProcess
    visits: _containers.RepeatedCompositeFieldContainer[StepVisit]
    scopes_json: str
    def __init__(self, run: _Optional[_Union[_run_pb2.WorkflowRun, _Mapping]] = ..., process: _Optional[_Union[_task_pb2.HumanTaskProcess, _Mapping]] = ..., visits: _Optional[_Iterable[_Union[StepVisit, _Mapping]]] = ..., scopes_json: _Optional[str] = ...) -> None: ...

class StepVisit(_message.Message):
    __slots__ = ("token", "parent", "step", "name", "element", "state", "status", "started_ms", "changed_ms", "incident", "task_type", "holder", "candidates", "completed_by", "headers", "attempts_left", "lease_until_ms", "error")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ELEMENT_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    STARTED_MS_FIELD_NUMBER: _ClassVar[int]
    CHANGED_MS_FIELD_NUMBER: _ClassVar[int]
    INCIDENT_FIELD_NUMBER: _ClassVar[int]
    TASK_TYPE_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    CANDIDATES_FIELD_NUMBER: _ClassVar[int]
    COMPLETED_BY_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_LEFT_FIELD_NUMBER: _ClassVar[int]
    LEASE_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    token: int
    parent: int
    step: str
    name: str
    element: str
    state: str
    status: str
    started_ms: int
    changed_ms: int
    incident: int
    task_type: str
    holder: str
    candidates: _containers.RepeatedScalarFieldContainer[str]
    completed_by: str
    headers: _containers.ScalarMap[str, str]
    attempts_left: int
    lease_until_ms: int
    error: _run_pb2.StepError
    def __init__(self, token: _Optional[int] = ..., parent: _Optional[int] = ..., step: _Optional[str] = ..., name: _Optional[str] = ..., element: _Optional[str] = ..., state: _Optional[str] = ..., status: _Optional[str] = ..., started_ms: _Optional[int] = ..., changed_ms: _Optional[int] = ..., incident: _Optional[int] = ..., task_type: _Optional[str] = ..., holder: _Optional[str] = ..., candidates: _Optional[_Iterable[str]] = ..., completed_by: _Optional[str] = ..., headers: _Optional[_Mapping[str, str]] = ..., attempts_left: _Optional[int] = ..., lease_until_ms: _Optional[int] = ..., error: _Optional[_Union[_run_pb2.StepError, _Mapping]] = ...) -> None: ...
