from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class NetworkPolicyPeer(_message.Message):
    __slots__ = ("replicas", "namespaces", "cidr", "except_cidrs")
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    CIDR_FIELD_NUMBER: _ClassVar[int]
    EXCEPT_CIDRS_FIELD_NUMBER: _ClassVar[int]
    replicas: _spec_pb2.LabelSelector
    namespaces: _spec_pb2.LabelSelector
    cidr: str
    except_cidrs: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, replicas: _Optional[_Union[_spec_pb2.LabelSelector, _Mapping]] = ..., namespaces: _Optional[_Union[_spec_pb2.LabelSelector, _Mapping]] = ..., cidr: _Optional[str] = ..., except_cidrs: _Optional[_Iterable[str]] = ...) -> None: ...

class NetworkPolicyPort(_message.Message):
    __slots__ = ("protocol", "port", "end_port")
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    END_PORT_FIELD_NUMBER: _ClassVar[int]
    protocol: _spec_pb2.Protocol
    port: str
    end_port: int
    def __init__(self, protocol: _Optional[_Union[_spec_pb2.Protocol, str]] = ..., port: _Optional[str] = ..., end_port: _Optional[int] = ...) -> None: ...

class NetworkPolicyRule(_message.Message):
    __slots__ = ("peers", "ports")
    PEERS_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    peers: _containers.RepeatedCompositeFieldContainer[NetworkPolicyPeer]
    ports: _containers.RepeatedCompositeFieldContainer[NetworkPolicyPort]
    def __init__(self, peers: _Optional[_Iterable[_Union[NetworkPolicyPeer, _Mapping]]] = ..., ports: _Optional[_Iterable[_Union[NetworkPolicyPort, _Mapping]]] = ...) -> None: ...

class NetworkPolicyRules(_message.Message):
    __slots__ = ("allow",)
    ALLOW_FIELD_NUMBER: _ClassVar[int]
    allow: _containers.RepeatedCompositeFieldContainer[NetworkPolicyRule]
    def __init__(self, allow: _Optional[_Iterable[_Union[NetworkPolicyRule, _Mapping]]] = ...) -> None: ...

class NetworkPolicySpec(_message.Message):
    __slots__ = ("selector", "ingress", "egress")
    SELECTOR_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    EGRESS_FIELD_NUMBER: _ClassVar[int]
    selector: _spec_pb2.LabelSelector
    ingress: NetworkPolicyRules
    egress: NetworkPolicyRules
    def __init__(self, selector: _Optional[_Union[_spec_pb2.LabelSelector, _Mapping]] = ..., ingress: _Optional[_Union[NetworkPolicyRules, _Mapping]] = ..., egress: _Optional[_Union[NetworkPolicyRules, _Mapping]] = ...) -> None: ...

class NetworkPolicy(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: NetworkPolicySpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[NetworkPolicySpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ...) -> None: ...

class PutNetworkPolicyRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: NetworkPolicySpec
    expected_revision: int
    dry_run: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[NetworkPolicySpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: bool = ...) -> None: ...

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
    def __init__(self, networkpolicy: _Optional[_Union[NetworkPolicy, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: bool = ...) -> None: ...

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
    spec: NetworkPolicySpec
    expected_revision: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[NetworkPolicySpec, _Mapping]] = ..., expected_revision: _Optional[int] = ...) -> None: ...

class DeleteNetworkPolicy(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...
