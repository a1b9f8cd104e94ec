# mypy: ignore-errors
from cloudless.api.v1 import ingress_auth_pb2 as _ingress_auth_pb2
from cloudless.api.v1 import ingress_backends_pb2 as _ingress_backends_pb2
from cloudless.api.v1 import ingress_options_pb2 as _ingress_options_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class IngressTable(_message.Message):
    __slots__ = ("revision", "more", "enabled", "routes", "certificates", "user_lists", "challenges", "exemptions")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    ROUTES_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    USER_LISTS_FIELD_NUMBER: _ClassVar[int]
    CHALLENGES_FIELD_NUMBER: _ClassVar[int]
    EXEMPTIONS_FIELD_NUMBER: _ClassVar[int]
    revision: int
    more: bool
    enabled: bool
    routes: _containers.RepeatedCompositeFieldContainer[IngressRoute]
    certificates: _containers.RepeatedCompositeFieldContainer[IngressCertificate]
    user_lists: _containers.RepeatedCompositeFieldContainer[IngressUserList]
    challenges: _containers.RepeatedCompositeFieldContainer[IngressChallenge]
    exemptions: _containers.RepeatedCompositeFieldContainer[IngressExemption]
    def __init__(self, revision: _Optional[int] = ..., more: _Optional[bool] = ..., enabled: _Optional[bool] = ..., routes: _Optional[_Iterable[_Union[IngressRoute, _Mapping]]] = ..., certificates: _Optional[_Iterable[_Union[IngressCertificate, _Mapping]]] = ..., user_lists: _Optional[_Iterable[_Union[IngressUserList, _Mapping]]] = ..., challenges: _Optional[_Iterable[_Union[IngressChallenge, _Mapping]]] = ..., exemptions: _Optional[_Iterable[_Union[IngressExemption, _Mapping]]] = ...) -> None: ...

class IngressExemption(_message.Message):
    __slots__ = ("namespace", "ingress", "monitors")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    MONITORS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    ingress: str
    monitors: _ingress_options_pb2.IngressMonitors
    def __init__(self, namespace: _Optional[str] = ..., ingress: _Optional[str] = ..., monitors: _Optional[_Union[_ingress_options_pb2.IngressMonitors, _Mapping]] = ...) -> None: ...

class IngressRoute(_message.Message):
    __slots__ = ("id", "namespace", "ingress", "host", "path", "path_type", "service", "port", "protocol", "strip_prefix", "redirect_to_https", "max_body_size_bytes", "timeout_ms", "user_list", "realm", "allow_from", "closed", "middlewares", "sticky_cookie", "backend_tls", "deny_from", "private", "trusted_proxies", "when", "priority", "forward_auth", "login", "console", "bucket", "devices_from")
    ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    PATH_TYPE_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    STRIP_PREFIX_FIELD_NUMBER: _ClassVar[int]
    REDIRECT_TO_HTTPS_FIELD_NUMBER: _ClassVar[int]
    MAX_BODY_SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    USER_LIST_FIELD_NUMBER: _ClassVar[int]
    REALM_FIELD_NUMBER: _ClassVar[int]
    ALLOW_FROM_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    MIDDLEWARES_FIELD_NUMBER: _ClassVar[int]
    STICKY_COOKIE_FIELD_NUMBER: _ClassVar[int]
    BACKEND_TLS_FIELD_NUMBER: _ClassVar[int]
    DENY_FROM_FIELD_NUMBER: _ClassVar[int]
    PRIVATE_FIELD_NUMBER: _ClassVar[int]
    TRUSTED_PROXIES_FIELD_NUMBER: _ClassVar[int]
    WHEN_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    FORWARD_AUTH_FIELD_NUMBER: _ClassVar[int]
    LOGIN_FIELD_NUMBER: _ClassVar[int]
    CONSOLE_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FROM_FIELD_NUMBER: _ClassVar[int]
    id: str
    namespace: str
    ingress: str
    host: str
    path: str
    path_type: str
    service: str
    port: str
    protocol: str
    strip_prefix: str
    redirect_to_https: bool
    max_body_size_bytes: int
    timeout_ms: int
    user_list: str
    realm: str
    allow_from: _containers.RepeatedScalarFieldContainer[str]
    closed: str
    middlewares: _containers.RepeatedCompositeFieldContainer[_ingress_options_pb2.IngressMiddleware]
    sticky_cookie: _ingress_options_pb2.IngressStickyCookie
    backend_tls: _ingress_options_pb2.IngressBackendTls
    deny_from: _containers.RepeatedScalarFieldContainer[str]
    private: bool
    trusted_proxies: _containers.RepeatedScalarFieldContainer[str]
    when: _containers.RepeatedCompositeFieldContainer[_ingress_options_pb2.IngressCondition]
    priority: int
    forward_auth: _ingress_auth_pb2.IngressForwardAuth
    login: bool
    console: bool
    bucket: _ingress_options_pb2.IngressBucket
    devices_from: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, id: _Optional[str] = ..., namespace: _Optional[str] = ..., ingress: _Optional[str] = ..., host: _Optional[str] = ..., path: _Optional[str] = ..., path_type: _Optional[str] = ..., service: _Optional[str] = ..., port: _Optional[str] = ..., protocol: _Optional[str] = ..., strip_prefix: _Optional[str] = ..., redirect_to_https: _Optional[bool] = ..., max_body_size_bytes: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., user_list: _Optional[str] = ..., realm: _Optional[str] = ..., allow_from: _Optional[_Iterable[str]] = ..., closed: _Optional[str] = ..., middlewares: _Optional[_Iterable[_Union[_ingress_options_pb2.IngressMiddleware, _Mapping]]] = ..., sticky_cookie: _Optional[_Union[_ingress_options_pb2.IngressStickyCookie, _Mapping]] = ..., backend_tls: _Optional[_Union[_ingress_options_pb2.IngressBackendTls, _Mapping]] = ..., deny_from: _Optional[_Iterable[str]] = ..., private: _Optional[bool] = ..., trusted_proxies: _Optional[_Iterable[str]] = ..., when: _Optional[_Iterable[_Union[_ingress_options_pb2.IngressCondition, _Mapping]]] = ..., priority: _Optional[int] = ..., forward_auth: _Optional[_Union[_ingress_auth_pb2.IngressForwardAuth, _Mapping]] = ..., login: _Optional[bool] = ..., console: _Optional[bool] = ..., bucket: _Optional[_Union[_ingress_options_pb2.IngressBucket, _Mapping]] = ..., devices_from: _Optional[_Iterable[str]] = ...) -> None: ...

