# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GetBackupStatusRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ...) -> None: ...

class GetBackupStatusResponse(_message.Message):
    __slots__ = ("data", "omitted_data", "machines", "omitted_machines", "all_machines")
    DATA_FIELD_NUMBER: _ClassVar[int]
    OMITTED_DATA_FIELD_NUMBER: _ClassVar[int]
    MACHINES_FIELD_NUMBER: _ClassVar[int]
    OMITTED_MACHINES_FIELD_NUMBER: _ClassVar[int]
    ALL_MACHINES_FIELD_NUMBER: _ClassVar[int]
    data: _containers.RepeatedCompositeFieldContainer[ProtectedData]
    omitted_data: int
    machines: _containers.RepeatedCompositeFieldContainer[MachineLoss]
    omitted_machines: int
    all_machines: MachineLoss
    def __init__(self, data: _Optional[_Iterable[_Union[ProtectedData, _Mapping]]] = ..., omitted_data: _Optional[int] = ..., machines: _Optional[_Iterable[_Union[MachineLoss, _Mapping]]] = ..., omitted_machines: _Optional[int] = ..., all_machines: _Optional[_Union[MachineLoss, _Mapping]] = ...) -> None: ...

class ProtectedData(_message.Message):
    __slots__ = ("kind", "namespace", "name", "protection", "location", "size_bytes", "copies", "schedule", "checked_at_ms", "warning", "next_step", "checked_percent")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PROTECTION_FIELD_NUMBER: _ClassVar[int]
    LOCATION_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    COPIES_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    CHECKED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    NEXT_STEP_FIELD_NUMBER: _ClassVar[int]
    CHECKED_PERCENT_FIELD_NUMBER: _ClassVar[int]
    kind: str
    namespace: str
    name: str
    protection: str
    location: str
    size_bytes: int
    copies: _containers.RepeatedCompositeFieldContainer[DataCopy]
    schedule: str
    checked_at_ms: int
    warning: str
    next_step: str
    checked_percent: int
    def __init__(self, kind: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ..., protection: _Optional[str] = ..., location: _Optional[str] = ..., size_bytes: _Optional[int] = ..., copies: _Optional[_Iterable[_Union[DataCopy, _Mapping]]] = ..., schedule: _Optional[str] = ..., checked_at_ms: _Optional[int] = ..., warning: _Optional[str] = ..., next_step: _Optional[str] = ..., checked_percent: _Optional[int] = ...) -> None: ...

class DataCopy(_message.Message):
    __slots__ = ("kind", "place", "current_at_ms", "external", "unreachable_since_ms")
    KIND_FIELD_NUMBER: _ClassVar[int]
    PLACE_FIELD_NUMBER: _ClassVar[int]
    CURRENT_AT_MS_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_FIELD_NUMBER: _ClassVar[int]
    UNREACHABLE_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    kind: str
    place: str
    current_at_ms: int
    external: bool
    unreachable_since_ms: int
    def __init__(self, kind: _Optional[str] = ..., place: _Optional[str] = ..., current_at_ms: _Optional[int] = ..., external: _Optional[bool] = ..., unreachable_since_ms: _Optional[int] = ...) -> None: ...

class MachineLoss(_message.Message):
    __slots__ = ("name", "losses", "omitted_losses")
    NAME_FIELD_NUMBER: _ClassVar[int]
    LOSSES_FIELD_NUMBER: _ClassVar[int]
    OMITTED_LOSSES_FIELD_NUMBER: _ClassVar[int]
    name: str
    losses: _containers.RepeatedCompositeFieldContainer[DataLoss]
    omitted_losses: int
    def __init__(self, name: _Optional[str] = ..., losses: _Optional[_Iterable[_Union[DataLoss, _Mapping]]] = ..., omitted_losses: _Optional[int] = ...) -> None: ...

class DataLoss(_message.Message):
    __slots__ = ("kind", "namespace", "name", "since_ms", "description")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    kind: str
    namespace: str
    name: str
    since_ms: int
    description: str
    def __init__(self, kind: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ..., since_ms: _Optional[int] = ..., description: _Optional[str] = ...) -> None: ...
