# mypy: ignore-errors
from cloudless.api.v1 import audit_pb2 as _audit_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SecretEntry(_message.Message):
    __slots__ = ("key", "size_bytes", "same_since")
    KEY_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    SAME_SINCE_FIELD_NUMBER: _ClassVar[int]
    key: str
    size_bytes: int
    same_since: int
    def __init__(self, key: _Optional[str] = ..., size_bytes: _Optional[int] = ..., same_since: _Optional[int] = ...) -> None: ...

class Secret(_message.Message):
    __slots__ = ("metadata", "type", "version", "entries", "revision", "created_at_ms", "updated_at_ms", "audiences", "immutable", "expires_at_ms", "restored_version")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    AUDIENCES_FIELD_NUMBER: _ClassVar[int]
    IMMUTABLE_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    RESTORED_VERSION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    type: str
    version: int
    entries: _containers.RepeatedCompositeFieldContainer[SecretEntry]
    revision: int
    created_at_ms: int
    updated_at_ms: int
    audiences: _containers.RepeatedScalarFieldContainer[str]
    immutable: bool
    expires_at_ms: int
    restored_version: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., type: _Optional[str] = ..., version: _Optional[int] = ..., entries: _Optional[_Iterable[_Union[SecretEntry, _Mapping]]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., audiences: _Optional[_Iterable[str]] = ..., immutable: _Optional[bool] = ..., expires_at_ms: _Optional[int] = ..., restored_version: _Optional[int] = ...) -> None: ...

class AccessToken(_message.Message):
    __slots__ = ("id", "audience", "expires_at_ms", "max_uses", "uses", "revoked", "created_by", "created_at_ms")
    ID_FIELD_NUMBER: _ClassVar[int]
    AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_USES_FIELD_NUMBER: _ClassVar[int]
    USES_FIELD_NUMBER: _ClassVar[int]
    REVOKED_FIELD_NUMBER: _ClassVar[int]
    CREATED_BY_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    id: str
    audience: str
    expires_at_ms: int
    max_uses: int
    uses: int
    revoked: bool
    created_by: str
    created_at_ms: int
    def __init__(self, id: _Optional[str] = ..., audience: _Optional[str] = ..., expires_at_ms: _Optional[int] = ..., max_uses: _Optional[int] = ..., uses: _Optional[int] = ..., revoked: _Optional[bool] = ..., created_by: _Optional[str] = ..., created_at_ms: _Optional[int] = ...) -> None: ...

class PutSecretRequest(_message.Message):
    __slots__ = ("metadata", "type", "data", "dry_run", "audiences", "immutable", "expires_at_ms", "take_over")
    class DataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    METADATA_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    AUDIENCES_FIELD_NUMBER: _ClassVar[int]
    IMMUTABLE_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    type: str
    data: _containers.ScalarMap[str, bytes]
    dry_run: bool
    audiences: _containers.RepeatedScalarFieldContainer[str]
    immutable: bool
    expires_at_ms: int
    take_over: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., type: _Optional[str] = ..., data: _Optional[_Mapping[str, bytes]] = ..., dry_run: _Optional[bool] = ..., audiences: _Optional[_Iterable[str]] = ..., immutable: _Optional[bool] = ..., expires_at_ms: _Optional[int] = ..., take_over: _Optional[bool] = ...) -> None: ...

class PutSecretResponse(_message.Message):
    __slots__ = ("secret", "changed", "removed_audiences")
    SECRET_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    REMOVED_AUDIENCES_FIELD_NUMBER: _ClassVar[int]
    secret: Secret
    changed: str
    removed_audiences: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, secret: _Optional[_Union[Secret, _Mapping]] = ..., changed: _Optional[str] = ..., removed_audiences: _Optional[_Iterable[str]] = ...) -> None: ...

class CreateSecretRequest(_message.Message):
    __slots__ = ("metadata", "type", "data", "audiences", "immutable", "expires_at_ms")
    class DataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    METADATA_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    AUDIENCES_FIELD_NUMBER: _ClassVar[int]
    IMMUTABLE_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    type: str
    data: _containers.ScalarMap[str, bytes]
    audiences: _containers.RepeatedScalarFieldContainer[str]
    immutable: bool
    expires_at_ms: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., type: _Optional[str] = ..., data: _Optional[_Mapping[str, bytes]] = ..., audiences: _Optional[_Iterable[str]] = ..., immutable: _Optional[bool] = ..., expires_at_ms: _Optional[int] = ...) -> None: ...

class CreateSecretResponse(_message.Message):
    __slots__ = ("secret",)
    SECRET_FIELD_NUMBER: _ClassVar[int]
    secret: Secret
    def __init__(self, secret: _Optional[_Union[Secret, _Mapping]] = ...) -> None: ...

