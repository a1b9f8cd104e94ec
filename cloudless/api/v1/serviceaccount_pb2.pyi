# mypy: ignore-errors
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ServiceAccountSpec(_message.Message):
    __slots__ = ("role",)
    ROLE_FIELD_NUMBER: _ClassVar[int]
    role: str
    def __init__(self, role: _Optional[str] = ...) -> None: ...

class ServiceAccount(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: ServiceAccountSpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[ServiceAccountSpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ...) -> None: ...

class PutServiceAccountRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run", "take_over")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: ServiceAccountSpec
    expected_revision: int
    dry_run: bool
    take_over: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[ServiceAccountSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: _Optional[bool] = ..., take_over: _Optional[bool] = ...) -> None: ...

class PutServiceAccountResponse(_message.Message):
    __slots__ = ("serviceaccount", "changed")
    SERVICEACCOUNT_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    serviceaccount: ServiceAccount
    changed: str
    def __init__(self, serviceaccount: _Optional[_Union[ServiceAccount, _Mapping]] = ..., changed: _Optional[str] = ...) -> None: ...

class GetServiceAccountRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetServiceAccountResponse(_message.Message):
    __slots__ = ("serviceaccount",)
    SERVICEACCOUNT_FIELD_NUMBER: _ClassVar[int]
    serviceaccount: ServiceAccount
    def __init__(self, serviceaccount: _Optional[_Union[ServiceAccount, _Mapping]] = ...) -> None: ...

class ListServiceAccountsRequest(_message.Message):
    __slots__ = ("options",)
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ...) -> None: ...

class ListServiceAccountsResponse(_message.Message):
    __slots__ = ("serviceaccounts", "next_page_token", "revision")
    SERVICEACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    serviceaccounts: _containers.RepeatedCompositeFieldContainer[ServiceAccount]
    next_page_token: str
    revision: int
    def __init__(self, serviceaccounts: _Optional[_Iterable[_Union[ServiceAccount, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class WatchServiceAccountsRequest(_message.Message):
    __slots__ = ("options", "from_revision")
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_REVISION_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    from_revision: int
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ..., from_revision: _Optional[int] = ...) -> None: ...

class WatchServiceAccountsResponse(_message.Message):
    __slots__ = ("serviceaccount", "deleted_namespace", "deleted_name", "revision", "synced")
    SERVICEACCOUNT_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SYNCED_FIELD_NUMBER: _ClassVar[int]
    serviceaccount: ServiceAccount
    deleted_namespace: str
    deleted_name: str
    revision: int
    synced: bool
    def __init__(self, serviceaccount: _Optional[_Union[ServiceAccount, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: _Optional[bool] = ...) -> None: ...

class DeleteServiceAccountRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeleteServiceAccountResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class PutServiceAccount(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: ServiceAccountSpec
    expected_revision: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[ServiceAccountSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ...) -> None: ...

class DeleteServiceAccount(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...
