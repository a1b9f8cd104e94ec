# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GetUsageHistoryRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces", "kind", "names", "app", "workload", "since_ms", "end_ms", "points")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    END_MS_FIELD_NUMBER: _ClassVar[int]
    POINTS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    kind: str
    names: _containers.RepeatedScalarFieldContainer[str]
    app: str
    workload: str
    since_ms: int
    end_ms: int
    points: int
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ..., kind: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ..., app: _Optional[str] = ..., workload: _Optional[str] = ..., since_ms: _Optional[int] = ..., end_ms: _Optional[int] = ..., points: _Optional[int] = ...) -> None: ...

class GetUsageHistoryResponse(_message.Message):
    __slots__ = ("history",)
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    history: UsageHistory
    def __init__(self, history: _Optional[_Union[UsageHistory, _Mapping]] = ...) -> None: ...

class GetNodeUsageHistoryRequest(_message.Message):
    __slots__ = ("names", "since_ms", "end_ms", "points")
    NAMES_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    END_MS_FIELD_NUMBER: _ClassVar[int]
    POINTS_FIELD_NUMBER: _ClassVar[int]
    names: _containers.RepeatedScalarFieldContainer[str]
    since_ms: int
    end_ms: int
    points: int
    def __init__(self, names: _Optional[_Iterable[str]] = ..., since_ms: _Optional[int] = ..., end_ms: _Optional[int] = ..., points: _Optional[int] = ...) -> None: ...

class GetNodeUsageHistoryResponse(_message.Message):
    __slots__ = ("history",)
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    history: UsageHistory
    def __init__(self, history: _Optional[_Union[UsageHistory, _Mapping]] = ...) -> None: ...

class UsageHistory(_message.Message):
    __slots__ = ("start_ms", "end_ms", "step_ms", "series", "omitted")
    START_MS_FIELD_NUMBER: _ClassVar[int]
    END_MS_FIELD_NUMBER: _ClassVar[int]
    STEP_MS_FIELD_NUMBER: _ClassVar[int]
    SERIES_FIELD_NUMBER: _ClassVar[int]
    OMITTED_FIELD_NUMBER: _ClassVar[int]
    start_ms: int
    end_ms: int
    step_ms: int
    series: _containers.RepeatedCompositeFieldContainer[UsageSeries]
    omitted: int
    def __init__(self, start_ms: _Optional[int] = ..., end_ms: _Optional[int] = ..., step_ms: _Optional[int] = ..., series: _Optional[_Iterable[_Union[UsageSeries, _Mapping]]] = ..., omitted: _Optional[int] = ...) -> None: ...

class UsageSeries(_message.Message):
    __slots__ = ("kind", "namespace", "name", "app", "workload", "node_id", "points")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    POINTS_FIELD_NUMBER: _ClassVar[int]
    kind: str
    namespace: str
    name: str
    app: str
    workload: str
    node_id: str
    points: _containers.RepeatedCompositeFieldContainer[UsagePoint]
    def __init__(self, kind: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ..., app: _Optional[str] = ..., workload: _Optional[str] = ..., node_id: _Optional[str] = ..., points: _Optional[_Iterable[_Union[UsagePoint, _Mapping]]] = ...) -> None: ...

class UsagePoint(_message.Message):
    __slots__ = ("time_ms", "minutes", "cpu_millis", "cpu_peak_millis", "memory_bytes", "memory_peak_bytes", "disk_bytes", "received_bytes_per_s", "sent_bytes_per_s", "requests_per_s", "errors_per_s")
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    MINUTES_FIELD_NUMBER: _ClassVar[int]
    CPU_MILLIS_FIELD_NUMBER: _ClassVar[int]
    CPU_PEAK_MILLIS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    MEMORY_PEAK_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_BYTES_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_PER_S_FIELD_NUMBER: _ClassVar[int]
    SENT_BYTES_PER_S_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_PER_S_FIELD_NUMBER: _ClassVar[int]
    ERRORS_PER_S_FIELD_NUMBER: _ClassVar[int]
    time_ms: int
    minutes: int
    cpu_millis: float
    cpu_peak_millis: float
    memory_bytes: float
    memory_peak_bytes: float
    disk_bytes: float
    received_bytes_per_s: float
    sent_bytes_per_s: float
    requests_per_s: float
    errors_per_s: float
    def __init__(self, time_ms: _Optional[int] = ..., minutes: _Optional[int] = ..., cpu_millis: _Optional[float] = ..., cpu_peak_millis: _Optional[float] = ..., memory_bytes: _Optional[float] = ..., memory_peak_bytes: _Optional[float] = ..., disk_bytes: _Optional[float] = ..., received_bytes_per_s: _Optional[float] = ..., sent_bytes_per_s: _Optional[float] = ..., requests_per_s: _Optional[float] = ..., errors_per_s: _Optional[float] = ...) -> None: ...

