# mypy: ignore-errors
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import ingress_pb2 as _ingress_pb2
from cloudless.api.v1 import ingress_auth_pb2 as _ingress_auth_pb2
from cloudless.api.v1 import ingress_options_pb2 as _ingress_options_pb2
from cloudless.api.v1 import ingress_proxy_pb2 as _ingress_proxy_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ProxyEntryPoint(_message.Message):
    __slots__ = ("name", "port", "public", "tls", "as_default", "redirects", "middlewares", "unsupported")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_FIELD_NUMBER: _ClassVar[int]
    TLS_FIELD_NUMBER: _ClassVar[int]
    AS_DEFAULT_FIELD_NUMBER: _ClassVar[int]
    REDIRECTS_FIELD_NUMBER: _ClassVar[int]
    MIDDLEWARES_FIELD_NUMBER: _ClassVar[int]
    UNSUPPORTED_FIELD_NUMBER: _ClassVar[int]
    name: str
    port: int
    public: bool
    tls: bool
    as_default: bool
    redirects: bool
    middlewares: _containers.RepeatedScalarFieldContainer[str]
    unsupported: str
    def __init__(self, name: _Optional[str] = ..., port: _Optional[int] = ..., public: _Optional[bool] = ..., tls: _Optional[bool] = ..., as_default: _Optional[bool] = ..., redirects: _Optional[bool] = ..., middlewares: _Optional[_Iterable[str]] = ..., unsupported: _Optional[str] = ...) -> None: ...

class ProxyMiddleware(_message.Message):
    __slots__ = ("name", "steps", "allow_from", "deny_from", "basic_auth", "forward_auth", "max_body_size_bytes", "https_only", "unsupported", "defined_by")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    ALLOW_FROM_FIELD_NUMBER: _ClassVar[int]
    DENY_FROM_FIELD_NUMBER: _ClassVar[int]
    BASIC_AUTH_FIELD_NUMBER: _ClassVar[int]
    FORWARD_AUTH_FIELD_NUMBER: _ClassVar[int]
    MAX_BODY_SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    HTTPS_ONLY_FIELD_NUMBER: _ClassVar[int]
    UNSUPPORTED_FIELD_NUMBER: _ClassVar[int]
    DEFINED_BY_FIELD_NUMBER: _ClassVar[int]
    name: str
    steps: _containers.RepeatedCompositeFieldContainer[_ingress_options_pb2.IngressMiddleware]
    allow_from: _containers.RepeatedScalarFieldContainer[str]
    deny_from: _containers.RepeatedScalarFieldContainer[str]
    basic_auth: _ingress_pb2.IngressBasicAuth
    forward_auth: _ingress_auth_pb2.IngressForwardAuth
    max_body_size_bytes: int
    https_only: bool
    unsupported: str
    defined_by: _ingress_proxy_pb2.LabelledService
    def __init__(self, name: _Optional[str] = ..., steps: _Optional[_Iterable[_Union[_ingress_options_pb2.IngressMiddleware, _Mapping]]] = ..., allow_from: _Optional[_Iterable[str]] = ..., deny_from: _Optional[_Iterable[str]] = ..., basic_auth: _Optional[_Union[_ingress_pb2.IngressBasicAuth, _Mapping]] = ..., forward_auth: _Optional[_Union[_ingress_auth_pb2.IngressForwardAuth, _Mapping]] = ..., max_body_size_bytes: _Optional[int] = ..., https_only: _Optional[bool] = ..., unsupported: _Optional[str] = ..., defined_by: _Optional[_Union[_ingress_proxy_pb2.LabelledService, _Mapping]] = ...) -> None: ...

