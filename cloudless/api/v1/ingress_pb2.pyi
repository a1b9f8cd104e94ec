# mypy: ignore-errors
from cloudless.api.v1 import certificate_pb2 as _certificate_pb2
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import ingress_auth_pb2 as _ingress_auth_pb2
from cloudless.api.v1 import ingress_backends_pb2 as _ingress_backends_pb2
from cloudless.api.v1 import ingress_options_pb2 as _ingress_options_pb2
from cloudless.api.v1 import ingress_proxy_pb2 as _ingress_proxy_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class IngressRule(_message.Message):
    __slots__ = ("host", "path", "path_type", "service", "port", "protocol", "strip_prefix", "when", "priority", "bucket")
    HOST_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    PATH_TYPE_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    STRIP_PREFIX_FIELD_NUMBER: _ClassVar[int]
    WHEN_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    host: str
    path: str
    path_type: str
    service: str
    port: str
    protocol: str
    strip_prefix: str
    when: _containers.RepeatedCompositeFieldContainer[_ingress_options_pb2.IngressCondition]
    priority: int
    bucket: _ingress_options_pb2.IngressBucket
    def __init__(self, host: _Optional[str] = ..., path: _Optional[str] = ..., path_type: _Optional[str] = ..., service: _Optional[str] = ..., port: _Optional[str] = ..., protocol: _Optional[str] = ..., strip_prefix: _Optional[str] = ..., when: _Optional[_Iterable[_Union[_ingress_options_pb2.IngressCondition, _Mapping]]] = ..., priority: _Optional[int] = ..., bucket: _Optional[_Union[_ingress_options_pb2.IngressBucket, _Mapping]] = ...) -> None: ...

class IngressBackend(_message.Message):
    __slots__ = ("service", "port", "protocol")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    service: str
    port: str
    protocol: str
    def __init__(self, service: _Optional[str] = ..., port: _Optional[str] = ..., protocol: _Optional[str] = ...) -> None: ...

class IngressTls(_message.Message):
    __slots__ = ("hosts", "issuer", "secret")
    HOSTS_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    hosts: _containers.RepeatedScalarFieldContainer[str]
    issuer: str
    secret: str
    def __init__(self, hosts: _Optional[_Iterable[str]] = ..., issuer: _Optional[str] = ..., secret: _Optional[str] = ...) -> None: ...

class IngressBasicAuth(_message.Message):
    __slots__ = ("secret", "realm")
    SECRET_FIELD_NUMBER: _ClassVar[int]
    REALM_FIELD_NUMBER: _ClassVar[int]
    secret: str
    realm: str
    def __init__(self, secret: _Optional[str] = ..., realm: _Optional[str] = ...) -> None: ...

class IngressSpec(_message.Message):
    __slots__ = ("rules", "default_backend", "tls", "redirect_to_https", "max_body_size_bytes", "timeout_ms", "basic_auth", "allow_from", "share_hosts_with", "middlewares", "sticky_cookie", "backend_tls", "deny_from", "private", "trusted_proxies", "forward_auth", "login", "console", "proxy", "devices_from", "monitors", "git_webhook")
    RULES_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_BACKEND_FIELD_NUMBER: _ClassVar[int]
    TLS_FIELD_NUMBER: _ClassVar[int]
    REDIRECT_TO_HTTPS_FIELD_NUMBER: _ClassVar[int]
    MAX_BODY_SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    BASIC_AUTH_FIELD_NUMBER: _ClassVar[int]
    ALLOW_FROM_FIELD_NUMBER: _ClassVar[int]
    SHARE_HOSTS_WITH_FIELD_NUMBER: _ClassVar[int]
    MIDDLEWARES_FIELD_NUMBER: _ClassVar[int]
    STICKY_COOKIE_FIELD_NUMBER: _ClassVar[int]
    BACKEND_TLS_FIELD_NUMBER: _ClassVar[int]
    DENY_FROM_FIELD_NUMBER: _ClassVar[int]
    PRIVATE_FIELD_NUMBER: _ClassVar[int]
    TRUSTED_PROXIES_FIELD_NUMBER: _ClassVar[int]
    FORWARD_AUTH_FIELD_NUMBER: _ClassVar[int]
    LOGIN_FIELD_NUMBER: _ClassVar[int]
    CONSOLE_FIELD_NUMBER: _ClassVar[int]
    PROXY_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FROM_FIELD_NUMBER: _ClassVar[int]
    MONITORS_FIELD_NUMBER: _ClassVar[int]
    GIT_WEBHOOK_FIELD_NUMBER: _ClassVar[int]
    rules: _containers.RepeatedCompositeFieldContainer[IngressRule]
    default_backend: IngressBackend
    tls: _containers.RepeatedCompositeFieldContainer[IngressTls]
    redirect_to_https: bool
    max_body_size_bytes: int
    timeout_ms: int
    basic_auth: IngressBasicAuth
    allow_from: _containers.RepeatedScalarFieldContainer[str]
    share_hosts_with: _containers.RepeatedScalarFieldContainer[str]
    middlewares: _containers.RepeatedCompositeFieldContainer[_ingress_options_pb2.IngressMiddleware]
    sticky_cookie: _ingress_options_pb2.IngressStickyCookie
    backend_tls: _ingress_options_pb2.IngressBackendTls
    deny_from: _containers.RepeatedScalarFieldContainer[str]
    private: bool
    trusted_proxies: _containers.RepeatedScalarFieldContainer[str]
    forward_auth: _ingress_auth_pb2.IngressForwardAuth
    login: _ingress_auth_pb2.IngressLogin
    console: bool
    proxy: _ingress_proxy_pb2.IngressProxy
    devices_from: _containers.RepeatedScalarFieldContainer[str]
    monitors: _ingress_options_pb2.IngressMonitors
    git_webhook: bool
    def __init__(self, rules: _Optional[_Iterable[_Union[IngressRule, _Mapping]]] = ..., default_backend: _Optional[_Union[IngressBackend, _Mapping]] = ..., tls: _Optional[_Iterable[_Union[IngressTls, _Mapping]]] = ..., redirect_to_https: _Optional[bool] = ..., max_body_size_bytes: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., basic_auth: _Optional[_Union[IngressBasicAuth, _Mapping]] = ..., allow_from: _Optional[_Iterable[str]] = ..., share_hosts_with: _Optional[_Iterable[str]] = ..., middlewares: _Optional[_Iterable[_Union[_ingress_options_pb2.IngressMiddleware, _Mapping]]] = ..., sticky_cookie: _Optional[_Union[_ingress_options_pb2.IngressStickyCookie, _Mapping]] = ..., backend_tls: _Optional[_Union[_ingress_options_pb2.IngressBackendTls, _Mapping]] = ..., deny_from: _Optional[_Iterable[str]] = ..., private: _Optional[bool] = ..., trusted_proxies: _Optional[_Iterable[str]] = ..., forward_auth: _Optional[_Union[_ingress_auth_pb2.IngressForwardAuth, _Mapping]] = ..., login: _Optional[_Union[_ingress_auth_pb2.IngressLogin, _Mapping]] = ..., console: _Optional[bool] = ..., proxy: _Optional[_Union[_ingress_proxy_pb2.IngressProxy, _Mapping]] = ..., devices_from: _Optional[_Iterable[str]] = ..., monitors: _Optional[_Union[_ingress_options_pb2.IngressMonitors, _Mapping]] = ..., git_webhook: _Optional[bool] = ...) -> None: ...

