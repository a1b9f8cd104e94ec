# mypy: ignore-errors
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import service_pb2 as _service_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class NetworkPolicy(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms", "selected", "unenforced_count", "unenforced")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SELECTED_FIELD_NUMBER: _ClassVar[int]
    UNENFORCED_COUNT_FIELD_NUMBER: _ClassVar[int]
    UNENFORCED_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: _service_pb2.NetworkPolicySpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    selected: int
    unenforced_count: int
    unenforced: _containers.RepeatedCompositeFieldContainer[UnenforcedReplica]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[_service_pb2.NetworkPolicySpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., selected: _Optional[int] = ..., unenforced_count: _Optional[int] = ..., unenforced: _Optional[_Iterable[_Union[UnenforcedReplica, _Mapping]]] = ...) -> None: ...

class UnenforcedReplica(_message.Message):
    __slots__ = ("replica_id", "node_id", "reason")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    node_id: str
    reason: str
    def __init__(self, replica_id: _Optional[str] = ..., node_id: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class PutNetworkPolicyRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run", "take_over")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: _service_pb2.NetworkPolicySpec
    expected_revision: int
    dry_run: bool
    take_over: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[_service_pb2.NetworkPolicySpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: _Optional[bool] = ..., take_over: _Optional[bool] = ...) -> None: ...

class PutNetworkPolicyResponse(_message.Message):
    __slots__ = ("networkpolicy", "changed")
    NETWORKPOLICY_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    networkpolicy: NetworkPolicy
    changed: str
    def __init__(self, networkpolicy: _Optional[_Union[NetworkPolicy, _Mapping]] = ..., changed: _Optional[str] = ...) -> None: ...

class GetNetworkPolicyRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetNetworkPolicyResponse(_message.Message):
    __slots__ = ("networkpolicy",)
    NETWORKPOLICY_FIELD_NUMBER: _ClassVar[int]
    networkpolicy: NetworkPolicy
    def __init__(self, networkpolicy: _Optional[_Union[NetworkPolicy, _Mapping]] = ...) -> None: ...

class ListNetworkPoliciesRequest(_message.Message):
    __slots__ = ("options",)
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ...) -> None: ...

class ListNetworkPoliciesResponse(_message.Message):
    __slots__ = ("networkpolicies", "next_page_token", "revision")
    NETWORKPOLICIES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    networkpolicies: _containers.RepeatedCompositeFieldContainer[NetworkPolicy]
    next_page_token: str
    revision: int
    def __init__(self, networkpolicies: _Optional[_Iterable[_Union[NetworkPolicy, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class WatchNetworkPoliciesRequest(_message.Message):
    __slots__ = ("options", "from_revision")
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_REVISION_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    from_revision: int
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ..., from_revision: _Optional[int] = ...) -> None: ...

class WatchNetworkPoliciesResponse(_message.Message):
    __slots__ = ("networkpolicy", "deleted_namespace", "deleted_name", "revision", "synced")
    NETWORKPOLICY_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SYNCED_FIELD_NUMBER: _ClassVar[int]
    networkpolicy: NetworkPolicy
    deleted_namespace: str
    deleted_name: str
    revision: int
    synced: bool
    def __init__(self, networkpolicy: _Optional[_Union[NetworkPolicy, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: _Optional[bool] = ...) -> None: ...

class DeleteNetworkPolicyRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeleteNetworkPolicyResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class PutNetworkPolicy(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: _service_pb2.NetworkPolicySpec
    expected_revision: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[_service_pb2.NetworkPolicySpec, _Mapping]] = ..., expected_revision: _Optional[int] = ...) -> None: ...

class DeleteNetworkPolicy(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...