class IngressCertificate(_message.Message):
    __slots__ = ("id", "hosts", "chain_pem", "key_pem")
    ID_FIELD_NUMBER: _ClassVar[int]
    HOSTS_FIELD_NUMBER: _ClassVar[int]
    CHAIN_PEM_FIELD_NUMBER: _ClassVar[int]
    KEY_PEM_FIELD_NUMBER: _ClassVar[int]
    id: str
    hosts: _containers.RepeatedScalarFieldContainer[str]
    chain_pem: str
    key_pem: str
    def __init__(self, id: _Optional[str] = ..., hosts: _Optional[_Iterable[str]] = ..., chain_pem: _Optional[str] = ..., key_pem: _Optional[str] = ...) -> None: ...

class IngressUserList(_message.Message):
    __slots__ = ("id", "users")
    ID_FIELD_NUMBER: _ClassVar[int]
    USERS_FIELD_NUMBER: _ClassVar[int]
    id: str
    users: _containers.RepeatedCompositeFieldContainer[IngressUser]
    def __init__(self, id: _Optional[str] = ..., users: _Optional[_Iterable[_Union[IngressUser, _Mapping]]] = ...) -> None: ...

class IngressUser(_message.Message):
    __slots__ = ("name", "password_hash")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_HASH_FIELD_NUMBER: _ClassVar[int]
    name: str
    password_hash: str
    def __init__(self, name: _Optional[str] = ..., password_hash: _Optional[str] = ...) -> None: ...

class IngressChallenge(_message.Message):
    __slots__ = ("host", "token", "key_authorization")
    HOST_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    KEY_AUTHORIZATION_FIELD_NUMBER: _ClassVar[int]
    host: str
    token: str
    key_authorization: str
    def __init__(self, host: _Optional[str] = ..., token: _Optional[str] = ..., key_authorization: _Optional[str] = ...) -> None: ...

class IngressReport(_message.Message):
    __slots__ = ("revision", "addresses", "https_addresses", "reason", "message", "rejected", "challenge_tokens", "backends", "closed")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    HTTPS_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REJECTED_FIELD_NUMBER: _ClassVar[int]
    CHALLENGE_TOKENS_FIELD_NUMBER: _ClassVar[int]
    BACKENDS_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    revision: int
    addresses: _containers.RepeatedScalarFieldContainer[str]
    https_addresses: _containers.RepeatedScalarFieldContainer[str]
    reason: str
    message: str
    rejected: _containers.RepeatedCompositeFieldContainer[IngressRejection]
    challenge_tokens: _containers.RepeatedScalarFieldContainer[str]
    backends: _ingress_backends_pb2.IngressBackendChecks
    closed: _containers.RepeatedCompositeFieldContainer[_ingress_backends_pb2.IngressClosedPort]
    def __init__(self, revision: _Optional[int] = ..., addresses: _Optional[_Iterable[str]] = ..., https_addresses: _Optional[_Iterable[str]] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ..., rejected: _Optional[_Iterable[_Union[IngressRejection, _Mapping]]] = ..., challenge_tokens: _Optional[_Iterable[str]] = ..., backends: _Optional[_Union[_ingress_backends_pb2.IngressBackendChecks, _Mapping]] = ..., closed: _Optional[_Iterable[_Union[_ingress_backends_pb2.IngressClosedPort, _Mapping]]] = ...) -> None: ...

class IngressRejection(_message.Message):
    __slots__ = ("id", "message")
    ID_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    id: str
    message: str
    def __init__(self, id: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...
