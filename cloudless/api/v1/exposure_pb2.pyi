# mypy: ignore-errors
from cloudless.api.v1 import change_pb2 as _change_pb2
from cloudless.api.v1 import ingress_pb2 as _ingress_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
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
    def __init__(self, networks: _Optional[_Iterable[str]] = ..., devices: _Optional[bool] = ..., except_networks: _Optional[_Iterable[str]] = ..., login_users: _Optional[_Iterable[str]] = ..., login_groups: _Optional[_Iterable[str]] = ..., password_secret: _Optional[str] = ..., checker: _Optional[str] = ..., credential: _Optional[str] = ..., device_networks: _Optional[_Iterable[str]] = ...) -> None: ...

class Exposure(_message.Message):
    __slots__ = ("type", "kind", "namespace", "name", "app", "address", "target", "audience", "audience_kind", "open_to", "host", "port", "domain", "service", "outage", "taken_down")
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
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    OUTAGE_FIELD_NUMBER: _ClassVar[int]
    TAKEN_DOWN_FIELD_NUMBER: _ClassVar[int]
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
    service: str
    outage: str
    taken_down: str
    def __init__(self, type: _Optional[str] = ..., kind: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ..., app: _Optional[str] = ..., address: _Optional[str] = ..., target: _Optional[str] = ..., audience: _Optional[_Union[Audience, _Mapping]] = ..., audience_kind: _Optional[str] = ..., open_to: _Optional[str] = ..., host: _Optional[str] = ..., port: _Optional[int] = ..., domain: _Optional[bool] = ..., service: _Optional[str] = ..., outage: _Optional[str] = ..., taken_down: _Optional[str] = ...) -> None: ...

class ListExposuresRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces", "app", "only_records")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    ONLY_RECORDS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    app: str
    only_records: bool
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ..., app: _Optional[str] = ..., only_records: _Optional[bool] = ...) -> None: ...

class ListExposuresResponse(_message.Message):
    __slots__ = ("exposures", "omitted", "remembered", "records")
    EXPOSURES_FIELD_NUMBER: _ClassVar[int]
    OMITTED_FIELD_NUMBER: _ClassVar[int]
    REMEMBERED_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    exposures: _containers.RepeatedCompositeFieldContainer[Exposure]
    omitted: int
    remembered: _containers.RepeatedCompositeFieldContainer[Exposure]
    records: _containers.RepeatedCompositeFieldContainer[HostAudience]
    def __init__(self, exposures: _Optional[_Iterable[_Union[Exposure, _Mapping]]] = ..., omitted: _Optional[int] = ..., remembered: _Optional[_Iterable[_Union[Exposure, _Mapping]]] = ..., records: _Optional[_Iterable[_Union[HostAudience, _Mapping]]] = ...) -> None: ...

class PutDomainRequest(_message.Message):
    __slots__ = ("namespace", "name", "host", "service", "port", "anyone", "networks", "devices", "users", "groups", "dry_run", "add", "remove_users", "allow_wider")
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
    ADD_FIELD_NUMBER: _ClassVar[int]
    REMOVE_USERS_FIELD_NUMBER: _ClassVar[int]
    ALLOW_WIDER_FIELD_NUMBER: _ClassVar[int]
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
    add: bool
    remove_users: _containers.RepeatedScalarFieldContainer[str]
    allow_wider: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., host: _Optional[str] = ..., service: _Optional[str] = ..., port: _Optional[int] = ..., anyone: _Optional[bool] = ..., networks: _Optional[_Iterable[str]] = ..., devices: _Optional[bool] = ..., users: _Optional[_Iterable[str]] = ..., groups: _Optional[_Iterable[str]] = ..., dry_run: _Optional[bool] = ..., add: _Optional[bool] = ..., remove_users: _Optional[_Iterable[str]] = ..., allow_wider: _Optional[bool] = ...) -> None: ...

