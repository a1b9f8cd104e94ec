# mypy: ignore-errors
from cloudless.api.v1 import volume_task_pb2 as _volume_task_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SnapshotFile(_message.Message):
    __slots__ = ("name", "type", "size_bytes", "modified_at_ms", "mode", "uid", "gid", "target")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    MODIFIED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    GID_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    name: str
    type: str
    size_bytes: int
    modified_at_ms: int
    mode: int
    uid: int
    gid: int
    target: str
    def __init__(self, name: _Optional[str] = ..., type: _Optional[str] = ..., size_bytes: _Optional[int] = ..., modified_at_ms: _Optional[int] = ..., mode: _Optional[int] = ..., uid: _Optional[int] = ..., gid: _Optional[int] = ..., target: _Optional[str] = ...) -> None: ...

class ListSnapshotFilesRequest(_message.Message):
    __slots__ = ("namespace", "name", "path", "page_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    path: str
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., path: _Optional[str] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListSnapshotFilesResponse(_message.Message):
    __slots__ = ("files", "next_page_token")
    FILES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    files: _containers.RepeatedCompositeFieldContainer[SnapshotFile]
    next_page_token: str
    def __init__(self, files: _Optional[_Iterable[_Union[SnapshotFile, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class ReadSnapshotPathRequest(_message.Message):
    __slots__ = ("namespace", "name", "path", "exact", "raw")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    EXACT_FIELD_NUMBER: _ClassVar[int]
    RAW_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    path: str
    exact: bool
    raw: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., path: _Optional[str] = ..., exact: _Optional[bool] = ..., raw: _Optional[bool] = ...) -> None: ...

class ReadSnapshotPathResponse(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    def __init__(self, data: _Optional[bytes] = ...) -> None: ...

class SnapshotFilesOpen(_message.Message):
    __slots__ = ("repository", "snapshot", "list", "read")
    REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    repository: _volume_task_pb2.OpenVolumeTaskResponse
    snapshot: _volume_task_pb2.SnapshotRef
    list: ListSnapshotFilesRequest
    read: ReadSnapshotPathRequest
    def __init__(self, repository: _Optional[_Union[_volume_task_pb2.OpenVolumeTaskResponse, _Mapping]] = ..., snapshot: _Optional[_Union[_volume_task_pb2.SnapshotRef, _Mapping]] = ..., list: _Optional[_Union[ListSnapshotFilesRequest, _Mapping]] = ..., read: _Optional[_Union[ReadSnapshotPathRequest, _Mapping]] = ...) -> None: ...

class LeaseVolumeRepository(_message.Message):
    __slots__ = ("namespace", "name", "node_id")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    node_id: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., node_id: _Optional[str] = ...) -> None: ...
