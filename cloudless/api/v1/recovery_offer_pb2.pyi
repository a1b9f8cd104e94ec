# mypy: ignore-errors
from cloudless.api.v1 import recovery_copy_pb2 as _recovery_copy_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class RecoveryOffer(_message.Message):
    __slots__ = ("node_id", "names", "card", "revision", "coordinator")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    CARD_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    names: _containers.RepeatedScalarFieldContainer[str]
    card: _recovery_copy_pb2.RecoveryCard
    revision: int
    coordinator: str
    def __init__(self, node_id: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ..., card: _Optional[_Union[_recovery_copy_pb2.RecoveryCard, _Mapping]] = ..., revision: _Optional[int] = ..., coordinator: _Optional[str] = ...) -> None: ...

class RecoveryWanted(_message.Message):
    __slots__ = ("names",)
    NAMES_FIELD_NUMBER: _ClassVar[int]
    names: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, names: _Optional[_Iterable[str]] = ...) -> None: ...