class IngressProblem(_message.Message):
    __slots__ = ("reason", "message", "remedy", "host", "warning")
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    reason: str
    message: str
    remedy: str
    host: str
    warning: bool
    def __init__(self, reason: _Optional[str] = ..., message: _Optional[str] = ..., remedy: _Optional[str] = ..., host: _Optional[str] = ..., warning: _Optional[bool] = ...) -> None: ...

class IngressNodeStatus(_message.Message):
    __slots__ = ("node", "serving", "message")
    NODE_FIELD_NUMBER: _ClassVar[int]
    SERVING_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    node: str
    serving: bool
    message: str
    def __init__(self, node: _Optional[str] = ..., serving: _Optional[bool] = ..., message: _Optional[str] = ...) -> None: ...

class IngressStatus(_message.Message):
    __slots__ = ("addresses", "https_addresses", "ready", "problems", "certificates", "nodes", "audience", "open_to", "effective", "proxy_config")
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    HTTPS_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    OPEN_TO_FIELD_NUMBER: _ClassVar[int]
    EFFECTIVE_FIELD_NUMBER: _ClassVar[int]
    PROXY_CONFIG_FIELD_NUMBER: _ClassVar[int]
    addresses: _containers.RepeatedScalarFieldContainer[str]
    https_addresses: _containers.RepeatedScalarFieldContainer[str]
    ready: bool
    problems: _containers.RepeatedCompositeFieldContainer[IngressProblem]
    certificates: _containers.RepeatedCompositeFieldContainer[_certificate_pb2.CertificateStatus]
    nodes: _containers.RepeatedCompositeFieldContainer[IngressNodeStatus]
    audience: str
    open_to: str
    effective: IngressSpec
    proxy_config: str
    def __init__(self, addresses: _Optional[_Iterable[str]] = ..., https_addresses: _Optional[_Iterable[str]] = ..., ready: _Optional[bool] = ..., problems: _Optional[_Iterable[_Union[IngressProblem, _Mapping]]] = ..., certificates: _Optional[_Iterable[_Union[_certificate_pb2.CertificateStatus, _Mapping]]] = ..., nodes: _Optional[_Iterable[_Union[IngressNodeStatus, _Mapping]]] = ..., audience: _Optional[str] = ..., open_to: _Optional[str] = ..., effective: _Optional[_Union[IngressSpec, _Mapping]] = ..., proxy_config: _Optional[str] = ...) -> None: ...

