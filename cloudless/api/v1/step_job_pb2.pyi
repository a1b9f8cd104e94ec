from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Optional as _Optional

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
    def __init__(self, namespace: _Optional[str] = ..., run: _Optional[int] = ..., step: _Optional[str] = ..., token: _Optional[int] = ..., attempt: _Optional[int] = ..., container: _Optional[str] = ..., follow: bool = ..., tail_lines: _Optional[int] = ...) -> None: ...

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
