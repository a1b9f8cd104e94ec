# mypy: ignore-errors
from cloudless.api.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AccessDevice(_message.Message):
    __slots__ = ("name", "owner", "public_key", "address", "namespaces", "token_id", "created_at_ms", "expires_at_ms", "last_handshake_ms", "revision", "apps", "added_by", "made_with")
    NAME_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_HANDSHAKE_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    APPS_FIELD_NUMBER: _ClassVar[int]
    ADDED_BY_FIELD_NUMBER: _ClassVar[int]
    MADE_WITH_FIELD_NUMBER: _ClassVar[int]
    name: str
    owner: str
    public_key: str
    address: str
    namespaces: _containers.RepeatedScalarFieldContainer[str]
    token_id: str
    created_at_ms: int
    expires_at_ms: int
    last_handshake_ms: int
    revision: int
    apps: _containers.RepeatedScalarFieldContainer[str]
    added_by: str
    made_with: _containers.RepeatedCompositeFieldContainer[_types_pb2.CredentialUse]
    def __init__(self, name: _Optional[str] = ..., owner: _Optional[str] = ..., public_key: _Optional[str] = ..., address: _Optional[str] = ..., namespaces: _Optional[_Iterable[str]] = ..., token_id: _Optional[str] = ..., created_at_ms: _Optional[int] = ..., expires_at_ms: _Optional[int] = ..., last_handshake_ms: _Optional[int] = ..., revision: _Optional[int] = ..., apps: _Optional[_Iterable[str]] = ..., added_by: _Optional[str] = ..., made_with: _Optional[_Iterable[_Union[_types_pb2.CredentialUse, _Mapping]]] = ...) -> None: ...

class AccessDeviceStatus(_message.Message):
    __slots__ = ("device", "reaches", "expired", "own")
    DEVICE_FIELD_NUMBER: _ClassVar[int]
    REACHES_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    OWN_FIELD_NUMBER: _ClassVar[int]
    device: AccessDevice
    reaches: _containers.RepeatedScalarFieldContainer[str]
    expired: bool
    own: bool
    def __init__(self, device: _Optional[_Union[AccessDevice, _Mapping]] = ..., reaches: _Optional[_Iterable[str]] = ..., expired: _Optional[bool] = ..., own: _Optional[bool] = ...) -> None: ...

