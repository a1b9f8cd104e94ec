# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class WorkflowSource(_message.Message):
    __slots__ = ("stale_settings", "images", "copies_files")
    STALE_SETTINGS_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    COPIES_FILES_FIELD_NUMBER: _ClassVar[int]
    stale_settings: _containers.RepeatedScalarFieldContainer[str]
    images: _containers.RepeatedCompositeFieldContainer[WorkflowImage]
    copies_files: bool
    def __init__(self, stale_settings: _Optional[_Iterable[str]] = ..., images: _Optional[_Iterable[_Union[WorkflowImage, _Mapping]]] = ..., copies_files: _Optional[bool] = ...) -> None: ...

class WorkflowImage(_message.Message):
    __slots__ = ("reference", "nodes", "lost_nodes", "at_risk")
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    LOST_NODES_FIELD_NUMBER: _ClassVar[int]
    AT_RISK_FIELD_NUMBER: _ClassVar[int]
    reference: str
    nodes: _containers.RepeatedScalarFieldContainer[str]
    lost_nodes: _containers.RepeatedScalarFieldContainer[str]
    at_risk: bool
    def __init__(self, reference: _Optional[str] = ..., nodes: _Optional[_Iterable[str]] = ..., lost_nodes: _Optional[_Iterable[str]] = ..., at_risk: _Optional[bool] = ...) -> None: ...
