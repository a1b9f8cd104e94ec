# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class IngressRouter(_message.Message):
    __slots__ = ("entry_points", "tls")
    ENTRY_POINTS_FIELD_NUMBER: _ClassVar[int]
    TLS_FIELD_NUMBER: _ClassVar[int]
    entry_points: _containers.RepeatedScalarFieldContainer[str]
    tls: bool
    def __init__(self, entry_points: _Optional[_Iterable[str]] = ..., tls: _Optional[bool] = ...) -> None: ...

class LabelledService(_message.Message):
    __slots__ = ("name", "labels", "incomplete")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    name: str
    labels: _containers.ScalarMap[str, str]
    incomplete: bool
    def __init__(self, name: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., incomplete: _Optional[bool] = ...) -> None: ...

class IngressProxy(_message.Message):
    __slots__ = ("program", "config", "required", "routers", "services", "networks")
    PROGRAM_FIELD_NUMBER: _ClassVar[int]
    CONFIG_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    ROUTERS_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    program: str
    config: str
    required: bool
    routers: _containers.RepeatedCompositeFieldContainer[IngressRouter]
    services: _containers.RepeatedCompositeFieldContainer[LabelledService]
    networks: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, program: _Optional[str] = ..., config: _Optional[str] = ..., required: _Optional[bool] = ..., routers: _Optional[_Iterable[_Union[IngressRouter, _Mapping]]] = ..., services: _Optional[_Iterable[_Union[LabelledService, _Mapping]]] = ..., networks: _Optional[_Iterable[str]] = ...) -> None: ...
