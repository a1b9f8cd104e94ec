# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ChangeFinding(_message.Message):
    __slots__ = ("reason", "level", "kind", "namespace", "name", "message", "remedy", "breaks_property")
    REASON_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    BREAKS_PROPERTY_FIELD_NUMBER: _ClassVar[int]
    reason: str
    level: str
    kind: str
    namespace: str
    name: str
    message: str
    remedy: str
    breaks_property: bool
    def __init__(self, reason: _Optional[str] = ..., level: _Optional[str] = ..., kind: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ..., message: _Optional[str] = ..., remedy: _Optional[str] = ..., breaks_property: _Optional[bool] = ...) -> None: ...

class ChangePlan(_message.Message):
    __slots__ = ("findings",)
    FINDINGS_FIELD_NUMBER: _ClassVar[int]
    findings: _containers.RepeatedCompositeFieldContainer[ChangeFinding]
    def __init__(self, findings: _Optional[_Iterable[_Union[ChangeFinding, _Mapping]]] = ...) -> None: ...
