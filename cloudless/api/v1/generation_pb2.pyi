# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AcceptOlderNodeRequest(_message.Message):
    __slots__ = ("id", "dry_run")
    ID_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    id: str
    dry_run: bool
    def __init__(self, id: _Optional[str] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class AcceptOlderNodeResponse(_message.Message):
    __slots__ = ("volumes",)
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    volumes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, volumes: _Optional[_Iterable[str]] = ...) -> None: ...

class AcceptOlderVolumeRequest(_message.Message):
    __slots__ = ("namespace", "name", "dry_run")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    dry_run: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class AcceptOlderVolumeResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class NodeGeneration(_message.Message):
    __slots__ = ("node_id", "generation", "previous", "instance_id", "connected_index", "refused", "revision")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    CONNECTED_INDEX_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    generation: int
    previous: int
    instance_id: str
    connected_index: int
    refused: RefusedDevice
    revision: int
    def __init__(self, node_id: _Optional[str] = ..., generation: _Optional[int] = ..., previous: _Optional[int] = ..., instance_id: _Optional[str] = ..., connected_index: _Optional[int] = ..., refused: _Optional[_Union[RefusedDevice, _Mapping]] = ..., revision: _Optional[int] = ...) -> None: ...

class RefusedDevice(_message.Message):
    __slots__ = ("older", "generation", "address", "machine_id", "at_ms")
    OLDER_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    MACHINE_ID_FIELD_NUMBER: _ClassVar[int]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    older: bool
    generation: int
    address: str
    machine_id: str
    at_ms: int
    def __init__(self, older: _Optional[bool] = ..., generation: _Optional[int] = ..., address: _Optional[str] = ..., machine_id: _Optional[str] = ..., at_ms: _Optional[int] = ...) -> None: ...

class RecordGeneration(_message.Message):
    __slots__ = ("node_id", "generation", "instance_id", "refused")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    generation: int
    instance_id: str
    refused: RefusedDevice
    def __init__(self, node_id: _Optional[str] = ..., generation: _Optional[int] = ..., instance_id: _Optional[str] = ..., refused: _Optional[_Union[RefusedDevice, _Mapping]] = ...) -> None: ...

class AcceptOlderState(_message.Message):
    __slots__ = ("node_id", "namespace", "name")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    namespace: str
    name: str
    def __init__(self, node_id: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...