class PutDomainResponse(_message.Message):
    __slots__ = ("changed", "exposures", "plan", "service", "port", "guessed", "earlier")
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    EXPOSURES_FIELD_NUMBER: _ClassVar[int]
    PLAN_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    GUESSED_FIELD_NUMBER: _ClassVar[int]
    EARLIER_FIELD_NUMBER: _ClassVar[int]
    changed: str
    exposures: _containers.RepeatedCompositeFieldContainer[Exposure]
    plan: _change_pb2.ChangePlan
    service: str
    port: int
    guessed: bool
    earlier: Audience
    def __init__(self, changed: _Optional[str] = ..., exposures: _Optional[_Iterable[_Union[Exposure, _Mapping]]] = ..., plan: _Optional[_Union[_change_pb2.ChangePlan, _Mapping]] = ..., service: _Optional[str] = ..., port: _Optional[int] = ..., guessed: _Optional[bool] = ..., earlier: _Optional[_Union[Audience, _Mapping]] = ...) -> None: ...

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
    def __init__(self, checks: _Optional[_Iterable[_Union[DomainCheck, _Mapping]]] = ..., offers_acme: _Optional[bool] = ...) -> None: ...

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
    def __init__(self, directory_url: _Optional[str] = ..., source: _Optional[str] = ..., agreed: _Optional[bool] = ..., agreed_at_ms: _Optional[int] = ..., contact: _Optional[str] = ..., has_own_root: _Optional[bool] = ...) -> None: ...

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
    def __init__(self, agree_to_terms: _Optional[bool] = ..., directory_url: _Optional[str] = ..., contact: _Optional[str] = ..., ca_pem: _Optional[str] = ...) -> None: ...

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

class KnownBypass(_message.Message):
    __slots__ = ("name", "path", "audience", "volumes", "agreed")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    AGREED_FIELD_NUMBER: _ClassVar[int]
    name: str
    path: str
    audience: Audience
    volumes: _containers.RepeatedScalarFieldContainer[str]
    agreed: bool
    def __init__(self, name: _Optional[str] = ..., path: _Optional[str] = ..., audience: _Optional[_Union[Audience, _Mapping]] = ..., volumes: _Optional[_Iterable[str]] = ..., agreed: _Optional[bool] = ...) -> None: ...

class HostGuard(_message.Message):
    __slots__ = ("host", "path", "audience", "by_hand", "declared", "app", "ingress", "serves", "bypasses")
    HOST_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    BY_HAND_FIELD_NUMBER: _ClassVar[int]
    DECLARED_FIELD_NUMBER: _ClassVar[int]
    APP_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    SERVES_FIELD_NUMBER: _ClassVar[int]
    BYPASSES_FIELD_NUMBER: _ClassVar[int]
    host: str
    path: str
    audience: Audience
    by_hand: _ingress_pb2.IngressSpec
    declared: bool
    app: str
    ingress: str
    serves: _containers.RepeatedScalarFieldContainer[str]
    bypasses: _containers.RepeatedCompositeFieldContainer[KnownBypass]
    def __init__(self, host: _Optional[str] = ..., path: _Optional[str] = ..., audience: _Optional[_Union[Audience, _Mapping]] = ..., by_hand: _Optional[_Union[_ingress_pb2.IngressSpec, _Mapping]] = ..., declared: _Optional[bool] = ..., app: _Optional[str] = ..., ingress: _Optional[str] = ..., serves: _Optional[_Iterable[str]] = ..., bypasses: _Optional[_Iterable[_Union[KnownBypass, _Mapping]]] = ...) -> None: ...

class HostAudience(_message.Message):
    __slots__ = ("metadata", "spec", "revision")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: HostAudienceSpec
    revision: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[HostAudienceSpec, _Mapping]] = ..., revision: _Optional[int] = ...) -> None: ...

class HostAudienceSpec(_message.Message):
    __slots__ = ("guards",)
    GUARDS_FIELD_NUMBER: _ClassVar[int]
    guards: _containers.RepeatedCompositeFieldContainer[HostGuard]
    def __init__(self, guards: _Optional[_Iterable[_Union[HostGuard, _Mapping]]] = ...) -> None: ...

class SetHostAudience(_message.Message):
    __slots__ = ("namespace", "host", "spec", "expected_revision", "apps")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    APPS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    host: str
    spec: HostAudienceSpec
    expected_revision: int
    apps: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., host: _Optional[str] = ..., spec: _Optional[_Union[HostAudienceSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., apps: _Optional[_Iterable[str]] = ...) -> None: ...