class UpdateSecretRequest(_message.Message):
    __slots__ = ("namespace", "name", "data", "set_labels", "remove_labels", "add_audiences", "remove_audiences", "immutable", "expires_at_ms", "expected_revision", "set_data", "remove_keys")
    class DataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    class SetLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class SetDataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    SET_LABELS_FIELD_NUMBER: _ClassVar[int]
    REMOVE_LABELS_FIELD_NUMBER: _ClassVar[int]
    ADD_AUDIENCES_FIELD_NUMBER: _ClassVar[int]
    REMOVE_AUDIENCES_FIELD_NUMBER: _ClassVar[int]
    IMMUTABLE_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    SET_DATA_FIELD_NUMBER: _ClassVar[int]
    REMOVE_KEYS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    data: _containers.ScalarMap[str, bytes]
    set_labels: _containers.ScalarMap[str, str]
    remove_labels: _containers.RepeatedScalarFieldContainer[str]
    add_audiences: _containers.RepeatedScalarFieldContainer[str]
    remove_audiences: _containers.RepeatedScalarFieldContainer[str]
    immutable: bool
    expires_at_ms: int
    expected_revision: int
    set_data: _containers.ScalarMap[str, bytes]
    remove_keys: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., data: _Optional[_Mapping[str, bytes]] = ..., set_labels: _Optional[_Mapping[str, str]] = ..., remove_labels: _Optional[_Iterable[str]] = ..., add_audiences: _Optional[_Iterable[str]] = ..., remove_audiences: _Optional[_Iterable[str]] = ..., immutable: _Optional[bool] = ..., expires_at_ms: _Optional[int] = ..., expected_revision: _Optional[int] = ..., set_data: _Optional[_Mapping[str, bytes]] = ..., remove_keys: _Optional[_Iterable[str]] = ...) -> None: ...

class UpdateSecretResponse(_message.Message):
    __slots__ = ("secret", "changed")
    SECRET_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    secret: Secret
    changed: str
    def __init__(self, secret: _Optional[_Union[Secret, _Mapping]] = ..., changed: _Optional[str] = ...) -> None: ...

class ListSecretVersionsRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class ListSecretVersionsResponse(_message.Message):
    __slots__ = ("versions",)
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    versions: _containers.RepeatedCompositeFieldContainer[Secret]
    def __init__(self, versions: _Optional[_Iterable[_Union[Secret, _Mapping]]] = ...) -> None: ...

class RollbackSecretRequest(_message.Message):
    __slots__ = ("namespace", "name", "version")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    version: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., version: _Optional[int] = ...) -> None: ...

class RollbackSecretResponse(_message.Message):
    __slots__ = ("secret",)
    SECRET_FIELD_NUMBER: _ClassVar[int]
    secret: Secret
    def __init__(self, secret: _Optional[_Union[Secret, _Mapping]] = ...) -> None: ...

class GenerateAccessTokenRequest(_message.Message):
    __slots__ = ("namespace", "name", "audience", "ttl_ms", "max_uses")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_USES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    audience: str
    ttl_ms: int
    max_uses: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., audience: _Optional[str] = ..., ttl_ms: _Optional[int] = ..., max_uses: _Optional[int] = ...) -> None: ...

class GenerateAccessTokenResponse(_message.Message):
    __slots__ = ("token", "record")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    token: str
    record: AccessToken
    def __init__(self, token: _Optional[str] = ..., record: _Optional[_Union[AccessToken, _Mapping]] = ...) -> None: ...

class ListAccessTokensRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class ListAccessTokensResponse(_message.Message):
    __slots__ = ("tokens",)
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    tokens: _containers.RepeatedCompositeFieldContainer[AccessToken]
    def __init__(self, tokens: _Optional[_Iterable[_Union[AccessToken, _Mapping]]] = ...) -> None: ...

class RevokeAccessTokenRequest(_message.Message):
    __slots__ = ("namespace", "name", "token_id", "all")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    token_id: str
    all: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., token_id: _Optional[str] = ..., all: _Optional[bool] = ...) -> None: ...

class RevokeAccessTokenResponse(_message.Message):
    __slots__ = ("changed",)
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    changed: str
    def __init__(self, changed: _Optional[str] = ...) -> None: ...

class ValidateAccessTokenRequest(_message.Message):
    __slots__ = ("namespace", "name", "audience")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    audience: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., audience: _Optional[str] = ...) -> None: ...

