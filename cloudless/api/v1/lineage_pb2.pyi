# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class DatasetStep(_message.Message):
    __slots__ = ("namespace", "workflow", "step")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    workflow: str
    step: str
    def __init__(self, namespace: _Optional[str] = ..., workflow: _Optional[str] = ..., step: _Optional[str] = ...) -> None: ...

class DatasetWrite(_message.Message):
    __slots__ = ("step", "run", "time_ms", "date_ms", "passed", "warned", "failed")
    STEP_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    DATE_MS_FIELD_NUMBER: _ClassVar[int]
    PASSED_FIELD_NUMBER: _ClassVar[int]
    WARNED_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    step: DatasetStep
    run: int
    time_ms: int
    date_ms: int
    passed: _containers.RepeatedScalarFieldContainer[str]
    warned: _containers.RepeatedScalarFieldContainer[str]
    failed: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, step: _Optional[_Union[DatasetStep, _Mapping]] = ..., run: _Optional[int] = ..., time_ms: _Optional[int] = ..., date_ms: _Optional[int] = ..., passed: _Optional[_Iterable[str]] = ..., warned: _Optional[_Iterable[str]] = ..., failed: _Optional[_Iterable[str]] = ...) -> None: ...

class Dataset(_message.Message):
    __slots__ = ("name", "writers", "readers", "last_write", "last_failure", "freshness_ms", "stale")
    NAME_FIELD_NUMBER: _ClassVar[int]
    WRITERS_FIELD_NUMBER: _ClassVar[int]
    READERS_FIELD_NUMBER: _ClassVar[int]
    LAST_WRITE_FIELD_NUMBER: _ClassVar[int]
    LAST_FAILURE_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_MS_FIELD_NUMBER: _ClassVar[int]
    STALE_FIELD_NUMBER: _ClassVar[int]
    name: str
    writers: _containers.RepeatedCompositeFieldContainer[DatasetStep]
    readers: _containers.RepeatedCompositeFieldContainer[DatasetStep]
    last_write: DatasetWrite
    last_failure: DatasetWrite
    freshness_ms: int
    stale: bool
    def __init__(self, name: _Optional[str] = ..., writers: _Optional[_Iterable[_Union[DatasetStep, _Mapping]]] = ..., readers: _Optional[_Iterable[_Union[DatasetStep, _Mapping]]] = ..., last_write: _Optional[_Union[DatasetWrite, _Mapping]] = ..., last_failure: _Optional[_Union[DatasetWrite, _Mapping]] = ..., freshness_ms: _Optional[int] = ..., stale: _Optional[bool] = ...) -> None: ...

class LineageEdge(_message.Message):
    __slots__ = ("source", "target", "step", "depth")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    DEPTH_FIELD_NUMBER: _ClassVar[int]
    source: str
    target: str
    step: DatasetStep
    depth: int
    def __init__(self, source: _Optional[str] = ..., target: _Optional[str] = ..., step: _Optional[_Union[DatasetStep, _Mapping]] = ..., depth: _Optional[int] = ...) -> None: ...

class ListDatasetsRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces", "page_size", "page_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    page_size: int
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListDatasetsResponse(_message.Message):
    __slots__ = ("datasets", "next_page_token", "now_ms")
    DATASETS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    NOW_MS_FIELD_NUMBER: _ClassVar[int]
    datasets: _containers.RepeatedCompositeFieldContainer[Dataset]
    next_page_token: str
    now_ms: int
    def __init__(self, datasets: _Optional[_Iterable[_Union[Dataset, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., now_ms: _Optional[int] = ...) -> None: ...

class GetLineageRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces", "dataset", "depth")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    DATASET_FIELD_NUMBER: _ClassVar[int]
    DEPTH_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    dataset: str
    depth: int
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ..., dataset: _Optional[str] = ..., depth: _Optional[int] = ...) -> None: ...

class GetLineageResponse(_message.Message):
    __slots__ = ("dataset", "upstream", "downstream", "related", "truncated", "now_ms")
    DATASET_FIELD_NUMBER: _ClassVar[int]
    UPSTREAM_FIELD_NUMBER: _ClassVar[int]
    DOWNSTREAM_FIELD_NUMBER: _ClassVar[int]
    RELATED_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    NOW_MS_FIELD_NUMBER: _ClassVar[int]
    dataset: Dataset
    upstream: _containers.RepeatedCompositeFieldContainer[LineageEdge]
    downstream: _containers.RepeatedCompositeFieldContainer[LineageEdge]
    related: _containers.RepeatedCompositeFieldContainer[Dataset]
    truncated: bool
    now_ms: int
    def __init__(self, dataset: _Optional[_Union[Dataset, _Mapping]] = ..., upstream: _Optional[_Iterable[_Union[LineageEdge, _Mapping]]] = ..., downstream: _Optional[_Iterable[_Union[LineageEdge, _Mapping]]] = ..., related: _Optional[_Iterable[_Union[Dataset, _Mapping]]] = ..., truncated: _Optional[bool] = ..., now_ms: _Optional[int] = ...) -> None: ...

class GetDatasetHistoryRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces", "dataset")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    DATASET_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    dataset: str
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ..., dataset: _Optional[str] = ...) -> None: ...

class DatasetHistoryEntry(_message.Message):
    __slots__ = ("write", "succeeded", "age_ms")
    WRITE_FIELD_NUMBER: _ClassVar[int]
    SUCCEEDED_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    write: DatasetWrite
    succeeded: bool
    age_ms: int
    def __init__(self, write: _Optional[_Union[DatasetWrite, _Mapping]] = ..., succeeded: _Optional[bool] = ..., age_ms: _Optional[int] = ...) -> None: ...

class GetDatasetHistoryResponse(_message.Message):
    __slots__ = ("entries", "truncated", "now_ms")
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    TRUNCATED_FIELD_NUMBER: _ClassVar[int]
    NOW_MS_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.RepeatedCompositeFieldContainer[DatasetHistoryEntry]
    truncated: bool
    now_ms: int
    def __init__(self, entries: _Optional[_Iterable[_Union[DatasetHistoryEntry, _Mapping]]] = ..., truncated: _Optional[bool] = ..., now_ms: _Optional[int] = ...) -> None: ...
