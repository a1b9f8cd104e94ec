# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SleepPhase(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SLEEP_PHASE_UNSPECIFIED: _ClassVar[SleepPhase]
    SLEEP_PHASE_AWAKE: _ClassVar[SleepPhase]
    SLEEP_PHASE_CLOSING: _ClassVar[SleepPhase]
    SLEEP_PHASE_ASLEEP: _ClassVar[SleepPhase]
    SLEEP_PHASE_WAKING: _ClassVar[SleepPhase]
SLEEP_PHASE_UNSPECIFIED: SleepPhase
SLEEP_PHASE_AWAKE: SleepPhase
SLEEP_PHASE_CLOSING: SleepPhase
SLEEP_PHASE_ASLEEP: SleepPhase
SLEEP_PHASE_WAKING: SleepPhase

class WorkloadSleep(_message.Message):
    __slots__ = ("phase", "epoch", "members", "generation", "nodes", "obstacle")
    PHASE_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    phase: SleepPhase
    epoch: int
    members: _containers.RepeatedScalarFieldContainer[str]
    generation: int
    nodes: _containers.RepeatedScalarFieldContainer[str]
    obstacle: str
    def __init__(self, phase: _Optional[_Union[SleepPhase, str]] = ..., epoch: _Optional[int] = ..., members: _Optional[_Iterable[str]] = ..., generation: _Optional[int] = ..., nodes: _Optional[_Iterable[str]] = ..., obstacle: _Optional[str] = ...) -> None: ...

class ChangeSleep(_message.Message):
    __slots__ = ("namespace", "names", "phase", "decided_at_index", "cause", "obstacle")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    DECIDED_AT_INDEX_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    names: _containers.RepeatedScalarFieldContainer[str]
    phase: SleepPhase
    decided_at_index: int
    cause: str
    obstacle: str
    def __init__(self, namespace: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ..., phase: _Optional[_Union[SleepPhase, str]] = ..., decided_at_index: _Optional[int] = ..., cause: _Optional[str] = ..., obstacle: _Optional[str] = ...) -> None: ...

class ServiceSleep(_message.Message):
    __slots__ = ("phase", "epoch", "members", "nodes", "images")
    PHASE_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    phase: SleepPhase
    epoch: int
    members: _containers.RepeatedScalarFieldContainer[str]
    nodes: _containers.RepeatedScalarFieldContainer[str]
    images: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, phase: _Optional[_Union[SleepPhase, str]] = ..., epoch: _Optional[int] = ..., members: _Optional[_Iterable[str]] = ..., nodes: _Optional[_Iterable[str]] = ..., images: _Optional[_Iterable[str]] = ...) -> None: ...

class WakeRequest(_message.Message):
    __slots__ = ("namespace", "service")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    service: str
    def __init__(self, namespace: _Optional[str] = ..., service: _Optional[str] = ...) -> None: ...

class IdleOpen(_message.Message):
    __slots__ = ("namespace", "services", "epoch", "replica_ids", "own_addresses")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    REPLICA_IDS_FIELD_NUMBER: _ClassVar[int]
    OWN_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    services: _containers.RepeatedScalarFieldContainer[str]
    epoch: int
    replica_ids: _containers.RepeatedScalarFieldContainer[str]
    own_addresses: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., services: _Optional[_Iterable[str]] = ..., epoch: _Optional[int] = ..., replica_ids: _Optional[_Iterable[str]] = ..., own_addresses: _Optional[_Iterable[str]] = ...) -> None: ...

class TrafficOpen(_message.Message):
    __slots__ = ("namespace", "services", "replica_ids")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    REPLICA_IDS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    services: _containers.RepeatedScalarFieldContainer[str]
    replica_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., services: _Optional[_Iterable[str]] = ..., replica_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class RecentClient(_message.Message):
    __slots__ = ("address", "age_ms", "path", "user_agent", "port")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    USER_AGENT_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    address: str
    age_ms: int
    path: str
    user_agent: str
    port: int
    def __init__(self, address: _Optional[str] = ..., age_ms: _Optional[int] = ..., path: _Optional[str] = ..., user_agent: _Optional[str] = ..., port: _Optional[int] = ...) -> None: ...

class GetTrafficRequest(_message.Message):
    __slots__ = ("namespace", "workloads")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKLOADS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workloads: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., workloads: _Optional[_Iterable[str]] = ...) -> None: ...

class GetTrafficResponse(_message.Message):
    __slots__ = ("sleep_after_ms", "clients")
    SLEEP_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    CLIENTS_FIELD_NUMBER: _ClassVar[int]
    sleep_after_ms: int
    clients: _containers.RepeatedCompositeFieldContainer[RecentClient]
    def __init__(self, sleep_after_ms: _Optional[int] = ..., clients: _Optional[_Iterable[_Union[RecentClient, _Mapping]]] = ...) -> None: ...
