# mypy: ignore-errors
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AutoscalerMetric(_message.Message):
    __slots__ = ("resource", "container", "utilization", "average", "worker_type")
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    UTILIZATION_FIELD_NUMBER: _ClassVar[int]
    AVERAGE_FIELD_NUMBER: _ClassVar[int]
    WORKER_TYPE_FIELD_NUMBER: _ClassVar[int]
    resource: str
    container: str
    utilization: int
    average: str
    worker_type: str
    def __init__(self, resource: _Optional[str] = ..., container: _Optional[str] = ..., utilization: _Optional[int] = ..., average: _Optional[str] = ..., worker_type: _Optional[str] = ...) -> None: ...

class ScalingPolicy(_message.Message):
    __slots__ = ("replicas", "percent", "period_ms")
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    PERCENT_FIELD_NUMBER: _ClassVar[int]
    PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    replicas: int
    percent: int
    period_ms: int
    def __init__(self, replicas: _Optional[int] = ..., percent: _Optional[int] = ..., period_ms: _Optional[int] = ...) -> None: ...

class ScalingRules(_message.Message):
    __slots__ = ("stabilization_seconds", "policies", "select")
    STABILIZATION_SECONDS_FIELD_NUMBER: _ClassVar[int]
    POLICIES_FIELD_NUMBER: _ClassVar[int]
    SELECT_FIELD_NUMBER: _ClassVar[int]
    stabilization_seconds: int
    policies: _containers.RepeatedCompositeFieldContainer[ScalingPolicy]
    select: str
    def __init__(self, stabilization_seconds: _Optional[int] = ..., policies: _Optional[_Iterable[_Union[ScalingPolicy, _Mapping]]] = ..., select: _Optional[str] = ...) -> None: ...

class AutoscalerSpec(_message.Message):
    __slots__ = ("workload", "min_replicas", "max_replicas", "metrics", "scale_up", "scale_down", "sleep_after_ms")
    WORKLOAD_FIELD_NUMBER: _ClassVar[int]
    MIN_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    MAX_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    METRICS_FIELD_NUMBER: _ClassVar[int]
    SCALE_UP_FIELD_NUMBER: _ClassVar[int]
    SCALE_DOWN_FIELD_NUMBER: _ClassVar[int]
    SLEEP_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    workload: str
    min_replicas: int
    max_replicas: int
    metrics: _containers.RepeatedCompositeFieldContainer[AutoscalerMetric]
    scale_up: ScalingRules
    scale_down: ScalingRules
    sleep_after_ms: int
    def __init__(self, workload: _Optional[str] = ..., min_replicas: _Optional[int] = ..., max_replicas: _Optional[int] = ..., metrics: _Optional[_Iterable[_Union[AutoscalerMetric, _Mapping]]] = ..., scale_up: _Optional[_Union[ScalingRules, _Mapping]] = ..., scale_down: _Optional[_Union[ScalingRules, _Mapping]] = ..., sleep_after_ms: _Optional[int] = ...) -> None: ...

class Autoscaler(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms", "status")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: AutoscalerSpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    status: AutoscalerStatus
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[AutoscalerSpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., status: _Optional[_Union[AutoscalerStatus, _Mapping]] = ...) -> None: ...

class AutoscalerStatus(_message.Message):
    __slots__ = ("replicas", "current", "message", "observed_at_ms", "scaled_at_ms")
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    OBSERVED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SCALED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    replicas: int
    current: _containers.RepeatedScalarFieldContainer[int]
    message: str
    observed_at_ms: int
    scaled_at_ms: int
    def __init__(self, replicas: _Optional[int] = ..., current: _Optional[_Iterable[int]] = ..., message: _Optional[str] = ..., observed_at_ms: _Optional[int] = ..., scaled_at_ms: _Optional[int] = ...) -> None: ...

class PutAutoscalerRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run", "take_over")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: AutoscalerSpec
    expected_revision: int
    dry_run: bool
    take_over: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[AutoscalerSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: _Optional[bool] = ..., take_over: _Optional[bool] = ...) -> None: ...

class PutAutoscalerResponse(_message.Message):
    __slots__ = ("autoscaler", "changed")
    AUTOSCALER_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    autoscaler: Autoscaler
    changed: str
    def __init__(self, autoscaler: _Optional[_Union[Autoscaler, _Mapping]] = ..., changed: _Optional[str] = ...) -> None: ...

class GetAutoscalerRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetAutoscalerResponse(_message.Message):
    __slots__ = ("autoscaler",)
    AUTOSCALER_FIELD_NUMBER: _ClassVar[int]
    autoscaler: Autoscaler
    def __init__(self, autoscaler: _Optional[_Union[Autoscaler, _Mapping]] = ...) -> None: ...

class ListAutoscalersRequest(_message.Message):
    __slots__ = ("options",)
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ...) -> None: ...

class ListAutoscalersResponse(_message.Message):
    __slots__ = ("autoscalers", "next_page_token", "revision")
    AUTOSCALERS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    autoscalers: _containers.RepeatedCompositeFieldContainer[Autoscaler]
    next_page_token: str
    revision: int
    def __init__(self, autoscalers: _Optional[_Iterable[_Union[Autoscaler, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class WatchAutoscalersRequest(_message.Message):
    __slots__ = ("options", "from_revision")
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_REVISION_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    from_revision: int
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ..., from_revision: _Optional[int] = ...) -> None: ...

class WatchAutoscalersResponse(_message.Message):
    __slots__ = ("autoscaler", "deleted_namespace", "deleted_name", "revision", "synced")
    AUTOSCALER_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SYNCED_FIELD_NUMBER: _ClassVar[int]
    autoscaler: Autoscaler
    deleted_namespace: str
    deleted_name: str
    revision: int
    synced: bool
    def __init__(self, autoscaler: _Optional[_Union[Autoscaler, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: _Optional[bool] = ...) -> None: ...

class DeleteAutoscalerRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeleteAutoscalerResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class PutAutoscaler(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: AutoscalerSpec
    expected_revision: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[AutoscalerSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ...) -> None: ...

class ReportAutoscaler(_message.Message):
    __slots__ = ("namespace", "name", "decided_on_revision", "status", "scaled_because")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DECIDED_ON_REVISION_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    SCALED_BECAUSE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    decided_on_revision: int
    status: AutoscalerStatus
    scaled_because: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., decided_on_revision: _Optional[int] = ..., status: _Optional[_Union[AutoscalerStatus, _Mapping]] = ..., scaled_because: _Optional[str] = ...) -> None: ...

class DeleteAutoscaler(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...
