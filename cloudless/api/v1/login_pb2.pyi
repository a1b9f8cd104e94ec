# mypy: ignore-errors
from cloudless.api.v1 import auth_pb2 as _auth_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class LoginResult(_message.Message):
    __slots__ = ("token", "bearer_token", "coordinators", "trust_bundle_pem", "recovery_codes")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    BEARER_TOKEN_FIELD_NUMBER: _ClassVar[int]
    COORDINATORS_FIELD_NUMBER: _ClassVar[int]
    TRUST_BUNDLE_PEM_FIELD_NUMBER: _ClassVar[int]
    RECOVERY_CODES_FIELD_NUMBER: _ClassVar[int]
    token: _auth_pb2.ApiToken
    bearer_token: str
    coordinators: _containers.RepeatedScalarFieldContainer[str]
    trust_bundle_pem: str
    recovery_codes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, token: _Optional[_Union[_auth_pb2.ApiToken, _Mapping]] = ..., bearer_token: _Optional[str] = ..., coordinators: _Optional[_Iterable[str]] = ..., trust_bundle_pem: _Optional[str] = ..., recovery_codes: _Optional[_Iterable[str]] = ...) -> None: ...

class StartDeviceLoginRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class StartDeviceLoginResponse(_message.Message):
    __slots__ = ("login", "user_code", "verification_uri", "verification_uri_complete", "interval_ms", "expires_in_ms")
    LOGIN_FIELD_NUMBER: _ClassVar[int]
    USER_CODE_FIELD_NUMBER: _ClassVar[int]
    VERIFICATION_URI_FIELD_NUMBER: _ClassVar[int]
    VERIFICATION_URI_COMPLETE_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_IN_MS_FIELD_NUMBER: _ClassVar[int]
    login: str
    user_code: str
    verification_uri: str
    verification_uri_complete: str
    interval_ms: int
    expires_in_ms: int
    def __init__(self, login: _Optional[str] = ..., user_code: _Optional[str] = ..., verification_uri: _Optional[str] = ..., verification_uri_complete: _Optional[str] = ..., interval_ms: _Optional[int] = ..., expires_in_ms: _Optional[int] = ...) -> None: ...

class PollDeviceLoginRequest(_message.Message):
    __slots__ = ("login",)
    LOGIN_FIELD_NUMBER: _ClassVar[int]
    login: str
    def __init__(self, login: _Optional[str] = ...) -> None: ...

class PollDeviceLoginResponse(_message.Message):
    __slots__ = ("result", "slow_down")
    RESULT_FIELD_NUMBER: _ClassVar[int]
    SLOW_DOWN_FIELD_NUMBER: _ClassVar[int]
    result: LoginResult
    slow_down: bool
    def __init__(self, result: _Optional[_Union[LoginResult, _Mapping]] = ..., slow_down: _Optional[bool] = ...) -> None: ...

class StartBrowserLoginRequest(_message.Message):
    __slots__ = ("redirect_uri",)
    REDIRECT_URI_FIELD_NUMBER: _ClassVar[int]
    redirect_uri: str
    def __init__(self, redirect_uri: _Optional[str] = ...) -> None: ...

class StartBrowserLoginResponse(_message.Message):
    __slots__ = ("login", "authorization_url", "state", "expires_in_ms")
    LOGIN_FIELD_NUMBER: _ClassVar[int]
    AUTHORIZATION_URL_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_IN_MS_FIELD_NUMBER: _ClassVar[int]
    login: str
    authorization_url: str
    state: str
    expires_in_ms: int
    def __init__(self, login: _Optional[str] = ..., authorization_url: _Optional[str] = ..., state: _Optional[str] = ..., expires_in_ms: _Optional[int] = ...) -> None: ...

