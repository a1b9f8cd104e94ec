# mypy: ignore-errors
from cloudless.api.v1 import task_pb2 as _task_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class InferRequest(_message.Message):
    __slots__ = ("namespace", "workflow", "provider", "prompt", "system", "schema_json", "model", "temperature", "max_tokens")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    PROVIDER_FIELD_NUMBER: _ClassVar[int]
    PROMPT_FIELD_NUMBER: _ClassVar[int]
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_JSON_FIELD_NUMBER: _ClassVar[int]
    MODEL_FIELD_NUMBER: _ClassVar[int]
    TEMPERATURE_FIELD_NUMBER: _ClassVar[int]
    MAX_TOKENS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    provider: str
    prompt: str
    system: str
    schema_json: str
    model: str
    temperature: float
    max_tokens: int
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., provider: _Optional[str] = ..., prompt: _Optional[str] = ..., system: _Optional[str] = ..., schema_json: _Optional[str] = ..., model: _Optional[str] = ..., temperature: _Optional[float] = ..., max_tokens: _Optional[int] = ...) -> None: ...

class InferResponse(_message.Message):
    __slots__ = ("output_json", "run_id", "model", "prompt_tokens", "completion_tokens")
    OUTPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    MODEL_FIELD_NUMBER: _ClassVar[int]
    PROMPT_TOKENS_FIELD_NUMBER: _ClassVar[int]
    COMPLETION_TOKENS_FIELD_NUMBER: _ClassVar[int]
    output_json: str
    run_id: int
    model: str
    prompt_tokens: int
    completion_tokens: int
    def __init__(self, output_json: _Optional[str] = ..., run_id: _Optional[int] = ..., model: _Optional[str] = ..., prompt_tokens: _Optional[int] = ..., completion_tokens: _Optional[int] = ...) -> None: ...

class BuiltinTask(_message.Message):
    __slots__ = ("task", "type", "input_json", "has_secrets", "lease_ms", "timeout_ms")
    TASK_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    INPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    HAS_SECRETS_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    task: _task_pb2.TaskAttempt
    type: str
    input_json: str
    has_secrets: bool
    lease_ms: int
    timeout_ms: int
    def __init__(self, task: _Optional[_Union[_task_pb2.TaskAttempt, _Mapping]] = ..., type: _Optional[str] = ..., input_json: _Optional[str] = ..., has_secrets: _Optional[bool] = ..., lease_ms: _Optional[int] = ..., timeout_ms: _Optional[int] = ...) -> None: ...

class PollBuiltinTasksRequest(_message.Message):
    __slots__ = ("limit", "wait_ms")
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    limit: int
    wait_ms: int
    def __init__(self, limit: _Optional[int] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class PollBuiltinTasksResponse(_message.Message):
    __slots__ = ("tasks",)
    TASKS_FIELD_NUMBER: _ClassVar[int]
    tasks: _containers.RepeatedCompositeFieldContainer[BuiltinTask]
    def __init__(self, tasks: _Optional[_Iterable[_Union[BuiltinTask, _Mapping]]] = ...) -> None: ...

class GetBuiltinTaskSecretsRequest(_message.Message):
    __slots__ = ("task",)
    TASK_FIELD_NUMBER: _ClassVar[int]
    task: _task_pb2.TaskAttempt
    def __init__(self, task: _Optional[_Union[_task_pb2.TaskAttempt, _Mapping]] = ...) -> None: ...

class GetBuiltinTaskSecretsResponse(_message.Message):
    __slots__ = ("values",)
    class ValuesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.ScalarMap[str, bytes]
    def __init__(self, values: _Optional[_Mapping[str, bytes]] = ...) -> None: ...

class RenewBuiltinTaskRequest(_message.Message):
    __slots__ = ("task",)
    TASK_FIELD_NUMBER: _ClassVar[int]
    task: _task_pb2.TaskAttempt
    def __init__(self, task: _Optional[_Union[_task_pb2.TaskAttempt, _Mapping]] = ...) -> None: ...

class RenewBuiltinTaskResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class BuiltinTaskFailure(_message.Message):
    __slots__ = ("code", "message", "permanent", "incident", "delay_ms", "business_payload_json")
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    PERMANENT_FIELD_NUMBER: _ClassVar[int]
    INCIDENT_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    BUSINESS_PAYLOAD_JSON_FIELD_NUMBER: _ClassVar[int]
    code: str
    message: str
    permanent: bool
    incident: bool
    delay_ms: int
    business_payload_json: str
    def __init__(self, code: _Optional[str] = ..., message: _Optional[str] = ..., permanent: _Optional[bool] = ..., incident: _Optional[bool] = ..., delay_ms: _Optional[int] = ..., business_payload_json: _Optional[str] = ...) -> None: ...

class SettleBuiltinTaskRequest(_message.Message):
    __slots__ = ("task", "output_json", "failure", "abandoned", "info_json")
    TASK_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    ABANDONED_FIELD_NUMBER: _ClassVar[int]
    INFO_JSON_FIELD_NUMBER: _ClassVar[int]
    task: _task_pb2.TaskAttempt
    output_json: str
    failure: BuiltinTaskFailure
    abandoned: bool
    info_json: str
    def __init__(self, task: _Optional[_Union[_task_pb2.TaskAttempt, _Mapping]] = ..., output_json: _Optional[str] = ..., failure: _Optional[_Union[BuiltinTaskFailure, _Mapping]] = ..., abandoned: _Optional[bool] = ..., info_json: _Optional[str] = ...) -> None: ...

class SettleBuiltinTaskResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
