# mypy: ignore-errors
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Release(_message.Message):
    __slots__ = ("metadata", "revision", "version", "serial", "downgrade", "keys", "files", "uploaded_at_ms", "current_index", "build")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SERIAL_FIELD_NUMBER: _ClassVar[int]
    DOWNGRADE_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    UPLOADED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    CURRENT_INDEX_FIELD_NUMBER: _ClassVar[int]
    BUILD_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    revision: int
    version: str
    serial: int
    downgrade: bool
    keys: _containers.RepeatedScalarFieldContainer[str]
    files: _containers.RepeatedCompositeFieldContainer[ReleaseFile]
    uploaded_at_ms: int
    current_index: int
    build: str
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., revision: _Optional[int] = ..., version: _Optional[str] = ..., serial: _Optional[int] = ..., downgrade: _Optional[bool] = ..., keys: _Optional[_Iterable[str]] = ..., files: _Optional[_Iterable[_Union[ReleaseFile, _Mapping]]] = ..., uploaded_at_ms: _Optional[int] = ..., current_index: _Optional[int] = ..., build: _Optional[str] = ...) -> None: ...

class ReleaseFile(_message.Message):
    __slots__ = ("name", "size_bytes", "sha256")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    SHA256_FIELD_NUMBER: _ClassVar[int]
    name: str
    size_bytes: int
    sha256: str
    def __init__(self, name: _Optional[str] = ..., size_bytes: _Optional[int] = ..., sha256: _Optional[str] = ...) -> None: ...

class ListReleasesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListReleasesResponse(_message.Message):
    __slots__ = ("releases", "current", "lost")
    RELEASES_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    releases: _containers.RepeatedCompositeFieldContainer[Release]
    current: str
    lost: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, releases: _Optional[_Iterable[_Union[Release, _Mapping]]] = ..., current: _Optional[str] = ..., lost: _Optional[_Iterable[str]] = ...) -> None: ...

class UploadReleaseRequest(_message.Message):
    __slots__ = ("start", "data")
    START_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    start: ReleaseUpload
    data: bytes
    def __init__(self, start: _Optional[_Union[ReleaseUpload, _Mapping]] = ..., data: _Optional[bytes] = ...) -> None: ...

class ReleaseUpload(_message.Message):
    __slots__ = ("root", "targets", "current")
    ROOT_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    root: bytes
    targets: bytes
    current: bool
    def __init__(self, root: _Optional[bytes] = ..., targets: _Optional[bytes] = ..., current: _Optional[bool] = ...) -> None: ...

class UploadReleaseResponse(_message.Message):
    __slots__ = ("missing", "release")
    MISSING_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    missing: _containers.RepeatedCompositeFieldContainer[MissingReleaseFile]
    release: Release
    def __init__(self, missing: _Optional[_Iterable[_Union[MissingReleaseFile, _Mapping]]] = ..., release: _Optional[_Union[Release, _Mapping]] = ...) -> None: ...

class MissingReleaseFile(_message.Message):
    __slots__ = ("name", "offset")
    NAME_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    name: str
    offset: int
    def __init__(self, name: _Optional[str] = ..., offset: _Optional[int] = ...) -> None: ...

class DownloadReleaseRequest(_message.Message):
    __slots__ = ("release", "file", "offset")
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    FILE_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    release: str
    file: str
    offset: int
    def __init__(self, release: _Optional[str] = ..., file: _Optional[str] = ..., offset: _Optional[int] = ...) -> None: ...

class DownloadReleaseResponse(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    def __init__(self, data: _Optional[bytes] = ...) -> None: ...

class CopyReleaseRequest(_message.Message):
    __slots__ = ("release", "file", "offset")
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    FILE_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    release: str
    file: str
    offset: int
    def __init__(self, release: _Optional[str] = ..., file: _Optional[str] = ..., offset: _Optional[int] = ...) -> None: ...

class CopyReleaseResponse(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    def __init__(self, data: _Optional[bytes] = ...) -> None: ...

class PutRelease(_message.Message):
    __slots__ = ("release", "current", "drop")
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    DROP_FIELD_NUMBER: _ClassVar[int]
    release: Release
    current: bool
    drop: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, release: _Optional[_Union[Release, _Mapping]] = ..., current: _Optional[bool] = ..., drop: _Optional[_Iterable[str]] = ...) -> None: ...
