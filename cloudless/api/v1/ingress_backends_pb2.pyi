# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class IngressBackendChecks(_message.Message):
    __slots__ = ("answered", "failures")
    ANSWERED_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    answered: _containers.RepeatedScalarFieldContainer[str]
    failures: _containers.RepeatedCompositeFieldContainer[IngressBackendFailure]
    def __init__(self, answered: _Optional[_Iterable[str]] = ..., failures: _Optional[_Iterable[_Union[IngressBackendFailure, _Mapping]]] = ...) -> None: ...

class IngressBackendFailure(_message.Message):
    __slots__ = ("backend", "endpoint", "replica_id", "port", "cause", "detail", "endpoint_failing_s", "backend_failing_s", "listeners")
    BACKEND_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    DETAIL_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FAILING_S_FIELD_NUMBER: _ClassVar[int]
    BACKEND_FAILING_S_FIELD_NUMBER: _ClassVar[int]
    LISTENERS_FIELD_NUMBER: _ClassVar[int]
    backend: str
    endpoint: str
    replica_id: str
    port: int
    cause: str
    detail: str
    endpoint_failing_s: int
    backend_failing_s: int
    listeners: ReplicaListeners
    def __init__(self, backend: _Optional[str] = ..., endpoint: _Optional[str] = ..., replica_id: _Optional[str] = ..., port: _Optional[int] = ..., cause: _Optional[str] = ..., detail: _Optional[str] = ..., endpoint_failing_s: _Optional[int] = ..., backend_failing_s: _Optional[int] = ..., listeners: _Optional[_Union[ReplicaListeners, _Mapping]] = ...) -> None: ...

class ReplicaListeners(_message.Message):
    __slots__ = ("ports", "loopback_ports", "accepted_connections")
    PORTS_FIELD_NUMBER: _ClassVar[int]
    LOOPBACK_PORTS_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    ports: _containers.RepeatedScalarFieldContainer[int]
    loopback_ports: _containers.RepeatedScalarFieldContainer[int]
    accepted_connections: int
    def __init__(self, ports: _Optional[_Iterable[int]] = ..., loopback_ports: _Optional[_Iterable[int]] = ..., accepted_connections: _Optional[int] = ...) -> None: ...

class ListenersOpen(_message.Message):
    __slots__ = ("replica_id", "count_connections")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    COUNT_CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    count_connections: bool
    def __init__(self, replica_id: _Optional[str] = ..., count_connections: _Optional[bool] = ...) -> None: ...

class IngressClosedPort(_message.Message):
    __slots__ = ("scheme", "port", "reason", "cause", "remedy")
    SCHEME_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    scheme: str
    port: int
    reason: str
    cause: str
    remedy: str
    def __init__(self, scheme: _Optional[str] = ..., port: _Optional[int] = ..., reason: _Optional[str] = ..., cause: _Optional[str] = ..., remedy: _Optional[str] = ...) -> None: ...
