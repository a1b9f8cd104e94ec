# mypy: ignore-errors
from cloudless.api.v1 import session_pb2 as _session_pb2
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class CompareVolumeFilesRequest(_message.Message):
    __slots__ = ("namespace", "name", "files")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    files: _session_pb2.FileComparison
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., files: _Optional[_Union[_session_pb2.FileComparison, _Mapping]] = ...) -> None: ...

class CompareVolumeFilesResponse(_message.Message):
    __slots__ = ("compared",)
    COMPARED_FIELD_NUMBER: _ClassVar[int]
    compared: _session_pb2.ComparedFiles
    def __init__(self, compared: _Optional[_Union[_session_pb2.ComparedFiles, _Mapping]] = ...) -> None: ...
