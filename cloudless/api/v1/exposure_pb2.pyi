# mypy: ignore-errors
from cloudless.api.v1 import change_pb2 as _change_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Audience(_message.Message):
    __slots__ = ("networks", "devices", "except_networks", "login_users", "login_groups", "password_secret", "checker", "credential", "device_networks")
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    EXCEPT_NETWORKS_FIELD_NUMBER: _ClassVar[int]
    LOGIN_USERS_FIELD_NUMBER: _ClassVar[int]
    LOGIN_GROUPS_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_SECRET_FIELD_NUMBER: _ClassVar[int]
    CHECKER_FIELD_NUMBER: _ClassVar[int]
    CREDENTIAL_FIELD_NUMBER: _ClassVar[int]
    DEVICE_NETWORKS_FIELD_NUMBER: _ClassVar[int]
    networks: _containers.RepeatedScalarFieldContainer[str]
    devices: bool
    except_networks: _containers.RepeatedScalarFieldContainer[str]
    login_users: _containers.RepeatedScalarFieldContainer[str]
    login_groups: _containers.RepeatedScalarFieldContainer[str]
    password_secret: str
    checker: str
    credential: str
    device_networks: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, networks: _Optional[_Iterable[str]] = ..., devices: bool = ..., except_networks: _Optional[_Iterable[str]] = ..., login_users: _Optional[_Iterable[str]] = ..., login_groups: _Optional[_Iterable[str]] = ..., password_secret: _Optional[str] = ..., checker: _Optional[str] = ..., credential: _Optional[str] = ..., device_networks: _Optional[_Iterable[str]] = ...) -> None: ...

class Exposure(_message.Message):
    __slots__ = ("type", "kind", "namespace", "name", "app", "address", "target", "audience", "audience_kind", "open_to", "host", "port", "domain")
    TYPE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    AUDIENCE_KIND_FIELD_NUMBER: _ClassVar[int]
    OPEN_TO_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    DOMAIN_FIELD_NUMBER: _ClassVar[int]
    type: str
    kind: str
    namespace: str
    name: str
    app: str
    address: str
    target: str
    audience: Audience
    audience_kind: str
    open_to: str
    host: str
    port: int
    domain: bool
    def __init__(self, type: _Optional[str] = ..., kind: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ..., app: _Optional[str] = ..., address: _Optional[str] = ..., target: _Optional[str] = ..., audience: _Optional[_Union[Audience, _Mapping]] = ..., audience_kind: _Optional[str] = ..., open_to: _Optional[str] = ..., host: _Optional[str] = ..., port: _Optional[int] = ..., domain: bool = ...) -> None: ...

class ListExposuresRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces", "app")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    app: str
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: bool = ..., app: _Optional[str] = ...) -> None: ...

class ListExposuresResponse(_message.Message):
    __slots__ = ("exposures", "omitted")
    EXPOSURES_FIELD_NUMBER: _ClassVar[int]
    OMITTED_FIELD_NUMBER: _ClassVar[int]
    exposures: _containers.RepeatedCompositeFieldContainer[Exposure]
    omitted: int
    def __init__(self, exposures: _Optional[_Iterable[_Union[Exposure, _Mapping]]] = ..., omitted: _Optional[int] = ...) -> None: ...

class PutDomainRequest(_message.Message):
    __slots__ = ("namespace", "name", "host", "service", "port", "anyone", "networks", "devices", "users", "groups", "dry_run")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    ANYONE_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    USERS_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    host: str
    service: str
    port: int
    anyone: bool
    networks: _containers.RepeatedScalarFieldContainer[str]
    devices: bool
    users: _containers.RepeatedScalarFieldContainer[str]
    groups: _containers.RepeatedScalarFieldContainer[str]
    dry_run: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., host: _Optional[str] = ..., service: _Optional[str] = ..., port: _Optional[int] = ..., anyone: bool = ..., networks: _Optional[_Iterable[str]] = ..., devices: bool = ..., users: _Optional[_Iterable[str]] = ..., groups: _Optional[_Iterable[str]] = ..., dry_run: bool = ...) -> None: ...