class AccessGateway(_message.Message):
    __slots__ = ("node_id", "public_key", "endpoint", "implementation", "problem", "enrolled_at_ms", "revision")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    IMPLEMENTATION_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    ENROLLED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    public_key: str
    endpoint: str
    implementation: str
    problem: str
    enrolled_at_ms: int
    revision: int
    def __init__(self, node_id: _Optional[str] = ..., public_key: _Optional[str] = ..., endpoint: _Optional[str] = ..., implementation: _Optional[str] = ..., problem: _Optional[str] = ..., enrolled_at_ms: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...

class AddAccessDeviceRequest(_message.Message):
    __slots__ = ("name", "public_key", "namespaces", "ttl_ms", "gateway", "apps", "owner", "replace")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    GATEWAY_FIELD_NUMBER: _ClassVar[int]
    APPS_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    REPLACE_FIELD_NUMBER: _ClassVar[int]
    name: str
    public_key: str
    namespaces: _containers.RepeatedScalarFieldContainer[str]
    ttl_ms: int
    gateway: str
    apps: _containers.RepeatedScalarFieldContainer[str]
    owner: str
    replace: bool
    def __init__(self, name: _Optional[str] = ..., public_key: _Optional[str] = ..., namespaces: _Optional[_Iterable[str]] = ..., ttl_ms: _Optional[int] = ..., gateway: _Optional[str] = ..., apps: _Optional[_Iterable[str]] = ..., owner: _Optional[str] = ..., replace: _Optional[bool] = ...) -> None: ...

class AddAccessDeviceResponse(_message.Message):
    __slots__ = ("device", "gateway", "dns", "allowed_ips", "warning")
    DEVICE_FIELD_NUMBER: _ClassVar[int]
    GATEWAY_FIELD_NUMBER: _ClassVar[int]
    DNS_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_IPS_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    device: AccessDevice
    gateway: AccessGateway
    dns: str
    allowed_ips: _containers.RepeatedScalarFieldContainer[str]
    warning: str
    def __init__(self, device: _Optional[_Union[AccessDevice, _Mapping]] = ..., gateway: _Optional[_Union[AccessGateway, _Mapping]] = ..., dns: _Optional[str] = ..., allowed_ips: _Optional[_Iterable[str]] = ..., warning: _Optional[str] = ...) -> None: ...

class ListAccessDevicesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListAccessDevicesResponse(_message.Message):
    __slots__ = ("devices", "gateways", "knows_apps")
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    GATEWAYS_FIELD_NUMBER: _ClassVar[int]
    KNOWS_APPS_FIELD_NUMBER: _ClassVar[int]
    devices: _containers.RepeatedCompositeFieldContainer[AccessDeviceStatus]
    gateways: _containers.RepeatedCompositeFieldContainer[AccessGateway]
    knows_apps: bool
    def __init__(self, devices: _Optional[_Iterable[_Union[AccessDeviceStatus, _Mapping]]] = ..., gateways: _Optional[_Iterable[_Union[AccessGateway, _Mapping]]] = ..., knows_apps: _Optional[bool] = ...) -> None: ...

class RevokeAccessDeviceRequest(_message.Message):
    __slots__ = ("name", "owner")
    NAME_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    name: str
    owner: str
    def __init__(self, name: _Optional[str] = ..., owner: _Optional[str] = ...) -> None: ...

class RevokeAccessDeviceResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AccessTable(_message.Message):
    __slots__ = ("network", "peers", "hosts")
    class HostsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    HOSTS_FIELD_NUMBER: _ClassVar[int]
    network: str
    peers: _containers.RepeatedCompositeFieldContainer[AccessPeer]
    hosts: _containers.ScalarMap[str, str]
    def __init__(self, network: _Optional[str] = ..., peers: _Optional[_Iterable[_Union[AccessPeer, _Mapping]]] = ..., hosts: _Optional[_Mapping[str, str]] = ...) -> None: ...

class AccessPeer(_message.Message):
    __slots__ = ("public_key", "address", "namespaces", "expires_at_ms", "services", "ingresses", "hosts")
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    INGRESSES_FIELD_NUMBER: _ClassVar[int]
    HOSTS_FIELD_NUMBER: _ClassVar[int]
    public_key: str
    address: str
    namespaces: _containers.RepeatedScalarFieldContainer[str]
    expires_at_ms: int
    services: _containers.RepeatedScalarFieldContainer[str]
    ingresses: _containers.RepeatedScalarFieldContainer[str]
    hosts: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, public_key: _Optional[str] = ..., address: _Optional[str] = ..., namespaces: _Optional[_Iterable[str]] = ..., expires_at_ms: _Optional[int] = ..., services: _Optional[_Iterable[str]] = ..., ingresses: _Optional[_Iterable[str]] = ..., hosts: _Optional[_Iterable[str]] = ...) -> None: ...

class AccessReport(_message.Message):
    __slots__ = ("public_key", "endpoint", "implementation", "problem", "handshakes_ms")
    class HandshakesMsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    IMPLEMENTATION_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    HANDSHAKES_MS_FIELD_NUMBER: _ClassVar[int]
    public_key: str
    endpoint: str
    implementation: str
    problem: str
    handshakes_ms: _containers.ScalarMap[str, int]
    def __init__(self, public_key: _Optional[str] = ..., endpoint: _Optional[str] = ..., implementation: _Optional[str] = ..., problem: _Optional[str] = ..., handshakes_ms: _Optional[_Mapping[str, int]] = ...) -> None: ...

class AddAccessDevice(_message.Message):
    __slots__ = ("device", "network", "replace")
    DEVICE_FIELD_NUMBER: _ClassVar[int]
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    REPLACE_FIELD_NUMBER: _ClassVar[int]
    device: AccessDevice
    network: str
    replace: bool
    def __init__(self, device: _Optional[_Union[AccessDevice, _Mapping]] = ..., network: _Optional[str] = ..., replace: _Optional[bool] = ...) -> None: ...

class RevokeAccessDevice(_message.Message):
    __slots__ = ("owner", "name")
    OWNER_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    owner: str
    name: str
    def __init__(self, owner: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class ReportAccessGateway(_message.Message):
    __slots__ = ("gateway", "handshakes")
    GATEWAY_FIELD_NUMBER: _ClassVar[int]
    HANDSHAKES_FIELD_NUMBER: _ClassVar[int]
    gateway: AccessGateway
    handshakes: _containers.RepeatedCompositeFieldContainer[AccessHandshake]
    def __init__(self, gateway: _Optional[_Union[AccessGateway, _Mapping]] = ..., handshakes: _Optional[_Iterable[_Union[AccessHandshake, _Mapping]]] = ...) -> None: ...

class AccessHandshake(_message.Message):
    __slots__ = ("public_key", "at_ms")
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    public_key: str
    at_ms: int
    def __init__(self, public_key: _Optional[str] = ..., at_ms: _Optional[int] = ...) -> None: ...
