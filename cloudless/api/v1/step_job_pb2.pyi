# mypy: ignore-errors
from cloudless.api.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GetStepLogsRequest(_message.Message):
    __slots__ = ("namespace", "run", "step", "token", "attempt", "container", "follow", "tail_lines")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_FIELD_NUMBER: _ClassVar[int]
    TAIL_LINES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    run: int
    step: str
    token: int
    attempt: int
    container: str
    follow: bool
    tail_lines: int
    def __init__(self, namespace: _Optional[str] = ..., run: _Optional[int] = ..., step: _Optional[str] = ..., token: _Optional[int] = ..., attempt: _Optional[int] = ..., container: _Optional[str] = ..., follow: _Optional[bool] = ..., tail_lines: _Optional[int] = ...) -> None: ...

class GetStepLogsResponse(_message.Message):
    __slots__ = ("data", "token", "attempt", "note")
    DATA_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    token: int
    attempt: int
    note: str
    def __init__(self, data: _Optional[bytes] = ..., token: _Optional[int] = ..., attempt: _Optional[int] = ..., note: _Optional[str] = ...) -> None: ...

class GetStepInputRequest(_message.Message):
    __slots__ = ("replica_id", "check_only")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    CHECK_ONLY_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    check_only: bool
    def __init__(self, replica_id: _Optional[str] = ..., check_only: _Optional[bool] = ...) -> None: ...

class GetStepInputResponse(_message.Message):
    __slots__ = ("input", "files")
    class FilesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    INPUT_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    input: str
    files: _containers.ScalarMap[str, str]
    def __init__(self, input: _Optional[str] = ..., files: _Optional[_Mapping[str, str]] = ...) -> None: ...

class ReportStepResultRequest(_message.Message):
    __slots__ = ("replica_id", "status", "output", "problem", "problem_message", "files", "output_stored", "output_items")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_STORED_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_ITEMS_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    status: _types_pb2.ReplicaStatus
    output: str
    problem: str
    problem_message: str
    files: int
    output_stored: bool
    output_items: int
    def __init__(self, replica_id: _Optional[str] = ..., status: _Optional[_Union[_types_pb2.ReplicaStatus, _Mapping]] = ..., output: _Optional[str] = ..., problem: _Optional[str] = ..., problem_message: _Optional[str] = ..., files: _Optional[int] = ..., output_stored: _Optional[bool] = ..., output_items: _Optional[int] = ...) -> None: ...

class ReportStepResultResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class SaveStepLogsRequest(_message.Message):
    __slots__ = ("replica_id", "logs")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    LOGS_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    logs: _containers.RepeatedCompositeFieldContainer[StepLog]
    def __init__(self, replica_id: _Optional[str] = ..., logs: _Optional[_Iterable[_Union[StepLog, _Mapping]]] = ...) -> None: ...

class SaveStepLogsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class StepLog(_message.Message):
    __slots__ = ("container", "tail", "omitted_bytes", "url")
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    TAIL_FIELD_NUMBER: _ClassVar[int]
    OMITTED_BYTES_FIELD_NUMBER: _ClassVar[int]
    URL_FIELD_NUMBER: _ClassVar[int]
    container: str
    tail: bytes
    omitted_bytes: int
    url: str
    def __init__(self, container: _Optional[str] = ..., tail: _Optional[bytes] = ..., omitted_bytes: _Optional[int] = ..., url: _Optional[str] = ...) -> None: ...

class RecordStepLogs(_message.Message):
    __slots__ = ("run", "token", "attempt", "node_id", "replica_id", "logs")
    RUN_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    LOGS_FIELD_NUMBER: _ClassVar[int]
    run: int
    token: int
    attempt: int
    node_id: str
    replica_id: str
    logs: _containers.RepeatedCompositeFieldContainer[StepLog]
    def __init__(self, run: _Optional[int] = ..., token: _Optional[int] = ..., attempt: _Optional[int] = ..., node_id: _Optional[str] = ..., replica_id: _Optional[str] = ..., logs: _Optional[_Iterable[_Union[StepLog, _Mapping]]] = ...) -> None: ...