class PutDomainResponse(_message.Message):
    __slots__ = ("changed", "exposures", "plan")
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    EXPOSURES_FIELD_NUMBER: _ClassVar[int]
    PLAN_FIELD_NUMBER: _ClassVar[int]
    changed: str
    exposures: _containers.RepeatedCompositeFieldContainer[Exposure]
    plan: _change_pb2.ChangePlan
    def __init__(self, changed: _Optional[str] = ..., exposures: _Optional[_Iterable[_Union[Exposure, _Mapping]]] = ..., plan: _Optional[_Union[_change_pb2.ChangePlan, _Mapping]] = ...) -> None: ...

class DeleteDomainRequest(_message.Message):
    __slots__ = ("namespace", "name", "host")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    host: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., host: _Optional[str] = ...) -> None: ...

class DeleteDomainResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DomainCheck(_message.Message):
    __slots__ = ("name", "state", "message", "remedy")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    name: str
    state: str
    message: str
    remedy: str
    def __init__(self, name: _Optional[str] = ..., state: _Optional[str] = ..., message: _Optional[str] = ..., remedy: _Optional[str] = ...) -> None: ...

class CheckDomainRequest(_message.Message):
    __slots__ = ("namespace", "host")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    host: str
    def __init__(self, namespace: _Optional[str] = ..., host: _Optional[str] = ...) -> None: ...

class CheckDomainResponse(_message.Message):
    __slots__ = ("checks", "offers_acme")
    CHECKS_FIELD_NUMBER: _ClassVar[int]
    OFFERS_ACME_FIELD_NUMBER: _ClassVar[int]
    checks: _containers.RepeatedCompositeFieldContainer[DomainCheck]
    offers_acme: bool
    def __init__(self, checks: _Optional[_Iterable[_Union[DomainCheck, _Mapping]]] = ..., offers_acme: bool = ...) -> None: ...

class GetAcmeRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetAcmeResponse(_message.Message):
    __slots__ = ("directory_url", "source", "agreed", "agreed_at_ms", "contact", "has_own_root")
    DIRECTORY_URL_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    AGREED_FIELD_NUMBER: _ClassVar[int]
    AGREED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    CONTACT_FIELD_NUMBER: _ClassVar[int]
    HAS_OWN_ROOT_FIELD_NUMBER: _ClassVar[int]
    directory_url: str
    source: str
    agreed: bool
    agreed_at_ms: int
    contact: str
    has_own_root: bool
    def __init__(self, directory_url: _Optional[str] = ..., source: _Optional[str] = ..., agreed: bool = ..., agreed_at_ms: _Optional[int] = ..., contact: _Optional[str] = ..., has_own_root: bool = ...) -> None: ...

class PutAcmeRequest(_message.Message):
    __slots__ = ("agree_to_terms", "directory_url", "contact", "ca_pem")
    AGREE_TO_TERMS_FIELD_NUMBER: _ClassVar[int]
    DIRECTORY_URL_FIELD_NUMBER: _ClassVar[int]
    CONTACT_FIELD_NUMBER: _ClassVar[int]
    CA_PEM_FIELD_NUMBER: _ClassVar[int]
    agree_to_terms: bool
    directory_url: str
    contact: str
    ca_pem: str
    def __init__(self, agree_to_terms: bool = ..., directory_url: _Optional[str] = ..., contact: _Optional[str] = ..., ca_pem: _Optional[str] = ...) -> None: ...

class PutAcmeResponse(_message.Message):
    __slots__ = ("changed",)
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    changed: str
    def __init__(self, changed: _Optional[str] = ...) -> None: ...

class DeleteAcmeRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeleteAcmeResponse(_message.Message):
    __slots__ = ("changed",)
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    changed: str
    def __init__(self, changed: _Optional[str] = ...) -> None: ...
