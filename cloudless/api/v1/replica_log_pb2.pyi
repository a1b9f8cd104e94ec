# mypy: ignore-errors
from cloudless.api.v1 import object_pb2 as _object_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ReplicaLogLine(_message.Message):
    __slots__ = ("time_ms", "workload", "replica_id", "container", "node_id", "text", "position", "namespace")
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    time_ms: int
    workload: str
    replica_id: str
    container: str
    node_id: str
    text: str
    position: int
    namespace: str
    def __init__(self, time_ms: _Optional[int] = ..., workload: _Optional[str] = ..., replica_id: _Optional[str] = ..., container: _Optional[str] = ..., node_id: _Optional[str] = ..., text: _Optional[str] = ..., position: _Optional[int] = ..., namespace: _Optional[str] = ...) -> None: ...

class ReadLogsRequest(_message.Message):
    __slots__ = ("namespace", "app", "workload", "replica_id", "container", "since_time_ms", "until_time_ms", "contains", "tail_lines", "follow")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    SINCE_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    CONTAINS_FIELD_NUMBER: _ClassVar[int]
    TAIL_LINES_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    app: str
    workload: str
    replica_id: str
    container: str
    since_time_ms: int
    until_time_ms: int
    contains: str
    tail_lines: int
    follow: bool
    def __init__(self, namespace: _Optional[str] = ..., app: _Optional[str] = ..., workload: _Optional[str] = ..., replica_id: _Optional[str] = ..., container: _Optional[str] = ..., since_time_ms: _Optional[int] = ..., until_time_ms: _Optional[int] = ..., contains: _Optional[str] = ..., tail_lines: _Optional[int] = ..., follow: _Optional[bool] = ...) -> None: ...

class LogGap(_message.Message):
    __slots__ = ("replica_id", "node_id", "message", "incomplete")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    node_id: str
    message: str
    incomplete: bool
    def __init__(self, replica_id: _Optional[str] = ..., node_id: _Optional[str] = ..., message: _Optional[str] = ..., incomplete: _Optional[bool] = ...) -> None: ...

class ReadLogsResponse(_message.Message):
    __slots__ = ("lines", "gaps", "caught_up")
    LINES_FIELD_NUMBER: _ClassVar[int]
    GAPS_FIELD_NUMBER: _ClassVar[int]
    CAUGHT_UP_FIELD_NUMBER: _ClassVar[int]
    lines: _containers.RepeatedCompositeFieldContainer[ReplicaLogLine]
    gaps: _containers.RepeatedCompositeFieldContainer[LogGap]
    caught_up: bool
    def __init__(self, lines: _Optional[_Iterable[_Union[ReplicaLogLine, _Mapping]]] = ..., gaps: _Optional[_Iterable[_Union[LogGap, _Mapping]]] = ..., caught_up: _Optional[bool] = ...) -> None: ...

class LogArchive(_message.Message):
    __slots__ = ("enabled", "retention_ms", "quota_bytes", "namespace", "bucket", "size_bytes", "objects", "holders", "failure")
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    QUOTA_BYTES_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    enabled: bool
    retention_ms: int
    quota_bytes: int
    namespace: str
    bucket: str
    size_bytes: int
    objects: int
    holders: int
    failure: str
    def __init__(self, enabled: _Optional[bool] = ..., retention_ms: _Optional[int] = ..., quota_bytes: _Optional[int] = ..., namespace: _Optional[str] = ..., bucket: _Optional[str] = ..., size_bytes: _Optional[int] = ..., objects: _Optional[int] = ..., holders: _Optional[int] = ..., failure: _Optional[str] = ...) -> None: ...

class GetLogArchiveRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetLogArchiveResponse(_message.Message):
    __slots__ = ("archive",)
    ARCHIVE_FIELD_NUMBER: _ClassVar[int]
    archive: LogArchive
    def __init__(self, archive: _Optional[_Union[LogArchive, _Mapping]] = ...) -> None: ...

class SetLogArchiveRequest(_message.Message):
    __slots__ = ("enabled", "retention_ms", "quota_bytes")
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    QUOTA_BYTES_FIELD_NUMBER: _ClassVar[int]
    enabled: bool
    retention_ms: int
    quota_bytes: int
    def __init__(self, enabled: _Optional[bool] = ..., retention_ms: _Optional[int] = ..., quota_bytes: _Optional[int] = ...) -> None: ...

class SetLogArchiveResponse(_message.Message):
    __slots__ = ("archive",)
    ARCHIVE_FIELD_NUMBER: _ClassVar[int]
    archive: LogArchive
    def __init__(self, archive: _Optional[_Union[LogArchive, _Mapping]] = ...) -> None: ...

class LogBlock(_message.Message):
    __slots__ = ("namespace", "workload", "replica_id", "container", "time_ms", "data", "position")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workload: str
    replica_id: str
    container: str
    time_ms: int
    data: bytes
    position: int
    def __init__(self, namespace: _Optional[str] = ..., workload: _Optional[str] = ..., replica_id: _Optional[str] = ..., container: _Optional[str] = ..., time_ms: _Optional[int] = ..., data: _Optional[bytes] = ..., position: _Optional[int] = ...) -> None: ...

class AppendLogsRequest(_message.Message):
    __slots__ = ("blocks",)
    BLOCKS_FIELD_NUMBER: _ClassVar[int]
    blocks: _containers.RepeatedCompositeFieldContainer[LogBlock]
    def __init__(self, blocks: _Optional[_Iterable[_Union[LogBlock, _Mapping]]] = ...) -> None: ...

class AppendLogsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ChunkCall(_message.Message):
    __slots__ = ("put", "get", "replication_factor")
    PUT_FIELD_NUMBER: _ClassVar[int]
    GET_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    put: bytes
    get: _object_pb2.Extent
    replication_factor: int
    def __init__(self, put: _Optional[bytes] = ..., get: _Optional[_Union[_object_pb2.Extent, _Mapping]] = ..., replication_factor: _Optional[int] = ...) -> None: ...

class ChunkAnswer(_message.Message):
    __slots__ = ("ticket", "holders", "chunk")
    TICKET_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    CHUNK_FIELD_NUMBER: _ClassVar[int]
    ticket: int
    holders: _containers.RepeatedScalarFieldContainer[str]
    chunk: bytes
    def __init__(self, ticket: _Optional[int] = ..., holders: _Optional[_Iterable[str]] = ..., chunk: _Optional[bytes] = ...) -> None: ...
