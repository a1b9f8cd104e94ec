# mypy: ignore-errors
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class DisruptionBudgetSpec(_message.Message):
    __slots__ = ("selector", "min_available", "max_unavailable")
    SELECTOR_FIELD_NUMBER: _ClassVar[int]
    MIN_AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    MAX_UNAVAILABLE_FIELD_NUMBER: _ClassVar[int]
    selector: _spec_pb2.LabelSelector
    min_available: str
    max_unavailable: str
    def __init__(self, selector: _Optional[_Union[_spec_pb2.LabelSelector, _Mapping]] = ..., min_available: _Optional[str] = ..., max_unavailable: _Optional[str] = ...) -> None: ...

class DisruptionBudget(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms", "status")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: DisruptionBudgetSpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    status: DisruptionBudgetStatus
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[DisruptionBudgetSpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., status: _Optional[_Union[DisruptionBudgetStatus, _Mapping]] = ...) -> None: ...

class DisruptionBudgetStatus(_message.Message):
    __slots__ = ("expected", "healthy", "required", "allowed", "held")
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    HEALTHY_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    expected: int
    healthy: int
    required: int
    allowed: int
    held: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, expected: _Optional[int] = ..., healthy: _Optional[int] = ..., required: _Optional[int] = ..., allowed: _Optional[int] = ..., held: _Optional[_Iterable[str]] = ...) -> None: ...

class PutDisruptionBudgetRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run", "take_over")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: DisruptionBudgetSpec
    expected_revision: int
    dry_run: bool
    take_over: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[DisruptionBudgetSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: _Optional[bool] = ..., take_over: _Optional[bool] = ...) -> None: ...

class PutDisruptionBudgetResponse(_message.Message):
    __slots__ = ("disruptionbudget", "changed")
    DISRUPTIONBUDGET_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    disruptionbudget: DisruptionBudget
    changed: str
    def __init__(self, disruptionbudget: _Optional[_Union[DisruptionBudget, _Mapping]] = ..., changed: _Optional[str] = ...) -> None: ...

class GetDisruptionBudgetRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetDisruptionBudgetResponse(_message.Message):
    __slots__ = ("disruptionbudget",)
    DISRUPTIONBUDGET_FIELD_NUMBER: _ClassVar[int]
    disruptionbudget: DisruptionBudget
    def __init__(self, disruptionbudget: _Optional[_Union[DisruptionBudget, _Mapping]] = ...) -> None: ...

class ListDisruptionBudgetsRequest(_message.Message):
    __slots__ = ("options",)
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ...) -> None: ...

class ListDisruptionBudgetsResponse(_message.Message):
    __slots__ = ("disruptionbudgets", "next_page_token", "revision")
    DISRUPTIONBUDGETS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    disruptionbudgets: _containers.RepeatedCompositeFieldContainer[DisruptionBudget]
    next_page_token: str
    revision: int
    def __init__(self, disruptionbudgets: _Optional[_Iterable[_Union[DisruptionBudget, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class WatchDisruptionBudgetsRequest(_message.Message):
    __slots__ = ("options", "from_revision")
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_REVISION_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    from_revision: int
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ..., from_revision: _Optional[int] = ...) -> None: ...

class WatchDisruptionBudgetsResponse(_message.Message):
    __slots__ = ("disruptionbudget", "deleted_namespace", "deleted_name", "revision", "synced")
    DISRUPTIONBUDGET_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SYNCED_FIELD_NUMBER: _ClassVar[int]
    disruptionbudget: DisruptionBudget
    deleted_namespace: str
    deleted_name: str
    revision: int
    synced: bool
    def __init__(self, disruptionbudget: _Optional[_Union[DisruptionBudget, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: _Optional[bool] = ...) -> None: ...

class DeleteDisruptionBudgetRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeleteDisruptionBudgetResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class PutDisruptionBudget(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: DisruptionBudgetSpec
    expected_revision: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[DisruptionBudgetSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ...) -> None: ...

class DeleteDisruptionBudget(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...