class ValidateAccessTokenResponse(_message.Message):
    __slots__ = ("record",)
    RECORD_FIELD_NUMBER: _ClassVar[int]
    record: AccessToken
    def __init__(self, record: _Optional[_Union[AccessToken, _Mapping]] = ...) -> None: ...

class GetSecretValueRequest(_message.Message):
    __slots__ = ("namespace", "name", "audience", "key")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    audience: str
    key: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., audience: _Optional[str] = ..., key: _Optional[str] = ...) -> None: ...

class GetSecretValueResponse(_message.Message):
    __slots__ = ("data", "version")
    class DataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    DATA_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    data: _containers.ScalarMap[str, bytes]
    version: int
    def __init__(self, data: _Optional[_Mapping[str, bytes]] = ..., version: _Optional[int] = ...) -> None: ...

class GetSecretRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetSecretResponse(_message.Message):
    __slots__ = ("secret",)
    SECRET_FIELD_NUMBER: _ClassVar[int]
    secret: Secret
    def __init__(self, secret: _Optional[_Union[Secret, _Mapping]] = ...) -> None: ...

class ListSecretsRequest(_message.Message):
    __slots__ = ("namespace", "all_namespaces", "label_selector", "page_size", "page_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    LABEL_SELECTOR_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    all_namespaces: bool
    label_selector: str
    page_size: int
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., all_namespaces: _Optional[bool] = ..., label_selector: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListSecretsResponse(_message.Message):
    __slots__ = ("secrets", "next_page_token", "revision")
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    secrets: _containers.RepeatedCompositeFieldContainer[Secret]
    next_page_token: str
    revision: int
    def __init__(self, secrets: _Optional[_Iterable[_Union[Secret, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class DeleteSecretRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeleteSecretResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RotateMasterKeyRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RotateMasterKeyResponse(_message.Message):
    __slots__ = ("master_key", "secrets")
    MASTER_KEY_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    master_key: int
    secrets: int
    def __init__(self, master_key: _Optional[int] = ..., secrets: _Optional[int] = ...) -> None: ...

class GetMasterKeyInfoRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetMasterKeyInfoResponse(_message.Message):
    __slots__ = ("master_key", "source", "key_id", "rotated_at_ms", "rotation_interval_ms", "secrets", "versions", "stale_versions", "rotating", "migrating", "unpurged_coordinators", "remaining_copies", "problem", "notice")
    MASTER_KEY_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    KEY_ID_FIELD_NUMBER: _ClassVar[int]
    ROTATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    ROTATION_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    STALE_VERSIONS_FIELD_NUMBER: _ClassVar[int]
    ROTATING_FIELD_NUMBER: _ClassVar[int]
    MIGRATING_FIELD_NUMBER: _ClassVar[int]
    UNPURGED_COORDINATORS_FIELD_NUMBER: _ClassVar[int]
    REMAINING_COPIES_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    NOTICE_FIELD_NUMBER: _ClassVar[int]
    master_key: int
    source: str
    key_id: str
    rotated_at_ms: int
    rotation_interval_ms: int
    secrets: int
    versions: int
    stale_versions: int
    rotating: bool
    migrating: bool
    unpurged_coordinators: _containers.RepeatedScalarFieldContainer[str]
    remaining_copies: _containers.RepeatedScalarFieldContainer[str]
    problem: str
    notice: str
    def __init__(self, master_key: _Optional[int] = ..., source: _Optional[str] = ..., key_id: _Optional[str] = ..., rotated_at_ms: _Optional[int] = ..., rotation_interval_ms: _Optional[int] = ..., secrets: _Optional[int] = ..., versions: _Optional[int] = ..., stale_versions: _Optional[int] = ..., rotating: _Optional[bool] = ..., migrating: _Optional[bool] = ..., unpurged_coordinators: _Optional[_Iterable[str]] = ..., remaining_copies: _Optional[_Iterable[str]] = ..., problem: _Optional[str] = ..., notice: _Optional[str] = ...) -> None: ...

class MigrateMasterKeyRequest(_message.Message):
    __slots__ = ("delete_backups",)
    DELETE_BACKUPS_FIELD_NUMBER: _ClassVar[int]
    delete_backups: bool
    def __init__(self, delete_backups: _Optional[bool] = ...) -> None: ...

class MigrateMasterKeyResponse(_message.Message):
    __slots__ = ("begun",)
    BEGUN_FIELD_NUMBER: _ClassVar[int]
    begun: bool
    def __init__(self, begun: _Optional[bool] = ...) -> None: ...

class SecretData(_message.Message):
    __slots__ = ("entries",)
    class EntriesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.ScalarMap[str, bytes]
    def __init__(self, entries: _Optional[_Mapping[str, bytes]] = ...) -> None: ...
