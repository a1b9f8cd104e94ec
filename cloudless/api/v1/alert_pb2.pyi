# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Alert(_message.Message):
    __slots__ = ("id", "revision", "severity", "kind", "namespace", "name", "reason", "cause", "next_step", "app", "outage", "since_ms", "ended_at_ms", "sent")
    class SentEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SEVERITY_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    NEXT_STEP_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    OUTAGE_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    ENDED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SENT_FIELD_NUMBER: _ClassVar[int]
    id: str
    revision: int
    severity: str
    kind: str
    namespace: str
    name: str
    reason: str
    cause: str
    next_step: str
    app: str
    outage: str
    since_ms: int
    ended_at_ms: int
    sent: _containers.ScalarMap[str, str]
    def __init__(self, id: _Optional[str] = ..., revision: _Optional[int] = ..., severity: _Optional[str] = ..., kind: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ..., reason: _Optional[str] = ..., cause: _Optional[str] = ..., next_step: _Optional[str] = ..., app: _Optional[str] = ..., outage: _Optional[str] = ..., since_ms: _Optional[int] = ..., ended_at_ms: _Optional[int] = ..., sent: _Optional[_Mapping[str, str]] = ...) -> None: ...

class ChannelDelivery(_message.Message):
    __slots__ = ("channel", "revision", "delivered_at_ms", "failing_since_ms", "failure")
    CHANNEL_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    FAILING_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    channel: str
    revision: int
    delivered_at_ms: int
    failing_since_ms: int
    failure: str
    def __init__(self, channel: _Optional[str] = ..., revision: _Optional[int] = ..., delivered_at_ms: _Optional[int] = ..., failing_since_ms: _Optional[int] = ..., failure: _Optional[str] = ...) -> None: ...

class Silence(_message.Message):
    __slots__ = ("id", "revision", "namespace", "kind", "name", "reason", "comment", "created_by", "ends_at_ms")
    ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    COMMENT_FIELD_NUMBER: _ClassVar[int]
    CREATED_BY_FIELD_NUMBER: _ClassVar[int]
    ENDS_AT_MS_FIELD_NUMBER: _ClassVar[int]
    id: str
    revision: int
    namespace: str
    kind: str
    name: str
    reason: str
    comment: str
    created_by: str
    ends_at_ms: int
    def __init__(self, id: _Optional[str] = ..., revision: _Optional[int] = ..., namespace: _Optional[str] = ..., kind: _Optional[str] = ..., name: _Optional[str] = ..., reason: _Optional[str] = ..., comment: _Optional[str] = ..., created_by: _Optional[str] = ..., ends_at_ms: _Optional[int] = ...) -> None: ...

class GetAlertStatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetAlertStatusResponse(_message.Message):
    __slots__ = ("alerts", "deliveries", "silences")
    ALERTS_FIELD_NUMBER: _ClassVar[int]
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    SILENCES_FIELD_NUMBER: _ClassVar[int]
    alerts: _containers.RepeatedCompositeFieldContainer[Alert]
    deliveries: _containers.RepeatedCompositeFieldContainer[ChannelDelivery]
    silences: _containers.RepeatedCompositeFieldContainer[Silence]
    def __init__(self, alerts: _Optional[_Iterable[_Union[Alert, _Mapping]]] = ..., deliveries: _Optional[_Iterable[_Union[ChannelDelivery, _Mapping]]] = ..., silences: _Optional[_Iterable[_Union[Silence, _Mapping]]] = ...) -> None: ...

class CreateSilenceRequest(_message.Message):
    __slots__ = ("namespace", "kind", "name", "reason", "comment", "duration_ms")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    COMMENT_FIELD_NUMBER: _ClassVar[int]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    kind: str
    name: str
    reason: str
    comment: str
    duration_ms: int
    def __init__(self, namespace: _Optional[str] = ..., kind: _Optional[str] = ..., name: _Optional[str] = ..., reason: _Optional[str] = ..., comment: _Optional[str] = ..., duration_ms: _Optional[int] = ...) -> None: ...

class CreateSilenceResponse(_message.Message):
    __slots__ = ("silence",)
    SILENCE_FIELD_NUMBER: _ClassVar[int]
    silence: Silence
    def __init__(self, silence: _Optional[_Union[Silence, _Mapping]] = ...) -> None: ...

class DeleteSilenceRequest(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class DeleteSilenceResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class UpdateAlerts(_message.Message):
    __slots__ = ("put", "remove", "remove_deliveries")
    PUT_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    REMOVE_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    put: _containers.RepeatedCompositeFieldContainer[Alert]
    remove: _containers.RepeatedScalarFieldContainer[str]
    remove_deliveries: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, put: _Optional[_Iterable[_Union[Alert, _Mapping]]] = ..., remove: _Optional[_Iterable[str]] = ..., remove_deliveries: _Optional[_Iterable[str]] = ...) -> None: ...

class RecordDelivery(_message.Message):
    __slots__ = ("channel", "sent", "failure")
    class SentEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    CHANNEL_FIELD_NUMBER: _ClassVar[int]
    SENT_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    channel: str
    sent: _containers.ScalarMap[str, str]
    failure: str
    def __init__(self, channel: _Optional[str] = ..., sent: _Optional[_Mapping[str, str]] = ..., failure: _Optional[str] = ...) -> None: ...

class PutSilence(_message.Message):
    __slots__ = ("silence",)
    SILENCE_FIELD_NUMBER: _ClassVar[int]
    silence: Silence
    def __init__(self, silence: _Optional[_Union[Silence, _Mapping]] = ...) -> None: ...

class RemoveSilence(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...
