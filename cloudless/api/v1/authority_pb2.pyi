# mypy: ignore-errors
from cloudless.api.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AuthorityRoot(_message.Message):
    __slots__ = ("sha256", "root_pem", "issuing_pem", "cross_pem")
    SHA256_FIELD_NUMBER: _ClassVar[int]
    ROOT_PEM_FIELD_NUMBER: _ClassVar[int]
    ISSUING_PEM_FIELD_NUMBER: _ClassVar[int]
    CROSS_PEM_FIELD_NUMBER: _ClassVar[int]
    sha256: str
    root_pem: str
    issuing_pem: str
    cross_pem: str
    def __init__(self, sha256: _Optional[str] = ..., root_pem: _Optional[str] = ..., issuing_pem: _Optional[str] = ..., cross_pem: _Optional[str] = ...) -> None: ...

class Authority(_message.Message):
    __slots__ = ("roots", "phase", "signing", "other", "step", "changed_at_ms", "acknowledged", "revision")
    ROOTS_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    SIGNING_FIELD_NUMBER: _ClassVar[int]
    OTHER_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    CHANGED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    roots: _containers.RepeatedCompositeFieldContainer[AuthorityRoot]
    phase: str
    signing: str
    other: str
    step: int
    changed_at_ms: int
    acknowledged: _containers.RepeatedScalarFieldContainer[str]
    revision: int
    def __init__(self, roots: _Optional[_Iterable[_Union[AuthorityRoot, _Mapping]]] = ..., phase: _Optional[str] = ..., signing: _Optional[str] = ..., other: _Optional[str] = ..., step: _Optional[int] = ..., changed_at_ms: _Optional[int] = ..., acknowledged: _Optional[_Iterable[str]] = ..., revision: _Optional[int] = ...) -> None: ...

class MemberCertificate(_message.Message):
    __slots__ = ("member", "public_key_sha256", "root_sha256", "expires_at_ms", "ttl_ms", "reissuable", "revision", "description", "created_at_ms", "used_at_ms", "made_with")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_SHA256_FIELD_NUMBER: _ClassVar[int]
    ROOT_SHA256_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    REISSUABLE_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    USED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    MADE_WITH_FIELD_NUMBER: _ClassVar[int]
    member: str
    public_key_sha256: str
    root_sha256: str
    expires_at_ms: int
    ttl_ms: int
    reissuable: bool
    revision: int
    description: str
    created_at_ms: int
    used_at_ms: int
    made_with: _containers.RepeatedCompositeFieldContainer[_types_pb2.CredentialUse]
    def __init__(self, member: _Optional[str] = ..., public_key_sha256: _Optional[str] = ..., root_sha256: _Optional[str] = ..., expires_at_ms: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., reissuable: _Optional[bool] = ..., revision: _Optional[int] = ..., description: _Optional[str] = ..., created_at_ms: _Optional[int] = ..., used_at_ms: _Optional[int] = ..., made_with: _Optional[_Iterable[_Union[_types_pb2.CredentialUse, _Mapping]]] = ...) -> None: ...

class StartAuthorityRotation(_message.Message):
    __slots__ = ("current", "next", "step")
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    current: AuthorityRoot
    next: AuthorityRoot
    step: int
    def __init__(self, current: _Optional[_Union[AuthorityRoot, _Mapping]] = ..., next: _Optional[_Union[AuthorityRoot, _Mapping]] = ..., step: _Optional[int] = ...) -> None: ...

class AcknowledgeAuthority(_message.Message):
    __slots__ = ("coordinator_id", "step")
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    coordinator_id: str
    step: int
    def __init__(self, coordinator_id: _Optional[str] = ..., step: _Optional[int] = ...) -> None: ...

class FinishAuthorityRotation(_message.Message):
    __slots__ = ("step",)
    STEP_FIELD_NUMBER: _ClassVar[int]
    step: int
    def __init__(self, step: _Optional[int] = ...) -> None: ...

class AbortAuthorityRotation(_message.Message):
    __slots__ = ("step",)
    STEP_FIELD_NUMBER: _ClassVar[int]
    step: int
    def __init__(self, step: _Optional[int] = ...) -> None: ...

class RecordCertificates(_message.Message):
    __slots__ = ("certificates",)
    CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    certificates: _containers.RepeatedCompositeFieldContainer[MemberCertificate]
    def __init__(self, certificates: _Optional[_Iterable[_Union[MemberCertificate, _Mapping]]] = ...) -> None: ...

class RootStatus(_message.Message):
    __slots__ = ("sha256", "role", "expires_at_ms")
    SHA256_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    sha256: str
    role: str
    expires_at_ms: int
    def __init__(self, sha256: _Optional[str] = ..., role: _Optional[str] = ..., expires_at_ms: _Optional[int] = ...) -> None: ...

