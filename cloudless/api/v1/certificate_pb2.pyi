# mypy: ignore-errors
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class CertificateStatus(_message.Message):
    __slots__ = ("host", "issuer", "state", "expires_at_ms", "renew_at_ms", "last_error", "remedy", "next_attempt_at_ms", "not_before_ms")
    HOST_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    RENEW_AT_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_ERROR_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    NEXT_ATTEMPT_AT_MS_FIELD_NUMBER: _ClassVar[int]
    NOT_BEFORE_MS_FIELD_NUMBER: _ClassVar[int]
    host: str
    issuer: str
    state: str
    expires_at_ms: int
    renew_at_ms: int
    last_error: str
    remedy: str
    next_attempt_at_ms: int
    not_before_ms: int
    def __init__(self, host: _Optional[str] = ..., issuer: _Optional[str] = ..., state: _Optional[str] = ..., expires_at_ms: _Optional[int] = ..., renew_at_ms: _Optional[int] = ..., last_error: _Optional[str] = ..., remedy: _Optional[str] = ..., next_attempt_at_ms: _Optional[int] = ..., not_before_ms: _Optional[int] = ...) -> None: ...

class StoredCertificate(_message.Message):
    __slots__ = ("issuer", "source", "serial", "not_before_ms", "expires_at_ms", "renew_at_ms", "secret_created_at_ms", "secret_version", "issued_at_ms")
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    SERIAL_FIELD_NUMBER: _ClassVar[int]
    NOT_BEFORE_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    RENEW_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SECRET_CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SECRET_VERSION_FIELD_NUMBER: _ClassVar[int]
    ISSUED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    issuer: str
    source: str
    serial: str
    not_before_ms: int
    expires_at_ms: int
    renew_at_ms: int
    secret_created_at_ms: int
    secret_version: int
    issued_at_ms: int
    def __init__(self, issuer: _Optional[str] = ..., source: _Optional[str] = ..., serial: _Optional[str] = ..., not_before_ms: _Optional[int] = ..., expires_at_ms: _Optional[int] = ..., renew_at_ms: _Optional[int] = ..., secret_created_at_ms: _Optional[int] = ..., secret_version: _Optional[int] = ..., issued_at_ms: _Optional[int] = ...) -> None: ...

class AcmeOrder(_message.Message):
    __slots__ = ("directory_url", "url", "token", "key_authorization", "served_by", "created_at_ms", "dns_value")
    DIRECTORY_URL_FIELD_NUMBER: _ClassVar[int]
    URL_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    KEY_AUTHORIZATION_FIELD_NUMBER: _ClassVar[int]
    SERVED_BY_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    DNS_VALUE_FIELD_NUMBER: _ClassVar[int]
    directory_url: str
    url: str
    token: str
    key_authorization: str
    served_by: _containers.RepeatedScalarFieldContainer[str]
    created_at_ms: int
    dns_value: str
    def __init__(self, directory_url: _Optional[str] = ..., url: _Optional[str] = ..., token: _Optional[str] = ..., key_authorization: _Optional[str] = ..., served_by: _Optional[_Iterable[str]] = ..., created_at_ms: _Optional[int] = ..., dns_value: _Optional[str] = ...) -> None: ...

class ChallengeRecord(_message.Message):
    __slots__ = ("name", "value", "secret", "validate_at_ms", "visible", "removals", "remove_at_ms")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_AT_MS_FIELD_NUMBER: _ClassVar[int]
    VISIBLE_FIELD_NUMBER: _ClassVar[int]
    REMOVALS_FIELD_NUMBER: _ClassVar[int]
    REMOVE_AT_MS_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: str
    secret: str
    validate_at_ms: int
    visible: bool
    removals: int
    remove_at_ms: int
    def __init__(self, name: _Optional[str] = ..., value: _Optional[str] = ..., secret: _Optional[str] = ..., validate_at_ms: _Optional[int] = ..., visible: _Optional[bool] = ..., removals: _Optional[int] = ..., remove_at_ms: _Optional[int] = ...) -> None: ...

class AcmeBackoff(_message.Message):
    __slots__ = ("directory_url", "failures", "failed_at_ms", "retry_at_ms", "retry_after_ms", "error", "remedy")
    DIRECTORY_URL_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    FAILED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    RETRY_AT_MS_FIELD_NUMBER: _ClassVar[int]
    RETRY_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    directory_url: str
    failures: int
    failed_at_ms: int
    retry_at_ms: int
    retry_after_ms: int
    error: str
    remedy: str
    def __init__(self, directory_url: _Optional[str] = ..., failures: _Optional[int] = ..., failed_at_ms: _Optional[int] = ..., retry_at_ms: _Optional[int] = ..., retry_after_ms: _Optional[int] = ..., error: _Optional[str] = ..., remedy: _Optional[str] = ...) -> None: ...

class HostCertificate(_message.Message):
    __slots__ = ("host", "namespace", "ingress", "issuer", "stored", "order", "backoff", "problem", "remedy", "revision", "dns_records")
    HOST_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    STORED_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    DNS_RECORDS_FIELD_NUMBER: _ClassVar[int]
    host: str
    namespace: str
    ingress: str
    issuer: str
    stored: StoredCertificate
    order: AcmeOrder
    backoff: AcmeBackoff
    problem: str
    remedy: str
    revision: int
    dns_records: _containers.RepeatedCompositeFieldContainer[ChallengeRecord]
    def __init__(self, host: _Optional[str] = ..., namespace: _Optional[str] = ..., ingress: _Optional[str] = ..., issuer: _Optional[str] = ..., stored: _Optional[_Union[StoredCertificate, _Mapping]] = ..., order: _Optional[_Union[AcmeOrder, _Mapping]] = ..., backoff: _Optional[_Union[AcmeBackoff, _Mapping]] = ..., problem: _Optional[str] = ..., remedy: _Optional[str] = ..., revision: _Optional[int] = ..., dns_records: _Optional[_Iterable[_Union[ChallengeRecord, _Mapping]]] = ...) -> None: ...

class ServeChallenges(_message.Message):
    __slots__ = ("node_id", "hosts", "tokens")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    HOSTS_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    hosts: _containers.RepeatedScalarFieldContainer[str]
    tokens: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, node_id: _Optional[str] = ..., hosts: _Optional[_Iterable[str]] = ..., tokens: _Optional[_Iterable[str]] = ...) -> None: ...

class AcmeAgreement(_message.Message):
    __slots__ = ("directory_url", "contact", "ca_pem", "agreed_at_ms", "revision")
    DIRECTORY_URL_FIELD_NUMBER: _ClassVar[int]
    CONTACT_FIELD_NUMBER: _ClassVar[int]
    CA_PEM_FIELD_NUMBER: _ClassVar[int]
    AGREED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    directory_url: str
    contact: str
    ca_pem: str
    agreed_at_ms: int
    revision: int
    def __init__(self, directory_url: _Optional[str] = ..., contact: _Optional[str] = ..., ca_pem: _Optional[str] = ..., agreed_at_ms: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...

class SetAcmeAgreement(_message.Message):
    __slots__ = ("directory_url", "contact", "ca_pem")
    DIRECTORY_URL_FIELD_NUMBER: _ClassVar[int]
    CONTACT_FIELD_NUMBER: _ClassVar[int]
    CA_PEM_FIELD_NUMBER: _ClassVar[int]
    directory_url: str
    contact: str
    ca_pem: str
    def __init__(self, directory_url: _Optional[str] = ..., contact: _Optional[str] = ..., ca_pem: _Optional[str] = ...) -> None: ...