class Ingress(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms", "status", "own_names", "exempts_known_monitors")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    OWN_NAMES_FIELD_NUMBER: _ClassVar[int]
    EXEMPTS_KNOWN_MONITORS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: IngressSpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    status: IngressStatus
    own_names: bool
    exempts_known_monitors: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[IngressSpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., status: _Optional[_Union[IngressStatus, _Mapping]] = ..., own_names: _Optional[bool] = ..., exempts_known_monitors: _Optional[bool] = ...) -> None: ...

class PutIngressRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run", "take_over", "allow_wider")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    ALLOW_WIDER_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: IngressSpec
    expected_revision: int
    dry_run: bool
    take_over: bool
    allow_wider: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[IngressSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: _Optional[bool] = ..., take_over: _Optional[bool] = ..., allow_wider: _Optional[bool] = ...) -> None: ...

class PutIngressResponse(_message.Message):
    __slots__ = ("ingress", "changed")
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    ingress: Ingress
    changed: str
    def __init__(self, ingress: _Optional[_Union[Ingress, _Mapping]] = ..., changed: _Optional[str] = ...) -> None: ...

class ApplyIngressesRequest(_message.Message):
    __slots__ = ("namespace", "ingresses", "dry_run", "allow_wider")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    INGRESSES_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    ALLOW_WIDER_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    ingresses: _containers.RepeatedCompositeFieldContainer[PutIngressRequest]
    dry_run: bool
    allow_wider: bool
    def __init__(self, namespace: _Optional[str] = ..., ingresses: _Optional[_Iterable[_Union[PutIngressRequest, _Mapping]]] = ..., dry_run: _Optional[bool] = ..., allow_wider: _Optional[bool] = ...) -> None: ...

class ApplyIngressesResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[PutIngressResponse]
    def __init__(self, results: _Optional[_Iterable[_Union[PutIngressResponse, _Mapping]]] = ...) -> None: ...

class GetIngressRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetIngressResponse(_message.Message):
    __slots__ = ("ingress",)
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    ingress: Ingress
    def __init__(self, ingress: _Optional[_Union[Ingress, _Mapping]] = ...) -> None: ...

class ListIngressesRequest(_message.Message):
    __slots__ = ("options",)
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ...) -> None: ...

class ListIngressesResponse(_message.Message):
    __slots__ = ("ingresses", "next_page_token", "revision")
    INGRESSES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    ingresses: _containers.RepeatedCompositeFieldContainer[Ingress]
    next_page_token: str
    revision: int
    def __init__(self, ingresses: _Optional[_Iterable[_Union[Ingress, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class WatchIngressesRequest(_message.Message):
    __slots__ = ("options", "from_revision")
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_REVISION_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    from_revision: int
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ..., from_revision: _Optional[int] = ...) -> None: ...

class WatchIngressesResponse(_message.Message):
    __slots__ = ("ingress", "deleted_namespace", "deleted_name", "revision", "synced")
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SYNCED_FIELD_NUMBER: _ClassVar[int]
    ingress: Ingress
    deleted_namespace: str
    deleted_name: str
    revision: int
    synced: bool
    def __init__(self, ingress: _Optional[_Union[Ingress, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: _Optional[bool] = ...) -> None: ...

class DeleteIngressRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeleteIngressResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class IngressNodeReport(_message.Message):
    __slots__ = ("table_revision", "addresses", "https_addresses", "reason", "message", "rejected", "backends", "closed")
    class RejectedEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TABLE_REVISION_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    HTTPS_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REJECTED_FIELD_NUMBER: _ClassVar[int]
    BACKENDS_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    table_revision: int
    addresses: _containers.RepeatedScalarFieldContainer[str]
    https_addresses: _containers.RepeatedScalarFieldContainer[str]
    reason: str
    message: str
    rejected: _containers.ScalarMap[str, str]
    backends: _ingress_backends_pb2.IngressBackendChecks
    closed: _containers.RepeatedCompositeFieldContainer[_ingress_backends_pb2.IngressClosedPort]
    def __init__(self, table_revision: _Optional[int] = ..., addresses: _Optional[_Iterable[str]] = ..., https_addresses: _Optional[_Iterable[str]] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ..., rejected: _Optional[_Mapping[str, str]] = ..., backends: _Optional[_Union[_ingress_backends_pb2.IngressBackendChecks, _Mapping]] = ..., closed: _Optional[_Iterable[_Union[_ingress_backends_pb2.IngressClosedPort, _Mapping]]] = ...) -> None: ...

class IngressNode(_message.Message):
    __slots__ = ("metadata", "report", "enrolled_at_ms", "revision")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    REPORT_FIELD_NUMBER: _ClassVar[int]
    ENROLLED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    report: IngressNodeReport
    enrolled_at_ms: int
    revision: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., report: _Optional[_Union[IngressNodeReport, _Mapping]] = ..., enrolled_at_ms: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...

class PutIngress(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "own_names")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    OWN_NAMES_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: IngressSpec
    expected_revision: int
    own_names: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[IngressSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., own_names: _Optional[bool] = ...) -> None: ...

class DeleteIngress(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class ReportIngress(_message.Message):
    __slots__ = ("node_id", "report")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REPORT_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    report: IngressNodeReport
    def __init__(self, node_id: _Optional[str] = ..., report: _Optional[_Union[IngressNodeReport, _Mapping]] = ...) -> None: ...