class FinishBrowserLoginRequest(_message.Message):
    __slots__ = ("login", "code", "state", "iss")
    LOGIN_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ISS_FIELD_NUMBER: _ClassVar[int]
    login: str
    code: str
    state: str
    iss: str
    def __init__(self, login: _Optional[str] = ..., code: _Optional[str] = ..., state: _Optional[str] = ..., iss: _Optional[str] = ...) -> None: ...

class FinishBrowserLoginResponse(_message.Message):
    __slots__ = ("result",)
    RESULT_FIELD_NUMBER: _ClassVar[int]
    result: LoginResult
    def __init__(self, result: _Optional[_Union[LoginResult, _Mapping]] = ...) -> None: ...

class ExchangeCiTokenRequest(_message.Message):
    __slots__ = ("id_token",)
    ID_TOKEN_FIELD_NUMBER: _ClassVar[int]
    id_token: str
    def __init__(self, id_token: _Optional[str] = ...) -> None: ...

class ExchangeCiTokenResponse(_message.Message):
    __slots__ = ("result",)
    RESULT_FIELD_NUMBER: _ClassVar[int]
    result: LoginResult
    def __init__(self, result: _Optional[_Union[LoginResult, _Mapping]] = ...) -> None: ...

class InspectLoginRequest(_message.Message):
    __slots__ = ("invitation", "site_request")
    INVITATION_FIELD_NUMBER: _ClassVar[int]
    SITE_REQUEST_FIELD_NUMBER: _ClassVar[int]
    invitation: str
    site_request: str
    def __init__(self, invitation: _Optional[str] = ..., site_request: _Optional[str] = ...) -> None: ...

class InspectLoginResponse(_message.Message):
    __slots__ = ("name", "invited_by", "site", "provider_url")
    NAME_FIELD_NUMBER: _ClassVar[int]
    INVITED_BY_FIELD_NUMBER: _ClassVar[int]
    SITE_FIELD_NUMBER: _ClassVar[int]
    PROVIDER_URL_FIELD_NUMBER: _ClassVar[int]
    name: str
    invited_by: str
    site: str
    provider_url: str
    def __init__(self, name: _Optional[str] = ..., invited_by: _Optional[str] = ..., site: _Optional[str] = ..., provider_url: _Optional[str] = ...) -> None: ...

class AcceptInvitationRequest(_message.Message):
    __slots__ = ("invitation", "password", "code", "new_key", "new_key_code")
    INVITATION_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    NEW_KEY_FIELD_NUMBER: _ClassVar[int]
    NEW_KEY_CODE_FIELD_NUMBER: _ClassVar[int]
    invitation: str
    password: str
    code: str
    new_key: str
    new_key_code: str
    def __init__(self, invitation: _Optional[str] = ..., password: _Optional[str] = ..., code: _Optional[str] = ..., new_key: _Optional[str] = ..., new_key_code: _Optional[str] = ...) -> None: ...

class AcceptInvitationResponse(_message.Message):
    __slots__ = ("result",)
    RESULT_FIELD_NUMBER: _ClassVar[int]
    result: LoginResult
    def __init__(self, result: _Optional[_Union[LoginResult, _Mapping]] = ...) -> None: ...

class LogInWithPasswordRequest(_message.Message):
    __slots__ = ("name", "password", "code", "new_key", "new_key_code")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    NEW_KEY_FIELD_NUMBER: _ClassVar[int]
    NEW_KEY_CODE_FIELD_NUMBER: _ClassVar[int]
    name: str
    password: str
    code: str
    new_key: str
    new_key_code: str
    def __init__(self, name: _Optional[str] = ..., password: _Optional[str] = ..., code: _Optional[str] = ..., new_key: _Optional[str] = ..., new_key_code: _Optional[str] = ...) -> None: ...

class LogInWithPasswordResponse(_message.Message):
    __slots__ = ("result",)
    RESULT_FIELD_NUMBER: _ClassVar[int]
    result: LoginResult
    def __init__(self, result: _Optional[_Union[LoginResult, _Mapping]] = ...) -> None: ...
