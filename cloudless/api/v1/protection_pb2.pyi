# mypy: ignore-errors
from cloudless.api.v1 import offsite_pb2 as _offsite_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GetProtectionRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetProtectionResponse(_message.Message):
    __slots__ = ("copies",)
    COPIES_FIELD_NUMBER: _ClassVar[int]
    copies: bool
    def __init__(self, copies: _Optional[bool] = ...) -> None: ...

class PutDefaultProtectionRequest(_message.Message):
    __slots__ = ("copies",)
    COPIES_FIELD_NUMBER: _ClassVar[int]
    copies: bool
    def __init__(self, copies: _Optional[bool] = ...) -> None: ...

class PutDefaultProtectionResponse(_message.Message):
    __slots__ = ("changed",)
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    changed: str
    def __init__(self, changed: _Optional[str] = ...) -> None: ...

class ListUnmanagedDataRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces", "ask_nodes")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    ASK_NODES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    ask_nodes: bool
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ..., ask_nodes: _Optional[bool] = ...) -> None: ...

class ListUnmanagedDataResponse(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: _containers.RepeatedCompositeFieldContainer[UnmanagedData]
    def __init__(self, data: _Optional[_Iterable[_Union[UnmanagedData, _Mapping]]] = ...) -> None: ...

class UnmanagedData(_message.Message):
    __slots__ = ("kind", "namespace", "workload", "path", "node_id", "since_ms")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    kind: str
    namespace: str
    workload: str
    path: str
    node_id: str
    since_ms: int
    def __init__(self, kind: _Optional[str] = ..., namespace: _Optional[str] = ..., workload: _Optional[str] = ..., path: _Optional[str] = ..., node_id: _Optional[str] = ..., since_ms: _Optional[int] = ...) -> None: ...

class FabricProtection(_message.Message):
    __slots__ = ("metadata", "revision", "copies", "offsite", "earlier_passwords", "saved_apps", "saved_copies", "suspended", "restored_from_ms")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    COPIES_FIELD_NUMBER: _ClassVar[int]
    OFFSITE_FIELD_NUMBER: _ClassVar[int]
    EARLIER_PASSWORDS_FIELD_NUMBER: _ClassVar[int]
    SAVED_APPS_FIELD_NUMBER: _ClassVar[int]
    SAVED_COPIES_FIELD_NUMBER: _ClassVar[int]
    SUSPENDED_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FROM_MS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    revision: int
    copies: bool
    offsite: _offsite_pb2.OffsiteTarget
    earlier_passwords: _containers.RepeatedScalarFieldContainer[str]
    saved_apps: _containers.RepeatedCompositeFieldContainer[_offsite_pb2.SavedApp]
    saved_copies: _containers.RepeatedCompositeFieldContainer[_offsite_pb2.SavedCopy]
    suspended: _offsite_pb2.OffsiteTarget
    restored_from_ms: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., revision: _Optional[int] = ..., copies: _Optional[bool] = ..., offsite: _Optional[_Union[_offsite_pb2.OffsiteTarget, _Mapping]] = ..., earlier_passwords: _Optional[_Iterable[str]] = ..., saved_apps: _Optional[_Iterable[_Union[_offsite_pb2.SavedApp, _Mapping]]] = ..., saved_copies: _Optional[_Iterable[_Union[_offsite_pb2.SavedCopy, _Mapping]]] = ..., suspended: _Optional[_Union[_offsite_pb2.OffsiteTarget, _Mapping]] = ..., restored_from_ms: _Optional[int] = ...) -> None: ...

class SetDefaultProtection(_message.Message):
    __slots__ = ("copies",)
    COPIES_FIELD_NUMBER: _ClassVar[int]
    copies: bool
    def __init__(self, copies: _Optional[bool] = ...) -> None: ...
