# mypy: ignore-errors
from cloudless.api.v1 import master_key_pb2 as _master_key_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from cloudless.api.v1 import volume_pb2 as _volume_pb2
from cloudless.api.v1 import volumesnapshot_pb2 as _volumesnapshot_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ExternalSnapshot(_message.Message):
    __slots__ = ("destination", "repository", "id", "root", "volume", "taken_at_ms", "size_bytes", "files", "volume_size_bytes", "include_deleted")
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    TAKEN_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    VOLUME_SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_DELETED_FIELD_NUMBER: _ClassVar[int]
    destination: _volume_pb2.SnapshotDestination
    repository: str
    id: int
    root: str
    volume: str
    taken_at_ms: int
    size_bytes: int
    files: int
    volume_size_bytes: int
    include_deleted: bool
    def __init__(self, destination: _Optional[_Union[_volume_pb2.SnapshotDestination, _Mapping]] = ..., repository: _Optional[str] = ..., id: _Optional[int] = ..., root: _Optional[str] = ..., volume: _Optional[str] = ..., taken_at_ms: _Optional[int] = ..., size_bytes: _Optional[int] = ..., files: _Optional[int] = ..., volume_size_bytes: _Optional[int] = ..., include_deleted: _Optional[bool] = ...) -> None: ...

class ImportVolumeSnapshotRequest(_message.Message):
    __slots__ = ("metadata", "snapshot", "credentials")
    class CredentialsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    snapshot: ExternalSnapshot
    credentials: _containers.ScalarMap[str, bytes]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., snapshot: _Optional[_Union[ExternalSnapshot, _Mapping]] = ..., credentials: _Optional[_Mapping[str, bytes]] = ...) -> None: ...

class ImportVolumeSnapshotResponse(_message.Message):
    __slots__ = ("volumesnapshot", "has_credentials")
    VOLUMESNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    HAS_CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    volumesnapshot: _volumesnapshot_pb2.VolumeSnapshot
    has_credentials: bool
    def __init__(self, volumesnapshot: _Optional[_Union[_volumesnapshot_pb2.VolumeSnapshot, _Mapping]] = ..., has_credentials: _Optional[bool] = ...) -> None: ...

class ImportVolumeSnapshot(_message.Message):
    __slots__ = ("metadata", "snapshot", "credentials")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    snapshot: ExternalSnapshot
    credentials: _master_key_pb2.SealedKey
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., snapshot: _Optional[_Union[ExternalSnapshot, _Mapping]] = ..., credentials: _Optional[_Union[_master_key_pb2.SealedKey, _Mapping]] = ...) -> None: ...
