# mypy: ignore-errors
from cloudless.api.v1 import access_pb2 as _access_pb2
from cloudless.api.v1 import auth_pb2 as _auth_pb2
from cloudless.api.v1 import authority_pb2 as _authority_pb2
from cloudless.api.v1 import master_key_pb2 as _master_key_pb2
from cloudless.api.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Person(_message.Message):
    __slots__ = ("name", "bindings", "created_at_ms", "revoked", "revision", "actor", "status", "has_password", "invited_by", "invitation_expires_at_ms", "sessions", "tokens", "certificates", "devices", "sites", "has_second_factor", "recovery_codes_left")
    NAME_FIELD_NUMBER: _ClassVar[int]
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REVOKED_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    HAS_PASSWORD_FIELD_NUMBER: _ClassVar[int]
    INVITED_BY_FIELD_NUMBER: _ClassVar[int]
    INVITATION_EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    SITES_FIELD_NUMBER: _ClassVar[int]
    HAS_SECOND_FACTOR_FIELD_NUMBER: _ClassVar[int]
    RECOVERY_CODES_LEFT_FIELD_NUMBER: _ClassVar[int]
    name: str
    bindings: _containers.RepeatedCompositeFieldContainer[_types_pb2.RoleBinding]
    created_at_ms: int
    revoked: bool
    revision: int
    actor: str
    status: str
    has_password: bool
    invited_by: str
    invitation_expires_at_ms: int
    sessions: _containers.RepeatedCompositeFieldContainer[_auth_pb2.ApiToken]
    tokens: _containers.RepeatedCompositeFieldContainer[_auth_pb2.ApiToken]
    certificates: _containers.RepeatedCompositeFieldContainer[PersonCertificate]
    devices: _containers.RepeatedCompositeFieldContainer[_access_pb2.AccessDevice]
    sites: _containers.RepeatedCompositeFieldContainer[PersonSite]
    has_second_factor: bool
    recovery_codes_left: int
    def __init__(self, name: _Optional[str] = ..., bindings: _Optional[_Iterable[_Union[_types_pb2.RoleBinding, _Mapping]]] = ..., created_at_ms: _Optional[int] = ..., revoked: _Optional[bool] = ..., revision: _Optional[int] = ..., actor: _Optional[str] = ..., status: _Optional[str] = ..., has_password: _Optional[bool] = ..., invited_by: _Optional[str] = ..., invitation_expires_at_ms: _Optional[int] = ..., sessions: _Optional[_Iterable[_Union[_auth_pb2.ApiToken, _Mapping]]] = ..., tokens: _Optional[_Iterable[_Union[_auth_pb2.ApiToken, _Mapping]]] = ..., certificates: _Optional[_Iterable[_Union[PersonCertificate, _Mapping]]] = ..., devices: _Optional[_Iterable[_Union[_access_pb2.AccessDevice, _Mapping]]] = ..., sites: _Optional[_Iterable[_Union[PersonSite, _Mapping]]] = ..., has_second_factor: _Optional[bool] = ..., recovery_codes_left: _Optional[int] = ...) -> None: ...

class PersonCertificate(_message.Message):
    __slots__ = ("public_key_sha256", "expires_at_ms")
    PUBLIC_KEY_SHA256_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    public_key_sha256: str
    expires_at_ms: int
    def __init__(self, public_key_sha256: _Optional[str] = ..., expires_at_ms: _Optional[int] = ...) -> None: ...

class PersonSite(_message.Message):
    __slots__ = ("namespace", "ingress", "host", "url")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    URL_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    ingress: str
    host: str
    url: str
    def __init__(self, namespace: _Optional[str] = ..., ingress: _Optional[str] = ..., host: _Optional[str] = ..., url: _Optional[str] = ...) -> None: ...

class ListPeopleRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListPeopleResponse(_message.Message):
    __slots__ = ("people", "console_url", "second_factor_required")
    PEOPLE_FIELD_NUMBER: _ClassVar[int]
    CONSOLE_URL_FIELD_NUMBER: _ClassVar[int]
    SECOND_FACTOR_REQUIRED_FIELD_NUMBER: _ClassVar[int]
    people: _containers.RepeatedCompositeFieldContainer[Person]
    console_url: str
    second_factor_required: bool
    def __init__(self, people: _Optional[_Iterable[_Union[Person, _Mapping]]] = ..., console_url: _Optional[str] = ..., second_factor_required: _Optional[bool] = ...) -> None: ...

class GetProfileRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetProfileResponse(_message.Message):
    __slots__ = ("person", "login_command")
    PERSON_FIELD_NUMBER: _ClassVar[int]
    LOGIN_COMMAND_FIELD_NUMBER: _ClassVar[int]
    person: Person
    login_command: str
    def __init__(self, person: _Optional[_Union[Person, _Mapping]] = ..., login_command: _Optional[str] = ...) -> None: ...

class InvitePersonRequest(_message.Message):
    __slots__ = ("name", "bindings", "ttl_ms", "reset")
    NAME_FIELD_NUMBER: _ClassVar[int]
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    RESET_FIELD_NUMBER: _ClassVar[int]
    name: str
    bindings: _containers.RepeatedCompositeFieldContainer[_types_pb2.RoleBinding]
    ttl_ms: int
    reset: bool
    def __init__(self, name: _Optional[str] = ..., bindings: _Optional[_Iterable[_Union[_types_pb2.RoleBinding, _Mapping]]] = ..., ttl_ms: _Optional[int] = ..., reset: _Optional[bool] = ...) -> None: ...

class InvitePersonResponse(_message.Message):
    __slots__ = ("person", "link", "invitation", "expires_at_ms", "name_reused")
    PERSON_FIELD_NUMBER: _ClassVar[int]
    LINK_FIELD_NUMBER: _ClassVar[int]
    INVITATION_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    NAME_REUSED_FIELD_NUMBER: _ClassVar[int]
    person: Person
    link: str
    invitation: str
    expires_at_ms: int
    name_reused: bool
    def __init__(self, person: _Optional[_Union[Person, _Mapping]] = ..., link: _Optional[str] = ..., invitation: _Optional[str] = ..., expires_at_ms: _Optional[int] = ..., name_reused: _Optional[bool] = ...) -> None: ...

class SetPasswordRequest(_message.Message):
    __slots__ = ("password", "current_password", "code")
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    CURRENT_PASSWORD_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    password: str
    current_password: str
    code: str
    def __init__(self, password: _Optional[str] = ..., current_password: _Optional[str] = ..., code: _Optional[str] = ...) -> None: ...

class SetPasswordResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class EnableSecondFactorRequest(_message.Message):
    __slots__ = ("password", "code", "new_key", "new_key_code")
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    NEW_KEY_FIELD_NUMBER: _ClassVar[int]
    NEW_KEY_CODE_FIELD_NUMBER: _ClassVar[int]
    password: str
    code: str
    new_key: str
    new_key_code: str
    def __init__(self, password: _Optional[str] = ..., code: _Optional[str] = ..., new_key: _Optional[str] = ..., new_key_code: _Optional[str] = ...) -> None: ...

class EnableSecondFactorResponse(_message.Message):
    __slots__ = ("recovery_codes",)
    RECOVERY_CODES_FIELD_NUMBER: _ClassVar[int]
    recovery_codes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, recovery_codes: _Optional[_Iterable[str]] = ...) -> None: ...

class ReplaceRecoveryCodesRequest(_message.Message):
    __slots__ = ("password", "code")
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    password: str
    code: str
    def __init__(self, password: _Optional[str] = ..., code: _Optional[str] = ...) -> None: ...

class ReplaceRecoveryCodesResponse(_message.Message):
    __slots__ = ("recovery_codes",)
    RECOVERY_CODES_FIELD_NUMBER: _ClassVar[int]
    recovery_codes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, recovery_codes: _Optional[_Iterable[str]] = ...) -> None: ...

class DisableSecondFactorRequest(_message.Message):
    __slots__ = ("password", "code")
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    password: str
    code: str
    def __init__(self, password: _Optional[str] = ..., code: _Optional[str] = ...) -> None: ...

class DisableSecondFactorResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ResetSecondFactorRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class ResetSecondFactorResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RequireSecondFactorRequest(_message.Message):
    __slots__ = ("required", "dry_run")
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    required: bool
    dry_run: bool
    def __init__(self, required: _Optional[bool] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class RequireSecondFactorResponse(_message.Message):
    __slots__ = ("users_without", "ended_sessions")
    USERS_WITHOUT_FIELD_NUMBER: _ClassVar[int]
    ENDED_SESSIONS_FIELD_NUMBER: _ClassVar[int]
    users_without: _containers.RepeatedScalarFieldContainer[str]
    ended_sessions: int
    def __init__(self, users_without: _Optional[_Iterable[str]] = ..., ended_sessions: _Optional[int] = ...) -> None: ...

class RemovePersonRequest(_message.Message):
    __slots__ = ("name", "dry_run")
    NAME_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    name: str
    dry_run: bool
    def __init__(self, name: _Optional[str] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class RemovePersonResponse(_message.Message):
    __slots__ = ("actor", "ended", "remaining")
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    REMAINING_FIELD_NUMBER: _ClassVar[int]
    actor: str
    ended: _containers.RepeatedScalarFieldContainer[str]
    remaining: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, actor: _Optional[str] = ..., ended: _Optional[_Iterable[str]] = ..., remaining: _Optional[_Iterable[str]] = ...) -> None: ...

class ReadmitPersonRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class ReadmitPersonResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Credential(_message.Message):
    __slots__ = ("id", "kind", "owner", "description", "created_at_ms", "expires_at_ms", "used_at_ms", "made_with", "current")
    ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    USED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    MADE_WITH_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    id: str
    kind: str
    owner: str
    description: str
    created_at_ms: int
    expires_at_ms: int
    used_at_ms: int
    made_with: str
    current: bool
    def __init__(self, id: _Optional[str] = ..., kind: _Optional[str] = ..., owner: _Optional[str] = ..., description: _Optional[str] = ..., created_at_ms: _Optional[int] = ..., expires_at_ms: _Optional[int] = ..., used_at_ms: _Optional[int] = ..., made_with: _Optional[str] = ..., current: _Optional[bool] = ...) -> None: ...

class ListCredentialsRequest(_message.Message):
    __slots__ = ("name", "all_users")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ALL_USERS_FIELD_NUMBER: _ClassVar[int]
    name: str
    all_users: bool
    def __init__(self, name: _Optional[str] = ..., all_users: _Optional[bool] = ...) -> None: ...

class ListCredentialsResponse(_message.Message):
    __slots__ = ("credentials",)
    CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    credentials: _containers.RepeatedCompositeFieldContainer[Credential]
    def __init__(self, credentials: _Optional[_Iterable[_Union[Credential, _Mapping]]] = ...) -> None: ...

class RevokeCredentialRequest(_message.Message):
    __slots__ = ("ids", "others", "name", "keep", "since_ms", "dry_run")
    IDS_FIELD_NUMBER: _ClassVar[int]
    OTHERS_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[str]
    others: bool
    name: str
    keep: _containers.RepeatedScalarFieldContainer[str]
    since_ms: int
    dry_run: bool
    def __init__(self, ids: _Optional[_Iterable[str]] = ..., others: _Optional[bool] = ..., name: _Optional[str] = ..., keep: _Optional[_Iterable[str]] = ..., since_ms: _Optional[int] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class RevokeCredentialResponse(_message.Message):
    __slots__ = ("ended", "remaining")
    ENDED_FIELD_NUMBER: _ClassVar[int]
    REMAINING_FIELD_NUMBER: _ClassVar[int]
    ended: _containers.RepeatedCompositeFieldContainer[Credential]
    remaining: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, ended: _Optional[_Iterable[_Union[Credential, _Mapping]]] = ..., remaining: _Optional[_Iterable[str]] = ...) -> None: ...

class AuthorizeSiteLoginRequest(_message.Message):
    __slots__ = ("site_request",)
    SITE_REQUEST_FIELD_NUMBER: _ClassVar[int]
    site_request: str
    def __init__(self, site_request: _Optional[str] = ...) -> None: ...

class AuthorizeSiteLoginResponse(_message.Message):
    __slots__ = ("redirect_url",)
    REDIRECT_URL_FIELD_NUMBER: _ClassVar[int]
    redirect_url: str
    def __init__(self, redirect_url: _Optional[str] = ...) -> None: ...

class Account(_message.Message):
    __slots__ = ("actor", "password_hash", "removed_at_ms", "revision", "made_with")
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_HASH_FIELD_NUMBER: _ClassVar[int]
    REMOVED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    MADE_WITH_FIELD_NUMBER: _ClassVar[int]
    actor: str
    password_hash: str
    removed_at_ms: int
    revision: int
    made_with: _containers.RepeatedCompositeFieldContainer[_types_pb2.CredentialUse]
    def __init__(self, actor: _Optional[str] = ..., password_hash: _Optional[str] = ..., removed_at_ms: _Optional[int] = ..., revision: _Optional[int] = ..., made_with: _Optional[_Iterable[_Union[_types_pb2.CredentialUse, _Mapping]]] = ...) -> None: ...

class SecondFactor(_message.Message):
    __slots__ = ("actor", "id", "last_step", "recovery_sha256", "failures_until_ms", "revision")
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    LAST_STEP_FIELD_NUMBER: _ClassVar[int]
    RECOVERY_SHA256_FIELD_NUMBER: _ClassVar[int]
    FAILURES_UNTIL_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    actor: str
    id: str
    last_step: int
    recovery_sha256: _containers.RepeatedScalarFieldContainer[str]
    failures_until_ms: int
    revision: int
    def __init__(self, actor: _Optional[str] = ..., id: _Optional[str] = ..., last_step: _Optional[int] = ..., recovery_sha256: _Optional[_Iterable[str]] = ..., failures_until_ms: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...

class SecondFactorRequirement(_message.Message):
    __slots__ = ("revision",)
    REVISION_FIELD_NUMBER: _ClassVar[int]
    revision: int
    def __init__(self, revision: _Optional[int] = ...) -> None: ...

class InviteUser(_message.Message):
    __slots__ = ("user", "invitation", "ttl_ms", "reset", "reused_at_ms")
    USER_FIELD_NUMBER: _ClassVar[int]
    INVITATION_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    RESET_FIELD_NUMBER: _ClassVar[int]
    REUSED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    user: _types_pb2.User
    invitation: _auth_pb2.ApiToken
    ttl_ms: int
    reset: bool
    reused_at_ms: int
    def __init__(self, user: _Optional[_Union[_types_pb2.User, _Mapping]] = ..., invitation: _Optional[_Union[_auth_pb2.ApiToken, _Mapping]] = ..., ttl_ms: _Optional[int] = ..., reset: _Optional[bool] = ..., reused_at_ms: _Optional[int] = ...) -> None: ...

class PutPassword(_message.Message):
    __slots__ = ("actor", "password_hash", "invitation_id", "session_id", "made_with")
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_HASH_FIELD_NUMBER: _ClassVar[int]
    INVITATION_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    MADE_WITH_FIELD_NUMBER: _ClassVar[int]
    actor: str
    password_hash: str
    invitation_id: str
    session_id: str
    made_with: _containers.RepeatedCompositeFieldContainer[_types_pb2.CredentialUse]
    def __init__(self, actor: _Optional[str] = ..., password_hash: _Optional[str] = ..., invitation_id: _Optional[str] = ..., session_id: _Optional[str] = ..., made_with: _Optional[_Iterable[_Union[_types_pb2.CredentialUse, _Mapping]]] = ...) -> None: ...

class CloseAccount(_message.Message):
    __slots__ = ("actor",)
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    actor: str
    def __init__(self, actor: _Optional[str] = ...) -> None: ...

class ReopenAccount(_message.Message):
    __slots__ = ("actor",)
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    actor: str
    def __init__(self, actor: _Optional[str] = ...) -> None: ...

class RevokeCredentials(_message.Message):
    __slots__ = ("ids", "all_of", "keep", "since_ms", "within", "certificates", "at_ms")
    IDS_FIELD_NUMBER: _ClassVar[int]
    ALL_OF_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    WITHIN_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[str]
    all_of: str
    keep: _containers.RepeatedScalarFieldContainer[str]
    since_ms: int
    within: str
    certificates: _containers.RepeatedCompositeFieldContainer[_authority_pb2.MemberCertificate]
    at_ms: int
    def __init__(self, ids: _Optional[_Iterable[str]] = ..., all_of: _Optional[str] = ..., keep: _Optional[_Iterable[str]] = ..., since_ms: _Optional[int] = ..., within: _Optional[str] = ..., certificates: _Optional[_Iterable[_Union[_authority_pb2.MemberCertificate, _Mapping]]] = ..., at_ms: _Optional[int] = ...) -> None: ...

class PutSecondFactor(_message.Message):
    __slots__ = ("factor", "key", "replaces", "session_id")
    FACTOR_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    factor: SecondFactor
    key: _master_key_pb2.SealedKey
    replaces: str
    session_id: str
    def __init__(self, factor: _Optional[_Union[SecondFactor, _Mapping]] = ..., key: _Optional[_Union[_master_key_pb2.SealedKey, _Mapping]] = ..., replaces: _Optional[str] = ..., session_id: _Optional[str] = ...) -> None: ...

class TrySecondFactor(_message.Message):
    __slots__ = ("actor", "id", "step", "recovery_sha256")
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    RECOVERY_SHA256_FIELD_NUMBER: _ClassVar[int]
    actor: str
    id: str
    step: int
    recovery_sha256: str
    def __init__(self, actor: _Optional[str] = ..., id: _Optional[str] = ..., step: _Optional[int] = ..., recovery_sha256: _Optional[str] = ...) -> None: ...

class DeleteSecondFactor(_message.Message):
    __slots__ = ("actor", "session_id")
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    actor: str
    session_id: str
    def __init__(self, actor: _Optional[str] = ..., session_id: _Optional[str] = ...) -> None: ...

class SetSecondFactorRequirement(_message.Message):
    __slots__ = ("required",)
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    required: bool
    def __init__(self, required: _Optional[bool] = ...) -> None: ...