class ProxyConfigSpec(_message.Message):
    __slots__ = ("program", "must_enable", "constraints", "entry_points", "middlewares", "private", "trusted_proxies", "networks", "removed", "used_by")
    PROGRAM_FIELD_NUMBER: _ClassVar[int]
    MUST_ENABLE_FIELD_NUMBER: _ClassVar[int]
    CONSTRAINTS_FIELD_NUMBER: _ClassVar[int]
    ENTRY_POINTS_FIELD_NUMBER: _ClassVar[int]
    MIDDLEWARES_FIELD_NUMBER: _ClassVar[int]
    PRIVATE_FIELD_NUMBER: _ClassVar[int]
    TRUSTED_PROXIES_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    USED_BY_FIELD_NUMBER: _ClassVar[int]
    program: str
    must_enable: bool
    constraints: str
    entry_points: _containers.RepeatedCompositeFieldContainer[ProxyEntryPoint]
    middlewares: _containers.RepeatedCompositeFieldContainer[ProxyMiddleware]
    private: bool
    trusted_proxies: _containers.RepeatedScalarFieldContainer[str]
    networks: _containers.RepeatedScalarFieldContainer[str]
    removed: str
    used_by: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, program: _Optional[str] = ..., must_enable: _Optional[bool] = ..., constraints: _Optional[str] = ..., entry_points: _Optional[_Iterable[_Union[ProxyEntryPoint, _Mapping]]] = ..., middlewares: _Optional[_Iterable[_Union[ProxyMiddleware, _Mapping]]] = ..., private: _Optional[bool] = ..., trusted_proxies: _Optional[_Iterable[str]] = ..., networks: _Optional[_Iterable[str]] = ..., removed: _Optional[str] = ..., used_by: _Optional[_Iterable[str]] = ...) -> None: ...

class ProxyConfig(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: ProxyConfigSpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[ProxyConfigSpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ...) -> None: ...

class PutProxyConfigRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run", "allow_wider", "take_over")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    ALLOW_WIDER_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: ProxyConfigSpec
    expected_revision: int
    dry_run: bool
    allow_wider: bool
    take_over: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[ProxyConfigSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: _Optional[bool] = ..., allow_wider: _Optional[bool] = ..., take_over: _Optional[bool] = ...) -> None: ...

class PutProxyConfigResponse(_message.Message):
    __slots__ = ("proxyconfig", "changed")
    PROXYCONFIG_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    proxyconfig: ProxyConfig
    changed: str
    def __init__(self, proxyconfig: _Optional[_Union[ProxyConfig, _Mapping]] = ..., changed: _Optional[str] = ...) -> None: ...

class GetProxyConfigRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetProxyConfigResponse(_message.Message):
    __slots__ = ("proxyconfig",)
    PROXYCONFIG_FIELD_NUMBER: _ClassVar[int]
    proxyconfig: ProxyConfig
    def __init__(self, proxyconfig: _Optional[_Union[ProxyConfig, _Mapping]] = ...) -> None: ...

class ListProxyConfigsRequest(_message.Message):
    __slots__ = ("options",)
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ...) -> None: ...

class ListProxyConfigsResponse(_message.Message):
    __slots__ = ("proxyconfigs", "next_page_token", "revision")
    PROXYCONFIGS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    proxyconfigs: _containers.RepeatedCompositeFieldContainer[ProxyConfig]
    next_page_token: str
    revision: int
    def __init__(self, proxyconfigs: _Optional[_Iterable[_Union[ProxyConfig, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class WatchProxyConfigsRequest(_message.Message):
    __slots__ = ("options", "from_revision")
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_REVISION_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    from_revision: int
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ..., from_revision: _Optional[int] = ...) -> None: ...

class WatchProxyConfigsResponse(_message.Message):
    __slots__ = ("proxyconfig", "deleted_namespace", "deleted_name", "revision", "synced")
    PROXYCONFIG_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SYNCED_FIELD_NUMBER: _ClassVar[int]
    proxyconfig: ProxyConfig
    deleted_namespace: str
    deleted_name: str
    revision: int
    synced: bool
    def __init__(self, proxyconfig: _Optional[_Union[ProxyConfig, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: _Optional[bool] = ...) -> None: ...

class DeleteProxyConfigRequest(_message.Message):
    __slots__ = ("namespace", "name", "allow_wider")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ALLOW_WIDER_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    allow_wider: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., allow_wider: _Optional[bool] = ...) -> None: ...

class DeleteProxyConfigResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class PutProxyConfig(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: ProxyConfigSpec
    expected_revision: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[ProxyConfigSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ...) -> None: ...

class DeleteProxyConfig(_message.Message):
    __slots__ = ("namespace", "name", "remains")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REMAINS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    remains: ProxyConfigSpec
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., remains: _Optional[_Union[ProxyConfigSpec, _Mapping]] = ...) -> None: ...
