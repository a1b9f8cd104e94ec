from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ConnectStorageRequest(_message.Message):
    __slots__ = ("disk_id", "addresses", "s3_endpoints", "capacity_bytes", "used_bytes", "refusing")
    DISK_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    S3_ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    CAPACITY_BYTES_FIELD_NUMBER: _ClassVar[int]
    USED_BYTES_FIELD_NUMBER: _ClassVar[int]
    REFUSING_FIELD_NUMBER: _ClassVar[int]
    disk_id: str
    addresses: _containers.RepeatedScalarFieldContainer[str]
    s3_endpoints: _containers.RepeatedScalarFieldContainer[str]
    capacity_bytes: int
    used_bytes: int
    refusing: str
    def __init__(self, disk_id: _Optional[str] = ..., addresses: _Optional[_Iterable[str]] = ..., s3_endpoints: _Optional[_Iterable[str]] = ..., capacity_bytes: _Optional[int] = ..., used_bytes: _Optional[int] = ..., refusing: _Optional[str] = ...) -> None: ...

class ConnectStorageResponse(_message.Message):
    __slots__ = ("map",)
    MAP_FIELD_NUMBER: _ClassVar[int]
    map: StorageMap
    def __init__(self, map: _Optional[_Union[StorageMap, _Mapping]] = ...) -> None: ...

class StorageMap(_message.Message):
    __slots__ = ("holders", "clients", "ticket", "inline_max_bytes", "wall_clock_ms")
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    CLIENTS_FIELD_NUMBER: _ClassVar[int]
    TICKET_FIELD_NUMBER: _ClassVar[int]
    INLINE_MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    WALL_CLOCK_MS_FIELD_NUMBER: _ClassVar[int]
    holders: _containers.RepeatedCompositeFieldContainer[StorageHolder]
    clients: _containers.RepeatedCompositeFieldContainer[StorageClient]
    ticket: int
    inline_max_bytes: int
    wall_clock_ms: int
    def __init__(self, holders: _Optional[_Iterable[_Union[StorageHolder, _Mapping]]] = ..., clients: _Optional[_Iterable[_Union[StorageClient, _Mapping]]] = ..., ticket: _Optional[int] = ..., inline_max_bytes: _Optional[int] = ..., wall_clock_ms: _Optional[int] = ...) -> None: ...

class StorageHolder(_message.Message):
    __slots__ = ("node_id", "zone", "machine", "addresses", "online", "gone", "draining", "refusing", "stable", "metered", "capacity_bytes", "used_bytes")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    MACHINE_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    ONLINE_FIELD_NUMBER: _ClassVar[int]
    GONE_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    REFUSING_FIELD_NUMBER: _ClassVar[int]
    STABLE_FIELD_NUMBER: _ClassVar[int]
    METERED_FIELD_NUMBER: _ClassVar[int]
    CAPACITY_BYTES_FIELD_NUMBER: _ClassVar[int]
    USED_BYTES_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    zone: str
    machine: str
    addresses: _containers.RepeatedScalarFieldContainer[str]
    online: bool
    gone: bool
    draining: bool
    refusing: str
    stable: bool
    metered: bool
    capacity_bytes: int
    used_bytes: int
    def __init__(self, node_id: _Optional[str] = ..., zone: _Optional[str] = ..., machine: _Optional[str] = ..., addresses: _Optional[_Iterable[str]] = ..., online: bool = ..., gone: bool = ..., draining: bool = ..., refusing: _Optional[str] = ..., stable: bool = ..., metered: bool = ..., capacity_bytes: _Optional[int] = ..., used_bytes: _Optional[int] = ...) -> None: ...

class StorageClient(_message.Message):
    __slots__ = ("node_id", "public_key_sha256")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_SHA256_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    public_key_sha256: str
    def __init__(self, node_id: _Optional[str] = ..., public_key_sha256: _Optional[str] = ...) -> None: ...
