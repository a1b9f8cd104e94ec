# mypy: ignore-errors
from cloudless.api.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ApiToken(_message.Message):
    __slots__ = ("id", "owner", "description", "bindings", "secret_sha256", "created_at_ms", "expires_at_ms", "revision", "groups", "logouts", "purpose", "issuer", "made_with")
    ID_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    SECRET_SHA256_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    LOGOUTS_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    MADE_WITH_FIELD_NUMBER: _ClassVar[int]
    id: str
    owner: str
    description: str
    bindings: _containers.RepeatedCompositeFieldContainer[_types_pb2.RoleBinding]
    secret_sha256: str
    created_at_ms: int
    expires_at_ms: int
    revision: int
    groups: _containers.RepeatedScalarFieldContainer[str]
    logouts: int
    purpose: str
    issuer: str
    made_with: _containers.RepeatedCompositeFieldContainer[_types_pb2.CredentialUse]
    def __init__(self, id: _Optional[str] = ..., owner: _Optional[str] = ..., description: _Optional[str] = ..., bindings: _Optional[_Iterable[_Union[_types_pb2.RoleBinding, _Mapping]]] = ..., secret_sha256: _Optional[str] = ..., created_at_ms: _Optional[int] = ..., expires_at_ms: _Optional[int] = ..., revision: _Optional[int] = ..., groups: _Optional[_Iterable[str]] = ..., logouts: _Optional[int] = ..., purpose: _Optional[str] = ..., issuer: _Optional[str] = ..., made_with: _Optional[_Iterable[_Union[_types_pb2.CredentialUse, _Mapping]]] = ...) -> None: ...

class CreateApiTokenRequest(_message.Message):
    __slots__ = ("bindings", "ttl_ms", "description")
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    bindings: _containers.RepeatedCompositeFieldContainer[_types_pb2.RoleBinding]
    ttl_ms: int
    description: str
    def __init__(self, bindings: _Optional[_Iterable[_Union[_types_pb2.RoleBinding, _Mapping]]] = ..., ttl_ms: _Optional[int] = ..., description: _Optional[str] = ...) -> None: ...

class CreateApiTokenResponse(_message.Message):
    __slots__ = ("token", "bearer_token")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    BEARER_TOKEN_FIELD_NUMBER: _ClassVar[int]
    token: ApiToken
    bearer_token: str
    def __init__(self, token: _Optional[_Union[ApiToken, _Mapping]] = ..., bearer_token: _Optional[str] = ...) -> None: ...

class ListApiTokensRequest(_message.Message):
    __slots__ = ("page_size", "page_token")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListApiTokensResponse(_message.Message):
    __slots__ = ("tokens", "next_page_token")
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    tokens: _containers.RepeatedCompositeFieldContainer[ApiToken]
    next_page_token: str
    def __init__(self, tokens: _Optional[_Iterable[_Union[ApiToken, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class RevokeApiTokenRequest(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class RevokeApiTokenResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class EndConsoleSessionsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class EndConsoleSessionsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class CanIRequest(_message.Message):
    __slots__ = ("method", "namespace")
    METHOD_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    method: str
    namespace: str
    def __init__(self, method: _Optional[str] = ..., namespace: _Optional[str] = ...) -> None: ...

class CanIResponse(_message.Message):
    __slots__ = ("allowed", "method", "explanation")
    ALLOWED_FIELD_NUMBER: _ClassVar[int]
    METHOD_FIELD_NUMBER: _ClassVar[int]
    EXPLANATION_FIELD_NUMBER: _ClassVar[int]
    allowed: bool
    method: str
    explanation: str
    def __init__(self, allowed: _Optional[bool] = ..., method: _Optional[str] = ..., explanation: _Optional[str] = ...) -> None: ...

class IssueReplicaTokenRequest(_message.Message):
    __slots__ = ("replica_id",)
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    def __init__(self, replica_id: _Optional[str] = ...) -> None: ...

class IssueReplicaTokenResponse(_message.Message):
    __slots__ = ("bearer_token", "ttl_ms")
    BEARER_TOKEN_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    bearer_token: str
    ttl_ms: int
    def __init__(self, bearer_token: _Optional[str] = ..., ttl_ms: _Optional[int] = ...) -> None: ...

class CreateApiToken(_message.Message):
    __slots__ = ("token", "ttl_ms")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    token: ApiToken
    ttl_ms: int
    def __init__(self, token: _Optional[_Union[ApiToken, _Mapping]] = ..., ttl_ms: _Optional[int] = ...) -> None: ...

class RevokeApiToken(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class EndConsoleSessions(_message.Message):
    __slots__ = ("token_id",)
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    token_id: str
    def __init__(self, token_id: _Optional[str] = ...) -> None: ...
