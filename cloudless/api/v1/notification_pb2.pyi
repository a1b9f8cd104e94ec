# mypy: ignore-errors
from cloudless.api.v1 import master_key_pb2 as _master_key_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class NotificationChannelSpec(_message.Message):
    __slots__ = ("severity", "namespaces", "fabric", "workflow_namespaces", "heartbeat_interval_ms")
    SEVERITY_FIELD_NUMBER: _ClassVar[int]
    NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    FABRIC_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    severity: str
    namespaces: _containers.RepeatedScalarFieldContainer[str]
    fabric: bool
    workflow_namespaces: _containers.RepeatedScalarFieldContainer[str]
    heartbeat_interval_ms: int
    def __init__(self, severity: _Optional[str] = ..., namespaces: _Optional[_Iterable[str]] = ..., fabric: _Optional[bool] = ..., workflow_namespaces: _Optional[_Iterable[str]] = ..., heartbeat_interval_ms: _Optional[int] = ...) -> None: ...

class NotificationChannel(_message.Message):
    __slots__ = ("metadata", "spec", "service", "address", "heartbeat_failure", "revision", "created_at_ms", "updated_at_ms")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FAILURE_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: NotificationChannelSpec
    service: str
    address: str
    heartbeat_failure: str
    revision: int
    created_at_ms: int
    updated_at_ms: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[NotificationChannelSpec, _Mapping]] = ..., service: _Optional[str] = ..., address: _Optional[str] = ..., heartbeat_failure: _Optional[str] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ...) -> None: ...

class PutNotificationChannelRequest(_message.Message):
    __slots__ = ("name", "url", "spec", "expected_revision")
    NAME_FIELD_NUMBER: _ClassVar[int]
    URL_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    name: str
    url: str
    spec: NotificationChannelSpec
    expected_revision: int
    def __init__(self, name: _Optional[str] = ..., url: _Optional[str] = ..., spec: _Optional[_Union[NotificationChannelSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ...) -> None: ...

class PutNotificationChannelResponse(_message.Message):
    __slots__ = ("channel", "changed", "signing_secret")
    CHANNEL_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    SIGNING_SECRET_FIELD_NUMBER: _ClassVar[int]
    channel: NotificationChannel
    changed: str
    signing_secret: str
    def __init__(self, channel: _Optional[_Union[NotificationChannel, _Mapping]] = ..., changed: _Optional[str] = ..., signing_secret: _Optional[str] = ...) -> None: ...

class ListNotificationChannelsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListNotificationChannelsResponse(_message.Message):
    __slots__ = ("channels",)
    CHANNELS_FIELD_NUMBER: _ClassVar[int]
    channels: _containers.RepeatedCompositeFieldContainer[NotificationChannel]
    def __init__(self, channels: _Optional[_Iterable[_Union[NotificationChannel, _Mapping]]] = ...) -> None: ...

class DeleteNotificationChannelRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class DeleteNotificationChannelResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class TestNotificationChannelRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class TestNotificationChannelResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class PutNotificationChannel(_message.Message):
    __slots__ = ("channel", "target", "based_on")
    CHANNEL_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    BASED_ON_FIELD_NUMBER: _ClassVar[int]
    channel: NotificationChannel
    target: _master_key_pb2.SealedKey
    based_on: int
    def __init__(self, channel: _Optional[_Union[NotificationChannel, _Mapping]] = ..., target: _Optional[_Union[_master_key_pb2.SealedKey, _Mapping]] = ..., based_on: _Optional[int] = ...) -> None: ...

class DeleteNotificationChannel(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class ReportChannelHeartbeat(_message.Message):
    __slots__ = ("name", "failure")
    NAME_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    name: str
    failure: str
    def __init__(self, name: _Optional[str] = ..., failure: _Optional[str] = ...) -> None: ...
