# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ConnectStorageRequest(_message.Message):
    __slots__ = ("disk_id", "addresses", "s3_endpoints", "capacity_bytes", "used_bytes", "refusing", "machine", "unreached", "reached", "csr_der", "s3_names")
    DISK_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    S3_ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    CAPACITY_BYTES_FIELD_NUMBER: _ClassVar[int]
    USED_BYTES_FIELD_NUMBER: _ClassVar[int]
    REFUSING_FIELD_NUMBER: _ClassVar[int]
    MACHINE_FIELD_NUMBER: _ClassVar[int]
    UNREACHED_FIELD_NUMBER: _ClassVar[int]
    REACHED_FIELD_NUMBER: _ClassVar[int]
    CSR_DER_FIELD_NUMBER: _ClassVar[int]
    S3_NAMES_FIELD_NUMBER: _ClassVar[int]
    disk_id: str
    addresses: _containers.RepeatedScalarFieldContainer[str]
    s3_endpoints: _containers.RepeatedScalarFieldContainer[str]
    capacity_bytes: int
    used_bytes: int
    refusing: str
    machine: str
    unreached: _containers.RepeatedScalarFieldContainer[str]
    reached: _containers.RepeatedScalarFieldContainer[str]
    csr_der: bytes
    s3_names: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, disk_id: _Optional[str] = ..., addresses: _Optional[_Iterable[str]] = ..., s3_endpoints: _Optional[_Iterable[str]] = ..., capacity_bytes: _Optional[int] = ..., used_bytes: _Optional[int] = ..., refusing: _Optional[str] = ..., machine: _Optional[str] = ..., unreached: _Optional[_Iterable[str]] = ..., reached: _Optional[_Iterable[str]] = ..., csr_der: _Optional[bytes] = ..., s3_names: _Optional[_Iterable[str]] = ...) -> None: ...

class ConnectStorageResponse(_message.Message):
    __slots__ = ("map", "ticket", "wall_clock_ms", "inline_max_bytes", "probe", "s3_certificate_pem", "snapshots_due")
    MAP_FIELD_NUMBER: _ClassVar[int]
    TICKET_FIELD_NUMBER: _ClassVar[int]
    WALL_CLOCK_MS_FIELD_NUMBER: _ClassVar[int]
    INLINE_MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    PROBE_FIELD_NUMBER: _ClassVar[int]
    S3_CERTIFICATE_PEM_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOTS_DUE_FIELD_NUMBER: _ClassVar[int]
    map: StorageMap
    ticket: int
    wall_clock_ms: int
    inline_max_bytes: int
    probe: _containers.RepeatedScalarFieldContainer[str]
    s3_certificate_pem: str
    snapshots_due: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, map: _Optional[_Union[StorageMap, _Mapping]] = ..., ticket: _Optional[int] = ..., wall_clock_ms: _Optional[int] = ..., inline_max_bytes: _Optional[int] = ..., probe: _Optional[_Iterable[str]] = ..., s3_certificate_pem: _Optional[str] = ..., snapshots_due: _Optional[_Iterable[str]] = ...) -> None: ...

class StorageMap(_message.Message):
    __slots__ = ("holders", "clients", "full", "removed")
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    CLIENTS_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    holders: _containers.RepeatedCompositeFieldContainer[StorageHolder]
    clients: _containers.RepeatedCompositeFieldContainer[StorageClient]
    full: bool
    removed: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, holders: _Optional[_Iterable[_Union[StorageHolder, _Mapping]]] = ..., clients: _Optional[_Iterable[_Union[StorageClient, _Mapping]]] = ..., full: _Optional[bool] = ..., removed: _Optional[_Iterable[str]] = ...) -> None: ...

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
    def __init__(self, node_id: _Optional[str] = ..., zone: _Optional[str] = ..., machine: _Optional[str] = ..., addresses: _Optional[_Iterable[str]] = ..., online: _Optional[bool] = ..., gone: _Optional[bool] = ..., draining: _Optional[bool] = ..., refusing: _Optional[str] = ..., stable: _Optional[bool] = ..., metered: _Optional[bool] = ..., capacity_bytes: _Optional[int] = ..., used_bytes: _Optional[int] = ...) -> None: ...

class StorageClient(_message.Message):
    __slots__ = ("node_id", "public_key_sha256")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_SHA256_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    public_key_sha256: str
    def __init__(self, node_id: _Optional[str] = ..., public_key_sha256: _Optional[str] = ...) -> None: ...

class StorageNode(_message.Message):
    __slots__ = ("node_id", "disk_id", "machine", "addresses", "s3_endpoints", "capacity_bytes", "used_bytes", "refusing", "unreached", "reached", "coordinator_id", "unreachable", "gone", "offline_since_ms", "disk_index", "revision")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    DISK_ID_FIELD_NUMBER: _ClassVar[int]
    MACHINE_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    S3_ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    CAPACITY_BYTES_FIELD_NUMBER: _ClassVar[int]
    USED_BYTES_FIELD_NUMBER: _ClassVar[int]
    REFUSING_FIELD_NUMBER: _ClassVar[int]
    UNREACHED_FIELD_NUMBER: _ClassVar[int]
    REACHED_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    UNREACHABLE_FIELD_NUMBER: _ClassVar[int]
    GONE_FIELD_NUMBER: _ClassVar[int]
    OFFLINE_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    DISK_INDEX_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    disk_id: str
    machine: str
    addresses: _containers.RepeatedScalarFieldContainer[str]
    s3_endpoints: _containers.RepeatedScalarFieldContainer[str]
    capacity_bytes: int
    used_bytes: int
    refusing: str
    unreached: _containers.RepeatedScalarFieldContainer[str]
    reached: _containers.RepeatedScalarFieldContainer[str]
    coordinator_id: str
    unreachable: bool
    gone: bool
    offline_since_ms: int
    disk_index: int
    revision: int
    def __init__(self, node_id: _Optional[str] = ..., disk_id: _Optional[str] = ..., machine: _Optional[str] = ..., addresses: _Optional[_Iterable[str]] = ..., s3_endpoints: _Optional[_Iterable[str]] = ..., capacity_bytes: _Optional[int] = ..., used_bytes: _Optional[int] = ..., refusing: _Optional[str] = ..., unreached: _Optional[_Iterable[str]] = ..., reached: _Optional[_Iterable[str]] = ..., coordinator_id: _Optional[str] = ..., unreachable: _Optional[bool] = ..., gone: _Optional[bool] = ..., offline_since_ms: _Optional[int] = ..., disk_index: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...

class ReportStorageNode(_message.Message):
    __slots__ = ("node",)
    NODE_FIELD_NUMBER: _ClassVar[int]
    node: StorageNode
    def __init__(self, node: _Optional[_Union[StorageNode, _Mapping]] = ...) -> None: ...

class MarkStorageNode(_message.Message):
    __slots__ = ("node_id", "revision", "disconnected", "unreachable", "gone")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    DISCONNECTED_FIELD_NUMBER: _ClassVar[int]
    UNREACHABLE_FIELD_NUMBER: _ClassVar[int]
    GONE_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    revision: int
    disconnected: bool
    unreachable: bool
    gone: bool
    def __init__(self, node_id: _Optional[str] = ..., revision: _Optional[int] = ..., disconnected: _Optional[bool] = ..., unreachable: _Optional[bool] = ..., gone: _Optional[bool] = ...) -> None: ...

class RemoveStorageNode(_message.Message):
    __slots__ = ("node_id", "revision")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    revision: int
    def __init__(self, node_id: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...