class CopyUsageHistoryRequest(_message.Message):
    __slots__ = ("start_ms",)
    START_MS_FIELD_NUMBER: _ClassVar[int]
    start_ms: int
    def __init__(self, start_ms: _Optional[int] = ...) -> None: ...

class CopyUsageHistoryResponse(_message.Message):
    __slots__ = ("step_minutes", "minute", "rows")
    STEP_MINUTES_FIELD_NUMBER: _ClassVar[int]
    MINUTE_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    step_minutes: int
    minute: int
    rows: _containers.RepeatedCompositeFieldContainer[UsageRow]
    def __init__(self, step_minutes: _Optional[int] = ..., minute: _Optional[int] = ..., rows: _Optional[_Iterable[_Union[UsageRow, _Mapping]]] = ...) -> None: ...

class UsageRow(_message.Message):
    __slots__ = ("series", "values")
    SERIES_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    series: _containers.RepeatedScalarFieldContainer[str]
    values: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, series: _Optional[_Iterable[str]] = ..., values: _Optional[_Iterable[int]] = ...) -> None: ...

class UsageSamplesOpen(_message.Message):
    __slots__ = ("within_ms", "now_ms")
    WITHIN_MS_FIELD_NUMBER: _ClassVar[int]
    NOW_MS_FIELD_NUMBER: _ClassVar[int]
    within_ms: int
    now_ms: int
    def __init__(self, within_ms: _Optional[int] = ..., now_ms: _Optional[int] = ...) -> None: ...

class UsageSample(_message.Message):
    __slots__ = ("age_ms", "node", "replicas", "requests")
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    age_ms: int
    node: MeasuredUsage
    replicas: _containers.RepeatedCompositeFieldContainer[MeasuredUsage]
    requests: _containers.RepeatedCompositeFieldContainer[RoutedRequests]
    def __init__(self, age_ms: _Optional[int] = ..., node: _Optional[_Union[MeasuredUsage, _Mapping]] = ..., replicas: _Optional[_Iterable[_Union[MeasuredUsage, _Mapping]]] = ..., requests: _Optional[_Iterable[_Union[RoutedRequests, _Mapping]]] = ...) -> None: ...

class MeasuredUsage(_message.Message):
    __slots__ = ("replica_id", "cpu_micros", "memory_bytes", "disk_bytes", "received_bytes_per_s", "sent_bytes_per_s")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    CPU_MICROS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_BYTES_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_BYTES_PER_S_FIELD_NUMBER: _ClassVar[int]
    SENT_BYTES_PER_S_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    cpu_micros: int
    memory_bytes: int
    disk_bytes: int
    received_bytes_per_s: int
    sent_bytes_per_s: int
    def __init__(self, replica_id: _Optional[str] = ..., cpu_micros: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., disk_bytes: _Optional[int] = ..., received_bytes_per_s: _Optional[int] = ..., sent_bytes_per_s: _Optional[int] = ...) -> None: ...

class RoutedRequests(_message.Message):
    __slots__ = ("namespace", "service", "endpoint", "requests_per_h", "errors_per_h")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_PER_H_FIELD_NUMBER: _ClassVar[int]
    ERRORS_PER_H_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    service: str
    endpoint: str
    requests_per_h: int
    errors_per_h: int
    def __init__(self, namespace: _Optional[str] = ..., service: _Optional[str] = ..., endpoint: _Optional[str] = ..., requests_per_h: _Optional[int] = ..., errors_per_h: _Optional[int] = ...) -> None: ...