class RootDependent(_message.Message):
    __slots__ = ("member", "public_key_sha256", "blocking", "detail")
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_SHA256_FIELD_NUMBER: _ClassVar[int]
    BLOCKING_FIELD_NUMBER: _ClassVar[int]
    DETAIL_FIELD_NUMBER: _ClassVar[int]
    member: str
    public_key_sha256: str
    blocking: bool
    detail: str
    def __init__(self, member: _Optional[str] = ..., public_key_sha256: _Optional[str] = ..., blocking: _Optional[bool] = ..., detail: _Optional[str] = ...) -> None: ...

class AuthorityStatus(_message.Message):
    __slots__ = ("phase", "changed_at_ms", "roots", "dependents")
    PHASE_FIELD_NUMBER: _ClassVar[int]
    CHANGED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    ROOTS_FIELD_NUMBER: _ClassVar[int]
    DEPENDENTS_FIELD_NUMBER: _ClassVar[int]
    phase: str
    changed_at_ms: int
    roots: _containers.RepeatedCompositeFieldContainer[RootStatus]
    dependents: _containers.RepeatedCompositeFieldContainer[RootDependent]
    def __init__(self, phase: _Optional[str] = ..., changed_at_ms: _Optional[int] = ..., roots: _Optional[_Iterable[_Union[RootStatus, _Mapping]]] = ..., dependents: _Optional[_Iterable[_Union[RootDependent, _Mapping]]] = ...) -> None: ...

class GetAuthorityStatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetAuthorityStatusResponse(_message.Message):
    __slots__ = ("status",)
    STATUS_FIELD_NUMBER: _ClassVar[int]
    status: AuthorityStatus
    def __init__(self, status: _Optional[_Union[AuthorityStatus, _Mapping]] = ...) -> None: ...

class RotateAuthorityRequest(_message.Message):
    __slots__ = ("current_root_sha256", "force")
    CURRENT_ROOT_SHA256_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    current_root_sha256: str
    force: bool
    def __init__(self, current_root_sha256: _Optional[str] = ..., force: _Optional[bool] = ...) -> None: ...

class RotateAuthorityResponse(_message.Message):
    __slots__ = ("status",)
    STATUS_FIELD_NUMBER: _ClassVar[int]
    status: AuthorityStatus
    def __init__(self, status: _Optional[_Union[AuthorityStatus, _Mapping]] = ...) -> None: ...

class FinishAuthorityRotationRequest(_message.Message):
    __slots__ = ("force",)
    FORCE_FIELD_NUMBER: _ClassVar[int]
    force: bool
    def __init__(self, force: _Optional[bool] = ...) -> None: ...

class FinishAuthorityRotationResponse(_message.Message):
    __slots__ = ("status",)
    STATUS_FIELD_NUMBER: _ClassVar[int]
    status: AuthorityStatus
    def __init__(self, status: _Optional[_Union[AuthorityStatus, _Mapping]] = ...) -> None: ...

class AbortAuthorityRotationRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AbortAuthorityRotationResponse(_message.Message):
    __slots__ = ("status",)
    STATUS_FIELD_NUMBER: _ClassVar[int]
    status: AuthorityStatus
    def __init__(self, status: _Optional[_Union[AuthorityStatus, _Mapping]] = ...) -> None: ...

class GetTrustBundleRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetTrustBundleResponse(_message.Message):
    __slots__ = ("trust_bundle_pem", "issuing_pem", "history_pem", "wall_clock_ms")
    TRUST_BUNDLE_PEM_FIELD_NUMBER: _ClassVar[int]
    ISSUING_PEM_FIELD_NUMBER: _ClassVar[int]
    HISTORY_PEM_FIELD_NUMBER: _ClassVar[int]
    WALL_CLOCK_MS_FIELD_NUMBER: _ClassVar[int]
    trust_bundle_pem: str
    issuing_pem: str
    history_pem: str
    wall_clock_ms: int
    def __init__(self, trust_bundle_pem: _Optional[str] = ..., issuing_pem: _Optional[str] = ..., history_pem: _Optional[str] = ..., wall_clock_ms: _Optional[int] = ...) -> None: ...

class ReissueCertificateRequest(_message.Message):
    __slots__ = ("csr_der", "held_chain_pem")
    CSR_DER_FIELD_NUMBER: _ClassVar[int]
    HELD_CHAIN_PEM_FIELD_NUMBER: _ClassVar[int]
    csr_der: bytes
    held_chain_pem: str
    def __init__(self, csr_der: _Optional[bytes] = ..., held_chain_pem: _Optional[str] = ...) -> None: ...

class ReissueCertificateResponse(_message.Message):
    __slots__ = ("certificate_chain_pem", "expires_at_ms")
    CERTIFICATE_CHAIN_PEM_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    certificate_chain_pem: str
    expires_at_ms: int
    def __init__(self, certificate_chain_pem: _Optional[str] = ..., expires_at_ms: _Optional[int] = ...) -> None: ...
