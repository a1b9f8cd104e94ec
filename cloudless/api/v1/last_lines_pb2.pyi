# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class LastLines(_message.Message):
    __slots__ = ("namespace", "replica_id", "container", "workload", "node_id", "reason", "exit_code", "text", "saved_at_ms")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    SAVED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    replica_id: str
    container: str
    workload: str
    node_id: str
    reason: str
    exit_code: int
    text: str
    saved_at_ms: int
    def __init__(self, namespace: _Optional[str] = ..., replica_id: _Optional[str] = ..., container: _Optional[str] = ..., workload: _Optional[str] = ..., node_id: _Optional[str] = ..., reason: _Optional[str] = ..., exit_code: _Optional[int] = ..., text: _Optional[str] = ..., saved_at_ms: _Optional[int] = ...) -> None: ...

class GetLastLinesRequest(_message.Message):
    __slots__ = ("namespace", "replica_id", "workload")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    replica_id: str
    workload: str
    def __init__(self, namespace: _Optional[str] = ..., replica_id: _Optional[str] = ..., workload: _Optional[str] = ...) -> None: ...

class GetLastLinesResponse(_message.Message):
    __slots__ = ("items",)
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedCompositeFieldContainer[LastLines]
    def __init__(self, items: _Optional[_Iterable[_Union[LastLines, _Mapping]]] = ...) -> None: ...

class SaveLastLinesRequest(_message.Message):
    __slots__ = ("items",)
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedCompositeFieldContainer[LastLines]
    def __init__(self, items: _Optional[_Iterable[_Union[LastLines, _Mapping]]] = ...) -> None: ...

class SaveLastLinesResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RecordLastLines(_message.Message):
    __slots__ = ("items", "expired")
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedCompositeFieldContainer[LastLines]
    expired: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, items: _Optional[_Iterable[_Union[LastLines, _Mapping]]] = ..., expired: _Optional[_Iterable[str]] = ...) -> None: ...
