# mypy: ignore-errors
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GetProtectionRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetProtectionResponse(_message.Message):
    __slots__ = ("copies",)
    COPIES_FIELD_NUMBER: _ClassVar[int]
    copies: bool
    def __init__(self, copies: bool = ...) -> None: ...

class PutDefaultProtectionRequest(_message.Message):
    __slots__ = ("copies",)
    COPIES_FIELD_NUMBER: _ClassVar[int]
    copies: bool
    def __init__(self, copies: bool = ...) -> None: ...

class PutDefaultProtectionResponse(_message.Message):
    __slots__ = ("changed",)
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    changed: str
    def __init__(self, changed: _Optional[str] = ...) -> None: ...

class FabricProtection(_message.Message):
    __slots__ = ("metadata", "revision", "copies")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    COPIES_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    revision: int
    copies: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., revision: _Optional[int] = ..., copies: bool = ...) -> None: ...

class SetDefaultProtection(_message.Message):
    __slots__ = ("copies",)
    COPIES_FIELD_NUMBER: _ClassVar[int]
    copies: bool
    def __init__(self, copies: bool = ...) -> None: ...
